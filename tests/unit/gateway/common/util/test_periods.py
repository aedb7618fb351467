import pytest

from gateway.common.util.periods import divided, joined


def test_close_periods_are_joined_and_then_those_with_the_shortest_pauses():
    periods = [(30, 40), (0, 10), (2, 5), (12, 20), (100, 100)]
    assert joined(periods) == [(0, 10), (12, 20), (30, 40), (100, 100)]
    assert joined(periods, 2) == [(0, 20), (30, 40), (100, 100)]
    assert joined(periods, most=2) == [(0, 40), (100, 100)]


@pytest.mark.parametrize(
    ("by", "inside", "outside"),
    [
        ([], [], [(10, 20)]),
        ([(0, 30)], [(10, 20)], []),
        ([(18, 25), (0, 12), (11, 14), (40, 50)], [(10, 14), (18, 20)], [(14, 18)]),
        ([(13, 15)], [(13, 15)], [(10, 13), (15, 20)]),
    ],
)
def test_a_period_is_divided_into_the_parts_within_others_and_the_rest(by, inside, outside):
    assert divided((10, 20), by) == (inside, outside)
