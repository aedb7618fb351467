"""The notes that deliveries, drops and disconnects leave for the completeness report."""

import pytest

from gateway.broker.core.log import outcomes
from gateway.broker.core.log.priority_queues import restored
from gateway.broker.core.model.backlog import PRIORITY_SID_STEP, Backlog, Delivery, placeholder
from gateway.broker.core.model.message import NO_TIME, UNDATED, Segment
from gateway.broker.core.model.outcomes import (
    AT_RISK_MAX,
    CONFIRMED,
    DEAD,
    LATE_MS,
    LOST,
    NOW,
    REFUSED_MAX,
    REQUEUED,
    SENT,
    UNCERTAIN,
)
from gateway.broker.core.model.session import Group, Route, Target
from gateway.broker.features.outcome_port import OutcomePort
from gateway.common.status.drop_reasons import SESSION_END
from tests.support.core.core_rig import connect, core_of, fill
from tests.support.core.pressure_rig import offline
from tests.unit.gateway.broker.core.known_state import (
    HOUR_MS,
    START,
    START_UTC,
    assert_fields,
    bare_core,
    dated_message,
    persistent_session,
    started,
    stored_segment,
    taken_losses,
    taken_totals,
    with_fields,
)


@pytest.fixture
def core():
    return bare_core()


@pytest.fixture
def session(core):
    return persistent_session(core)


@pytest.mark.parametrize("priority", [0, 9])
def test_acknowledgements_count_for_their_session_in_the_hour_of_arrival(core, session, priority):
    queue = Backlog(1 + priority * PRIORITY_SID_STEP, 0, session)
    for ms in (0, HOUR_MS - 1, HOUR_MS, -1, 5):
        outcomes.acknowledged(core, session, Delivery(dated_message(START_UTC + ms), 1, False, None, queue))
    assert taken_totals(core.outcomes) == {(1, -1): [1, 0, 0, 0], (1, 0): [3, 0, 0, 0], (1, 1): [1, 0, 0, 0]}


def test_acknowledgement_of_an_evicted_message_cancels_its_drop(core, session):
    outcomes.acknowledged(core, session, Delivery(dated_message(), 1, False, None, placeholder()))
    assert (taken_totals(core.outcomes), core.outcomes.urgent) == ({(1, 0): [1, 0, -1, 0]}, True)
    assert taken_losses(core.outcomes) == [(1, "evicted", CONFIRMED, b"t", START_UTC, START_UTC, 1)]


def test_shared_delivery_counts_for_its_group(core, session):
    group = with_fields(Group(7, "$share/g/t", "t"), backlog=Backlog(7, 0))
    delivery = with_fields(Delivery(dated_message(), 0, False, None, None), group=group)
    outcomes.sent(core, session, delivery)
    assert (taken_totals(core.outcomes), list(core.outcomes.at_risk)) == ({(7, 0): [0, 1, 0, 0]}, [7])
    core.outcomes.urgent = False
    outcomes.incomplete(core, session, delivery)
    assert taken_losses(core.outcomes) == [(7, "refused", LOST, b"t", START_UTC, START_UTC, 1)]
    assert core.outcomes.urgent


@pytest.mark.parametrize(
    ("reason", "declared", "gaps"),
    [("qos0_offline", False, 0), ("congested", False, 0), ("expired", False, 1), ("qos0_offline", True, 1)],
)
def test_qos_0_that_a_machine_misses_is_no_gap(core, session, reason, declared, gaps):
    core.limits.users.devices, session.user, session.policy.declared = {"press"}, "press", declared
    outcomes.dropped(core, 1, reason, dated_message(), LOST, False)
    assert len(core.outcomes.losses) == len(core.outcomes.at_risk) == gaps


@pytest.mark.parametrize("clock", [NO_TIME, UNDATED])
@pytest.mark.parametrize(("queued", "first"), [(True, 0), (False, NOW)])
def test_undated_message_from_a_queue_may_be_of_any_age(core, session, clock, queued, first):
    outcomes.dropped(core, 1, "expired", dated_message(0, clock_state=clock), LOST, queued)
    assert taken_losses(core.outcomes) == [(1, "expired", LOST, b"t", first, NOW, 1)]
    assert (taken_totals(core.outcomes), core.outcomes.urgent) == ({(1, 0): [0, 0, 1, 0]}, True)


def test_message_of_a_refused_publisher_is_only_a_possible_gap(core, session):
    outcomes.dropped(core, 1, "disk", dated_message(abandoned=True), LOST, True)
    assert ([loss.kind for loss in core.outcomes.losses], taken_totals(core.outcomes)) == ([UNCERTAIN], {})


def test_one_undated_segment_makes_the_whole_loss_undated(core):
    outcomes.dropped_unread(core, 1, "damaged", [stored_segment(core, 1), Segment(2)], 7)
    assert taken_losses(core.outcomes) == [(1, "damaged", LOST, b"", 0, NOW, 7)]
    assert (taken_totals(core.outcomes), core.outcomes.urgent) == ({(1, 0): [0, 0, 7, 0]}, True)


def test_requeue_cancels_a_dead_letter_in_the_hour_of_its_arrival(core, session):
    at = START_UTC - 5
    outcomes.drop_taken(core, session, "refused", b"t", at, True, SENT)
    assert (taken_totals(core.outcomes), core.outcomes.urgent) == ({(1, -1): [0, -1, 0, 1]}, True)
    core.outcomes.urgent = False
    outcomes.requeued(core, session, dated_message(at))
    assert (taken_totals(core.outcomes), core.outcomes.urgent) == ({(1, -1): [0, 0, 0, -1]}, True)
    assert taken_losses(core.outcomes) == [(1, "refused", DEAD, b"t", at, at, 1), (1, "", REQUEUED, b"t", at, at, 1)]


