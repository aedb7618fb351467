"""The gaps that a destination gets without any drop."""

from unittest.mock import Mock

import pytest

from gateway.broker.core.model.outcomes import LATE_MS, Ended
from gateway.broker.features.outcome_port import Subscriber
from gateway.broker.report.destinations import CAUGHT_UP_MS, REMOVAL_MS, TAKEN_MAX, Destinations
from gateway.broker.report.records import RecordedStep
from gateway.broker.report.state import Destination, OpenGap, Taken, pack, stored_destinations
from gateway.common.base.store_batch import ORPHAN_PREFIX

HOUR = 3_600_000


class Tracked:
    """Destinations on a mock of the core, in which the session 7 is called ``name``."""

    def __init__(self, *stored, name="app", engine=False, filters=("a/#",)):
        self.name, self.gaps, self.subscribed = name, [], []
        self.port = Mock(
            sids=lambda: [7], is_collector=lambda _: False, lacks_session=lambda _: False, reads_engine=lambda _: engine
        )
        self.subscribe(filters)
        self.all = Destinations(
            self.port,
            {known.id: known for known in stored},
            1,
            self._add_gap,
            lambda _, at: at,
            {"laptop"},
            self.subscribed.append,
        )

    def _add_gap(self, key, first, last):
        self.gaps.append((key[2], first, last))

    def subscribe(self, filters):
        self.port.subscriber = lambda _: Subscriber(self.name, "", dict.fromkeys(filters, ""), False, 1)

    def check(self, at, *filters):
        self.subscribe(filters)
        self.all.check(7, at)
        return self.all.by_sid[7]

    def end(self, at, appended=0):
        self.all.end(Ended(7, self.name, [], at), appended)


@pytest.mark.parametrize(
    ("behind", "is_gap"),
    [([True, True], True), ([True, False], True), ([True, False, False], False), ([True, False, True, False], True)],
)
def test_leaving_an_engine_is_a_gap_unless_the_reader_has_stayed_caught_up(behind, is_gap):
    rig = Tracked(engine=True)
    rig.check(1, "a/#")
    for turn, lags in enumerate([False, *behind]):
        rig.all.follow_engine(7, Mock(return_value=lags), HOUR + turn * CAUGHT_UP_MS)
    rig.port.reads_engine = lambda _: False
    for at in (2 * HOUR, 3 * HOUR):
        rig.all.follow_engine(7, bool, at)
    assert rig.gaps == [("engine", HOUR - LATE_MS, 2 * HOUR)] * is_gap
    assert rig.check(4 * HOUR, "b/#").may_read_engine


@pytest.mark.parametrize(
    ("engine", "appended", "is_gap"), [(True, HOUR, True), (True, HOUR - 1, False), (False, HOUR, False)]
)
def test_a_reader_that_ends_may_have_missed_the_engines_last_messages(engine, appended, is_gap):
    rig = Tracked(engine=engine)
    rig.check(HOUR, "a/#")
    rig.end(2 * HOUR, appended)
    assert rig.gaps == [("session_end", HOUR, 2 * HOUR)] * is_gap


@pytest.mark.parametrize(("behind", "since"), [(0, HOUR), (5, 5)])
def test_a_denial_lasts_from_its_first_unread_message_until_the_client_is_reconfigured(behind, since):
    rig = Tracked()
    rig.check(1, "a/#").behind = behind
    for at in (HOUR, 2 * HOUR):
        rig.all.withdrawn(7, "a/#", at)
        rig.check(at)
    rig.check(3 * HOUR, "b/#")
    assert rig.gaps == [("acl", since, 3 * HOUR)]


@pytest.mark.parametrize(
    ("name", "cause"), [("app", "no_session"), ("$uplink/up", "removed"), ("$sparkplug/host", "removed")]
)
def test_a_destination_that_returns_has_a_gap_and_gets_the_current_values(name, cause):
    rig = Tracked(name=name)
    rig.check(1, "a/#")
    rig.end(HOUR)
    back = rig.check(2 * HOUR, "a/#")
    assert (rig.gaps, rig.subscribed) == ([(cause, HOUR, 2 * HOUR)], ["a/#"] * 2)
    assert (back.id, back.end, back.removed) == (1, 0, 0)


