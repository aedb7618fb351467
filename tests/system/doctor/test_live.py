"""Doctor findings that need a remote broker, a real disk or elapsed time, on running gateways."""

import json
import os
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import pytest

from gateway.broker.server.snapshot import Ask
from gateway.broker_access.control_client import ask
from gateway.common.auth.passwords import Passwords
from gateway.manage.doctor.report import report
from tests.support.mqtt.wire import Wire
from tests.support.process.harness import Broker
from tests.support.process.status_page import status_of
from tests.support.process.waiting import wait_for
from tests.system.disks import MIB, fill, small_disk
from tests.system.doctor.drivers import Paho

AGES_S = 3000 * 365 * 86_400  # in which any rate fills any disk
DEVICE = "mqtt.persistent-session.device.persisted-messages"
CROOKED = {
    "mqtt.max_inflight": 2,
    "bridge.elide": True,
    f"{DEVICE}.limit": 5,
    "store.max_bytes": "1024TiB",
    "client_type": "app=application;max_bytes=1024",
}
RULES = (
    "allow readwrite #,deny write forebay/heartbeat/#;username=deaf,deny read orders/#;username=blind,"
    "allow readwrite $SYS/#"
)


def findings(broker: Broker, outage_s: int = 8 * 3600) -> dict[str, list[dict[str, Any]]]:
    """Return the findings by code."""
    told = ask(broker.data_dir / "control.sock", {"cmd": "doctor"})
    found: dict[str, list[dict[str, Any]]] = {}
    for finding in report(told, Ask(outage_s=outage_s, unacked_s=3600)).as_dict()["findings"]:
        found.setdefault(finding["code"], []).append(finding)
    return found


def wait_found(broker: Broker, *codes: str) -> dict[str, list[dict[str, Any]]]:
    wait_for(lambda: set(codes) <= findings(broker).keys(), f"findings {codes}")
    return findings(broker)


@pytest.fixture(scope="module")
def crooked(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Broker]:
    """A gateway with all the misconfigured clients that the tests below look for."""
    with ExitStack() as stack:
        broker = stack.enter_context(Broker(tmp_path_factory.mktemp("crooked") / "data", CROOKED))
        devices = [
            Paho(broker.port, "slow", subscribe=("slow/#",), never_ack=True),
            Paho(broker.port, "away", subscribe=("away/#",)),
            Paho(broker.port, "app", subscribe=("app/#",)),
            Paho(broker.port, "host", subscribe=("spBv1.0/#",)),
        ]
        publishers = [Paho(broker.port, f"plc-{name}", f"{name}/x") for name in ("slow", "away", "app", "nobody")]
        publishers.append(Paho(broker.port, "node", "spBv1.0/g/NDATA/n", qos=0))
        for device in [*devices, *publishers]:
            device.open()
            stack.callback(device.close)
        devices[1].close()
        for publisher in publishers:
            for number in range(10 if publisher.client_id == "plc-away" else 6):
                publisher.publish(number)
            publisher.settle(range(6))
        devices[1].open()  # the oldest are dropped when their turn comes
        yield broker


def test_doctor_reports_a_permanently_full_inflight_window(crooked: Broker) -> None:
    (found,) = wait_found(crooked, "window_small")["window_small"]
    assert (found["collector"], found["setting"], found["where"]) == ("slow", "mqtt.max_inflight = 1000", "gateway")


def test_doctor_reports_a_queue_with_drops(crooked: Broker) -> None:
    found = {one["collector"]: one["what"] for one in wait_found(crooked, "messages_dropped")["messages_dropped"]}
    assert "5 queue_full" in found["away"]


def test_doctor_reports_a_small_application_log_limit(crooked: Broker) -> None:
    (found,) = wait_found(crooked, "retention_bytes")["retention_bytes"]
    assert found["collector"] == "app"
    assert found["setting"].startswith('max_bytes = "') and "app" in found["setting"]


