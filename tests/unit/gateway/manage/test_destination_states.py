"""Each destination has one state, cause and next step."""

import pytest

from gateway.common.problems import catalogue, states
from gateway.manage.destination_states import COLLECTOR, OUTPUT, UPLINK, Destination, state_of
from tests.unit.gateway.web.reports import session

DATABASE = Destination("db", OUTPUT, "PostgreSQL", "connected", [session("output:db")])
DOWN = catalogue.OUTPUT_FAILING.found("db", reason="Connection refused", fix="start it", command="").as_reason()


def reason(problem, subject):
    return {**DOWN, "problem": problem.name, "level": problem.level, "subject": subject, "text": problem.name}


def test_without_a_problem_the_state_is_the_activity():
    found = state_of(DATABASE, [reason(catalogue.OUTPUT_FAILING, "other"), reason(catalogue.INPUT_OFFLINE, "db")])
    assert (found["state"], found["level"], found["cause"], found["next_step"]) == ("connected", "ok", None, None)


def test_a_present_fault_gives_the_state_and_an_old_gap_the_level():
    found = state_of(DATABASE, [reason(catalogue.GAP, "output:db"), DOWN])
    assert (found["state"], found["level"], len(found["reasons"])) == ("failing", "failing", 2)
    assert found["cause"].endswith("Connection refused") and found["next_step"].startswith("start it")


@pytest.mark.parametrize(
    ("destination", "subject"),
    [
        (DATABASE, "$dead/$collector/output:db"),
        (Destination("db", COLLECTOR, "Telegraf", "connected", [session("id")]), "$dead/$collector/db"),
        (Destination("db", UPLINK, "MQTT broker", "forwarding"), "$dead/db"),
    ],
)
def test_refused_messages_belong_to_their_destination(destination, subject):
    assert state_of(destination, [reason(catalogue.DEAD_LETTERS, subject)])["state"] == "refuses values"


@pytest.mark.parametrize(("activity", "state"), [("connected", "at risk"), ("offline", "offline")])
def test_a_problem_that_only_an_outage_would_show_is_a_risk(activity, state):
    destination = Destination("db", COLLECTOR, "Telegraf", activity, [session("id")])
    assert state_of(destination, [reason(catalogue.SUBSCRIPTION_QOS0, "id")])["state"] == state


def test_the_states_are_those_of_known_problems():
    assert states.OF_DESTINATIONS.keys() <= catalogue.PROBLEMS.keys()
    assert states.OF_SOURCES.keys() <= {problem.alarm for problem in catalogue.PROBLEMS.values()}
