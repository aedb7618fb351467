"""Build InfluxDB 2 from its Go module, once, in about five minutes. Its query language has a library in Rust."""

import fcntl
import functools
import json
import os
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import Final

from tests.support.peers import toolchains
from tests.support.peers.cache import CACHE
from tests.support.peers.go import TIMEOUT_S, UNOPTIMISED, go

VERSION: Final = "v2.8.0"
FOLDER: Final = CACHE / "influxdb2" / VERSION
PROGRAM: Final = FOLDER / "influxd"


@functools.cache
def build() -> str:
    """Build ``PROGRAM`` unless it exists. Return why that is impossible, or nothing."""
    FOLDER.mkdir(parents=True, exist_ok=True)
    with (FOLDER / "lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if PROGRAM.exists():
            return ""
        if why := toolchains.missing("go", "cargo", "cc", "pkg-config"):
            return f"InfluxDB 2 cannot be built: {why}"
        try:
            source = _download(tempfile.gettempdir(), f"github.com/influxdata/influxdb/v2@{VERSION}")
            _build_libflux(_download(source, "github.com/influxdata/flux") / "libflux")
            _build_server(source)
        except (OSError, subprocess.SubprocessError) as error:
            return f"InfluxDB 2 cannot be built: {getattr(error, 'stderr', '') or error}"
        shutil.rmtree(FOLDER / "rust")
    return ""


def _download(folder: Path | str, module: str) -> Path:
    return Path(json.loads(go(folder, "mod", "download", "-json", module))["Dir"])


def _build_libflux(source: Path) -> None:
    (FOLDER / "flux.pc").write_text(
        f"Name: flux\nVersion: 0\nDescription: libflux\nCflags: -I{source}/include\n"
        f"Libs: {FOLDER}/rust/debug/libflux.a -ldl -lm -lpthread\n"
    )
    options = {"RUSTFLAGS": "--cap-lints allow", "CARGO_PROFILE_DEV_DEBUG": "0", "CARGO_INCREMENTAL": "0"}
    command = ["cargo", "build", "--locked", "--package", "flux", "--lib", "--target-dir", str(FOLDER / "rust")]
    command += ["--manifest-path", str(source / "Cargo.toml")]  # in that folder, rustup would ask for an old Rust
    env = os.environ | options
    subprocess.run(command, cwd=FOLDER, env=env, capture_output=True, text=True, timeout=TIMEOUT_S, check=True)


def _build_server(source: Path) -> None:
    options = [*UNOPTIMISED, "-tags", "sqlite_foreign_keys,sqlite_json", f"-ldflags=-s -X main.version={VERSION}"]
    go(source, "build", *options, "-o", str(PROGRAM), "./cmd/influxd", PKG_CONFIG_PATH=str(FOLDER), CGO_CFLAGS="-O0")


if __name__ == "__main__":
    sys.exit(build() or None)
