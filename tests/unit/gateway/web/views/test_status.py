"""How the pages present the broker's status report."""

import re
from typing import Any

import pytest

from gateway.web.render import Pages
from gateway.web.views import overview, status
from gateway.web.views.history import EMPTY, RecentFigures
from tests.support.appliance.pair_status import pair_status
from tests.support.sparkplug.replay_rig import status_row
from tests.unit.gateway.web.reports import report, session
from tests.unit.gateway.web.views.rendered import text_of


def taken(given: dict[str, Any]) -> RecentFigures:
    history = RecentFigures()
    history.take(given, 1.0)
    return history


def with_store(**more: Any) -> dict[str, Any]:
    given = report()
    given["status"]["store"] |= more
    return given


def test_diagnostics_list_drop_reasons_by_descending_count() -> None:
    given = report()
    found = status.diagnostics(given, taken(given))
    assert [reason for reason, _ in found["drops"]] == ["expired", "queue_full"]
    assert re.search(r"expired \D+ 5 25 queue_full \D+ 3 3 ", text_of("live/diagnostics", found))
    assert (found["queued"], found["queued_bytes"]) == ("76", "6.9 KiB waiting, 6 in flight")
    assert found["percent"] == "25 %"
    assert found["eta"] == "empty in 9.0 s"


@pytest.mark.parametrize(
    ("lasts_s", "text"), [(None, None), (90, "1 minute"), (5400, "1.5 hours"), (97_200, "27 hours")]
)
def test_overview_shows_the_time_until_the_buffer_is_full(lasts_s: int | None, text: str | None) -> None:
    given = with_store()
    given["status"]["first_limit"] = lasts_s and {"lasts_s": lasts_s, "destination": None}
    assert overview.tank(given, [], [])["lasts"] == text


def test_fill_gauge_follows_the_usage_and_is_never_falsely_empty() -> None:
    def surface(used: int, messages: int, inflight: int = 0) -> float:
        given = with_store(used_bytes=used)
        given["status"]["queue"]["messages"], given["status"]["inflight"] = messages, inflight
        return float(overview.tank(given, [], [])["surface"])

    assert surface(0, 0) > surface(0, 1) > surface(500_000, 1) > surface(1_000_000, 1)
    assert surface(0, 0, inflight=1) == surface(0, 1)
    assert surface(1_000_000, 1) == surface(2_000_000, 1)


def test_flash_wear_comes_from_observed_writes() -> None:
    history = RecentFigures()
    for second in range(3):
        given = report()
        given["status"]["store"]["bytes_written"] += 1024 * second
        history.take(given, float(second))
    assert status.diagnostics(given, history)["per_day"] == "84.4 MiB", "1 KiB a second"


def test_sessions_are_listed_up_to_a_limit() -> None:
    given = report(sessions=[session(f"s{number}") for number in range(60)])
    given["status"]["sessions"]["total"] = 75
    found = status.sessions(given, taken(given))
    assert (len(found["rows"]), found["more"]) == (status.SESSION_ROWS, 25)


@pytest.mark.parametrize(
    ("more", "ends"),
    [
        ({"persistent": False}, "on disconnect"),
        ({"expiry_s": "never"}, "never"),
        ({"expiry_s": 3600}, "1 h 0 min after disconnect"),
        ({"expiry_s": 3600, "connected": False, "expires_in_ms": 90_000}, "in 1 min"),
        ({"connected": False, "expires_in_ms": None}, "never"),
    ],
)
def test_session_row_shows_when_the_session_expires(more: dict[str, Any], ends: str) -> None:
    row = status.session_row(session(**more), EMPTY)
    assert row["ends"] == ends


def test_messages_in_flight_count_as_queued() -> None:
    given = report(sessions=[session(), session("output:db", queue_messages=0, inflight=2504)])
    rows = status.sessions(given, taken(given))["rows"]
    assert [(row["queued"], row["oldest"]) for row in rows] == [("2,504", "5.6 s"), ("15", "5.6 s")]


def test_session_row_shows_the_estimated_drain_time() -> None:
    assert status.session_row(session(), EMPTY)["eta"] == "empty in 7.0 s"
    assert status.session_row(session(eta_s=None), EMPTY)["eta"] == "no estimate"
    assert status.session_row(session(drained_s=None), EMPTY)["eta"] == ""


def test_shared_group_row_shows_its_state_and_members() -> None:
    row = session("$share/g/t", kind="group", peer=None, version="", expiry_s=0)
    for key in ("path", "drain_rate", "drained_s", "eta_s", "matched", "acknowledged", "will_pending", "priorities"):
        del row[key]
    row["subscriptions"] = [{"filter": "t", "qos": 2, "members": ["a", "b"]}]
    found = status.session(row, RecentFigures())
    assert (found["state"], found["filters"][0]["members"]) == ("group", ["a", "b"])
    assert "matched" not in text_of("live/session", found)


