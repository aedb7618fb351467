"""An uplink that is added as the manual says works with real brokers at their defaults."""

import json
import re
import shlex
import subprocess
import sys
import time

import pytest

from gateway.broker_access.control_client import ask
from tests.support.mqtt import wire_format as mqtt
from tests.support.mqtt.wire import Wire
from tests.support.peers.mqtt_brokers import BROKERS
from tests.support.process.harness import Broker
from tests.support.process.waiting import wait_for
from tests.support.sparkplug.spb_bytes import nbirth

pytestmark = pytest.mark.timeout(1200)

BACKLOG = 20_000
SUBSCRIBER_RATE = 250
PATIENCE_S = 120


class Site:
    def __init__(self, gateway, config, central):
        self.gateway, self.config, self.central = gateway, config, central
        self.published = 0

    def run(self, command, codes=(0,)):
        line = [sys.executable, "-m", "gateway", *shlex.split(command), "--config", str(self.config)]
        done = subprocess.run(line, capture_output=True, text=True, env=self.gateway.environment(), check=False)
        assert done.returncode in codes, done.stdout + done.stderr
        return done.stdout

    def add(self, options="--out line4/# --values"):
        self.run(f"uplink add central mqtt://127.0.0.1:{self.central.port} {options}")

    def row(self):
        return ask(self.gateway.data_dir / "control.sock", {"cmd": "uplinks"})[0]

    def until(self, condition, seconds=PATIENCE_S):
        wait_for(lambda: condition(self.row()), lambda: f"{self.row()}\n{self.gateway.log()[-2000:]}", seconds)

    def publish(self, count):
        numbers = range(self.published, self.published + count)
        self.published += count
        with Wire.connect(self.gateway.port, "plc", timeout=PATIENCE_S) as plc:
            for start in range(0, count, 50):
                for _ in [plc.publish("line4/press", b'{"n":%d}' % n, 1) for n in numbers[start : start + 50]]:
                    plc.expect(mqtt.PUBACK)
        return list(numbers)

    def subscriber(self, clean=False, topic="line4/#"):
        wire = Wire.connect(self.central.port, "historian", clean=clean, keepalive=0, timeout=PATIENCE_S)
        wire.subscribe(topic, qos=1)
        return wire

    def outage_that_loses_the_subscriber(self):
        self.add()
        with self.subscriber(clean=True) as historian:
            assert self.publish(1) == take(historian, 1)
            self.until(lambda row: row["acknowledged"])
            self.run("uplink pause central")
        backlog = self.publish(500)
        self.run("uplink resume central")
        self.until(lambda row: row["subscriber_wait_s"])
        return backlog


def take(subscriber, count):
    numbers = []
    for _ in range(count):
        packet = subscriber.expect(mqtt.PUBLISH)
        time.sleep(1 / SUBSCRIBER_RATE)
        subscriber.settle(packet)
        numbers.append(json.loads(packet["payload"])["metrics"][0]["value"])
    return numbers


@pytest.fixture
def site(kind, tmp_path):
    config = tmp_path / "forebay.toml"
    gateway = Broker(tmp_path / "data", arguments=["--config", str(config)])
    config.write_text(f'data_dir = "{gateway.data_dir}"\nlisten = ["127.0.0.1:{gateway.port}"]\n')
    with BROKERS[kind](tmp_path / "central") as central, gateway:
        yield Site(gateway, config, central)


@pytest.mark.parametrize("kind", BROKERS)
def test_slow_subscriber_gets_the_whole_backlog(site, kind):
    site.add()
    site.until(lambda row: row["state"] == "forwarding")
    falls_back = kind in ("nats", "aedes")
    assert ("MQTT 3.1.1" in site.run("uplink test central")) == falls_back
    assert site.row()["mqtt_version"] == ("3.1.1" if falls_back else "5")
    with site.subscriber() as historian:
        assert site.publish(1) == take(historian, 1)
        site.run("uplink pause central")
        backlog = site.publish(BACKLOG)
        site.run("uplink resume central")
        assert sorted(take(historian, BACKLOG)) == backlog
    assert site.row()["last_error"] is None
    assert "the remote broker has accepted the messages" in site.run("report", codes=range(5))


@pytest.mark.parametrize("kind", ["mosquitto"])
def test_resend_follows_the_pace(site):
    site.add()
    sent = site.publish(3000)
    site.until(lambda row: row["acknowledged"] == len(sent))
    with site.subscriber() as historian:
        site.run("uplink pause central")  # the subscriber reads only once the command has ended
        site.run("resend central --since 1h", codes=(0, 1))
        site.run("uplink resume central")
        assert take(historian, len(sent)) == sent


