"""Every row of the catalogue is provoked, and keeps the three rules."""

import re
import string
from pathlib import Path

import pytest

from gateway.broker.services.nodes.birthless import RETURN_MS
from gateway.cli.monitor import problem_reference
from gateway.common.problems.catalogue import PROBLEMS
from gateway.common.settings.table import TABLE
from gateway.manage.wording.problem_lines import problem_lines
from gateway.web.views import problems
from tests.unit.gateway.manage.doctor.printed_commands import assert_works
from tests.unit.gateway.manage.doctor.problem_cases import (
    CASES,
    STEPS_MAX,
    await_alarm,
    commands_of,
    delay_ms_of,
    notices_of,
)
from tests.unit.gateway.manage.doctor.problem_rig import ProblemRig

ROOT = Path(__file__).parents[5]


@pytest.fixture
async def plant(tmp_path):
    return ProblemRig(tmp_path)


def test_every_row_has_a_case():
    assert CASES.keys() == PROBLEMS.keys()


@pytest.mark.slow
@pytest.mark.parametrize("name", PROBLEMS)
async def test_row_keeps_the_three_rules(name, plant):
    problem = PROBLEMS[name]

    def notices(state):
        return notices_of(plant, problem, state)

    assert plant.step() == {"verdict": "ok", "reasons": []}
    cure = CASES[name](plant) or plant.repair
    began = plant.b.now

    # Rule 1: an alarm and one notice follow after the delay.
    health, found = await_alarm(plant, problem)
    (notice,) = notices("alarm")
    assert plant.b.now - began >= delay_ms_of(problem)
    assert notice["level"] == problem.level and notice["next_step"]
    reasons = [reason for reason in health["reasons"] if reason["problem"] == name]
    assert [reason["level"] for reason in reasons] == ([] if problem.level == "ok" else [problem.level])

    # Rule 3: the step works as typed, here and from afar, and the web UI has a link in place of a command.
    for command in commands_of(found):  # tests/system/management/test_problem_steps.py also runs each
        assert_works(command)
    for shown in (problems.problem_of(line, True, 0) for reason in reasons for line in problem_lines([reason], [])):
        assert shown["href"] and "forebay " not in shown["step"]
        assert shown["href"].partition("#set.")[2] in ("", *TABLE)

    # Rule 2: it ends with its cause.
    cure()
    if name == "node_without_birth":  # after the gateway's start, a node has this long to return
        plant.step(RETURN_MS)
    for _ in range(STEPS_MAX):
        health = plant.step(max(5000, 100 * problem.quiet_s))
        if notices("recovered"):
            break
    assert (len(notices("alarm")), len(notices("recovered"))) == (1, 1)
    assert name not in [reason["problem"] for reason in health["reasons"]]


@pytest.mark.parametrize("command", ["forebay restore", "forebay sessions", "forebay queue peek a b", "forebay init"])
def test_a_step_that_would_not_work_is_noticed(command):
    with pytest.raises(AssertionError):
        assert_works(command)


def test_texts_that_are_filled_in_later_use_only_what_is_known_then():
    def names(template):
        return {name for _, name, _, _ in string.Formatter().parse(template) if name}

    for problem in PROBLEMS.values():
        assert names(problem.recovery) <= {"subject"}
        assert names(problem.alarm_message) <= {"subject", "lasted", *names(problem.message)}


def test_each_entry_of_the_reference_can_be_followed_without_the_message():
    for problem in PROBLEMS.values():
        outside_commands = re.sub(r"`forebay [^`]*`", "", problem.general_step or problem.step)
        assert problem.begins, f"{problem.name} needs begins"
        assert "{" not in outside_commands, f"{problem.name} needs a general_step"


def test_the_reference_is_up_to_date():
    assert (ROOT / "docs/reference/problems.md").read_text() == problem_reference.page(), "run make docs"


@pytest.mark.parametrize("is_closed", [False, True])
async def test_a_known_gap_raises_its_alarm_although_no_further_survey_answers(plant, is_closed):
    CASES["gap"](plant)
    plant.step()
    plant.is_surveyed = False
    if is_closed:
        plant.recorder.on_operator_change()
    plant.step(60_000)
    assert plant.notices == []
    plant.step(60_000)
    assert [notice["alarm"] for notice in plant.notices] == ([] if is_closed else ["gap"])
