"""A real Telegraf with only the plugins that the tests use, built once from its Go module."""

import functools
import json
import subprocess
import sys
import tempfile
import zlib
from typing import Final

from tests.support.peers import toolchains
from tests.support.peers.cache import CACHE
from tests.support.peers.go import UNOPTIMISED, go

MODULE: Final = "github.com/influxdata/telegraf@v1.41.0"
PLUGINS: Final = (
    "inputs.mqtt_consumer,outputs.file,outputs.influxdb,outputs.influxdb_v2,parsers.influx,parsers.value,"
    "parsers.json,processors.parser,processors.starlark,serializers.influx,serializers.json"
)
TIMED_PLUGINS: Final = "inputs.mqtt_consumer,outputs.influxdb,outputs.postgresql,parsers.json"


def binary() -> tuple[str, str]:
    """Return the path of the tests' Telegraf, or why there is none. It is built quickly, and so runs slowly."""
    return _built(PLUGINS, UNOPTIMISED)


def timed_binary() -> tuple[str, str]:
    """The same for the benchmarks: a custom build as Telegraf's makers describe it, with Go's optimiser on."""
    return _built(TIMED_PLUGINS, ())


@functools.cache
def _built(plugins: str, options: tuple[str, ...]) -> tuple[str, str]:
    there = CACHE / "telegraf" / f"{MODULE.rpartition('@')[2]}-{zlib.crc32(plugins.encode()):08x}" / "telegraf"
    if there.exists():
        return str(there), ""
    if why := toolchains.missing("go"):
        return "", f"Telegraf cannot be built: {why}"
    try:
        source = json.loads(go(tempfile.gettempdir(), "mod", "download", "-json", MODULE))["Dir"]
        there.parent.mkdir(parents=True, exist_ok=True)
        go(source, "build", *options, "-tags", f"custom,{plugins}", "-o", str(there), "./cmd/telegraf")
    except subprocess.SubprocessError as error:
        return "", f"Telegraf cannot be built: {getattr(error, 'stderr', '') or error}"
    return str(there), ""


if __name__ == "__main__":
    sys.exit(binary()[1] or None)
