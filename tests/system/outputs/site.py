"""A gateway with one output named history."""

import json
import os
import signal

from tests.support.mqtt import wire_format as mqtt
from tests.support.mqtt.wire import Wire
from tests.support.peers.databases import PASSWORD, WAIT_S
from tests.support.process.configured_gateway import ConfiguredGateway

SESSION = "output:history"
DEAD_LETTERS = "$dead/$collector/output:history"


class OutputGateway(ConfiguredGateway):
    def __init__(self, folder, existing=False, build=None):
        """``build`` is another folder from which the gateway and its commands import ``gateway``."""
        super().__init__(folder, existing)
        if build is not None:
            self.use_build(build)
        (folder / "password").write_text(PASSWORD + "\n")
        self.start_with_child_processes()

    def add_output(self, database, options="", port=None):
        login = f"--database plant {database.login}"
        if database.has_fields:
            options += " --layout fields"
        return self.run(f"output add {database.type} history {database.url(port)} {login} -t 'plant/#' {options}")

    def status(self):
        return self.ask("status")["outputs"][0]

    def queued(self):
        session = self.ask("session", client_id=SESSION)
        return session["queue_messages"] + session["inflight"]

    def diagnosis(self):
        return f"{self.status()}\n{super().diagnosis()}"

    def drains(self):
        self.until(lambda: not self.queued(), "the queue drains")

    def fails_with(self, text=""):
        self.until(lambda: (error := self.status()["error"]) and text in error, f"the output fails with {text!r}")

    def publish(self, messages):
        publish(self.broker.port, messages)

    def publish_as_backlog(self, messages):
        """Hold the output up meanwhile. With a spent wear allowance, only such messages are sure to become history."""
        self.until(lambda: self.status()["pid"], "the output runs")
        pid = self.status()["pid"]
        os.kill(pid, signal.SIGSTOP)
        try:
            self.publish(messages)
        finally:
            os.kill(pid, signal.SIGCONT)


def publish(port, messages):
    """Return when the broker has acknowledged all. A message is a topic, and bytes or a JSON value."""
    messages = list(messages)
    with Wire.connect(port, "plc", timeout=WAIT_S) as device:
        for start in range(0, len(messages), 100):
            for topic, payload in (window := messages[start : start + 100]):
                device.publish(topic, payload if isinstance(payload, bytes) else json.dumps(payload).encode(), 1)
            for _ in window:
                device.expect(mqtt.PUBACK)
