import pytest

from gateway.broker.report.traffic import Run, row_of
from gateway.manage.delivery.report_events import assign_events
from gateway.web.views import timeline, times
from gateway.web.views.timeline import COLUMNS, ROWS_MAX, TICKS_MAX, bars, grouped, period, report, ticks
from tests.unit.gateway.web.views.rendered import text_of

NOON = 1_769_857_200_000  # 2026-01-31 12:00 in Berlin
TOTALS = dict.fromkeys(("received", "acknowledged", "sent", "queued", "dead_lettered", "dropped"), 0)
ROW = {"name": "historian", "kind": "session", "verdict": "incomplete", "ended": False, "hours": [], **TOTALS}
FRAME = {"title": "Report", "user": "", "token": "", "query": {}, "recent": {}, "fault": "", "machines": []}
GAP = {
    "destination": "historian",
    "source": "line/a",
    "cause": "evicted",
    "messages": 3,
    "dead_lettered": False,
    "open": True,
    "from": 1000,
    "to": 2000,
}


@pytest.fixture(autouse=True)
def berlin():
    times.use_zone("Europe/Berlin:60")
    yield
    times.use_zone("")


def shown(row=ROW, gaps=(), oldest=None, counts=(), **more):
    found = {
        "verdict": "incomplete",
        "from": 0,
        "to": 239_999,
        "running": True,
        "merged_before": None,
        "totals_exact": True,
        "destinations": [row],
        "gaps": [dict(gap) for gap in gaps],
        "interruptions": [],
    }
    assign_events(found)
    return report(found | more, 239_999, oldest or {}, counts)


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


def test_period_includes_its_last_day_or_minute_in_the_visitors_zone():
    assert period("", "", "") == {}
    assert period("1h", "", "") == {"since": "1h"}
    assert period("", "2026-01-31T12:00", "2026-01-31T12:00") == {"since": f"{NOON}", "until": f"{NOON + 59_999}"}
    early_shift = period("", "2026-01-31T04:00", "", "2026-01-31T12:00")
    assert early_shift["until"] == f"{NOON - 1}"
    days = period("", "2026-03-29", "2026-03-29")  # summer time begins
    assert int(days["until"]) - int(days["since"]) == 23 * 3_600_000 - 1


@pytest.mark.parametrize(
    "given",
    [("", "x", ""), ("", "2026-02-01", "2026-01-31"), ("", "0001-01-01", ""), ("", "", "9999-12-31"), ("x", "", "")],
)
def test_bad_periods_are_refused(given):
    with pytest.raises(ValueError, match=r"period|dates"):
        period(*given)


@pytest.mark.parametrize(
    ("minutes", "first"), [(1, "12:00:15"), (15, "12:05"), (1440, "16:00"), (10_080, "2 Feb"), (129_600, "2 Mar")]
)
def test_ticks_fit_the_period(minutes, first):
    found = ticks(NOON, NOON + 60_000 * minutes - 1)
    assert 2 <= len(found) <= TICKS_MAX
    assert found[0]["label"] == first


def test_one_event_is_one_gap_that_its_bar_selects():
    later = GAP | {"from": 100_000, "to": 101_000}
    found = shown(gaps=[GAP, GAP | {"source": "line/b", "from": 1500, "to": 5000}, later])
    assert [(gap["number"], gap["title"], gap["sources"]) for gap in found["gaps"]] == [
        (1, "3 messages are missing for historian", ["line/a"]),
        (0, "6 messages are missing for historian", ["line/a", "line/b"]),
    ]
    assert [bar["gap"] for bar in found["destinations"][0]["bars"]] == [0, 1]
    assert dict(found["gaps"][1]["actions"])["Resend"] == "/resend?to=historian&since=00000001000&until=00000005000"


@pytest.mark.parametrize(
    ("more", "actions"),
    [
        ({}, ["Resend", "Acknowledge"]),
        ({"open": False}, ["Resend"]),
        ({"cause": "no_session", "messages": None}, ["Acknowledge"]),
        ({"cause": "seq_gap", "destination": None}, ["Acknowledge"]),
        ({"cause": "refused", "dead_lettered": True}, ["Show the refused messages", "Acknowledge"]),
    ],
)
def test_gap_offers_the_actions_that_apply(more, actions):
    assert list(dict(shown(gaps=[GAP | more])["gaps"][0]["actions"])) == [*actions, "Zoom in"]


def test_no_resend_is_offered_to_a_removed_destination():
    (gap,) = shown(ROW | {"ended": True}, [GAP])["gaps"]
    assert list(dict(gap["actions"])) == ["Acknowledge", "Zoom in"]


def test_delivery_is_drawn_only_while_messages_have_arrived():
    row = ROW | {"from": 0, "to": 239_999, "backlog": False, "hours": [TOTALS | {"from": 0, "acknowledged": 30}]}
    runs = {"a": [Run(10_000, 19_000, 10, 1000), Run(200_000, 209_000, 10, 1000)], "b": [Run(15_000, 24_000, 10, 1000)]}

    def drawn(*counts):
        return [(bar["x"], bar["width"]) for bar in shown(row, counts=counts)["destinations"][0]["bars"]]

    assert drawn(row_of(1, runs)) == [(10, 15), (200, 10)]
    assert drawn() == drawn(row_of(9, {"a": [Run(NOON, NOON, 1, 0)]})) == [(0, COLUMNS)], "without records of that hour"


