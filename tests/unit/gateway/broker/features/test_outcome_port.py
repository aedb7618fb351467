"""What the core tells the completeness report about waiting messages."""

import pytest

from gateway.broker.core.log.arrival import note_undated_sent, observe
from gateway.broker.core.model.backlog import PRIORITY_SID_STEP, Delivery, Gap
from gateway.broker.core.model.connection import WAIT_FOR_ROOM
from gateway.broker.core.model.outcomes import LATE_MS
from gateway.broker.core.model.session import Connection
from gateway.broker.core.model.unset_clock import Misdated
from gateway.broker.features.conversion.ties import note_remote
from gateway.broker.features.outcome_port import REVOKED, OutcomePort, permitted, restriction
from gateway.broker.features.queue_ages import LIVE_MS, Queue
from gateway.broker.features.stream_port import StreamPort
from gateway.common.base.acl import READ, Permissions, Rule
from gateway.common.base.limits import ClientRule, Collector
from tests.support.core.core_rig import broker, connect, core_of, fill, session_of
from tests.support.core.engine_rig import application, bring, port_of, with_engine
from tests.support.core.pressure_rig import break_reads, collect, offline
from tests.unit.gateway.broker.core.known_state import (
    HOUR_MS,
    START,
    START_UTC,
    acl_of,
    assert_fields,
    bare_core,
    dated_message,
    jump,
    persistent_session,
    started,
    stored_segment,
    with_fields,
)
from tests.unit.gateway.broker.features.uplink.connected_uplink import ConnectedUplink


def test_connected_application_has_a_backlog_until_it_has_read_and_acknowledged_all():
    b = with_engine()
    app, port = application(b), port_of(b)

    def backlog(after_ms, caught_up):
        b.advance(after_ms)
        if caught_up:
            port.caught_up("app-1", b.now)
        return b.router.port(OutcomePort).queues.queue(session_of(b, "app-1").sid, 0, False, b.now).backlog

    assert backlog(1, False)  # nothing was read yet
    assert not backlog(1, True)
    bring(b, 1, 2)
    assert not backlog(1, True)  # live traffic
    assert backlog(20_000, True)
    assert len(app.take_all()) == 2
    assert not backlog(1, True)
    assert backlog(20_000, False)
    port.detach(b.now)
    assert backlog(1, True)


def with_priorities():
    """Return a broker, and the sid of an offline session that has a queue of its own for the topic "high"."""
    b = broker(mqueue_priorities=[("high", 9)])
    b.crash()  # to start with these limits
    client = connect(b, "historian")
    client.subscribe("#", qos=1)
    client.drop()
    return b, session_of(b, "historian").sid


@pytest.mark.parametrize("topic", ["plain", "high"])
def test_delayed_messages_of_any_priority_wait_for_their_session(topic):
    b, sid = with_priorities()
    fill(b, f"$delayed/600/{topic}", 3)
    ((first, last, count),) = b.router.port(OutcomePort).queues.delayed(b.now)[sid]
    assert first <= b.now + b.utc_offset_ms <= last
    assert count == 3


@pytest.mark.parametrize("topic", ["plain", "high"])
@pytest.mark.parametrize("ends_only", [False, True])
def test_queued_message_of_any_priority_waits_for_its_session(topic, ends_only):
    b, sid = with_priorities()
    port = b.router.port(OutcomePort)
    offset, arrived = port.next_offset(), b.now + b.utc_offset_ms
    fill(b, topic, 1)
    b.advance(5000)
    ((first, last, count),) = port.queues.queue(sid, 0, ends_only, b.now).waiting
    assert first <= arrived <= last
    assert (count, port.queues.is_empty(sid), port.queues.busiest(1, b.now)) == (1, False, ([sid], []))
    assert (port.queues.has_delivered(sid, offset), port.queues.has_delivered(sid, offset + 1)) == (True, False)
    assert port.queues.oldest_ms(port.session(sid), b.now) == 5000


def test_queues_beyond_the_limit_are_covered_by_one_range():
    b, _ = with_priorities()
    arrived = b.now + b.utc_offset_ms
    fill(b, "plain", 1)
    b.advance(60_000)
    sids, ((first, last, _),) = b.router.port(OutcomePort).queues.busiest(0, b.now)
    assert sids == []
    assert first <= arrived <= last


def test_unacknowledged_message_becomes_a_backlog():
    b = broker()
    connect(b, "historian", receive_maximum=10).subscribe("#", qos=1)
    fill(b, "plain", 1)
    sid = session_of(b, "historian").sid
    assert not b.router.port(OutcomePort).queues.queue(sid, 0, False, b.now + LIVE_MS).backlog
    assert b.router.port(OutcomePort).queues.queue(sid, 0, False, b.now + LIVE_MS + 1).backlog


