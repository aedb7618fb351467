"""A real InfluxDB 1.x from Debian, on loopback ports and with its files in a test's folder."""

import json
import shutil
import urllib.parse
from contextlib import closing
from http.client import HTTPConnection
from pathlib import Path
from typing import Any, Final

from tests.support.process.harness import free_port

PROGRAM: Final = shutil.which("influxd")


class InfluxDb:
    def __init__(self, folder: Path) -> None:
        self.port, config = free_port(), folder / "influxdb.conf"
        config.write_text(
            f'reporting-enabled = false\nreporting-disabled = true\nbind-address = "127.0.0.1:{free_port()}"\n'
            f'[meta]\ndir = "{folder}/meta"\n[data]\ndir = "{folder}/data"\nwal-dir = "{folder}/wal"\n'
            f"query-log-enabled = false\n[monitor]\nstore-enabled = false\n"
            f'[http]\nbind-address = "127.0.0.1:{self.port}"\nlog-enabled = false\n'
        )
        self.command = [str(PROGRAM), "-config", str(config)]

    def query(self, text: str) -> list[dict[str, Any]] | None:
        """Run a query on the database ``plant``. Return its rows with times in ms, or None if the server is not up."""
        path = "/query?" + urllib.parse.urlencode({"db": "plant", "epoch": "ms", "q": text})
        try:
            with closing(HTTPConnection("127.0.0.1", self.port, timeout=60)) as link:
                link.request("POST", path)
                (result,) = json.load(link.getresponse())["results"]
        except ConnectionError:
            return None
        assert "error" not in result, result
        return [
            dict(zip(one["columns"], row, strict=True)) for one in result.get("series", ()) for row in one["values"]
        ]
