"""Who counts as a source, and when a retired machine may be forgotten."""

import pytest

from gateway.broker.core.model.collector_clients import Replacement
from gateway.broker.core.model.session import Connection
from gateway.broker.core.model.sparkplug_nodes import FORGOTTEN
from gateway.broker.features.bridge_port import BridgePort
from gateway.broker.features.source_port import SourcePort
from gateway.common.base.acl import WRITE, Acl, Rule
from gateway.common.base.identity import MONITOR_PREFIX
from gateway.common.base.limits import Collector
from gateway.common.base.topics import Subscription
from tests.support.core.core_rig import connect, core_of, fill, session_of
from tests.support.core.pressure_rig import offline
from tests.unit.gateway.broker.core.known_state import (
    START,
    START_UTC,
    assert_items,
    bare_core,
    jump,
    persistent_session,
    started,
    stored_segment,
    with_fields,
)


def test_source_is_listed_with_its_allowed_topics_and_utc_time():
    b = started(acl=Acl([Rule(True, WRITE, "line/#")], [], {}))
    client = connect(b, "plc", username="press")
    for topic in ("line/b", "line/a", "line/a", "denied"):
        client.put(topic, b"1")
    row = b.router.port(SourcePort).client(session_of(b, "plc"), START + 2000)
    assert_items(
        row,
        client_id="plc",
        user="press",
        host="127.0.0.1",
        connected=True,
        since=START_UTC,
        topics=["line/a", "line/b"],
        rate=row["messages"] / 2,
    )


@pytest.mark.parametrize(
    ("user", "filter", "listed"),
    [("ann", "#", False), ("ann", "spBv1.0/g/DCMD/n/#", True), ("press", "#", True), ("modbus", "#", True)],
)
def test_client_that_only_reads_data_is_no_source_unless_it_was_added(user, filter, listed):
    b = started()
    connect(b, "c", username=user).subscribe("spBv1.0/g/NCMD/n", filter)
    with_fields(b.limits.users, devices={"press"}, inputs={"modbus": "inputs/modbus"})
    assert (b.router.port(SourcePort).client(session_of(b, "c"), b.now) is not None) == listed


@pytest.mark.parametrize(("left_at", "due"), [(0, START + 500), (START + 70, START + 570)])
def test_only_an_undeclared_offline_session_is_abandoned(left_at, due):
    core = bare_core(declared=[Collector("historian", "historian", ())])
    port, session = SourcePort(core), with_fields(persistent_session(core, "laptop"), left_at=left_at)
    assert [port.is_abandoned(session, 500, now) for now in (due - 1, due)] == [False, True]
    session.attach(Connection(None, "", 100, START))
    for kept in (session, persistent_session(core), persistent_session(core, "$dead/up")):
        assert not port.is_abandoned(kept, 500, due)


@pytest.mark.parametrize("filter", ["spBv1.0/g/NDATA/n", "spBv1.0/g/DDATA/n/d"])
@pytest.mark.parametrize("trie", ["subscriptions", "declared_filters"])
def test_node_is_needed_by_declared_queues_that_reach_back_to_its_last_message(filter, trie):
    core = bare_core()
    core.nodes.source_of("spBv1.0/g/DBIRTH/n/d").node.last_heard_utc = START_UTC + 5000
    for id, name in ((1, "laptop"), (7, "$uplink/behind"), (8, "$uplink/ahead")):
        session = persistent_session(core, name)
        stored_segment(core, id, session.backlog)
        getattr(core, trie).add(Subscription(session.sid, filter, 1))
    assert SourcePort(core).queues_needing("g/n", 0, START + 60_000) == ["$uplink/behind"]
    assert SourcePort(core).queues_needing("g/n", 53_001, START + 60_000) == []


@pytest.mark.parametrize("use", [{}, {"mapped": True}, {"connection": Connection(None, "", 100, 0)}])
def test_node_is_forgotten_only_if_nothing_publishes_it(use):
    core = bare_core()
    with_fields(core.nodes.source_of("spBv1.0/g/NDATA/n").node, **use)
    generation = core.subscriptions.generation
    assert SourcePort(core).forget_node("g/n", START) == (not use)
    assert bool(core.nodes.sources) == (core.subscriptions.generation == generation) == bool(use)
    assert [event.kind for event in core.nodes.events] == ([] if use else [FORGOTTEN])


