"""Exponential backoff."""

from gateway.common.base.backoff import backoff, longest_pause_s


def test_delay_doubles_up_to_the_limit_and_never_overflows() -> None:
    assert [backoff(0.5, 30, doublings) for doublings in (-1, 0, 1, 5, 6, 10**9)] == [0.5, 0.5, 1, 16, 30, 30]


def test_pause_is_a_tenth_of_the_outage_but_at_least_a_second():
    assert [longest_pause_s(outage_s) for outage_s in (0, 10, 600)] == [1, 1, 60]
