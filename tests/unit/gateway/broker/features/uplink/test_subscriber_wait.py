"""After an outage, a backlog waits for the subscribers that its rule had."""

import pytest

from gateway.broker.core.model.outcomes import UNCERTAIN
from gateway.broker.features.uplink.subscriber_wait import HELD_MAX, META_KEY
from gateway.common.base.uplink_config import OUT, Rule
from tests.support.uplink.uplink_rig import configure
from tests.unit.gateway.broker.features.uplink.central import Central

WAIT_S = 10


def after_outage(topics=("a",), filters=("#",), **settings):
    """Each topic has had one message, and then the central broker has gone down and lost its subscribers."""
    central = Central(subscriber_wait_ms=1000 * WAIT_S, **settings)
    central.filters = filters
    central.connect()
    for topic in topics:
        central.publish(1, topic)
    central.run(3)
    central.cut()
    central.filters, central.sent, central.heard, central.published = [], [], [], 0
    return central


@pytest.mark.parametrize("qos", [1, 2])
@pytest.mark.parametrize("event", ["nothing", "cut", "restart"])
def test_late_subscriber_gets_the_backlog_once_and_in_order(qos, event):
    central = after_outage()
    for topic in "abab":
        central.publish(5, topic, qos)
    central.connect()
    central.run(5, live_rate=5)
    assert central.row()["queue_messages"] == central.published
    assert central.row()["subscriber_wait_s"] == pytest.approx(5, abs=1)
    if event != "nothing":
        central.cut() if event == "cut" else central.restart_gateway()
        central.connect(present=True)
    central.filters = ["#"]
    central.run(3)
    assert central.heard == list(range(central.published))
    assert not central.gaps()


def test_messages_that_were_inflight_wait_too():
    central = after_outage()
    central.filters = ["#"]
    central.connect()
    central.publish(1)
    central.answer()
    central.publish(5)
    central.cut()
    central.filters = []
    central.connect(present=True)
    central.filters = ["#"]
    central.run(3)
    assert central.heard == list(range(6))


def test_only_so_many_messages_are_tried_and_held():
    central = after_outage()
    for number in range(HELD_MAX + 5):
        central.publish(1, f"part/{number}")
    central.connect()
    assert len(central.sent) == HELD_MAX
    central.filters = ["#"]
    central.run(3)
    assert central.heard == list(range(HELD_MAX + 5))


def test_wait_is_bounded_on_a_flapping_link_and_leaves_a_possible_gap():
    central = after_outage()
    central.publish(5)
    for _ in range(4):
        central.connect()
        central.run(4)
        central.cut()
    assert central.row()["queue_messages"] == 0
    assert [(gap.cause, gap.kind, gap.topic) for gap in central.gaps()] == [("no_subscriber", UNCERTAIN, b"#")]
    central.publish(5)
    central.connect()
    assert central.row()["queue_messages"] == 0, "the next outage has no subscribers to wait for"


def test_gap_grows_only_when_a_subscriber_returns():
    central = after_outage()
    central.connect()
    central.run(WAIT_S + 3, live_rate=5)
    (gap,) = central.gaps()
    ended = gap.last
    central.run(5, live_rate=5)
    assert gap.last == ended
    central.filters = ["#"]
    central.run(1, live_rate=5)
    assert gap.last >= ended + 5000


@pytest.mark.parametrize(("filters", "backlog"), [([], "aabb"), (["a"], "bbbb"), (["a"], "bcca")])
def test_topics_that_had_no_subscriber_are_no_fault(filters, backlog):
    central = after_outage("ba", filters)
    for topic in backlog:
        central.publish(1, topic)
    central.filters = filters
    central.connect()
    assert central.row()["acknowledged"] == 6
    assert not central.gaps()


def test_subscriber_that_left_before_the_outage_is_not_awaited():
    central = after_outage("ab")
    central.connect()
    central.run(WAIT_S + 1)
    central.publish(1, "a")
    central.answer()
    central.cut()
    central.publish(1, "b")
    central.connect()
    assert central.row()["acknowledged"] == 4
    assert not central.gaps()


@pytest.mark.parametrize(("after_s", "gaps"), [(0, ["no_subscriber"]), (WAIT_S + 1, [])])
def test_topic_whose_subscriber_is_later_than_another_gets_a_possible_gap(after_s, gaps):
    central = after_outage("ab")
    central.filters = ["a"]
    central.publish(1, "a")
    central.connect()
    central.run(after_s)
    central.publish(3, "b")
    central.run(1)
    assert central.heard == [0]
    assert [gap.cause for gap in central.gaps()] == gaps


def test_each_rule_waits_for_its_own_subscribers():
    central = after_outage("ab", rules=[Rule(OUT, "a"), Rule(OUT, "b")])
    for topic in "abab":
        central.publish(1, topic)
    central.filters = ["b"]
    central.connect()
    central.filters = ["#"]
    central.run(3)
    assert central.heard == [1, 3, 0, 2]


@pytest.mark.parametrize("topic", ["spBv1.0/g/NCMD/n", "spBv1.0/STATE/host"])
def test_command_is_never_repeated(topic):
    central = after_outage()
    central.publish(1, topic)
    central.publish(1)
    central.connect()
    central.filters = ["#"]
    central.run(3)
    assert central.heard == [1]


def test_repeat_cannot_replace_a_newer_retained_value():
    central = after_outage(rules=[Rule(OUT, "#", live_first=True)])
    central.publish_one(retain=True)
    central.connect()
    central.run(3)
    central.publish_one(retain=True)
    central.filters = ["#"]
    central.run(3)
    assert [int(packet.payload) for packet in central.sent if packet.retain] == [0, 1]
    assert sorted(central.heard) == [0, 1]


def test_wait_ends_before_the_queue_limit_drops_messages():
    central = after_outage()
    central.publish(20)
    central.uplink.max_bytes = central.row()["queue_bytes"]
    configure(central.b, central.uplink)
    central.connect()
    central.run(2)
    assert central.row()["queue_messages"] == 0
    assert [gap.cause for gap in central.gaps()] == ["no_subscriber"]


def test_damaged_state_does_not_stop_the_uplink():
    central = after_outage()
    central.b.store.meta[META_KEY] = "[[1]]"
    central.restart_gateway()
    central.publish(1)
    central.connect()
    assert central.row()["queue_messages"] == 0