@pytest.mark.parametrize(
    ("window", "flags", "live_ms"),
    [(999, {}, 2000), (1000, {}, 15_000), (1000, {"connects_out": True}, 2000), (1000, {"is_output": True}, 2500)],
)
def test_time_until_a_backlog_depends_on_the_receiver(window, flags, live_ms):
    core = bare_core()
    session = persistent_session(core)
    with_fields(session.policy, **flags)
    session.attach(with_fields(Connection(None, "", 100, START), window=window))
    session.backlog.count = 1
    session.backlog.inflight.add(Delivery(dated_message(arrived_at=START), 1, False, None, session.backlog))
    port = OutcomePort(core)
    assert [port.queues.queue(1, 0, False, START + ms).backlog for ms in (live_ms, live_ms + 1)] == [False, True]
    session.connection = None
    assert port.queues.queue(1, 0, False, START) == Queue(False, True, [(START_UTC - LATE_MS, START_UTC, 1)], [])


def test_stream_waits_only_for_the_segments_that_it_has_not_handled():
    core = bare_core()
    queue, port = persistent_session(core, "$sparkplug/host").backlog, OutcomePort(core)
    for id in (1, 2):
        stored_segment(core, id, queue)
    core.outcomes.read_to[1] = 19
    first, second = [(START_UTC + ms - LATE_MS, START_UTC + ms + 500, 10) for ms in (1000, 2000)]
    assert port.queues.queue(1, 19, True, START + 4500) == Queue(False, False, [second], [first])
    assert port.queues.queue(1, 28, False, START + 4501) == Queue(False, True, [second], [first])


def test_unreadable_messages_wait_since_an_unknown_time():
    core = bare_core()
    persistent_session(core).backlog.gaps[1] = Gap(0, 9, set(), 4)
    port = OutcomePort(core)
    assert port.queues.queue(1, 0, False, START) == Queue(False, True, [(0, START_UTC, 4)], [])
    assert (port.queues.has_delivered(1, 1), port.queues.busiest(5, START)) == (False, ([1], []))


def test_shared_group_is_a_destination_between_declared_and_other_sessions():
    b = started()
    offline(b, "laptop", "t")
    offline(b, "member", "$share/g/t")
    b.router.port(StreamPort).open("host", ["t"], 0, 0, b.now)
    fill(b, "t", 1)
    port, group = b.router.port(OutcomePort), core_of(b).groups["$share/g/t"].sid
    assert [port.subscriber(sid).name for sid in port.queues.busiest(9, b.now)[0]] == [
        "$sparkplug/host",
        "$share/g/t",
        "laptop",
    ]
    assert (group in port.sids(), port.queues.is_empty(group), port.queues.has_delivered(group, 2)) == (
        True,
        False,
        False,
    )
    assert (port.subscriber(group).filters, port.subscriber(session_of(b, "member").sid).filters) == ({"t": ""}, {})
    session_of(b, "member").permissions = Permissions("", "", [])
    assert port.subscriber(group).filters == {"t": REVOKED}


def test_paused_messages_wait_since_the_oldest_was_read():
    core = bare_core()
    for read_at in (START + 500, START):
        core.pause(Connection(None, "", 100, START), WAIT_FOR_ROOM).times.append(read_at)
    assert [OutcomePort(core).queues.paused(START + ms) for ms in (2000, 2001)] == [
        [],
        [(START_UTC, START_UTC + 2001, 0)],
    ]


def test_dated_delayed_messages_wait_in_their_minute():
    b = started()
    offline(b, "s", "t")
    jump(b, 61_000)
    fill(b, "$delayed/600/t", 2)
    assert list(b.router.port(OutcomePort).queues.delayed(b.now).values()) == [
        [(START_UTC + 60_000, START_UTC + 119_999, 2)]
    ]


@pytest.mark.parametrize(("count", "ttl_s"), [(7, 0), (0, 9)])
def test_device_limits_spare_applications_and_uplinks(count, ttl_s):
    core = bare_core(device_limit=count, device_ttl_s=ttl_s, client_types=[ClientRule("app", "", True)])
    sessions = [persistent_session(core, name) for name in ("plc", "app", "$uplink/up")]
    for session in sessions:
        session.policy.apply()
    found = [OutcomePort(core).device_limits(session) for session in sessions]
    assert found == [(count, 1000 * ttl_s), (0, 0), (0, 0)]


def test_collector_lacks_a_session_until_a_persistent_one_matches_its_pattern():
    core = bare_core()
    port = OutcomePort(core)
    assert not port.is_collector("db-1")
    core.limits.collectors = ["db-*"]
    core.add_session(1, "db-1")
    persistent_session(core, "laptop")
    assert (port.is_collector("db-1"), port.lacks_session("db-1"), port.lacks_session("plc")) == (True, True, False)
    persistent_session(core, "db-2")
    assert not port.lacks_session("db-1")


def test_filter_is_divided_by_the_rules_that_overlap_it():
    rights = Permissions("", "", [Rule(True, READ, "a/#"), Rule(True, READ, "b/#"), Rule(False, READ, "a/x")])
    assert permitted(rights, "b/1") == [("b/1", ())]
    assert permitted(rights, "a/+") == [("a/+", ("a/x",))]
    assert permitted(rights, "#") == [("a/#", ("a/x",)), ("b/#", ("a/x",))]
    assert permitted(rights, "c") == []
    assert [restriction(rights, filter) for filter in ("b/1", "a/+", "c")] == ["", "+\0a/#\0-\0a/x", "+\0-"]


