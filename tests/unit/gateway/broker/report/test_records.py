"""Merging records, or correcting their clock, loses no message and narrows no gap."""

import pytest

from gateway.broker.core.model.outcomes import CONFIRMED, HOUR_MS, JOIN_MS, LOST, REQUEUED
from gateway.broker.report.records import (
    ALL,
    BY_DAY,
    DETAILS,
    INTERRUPTIONS,
    WITHOUT_DESTINATIONS,
    Interval,
    RecordedStep,
    Records,
)
from gateway.common.status.report import GATEWAY_DOWN

KEY = (1, "a/b/c", "evicted", LOST)


@pytest.mark.parametrize(
    ("cause", "second", "expected"),
    [
        ("evicted", (2, 5), [(0, 10, 2)]),
        ("evicted", (20, 15), [(0, 20, 2)]),
        ("evicted", (10 + JOIN_MS, HOUR_MS), [(0, HOUR_MS, 2)]),
        ("evicted", (11 + JOIN_MS, HOUR_MS), [(0, 10, 1), (11 + JOIN_MS, HOUR_MS, 1)]),
        (GATEWAY_DOWN, (11, 20), [(0, 10, 1), (11, 20, 1)]),
    ],
)
def test_close_intervals_join_in_either_order_but_downtimes_do_not(cause, second, expected):
    for order in ([(0, 10), second], [second, (0, 10)]):
        records, key = Records(), (1, "#", cause, LOST)
        for first, last in order:
            records.add(key, first, last, 1)
        assert records.intervals[key] == [Interval(*interval) for interval in expected]


@pytest.mark.parametrize("detail", DETAILS[1:])
def test_less_detail_keeps_counts_and_range_and_widens_no_repair(detail):
    records = Records()
    for hour in (1000, 1001):
        records.add_totals((1, hour, 1), [1, 0, 0, 0])
        for kind in (LOST, REQUEUED, CONFIRMED):
            records.add((*KEY[:3], kind), hour * HOUR_MS, hour * HOUR_MS, 1)
    coarse = Records.decode(records.coarser(detail).encode())
    changed = [intervals for key, intervals in coarse.intervals.items() if intervals != records.intervals.get(key)]
    assert changed == [[Interval(1000 * HOUR_MS, 1001 * HOUR_MS, 2, merged=1)]]
    assert sum(counts[0] for counts in coarse.totals.values()) == 2
    assert coarse.span()[1] >= records.span()[1] == 1002 * HOUR_MS - 1


def test_an_old_interruption_does_not_become_a_gap_of_all_destinations():
    records = Records()
    records.add((INTERRUPTIONS, *KEY[1:]), 1, 2)
    assert records.coarser(DETAILS[-1]).intervals == {(INTERRUPTIONS, "#", *KEY[2:]): [Interval(1, 2, 0, merged=1)]}


@pytest.mark.parametrize(
    ("hours", "earlier_last", "moved"),
    [
        ((10, 20), 5, (110, 120)),
        ((2, 3), 5, (2, 3)),
        ((21, 22), 5, (21, 22)),
        ((8, 12), 5, (8, 112)),
        ((8, 22), 5, (8, 120)),
        ((11, 12), 11, (11, 112)),
    ],
)
def test_a_step_moves_the_times_of_its_clock_and_widens_those_in_doubt(hours, earlier_last, moved):
    step, records = RecordedStep(*(hour * HOUR_MS for hour in (100, 10, 20, 1, earlier_last))), Records()
    records.add(KEY, *(hour * HOUR_MS for hour in hours))
    assert records.stepped(step).span() == tuple(hour * HOUR_MS for hour in moved)


@pytest.mark.parametrize(("newer_drops", "drops"), [({}, {"evicted": 1}), ({"evicted": 5}, {"evicted": 5})])
def test_newest_drop_counters_outlast_every_rewrite(newer_drops, drops):
    records, newer = Records(), Records()
    records.drops, newer.drops = {"evicted": 1}, newer_drops
    records.update(newer)
    rewritten = records.coarser(DETAILS[-1]).thinned({1}, 0).stepped(RecordedStep(5, 1, 2, 0, 0))
    assert Records.decode(rewritten.encode()).drops == drops


def test_thinning_spares_the_other_destinations_and_all_totals():
    records = Records()
    records.add_totals((1, 7, 1), [1, 2, 3, 4])
    for id in (1, 2):
        for at in (0, HOUR_MS):
            records.add((id, *KEY[1:]), at, at, 1)
    thinned = records.thinned({1}, 1)
    assert thinned.intervals == {
        (1, "a/#", *KEY[2:]): [Interval(0, HOUR_MS, 2, merged=1)],
        (2, *KEY[1:]): [Interval(0, 0, 1), Interval(HOUR_MS, HOUR_MS, 1)],
    }
    assert (thinned.totals, thinned.interval_count()) == ({(1, 7, 1): [1, 2, 3, 4]}, 3)


def test_totals_merge_into_whole_days_and_never_become_finer():
    records = Records()
    for period in ((1, 24, 1), (1, 47, 1), (2, 48, 1), (1, 720, 720)):
        records.add_totals(period, [1, 0, 0, 0])
    assert list(records.coarser(DETAILS[BY_DAY]).totals) == [(1, 24, 24), (2, 48, 24), (1, 720, 720)]
    assert records.coarser(DETAILS[WITHOUT_DESTINATIONS]).totals == {
        (ALL, 0, 720): [3, 0, 0, 0],
        (ALL, 720, 720): [1, 0, 0, 0],
    }


@pytest.mark.parametrize(
    ("hour", "hours", "earlier_last", "moved"),
    [
        (9, 1, 5, 9),
        (10, 1, 5, 110),
        (20, 1, 5, 120),
        (21, 1, 5, 21),
        (12, 24, 5, 12),
        (11, 1, 12, 11),
        (12, 1, 12, 112),
    ],
)
def test_a_step_moves_the_hourly_totals_that_only_its_clock_can_have_counted(hour, hours, earlier_last, moved):
    step, records = RecordedStep(*(at * HOUR_MS for at in (100, 10, 20, 1, earlier_last))), Records()
    records.add_totals((1, hour, hours), [1, 2, 3, 4])
    assert records.stepped(step).totals == {(1, moved, hours): [1, 2, 3, 4]}


@pytest.mark.parametrize(
    ("ms", "first", "moved"), [(500, 10, (10, 520)), (-500, 10, (-490, 20)), (900_000, -1000, (899_000, 900_020))]
)
def test_a_small_step_widens_a_gap_and_a_large_one_moves_it_with_its_padding(ms, first, moved):
    found = RecordedStep(ms, HOUR_MS, 2 * HOUR_MS, 0, 0).range(HOUR_MS + first, HOUR_MS + 20)
    assert tuple(time - HOUR_MS for time in found) == moved


@pytest.mark.parametrize("at", [0, 30])
def test_a_merged_gap_stays_marked_when_it_grows(at):
    records = Records()
    records.intervals[KEY] = [Interval(10, 20, 2, merged=1)]
    records.add(KEY, at, at, 1)
    assert [(gap.messages, gap.merged) for gap in records.intervals[KEY]] == [(3, 1)]


@pytest.mark.parametrize(("detail", "count"), [(BY_DAY - 1, 2), (BY_DAY, 1)])
def test_downtimes_stay_apart_while_the_totals_are_hourly(detail, count):
    records = Records()
    for at in (0, 20):
        records.add((INTERRUPTIONS, "#", GATEWAY_DOWN, LOST), at, at + 10)
    assert records.coarser(DETAILS[detail]).interval_count() == count
