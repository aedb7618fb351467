"""The Sparkplug bridge: stored rows, restarts, reports and requests."""

import base64

import pytest

from gateway.broker.core.model.sparkplug_nodes import NODES_MAX
from gateway.broker.services.nodes import bridge as module
from gateway.broker.services.nodes.bridge import COUNTERS_MS, LOOKING_MS
from gateway.broker.services.nodes.facts import NodeFacts
from gateway.broker.services.nodes.qos_upgrades import SWITCH_MS, BridgeError, write_command
from gateway.common.settings.table import Settings
from sparkplug.payload import decode
from tests.support.core.core_rig import connect, core_of
from tests.support.sparkplug import spb_bytes
from tests.support.sparkplug.memory_plant import TOPIC, T, late
from tests.support.sparkplug.spb_bytes import data, metric, nbirth, payload
from tests.unit.gateway.broker.services.nodes.bridged import Bridged

REBIRTH = metric("Node Control/Rebirth", 0, datatype=11)


def test_node_information_is_stored_soon_after_a_change() -> None:
    plant = Bridged()
    plant.say("NBIRTH", nbirth(0))
    plant.pass_on(3)
    assert plant.rows() == ["node g/e"]
    plant.restart()
    (row,) = plant.bridge.nodes()
    assert (row["node"], row["client_id"], row["connects"]) == ("g/e", "edge", 1)


