"""``forebay collector add`` starts to queue at once, and tunes delivery for that collector only."""

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.support.mqtt import wire_format as mqtt
from tests.support.mqtt.wire import Wire
from tests.support.process.command import Forebay
from tests.support.process.harness import Broker

pytestmark = pytest.mark.slow


@pytest.fixture
def broker(tmp_path: Path) -> Iterator[Broker]:
    file = tmp_path / "forebay.toml"
    file.write_text(f'data_dir = "{tmp_path}/data"\n')
    with Broker(tmp_path / "data", arguments=["--config", str(file)]) as running:
        yield running


def run(forebay: Forebay, broker: Broker, *words: str) -> Any:
    result = forebay(*words, "-c", str(broker.data_dir.parent / "forebay.toml"), "--json")
    assert result.code == 0, result.err
    return json.loads(result.out)


def add(forebay: Forebay, broker: Broker, product: str, name: str, *more: str) -> dict[str, Any]:
    told = run(forebay, broker, "collector", "add", product, name, "-t", "line/#", *more)
    return {"username": name, "password": told["password"], "clean": False}


def publish(broker: Broker, numbers: range) -> None:
    with Wire.connect(broker.port, "plc") as wire:
        for pid in [wire.publish("line/a", b"%d" % number, 1) for number in numbers]:
            wire.expect(mqtt.PUBACK, pid=pid)


def receive(wire: Wire, count: int) -> list[int]:
    packets = [wire.expect(mqtt.PUBLISH) for _ in range(count)]
    for packet in packets:
        wire.puback(packet["pid"])
    wire.ping()
    return [int(packet["payload"]) for packet in packets]


@pytest.mark.parametrize(("pattern", "client_id"), [("hist", "hist"), ("*-4f2a*", "factry-4f2a-1")])
def test_messages_are_queued_before_the_collector_first_connects(
    forebay: Forebay, broker: Broker, pattern: str, client_id: str
) -> None:
    login = add(forebay, broker, "factry", "hist", "--client-id", pattern)
    publish(broker, range(10))
    broker.kill9()
    broker.start()
    publish(broker, range(10, 20))
    Wire.connect(broker.port, pattern, 4, code=5, clean=False).close()
    with Wire.connect(broker.port, client_id, 4, **login) as wire:
        assert not wire.connack["present"], "so that it subscribes"
        wire.send(mqtt.subscribe([("line/#", 1)], 1))
        wire.expect(mqtt.SUBACK)
        assert receive(wire, 20) == list(range(20))
    broker.sigterm()
    broker.start()
    publish(broker, range(20, 25))
    with Wire.connect(broker.port, client_id, 4, **login) as wire:
        assert wire.connack["present"]
        assert receive(wire, 5) == list(range(20, 25))
    assert [row["client_id"] for row in run(forebay, broker, "sessions", "list") if row["persistent"]] == [client_id]


def test_collector_added_while_the_broker_is_stopped_gets_its_messages(forebay: Forebay, broker: Broker) -> None:
    broker.sigterm()
    login = add(forebay, broker, "other", "hist", "--no-keep-queue")
    broker.start()
    publish(broker, range(5))
    with Wire.connect(broker.port, "hist", 5, timeout=60, **login) as wire:  # it does not even subscribe
        assert receive(wire, 5) == list(range(5))


def test_new_collector_gets_qos0_from_its_outage_although_it_uses_a_clean_session(
    forebay: Forebay, broker: Broker
) -> None:
    login = add(forebay, broker, "other", "hist") | {"clean": True}
    with Wire.connect(broker.port, "hist", 4, **login) as wire:
        wire.subscribe("line/#", qos=1)
        wire.disconnect()
    with Wire.connect(broker.port, "plc") as plc:
        for number in range(5):
            plc.publish("line/a", b"%d" % number, 0)
        plc.ping()
    with Wire.connect(broker.port, "hist", 4, **login) as wire:
        wire.subscribe("line/#", qos=1)
        assert receive(wire, 5) == list(range(5))


def test_removing_a_collector_deletes_its_session_only_if_unused(forebay: Forebay, broker: Broker) -> None:
    add(forebay, broker, "other", "owed")
    publish(broker, range(1))
    add(forebay, broker, "other", "unused")
    for name in ("owed", "unused"):
        run(forebay, broker, "collector", "remove", name)
    assert [row["client_id"] for row in run(forebay, broker, "sessions", "list") if row["persistent"]] == ["owed"]


def test_a_removed_collector_names_the_step_that_restores_health(forebay: Forebay, broker: Broker) -> None:
    add(forebay, broker, "other", "stays")
    add(forebay, broker, "other", "old")
    publish(broker, range(1))
    removed = forebay("collector", "remove", "old", "-c", str(broker.data_dir.parent / "forebay.toml"))
    assert "forebay sessions ignore old" in removed.err and "session stays" not in removed.err
    assert run(forebay, broker, "status")["health"]["verdict"] == "failing"
    run(forebay, broker, "sessions", "ignore", "old")
    assert {one.get("subject") for one in run(forebay, broker, "status")["health"]["reasons"]} <= {"stays"}
    assert "then, to delete it and its queue: forebay sessions remove old" in removed.err
    run(forebay, broker, "sessions", "remove", "old")
    assert {reason.get("subject") for reason in run(forebay, broker, "status")["health"]["reasons"]} <= {"stays"}


