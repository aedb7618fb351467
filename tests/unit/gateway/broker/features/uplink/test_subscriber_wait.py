"""After an outage, a backlog waits for the subscribers that the remote broker had."""

import pytest

from gateway.broker.core.model.outcomes import UNCERTAIN
from gateway.broker.features.uplink.audience_rows import META_KEY
from gateway.common.base.uplink_config import OUT, Rule
from tests.support.uplink.uplink_rig import configure
from tests.unit.gateway.broker.features.uplink.central import Central

STEP_S, WAIT_S = 30, 120


def after_outage(topics=("a",), filters=("#",), **settings):
    """Each topic has had one message, and then the central broker has gone down and lost its subscribers."""
    central = Central(**{"subscriber_wait_ms": 1000 * WAIT_S} | settings)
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
    assert central.run(100, live_rate=5) == 3, "one probe for each step"
    assert central.row()["queue_messages"] == central.published
    assert central.row()["subscriber_wait_s"] == pytest.approx(23, abs=4)
    if event != "nothing":
        central.cut() if event == "cut" else central.restart_gateway()
        central.connect(present=True)
    central.filters = ["#"]
    central.run(STEP_S + 2)
    assert central.heard == list(range(central.published))
    assert not central.gaps()


@pytest.mark.parametrize("restarts", ["never", "before", "during the step"])
def test_forgotten_session_holds_the_backlog_for_a_step_whatever_the_broker_answers(restarts):
    central = after_outage()
    central.publish(5)
    central.filters = ["#"]  # a viewer
    if restarts == "before":
        central.run(70)
        central.restart_gateway()
    central.connect()
    if restarts == "during the step":
        central.publish(1)
        central.restart_gateway()
        central.connect(present=True)
    assert central.run(STEP_S - 1) == 0
    central.run(3)
    assert central.heard == list(range(central.published))
    assert not central.gaps()
    assert len(central.row()["session_forgotten_at"]) == 1


@pytest.mark.parametrize("connack", [{"present": True}, {"session_expiry_interval": 0}])
def test_kept_session_or_broker_without_sessions_needs_no_wait(connack):
    central = after_outage()
    central.publish(1, "new topic for nobody" if "present" in connack else "a")
    central.publish(5)
    central.filters = ["a"]
    central.connect(**connack)
    assert central.row()["queue_messages"] == 0
    assert not central.gaps()
    assert central.row()["session_forgotten_at"] == []


def test_first_connection_needs_no_wait():
    central = Central(subscriber_wait_ms=1000 * WAIT_S)
    central.publish(5)
    central.connect()
    assert central.heard == list(range(5))


@pytest.mark.parametrize(("needs_subscribers", "gaps"), [(True, ["no_subscriber"]), (False, [])])
def test_without_the_wait_only_a_broker_with_rules_has_no_gap(needs_subscribers, gaps):
    central = after_outage(subscriber_wait_ms=0, needs_subscribers=needs_subscribers)
    central.publish(5)
    central.connect()
    assert (len(central.sent), central.row()["queue_messages"]) == (5, 0)
    assert [gap.cause for gap in central.gaps()] == gaps


def test_messages_that_were_inflight_wait_too():
    central = after_outage()
    central.filters = ["#"]
    central.connect(present=True)
    central.publish(1)
    central.answer()
    central.publish(5)
    central.cut()
    central.filters = []
    central.connect(present=True)
    central.filters = ["#"]
    central.run(STEP_S + 2)
    assert central.heard == list(range(6))