def test_log_view_lists_the_newest_line_first() -> None:
    found = status.log([[number, 0, "info", str(number)] for number in range(1, 300)])
    assert len(found["lines"]) == status.LOG_ROWS
    assert found["lines"][0]["text"] == "299"
    assert found["earlier"] == 99


@pytest.mark.parametrize(
    ("part", "whole", "shown"), [(0, 5, "0 %"), (1, 1000, "< 1 %"), (1, 2, "50 %"), (5, 5, "100 %"), (1, 0, "0 %")]
)
def test_percentages_are_formatted_for_display(part: float, whole: float, shown: str) -> None:
    assert status.percent(part, whole) == shown


def test_diagnostics_show_each_figure_in_its_unit():
    given, history = report(), RecentFigures()
    given["before"]["drops"]["expired"] = 25
    given["status"]["counters"] |= {"received_qos0": 1, "received_qos1": 20, "received_qos2": 300}
    history.rates = {"in": 11, "out": 12, "in_bytes": 13, "out_bytes": 14}
    wanted = {
        "received": "321",
        "oldest": "1 min",
        "delayed": "2, the next in 4.0 s",
        "fill": 0.25,
        "percent": "25 %",
        "wear": "75 %, 3.5 years at this rate",
        "eta": "empty in 9.0 s",
    }
    found = status.diagnostics(given, history)
    assert {key: found[key] for key in wanted} == wanted
    text = text_of("live/diagnostics", found)
    assert "in 11 messages/s, 13 B/s out 12 messages/s, 14 B/s" in text and "free disk space 8.6 MiB" in text
    assert "p50 1.0 ms, p99 4.0 ms" in text and "up 2 h 0 min" in text
    assert re.findall(r'class="num bad">(\d+)', Pages().fragment("live/diagnostics", found)) == ["3"]


@pytest.mark.parametrize(("state", "shown"), [("live", "here"), ("replaying", "here"), ("waiting_for_host", "away")])
def test_longest_queue_comes_first_and_that_of_a_host_has_the_state_of_its_replay(state, shown):
    host = status_row(state=state)
    given = report(sessions=[session(), session(host["session"], connected=False, inflight=50)])
    given["status"]["replays"] = [host]
    first, _ = status.sessions(given, RecentFigures())["rows"]
    assert (first["id"], first["state"]) == (host["session"], shown)


@pytest.mark.parametrize(
    ("wear", "text"), [(None, ""), ({"life_left": None}, ""), ({"life_left": 0.5, "years_left": None}, "50 %")]
)
def test_diagnostics_leave_out_what_is_unknown_or_zero(wear, text) -> None:
    given = report()
    given["status"] |= {"wear": wear, "delayed": {"messages": 0}, "drops": {"expired": 0}, "compiled": False}
    given["status"]["drain"] |= {"eta_s": None, "messages_s": 0}
    found = status.diagnostics(given, RecentFigures())
    assert [found[key] for key in ("wear", "delayed", "drops", "eta")] == [text, "", [], ""]
    assert ", interpreted" in text_of("live/diagnostics", found)


def test_session_without_a_backlog_shows_its_user_and_what_it_publishes() -> None:
    found = status.session(
        session("c", user="ann", queue_messages=0, inflight=0, published=7, published_s=20), RecentFigures()
    )
    assert (found["owner"], found["oldest"]) == ("user ann", "")
    assert "published 7, 20/s" in text_of("live/session", found)


@pytest.mark.parametrize(("wanted", "numbers"), [("WARN", [2]), ("disk", [3, 2]), ("absent", [])])
def test_log_is_searched_by_level_and_text(wanted, numbers) -> None:
    lines = [(1, 0, "info", "started"), (2, 0, "warning", "Disk full"), (3, 0, "info", "disk free")]
    assert [line["number"] for line in status.log(lines, wanted)["lines"]] == numbers


def test_only_a_pair_has_a_line_about_it() -> None:
    given = report()
    assert status.diagnostics(given, RecentFigures())["pair"] == ""
    given["status"]["pair"] = pair_status()
    assert status.diagnostics(given, RecentFigures())["pair"] == "protected; box a (line-a) is active"


def test_the_log_shows_the_connections_of_the_pages_only_in_a_search() -> None:
    texts = ["connected client 'press' from 10.0.0.7", "connected client 'forebay-browser-0a' from management API"]
    lines = [(number, 0, "info", text) for number, text in enumerate(texts, 1)]
    assert [row["text"] for row in status.log(lines)["lines"]] == texts[:1]
    assert len(status.log(lines, "connected")["lines"]) == 2
