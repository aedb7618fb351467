"""A gateway that runs on an imported mosquitto configuration, and the mosquitto that it replaces."""

import subprocess
import sys
from pathlib import Path
from typing import Final, final

from gateway.broker_access.control_client import ask
from gateway.common.errors import NoBrokerError
from tests.support.process.harness import Server, beside_env
from tests.support.process.waiting import wait_for

WAIT_S: Final = 120.0


@final
class ImportedGateway(Server):
    """A gateway with only the imported settings. ``listen`` applies if the file has no listener."""

    def __init__(self, folder: Path, port: int, listen: bool) -> None:
        super().__init__(folder / "data", port, beside_env())
        self.config, self.listen = folder / "forebay.toml", listen

    def command(self) -> list[str]:
        line = [sys.executable, "-m", "gateway", "run", "-c", str(self.config), "--data-dir", str(self.data_dir)]
        return [*line, "--listen", f"127.0.0.1:{self.port}"] if self.listen else line

    def wait_ready(self, timeout: float = WAIT_S) -> None:
        """Wait until the gateway is ready; not every configuration has a TCP listener."""
        wait_for(self._serves, "the gateway serves", timeout)

    def _serves(self) -> bool:
        assert self.running(), self.log()
        try:
            ask(self.data_dir / "control.sock", {"cmd": "status"})
        except NoBrokerError:
            return False
        return True


def run(*arguments: str, stdin: str = "") -> tuple[str, str]:
    """Run the command, require success, and return its stdout and stderr."""
    line = [sys.executable, "-m", "gateway", *arguments]
    done = subprocess.run(line, input=stdin, capture_output=True, text=True, env=beside_env(), check=False)
    assert done.returncode == 0, done.stderr
    return done.stdout, done.stderr


class OriginalMosquitto(Server):
    def command(self) -> list[str]:
        return ["mosquitto", "-c", str(self.data_dir / "mosquitto.conf")]
