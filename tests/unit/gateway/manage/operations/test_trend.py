"""The downtimes and absences in a trend."""

import json

import pytest

from gateway.manage.operations import trend
from tests.support.history_files import T0, write_history
from tests.unit.gateway.manage.prepared import prepared


def test_only_the_gateways_own_downtime_within_the_period_is_a_hole(tmp_path, monkeypatch):
    rows = [{"cause": "gateway_down", "from": first, "to": first + 4} for first in (6, 8, 18, 20)]
    rows.append({"cause": "silence", "from": 13, "to": 15})
    monkeypatch.setattr(trend, "summarize", lambda *_: {"interruptions": rows})
    gateway = prepared(tmp_path, completeness={"rows": [], "now": 10**12, "queues": []})
    assert trend._downtimes(gateway, 10, 20) == [(10, 12), (18, 20)]


def test_chart_and_table_have_the_tag_of_the_named_source_in_the_period(tmp_path):
    write_history(
        tmp_path, [[(topic, b'{"temp":1.5}', T0 + at) for topic, at in (("b/1", 1), ("a/1", 2), ("a/1", 10))]]
    )
    gateway = prepared(tmp_path, 'source = [{name = "oven", topic = "a/#"}]')
    given = {"source": "oven", "tag": "temp", "since": str(T0), "until": str(T0 + 9)}
    assert json.loads(list(trend.points.function(gateway, **given).chunks)[-1])["points"] == [[T0 + 2, 1.5, True]]
    assert b"".join(trend.table.function(gateway, **given).chunks).count(b",temp,") == 1


@pytest.mark.parametrize(
    ("kind", "clients", "offline"),
    [
        ("device", [], [[T0 + 5, T0 + 9]]),  # after its last value, which is dated later than it arrived
        ("client", [{"connected": False, "left": T0 + 7}], [[T0 + 7, T0 + 9]]),
        ("device", [{"connected": False, "left": T0}, {"connected": True, "left": 0}], []),
        ("topics", [], []),  # nobody knows
    ],
)
def test_a_line_ends_as_soon_as_its_device_has_disconnected(tmp_path, monkeypatch, kind, clients, offline):
    write_history(tmp_path, [[("a/1", b'{"temp":1.5}', T0 + 5)]])
    source = {"name": "oven", "kind": kind, "state": "sending", "topics": ["a/#"], "last_seen": T0 + 4}
    source |= {"clients": clients, "login": None, "input": None, "declaration": None}
    monkeypatch.setattr(trend, "read_overview", lambda _: {"sources": [source]})
    gateway = prepared(tmp_path, 'source = [{name = "oven", topic = "a/#"}]')
    lines = trend.points.function(gateway, source="oven", tag="temp", since=str(T0), until=str(T0 + 9)).chunks
    assert json.loads(list(lines)[-1])["offline"] == offline


def test_a_line_also_ends_where_an_expected_source_fell_silent_earlier(tmp_path, monkeypatch):
    source = {"name": "oven", "topics": ["a/#"], "last_seen": 19, "state": "sending", "clients": [{"connected": True}]}
    monkeypatch.setattr(trend, "read_overview", lambda _: {"sources": [source]})
    monkeypatch.setattr(trend, "find_source", lambda *_: source)
    monkeypatch.setattr(trend, "summarize", lambda *_: {"interruptions": [{"cause": "silence", "from": 8, "to": 15}]})
    rows = 'source = [{name = "oven", topic = "a/#"}]'
    gateway = prepared(tmp_path, rows, completeness={"rows": [], "now": 10**12, "queues": []})
    assert trend._absences(gateway, "oven", 10, 20) == [(8, 15)]
