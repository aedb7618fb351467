"""``forebay source``."""

import pytest

from tests.unit.gateway.cli.scripted import Scripted, printed


@pytest.mark.parametrize(
    ("option", "values"), [("--time-zone UTC", {"time_zone": "UTC", "time_field": "oven"}), ("--no-values", {})]
)
def test_reading_options_are_added_to_those_of_the_same_source(option, values):
    rows = [{"name": name, "settings": {"values": {"time_zone": "CET", "time_field": name}}} for name in ("a", "oven")]
    declared = {"name": "oven", "declaration": "oven"}
    gateway = Scripted(
        {"sources.overview": {"sources": [declared]}, "sources.list": {"sources": rows}, "sources.set": {"file": "f"}}
    )
    gateway.run(f"source set oven {option}")
    assert gateway.sent("sources.set") == [{"name": "oven", "values": values}]


def test_declined_retirement_was_only_a_dry_run(monkeypatch):
    monkeypatch.setattr("gateway.manage.operations.source_changes.retired_parts", lambda _: [])
    gateway = Scripted({"source_changes.retire": {"name": "oven"}})
    assert gateway.run("source retire oven", "n\n").code == 1
    assert gateway.sent("source_changes.retire") == [{"name": "oven", "dry_run": True}]


def test_details_have_the_latest_gaps_and_what_is_not_collected():
    source = {
        "name": "oven",
        "kind": "device",
        "state": "ok",
        "login": "plc",
        "input": None,
        "working_hours": "always",
        "messages": 5,
        "last_seen": 1000,
        "clients": [{"client_id": "c", "connected": False}],
        "topics": ["a"],
        "uncollected": ["b"],
        "destinations": [],
        "certificate_expires": 2000,
        "refusals": [],
    }
    source["gaps"] = [{"from": 1000 * second, "to": 30_000, "cause": "expired"} for second in range(11)]
    lines = printed(Scripted({"sources.show": source}).run("source show oven"))
    assert lines[2:9] == [
        "login|plc",
        "messages|5 in 24 hours, the last: 00:00:01Z",
        "client|c offline",
        "topics|a",
        "not collected|b",
        "destinations|none",
        "certificate|valid until 00:00:02Z",
    ]
    assert lines[9].startswith("gap|00:00:01Z to 00:00:30Z")


DECLARED = {
    "name": "d",
    "topic": "o/#",
    "node": None,
    "silence_s": 300,
    "state": "ok",
    "messages": 8,
    "last_seen": None,
}


def test_list_joins_a_source_to_its_declaration_and_adds_the_refusals():
    source = DECLARED | {"name": "oven", "topics": ["o/#"], "declaration": "d", "rate": None}
    refusal = {"host": "h", "user": "u", "client_id": "c", "why": "banned", "count": 3, "last": 2000}
    gateway = Scripted(
        {"sources.list": {"sources": [DECLARED]}, "sources.overview": {"sources": [source], "refusals": [refusal]}}
    )
    assert printed(gateway.run("source list"))[1::2] == ["oven|o/#|5m|ok|-|8|never", "h|u|c|banned|3|00:00:02Z"]


def test_suggestions_are_commands_for_the_same_gateway():
    suggestions = [DECLARED, DECLARED | {"topic": None, "node": "g/n"}]
    gateway = Scripted({"sources.list": {"sources": [DECLARED], "suggestions": suggestions}})
    assert printed(gateway.run("source list --suggest"))[1:] == [
        "d|o/#|5m|ok|8|never",
        "Suggested:",
        "forebay --gateway line source add d --topic 'o/#' --silence 5m",
        "forebay --gateway line source add d --node g/n --silence 5m",
    ]


def test_rename_goes_from_the_first_name_to_the_second():
    gateway = Scripted({"source_changes.rename": {}})
    assert gateway.run("source rename a b").out == "a: renamed to b\n"
    assert gateway.sent("source_changes.rename") == [{"name": "a", "to": "b"}]