@pytest.mark.parametrize(("pause_ms", "periods"), [(2000, [(0, 0)]), (2001, [(0, HOUR), (HOUR + 2001, 0)])])
def test_a_subscription_continues_only_if_it_is_renewed_at_once(pause_ms, periods):
    rig = Tracked()
    rig.check(1, "a/#")
    assert rig.check(HOUR).qos == 2
    assert [taken[2:] for taken in rig.check(HOUR + pause_ms, "a/#").taken] == periods
    assert len(rig.subscribed) == len(periods)


def test_very_many_filters_become_their_prefix():
    known = Tracked().check(1, *(f"a/{number}" for number in range(TAKEN_MAX + 1)))
    assert (known.topics, known.restrictions, known.taken) == (["a/#"], {"a/#": ""}, [Taken("a/#")])


@pytest.mark.parametrize(("damaged", "cause"), [(True, "damaged"), (False, "no_records")])
def test_what_has_vanished_at_a_start_is_missing_since_the_last_run(damaged, cause):
    app, gone = Destination(1, "app", 1, sid=3, restrictions={"a/#": "", "b/#": ""}), Destination(2, "gone", 1, sid=7)
    Tracked(app, gone).all.resume([], HOUR, 5, damaged)
    assert (app.sid, app.missing, gone.end) == (7, {"b/#": (cause, HOUR)}, HOUR)


@pytest.mark.parametrize(
    ("before", "excess", "left", "forgotten"), [(0, 0, [1, 2, 3], 0), (0, 1, [1, 3], 0), (99, 0, [3], 1)]
)
def test_ignored_destinations_are_forgotten_first_and_none_with_an_open_gap(before, excess, left, forgotten):
    stored = [
        Destination(1, "a", 1, 9),
        Destination(2, "laptop", 1, 9),
        Destination(3, "c", 1, 9, missing={"#": ("acl", 1)}),
    ]
    tracked = Tracked(*stored).all
    size = tracked.forget(before, sum(len(pack(known)) for known in stored) - excess)
    assert (list(tracked.by_id), tracked.forgotten, size) == (left, forgotten, sum(map(len, tracked.rows().values())))
    assert tracked.changes == {known.key: None for known in stored if known.id not in left}


def test_declared_destinations_keep_their_detail_longest():
    stored = [Destination(1, "a", 1), Destination(2, "laptop", 1), Destination(3, "c", 1, declared=True)]
    assert Tracked(*stored).all.lesser() == [({2}, 0), ({1, 2}, 1)]


@pytest.mark.parametrize(("hour", "step_hours", "moved"), [(110, 50, 160), (110, -50, 60), (80, -50, 80)])
def test_a_step_moves_only_the_lifetimes_of_its_own_clock(hour, step_hours, moved):
    def living(at):
        return Destination(1, "a", at, at + 9, taken=[Taken("#", (), at + 1, at + 2)])

    tracked = Tracked(living(hour * HOUR)).all
    tracked.step(RecordedStep(step_hours * HOUR, 100 * HOUR, 120 * HOUR, 0, 0))
    assert stored_destinations(tracked.rows()) == {1: living(moved * HOUR)}


def test_a_clock_that_restarts_earlier_moves_only_what_is_still_open():
    known = Destination(1, "a", 50, taken=[Taken("a", (), 60, 70), Taken("b", (), 80)])
    Tracked(known).all.clock_restarted(90, 10)
    assert (known.start, [taken.first for taken in known.taken]) == (10, [60, 10])


def test_a_session_whose_row_was_lost_stays_its_destination():
    app = Destination(1, "app", 1, sid=7)
    rig = Tracked(app, name=f"{ORPHAN_PREFIX}7")
    rig.all.resume([], HOUR, 5, True)
    assert (rig.check(HOUR) is app, app.name, app.end) == (True, "app", 0)


