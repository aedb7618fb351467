"""Findings about messages that lose their time."""

import dataclasses

import pytest

from gateway.common.settings.groups.collector import CollectorRule
from gateway.manage.doctor.arrival_time import check
from gateway.manage.doctor.finding import finding_of
from tests.unit.gateway.manage.doctor.scene import case, scene


def fixes(*stamped, **plant):
    return [
        found.setting
        for found in map(finding_of, check(case(dataclasses.replace(scene(**plant), timestamped=frozenset(stamped)))))
    ]


@pytest.mark.parametrize(
    "plant",
    [
        {"session": {"persistent": False}},
        {"route": {"topic": "spBv1.0/g/NDATA/n"}},
        {"collector": {"client_id": "collect-1"}},
        {"gateway": {"collectors": (CollectorRule("h", "hist*", "other", ()),)}},
    ],
)
def test_no_note_without_a_queue_of_undated_messages(plant):
    assert fixes("hist*", **plant) == []


@pytest.mark.parametrize("change", [{"connected": False}, {"times_trusted": True}, {"is_gateway": False}])
def test_only_a_connected_gateway_is_known_to_be_untrusted(change):
    line = {"is_gateway": True, "times_trusted": False, "version": "5.0", "user": "line4"}
    assert fixes("historian", publisher=line) == ["forebay uplink admit line4"]
    assert fixes("historian", publisher=line | change) == []


@pytest.mark.parametrize(("version", "fix"), [("3.1.1", "use MQTT 5"), ("5.0", "admit NAME")])
def test_gateway_needs_mqtt_5_and_a_user_to_be_trusted(version, fix):
    (found,) = fixes("historian", publisher={"is_gateway": True, "times_trusted": False, "version": version})
    assert fix in found
