"""The health verdict follows from the problems of the broker, of doctor and of the report."""

import json

from gateway.broker.net.control_path import LINE_BYTES_MAX
from gateway.broker.report.state import Destination
from gateway.common.problems import catalogue
from gateway.manage.doctor import gaps
from gateway.manage.doctor.finding import Finding, finding_of
from gateway.manage.doctor.health import for_alarms, judge, problems_of


def silent(name):
    return catalogue.SOURCE_SILENT.found(name, silence="1 min", since="noon")


def gap(messages, destination="historian"):
    return {
        "source": "#",
        "destination": destination,
        "to": 86_460_000,
        "from": 86_400_000,
        "cause": "evicted",
        "messages": messages,
    }


def test_warnings_and_the_alarms_of_closed_losses_leave_it_ok():
    losses = [catalogue.MESSAGES_DROPPED.found(dropped=1, period=""), catalogue.SUBSCRIBER_LOSES_QOS0.found(names="a")]
    warning = Finding("a", "warning", "what", "why", "the fix", "collector", "historian")
    assert judge(losses, list(problems_of([warning]))) == {"verdict": "ok", "reasons": []}


def test_reasons_are_listed_worst_first():
    errors = [catalogue.COLLECTOR_CLEAN_START.found("h"), catalogue.COLLECTOR_MISSING.found("h", client_id="h-1")]
    surveyed = list(problems_of(finding_of(found.at("historian")) for found in errors))
    surveyed += gaps.check([gap(None, "mes"), gap(3), gap(4)], [], True)
    found = judge([silent("x"), catalogue.RESTART_PENDING.found(settings="listen")], surveyed)
    assert found["verdict"] == "failing"
    assert [(reason["level"], reason["code"]) for reason in found["reasons"]] == [
        ("failing", "collector_missing"),
        ("failing", "gap"),
        ("attention", "collector_clean_start"),
        ("attention", "gap"),
        ("attention", "source_silent"),
        ("attention", "restart_pending"),
    ]
    assert found["reasons"][0]["next_step"] == "connect it as h-1 (on historian)"
    assert found["reasons"][0]["fields"] == {"client_id": "h-1"}
    assert found["reasons"][1]["text"].startswith("7 messages are missing for historian since 1970-01-02")


def test_one_cause_is_one_reason_and_many_alike_are_counted():
    disk = catalogue.STORE_FAILS.found(cause="I/O error")
    reasons = judge([disk, *(silent(str(number)) for number in range(3000))], [disk])["reasons"]
    assert [reason["code"] for reason in reasons] == ["store_fails", *["source_silent"] * 3]
    assert reasons[-1]["text"].endswith("and 2997 more like this")


def test_the_next_step_fits_the_gap_and_the_text_has_the_declared_name():
    known = [Destination(1, "laptop", 0), Destination(2, "hist-7", 0, user="historian", declared=True, collector=True)]
    missing = [gap(3, "hist-7"), gap(3, "laptop"), gap(None, "$uplink/hq")]
    collector, laptop, uplink = gaps.check(missing, known, log_is_kept=True)
    assert "for historian since" in collector.text and "for broker hq since" in uplink.text
    assert "forebay resend --since 1970-01-02T00:00:00.000Z --until 1970-01-02T00:01:00.000Z hist-7" in collector.step
    assert "sessions ignore laptop" in laptop.step and "resend" not in uplink.step
    assert "resend" not in next(gaps.check(missing, known, log_is_kept=False)).step


def test_many_cases_of_a_problem_share_an_alarm_and_fit_into_one_request():
    rows = for_alarms(catalogue.COLLECTOR_CLEAN_START.found(f"c{number:04}") for number in range(1000))
    assert [row["subject"] for row in rows] == [*(f"c{number:04}" for number in range(10)), ""]
    assert rows[-1]["text"].endswith("and 989 more like this")
    surveyed = [problem for problem in catalogue.PROBLEMS.values() if problem.surveyed]
    long = silent("ü" * 5000)
    rows = for_alarms(long._replace(problem=problem) for problem in surveyed for _ in range(20))
    assert len(json.dumps(rows)) < LINE_BYTES_MAX
    assert {row["problem"] for row in rows} == {problem.name for problem in surveyed}


def test_failing_gap_is_not_hidden_among_uncertain_ones():
    missing = [*(gap(None, name) for name in "abc"), gap(1)]
    found = judge([], list(gaps.check(missing, [], False)))
    assert found["verdict"] == "failing" and "more like this" not in str(found)


def test_alarm_never_has_half_a_command_nor_a_problem_that_the_broker_watches():
    (row,) = for_alarms([silent("a"), catalogue.SESSION_USER_REMOVED.found("x" * 500, user="ann")])
    assert row["next_step"] == "forebay status"


def test_nothing_is_counted_as_more_while_all_cases_are_shown():
    assert "more like this" not in str(judge(map(silent, "abc"), []))
    assert "more like this" not in str(for_alarms(map(catalogue.COLLECTOR_CLEAN_START.found, "abcdefghijk")))


def test_a_gap_says_that_it_has_ended_only_if_its_cause_is_a_single_event():
    (ended,) = gaps.check([gap(3) | {"cause": "discarded", "to": 10**8}], [], False)
    assert " from 1970-01-02" in ended.text
    assert ended.text.endswith("This loss has ended. There is no history, so no resend can bring the messages back")
    (open_ended,) = gaps.check([gap(3) | {"cause": "discarded"}, gap(3) | {"cause": "evicted"}], [], True)
    assert " since 1970-01-02" in open_ended.text and "has ended" not in open_ended.text
