"""The JSON form of findings."""

import json
import re
from pathlib import Path

from gateway.common.problems.catalogue import PROBLEMS
from gateway.common.problems.findings import SEVERITIES
from gateway.manage.doctor.finding import Finding, Flow, Report, ranked
from tests.support.doctor_page import severities

ROOT = Path(__file__).parents[5]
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


def test_documentation_lists_every_finding_code_with_its_severity() -> None:
    found: dict[str, set[str]] = {}
    for path in (ROOT / "gateway" / "manage" / "doctor").glob("*.py"):
        for code, severity in re.findall(r'\bFinding\(\s*"(\w+)",\s*(\w+)', path.read_text()):
            assert severity in ("WARNING", "NOTE"), f"the error {code} must be a row of the catalogue"
            found.setdefault(code, set()).add(severity.lower())
    for problem in PROBLEMS.values():
        if problem.diagnosis:
            found.setdefault(problem.diagnosis.code or problem.code, set()).add(problem.diagnosis.severity)
    page = (ROOT / "docs/reference/doctor.md").read_text()
    listed = severities(page)
    assert listed.keys() == found.keys()
    assert {code: severity for code, severity in listed.items() if severity not in found[code]} == {}