def test_doctor_reports_that_a_crash_can_lose_sparkplug_data(crooked: Broker) -> None:
    found = wait_found(crooked, "bridge_elide", "sparkplug_qos0")
    assert [one["setting"] for one in found["bridge_elide"]] == ["bridge.elide = false"]
    assert found["sparkplug_qos0"][0]["severity"] == "note"


def test_doctor_reports_unmatched_topics_and_an_unsynchronised_clock(crooked: Broker) -> None:
    found = wait_found(crooked, "no_subscriber")
    assert [one["publisher"] for one in found["no_subscriber"]] == ["plc-nobody"]
    assert ("clock_unsynchronised" in found) is not status_of(crooked)["clock"]["synchronised"]


def test_doctor_reports_a_disk_smaller_than_the_quota(crooked: Broker) -> None:
    wait_for(lambda: "disk_budget" in findings(crooked, AGES_S), "a rate")
    (found,) = findings(crooked, AGES_S)["disk_budget"]
    assert found["setting"] == "free some space, or put data_dir on a larger disk"
    assert "disk_budget" not in findings(crooked)


def test_doctor_reports_silent_connections(crooked: Broker) -> None:
    for _ in range(3):
        assert "connection_silent" not in findings(crooked)
        with Wire.connect(crooked.port, "mute", keepalive=1) as wire:
            wire.expect_closed()
    (found,) = wait_found(crooked, "connection_silent")["connection_silent"]
    assert found["where"] == "network" and "mute" in found["machine"]


def test_doctor_reports_a_store_that_rejects_writes(tmp_path: Path) -> None:
    with small_disk(tmp_path / "disk", 8 * MIB) as disk:
        with Broker(disk / "data") as broker, Wire.connect(broker.port, "plc") as plc:
            with Wire.connect(broker.port, "historian", clean=False) as historian:
                historian.subscribe("t", qos=1)
            fill(disk / "other")
            (broker.data_dir / "forebay.db.spare").unlink(missing_ok=True)
            fill(disk / "other")
            for number in range(10):
                plc.publish("t", os.urandom(60_000), qos=1, pid=number + 1)
            (found,) = wait_found(broker, "store_fails")["store_fails"]
            assert found["setting"].startswith("replace the disk") and found["loses"] == ("always",)


@pytest.fixture(scope="module")
def linked(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Broker]:
    """A gateway with four uplinks to one broker. Only one uplink has all permissions."""
    folder = tmp_path_factory.mktemp("uplinks")
    far = Broker(folder / "far", {"allow_anonymous": "false", "acl": RULES})
    far.data_dir.mkdir()
    for user in ("fine", "deaf", "blind"):
        Passwords(far.data_dir / "passwd").add(user, b"pw")
    rules = [{"direction": "out", "filter": "line/#", "qos": 1}, {"direction": "in", "filter": "orders/#", "qos": 1}]
    rows = [
        {
            "name": name,
            "addresses": [f"mqtt://127.0.0.1:{far.port}"],
            "user": name,
            "password": "pw",
            "rules": rules,
            "heartbeat": 1,
            "status_topics": "off",
        }
        for name in ("fine", "deaf", "blind", "shut")
    ]
    with far, Broker(folder / "here", {"uplink": json.dumps(rows)}) as here:
        yield here


def test_doctor_reports_uplinks_that_do_not_forward(linked: Broker) -> None:
    expected = {"uplink_heartbeat": "deaf", "uplink_denied": "blind", "uplink_refused": "shut"}
    found: dict[str, list[dict[str, Any]]] = {}

    def names_only(code: str, name: str) -> bool:
        return [f"broker {name} " in f"{one['what']} " for one in found.get(code, ())] == [True]

    def names_only_those() -> bool:
        """On a busy machine, a heartbeat of another uplink can be late for a moment."""
        nonlocal found
        found = findings(linked)
        return all(names_only(code, name) for code, name in expected.items())

    wait_for(names_only_those, f"findings {expected}")
    assert "forebay uplink test shut" in found["uplink_refused"][0]["setting"]
    assert found["uplink_denied"][0]["where"] == "collector"
