"""Findings about queues that do not move."""

import dataclasses

import pytest

from gateway.common.problems.catalogue import NOTHING_LOST
from gateway.common.settings.groups.collector import CollectorRule
from gateway.manage.doctor import progress
from gateway.manage.doctor.finding import finding_of
from tests.unit.gateway.manage.doctor.scene import HISTORIAN, codes, only, scene

UPLINK = {"name": "hq", "state": "waiting", "no_progress_s": 60, "last_error": "timed out"}


def test_uplink_without_progress_is_reported_after_a_minute():
    found = only(scene(uplinks=[UPLINK]))
    assert (found.what, found.why) == (
        "the broker hq is offline, so its messages wait on the gateway " + NOTHING_LOST,
        "timed out",
    )
    assert codes(scene(uplinks=[UPLINK | {"no_progress_s": 59}])) == []


@pytest.mark.parametrize(
    "cause", [{"blocked": "full"}, {"state": "stalled", "inflight": 1}, {"state": "stalled", "queue_messages": 1}]
)
def test_blocked_queue_is_one_finding(cause):
    assert codes(scene(uplinks=[UPLINK | cause])) == ["uplink_blocked"]


@pytest.mark.parametrize(
    ("user", "code", "where", "fix"),
    [("mes", "wrong_password", "collector", "its password"), ("plc", "not_admitted", "publisher", "its client id")],
)
def test_refused_login_has_its_side_and_its_remedy(user, code, where, fix):
    plant = scene(gateway={"collectors": (CollectorRule("mes", HISTORIAN, "other", ()),)})
    found = only(dataclasses.replace(plant, refused_logins=[{"user": user, "host": "h", "why": "any", "code": code}]))
    assert found.where == where and fix in found.setting


@pytest.mark.parametrize(
    ("part", "field", "code"),
    [("session", "stuck_ends", "collector_poisoned"), ("publisher", "rejections", "publisher_stuck")],
)
def test_third_connection_that_ends_alike_is_reported(part, field, code):
    assert [codes(scene(**{part: {field: count}})) for count in (2, 3)] == [[], [code]]


@pytest.mark.parametrize("state", ["waiting", "refused"])
def test_current_error_of_an_uplink_precedes_its_last(state):
    assert only(scene(uplinks=[UPLINK | {"state": state, "error": "no route"}])).why == "no route"


def test_a_refused_login_is_a_possible_loss_in_its_words_its_level_and_its_severity() -> None:
    finding = finding_of(progress._refused({"user": "plc", "host": "10.0.0.1", "why": "wrong password"}, False))
    assert (finding.severity, finding.found.problem.level) == ("warning", "attention")
    assert "may be lost" in finding.what
