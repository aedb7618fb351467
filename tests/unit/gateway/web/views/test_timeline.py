from datetime import date

import pytest

from gateway.web.views.timeline import COLUMNS, arguments, bars, period

TODAY = date(2026, 1, 31)


def runs(*spans):
    return [(bar["state"], bar["x"], bar["width"]) for bar in bars(spans, 0, 1000 * COLUMNS - 1)]


def test_short_gap_is_never_hidden_by_delivered_time():
    assert runs(("missing", 5500, 5500), ("delivered", 0, 9999)) == [
        ("delivered", 0, 5),
        ("missing", 5, 1),
        ("delivered", 6, 4),
    ]


def test_spans_are_clipped_to_the_period():
    assert runs(("queued", -5000, 10**9), ("missing", -9, -1), ("missing", 10**8, 10**9)) == [("queued", 0, COLUMNS)]


def test_default_period_is_the_last_week_in_whole_days():
    assert period("", "", TODAY) == (date(2026, 1, 25), TODAY)
    times = arguments(TODAY, TODAY)
    assert int(times["until"]) - int(times["since"]) == 86_399_999


@pytest.mark.parametrize(
    "days", [("x", ""), ("2026-02-01", ""), ("0001-01-01", ""), ("", "0001-01-01"), ("", "9999-12-31")]
)
def test_bad_days_are_refused(days):
    with pytest.raises(ValueError, match=r"day|dates"):
        period(*days, TODAY)
