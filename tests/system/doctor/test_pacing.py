"""Commit rate limiting (pacing) on a running broker: which publishers are slowed, and what doctor reports."""

from pathlib import Path
from typing import Any

import pytest

from gateway.broker.services.alarms import faults
from gateway.broker_access.control_client import ask
from gateway.common.system.commit_pacer import KEY_ALLOWANCE
from gateway.manage.doctor import pacing
from gateway.manage.doctor.finding import finding_of
from tests.support.mqtt import wire_format as mqtt
from tests.support.mqtt.wire import Wire
from tests.support.process.command import output_of
from tests.support.process.harness import Broker
from tests.support.process.waiting import wait_for
from tests.system.disks import leave_behind
from tests.unit.gateway.broker.store.plant import query


def store_of(broker: Broker) -> dict[str, Any]:
    return ask(broker.data_dir / "control.sock", {"cmd": "status"})["store"]


def publish(plc: Wire, count: int) -> None:
    for _ in range(count):
        plc.expect(mqtt.PUBACK, pid=plc.publish("t", b"x", 1, retain=True))


def test_new_store_is_not_throttled_and_keeps_its_write_allowance_on_restart(tmp_path: Path) -> None:
    with Broker(tmp_path / "data", {"board": "pi-4"}) as broker:
        with Wire.connect(broker.port, "plc") as plc:
            publish(plc, 20)
        before = store_of(broker)["pacing"]
        assert (before["interval_ms"], before["limited"]) == (0, [])
        broker.restart()
        assert 0 < store_of(broker)["pacing"]["allowance_bytes"] < before["allowance_bytes"]


@pytest.mark.parametrize(
    ("settings", "why"),
    [({"store.wear_allowance": 0}, "allowance is spent"), ({"store.commit_interval_ms": 100}, "interval_ms is set")],
)
def test_doctor_names_the_publisher_slowed_by_commit_pacing(tmp_path: Path, settings: dict[str, int], why: str) -> None:
    with Broker(tmp_path / "data", {"board": "pi-4", **settings}) as broker, Wire.connect(broker.port, "plc") as plc:
        for _ in range(100):
            publish(plc, 7)
            if (store := store_of(broker))["pacing"]["limited"] and faults.is_retained_traffic(store["pacing"]):
                break
        [finding] = map(finding_of, pacing.check(store))
        assert finding.what.startswith("spaced commits limit plc to one inflight window per 100 ms")
        assert why in finding.why and finding.setting.startswith("store.retained_interval")


def test_commit_pacing_is_reported_and_suspended_during_a_collector_outage(tmp_path: Path) -> None:
    data = tmp_path / "data"
    with Broker(data, {"board": "pi-4"}) as broker:
        leave_behind(broker, "queued")
        assert broker.sigterm() == 0
    query(data / "forebay.db", "UPDATE meta SET value = ? WHERE key = ?", -(10**12), KEY_ALLOWANCE)
    with (
        Broker(data, {"board": "pi-4", "store.share_commits": "false"}) as broker,
        Wire.connect(broker.port, "plc") as plc,
    ):
        publish(plc, 3)
        wait_for(lambda: "wear allowance is spent" in broker.log(), "a log line")
        assert "pac" in output_of(broker, "status")
        wait_for(lambda: "commit_pacing" in output_of(broker, "alarms"), "the alarm")
        assert [finding.setting for finding in map(finding_of, pacing.wear(store_of(broker)))] == [faults.SHARE_COMMAND]
        intervals = []
        for _ in range(10):
            plc.publish_done("queued", b"x")
            intervals.append(store_of(broker)["pacing"]["interval_ms"])
        assert intervals.count(0) > 5 and store_of(broker)["pacing"]["allowance_bytes"] < 0