def test_forgotten_retained_message_leaves_the_disk():
    b = started()
    connect(b, "plc").put("t", b"1", retain=True)
    jump(b, 2000)
    b.router.port(SourcePort).forget_retained("t", b.now)
    jump(b, 2000)
    assert (b.router.port(SourcePort).retained_topics("#"), b.store.retained) == ([], {})


def test_refusal_has_a_utc_time():
    port = SourcePort(bare_core())
    port.refusals.add("10.0.0.7:5", "plc", "press", "wrong password", START)
    assert port.recent_refusals(START + 9) == [
        {
            "host": "10.0.0.7",
            "client_id": "plc",
            "user": "press",
            "why": "wrong password",
            "code": "not_admitted",
            "count": 1,
            "last": START_UTC,
        }
    ]


def test_replacement_of_a_collector_is_reported_once():
    core = bare_core()
    core.collector_clients.replacements["ann"] = Replacement("ann", "new", "", "old", 1, 2)
    assert [len(SourcePort(core).take_replacements()) for _ in range(2)] == [1, 0]


def test_node_is_needed_by_the_shared_group_of_a_declared_collector():
    b = started(declared=[Collector("historian*", "historian", ())])
    for name in ("historian", "laptop"):
        offline(b, name, f"$share/{name}/spBv1.0/#")
    core_of(b).nodes.source_of("spBv1.0/g/NDATA/n")
    assert b.router.port(SourcePort).queues_needing("g/n", 0, b.now) == []
    fill(b, "spBv1.0/g/NDATA/n", 1)
    jump(b, 5000)
    assert b.router.port(SourcePort).queues_needing("g/n", 0, b.now) == ["$share/historian/spBv1.0/#"]


def test_connected_receiver_that_acknowledges_nothing_is_in_an_outage_also_after_a_crash():
    broker = started()
    connect(broker, "historian", version=4).subscribe("line/#", qos=1)
    connect(broker, "plc").publish("line/a", b"1", 1)
    broker.advance(1000)
    assert 600_000 <= broker.router.port(SourcePort).behind_ms("historian", broker.now + 600_000) <= 601_000
    broker.crash()
    connect(broker, "historian", version=4)
    assert broker.router.port(SourcePort).behind_ms("historian", broker.now + 600_000) >= 600_000
    assert broker.router.port(SourcePort).behind_ms("removed", broker.now + 600_000) == 0


def test_outage_of_an_offline_receiver_counts_from_its_disconnect():
    b = started()
    jump(b, 5000)
    offline(b, "s", "t")
    assert b.router.port(SourcePort).behind_ms("s", b.now + 7000) == 7000


def test_dead_letter_reader_and_topic_browser_are_no_sources():
    b = started()
    for name in ("$dead/up", MONITOR_PREFIX + "1"):
        connect(b, name).put("t", b"1")
        assert b.router.port(SourcePort).client(session_of(b, name), b.now) is None


def test_forgotten_client_has_no_traffic_and_a_removed_session_is_not_abandoned():
    b = started()
    connect(b, "plc").put("t", b"1")
    port, session = b.router.port(SourcePort), session_of(b, "plc")
    port.forget_client("plc")
    assert_items(port.client(session, b.now), host="", since=0, messages=0, rate=0, topics=[])
    b.router.remove_session("plc", b.now)
    assert not port.is_abandoned(session, 0, b.now)


def test_node_without_births_can_be_forgotten():
    b = started()
    assert (
        b.router.port(SourcePort).queues_needing("g/n", 0, b.now),
        b.router.port(SourcePort).forget_node("g/n", b.now),
    ) == ([], True)
    assert [(event.kind, event.node.key) for event in b.router.port(BridgePort).take_events()] == [(FORGOTTEN, "g/n")]