def test_inflight_window_is_set_per_collector(forebay: Forebay, broker: Broker) -> None:
    windows = {
        1000: add(forebay, broker, "telegraf", "batches", "--max-inflight", "1000"),
        32: add(forebay, broker, "other", "plain", "--max-inflight", "32"),
        50: add(forebay, broker, "telegraf", "chosen", "--max-inflight", "50"),
    }
    for start in range(0, 1100, 100):
        publish(broker, range(start, start + 100))
    for window, login in windows.items():
        with Wire.connect(broker.port, login["username"], 4, **login) as wire:
            wire.subscribe("line/#", qos=1)
            for _ in range(window):
                wire.expect(mqtt.PUBLISH)
            wire.ping()


def test_clean_start_removes_the_precreated_session(forebay: Forebay, broker: Broker) -> None:
    login = add(forebay, broker, "factry", "hist", "--client-id", "factry-*", "--no-keep-queue")
    publish(broker, range(3))
    Wire.connect(broker.port, "factry-1", 4, **login | {"clean": True}).close()
    assert [row for row in run(forebay, broker, "sessions", "list") if row["persistent"]] == []
    assert run(forebay, broker, "status")["drops"] == {"session_end": 3}


@pytest.mark.parametrize("turns", [("a-main", "b-spare", "a-main"), ("b-spare", "a-main", "b-spare")])
def test_main_and_failover_collector_take_turns_on_one_queue(
    forebay: Forebay, broker: Broker, turns: tuple[str, ...]
) -> None:
    login = add(forebay, broker, "factry", "hist", "--client-id", "*main*", "--failover-client-id", "*spare*")
    other = add(forebay, broker, "other", "other")
    for turn, client_id in enumerate(turns):
        publish(broker, range(10 * turn, 10 * turn + 10))
        if turn == 1:
            broker.kill9()
            broker.start()
        Wire.connect(broker.port, "b-spare", 4, **login | {"clean": True}).close()  # must not delete the queue
        with Wire.connect(broker.port, client_id, 4, **login) as wire:
            if not wire.connack["present"]:
                wire.subscribe("line/#", qos=1)
            assert receive(wire, 10) == list(range(10 * turn, 10 * turn + 10))
        if turn == 0:  # saves the cursor, so that the crash repeats nothing
            broker.sigterm()
            broker.start()
    assert {row["client_id"] for row in run(forebay, broker, "sessions", "list")} == {"*main*", "other"}
    with Wire.connect(broker.port, "b-spare", 4, **other) as stranger:
        assert not stranger.connack["present"], "another user gets its own session"


def test_failover_collector_takes_over_unacknowledged_messages(forebay: Forebay, broker: Broker) -> None:
    login = add(forebay, broker, "other", "hist", "--failover-client-id", "spare")
    with Wire.connect(broker.port, "hist", 5, **login) as hung:
        hung.subscribe("line/#", qos=1)
        publish(broker, range(3))
        assert [int(hung.expect(mqtt.PUBLISH)["payload"]) for _ in range(3)] == [0, 1, 2]
        with Wire.connect(broker.port, "spare", 5, **login) as spare:
            assert receive(spare, 3) == [0, 1, 2]
        hung.expect(mqtt.DISCONNECT)


def test_main_collector_gets_the_queue_while_its_clean_connection_lingers(forebay: Forebay, broker: Broker) -> None:
    login = add(
        forebay, broker, "other", "hist", "--client-id", "*main*", "--failover-client-id", "spare", "--no-keep-queue"
    )
    with Wire.connect(broker.port, "spare", 4, **login) as spare:
        spare.subscribe("line/#", qos=1)
        spare.disconnect()
    publish(broker, range(3))
    with (
        Wire.connect(broker.port, "a-main", 4, **login | {"clean": True}),
        Wire.connect(broker.port, "a-main", 4, present=1, **login) as main,
    ):
        assert receive(main, 3) == [0, 1, 2]


def test_clean_failover_collector_that_matches_both_patterns_keeps_the_queue(forebay: Forebay, broker: Broker) -> None:
    login = add(forebay, broker, "other", "hist", "--client-id", "hist-*", "--failover-client-id", "hist-b*")
    publish(broker, range(3))
    Wire.connect(broker.port, "hist-b1", 4, **login | {"clean": True}).close()
    for first, client_id in ((0, "hist-b1"), (3, "hist-a1"), (6, "hist-b2"), (9, "hist-a2")):
        with Wire.connect(broker.port, client_id, 4, **login) as wire:
            if not wire.connack["present"]:
                wire.subscribe("line/#", qos=1)
            assert receive(wire, 3) == [first, first + 1, first + 2]
        publish(broker, range(first + 3, first + 6))


def test_a_sparkplug_host_with_its_clean_session_is_healthy(forebay: Forebay, broker: Broker) -> None:
    told = run(forebay, broker, "collector", "add", "ignition", "scada", "-t", "spBv1.0/#", "--host-id", "scada")
    state = b'{"online": %s, "timestamp": 1}'
    login = {"username": "scada", "password": told["password"], "clean": True}
    will = mqtt.Will("spBv1.0/STATE/scada", state % b"false", 1, True)
    with Wire.connect(broker.port, told["client_id"], 4, will=will, **login) as host:
        host.subscribe("spBv1.0/#", qos=1)
        host.publish("spBv1.0/STATE/scada", state % b"true", 1, retain=True)
        assert run(forebay, broker, "status")["health"]["reasons"] == []
