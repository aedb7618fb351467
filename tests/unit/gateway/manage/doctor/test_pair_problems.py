"""When a pair raises alarms, and what doctor says."""

import pytest

from tests.support.appliance.pair_status import pair_status
from tests.unit.gateway.manage.doctor.problem_rig import ProblemRig


def stay(plant, state, checks):
    for percent in range(checks):
        plant.status["pair"] = pair_status(state, f"copying, {percent} %")
        plant.step()
    return [(notice["alarm"], notice["state"]) for notice in plant.notices]


async def test_a_few_seconds_raise_no_alarm(tmp_path):
    plant = ProblemRig(tmp_path)
    stay(plant, "unprotected", 2)
    assert stay(plant, "protected", 6) == []


async def test_one_alarm_lasts_through_new_reasons_and_a_split(tmp_path):
    plant = ProblemRig(tmp_path)
    assert stay(plant, "unprotected", 5) == [("pair_unprotected", "alarm")]
    assert stay(plant, "split", 5)[1:] == [("pair_split", "alarm")]
    assert stay(plant, "unprotected", 9)[2:] == [("pair_split", "recovered")]
    assert stay(plant, "protected", 1)[3:] == [("pair_unprotected", "recovered")]


@pytest.mark.parametrize("state", ["unprotected", "split"])
async def test_doctor_finds_the_state(tmp_path, state):
    plant = ProblemRig(tmp_path)
    plant.snapshot["pair"] = pair_status(state, "no room")
    assert [reason["text"] for reason in plant.step()["reasons"]] == [f"the pair is {state}: no room"]
