"""The query of a report, its table, and the closing of its gaps."""

import csv
import json

import pytest

from gateway.broker.report.query import Declared, StoredReport
from gateway.common.errors import RefusedError, UsageError
from gateway.manage.delivery.stored_report import query_of
from gateway.manage.operations import report
from tests.unit.gateway.manage.prepared import REMOTE, prepared

NOW = 1_790_000_000_000


@pytest.mark.parametrize(
    ("since", "age", "clip", "fixed"),
    [("7d", 604_800_000, True, False), ("2h", 7_200_000, False, False), (str(NOW - 90_000), 90_000, False, True)],
)
def test_period_counts_from_the_time_of_the_records(tmp_path, since, age, clip, fixed):
    query = query_of(prepared(tmp_path), StoredReport({}, NOW, []), since, "1m", strict=True)
    assert (query.first, query.last, query.clip, query.fixed_start) == (NOW - age, NOW - 60_000, clip, fixed)
    assert query.strict and not query.hours


@pytest.mark.parametrize(("host", "topics"), [("", ["a", "spBv1.0/#"]), ('primary_host.id = "h"', ["a"])])
def test_no_session_is_expected_for_the_topics_of_a_group_or_a_primary_host(tmp_path, host, topics):
    gateway = prepared(tmp_path, host + '\ncollector = [{name = "mes", topics = ["a", "$share/g/b", "spBv1.0/#"]}]')
    assert query_of(gateway, StoredReport({}, NOW, [])).collectors == (Declared("mes", "mes", topics),)


@pytest.mark.parametrize(
    ("topics", "selection"),
    [
        (["tele/a/#", "tele/a/x"], ("tele/a/#", ())),
        (["stat/a/#", "stat/a/x"], ("stat/a/#", ())),
        (["tele/a/#", "stat/a/#"], ("client", ("tele/a/#", "stat/a/#"))),
    ],
)
def test_a_declared_filter_is_selected_only_if_it_has_all_topics(tmp_path, monkeypatch, topics, selection):
    monkeypatch.setattr("gateway.manage.delivery.stored_report.topics_of", lambda *_: topics)
    gateway = prepared(tmp_path, 'source = [{name = "plug", topic = "tele/a/#", also = [{topic = "stat/a/#"}]}]')
    query = query_of(gateway, StoredReport({}, NOW, []), source="client")
    assert (query.source, query.topics) == selection


def test_many_gaps_are_closed_once_each_in_requests_that_fit(tmp_path, monkeypatch):
    monkeypatch.setattr(report, "LINE_BYTES_MAX", 100)
    gateway = prepared(tmp_path, caller=REMOTE, close_gaps=lambda gaps, **_: gaps[-1], is_saved=True)
    report.close_gaps(gateway, list(range(50)), note="seen")
    requests = gateway.asked["close_gaps"]
    assert [gap for request in requests for gap in request["gaps"]] == list(range(50))
    assert all(len(json.dumps(request["gaps"])) < 100 and request["user"] == "ann" for request in requests)
    assert gateway.asked["is_saved"] == [{"id": 49}]


def test_change_that_does_not_reach_the_disk_fails(tmp_path):
    with pytest.raises(RefusedError, match="not on disk"):
        report.await_commit(prepared(tmp_path, is_saved=False), 1, -1)


@pytest.mark.parametrize("note", [" ", "a\nb", "x" * 501], ids=["blank", "two lines", "long"])
def test_note_is_one_short_line(note):
    with pytest.raises(UsageError, match="one line"):
        report.acknowledge.function(None, note)


@pytest.mark.parametrize(("chosen", "count"), [(None, 2), (["b"], 1), ([], 0)])
def test_only_the_chosen_gaps_are_acknowledged(tmp_path, monkeypatch, chosen, count):
    monkeypatch.setattr(report, "gap_id", str)
    monkeypatch.setattr(report.summary, "to_acknowledge", lambda stored, query, wanted: list(filter(wanted, "ab")))
    gateway = prepared(tmp_path, completeness={"rows": [], "now": NOW, "queues": []}, close_gaps=0)
    assert report.acknowledge.function(gateway, "seen", gaps=chosen) == count


def test_table_has_every_kind_of_row_with_its_note():
    at = "1970-01-01T00:00:01.000Z"
    gap = {"messages": 3, "dead_lettered": False, "merged": False}
    found = {
        "totals_exact": True,
        "destinations": [{"name": "d", "ignored": True}],
        "gaps": [
            gap,
            gap | {"dead_lettered": True, "merged": True, "acknowledged": {"by": "ann", "at": 1000, "note": "ok"}},
        ],
        "filled": [{"by": "bob", "at": 1000}],
        "interruptions": [{"ongoing": True}],
        "sources": [{"last_seen": 1000, "estimated": True}],
        "uncollected": [{"from": 1000}],
    }
    header, *rows = csv.reader(line.decode() for line in report.csv_lines(found))
    assert [{name: cell for name, cell in zip(header, row, strict=True) if cell} for row in rows] == [
        {"type": "report"},
        {"type": "destination", "destination": "d", "note": "ignored"},
        {"type": "gap", "messages": "3"},
        {"type": "gap", "messages": "3", "dead_lettered": "3", "note": f"merged; acknowledged by ann at {at}: ok"},
        {"type": "filled", "note": f"resent by bob at {at}"},
        {"type": "interruption", "note": "ongoing"},
        {"type": "source", "to": at, "note": "estimated"},
        {"type": "uncollected", "from": at},
    ]


@pytest.mark.parametrize(("since", "until"), [("1h", "2h"), ("soon", "")])
def test_reversed_or_unreadable_period_is_refused(tmp_path, since, until):
    with pytest.raises(UsageError):
        query_of(prepared(tmp_path), StoredReport({}, NOW, []), since, until)