def test_a_session_without_filters_becomes_a_destination_by_its_traffic():
    tracked = Tracked(filters=()).all
    tracked.check(7, 5)
    assert tracked.by_id == {}
    assert tracked.of(7, 9).start == 9


def test_a_session_that_ends_unseen_is_a_destination_for_its_unshared_filters():
    tracked = Tracked().all
    tracked.find_ended(Ended(7, "app", ["a/#", "$share/g/b"], HOUR))
    assert tracked.by_sid[7].topics == ["a/#"]


def test_a_new_filter_does_not_end_the_denial_of_one_that_stays():
    rig = Tracked()
    app = rig.check(1, "a/#")
    for at, filters in [(HOUR, {"a/#": "limited"}), (2 * HOUR, {"a/#": "limited", "b/#": ""})]:
        rig.port.subscriber = Mock(return_value=Subscriber("app", "", filters, False, 1))
        rig.all.check(7, at)
    assert (rig.gaps, app.missing) == ([], {"a/#": ("acl", HOUR)})


def test_an_unsubscribed_topic_is_missing_until_it_is_no_longer_declared():
    rig = Tracked()
    rig.check(1, "a/#")
    rig.port.subscriber = Mock(return_value=Subscriber("app", "", {}, True, 1))
    for hour, rig.port.declared_topics.return_value in enumerate([["a/#"], ["a/#"], []], 1):
        rig.all.check(7, hour * HOUR)
    assert rig.gaps == [("unsubscribed", HOUR, 3 * HOUR)]


@pytest.mark.parametrize(("after_ms", "cause"), [(REMOVAL_MS, "removed"), (REMOVAL_MS + 1, "acl")])
def test_removing_a_collector_excuses_only_the_denial_that_came_with_it(after_ms, cause):
    rig = Tracked()
    rig.check(1, "a/#").collector = True
    rig.all.withdrawn(7, "a/#", HOUR)
    assert rig.check(HOUR + after_ms).missing == {"a/#": (cause, HOUR)}


def test_a_destination_that_ends_under_the_name_of_an_ended_one_replaces_it():
    former = Destination(1, "new", 1, 9)
    rig = Tracked(former)
    rig.check(10, "a/#")
    rig.name = "new"
    rig.check(20, "a/#")
    rig.end(HOUR)
    assert (list(stored_destinations(rig.all.rows())), rig.all.changes[former.key]) == ([2], None)


@pytest.mark.parametrize(
    ("since", "step", "moved", "gaps"),
    [(110, 50, 160, []), (110, -50, 60, []), (80, 50, 80, []), (80, -50, 50, [("acl", 80 * HOUR, 100 * HOUR)])],
)
def test_an_open_gap_and_an_engines_backlog_follow_a_step_of_the_clock(since, step, moved, gaps):
    known = Destination(1, "a", 1, behind=since * HOUR, missing={"#": OpenGap("acl", since * HOUR)})
    rig = Tracked(known)
    rig.all.step(RecordedStep(step * HOUR, 100 * HOUR, 120 * HOUR, 0, 0))
    assert (known.missing["#"].since, known.behind, rig.gaps) == (moved * HOUR, moved * HOUR, gaps)


def test_an_open_gap_spans_the_downtime_if_the_clock_restarts_later():
    known = Destination(1, "a", 1, missing={"#": OpenGap("acl", 50)})
    Tracked(known).all.clock_restarted(90, 200)
    assert known.missing == {"#": ("acl", 50)}


@pytest.mark.parametrize(("other", "lesser"), [("b", set()), ("$uplink/up", {1})])
def test_undeclared_sessions_lose_detail_first_only_in_favour_of_others(other, lesser):
    assert Tracked(Destination(1, "a", 1), Destination(2, other, 1)).all.lesser()[1] == (lesser, 1)
