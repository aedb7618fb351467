"""Sparkplug node statistics and loss windows (periods of possible data loss), across disconnects and
gateway restarts.
"""

import json
from typing import Any

import pytest

from gateway.broker.core.model.sparkplug_nodes import Node
from gateway.broker.features.bridge_port import BridgePort
from gateway.broker.services.nodes.observer import Observer
from tests.support.core.core_rig import connect
from tests.support.sparkplug.memory_plant import TOPIC, SparkplugRig, T
from tests.support.sparkplug.spb_bytes import chunk, data, nbirth, ndeath, number, payload


class Watched(SparkplugRig):
    """A broker with an observer that is updated after each step."""

    def __init__(self, **limits: Any) -> None:
        super().__init__(**limits)
        self.observer = Observer()

    def tell(self) -> dict[str, Any]:
        for event in self.broker.router.port(BridgePort).take_events():
            self.observer.event(event)
        return self.observer.report(self.node)

    def restart(self) -> None:
        """Kill the gateway and restore the observer from the stored rows."""
        self.tell()
        port = self.broker.router.port(BridgePort)
        for key in self.observer.changed:
            node = port.node(key)
            assert node is not None
            port.state_port.keep("node " + key, self.observer.row(node), self.broker.now)
        self.observer.changed.clear()
        self.broker.advance(2000)
        self.broker.crash()
        self.observer = Observer()
        assert self.observer.load(list(self.broker.store.bridge.items())) == []
        self.collector = connect(self.broker, "collector")
        self.collector.take_all()


def test_connection_details_of_a_node_are_recorded() -> None:
    plant = Watched()
    will = (TOPIC.format("NDEATH"), ndeath(7), 1, False)
    edge = connect(plant.broker, "press-4", version=4, clean=True, keep_alive=30, will=will)
    edge.publish(TOPIC.format("NBIRTH"), nbirth(7))
    found = plant.tell()
    assert {name: found[name] for name in ("client_id", "mqtt_version", "clean", "keep_alive_s", "will_qos")} == {
        "client_id": "press-4",
        "mqtt_version": 4,
        "clean": True,
        "keep_alive_s": 30,
        "will_qos": 1,
    }
    assert (found["bdseq_match"], found["bdseq_differ"], found["connects"], found["client_ids"]) == (1, 0, 1, 1)
    assert (found["connected"], found["born"], found["bd_seq"], found["next_seq"]) == (True, True, 7, 1)


@pytest.mark.parametrize(("clean", "expiry", "is_clean"), [(True, 0, True), (True, 60, False), (False, 60, False)])
def test_session_is_reported_as_clean_if_it_is_not_persistent(clean: bool, expiry: int, is_clean: bool) -> None:
    plant = Watched()
    edge = connect(plant.broker, "e", version=5, clean=clean, expiry=expiry)
    edge.publish(TOPIC.format("NBIRTH"), nbirth(7))
    assert plant.tell()["clean"] is is_clean


def test_will_on_another_topic_is_ignored_and_a_bd_seq_mismatch_is_counted() -> None:
    plant = Watched()
    edge = connect(plant.broker, "e", version=4, clean=True, will=("other", b"", 1, False))
    edge.publish(TOPIC.format("NBIRTH"), nbirth(7))
    assert plant.tell()["will_qos"] is None
    edge = connect(plant.broker, "e", version=4, clean=True, will=(TOPIC.format("NDEATH"), ndeath(6), 0, False))
    edge.publish(TOPIC.format("NBIRTH"), nbirth(7, 0, T + 1))
    found = plant.tell()
    assert (found["will_qos"], found["bdseq_match"], found["bdseq_differ"]) == (0, 0, 1)


def test_each_distinct_client_id_of_a_node_is_counted_once() -> None:
    plant = Watched()
    for turn, name in enumerate(("a", "b", "a", "b")):
        plant.come(turn, name=name).publish(TOPIC.format("NBIRTH"), nbirth(turn, 0, T + turn))
        found = plant.tell()
    assert (found["connects"], found["client_ids"]) == (4, 2)


def test_make_model_and_firmware_are_read_from_the_birth() -> None:
    plant = Watched()
    texts = {"Properties/Hardware Make": "Acme", "Properties/Hardware Model": "P4", "Properties/FW": "1.2"}
    parts = [chunk(1, name.encode()) + number(4, 12) + chunk(15, text.encode()) for name, text in texts.items()]
    plant.edge.publish(TOPIC.format("NBIRTH"), nbirth(0, 0, T, *parts))
    found = plant.tell()
    assert (found["make"], found["model"], found["firmware"]) == ("Acme", "P4", "1.2")


