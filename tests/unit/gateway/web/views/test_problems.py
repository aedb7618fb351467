"""The headline and the problem lines of the Overview."""

from urllib.parse import parse_qs, urlsplit

import pytest

from gateway.common.problems import catalogue
from gateway.manage.wording.problem_lines import problem_lines
from gateway.web.views import advice, problems
from gateway.web.views.machine_table import selected
from gateway.web.views.rows import Row
from tests.unit.gateway.web.views.plants import NOW, machines, source

WORKING = Row("historian", "", "connected", "good", is_sending=True)
FAILING = Row("plantdb", "", "failing", "warn", queued=9)


def reason(name, **fields):
    problem = catalogue.PROBLEMS[name]
    texts = {"text": "text", "next_step": "", "subject": ""}
    return {"level": problem.level, "code": problem.code, "problem": name, "fields": fields, **texts}


def test_an_outage_and_a_silent_line_leave_the_received_data_safe():
    plant = machines(source("a", state="silent"), source("b", state="silent"), source("c"))
    found = problems.headline([reason("output_failing"), reason("source_silent")], [FAILING, WORKING], plant)
    assert found == (problems.SAFE, "good", "Values for plantdb wait in the queue. Nothing arrives from 2 machines.")


@pytest.mark.parametrize(
    ("reasons", "text"),
    [
        ([reason("uplink_rejected")], problems.SAFE),
        ([reason("uplink_rejected"), reason("store_full")], problems.AT_RISK),
        ([reason("output_failing"), reason("store_buffer_filling")], problems.NEARLY_FULL),
        ([reason("gap", has_ended=False)], problems.MISSING),
        ([reason("gap", has_ended=True)], advice.PAST_LOSS),
        ([reason("gap", has_ended=True), reason("store_fails")], problems.MISSING),
        ([reason("gap_uncertain", has_ended=True)], problems.MAY_BE_MISSING),
        ([reason("dead_letters")], problems.ATTENTION),
    ],
)
def test_the_headline_says_what_happens_to_the_data(reasons, text):
    assert problems.headline(reasons, [FAILING], []).text == text


def test_a_recent_loss_says_whether_anything_shows_that_it_goes_on():
    gap = reason("gap", has_ended=False, end="2026-01-31T09:20:00.000Z")
    details = problems.headline([gap], [WORKING], []).details
    assert "The last missing data is from" in details and "no sign of further loss" in details
    assert "may go on" in problems.headline([gap, reason("store_full")], [WORKING], []).details
    assert "may go on" in problems.headline([gap, reason("output_failing")], [FAILING], []).details


def test_safe_is_never_said_with_a_problem_that_can_lose_or_spoil_data_or_without_a_destination():
    spoiling = {"values_uncertain", "payload_lost", "misdated", "dead_letters", "topic_uncollected", "survey_fails"}
    for name, problem in catalogue.PROBLEMS.items():
        loses = (problem.diagnosis and problem.diagnosis.loses) or problem.code in ("gap", "buffer_filling")
        if loses or name in spoiling or (problem.level == "failing" and not problem.only_delays):
            assert problems.headline([reason(name)], [WORKING], []).level != "good", name
    assert problems.headline([], [], []).level == "warn"
    assert problems._HARMLESS <= catalogue.PROBLEMS.keys()


def test_a_silent_group_is_one_line_whose_buttons_show_and_pause_it():
    sources = [*(source(name, "Line & 2", "silent") for name in "abc"), source("d", "Hall")]
    (line,) = problem_lines([], sources)
    shown = problems.problem_of(line, True, NOW)
    assert (shown["subject"], shown["fault"], shown["lasted"]) == ("Line & 2", "is silent: all 3 machines", "38 min")
    assert shown["href"] == "/sources?group=Line+%26+2" and shown["step"].startswith("Check what these machines share")
    [selection] = parse_qs(urlsplit(shown["pause"]).query)["selection"]
    assert [one.name for one in selected(machines(*sources), selection)] == list("abc")
    assert problems.problem_of(line, False, NOW)["pause"] == ""


def test_a_machine_has_its_label_in_the_line():
    press = source("m7", state="silent", label="Press \\1")
    (line,) = problem_lines([], [press])
    shown = problems.problem_of(line, True, NOW)
    assert (shown["subject"], shown["href"]) == ("Press \\1", "/source?name=m7")
    assert problems.own_problem(press["reasons"][0], True, "/source?")["href"] == "", "no link to the same page"


def test_a_gap_is_a_short_line_with_its_cause_folded_away():
    fields = {"since": " since noon", "why": "evicted", "causes": "evicted", "outlook": "", "kind": "k"}
    fields |= {"start": "2026-01-31T09:00:00.000Z", "end": "2026-01-31T09:20:00.000Z"}
    gap = catalogue.GAP.found("db", amount="12345 messages are", count=12345, whose=" for database db", **fields)
    shown = problems.problem_of(problem_lines([gap.as_reason()], [])[0], True, NOW)
    assert (shown["subject"], shown["fault"]) == ("12,345 messages are missing", "for database db")
    assert "evicted" in shown["text"] and shown["lasted"] == "20 min"
