"""A gateway with default settings, and mosquitto_sub as the historian of its inputs."""

import json
import subprocess

from tests.support.process.configured_gateway import ConfiguredGateway


class InputGateway(ConfiguredGateway):
    def __init__(self, folder):
        super().__init__(folder)
        self._received = folder / "received"
        self.start_with_child_processes()
        line = ["mosquitto_sub", "-p", str(self.broker.port), "-h", "127.0.0.1", "-c", "-i", "historian", "-q", "1"]
        with self._received.open("w") as out:
            historian = self.enter_context(subprocess.Popen([*line, "-t", "inputs/#"], stdout=out))
        self.callback(historian.kill)
        self._file, self._unread, self.values = self.enter_context(self._received.open()), "", []
        self.until(lambda: "inputs/#" in self.run("sessions show historian", None).out, "the historian subscribes")

    def status(self, name="plc"):
        return next(row for row in self.ask("status")["inputs"] if row["name"] == name)

    def reaches(self, state, name="plc"):
        self.until(lambda: self.status(name)["state"] == state, f"{name} is {state}")

    def reasons(self):
        return [one["code"] for one in self.json("status")["health"]["reasons"]]

    def received(self):
        """Return every value that the historian has got."""
        *lines, self._unread = (self._unread + self._file.read()).split("\n")
        for line in lines:
            self.values += json.loads(line)["metrics"]
        return self.values

    def gets_newer_than(self, time_ms):
        def arrived():
            readings = [value for value in self.received()[-2000:] if not value.get("repeat")]
            return any(value["timestamp"] >= time_ms and value["quality"] for value in readings)

        self.until(arrived, "a new value arrives")
