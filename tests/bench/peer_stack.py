"""mosquitto with Telegraf, which the outputs are compared with. It stores one point or row for each JSON message."""

import contextlib
import json
import subprocess
import tempfile
from pathlib import Path

from tests.support.mqtt.wire import Wire
from tests.support.peers import telegraf
from tests.support.peers.databases import PASSWORD, USER
from tests.support.process.harness import Mosquitto

STACK_NAME = "mosquitto with Telegraf"


class PeerStack(contextlib.ExitStack):
    """mosquitto queues for Telegraf from the start. The limits of both are raised, so that nothing overflows."""

    def __init__(self, database):
        super().__init__()
        self._database = database
        self._program, missing = telegraf.timed_binary()
        assert not missing, missing
        self._folder = Path(self.enter_context(tempfile.TemporaryDirectory()))
        limits = {"max_queued_messages": 0, "max_inflight_messages": 10_000}
        self.broker = self.enter_context(Mosquitto(self._folder / "mosquitto", limits))
        with Wire.connect(self.broker.port, "history", clean=False) as subscriber:
            subscriber.subscribe(("plant/#", 1))

    def start_telegraf(self, agent_settings=""):
        (self._folder / "telegraf.conf").write_text(
            f'[agent]\nflush_interval = "1s"\nquiet = true\n{agent_settings}\n'
            f'[[inputs.mqtt_consumer]]\nservers = ["tcp://127.0.0.1:{self.broker.port}"]\ntopics = ["plant/#"]\n'
            'qos = 1\npersistent_session = true\nclient_id = "history"\nmax_undelivered_messages = 10000\n'
            f'data_format = "json"\njson_time_key = "timestamp"\njson_time_format = "unix_ms"\n{self._output()}'
        )
        line = [self._program, "--strict-env-handling", "--quiet", "--config", self._folder / "telegraf.conf"]
        self.telegraf = self.enter_context(subprocess.Popen(line))
        self.callback(self.telegraf.kill)

    def _output(self):
        if self._database.type == "influxdb":
            return self._database.telegraf_output()
        login = f"host=127.0.0.1 port={self._database.port} dbname=plant user={USER} password='{PASSWORD}'"
        return f"[[outputs.postgresql]]\nconnection = {json.dumps(login)}\n"

    def is_connected(self):
        return self.broker.log().count(" as history ") > 1

    def message_counter(self):
        """Return a function that counts the stored messages, cheaply enough to poll it."""
        if self._database.type == "influxdb":
            return self._points_written
        connection = self.enter_context(self._database.connect())

        def count_rows():
            if connection.execute("SELECT to_regclass('mqtt_consumer')").fetchone()[0] is None:
                return 0
            return connection.execute("SELECT count(*) FROM mqtt_consumer").fetchone()[0]

        return count_rows

    def _points_written(self):
        counters = json.loads(self._database.request("/debug/vars", method="GET")[1])
        return next(part["values"]["pointsWrittenOK"] for key, part in counters.items() if key.startswith("httpd"))
