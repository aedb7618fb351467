"""Identifying collectors and random client ids."""

import dataclasses

import pytest

from gateway.common.base.destinations import HOST_STREAM_ID, MAPPING_ID
from gateway.common.settings.groups.collector import CollectorRule
from gateway.common.status.diagnostics import Client, Session
from gateway.common.util.units import in_one_unit
from gateway.manage.doctor.snapshot_index import setting_span
from tests.support.sparkplug.replay_rig import status_row
from tests.unit.gateway.manage.doctor.scene import HISTORIAN, PLC, case, scene


def test_device_subscribed_only_to_its_commands_is_not_a_collector() -> None:
    held = Session(client_id=PLC, persistent=False, subscriptions={"cmd/plc": 0})
    found = case(scene(sessions={PLC: held}))
    assert [session.client_id for session in found.collectors] == [HISTORIAN]
    wide = dataclasses.replace(held, subscriptions={"cmd/#": 0})
    assert len(case(scene(sessions={PLC: wide})).collectors) == 2


def test_command_line_tools_are_not_collectors() -> None:
    tool = Session(client_id="mosq-2Ab3Cd4Ef5Gh6Ij7Kl", persistent=False, subscriptions={"#": 0})
    assert len(case(scene(sessions={tool.client_id: tool})).collectors) == 1


def test_collector_is_declared_by_a_client_id_pattern() -> None:
    rule = CollectorRule("h", "hist*", "telegraf", ())
    found = case(scene(gateway={"collectors": (rule,)}))
    assert found.rule(HISTORIAN) is rule
    assert found.product(HISTORIAN).name == "telegraf"
    assert found.rule(PLC) is None


def test_similar_client_ids_from_one_host_count_as_randomly_generated() -> None:
    ids = [f"agent-7f3a9c2{n}" for n in range(3)]
    clients = {
        name: Client(client_id=name, peer=f"10.0.0.7:{n}", connected=n == 2, since_ms=900 - 100 * n, asked={"a/#": 1})
        for n, name in enumerate(ids)
    }
    found = case(scene(clients=clients))
    assert found.is_random(ids[2])
    there = {name: dataclasses.replace(client, connected=True) for name, client in clients.items()}
    assert not case(scene(clients=there)).is_random(ids[2]), "a fleet of devices"
    fleet = {**clients, ids[0]: dataclasses.replace(clients[ids[0]], since_ms=600)}
    assert not case(scene(clients=fleet)).is_random(ids[2]), "two that were there at a time"
    apart = {name: dataclasses.replace(client, peer=f"10.0.1.{name[-1]}:1") for name, client in clients.items()}
    assert not case(scene(clients=apart)).is_random(ids[2])


def test_client_that_has_long_been_offline_is_not_counted_as_a_collector() -> None:
    gone = Client(client_id="spare", connected=False, since_ms=10, connects=2, asked={"line/#": 1})
    assert len(case(scene(clients={"spare": gone})).collectors) == 2
    long_ago, once = dataclasses.replace(gone, since_ms=90_000_000), dataclasses.replace(gone, connects=1)
    assert len(case(scene(clients={"spare": long_ago})).collectors) == 1
    assert len(case(scene(clients={"spare": once})).collectors) == 1, "somebody who looked in"


def test_durations_are_formatted_for_display_and_for_settings() -> None:
    assert [in_one_unit(s) for s in (2, 600, 28_800, 604_800)] == ["2 s", "10 min", "8 h", "7 d"]
    assert [setting_span(s) for s in (28_800, 90, 86_400, 5400)] == ["8h", "90s", "1d", "90m"]


def test_the_session_with_which_republish_counts_arrivals_is_no_collector() -> None:
    name = "forebay-republish-Plant-gateway-rate"
    counting = Session(client_id=name, persistent=False, subscriptions={"spBv1.0/#": 0})
    assert name not in case(scene(sessions={name: counting})).names


@pytest.mark.parametrize(("qos", "with_qos0", "is_checked"), [(0, True, True), (1, True, False), (0, False, False)])
def test_ignored_session_is_checked_only_if_its_qos0_may_be_a_mistake(qos, with_qos0, is_checked):
    plant = dataclasses.replace(scene(session={"subscriptions": {"line/#": qos}}), ignored=frozenset([HISTORIAN]))
    assert bool(case(plant, with_qos0=with_qos0).names) == is_checked


def test_group_follows_the_declaration_of_a_member():
    name = "$share/g/a"
    group = Session(client_id=name, kind="group", persistent=False, members=("gone", HISTORIAN))
    rules = (CollectorRule("h", HISTORIAN, "other", ()),)
    found = case(scene(session={"queues_qos0": True}, sessions={name: group}, gateway={"collectors": rules}))
    assert name in found.names
    assert [found.queues_qos0(*way) for way in ((name, 1), (name, 0), (HISTORIAN, 0))] == [True, False, True]


def test_declared_collector_is_missed_after_one_connection_with_its_best_granted_filter():
    gone = Client(client_id="mes", connected=False, asked={"#": 0, "line/#": 1, "line/1": 0x87})
    found = case(scene(clients={"mes": gone}, gateway={"collectors": (CollectorRule("mes", "mes", "other", ()),)}))
    assert found.routes[0][1] == {HISTORIAN: 1, "mes": 1}


def test_sender_of_sparkplug_commands_is_no_edge_node():
    assert not case(scene(route={"topic": "spBv1.0/g/NCMD/n"})).speaks_sparkplug(PLC)


def test_queue_of_the_direct_host_is_labelled_with_its_host_id():
    queue = Session(client_id=HOST_STREAM_ID, subscriptions={"spBv1.0/#": 1})
    replays = (status_row(primary_host="central"), status_row(uplink=None, primary_host="scada"))
    plant = dataclasses.replace(scene(sessions={HOST_STREAM_ID: queue}), replays=replays)
    assert case(plant).label(HOST_STREAM_ID) == "Sparkplug host scada"


@pytest.mark.parametrize(("successor", "is_replaced"), [(HISTORIAN, True), ("$uplink/hq", False)])
def test_session_with_a_generated_id_is_succeeded_only_by_a_client(successor, is_replaced):
    old = Session(client_id="Telegraf-Consumer-Ab3x9", connected=False, subscriptions={"line/#": 1})
    assert case(scene(collector={"client_id": successor})).has_successor(old) == is_replaced


def test_mappings_collect_and_queue_qos0():
    found = case(
        scene(collector={"client_id": MAPPING_ID}, gateway={"collectors": (CollectorRule("a", "a", "other", ()),)})
    )
    assert found.names == {MAPPING_ID} and found.queues_qos0(MAPPING_ID, 1)
