"""Different readings under one time get different points, and a redelivered one gets its earlier point."""

import itertools

import pytest

from gateway.values import checksum_ties as module
from gateway.values.checksum_ties import NS_PER_MS, STOPPED_MS, UNSTORED_RUNS_MAX, ChecksumTies, Origin

TIME = 1_760_000_000_000
STOPPED = STOPPED_MS + 1
CHECKSUMS = {"a": 501, "b": 502, "c": 501 + NS_PER_MS}  # a and c have the same usual tie


def deliver(ties, readings, first=1, age_ms=STOPPED, receiver="db", series="speed", time=TIME):
    return [
        ties.tie_of(Origin(receiver, offset, time + age_ms), series, 0, time, CHECKSUMS.get(reading, reading))
        for offset, reading in enumerate(readings, first)
    ]


def restarted(ties):
    new = ChecksumTies()
    new.restore([*ties.take_rows().items(), ("node g/e", b"1 2 3 4 5")])
    return new


@pytest.mark.parametrize("age_ms", [0, STOPPED, -STOPPED])
@pytest.mark.parametrize("has_seen_all", [False, True])
def test_each_change_is_one_point_however_often_it_is_delivered(age_ms, has_seen_all):
    for readings in itertools.product("abc", repeat=4):
        ties = ChecksumTies()
        ties.has_seen_all = has_seen_all
        points = deliver(ties, readings, age_ms=age_ms)
        assert len(set(points)) == len(list(itertools.groupby(readings))), readings
        assert deliver(ties, readings, age_ms=age_ms) == points, readings
        assert deliver(restarted(ties), readings[1:], 2, age_ms) == points[1:], readings


@pytest.mark.parametrize(("before", "after"), [("ab", "ab"), ("a", "ba")])
def test_a_reading_that_returns_after_a_restart_is_a_new_point(before, after):
    ties = ChecksumTies()
    points = deliver(ties, before)
    points += deliver(restarted(ties), after, 10)
    assert len(set(points)) == len(before + after)


@pytest.mark.parametrize(
    ("count", "age_ms", "is_stored"),
    [
        (1, STOPPED, False),
        (2, STOPPED_MS, False),
        (2, STOPPED, True),
        (2, -STOPPED, True),
        (UNSTORED_RUNS_MAX, 0, False),
        (UNSTORED_RUNS_MAX + 1, 0, True),
    ],
)
def test_only_a_stopped_clock_causes_writes(count, age_ms, is_stored):
    ties = ChecksumTies()
    deliver(ties, range(count), age_ms=age_ms)
    assert bool(ties.unsaved) == is_stored


@pytest.mark.parametrize("other", [{"receiver": "other"}, {"series": "other"}, {"time": TIME - 1}])
def test_another_receiver_or_series_or_a_resend_does_not_hide_a_return(other):
    ties = ChecksumTies()
    points = deliver(ties, "ab", 10, 0)
    assert deliver(ties, "a", 1, 0, **other) == points[:1]
    assert len({*points, *deliver(ties, "a", 12, 0)}) == 3


def test_the_oldest_row_is_deleted_beyond_the_limit_also_after_a_restart():
    limit, ties = module.STORED_RUNS_MAX, ChecksumTies()
    deliver(ties, ("ab" * limit)[: limit - 1])
    ties = restarted(ties)
    deliver(ties, "b", limit)
    assert list(ties.take_rows()) == ["ties 2"]
    deliver(ties, "a", limit + 1)
    assert [key for key, row in ties.take_rows().items() if row is None] == ["ties 1"]


def test_rows_are_numbered_on_from_the_highest_stored_one():
    ties = ChecksumTies()
    ties.restore([("ties 10", b"1 2 3 4 5"), ("ties 9", b"damaged")])
    assert list(ties.take_rows()) == ["ties 11"]


@pytest.mark.parametrize(("earlier_ms", "is_usual"), [(-1, True), (1, False)])
def test_a_second_reading_has_its_usual_tie_unless_the_clock_has_gone_back(earlier_ms, is_usual):
    ties = ChecksumTies()
    deliver(ties, "a", time=TIME + earlier_ms)
    assert (deliver(ties, "ab", 2) == [501, 502]) == is_usual


def test_copies_get_the_usual_ties_of_their_originals():
    ties = ChecksumTies()
    assert [ties.tie_of(Origin("db", n, TIME + STOPPED, True), "s", 0, TIME, 500 + n) for n in (1, 2)] == [501, 502]


def test_an_older_message_shares_the_point_of_an_equal_reading_only():
    ties = ChecksumTies()
    points = deliver(ties, "ab", 10)
    assert deliver(ties, "a", 5) == points[:1]
    assert deliver(ties, "c", 4)[0] not in points


def test_a_reading_that_returns_outside_the_log_is_a_new_point():
    ties = ChecksumTies()
    points = [deliver(ties, reading, 0)[0] for reading in "abaa"]
    assert len(set(points)) == 3 and points[2] == points[3]