def test_misdated_delivery_is_reported_once_with_corrected_times():
    core = bare_core()
    persistent_session(core)
    observe(core, START_UTC, False, START)
    for ms in (-1, 500, 900, 300):
        note_undated_sent(core, 1 + PRIORITY_SID_STEP, START_UTC + ms)
    observe(core, START_UTC + 1000 - HOUR_MS, True, START + 1000)
    expected = Misdated(1, START_UTC - HOUR_MS + 300, START_UTC - HOUR_MS + 900, -HOUR_MS)
    assert [OutcomePort(core).take_misdated() for _ in range(2)] == [[expected], []]


def test_collectors_follow_a_reload():
    b = broker()
    for patterns, expected in ((["h*"], True), (["x"], False), (["x", "historian"], True), ([], False)):
        b.limits.collectors = patterns
        assert b.router.port(OutcomePort).is_collector("historian") == expected


def test_messages_lost_to_a_clean_start_are_reported_once():
    b = started()
    offline(b, "s", "t")
    fill(b, "t", 2)
    connect(b, "s", clean=True)
    assert [b.router.port(OutcomePort).take_cleaned() for _ in range(2)] == [{"s": 2}, {}]


def test_sessions_and_groups_that_are_in_memory_or_gone_are_no_destinations():
    b = started()
    connect(b, "tool", expiry=0).subscribe("$share/g/t", qos=1)
    fill(b, "t", 1)
    port = b.router.port(OutcomePort)
    assert port.queues.busiest(5, b.now) == ([], [])
    for sid in (session_of(b, "tool").sid, core_of(b).groups["$share/g/t"].sid, 99):
        assert (port.subscriber(sid), port.queues.is_empty(sid), port.gets_values(sid)) == (None, True, False)
        assert (port.queues.queue(sid, 0, False, b.now), port.declared_topics(sid)) == ((False, False, [], []), [])


def test_primary_host_is_not_expected_to_queue_its_declared_topics():
    b = started(declared=[Collector("scada", "scada", ("spBv1.0/#",))], host_topics=["spBv1.0/STATE/h"])
    connect(b, "scada", will=("spBv1.0/STATE/h", b"{}", 1, True))
    assert b.router.port(OutcomePort).declared_topics(session_of(b, "scada").sid) == []


def test_uplink_gets_values_once_it_leads_to_a_gateway_that_takes_ties():
    up = ConnectedUplink()
    assert not up.b.router.port(OutcomePort).gets_values(up.session.sid)
    note_remote(up.core, "$uplink/up", True, False)
    assert up.b.router.port(OutcomePort).gets_values(up.session.sid)


def test_backlog_is_not_hidden_by_an_empty_queue_of_another_priority():
    b, sid = with_priorities()
    fill(b, "high", 1)
    collect(b, "historian")
    fill(b, "plain", 1)
    assert b.router.port(OutcomePort).queues.queue(sid, 0, False, b.now).backlog


def test_application_that_is_behind_its_window_or_offline_waits_since_an_unknown_time():
    b = with_engine()
    app = connect(b, "app-1", receive_maximum=1)
    app.subscribe("plant/#", qos=1)
    port_of(b).caught_up("app-1", b.now)
    bring(b, 1, 2)
    sid = session_of(b, "app-1").sid
    assert b.router.port(OutcomePort).queues.queue(sid, 0, False, b.now) == (True, True, [(0, START_UTC, 2)], [])
    app.drop()
    assert b.router.port(OutcomePort).queues.queue(sid, 0, False, b.now) == (False, True, [(0, START_UTC, 0)], [])


def test_application_with_only_shared_subscriptions_does_not_wait_for_the_engine():
    b = with_engine()
    application(b, filter="$share/g/plant/#")
    assert not b.router.port(OutcomePort).queues.queue(session_of(b, "app-1").sid, 0, False, b.now).backlog


def test_connected_queue_that_cannot_be_read_is_a_backlog():
    b = started()
    offline(b, "s", "t")
    fill(b, "t", 1)
    break_reads(b).update(b.store.segments)
    connect(b, "s")
    assert_fields(
        b.router.port(OutcomePort).queues.queue(session_of(b, "s").sid, 0, False, b.now), connected=True, backlog=True
    )


def test_segment_without_a_time_waits_since_an_unknown_time():
    core = bare_core()
    stored_segment(core, 1, persistent_session(core).backlog, last_commit_at=0)
    for ends_only in (False, True):
        assert OutcomePort(core).queues.queue(1, 0, ends_only, START).waiting == [(0, START_UTC, 10)]


def test_denied_sparkplug_source_restricts_the_decoded_topics():
    rights = with_fields(acl_of("#", denied=["spBv1.0/g/#"]).of("anna", "c"), decoded_prefix="uns")
    assert permitted(rights, "uns/#") == [("uns/#", ("spBv1.0/g/#",))]
    assert "spBv1.0/g/#" in restriction(rights, "uns/#")


def test_rule_that_only_crosses_a_filter_does_not_widen_it():
    assert permitted(acl_of("+/a").of("anna", "c"), "line/+") == [("line/+", ())]
