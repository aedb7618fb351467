from datetime import date

import pytest

from gateway.web.views.timeline import COLUMNS, ROWS_MAX, arguments, bars, period, report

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


@pytest.mark.parametrize(("verdict", "states"), [("pending", []), ("unknown", []), ("incomplete", ["missing"])])
def test_gap_before_the_queues_is_drawn_only_if_it_has_counted_for_the_destination(verdict, states):
    totals = dict.fromkeys(("received", "acknowledged", "sent", "queued", "dead_lettered", "dropped"), 0)
    row = {"name": "historian", "kind": "session", "verdict": verdict, "ended": False, "hours": [], **totals}
    gap = {"destination": None, "source": "g/n", "cause": "seq_gap", "messages": 3, "dead_lettered": False}
    found = {
        "verdict": "incomplete", "from": 0, "to": 9999, "running": True, "merged_before": None, "totals_exact": True,
        "destinations": [row], "gaps": [gap | {"from": 1000, "to": 2000}], "interruptions": [],
    }  # fmt: skip
    assert [bar["state"] for bar in report(found, 9999)["destinations"][0]["bars"]] == states


def test_long_list_of_sources_keeps_the_declared_and_the_uncollected():
    plain = {"source": "line/a", "declared": None, "messages": 5, "estimated": True, "last_seen": 0, "collected": True}
    silent = plain | {"declared": "oven", "messages": 0, "last_seen": None}
    found = {
        "verdict": "complete", "from": 0, "to": 9999, "running": True, "merged_before": None, "totals_exact": True,
        "destinations": [], "gaps": [], "interruptions": [],
        "sources": [*[plain] * ROWS_MAX, plain | {"collected": False}, silent],
    }  # fmt: skip
    values = report(found, 9999)
    first, second, *_ = values["sources"]
    assert (first["declared"], first["messages"], first["last_seen"]) == ("oven", "0", "never")
    assert (second["collected"], second["messages"]) == (False, "about 5")
    assert values["more_sources"] == 2
