"""A plant with default settings whose plain, Sparkplug and input data go through a real Telegraf into InfluxDB."""

import contextlib
import json
from collections import Counter

from gateway.broker_access.control_client import ask
from gateway.common.util.times import utc_ms
from sparkplug.datatypes import DataType
from sparkplug.model import Metric, Payload
from sparkplug.payload import encode
from tests.support.mqtt.wire import Wire
from tests.support.peers import telegraf
from tests.support.peers.databases import PASSWORD
from tests.support.peers.plc import NodeOpcua
from tests.support.process.waiting import wait_for
from tests.support.sparkplug.messages import nbirth, topic
from tests.system.consumers.programs import running

MEASUREMENT = "h_values"
WIDTH = 24  # values in a JSON document, and in a Sparkplug message
ROUND_VALUES = 2 * WIDTH + 1
CLOCK_ERROR_MS = 500  # between the gateway's arrival time and this process's clock
PATIENCE_S = 120
DRAIN_S = 1800


def missing():
    """Return why the campaign cannot run here, or ""."""
    return telegraf.binary()[1] or NodeOpcua.missing()


def require_same(stored, expected):
    extra, lacking = Counter(stored) - Counter(expected), Counter(expected) - Counter(stored)
    assert not extra and not lacking, (
        f"{extra.total()} extra rows, such as {list(extra)[:5]}; {lacking.total()} lacking, such as {list(lacking)[:5]}"
    )


class TelegrafPipeline(contextlib.ExitStack):
    """``agent`` has lines for Telegraf's [agent] table. The plant's own subscriber witnesses the input's values."""

    def __init__(self, plant, database, agent):
        super().__init__()
        self.plant, self.agent, self.began_ms = plant, agent, utc_ms()
        self.database = database
        self._telegraf_process = self.enter_context(contextlib.ExitStack())
        self._dated = {}  # the time of each (metric, value) that has its own
        self._undated = {}  # the earliest and latest arrival time of each other value
        self._rounds = 0
        self._source_ms = 0

    def set_up(self):
        plant = self.plant
        printed = plant.run("collector add telegraf h --values -t 'plant/#' -t 'spBv1.0/#' -t 'inputs/#'").out
        self._printed = printed.replace("127.0.0.1:1883", f"127.0.0.1:{plant.broker.port}")
        server = self.enter_context(NodeOpcua(plant.folder / "opcua"))
        plant.run(f"input add plc {server.address} --folder Line --trust {server.fingerprint()}")
        plant.until(plant.received, "the input delivers")
        self._device = self.enter_context(Wire.connect(plant.broker.port, "device", timeout=PATIENCE_S, keepalive=0))
        at = self._next_source_ms()
        born = [Metric(f"oven{n}", n + 1, at, DataType.Double, -1.0) for n in range(WIDTH)]
        self._device.publish(*nbirth(at, metrics=born), qos=0)
        self._dated |= {(metric.name, -1): at for metric in born}

    def start_telegraf(self, password=PASSWORD):
        self._telegraf_process.close()
        (self.plant.folder / "telegraf.conf").write_text(
            f"[agent]\n{self.agent}\n{self.database.telegraf_output(password)}{self._printed}"
        )
        line = [telegraf.binary()[0], "--config", "telegraf.conf"]
        self._telegraf_process.enter_context(running(line, self.plant.folder / "telegraf.log"))

    def telegraf_logs(self, text):
        log = self.plant.folder / "telegraf.log"
        wait_for(lambda: text in log.read_text(), f"Telegraf does not log {text!r}", PATIENCE_S)

    def publish(self, values):
        """Send at least so many values: as dated JSON, as bare numbers, and as Sparkplug at QoS 0."""
        for _ in range(-(-values // ROUND_VALUES)):
            self._rounds += 1
            value, at = self._rounds, self._next_source_ms()
            metrics = [Metric(None, n + 1, at, DataType.Double, float(value)) for n in range(WIDTH)]
            self._device.publish(topic("NDATA"), encode(Payload(at, metrics, value % 256), with_datatypes=False), qos=0)
            document = {f"press{n}": value for n in range(WIDTH)}
            self._device.publish("plant/press", json.dumps({"timestamp": at, **document}).encode(), qos=0)
            self._dated |= {(f"{name}{n}", value): at for name in ("oven", "press") for n in range(WIDTH)}
            sent_ms = utc_ms()
            self._device.publish_done("plant/parts", b"%d" % value)
            self._undated[value] = (sent_ms - CLOCK_ERROR_MS, utc_ms() + CLOCK_ERROR_MS)

    def _next_source_ms(self):
        self._source_ms = max(utc_ms(), self._source_ms + 1)
        return self._source_ms

    def settle(self):
        """Wait until Telegraf has acknowledged the devices' messages. The input keeps sending."""
        self._await_queue("h", lambda row: row["topic"].startswith("inputs/"))

    def _await_queue(self, name, may_stay):
        def is_settled():
            if (
                ask(self.plant.broker.data_dir / "control.sock", {"cmd": "session", "client_id": name})[
                    "queue_messages"
                ]
                > 500
            ):
                return False
            return all(map(may_stay, self.plant.json(f"queue peek {name} -n 500")))

        wait_for(is_settled, f"{name} does not acknowledge its queue", DRAIN_S)

    def end_input(self):
        self.plant.gets_newer_than(utc_ms())
        self.plant.run("input remove plc")

    def resend(self):
        return self.plant.json(f"resend h --since {self.began_ms}")

    def count(self):
        found = self.database.query(f"SELECT count(value) FROM {MEASUREMENT}")
        return found[0]["count"] if found else 0

    def verify(self):
        """Require one row for each value, at its time, and return their number."""
        for name in ("h", "historian"):
            self._await_queue(name, lambda row: False)
        read = {(row["name"], row["value"], row["timestamp"]) for row in self.plant.received() if row["quality"]}
        rows = self._rows("topic = 'inputs/plc' AND quality != 0")
        require_same([(row["metric"], row["value"], row["time"]) for row in rows], read)
        total = len(rows)
        rows = self._rows("topic = 'plant/parts'")
        require_same([row["value"] for row in rows], self._undated.keys())
        assert all(self._undated[row["value"]][0] <= row["time"] <= self._undated[row["value"]][1] for row in rows)
        total += len(rows)
        for name in [f"{kind}{n}" for kind in ("oven", "press") for n in range(WIDTH)]:
            rows = self._rows(f"metric = '{name}'")
            values = [-1] * name.startswith("oven") + list(range(1, self._rounds + 1))
            expected = [(name, value, self._dated[name, value]) for value in values]
            require_same([(name, row["value"], row["time"]) for row in rows], expected)
            total += len(rows)
        return total

    def _rows(self, condition):
        return self.database.query(f"SELECT metric, value FROM {MEASUREMENT} WHERE {condition}")
