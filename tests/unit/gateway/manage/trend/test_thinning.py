"""What a chart keeps of its samples."""

from gateway.manage.trend.samples import TrendSample
from gateway.manage.trend.thinning import Thinning


def test_column_keeps_its_good_extremes_a_bad_value_and_the_latest_one_in_any_order_of_arrival():
    thinning = Thinning(0, 120_000)
    for time, value, quality in [
        (200, -4, 192),
        (1, -5, 192),
        (9, -4, 192),
        (2, -9, 192),
        (3, 99, 64),
        (4, -1, 192),
        (5, "on", 192),
        (6, -3, 192),
    ]:
        thinning.add(TrendSample(time, value, quality, "", "a"))
    assert [(point.time, point.value, point.is_good) for point in thinning.points()] == [
        (2, -9, True),
        (3, 99, False),
        (4, -1, True),
        (9, -4, True),
        (200, -4, True),
    ]
    assert (thinning.count, thinning.texts, thinning.last.time) == (8, 1, 200)


def test_first_missing_value_of_a_column_breaks_the_line():
    thinning = Thinning(0, 120_000)
    for time, value in enumerate([None, None, 7]):
        thinning.add(TrendSample(time, value, 192, "", "a"))
    assert [(point.time, point.value, point.is_good) for point in thinning.points()] == [(0, None, False), (2, 7, True)]
