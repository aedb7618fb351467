"""A message gets the kind of key that applied at its arrival."""

import pytest

from gateway.broker.features.conversion.exact_times import LEAD_MS_MAX, SWITCHES_MAX, ExactTimes
from tests.unit.gateway.broker.core.known_state import with_fields


@pytest.mark.parametrize("has_rows", [False, True])
def test_stored_switches_apply_to_later_arrivals(has_rows):
    before, times = ExactTimes(), ExactTimes()
    for is_exact, now in ((True, 100), (True, 150), (False, 200)):
        before.configure("db", is_exact, has_rows, now)
    times.load(before.pack())
    assert [times.applies("db", ms) for ms in (100, 101, 200, 201)] == [not has_rows, True, True, False]
    times.configure("db", True, True, 120)  # the clock was set back
    assert [times.applies("db", ms) for ms in (150, 201)] == [True, True]


def test_setting_stays_right_beyond_the_limit_of_switches():
    times = ExactTimes()
    for now in range(SWITCHES_MAX + 4):
        times.configure("db", now % 2 == 0, True, now)
        assert times.is_on("db") == times.applies("db", now + 1) == (now % 2 == 0)


@pytest.mark.parametrize(
    ("synchronised", "latest", "expected"),
    [(True, 0, 100), (False, 0, 200), (True, 300, 300), (True, 10**12, 100 + LEAD_MS_MAX)],
)
def test_stored_rows_may_be_ahead_of_the_clock(synchronised, latest, expected):
    assert (
        with_fields(ExactTimes(), last_run_end=200, latest_arrival=latest).delivered_until(100, synchronised)
        == expected
    )
