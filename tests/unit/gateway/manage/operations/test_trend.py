"""The downtimes and absences in a trend."""

import json

import pytest

from gateway.manage.operations import trend
from tests.support.history_files import T0, write_history
from tests.unit.gateway.manage.prepared import prepared


def test_chart_and_table_have_the_tag_of_the_named_source_in_the_period(tmp_path):
    write_history(
        tmp_path, [[(topic, b'{"temp":1.5}', T0 + at) for topic, at in (("b/1", 1), ("a/1", 2), ("a/1", 10))]]
    )
    gateway = prepared(tmp_path, 'source = [{name = "oven", topic = "a/#"}]')
    given = {"source": "oven", "tag": "temp", "since": str(T0), "until": str(T0 + 9)}
    assert json.loads(list(trend.points.function(gateway, **given).chunks)[-1])["points"] == [[T0 + 2, 1.5, True]]
    assert b"".join(trend.table.function(gateway, **given).chunks).count(b",temp,") == 1


def chart_with(tmp_path, monkeypatch, tag, rows):
    write_history(tmp_path, [[("a/1", b'{"temp":1.5}', T0 + 11)]])
    dated = [{"source": "a/1", **row, "from": T0 + row["from"], "to": T0 + row["from"] + 4} for row in rows]
    monkeypatch.setattr(trend, "summarize", lambda *_: {"interruptions": dated})
    settings = 'source = [{name = "oven", topic = "a/#"}]'
    gateway = prepared(tmp_path, settings, completeness={"rows": [], "now": T0 + 100, "queues": []})
    lines = trend.points.function(gateway, source="oven", tag=tag, since=str(T0 + 10), until=str(T0 + 20)).chunks
    return json.loads(list(lines)[-1])


def test_only_the_gateways_own_downtime_within_the_period_is_a_hole(tmp_path, monkeypatch):
    rows = [{"source": "#", "cause": "gateway_down", "from": first} for first in (6, 8, 18, 20)]
    holes = chart_with(tmp_path, monkeypatch, "temp", [*rows, {"cause": "gateway_down", "from": 13}])["holes"]
    assert [(first - T0, last - T0) for first, last, cause in holes if "not running" in cause] == [(10, 12), (18, 20)]


@pytest.mark.parametrize(
    ("tag", "row", "ends"),
    [
        ("temp", {"cause": "connection"}, True),
        ("temp", {"cause": "silence"}, True),
        ("temp", {"cause": "connection", "filled": True}, False),
        ("temp", {"cause": "failing_tags"}, False),
        ("temp", {"cause": "connection", "device": ""}, True),
        ("temp", {"cause": "connection", "device": "lathe"}, False),
        ("lathe/temp", {"cause": "connection", "device": "lathe"}, True),
        ("lathe/temp", {"cause": "connection", "device": ""}, False),
    ],
)
def test_a_line_ends_where_the_report_has_an_interruption_of_its_tag(tmp_path, monkeypatch, tag, row, ends):
    offline = chart_with(tmp_path, monkeypatch, tag, [row | {"from": 13}])["offline"]
    assert offline == ([[T0 + 13, T0 + 17]] if ends else [])
