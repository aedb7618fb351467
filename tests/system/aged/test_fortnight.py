"""Two ordinary weeks of a plant raise no false alarm: the health is ok, and the report exits with 0."""

import contextlib
import json
import shlex
import signal

import pytest

from gateway.broker_access.control_client import ask
from gateway.common.errors import NoBrokerError
from tests.campaigns.drill.plant.clock import HOUR_MS, Clock
from tests.campaigns.drill.plant.launcher import GatewayProcess
from tests.support.mqtt.wire import Wire
from tests.support.process.harness import free_port
from tests.support.process.waiting import wait_for
from tests.support.sparkplug import spb_bytes
from tests.unit.gateway.cli.conftest import forebay as forebay

PASSWORD = "correct horse"
PATIENCE_S = 60
SETTINGS = """
listen = ["127.0.0.1:{port}"]
data_dir = "data"
board = "none"
allow_anonymous = true
safe_mode.crashes = "never"
collector = [{{ name = "historian", topics = ["line/#", "spBv1.0/#"] }}]
"""


class Plant:
    def __init__(self, folder, forebay):
        self.port, self.config, self._forebay = free_port(), folder / "forebay.toml", forebay
        self.config.write_text(SETTINGS.format(port=self.port))
        self.data_dir = folder / "data"
        self.clock = Clock(folder / "clock")
        self.gateway = GatewayProcess(self.config, self.clock.file, folder / "gateway.log")
        self.historian, self.sent, self.stored = None, [], set()

    def run(self, line, codes=(0,), stdin=b""):
        done = self._forebay(*shlex.split(line), "-c", str(self.config), stdin=stdin)
        assert done.code in codes, done.out + done.err
        return done.out

    def health(self):
        return json.loads(self.run("status --json"))["health"]

    def connect(self, name, **options):
        return Wire.connect(self.port, name, keepalive=0, timeout=PATIENCE_S, **options)

    def start(self):
        def answers():
            with contextlib.suppress(NoBrokerError):
                return ask(self.data_dir / "control.sock", {"cmd": "status"})

        self.gateway.start()
        wait_for(answers, "the gateway starts", PATIENCE_S)

    def stop(self, how=signal.SIGTERM):
        self.leave()
        self.gateway.signal(how)
        wait_for(lambda: not self.gateway.running(), "the gateway stops", PATIENCE_S)

    def leave(self):
        if self.historian is not None:
            self.historian.disconnect()
            self.historian.close()
        self.historian = None

    def produce(self):
        """Publish as a QoS 1 device, a QoS 0 device and a Sparkplug node."""
        for name, qos in (("press", 1), ("meter", 0)):
            with self.connect(name) as device:
                self.sent.append(b"%d" % len(self.sent))
                (device.publish_done if qos else device.publish)(f"line/{name}/value", self.sent[-1], qos=qos)
                device.ping()
                device.disconnect()
        with self.connect("oven") as node:
            node.publish("spBv1.0/g/NBIRTH/n", spb_bytes.nbirth(time=self.clock.true_ms()))
            node.publish("spBv1.0/g/NDATA/n", spb_bytes.data(1, time=self.clock.true_ms()))
            node.ping()
            node.disconnect()

    def collect(self):
        """Connect the historian, and let it take its backlog."""
        if self.historian is None:
            self.historian = self.connect("historian", clean=False, username="historian", password=PASSWORD)
            for filter in ("line/#", "spBv1.0/#"):
                self.historian.subscribe(filter, qos=1)
        while not self.stored.issuperset(self.sent) or self.queued():
            for packet in self.historian.quiet(0.05):
                self.historian.settle(packet)
                self.stored.add(packet["payload"])

    def queued(self):
        return ask(self.data_dir / "control.sock", {"cmd": "session", "client_id": "historian"})["queue_messages"]

    def browse(self, name, qos, clean):
        with self.connect(name, clean=clean) as browser:
            browser.subscribe("#", qos=qos)
            self.produce()
            browser.disconnect()

    def assert_green(self):
        self.collect()
        assert self.health() == {"verdict": "ok", "reasons": []}
        self.run("report --since 15d")


@pytest.mark.timeout(600)
def test_a_harmless_fortnight_stays_green_and_one_command_settles_a_power_cut(tmp_path, forebay):
    plant = Plant(tmp_path, forebay)
    with contextlib.closing(plant.gateway):
        plant.start()
        plant.run("user add historian --role application --password-file -", stdin=PASSWORD.encode())
        plant.collect()
        plant.run("source add meter --topic line/meter/# --silence 2d")
        plant.run("source add oven --node g/n --silence 2d")

        def restart():
            plant.stop()
            plant.clock.skip(60_000)
            plant.start()

        def outage():
            plant.collect()  # no check runs in skipped time, so unacknowledged messages would make it look connected
            plant.leave()
            plant.produce()
            assert plant.health()["verdict"] == "attention"
            plant.clock.skip(2 * HOUR_MS)
            assert "collector_offline" in [one["code"] for one in plant.health()["reasons"]]

        def outage_with_restart():
            outage()
            restart()

        days = [
            outage,
            lambda: plant.browse("laptop", 0, clean=False),
            lambda: plant.run("config set mqtt.max_inflight=64"),
            restart,
            lambda: plant.browse("dashboard", 1, clean=True),
            outage_with_restart,
            lambda: plant.run("config unset mqtt.max_inflight"),
        ]
        for event in days * 2:
            plant.clock.skip(24 * HOUR_MS)
            plant.produce()
            event()
            plant.produce()
            plant.assert_green()

        plant.stop(signal.SIGKILL)
        plant.clock.reboot(0)
        plant.clock.skip(120_000)
        plant.start()
        plant.collect()
        assert [(one["level"], one["code"]) for one in plant.health()["reasons"]] == [("attention", "gap")]
        plant.run("report --acknowledge 'power cut'", (0, 1))
        assert plant.health()["reasons"] == []
        restart()
        plant.collect()
        assert plant.health()["reasons"] == []
        plant.leave()
    assert "Traceback" not in plant.gateway.log()