@pytest.mark.parametrize(("firmware", "left"), [(b"1.2", 1), (b"2.0", 0)])
def test_traffic_of_former_firmware_is_no_evidence(firmware, left) -> None:
    plant = Watched()
    named = chunk(1, b"Properties/FW") + number(4, 12)
    plant.say("NBIRTH", nbirth(0, 0, T, named + chunk(15, b"1.2")))
    plant.say("NDATA", data(1, historical=True))
    assert plant.tell()["historical"] == 1
    plant.say("NBIRTH", nbirth(0, 0, T + 9, named + chunk(15, firmware)))
    assert plant.tell()["historical"] == left
    plant.say("NDATA", data(1, time=T + 5, historical=True))
    assert plant.tell()["historical"] == left + 1


def test_qos_is_counted_by_message_type_and_device() -> None:
    plant = Watched()
    plant.say("NBIRTH", nbirth(0))
    plant.say("NDATA", data(1), 0)
    plant.say("NDATA", data(2), 1)
    plant.edge.put("spBv1.0/g/DDATA/e/axis", data(3), 1)
    found = plant.tell()
    assert found["qos"] == {"NBIRTH": [1, 0, 0], "NDATA": [1, 1, 0], "DDATA": [0, 1, 0]}
    assert found["devices"] == {"axis": {"DDATA": [0, 1, 0]}}


def test_counts_continue_after_a_restart() -> None:
    plant = Watched()
    plant.say("NBIRTH", nbirth(0))
    plant.say("NDATA", data(1))
    plant.restart()
    plant.come(1)
    plant.say("NBIRTH", nbirth(1, 0, T + 1))
    plant.say("NDATA", data(1, time=T + 2))
    found = plant.tell()
    assert found["qos"] == {"NBIRTH": [2, 0, 0], "NDATA": [2, 0, 0], "NDEATH": [0, 1, 0]}
    assert found["connects"] == 2
    plant.restart()
    assert plant.observer.report(plant.node)["qos"]["NBIRTH"] == [2, 0, 0]


def test_resends_are_detected_by_topic_and_hash_rather_than_the_dup_flag() -> None:
    plant = Watched()
    plant.say("NBIRTH", nbirth(0), 1)
    plant.say("NDATA", data(1, time=T + 1), 1)
    plant.quiet("NDATA", data(1, time=T + 1), 1)
    assert plant.tell()["resends"] == 0  # on the same connection it is a fault of the device
    plant.edge.drop()
    plant.collector.take_all()
    plant.come(1)
    plant.quiet("NDATA", data(1, time=T + 1), 1)  # before the birth
    plant.say("NBIRTH", nbirth(1, 0, T + 9), 1)
    plant.quiet("NDATA", data(1, time=T + 1), 1)  # and after it
    found = plant.tell()
    assert (found["resends"], found["repeated"]) == (2, 3)


def test_historical_and_late_messages_are_counted() -> None:
    plant = Watched()
    plant.say("NBIRTH", nbirth(0))
    plant.say("NDATA", data(1, historical=True))
    found = plant.tell()
    assert (found["historical"], found["late"]) == (1, 1)


def test_sequence_gap_is_recorded_as_a_loss_window_with_a_message_count() -> None:
    plant = Watched()
    plant.say("NBIRTH", nbirth(0))
    plant.observer.hole(plant.node, 5, 9, 3)
    found = plant.tell()
    assert found["seq_gaps"] == 1
    assert found["loss_windows"] == [{"from_ms": 5, "to_ms": 9, "why": "seq_gap", "messages": 3}]


def test_pending_sequence_gap_becomes_a_loss_window_after_a_gateway_crash() -> None:
    plant = Watched()
    plant.say("NBIRTH", nbirth(0))
    plant.tell()
    plant.observer.gap(plant.node, (5, 9, 3))
    plant.restart()
    found = plant.tell()
    assert found["seq_gaps"] == 1
    assert found["loss_windows"] == [{"from_ms": 5, "to_ms": 9, "why": "seq_gap", "messages": 3}]
    plant.observer.changed.add("g/e")
    plant.restart()
    assert plant.tell()["seq_gaps"] == 1


