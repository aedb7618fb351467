"""Each destination has one state, cause and next step."""

import pytest

from gateway.common.base.destinations import (
    COLLECTOR,
    OUTPUT,
    SPARKPLUG_HOST,
    UPLINK,
)
from gateway.common.problems import catalogue, states
from gateway.common.problems.problem import Found
from gateway.manage.delivery.destination_states import Destination, is_reader, state_of
from tests.unit.gateway.web.reports import session

DATABASE = Destination("db", OUTPUT, "PostgreSQL", "connected", [session("output:db")])
DOWN = catalogue.OUTPUT_FAILING.found("db", reason="Connection refused", fix="start it", command="").as_reason()


def reason(problem, subject, **fields):
    return Found(problem, subject, problem.name, "", fields).as_reason()


@pytest.mark.parametrize(
    ("found", "kind"),
    [
        (reason(catalogue.UPLINK_PAUSED, "db"), UPLINK),
        (reason(catalogue.GAP, "$sparkplug/uplink/db"), UPLINK),
        (reason(catalogue.COLLECTOR_OFFLINE, "db", about=SPARKPLUG_HOST), UPLINK),
        (reason(catalogue.OUTPUT_PAUSED, "db"), OUTPUT),
        (reason(catalogue.COLLECTOR_BEHIND, "output:db"), OUTPUT),
        (reason(catalogue.COLLECTOR_OFFLINE, "db"), COLLECTOR),
        (reason(catalogue.LOGIN_REFUSED, "db"), COLLECTOR),
        (reason(catalogue.DEAD_LETTERS, "$dead/$collector/db"), COLLECTOR),
    ],
)
def test_destinations_that_share_a_name_do_not_share_a_problem(found, kind):
    host = {"session": "$sparkplug/uplink/db", "primary_host": "db", "backlog": 0}
    uplink = Destination("db", UPLINK, "MQTT broker", "forwarding", host=host)
    collector = Destination("db", COLLECTOR, "Telegraf", "connected", [session("id")])
    assert [one.kind for one in (DATABASE, uplink, collector) if state_of(one, [found])["reasons"]] == [kind]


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
    assert {row.destination_state for row in catalogue.PROBLEMS.values()} == {"", *states.OF_DESTINATIONS}
    assert {row.source_state for row in catalogue.PROBLEMS.values()} == {"", *states.OF_SOURCES}


@pytest.mark.parametrize(("further", "reads"), [("spBv1.0/+/NCMD/#", False), ("orders/#", True)])
def test_line_is_no_destination_unless_it_takes_data(further, reads):
    assert is_reader({"subscriptions": [{"filter": "forebay/heartbeat/line"}, {"filter": further}]}) == reads