def test_backdated_messages_count_once_however_often_they_are_read(core):
    segment, old = stored_segment(core, 1), START_UTC - HOUR_MS
    messages = [dated_message(old, offset=10), dated_message(old + 5, offset=11), dated_message(offset=12)]
    for read in (messages[1:], messages, messages):
        outcomes.note_read(core, 1, segment, read)
    assert outcomes.by_arrival(core, 1, segment, 10) == [
        (old, old + 59_999, 2),
        (START_UTC + 1000 - LATE_MS, START_UTC + 1500, 8),
    ]
    core.arrivals.offset_ms += 7
    assert outcomes.by_arrival(core, 1, segment, 1) == [(old + 7, old + 60_006, 1)]


def test_backdated_hours_and_crash_risks_are_noted_for_the_session_of_a_priority_queue(core, session):
    targets = [with_fields(Target(session, None, 1, False, False, None), backlog=restored(core, 1 + PRIORITY_SID_STEP))]
    for hour in (5, 6, 3, 4):
        outcomes.note_backdated(core, dated_message(hour * HOUR_MS + 9, targets=targets))
    assert_fields(core.outcomes, backdated={1: (3 * HOUR_MS, 7 * HOUR_MS)}, urgent=True)
    outcomes.note_targets_at_risk(core, targets)
    assert (list(core.outcomes.at_risk), core.open_commit.lazy_at) == ([1], START)


@pytest.mark.parametrize(("at_qos0", "silence", "expected"), [(True, 9999, ["t"]), (True, 10_000, []), (False, 1, [])])
def test_stop_cuts_off_a_qos_0_source_within_twice_its_usual_pause(core, at_qos0, silence, expected):
    route = Route(b"t", "t", 0)
    for now in (START - 5000, START):
        outcomes.arrived(core, route, now, at_qos0)
    outcomes.note_stop(core, START + silence)
    assert core.outcomes.traffic.cut_off == expected


def test_discards_by_clean_starts_add_up_until_they_are_taken():
    b = started()
    for count in (2, 3):
        offline(b, "s", "t")
        fill(b, "t", count)
        connect(b, "s", clean=True)
    assert [b.router.port(OutcomePort).take_cleaned() for _ in range(2)] == [{"s": 5}, {}]
    assert_fields(core_of(b).outcomes.ended[0], name="s", filters=["t"], utc_ms=START_UTC)


@pytest.mark.parametrize(
    ("filter", "qos", "is_own", "counted"),
    [("t", 0, True, False), ("#", 0, True, True), ("t", 1, True, True), ("t", 0, False, True)],
)
def test_only_the_echo_on_an_exact_qos_0_subscription_is_a_heartbeat(filter, qos, is_own, counted):
    b = started()
    line = connect(b, "line", user_property=[("uplink-origin", "g2")])
    line.subscribe(filter, qos=qos)
    (line if is_own else connect(b, "plc")).publish("t", b"1")
    assert bool(taken_totals(core_of(b).outcomes)) == counted


def test_qos_0_to_a_machine_and_a_refused_command_are_no_risk_and_no_gap(core, session):
    session.user, core.limits.users.devices = "press", {"press"}
    outcomes.sent_at(core, 1, START_UTC)
    outcomes.drop_taken(core, session, "refused", b"spBv1.0/g/NCMD/e", START_UTC, False, 0)
    assert (core.outcomes.at_risk, core.outcomes.losses, core.counters.drops(1)) == ({}, [], {"refused": 1})


def test_unwritten_message_of_an_ended_session_is_a_gap(core):
    for reason in ("expired", SESSION_END):
        outcomes.dropped(core, 9, reason, dated_message(), LOST, True)
    assert taken_losses(core.outcomes) == [(9, SESSION_END, LOST, b"t", START_UTC, START_UTC, 1)]


def test_loss_without_any_segment_may_be_of_any_age(core, session):
    outcomes.dropped_unread(core, 1, "damaged", [], 3)
    assert taken_losses(core.outcomes) == [(1, "damaged", LOST, b"", 0, NOW, 3)]


def test_two_streams_keep_their_own_backdated_messages_of_one_segment(core):
    segment = stored_segment(core, 1)
    for sid in (1, 2):
        outcomes.note_read(core, sid, segment, [dated_message(START_UTC - sid * HOUR_MS, offset=10)])
    assert [outcomes.by_arrival(core, sid, segment, 1)[0][0] for sid in (1, 2)] == [
        START_UTC - HOUR_MS,
        START_UTC - 2 * HOUR_MS,
    ]


def test_notes_of_risks_and_refusals_are_limited(core):
    for sid in range(max(AT_RISK_MAX, REFUSED_MAX) + 5):
        outcomes.note_crash_risk(core, sid)
        outcomes.refused(core, sid, "t")
    assert (len(core.outcomes.at_risk), len(core.outcomes.refused)) == (AT_RISK_MAX + 1, REFUSED_MAX)


def test_clean_start_of_a_qos_0_subscriber_is_not_reported():
    b = started(mqueue_store_qos0_persistent=True)
    offline(b, "s", "t", qos=0)
    fill(b, "t", 1)
    connect(b, "s", clean=True)
    assert (b.router.drops(0), b.router.port(OutcomePort).take_cleaned()) == ({SESSION_END: 1}, {})
