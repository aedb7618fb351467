"""The primary host is known by its will."""

import pytest

from tests.support.core.core_rig import broker, connect, core_of, session_of
from tests.support.core.pressure_rig import numbers
from tests.support.sparkplug.memory_plant import TOPIC, SparkplugRig
from tests.unit.gateway.broker.core.fields import changed

STATE = "spBv1.0/STATE/scada"


def test_newest_host_counts_and_an_offline_one_stays_a_host_until_the_setting_ends():
    b = broker(host_topics=[STATE])
    nodes = core_of(b).nodes
    old = connect(b, "old", will=(STATE, b"0", 1, True))
    old.put(STATE, b"1", 0)
    assert (nodes.host_states, nodes.stray_state) == ({STATE: b"1"}, b"")
    new = connect(b, "new", will=(STATE, b"0", 1, True))
    connect(b, "other", will=("will", b"0", 1, True))
    assert (nodes.host, nodes.host_states) == (new.link.client, {})
    old.disconnect()
    for topics, host in (([STATE], new.link.client), ([], None)):
        b.router.reload(changed(b.limits, host_topics=topics), b.now)
        assert (session_of(b, "old").policy.primary_host, nodes.host) == (bool(topics), host)


@pytest.mark.parametrize("doubt", ["", "outdated", "ambiguous"])
def test_command_is_acknowledged_but_dropped_if_its_aliases_may_be_wrong(doubt):
    plant = SparkplugRig(host_topics=[STATE])
    plant.born()
    plant.edge.subscribe(TOPIC.format("NCMD"))
    plant.node.outdated, plant.node.late_sequence.may_have_current_birth = doubt == "outdated", doubt == "ambiguous"
    connect(plant.broker, "host", will=(STATE, b"0", 1, True)).put(TOPIC.format("NCMD"), b"1")
    nodes = core_of(plant.broker).nodes
    assert (numbers(plant.edge), nodes.host_commands_dropped) == (([], 1) if doubt else ([1], 0))
    assert nodes.host_requests == [(TOPIC.format("NCMD"), b"1")]


@pytest.mark.parametrize(("stands_in", "retained"), [(False, [1]), (True, [])])
def test_state_of_the_host_is_retained_unless_the_gateway_stands_in(stands_in, retained):
    b = broker(host_topics=[STATE], stands_in=stands_in)
    connect(b, "host", will=(STATE, b"0", 1, True)).put(STATE, b"1", retain=True)
    node = connect(b, "node")
    node.subscribe(STATE)
    assert numbers(node) == retained


@pytest.mark.parametrize("second_at", [0, 1, 2], ids=["before", "before_its_subscription", "after"])
def test_host_is_the_connection_that_subscribes_to_nodes(second_at):
    b = broker(host_topics=[STATE, "STATE/scada"])

    def connect_second(at):
        if at == second_at:
            second = connect(b, "second", will=("STATE/scada", b"OFFLINE", 1, True))
            second.subscribe("spBv1.0/STATE/#")

    connect_second(0)
    main = connect(b, "main", will=(STATE, b"0", 1, True))
    connect_second(1)
    main.subscribe("spBv1.0/Plant/#")
    main.put(STATE, b"1", 0)
    connect_second(2)
    assert (core_of(b).nodes.host, core_of(b).nodes.host_states) == (main.link.client, {STATE: b"1"})


def test_subscribed_host_gives_way_only_while_a_newer_one_subscribes():
    b = broker(host_topics=[STATE])
    nodes = core_of(b).nodes
    old = connect(b, "old", will=(STATE, b"0", 1, True))
    old.subscribe("spBv1.0/Plant/#")
    old.put(STATE, b"1", 0)
    new = connect(b, "new", will=(STATE, b"0", 1, True))
    assert nodes.host is old.link.client
    new.subscribe("spBv1.0/Plant/#")
    assert (nodes.host, nodes.host_states) == (new.link.client, {})  # it has not said yet that it is online
    new.disconnect()
    assert nodes.host is old.link.client
