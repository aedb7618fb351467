from types import SimpleNamespace

import pytest

from gateway.broker.report.traffic_summary import Seen
from gateway.common.problems.catalogue import LOGIN_REFUSED, SOURCE_UNCOLLECTED
from gateway.common.settings.groups.input import Inputs
from gateway.common.settings.groups.source import SourceRules
from gateway.common.settings.table import Settings
from gateway.common.status.sources import DEVICE, NODE
from gateway.manage.machines.source_directory import NO_FACTS, SENDING, Accounts, overview_of
from gateway.web.views import machine_page, overview, sources
from gateway.web.views.history import RecentFigures
from gateway.web.views.machines import machine_of
from gateway.web.views.rows import Row
from gateway.web.views.sources import row_of

NOW = 1_769_857_200_000


def plc(tags="name,address\na,40001", **keys):
    return Inputs().row({"name": "plc", "address": "modbus://plc", "tags": tags, **keys}, "input")


@pytest.mark.parametrize(("age_ms", "active"), [(1000, 1), (3_600_000, 0)])
def test_source_without_a_destination_is_active_while_it_sends(age_ms: int, active: int) -> None:
    settings = Settings(source=SourceRules().parse([{"name": "press", "topic": "line/press", "silence": "5m"}]))
    facts = NO_FACTS | {"alarms": [{"alarm": SOURCE_UNCOLLECTED.alarm, "subject": "press", "text": ""}]}
    found = overview_of(settings, facts, Accounts([], {}), {"line/press": Seen(last=NOW - age_ms)}, NOW)
    rows = [machine_of(source, NOW) for source in found["sources"]]
    assert [row.state for row in rows] == ["not collected"]
    assert overview.inflow(rows, RecentFigures())["sending"] == active


SOURCE = {"name": "press", "kind": DEVICE, "state": SENDING, "topics": ["a"], "rate": 20}
SOURCE |= {"level": "ok", "reasons": [], "label": "", "pause": None}
SOURCE |= {"last_seen": NOW, "clients": [], "login": "press", "has_account": True, "input": None, "declaration": None}


@pytest.mark.parametrize(
    ("age_ms", "text"), [(-5000, "just now"), (9999, "just now"), (10_000, "10 s ago"), (60_000, "1 min ago")]
)
def test_row_has_the_age_of_the_last_message_and_the_connected_clients(age_ms, text):
    clients = [{"client_id": f"c{n}", "host": f"10.0.0.{n}", "connected": n > 0} for n in range(4)]
    row = row_of(SOURCE | {"last_seen": NOW - age_ms, "clients": clients}, NOW)
    assert (row.figure, row.detail, row.key) == (text, "a, c1 from 10.0.0.1, and 2 more clients", "press")


def test_overview_keeps_a_silent_source_for_a_day_unless_it_was_added():
    node, tomorrow = SOURCE | {"kind": NODE}, NOW + 86_400_000
    assert sources.is_current(node, tomorrow - 1) and not sources.is_current(node, tomorrow)
    assert sources.is_current(SOURCE, tomorrow) and not sources.is_current(SOURCE | {"topics": []}, NOW)


def test_an_input_keeps_the_state_of_its_source():
    status = {"state": "connected", "topic": "a", "tags": 3, "cover": {"seconds": 120}, "failed_tags": 0, "error": None}
    row = sources.with_input(Row("kiln", "input", "own state", "bad"), plc(), status)
    assert (row.state, row.level) == ("own state", "bad") and ("the PLC keeps values for", "2 min") in row.facts


def test_page_puts_uncollected_topics_and_new_gaps_first_and_repeats_no_gap_as_an_interruption():
    source = SOURCE | {
        "topics": list("abcdefghi"),
        "uncollected": ["i"],
        "messages": 4,
        "refusals": [],
        "certificate_expires": NOW - 1,
    }
    gap = {"from": 1, "to": 2, "cause": "evicted", "messages": 3, "destination": "db"}
    details = {
        "destinations": [],
        "gaps": [gap, gap | {"from": 5, "messages": None}],
        "interruptions": [gap, gap | {"from": 9, "cause": "connection", "ongoing": False}],
    }
    page = machine_page.facts(source, row_of(source, NOW), details, NOW)
    assert [topic["filter"] for topic in page["topics"]] == list("iabcdefg")
    assert [event.text.partition(":")[0] for event in machine_page.events(details)] == [
        "Possible gap for db",
        "Gap of 3 messages for db",
        "The source's connection was lost",
    ]
    assert dict(page["facts"])["certificate"].startswith("expired on")


def test_page_of_a_refused_device_without_an_account():
    refusal = {
        "user": "press",
        "client_id": "",
        "host": "10.0.0.7",
        "why": "unknown user",
        "count": 3,
        "last": NOW - 20_000,
    }
    source = SOURCE | {
        "state": "refused",
        "level": "attention",
        "reasons": [LOGIN_REFUSED.found("press", host="10.0.0.7", effect="", cause="unknown user", fix="").as_reason()],
        "has_account": False,
        "refusals": [refusal],
        "uncollected": [],
        "messages": 0,
        "certificate_expires": NOW + 1,
        "clients": [{"client_id": "c", "connected": False}],
    }
    row = row_of(source, NOW)
    page = machine_page.facts(source, row, {"destinations": ["db", "cloud"], "gaps": [], "interruptions": []}, NOW)
    assert (row.level, row.error.endswith(": unknown user"), row.key) == ("warn", True, "")
    assert page["refusals"] == [("Unknown user", "user press, from 10.0.0.7: 3 times, last 20 s ago")]
    assert page["clients"] == [("c", "offline")]
    assert dict(page["facts"])["certificate"].startswith("expires on")


def test_input_without_a_status_is_not_running():
    row = sources.with_input(row_of(SOURCE, NOW), SimpleNamespace(address="plc"), None)
    assert (row.state, row.level, row.detail) == ("not running", "warn", "plc")


@pytest.mark.parametrize(
    ("cell", "keys", "text"),
    [
        ("", {}, ""),
        ("", {"deadband": 0.5}, "0.5 for all tags"),
        ("2", {}, "Heat: 2 °C"),
        ("2", {"deadband": 0.5}, "0.5 for all tags except Heat: 2 °C"),
    ],
)
def test_the_page_says_where_a_deadband_applies(cell, keys, text):
    tags = f"name,address,unit,deadband\nHeat,40001,°C,{cell}\nCount,40002,,"
    assert sources.deadband_text(plc(tags, **keys)) == text