def test_filled_or_already_recorded_gap_adds_no_loss_window_after_a_crash() -> None:
    plant = Watched()
    plant.say("NBIRTH", nbirth(0))
    plant.tell()
    plant.observer.gap(plant.node, (5, 9, 3))
    plant.observer.gap(plant.node, None)
    plant.restart()
    assert plant.tell()["seq_gaps"] == 0
    plant.observer.gap(plant.node, (5, 9, 3))
    plant.observer.hole(plant.node, 5, 9, 2)
    plant.restart()
    assert plant.tell()["seq_gaps"] == 1


def test_requested_and_answered_rebirths_are_counted() -> None:
    plant = Watched()
    plant.say("NBIRTH", nbirth(0))
    plant.tell()
    plant.observer.asked("g/e")
    assert plant.tell()["rebirths_answered"] == 0
    plant.say("NBIRTH", nbirth(0, 0, T + 1))
    found = plant.tell()
    assert (found["rebirths_asked"], found["rebirths_answered"]) == (1, 1)


@pytest.mark.parametrize(
    "row", [b"", b"[]", b"{}", b'{"facts":{},"counts":{},"connected":false}', b'{"facts":3,"counts":{}}', b"\xff"]
)
def test_invalid_stored_node_row_is_reported(row: bytes) -> None:
    observer = Observer()
    (line,) = observer.load([("node g/e", row), ("birth 1 x", b"")])
    assert "g/e" in line
    assert observer.nodes == {}


def test_node_row_is_stored_as_json() -> None:
    plant = Watched()
    plant.say("NBIRTH", nbirth(0))
    plant.tell()
    row = json.loads(plant.observer.row(plant.node))
    assert row["facts"]["node"] == "g/e"
    assert (row["connected"], row["away"]) == (True, None)
    assert not plant.observer.counted(plant.node)
    plant.edge.put(TOPIC.format("NDATA"), payload(seq=1), 0)
    assert plant.observer.counted(plant.node)


def test_data_qos_is_determined_again_for_a_new_connection() -> None:
    """If the earlier QoS were kept, a device that was switched to QoS 1 would be reported as lossy for ever."""
    plant = Watched()
    plant.say("NBIRTH", nbirth(0))
    plant.say("NDATA", data(1), 0)
    plant.tell()
    facts = plant.observer.of("g/e").facts
    assert facts.data_qos() == 0
    plant.edge.drop()
    plant.tell()
    plant.come(1)
    plant.edge.put(TOPIC.format("NBIRTH"), nbirth(1), 0)
    plant.tell()
    plant.edge.put(TOPIC.format("NDATA"), data(1, 1), 1)
    plant.tell()
    assert facts.data_qos() == 1


@pytest.mark.parametrize(
    ("first", "reason", "windows"),
    [
        (50_000, "evicted", [(50_000, 100_009, 5)]),
        (160_009, "evicted", [(100_000, 160_009, 5)]),
        (160_010, "evicted", [(100_000, 100_009, 2), (160_010, 160_010, 3)]),
        (1, "evicted", [(100_000, 100_009, 2), (1, 1, 3)]),
        (100_000, "expired", [(100_000, 100_009, 2), (100_000, 100_000, 3)]),
    ],
)
def test_close_drops_of_one_reason_are_one_window_that_is_stored_again(first, reason, windows) -> None:
    observer, node = Observer(), Node("g", "e")
    facts = observer.of("g/e").facts
    observer.dropped("g/e", 100_000, 100_009, "evicted", 2)
    observer.row(node)
    observer.changed.clear()
    observer.dropped("g/e", first, first, reason, 3)
    assert [(window.from_ms, window.to_ms, window.messages) for window in facts.loss_windows] == windows
    assert observer.changed or observer.counted(node)


def test_history_and_client_ids_add_up_across_a_restart_and_a_former_will_is_forgotten() -> None:
    plant = Watched()
    plant.say("NBIRTH", nbirth(0))
    plant.say("NDATA", data(1, historical=True))
    plant.restart()
    assert plant.observer.of("g/e").born_by == ["edge"]
    connect(plant.broker, "spare", clean=True).publish(TOPIC.format("NBIRTH"), nbirth(1, 0, T + 9))
    found = plant.tell()
    assert (found["historical"], found["client_ids"], found["will_qos"]) == (1, 2, None)


def test_a_drop_revives_no_forgotten_node() -> None:
    plant = Watched()
    plant.say("NBIRTH", nbirth(0))
    plant.tell()
    plant.observer.forget("g/e")
    plant.observer.dropped("g/e", 5, 9, "evicted", 1)
    assert plant.observer.nodes == {}