def test_backlog_is_drawn_from_its_oldest_message():
    row = ROW | {
        "from": 0,
        "to": 239_999,
        "backlog": True,
        "hours": [TOTALS | {"from": 0, "acknowledged": 5, "queued": 5}],
    }
    drawn = shown(row, oldest={"historian": 59_999})["destinations"][0]["bars"]
    assert [(bar["state"], bar["x"]) for bar in drawn] == [("delivered", 0), ("queued", 180)]


@pytest.mark.parametrize(("verdict", "states"), [("pending", []), ("unknown", []), ("incomplete", ["missing"])])
def test_gap_before_the_queues_is_drawn_only_if_it_has_counted_for_the_destination(verdict, states):
    found = shown(ROW | {"verdict": verdict}, [GAP | {"destination": None, "source": "g/n", "cause": "seq_gap"}])
    assert [bar["state"] for bar in found["destinations"][0]["bars"]] == states


def test_long_list_of_sources_keeps_the_declared_and_the_uncollected():
    plain = {"source": "line/a", "declared": None, "messages": 5, "estimated": True, "last_seen": 0, "collected": True}
    silent = plain | {"source": "oven/#", "declared": "oven", "messages": 0, "last_seen": None}
    others = [plain | {"source": f"line/{number}"} for number in range(ROWS_MAX)]
    found = {
        "verdict": "complete",
        "from": 0,
        "to": 9999,
        "running": True,
        "merged_before": None,
        "totals_exact": True,
        "destinations": [],
        "gaps": [],
        "interruptions": [],
        "sources": [*others, plain | {"collected": False}, silent, silent | {"declared": "input:oven"}],
    }
    values = report(found, 9999, {})
    first, second, *_ = values["sources"]
    assert (first["declared"], second["collected"]) == ("oven", False)
    text = text_of("report", FRAME | {"report": values})
    assert "Messages: 0 Last seen: never" in text and "not collected Messages: about 5" in text
    assert f" {ROWS_MAX + 2 - text.count('Last seen')} more sources" in text


@pytest.mark.parametrize("earlier_ms", [0, 3_600_000])
def test_preset_period_does_not_begin_before_the_first_record(earlier_ms):
    first = NOON + 20_300
    found = {
        "verdict": "complete",
        "from": first - earlier_ms,
        "recorded_from": first,
        "to": NOON + 90_000,
        "running": True,
    }
    found |= {"merged_before": None, "totals_exact": True, "destinations": [], "gaps": [], "interruptions": []}
    page = report(found, NOON + 90_000, {})
    assert first <= int(period("", page["first"], "", page["end"])["since"]) < first + 1000
    assert page["end"] == "2026-01-31T12:02"


@pytest.mark.parametrize(
    "other",
    [
        {"destination": "db"},
        {"cause": "expired"},
        {"dead_lettered": True},
        {"messages": None},
        {"open": False},
        {"from": 2001, "to": 3000},
    ],
)
def test_gaps_of_different_events_stay_apart(other):
    assert len(grouped([GAP, GAP | other])) == 2


def test_joined_gap_covers_all_its_parts_and_open_gaps_come_first():
    rows = [
        GAP | {"from": 2000, "to": 9000},
        GAP | {"from": 3000, "to": 4000},
        GAP,
        GAP | {"from": 9500, "to": 9600, "open": False},
    ]
    rows = sorted((dict(row) for row in rows), key=lambda row: row["from"])
    assign_events({"gaps": rows, "interruptions": []})
    assert [(gap.first, gap.last) for gap in grouped(rows)] == [(1000, 9000), (9500, 9600)]


def test_period_with_one_end_is_open_or_a_week_long():
    assert period("1h", f"{NOON}", "") == {"since": f"{NOON}"}
    assert period("", "", f"{NOON - 1}") == {"since": f"{NOON - 7 * 86_400_000}", "until": f"{NOON - 1}"}


def test_time_before_the_first_record_has_no_beginning():
    (gap,) = shown(gaps=[GAP | {"cause": "no_records", "from": 0, "to": NOON}])["gaps"]
    assert gap["period"] == "until 2026-01-31 12:00:00 CET"


def test_gap_links_to_its_own_period_and_rounds_its_end_up():
    (gap,) = shown(gaps=[GAP | {"from": NOON, "to": NOON + 1200}])["gaps"]
    assert gap["period"] == "2026-01-31 12:00:00 to 12:00:02 CET"
    times = f"since={NOON}&until={NOON + 1200}"
    assert gap["actions"][1:] == [
        ("Acknowledge", f"/report/acknowledge?destination=historian&{times}&kind=evicted%40historian"),
        ("Zoom in", f"/report?from={NOON - 30_000}&to={NOON + 31_200}"),
    ]