def test_wait_is_bounded_on_a_flapping_link_and_leaves_a_possible_gap():
    central = after_outage()
    central.publish(5)
    for _ in range(WAIT_S // 10 + 1):
        central.connect()
        central.run(10)
        central.cut()
    assert central.row()["queue_messages"] == 0
    assert [(gap.cause, gap.kind, gap.topic) for gap in central.gaps()] == [("no_subscriber", UNCERTAIN, b"#")]
    central.run(STEP_S)
    central.publish(5)
    central.connect(present=True)
    assert central.row()["queue_messages"] == 0, "the next outage has no subscribers to wait for"


def test_after_the_backlog_the_gap_grows_only_when_a_subscriber_returns():
    central = after_outage()
    central.connect()
    central.run(WAIT_S + 10, live_rate=5)
    (gap,) = central.gaps()
    ended = gap.last
    central.run(5, live_rate=5)
    assert gap.last == ended
    central.filters = ["#"]
    central.run(1, live_rate=5)
    assert gap.last >= ended + 5000


def test_gap_covers_a_slow_backlog_beside_a_dashboard():
    central = after_outage("ab", max_rate=1)
    central.publish(1, "a")
    central.publish(200, "b")
    central.run(20)
    central.publish(1, "b")
    central.filters = ["a"]
    central.connect()
    central.run(WAIT_S + 220)
    assert central.row()["queue_messages"] == 0
    assert max(gap.last for gap in central.gaps()) - min(gap.first for gap in central.gaps()) >= 20_000


@pytest.mark.parametrize(("filters", "backlog"), [([], "aabb"), (["a"], "bbbb"), (["a"], "cbca")])
def test_topics_that_had_no_subscriber_are_no_fault(filters, backlog):
    central = after_outage("ba", filters)
    for topic in backlog:
        central.publish(1, topic)
    central.filters = filters
    central.connect()
    central.run(STEP_S + 2)
    assert central.row()["acknowledged"] == 6
    assert not central.gaps()


def test_topic_whose_subscriber_is_later_than_another_holds_the_backlog():
    central = after_outage("ab")
    central.filters = ["a"]
    central.publish(1, "a")
    central.publish(3, "b")
    central.connect()
    central.run(STEP_S + 5)
    central.publish(1, "a")
    central.run(5)
    assert central.heard == [0]
    central.filters = ["#"]
    central.run(STEP_S)
    assert central.heard == [0, 1, 2, 3, 4]
    assert not central.gaps()


@pytest.mark.parametrize("topic", ["spBv1.0/g/NCMD/n", "spBv1.0/STATE/host"])
def test_command_is_never_repeated(topic):
    central = after_outage([topic, "a"])
    central.publish(1, topic)
    central.publish(1)
    central.connect(present=True)
    central.run(3)
    central.filters = ["#"]
    central.run(STEP_S)
    assert central.heard == [1]


def test_repeat_cannot_replace_a_newer_retained_value():
    central = after_outage(rules=[Rule(OUT, "#", live_first=True)])
    central.publish_one(retain=True)
    central.connect(present=True)
    central.run(3)
    central.publish_one(retain=True)
    central.filters = ["#"]
    central.run(STEP_S)
    assert [int(packet.payload) for packet in central.sent if packet.retain] == [0, 1]
    assert sorted(central.heard) == [0, 1]


def test_wait_ends_before_the_queue_limit_drops_messages():
    central = after_outage()
    central.publish(20)
    central.uplink.max_bytes = 2 * central.row()["queue_bytes"]
    configure(central.b, central.uplink)
    central.connect()
    central.run(10, live_rate=5)
    assert len(central.sent) == central.published
    assert [gap.cause for gap in central.gaps()] == ["no_subscriber"]


def test_turning_the_wait_off_ends_it():
    central = after_outage()
    central.publish(2)
    central.connect()
    central.uplink.subscriber_wait_ms = 0
    configure(central.b, central.uplink)
    assert central.run(2) == 2


def test_wait_ends_before_a_command_expires():
    central = after_outage()
    central.publish(2)
    central.filters = ["#"]
    central.connect()
    central.publish(1, "spBv1.0/g/NCMD/n")
    central.run(2)
    assert sorted(central.heard) == [0, 1, 2]


def test_damaged_state_does_not_stop_the_uplink():
    central = after_outage()
    central.b.store.meta[META_KEY] = "[[1]]"
    central.restart_gateway()
    central.publish(1)
    central.connect(present=True)
    assert central.row()["queue_messages"] == 0


@pytest.mark.parametrize("restarts", [False, True])
def test_rule_counts_as_heard_only_once_its_subscriber_has_returned(restarts):
    central = after_outage(topics="ab")
    assert len(central.row()["heard_filters"]) == 1
    central.publish(2, "a")
    central.publish(2, "b")
    central.connect()
    central.run(WAIT_S + 5)
    assert central.gaps() and central.row()["heard_filters"] == []
    if restarts:
        central.restart_gateway()
        central.connect(present=True)
        assert central.row()["heard_filters"] == []
    central.filters = ["#"]
    central.run(STEP_S + 2)
    central.publish(1, "a")
    central.run(2)
    assert len(central.row()["heard_filters"]) == 1, "although b has not sent again"
