"""The JSON form of findings."""

import json

from gateway.common.problems import catalogue
from gateway.common.problems.findings import SEVERITIES
from gateway.manage.doctor.finding import Finding, Flow, Report, finding_of, ranked

LOSSES = (
    "always",
    "collector_away",
    "collector_away_too_long",
    "gateway_down",
    "gateway_killed",
    "power_cut",
    "dead_link",
)
FINDING = Finding("c", "warning", "what", "why", "a = 1", "gateway", "this gateway", loses=("power_cut",))


def test_report_field_names_are_stable() -> None:
    flow = Flow("p", ("t",), 1, "c", (1,), 1, 1, "yes", "all is right")
    told = json.loads(json.dumps(Report(60, [flow], [FINDING]).as_dict()))
    assert told.keys() == {
        "outage_s",
        "flows",
        "findings",
        "flows_left_out",
        "topics_left_out",
        "topics_seen",
        "counts",
    }
    assert told["flows"][0].keys() == {
        "publisher",
        "topics",
        "topic_count",
        "collector",
        "publish_qos",
        "subscription_qos",
        "qos",
        "buffered",
        "because",
        "loses",
        "findings",
    }
    assert told["findings"][0].keys() == {
        "code",
        "severity",
        "what",
        "why",
        "setting",
        "where",
        "machine",
        "publisher",
        "topic",
        "collector",
        "loses",
        "only_while",
    }
    assert told["counts"] == {"error": 0, "warning": 1, "note": 0}


def test_ranked_sorts_by_severity_and_removes_duplicates() -> None:
    note = Finding("n", "note", "", "", "", "gateway", "")
    bad = Finding("e", "error", "", "", "", "gateway", "")
    assert ranked([note, FINDING, bad, note]) == [bad, FINDING, note]
    assert set(FINDING.loses) <= set(LOSSES)
    assert SEVERITIES[0] == "error"


def test_a_report_reaches_a_command_whole() -> None:
    found = catalogue.PUBLISHER_CLEAN_SESSION.found("plc", fix="x").at("plc at 10.0.0.1", publisher="plc")
    report = Report(60, [Flow("p", ("t",), 1, "c", (1,), 1, 1, "yes", "")], [finding_of(found)], 1, 2, 3, {"c": "db"})
    assert Report.from_dict(json.loads(json.dumps(report.as_dict(for_text=True)))) == report
    assert Report.from_dict(report.as_dict()).as_dict() == report.as_dict()