@pytest.mark.parametrize("kind", ["mosquitto", "hivemq"])
def test_late_subscriber_gets_the_backlog(site):
    backlog = site.outage_that_loses_the_subscriber()
    assert "uplink_awaits_subscribers" in site.run("doctor --json", codes=range(5))
    with site.subscriber() as historian:
        assert take(historian, len(backlog)) == backlog
    assert json.loads(site.run("report --json", codes=range(5)))["gaps"] == []


@pytest.mark.parametrize("kind", ["mosquitto"])
@pytest.mark.parametrize(
    ("options", "has_viewer", "late_s"),
    [
        ("--out line4/#", True, 20),
        ("--both line4/#", False, 20),
        ("--out line4/# --set version=3.1.1", False, 20),
        ("--out line4/#", False, 100),
    ],
)
def test_historian_that_returns_late_after_a_restart_gets_the_backlog(site, options, has_viewer, late_s):
    site.add(f"{options} --values")
    with site.subscriber() as historian:
        assert site.publish(1) == take(historian, 1)
        site.until(lambda row: row["acknowledged"])
        site.run("uplink pause central")
        backlog = site.publish(50)
        site.run("uplink resume central")
        site.until(lambda row: row["acknowledged"] == 51, 25)  # the session was kept, so nothing waits
        assert take(historian, 50) == backlog
        site.central.kill9()
    backlog = site.publish(500)
    site.central.start()
    with Wire.connect(site.central.port, "viewer", keepalive=0) as viewer:
        if has_viewer:
            viewer.subscribe("#", qos=0)
        site.until(lambda row: row["subscriber_wait_s"])
        time.sleep(late_s)
        with site.subscriber() as historian:
            assert take(historian, len(backlog)) == backlog
    report = json.loads(site.run("report --json", codes=range(5)))
    assert report["gaps"] == []
    assert [len(row.get("session_forgotten_at", ())) for row in report["destinations"]] == [1]
    assert "has forgotten its sessions once" in site.run("report", codes=range(5))
    findings = site.run("doctor --json", codes=range(5))
    assert "uplink_session_forgotten" in findings and "max_queued_messages 0" in findings


@pytest.mark.parametrize("kind", ["mosquitto"])
def test_backlog_for_nobody_is_a_gap_whose_steps_bring_it_back(site):
    backlog = site.outage_that_loses_the_subscriber()
    site.until(lambda row: row["acknowledged"] > len(backlog), 3 * PATIENCE_S)
    assert site.row()["last_error"] is None, "the wait is no stall"

    def steps():
        reasons = json.loads(site.run("status --json", codes=range(5)))["health"]["reasons"]
        return [reason["next_step"] for reason in reasons if reason["problem"] == "gap_no_subscriber"]

    (step,) = wait_for(steps, site.gateway.log, PATIENCE_S)
    resend, acknowledge = re.findall(r"forebay (.*?)(?:\. Then|$)", step.replace("`", ""))
    assert "--until" not in resend, "the gap still grows"
    with site.subscriber() as historian:
        site.run(resend, codes=(0, 1))
        missing = set(backlog)
        while missing:
            missing -= set(take(historian, 1))
    assert "--until" in steps()[0]
    site.run(acknowledge)
    assert not any(gap["open"] for gap in json.loads(site.run("report --json", codes=range(5)))["gaps"])


@pytest.mark.parametrize("kind", ["nats", "aedes"])
def test_advice_for_a_refused_version_works_in_both_directions(site):
    site.add("--out line4/# --in orders/# --set version=5")
    site.until(lambda row: "3.1.1" in (row["error"] or ""))
    site.run(site.run("uplink test central", codes=(1,)).rpartition(": forebay ")[2].splitlines()[0])
    site.run("uplink test central")
    site.until(lambda row: row["has_progressed"])
    with Wire.connect(site.gateway.port, "hmi") as hmi, Wire.connect(site.central.port, "erp") as erp:
        hmi.subscribe("orders/#", qos=1)
        erp.publish_done("orders/1", b"go")
        hmi.expect(mqtt.PUBLISH, PATIENCE_S, payload=b"go")


@pytest.mark.parametrize("kind", ["nats", "aedes"])
def test_sparkplug_uplink_falls_back_too(site):
    site.add("--sparkplug")
    with site.subscriber(topic="spBv1.0/#") as host, Wire.connect(site.gateway.port, "node") as node:
        node.publish("spBv1.0/plant/NBIRTH/press", nbirth(time=time.time_ns() // 10**6))
        assert host.expect(mqtt.PUBLISH)["topic"] == "spBv1.0/plant/NBIRTH/press"