@pytest.mark.parametrize(
    ("verdict", "whose", "states"),
    [("incomplete", "other", []), ("unknown", None, ["unknown"]), ("complete", None, [])],
)
def test_possible_gap_is_drawn_only_for_whom_it_concerns(verdict, whose, states):
    found = shown(ROW | {"verdict": verdict}, [GAP | {"destination": whose, "messages": None}])
    assert [bar["state"] for bar in found["destinations"][0]["bars"]] == states


@pytest.mark.parametrize(
    ("counts", "state"), [({"sent": 1}, "sent"), ({"sent": 1, "acknowledged": 1}, "sent"), ({"queued": 1}, "delivered")]
)
def test_hour_is_drawn_within_the_life_of_its_destination(counts, state):
    row = ROW | {"from": 10_000, "to": 29_999, "backlog": False, "hours": [TOTALS | {"from": 0} | counts]}
    assert [(bar["state"], bar["x"], bar["width"]) for bar in shown(row)["destinations"][0]["bars"]] == [
        (state, 10, 20)
    ]


@pytest.mark.parametrize(("verdict", "level"), [("complete", "good"), ("incomplete", "bad"), ("unknown", "warn")])
def test_destination_has_its_totals_and_the_colour_of_its_verdict(verdict, level):
    (row,) = shown(ROW | dict(zip(TOTALS, (15, 1, 2, 3, 4, 5), strict=True)) | {"verdict": verdict})["destinations"]
    assert row["totals"] == "15 received, 1 delivered, 2 sent at QoS 0, 3 queued, 4 refused, 5 dropped"
    assert row["level"] == level


def test_report_ends_now_lists_trouble_first_and_passes_on_the_gaps_of_services():
    rows = [
        ROW | {"name": "ignored", "ignored": True},
        ROW | {"name": "fine", "verdict": "complete"},
        ROW,
        ROW | {"name": "decoder", "kind": "service"},
    ]
    found = {
        "verdict": "incomplete",
        "from": NOON,
        "to": NOON + 10**7,
        "running": True,
        "merged_before": None,
        "totals_exact": False,
        "destinations": rows,
        "interruptions": [],
        "gaps": [GAP | {"destination": "decoder", "from": NOON, "to": NOON}],
    }
    page = report(found, NOON + 60_000, {})
    assert page["period"] == "2026-01-31 12:00:00 to 12:01:00 CET" and page["inexact"]
    assert [(row["name"], len(row["bars"])) for row in page["destinations"]] == [
        ("historian", 1),
        ("decoder", 1),
        ("fine", 0),
        ("ignored", 1),
    ]


def test_explicit_offset_outranks_the_visitors_zone():
    assert period("", "2026-01-31T11:00+00:00", "") == {"since": str(NOON)}


def test_each_bar_leads_to_its_own_gap_and_an_acknowledged_one_says_by_whom():
    seen = GAP | {
        "from": 90_000,
        "to": 91_000,
        "messages": 1,
        "open": False,
        "acknowledged": {"by": "ann", "at": NOON, "note": "known"},
    }
    page = shown(ROW | {"proof": "unverified", "proof_note": "denied"}, [GAP, seen])
    (row,), (_, gap) = page["destinations"], page["gaps"]
    assert ([bar["gap"] for bar in row["bars"]], row["proof"]) == ([0, 1], "unverified (denied)")
    assert gap["title"] == "1 message is missing for historian"
    assert gap["seen"] == f"Acknowledged by ann at {times.clock_of(NOON)}: known"


@pytest.mark.parametrize(("queued", "states"), [(0, []), (5, ["queued"])])
def test_hour_without_deliveries_is_not_drawn_as_delivered(queued, states):
    row = ROW | {"from": 0, "to": 239_999, "backlog": queued, "hours": [TOTALS | {"from": 0, "queued": queued}]}
    assert [bar["state"] for bar in shown(row, oldest={"historian": 5000})["destinations"][0]["bars"]] == states


def test_possible_doubles_are_listed_with_the_latest_first():
    rows = [{"source": f"press{n}", "from": NOON, "to": NOON + 1200, "values": 35} for n in range(ROWS_MAX + 2)]
    found = shown(possible_doubles=rows)
    assert found["doubles"][0] == (f"press{ROWS_MAX + 1}", "2026-01-31 12:00:00 to 12:00:02 CET", "35")
    assert (len(found["doubles"]), found["more_doubles"]) == (ROWS_MAX, 2)


@pytest.mark.parametrize(
    ("kept", "actions"),
    [(0, ["Resend"]), (1, ["Show the refused messages", "Resend"]), (9, ["Show the refused messages"])],
)
def test_refused_messages_that_were_deleted_are_not_called_kept_and_can_be_resent(kept, actions):
    refused = GAP | {"cause": "refused", "dead_lettered": True, "messages": 3, "open": False}
    gap = timeline._gap(timeline.grouped([refused])[0], set(), {"$dead/$collector/historian": kept})
    assert list(dict(gap["actions"])) == [*actions, "Zoom in"]
    assert ("kept on the gateway" in gap["why"]) == (kept == 9)