def test_counters_are_stored_periodically_and_at_shutdown() -> None:
    plant = Bridged()
    plant.say("NBIRTH", nbirth(0))
    plant.pass_on(2)
    plant.say("NDATA", data(1))
    plant.pass_on(COUNTERS_MS // 1000 + 3)
    plant.restart()
    assert next(plant.bridge.nodes())["qos"]["NDATA"] == [1, 0, 0]
    plant.come(1)
    plant.say("NBIRTH", nbirth(1, 0, T + 1))
    plant.say("NDATA", data(1, time=T + 2))
    plant.bridge.stop(plant.broker.now)
    plant.broker.advance(2000)
    plant.restart()
    assert next(plant.bridge.nodes())["qos"]["NDATA"] == [2, 0, 0]


def test_idle_bridge_writes_nothing_to_the_store() -> None:
    plant = Bridged()
    plant.say("NBIRTH", nbirth(0))
    plant.pass_on(3)
    number = core_of(plant.broker).open_commit.number
    plant.pass_on(COUNTERS_MS // 1000 * 2)
    assert core_of(plant.broker).open_commit.number <= number + 1  # the counters of the broker itself


def test_stored_birth_survives_a_restart_and_a_rebirth_is_requested_once() -> None:
    plant = Bridged()
    plant.edge.subscribe(TOPIC.format("NCMD"), qos=0)
    plant.say("NBIRTH", nbirth(0, 0, T, REBIRTH, metric("speed", 1, 1)))
    plant.pass_on(3)
    plant.restart()
    edge = connect(plant.broker, "edge", version=4, clean=True)  # goes on without a birth
    edge.subscribe(TOPIC.format("NCMD"), qos=0)
    edge.put(TOPIC.format("NDATA"), data(9, time=T + 9), 0)
    plant.collector.take(topic=TOPIC.format("NBIRTH"), qos=0)
    assert late(plant.collector.take(payload=data(9, time=T + 9), qos=1)) == "1"
    kept = core_of(plant.broker).nodes.sources[TOPIC.format("NBIRTH")].births
    assert [birth.payload for birth in kept] == [nbirth(0, 0, T, REBIRTH, metric("speed", 1, 1))]
    for number in range(10, 14):
        plant.say("NDATA", data(number, time=T + number), client=edge)
        plant.pass_on(1)
    (command,) = edge.take_all()
    assert command.topic == TOPIC.format("NCMD")
    plant.say("NBIRTH", nbirth(0, 0, T + 20, REBIRTH, metric("speed", 1, 1)), client=edge)
    plant.pass_on(30)
    assert edge.take_all() == []
    assert late(plant.say("NDATA", data(1, time=T + 30), client=edge)) == "0"


def test_report_lists_all_nodes_by_name_including_silent_ones() -> None:
    plant = Bridged()
    for name in ("z", "a"):  # both on the connection of e
        plant.edge.publish(f"spBv1.0/g/NBIRTH/{name}", nbirth(0))
    plant.pass_on(3)
    plant.broker.store.bridge = {key: row for key, row in plant.broker.store.bridge.items() if key.startswith("node ")}
    plant.restart()
    assert [row["node"] for row in plant.bridge.nodes()] == ["g/a", "g/e", "g/z"]  # of e came a will
    plant.bridge.observer.changed.add("g/a")
    plant.pass_on(3)  # a silent one can be stored too
    assert {"node g/a", "node g/z"} <= set(plant.rows())


def test_invalid_stored_node_row_gives_a_warning() -> None:
    plant = Bridged()
    plant.broker.store.bridge["node g/e"] = b"{"
    plant.restart()
    (note,) = plant.bridge.notes
    assert "g/e" in note


@pytest.mark.parametrize(
    ("at_once", "later", "expected"), [([1], [], 1), ([0, 1], [1], 1), ([0], [], 0), ([1], [0], 0)]
)
def test_qos_after_an_upgrade_does_not_depend_on_when_data_arrives(at_once, later, expected) -> None:
    plant = Bridged()
    plant.edge.subscribe(TOPIC.format("NCMD"), qos=0)
    plant.say("NBIRTH", nbirth(0, 0, T, metric("QoS", 0)))
    plant.say("NDATA", data(1))
    plant.pass_on()
    plant.bridge.write("g/e", "QoS", "Int64", 1, plant.broker.now)
    plant.broker.pump()
    plant.edge.take_all()
    for seq, qos in enumerate([*at_once, *later], 2):
        plant.say("NDATA", data(seq), qos)
        if seq == len(at_once) + 1:
            plant.pass_on(SWITCH_MS / 1000 + 1)
    assert NodeFacts.from_dict(next(plant.bridge.nodes())).data_qos() == expected


def test_manual_rebirth_request_is_sent_to_the_node_and_counted() -> None:
    plant = Bridged()
    plant.edge.subscribe(TOPIC.format("NCMD"), qos=0)
    plant.say("NBIRTH", nbirth(0, 0, T, REBIRTH))
    plant.bridge.rebirth("g/e", plant.broker.now)
    plant.broker.pump()
    assert len(plant.edge.take_all()) == 1
    assert next(plant.bridge.nodes())["rebirths_asked"] == 1


@pytest.mark.parametrize(
    ("node", "births", "listens", "why"),
    [
        ("g/none", [], True, "not a known node"),
        ("g/e", [nbirth(0)], True, "has no Node Control/Rebirth"),
        ("g/e", [nbirth(0, 0, T, REBIRTH)], False, "not subscribed to commands"),
    ],
)
def test_impossible_rebirth_request_fails_with_the_reason(
    node: str, births: list[bytes], listens: bool, why: str
) -> None:
    plant = Bridged()
    if listens:
        plant.edge.subscribe(TOPIC.format("NCMD"), qos=0)
    for birth in births:
        plant.say("NBIRTH", birth)
    with pytest.raises(BridgeError, match=why):
        plant.bridge.rebirth(node, plant.broker.now)


def test_reorder_timeout_setting_delays_the_rebirth_request() -> None:
    plant = Bridged()
    settings = Settings()
    settings.bridge_reorder_timeout, settings.bridge_rebirths_per_minute = 10_000, 60
    plant.bridge.configure(settings, plant.broker.now)
    plant.edge.subscribe(TOPIC.format("NCMD"), qos=0)
    plant.say("NBIRTH", nbirth(0, 0, T, REBIRTH, metric("Level", alias=1)))
    plant.say("NDATA", payload(metric("", 1, 1), time=T + 5, seq=5))
    plant.pass_on(8)
    assert plant.edge.take_all() == []
    plant.pass_on(5)
    assert len(plant.edge.take_all()) == 1


def test_totals_count_known_and_online_nodes() -> None:
    plant = Bridged()
    assert plant.bridge.totals()["nodes"] == 0
    plant.say("NBIRTH", nbirth(0))
    plant.pass_on(3)
    totals = plant.bridge.totals()
    assert (totals["nodes"], totals["online"], totals["seq_gaps"]) == (1, 1, 0)
    plant.restart()
    assert (plant.bridge.totals()["nodes"], plant.bridge.totals()["online"]) == (1, 0)


def test_live_values_start_with_the_births_and_continue_with_data() -> None:
    plant = Bridged()
    bridge = plant.bridge
    birth = nbirth(0)
    plant.say("NBIRTH", birth)
    plant.say("NDATA", data(1))
    first = bridge.values("g/e", 0, plant.broker.now)
    assert first["fresh"]
    assert first["said"] == [["NBIRTH", "", base64.b64encode(birth).decode()]]
    plant.say("NDATA", data(2))
    plant.say("NDATA", data(3))
    second = bridge.values("g/e", first["number"], plant.broker.now)
    assert not second["fresh"]
    assert [said[0] for said in second["said"]] == ["NDATA", "NDATA"]
    third = bridge.values("g/e", second["number"], plant.broker.now)
    assert (third["fresh"], third["said"]) == (False, [])


def test_two_live_value_viewers_each_get_all_values() -> None:
    plant = Bridged()
    plant.say("NBIRTH", nbirth(0))
    one = plant.bridge.values("g/e", 0, plant.broker.now)
    plant.say("NDATA", data(1))
    two = plant.bridge.values("g/e", 0, plant.broker.now)
    assert [said[0] for said in two["said"]] == ["NBIRTH"]
    missed = plant.bridge.values("g/e", one["number"], plant.broker.now)
    assert missed["fresh"]


def tapped(plant: Bridged) -> bool:
    return plant.node.tap is not None


def test_values_are_not_buffered_without_viewers() -> None:
    plant = Bridged()
    plant.say("NBIRTH", nbirth(0))
    number = plant.bridge.values("g/e", 0, plant.broker.now)["number"]
    plant.pass_on(LOOKING_MS // 1000 - 5)
    assert tapped(plant)
    plant.pass_on(10)
    assert not tapped(plant)
    plant.say("NDATA", data(1))
    assert plant.bridge.values("g/e", number, plant.broker.now)["fresh"]
    with pytest.raises(BridgeError, match="not a known node"):
        plant.bridge.values("g/nobody", 0, plant.broker.now)


def test_nodes_without_a_birth_are_evicted_first_at_the_node_limit() -> None:
    plant = Bridged()
    plant.say("NBIRTH", nbirth(0))
    stranger = connect(plant.broker, "stranger", clean=True, expiry=0)
    stranger.put("spBv1.0/g/NDATA/x", data(1), 1)
    stranger.disconnect()
    plant.pass_on(COUNTERS_MS // 1000 + 3)
    assert plant.rows() == ["node g/e", "node g/x"]
    nodes = core_of(plant.broker).nodes
    for number in range(NODES_MAX - 2):
        assert nodes.source_of(f"spBv1.0/g/NDATA/n{number}") is not None
    plant.edge.put("spBv1.0/g/NDATA/one-more", data(1), 1)
    plant.pass_on(3)
    assert plant.rows() == ["node g/e"]
    assert "g/one-more" in nodes.by_key
    assert "g/x" not in {row["node"] for row in plant.bridge.nodes()}
    assert late(plant.say("NDATA", data(1, time=T + 1))) == "0"


def test_a_dead_node_is_offline_although_it_is_connected() -> None:
    plant = Bridged()
    for kind, content, is_online in (("NBIRTH", nbirth(0), True), ("NDEATH", spb_bytes.ndeath(0), False)):
        plant.say(kind, content)
        assert (plant.bridge.online(), plant.bridge.totals()["online"]) == ({"g/e": is_online}, is_online)


def test_live_values_and_writes_use_the_latest_birth() -> None:
    plant = Bridged()
    for alias in (1, 2):
        plant.say("NBIRTH", birth := nbirth(0, 0, T + alias, metric("QoS", 0, alias)))
    with pytest.raises(BridgeError, match="not subscribed"):
        plant.bridge.write("g/e", "QoS", "Int64", 1, plant.broker.now)
    assert decode(write_command(plant.node, "QoS", "Int64", 1, 9)).metrics[0].alias == 2
    assert plant.bridge.values("g/e", 0, 0)["said"] == [["NBIRTH", "", base64.b64encode(birth).decode()]]


def test_the_counters_of_many_nodes_are_all_stored_in_turn(monkeypatch) -> None:
    monkeypatch.setattr(module, "ROUND_MAX", 1)
    plant = Bridged()
    for name in "abc":
        plant.edge.publish(f"spBv1.0/g/NDATA/{name}", data(1))
    plant.pass_on(7)
    assert {f"node g/{name}" for name in "abc"} <= set(plant.rows())
