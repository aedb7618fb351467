"""The holes of the history may grow, but are never lost."""

import pytest

from gateway.broker.core.model.arrival_clock import ClockStep
from gateway.broker.core.model.history_coverage import HOLES_MAX, Coverage


def lacking(coverage, since=0, until=10**9):
    return [(hole.first, hole.last, hole.cause) for hole in coverage.lacks(since, until)]


def test_beginning_never_moves_back_and_keeps_a_hole_that_outlasts_it():
    before, coverage = Coverage(), Coverage()
    before.add_hole(10, 20, "write")
    before.add_hole(30, 60, "damage")
    before.begin_at(50, "size")
    before.begin_at(40, "size")
    before.add_hole(45, 55, "write")
    assert coverage.unpack(before.pack())
    assert lacking(coverage, 5, 58) == [(5, 50, "size"), (30, 58, "damage"), (45, 55, "write")]
    assert (lacking(coverage, 60), lacking(coverage, 61)) == ([(60, 60, "damage")], [])


def test_only_nearby_holes_are_joined():
    coverage = Coverage()
    for ms in (200_000, 260_000, 140_000, 79_999, 140_000):
        coverage.add_hole(ms, ms, "write")
    assert lacking(coverage) == [(140_000, 260_000, "write"), (79_999, 79_999, "write"), (140_000, 140_000, "write")]


@pytest.mark.parametrize("order", [1, -1])
def test_holes_beyond_the_limit_stay_covered(order):
    coverage, times = Coverage(), [100_000 * n for n in range(1, HOLES_MAX + 4)]
    for ms in times[::order]:
        coverage.add_hole(ms, ms, "write")
    assert len(coverage.holes) == HOLES_MAX
    assert all(coverage.lacks(ms, ms) for ms in times)


def test_hole_also_stays_where_it_was_after_a_large_step():
    coverage = Coverage()
    coverage.add_hole(10, 20, "write")
    coverage.follow(ClockStep(0, 99, 900_000))
    assert lacking(coverage) == [(10, 20, "write"), (900_010, 900_020, "write")]
