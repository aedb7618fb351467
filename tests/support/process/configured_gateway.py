"""A real gateway with a settings file of its own, and the commands and clients that a test points at it."""

import contextlib
import json
import shlex
import subprocess
import sys

from gateway.broker_access.control_client import ask
from tests.support.mqtt.wire import Wire
from tests.support.process.command import Result
from tests.support.process.harness import Broker, beside_env
from tests.support.process.waiting import wait_for

WAIT_S = 120


class ConfiguredGateway(contextlib.ExitStack):
    """The settings are the defaults until a test changes ``config``. Leaving the context closes the clients and
    servers that were entered into it, and kills the broker.

    With ``existing``, the folder already has a gateway, whose settings and board stay.
    """

    def __init__(self, folder, existing=False):
        super().__init__()
        self.folder, self.config = folder, folder / "forebay.toml"
        self.broker = Broker(folder / "data", arguments=["--config", str(self.config)])
        if existing:
            del self.broker.settings["board"]
        else:
            self.config.write_text(f'data_dir = "{folder / "data"}"\n')
        self._command_env = {}
        self.callback(self.broker.kill9)

    def use_build(self, build):
        """Let the broker and the commands import ``gateway`` from another folder."""
        self.broker.root = build
        self._command_env = {"PYTHONPATH": str(build), "PYTHONDONTWRITEBYTECODE": ""}

    def start_with_child_processes(self):
        """Start a broker that will have inputs or outputs. It gets SIGTERM at the end, so that it stops them."""
        self.broker.start()
        self.callback(lambda: self.broker.running() and self.broker.sigterm())

    def run(self, line, code=0, stdin="", config=True):
        """Run ``forebay LINE`` as a process. ``code`` is the required exit code, or None for any."""
        words = [sys.executable, "-m", "gateway", *shlex.split(line)]
        if config:
            words += ["--config", str(self.config)]
        env = beside_env() | self._command_env
        done = subprocess.run(words, input=stdin, capture_output=True, text=True, check=False, cwd=self.folder, env=env)
        assert code in (None, done.returncode), f"{line}: {done.stdout}{done.stderr}"
        return Result(done.returncode, done.stdout, done.stderr)

    def json(self, line):
        return json.loads(self.run(f"{line} --json", None).out)

    def ask(self, cmd, **arguments):
        """Send a request to the control socket."""
        return ask(self.broker.data_dir / "control.sock", {"cmd": cmd, **arguments})

    def wire(self, client_id, port=0, **options):
        """Connect an MQTT client, to this gateway unless ``port`` names another broker."""
        return self.enter_context(Wire.connect(port or self.broker.port, client_id, **options))

    def until(self, true, what):
        wait_for(true, lambda: f"{what}\n{self.diagnosis()}")

    def diagnosis(self):
        """Return what a failed wait should show."""
        return self.broker.log()[-3000:]
