"""The doctor's report as a page."""

from typing import Any

import pytest

from gateway.common.problems import catalogue
from gateway.manage.doctor.finding import Finding, Flow, Report, finding_of
from gateway.web.views.flows import ALIKE_MAX, LOSSES, ONLY_WHILE, flows

FINDING = {
    "code": "clean_session",
    "severity": "error",
    "what": "its session is clean",
    "why": "what comes while it is away is lost",
    "setting": "cleansession = false",
    "where": "collector",
    "machine": "historian at 10.0.0.7",
    "publisher": "",
    "topic": "",
    "collector": "historian",
    "loses": ["collector_away"],
    "only_while": "",
}
FLOW = {
    "publisher": "plc",
    "topics": ["a", "b"],
    "topic_count": 5,
    "collector": "historian",
    "publish_qos": [0, 1],
    "subscription_qos": 1,
    "qos": 0,
    "buffered": "no",
    "because": "its session is clean",
    "loses": [],
    "findings": [],
}


def report(*findings: dict[str, Any], flow: bool = True) -> Report:
    return Report(28_800, [Flow(**FLOW)] if flow else [], [Finding(**one) for one in findings])


@pytest.mark.parametrize(
    ("given", "headline"),
    [
        (report(flow=False), "No source sends to a destination yet"),
        (report(), "The queues cover an outage of 8 h"),
        (report(FINDING | {"severity": "warning"}), "The queues cover an outage of 8 h, with some risks"),
        (report(FINDING), "An outage of 8 h would lose data"),
    ],
)
def test_headline_summarizes_the_doctor_report(given: Report, headline: str) -> None:
    assert flows(given)["headline"] == headline


def test_change_says_when_values_are_lost_and_what_to_set_on_which_machine() -> None:
    (change,) = flows(report(FINDING))["changes"]
    assert (change["level"], change["lost"]) == ("bad", "while the destination is offline")
    assert (change["step"], change["machine"]) == ("cleansession = false", "historian at 10.0.0.7")


def test_the_limit_of_an_uplink_leads_to_its_form() -> None:
    found = catalogue.RETENTION_BYTES.found(
        "$uplink/wan", label="uplink wan", limit="64 KiB", lasts="9 s", wanted="40MiB", place="a row"
    )
    (change,) = flows(Report(28_800, [], [finding_of(found)]))["changes"]
    assert change["what"] == "the queue of uplink wan is limited to 64 KiB"
    assert change["step"] == "Raise the size limit of its queue to 40MiB."
    assert change["link"].href == "/uplinks/edit?name=wan"


def test_each_destination_has_one_answer_which_its_worst_source_decides() -> None:
    safe = Flow(**FLOW | {"publisher": "oven", "buffered": "yes"})
    (row,) = flows(Report(28_800, [safe, Flow(**FLOW)]))["destinations"]
    assert (row["outcome"], row["at_risk"], row["because"]) == ("loses data", 1, "its session is clean")
    assert row["sources"][0]["topics"] == "a and 4 more"


def test_alike_findings_and_flows_are_counted_and_can_be_found() -> None:
    last = Flow(**FLOW | {"publisher": "Kiln"}), Finding(**FINDING | {"publisher": "Kiln", "what": "Kiln"})
    given = Report(28_800, [*[Flow(**FLOW)] * 50, last[0]], [*[Finding(**FINDING)] * 50, last[1]], 20)
    found = flows(given)
    assert (found["changes"][0]["other_count"], found["destinations"][0]["more"]) == (50, 51 - ALIKE_MAX)
    found = flows(given, "kiln")
    assert (found["changes"][0]["what"], found["destinations"][0]["sources"][0]["name"]) == ("Kiln", "Kiln")


def test_sources_that_are_safe_with_a_limit_are_at_risk_and_count_once():
    limited = Flow(**FLOW | {"buffered": ONLY_WHILE})
    (row,) = flows(Report(28_800, [Flow(**FLOW | {"buffered": "yes"}), limited, limited]))["destinations"]
    assert (row["level"], row["at_risk"]) == ("warn", 1)


def test_error_is_not_hidden_among_milder_findings_of_its_kind():
    found = flows(report(FINDING | {"severity": "note"}, FINDING, FINDING | {"severity": "warning"}))
    assert (found["level"], [one["level"] for one in found["changes"]], len(found["notes"])) == (
        "bad",
        ["bad", "warn"],
        1,
    )


def test_several_losses_are_joined_and_a_setting_keeps_its_case() -> None:
    (change,) = flows(report(FINDING | {"loses": list(LOSSES)[-2:], "why": "store.sync is off"}))["changes"]
    assert (change["lost"], change["why"]) == (
        "in a power cut, or until a broken link is noticed",
        "store.sync is off.",
    )


def test_the_limit_of_a_collector_does_not_lead_to_an_uplink() -> None:
    found = catalogue.RETENTION_BYTES.found(
        "db", label="db", limit="64 KiB", lasts="9 s", wanted="40MiB", place="a row"
    )
    (change,) = flows(Report(28_800, [], [finding_of(found)]), is_admin=True)["changes"]
    assert "uplink" not in str(change["link"])
