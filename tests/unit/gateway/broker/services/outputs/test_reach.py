"""What is kept of the rows that a gateway has written to a database."""

from gateway.broker.services.outputs.reach import PERIODS_MAX, TOPICS_MAX, Reach, unpack_formers, unpack_reach


def test_periods_and_filters_are_bounded_and_the_periods_still_cover_each_value():
    reach, arrivals = Reach("", "", []), [number * number for number in range(1, 1000)]
    reach.add_current_values((arrived, arrived) for arrived in arrivals)
    reach.add_former_filters((f"hall{number}/#", number) for number in range(1000))
    assert (len(reach.current_values), len(reach.former_filters)) == (PERIODS_MAX, TOPICS_MAX)
    assert all(any(first <= arrived <= last for first, last in reach.current_values) for arrived in arrivals)
    assert reach.former_filters["hall999/#"] == 999
    assert unpack_reach(reach.pack()) == reach


def test_damaged_rows_are_left_out():
    assert unpack_reach(b"{") is None
    assert unpack_formers({"database former 1": b"[]", "database former 2": b"{}"}) == {}
