"""Each node's answer to what it loses, and its next step."""

import pytest

from gateway.broker.services.nodes.facts import NodeFacts
from gateway.manage.commission.profiles import load
from gateway.manage.commission.protection import protection_of
from tests.unit.gateway.manage.commission.made_profiles import profile

BUILT_IN = list(load()[0].values())
SETTING = {"metric": "Node Control/QoS", "datatype": "Int32", "value": 1}
UNMEASURED = dict.fromkeys(("outage_s", "made", "lost", "dead_link_s", "dead_link_lost", "unnoticed_s"))


def rated(qos, verdict=None, measured=None, **known):
    counts = [5 * (qos == level) for level in (0, 1, 2)]
    facts = NodeFacts("plant/press", qos={"NDATA": counts}, **{"keep_alive_s": 60} | known)
    facts.measured = measured and UNMEASURED | {"historical": 0} | measured
    probes = [profile("plant-press", {"topic": ["plant/press"]}, "probe", verdict)] if verdict else []
    return protection_of([*BUILT_IN, *probes], facts)


def test_qos_metric_of_the_birth_is_offered_without_a_probe():
    found = rated(0, qos_setting=SETTING)
    assert found.answer.startswith("If its link fails, it may lose all data produced offline, plus data sent before")
    assert str(found.next_step) == "Upgrade it to QoS 1: forebay sparkplug upgrade plant/press"
    assert rated(0, qos_setting=SETTING, accepts_qos0=True).next_step.action == "probe"


def test_qos_1_alone_is_no_buffer():
    found = rated(1, resends=3)
    assert "may lose all data produced offline: it publishes at QoS 1, but no test" in found.answer
    assert found.next_step.action == "probe"


def test_measured_loss_outranks_the_profile_and_earlier_history():
    measured = {"outage_s": 21, "made": 104, "lost": 104, "historical": 7}
    found = rated(0, "qos0_lossy", measured, chosen_profile="nodered-sparkplug-plus", historical=7)
    assert "it loses all data produced offline (104 of 104 values in a test of 21 s)" in found.answer
    assert found.next_step.text.startswith("Turn on its own buffer. In the device node: Store Forward")
    assert "loses only" in rated(0, "qos0_lossy", measured, historical=8).answer  # the buffer was turned on


@pytest.mark.parametrize("verdict", ["qos0_lossy", "qos0_native_sf"])
def test_dead_link_that_went_unnoticed_replaces_the_keep_alive(verdict):
    answer = rated(0, verdict, {"unnoticed_s": 130}).answer
    assert "had not noticed a dead link after 130 s" in answer and "90 s" not in answer


def test_probed_buffer_leaves_nothing_to_do():
    found = rated(1, "qos1_persistent", {"outage_s": 20, "made": 100, "lost": 0})
    assert found.answer == "If its link fails, it loses only data that overflows the device's buffer."
    assert str(found.next_step) == "Nothing to do."


@pytest.mark.parametrize(
    ("habits", "name"),
    [
        ({"client_id": "mqtt_5f3a9c01", "controls": ["Node Control/Rebirth"]}, "nodered-sparkplug-plus"),
        ({"client_id": "auto-00ab-7", "will_qos": 0}, "matteosox-pysparkplug"),
        ({"client_id": "auto-00ab-7", "will_qos": 1}, None),  # as mqtt-spb-wrapper does
        ({"client_id": "press", "keep_alive_s": 5, "will_qos": 0}, "cirruslink-sparkplug-client"),
        ({"controls": ["Node Control/Rebirth", "Node Info/Transmission Version"]}, "cirruslink-mqtt-transmission"),
        ({"client_id": "auto-00ab-7", "controls": ["Node Control/Rebirth"], "will_qos": 1}, None),
    ],
)
def test_profile_is_suggested_by_characteristic_habits(habits, name):
    found = rated(0, **habits)
    assert (found.suggestion and found.suggestion.name, found.product) == (name, None)
    assert found.next_step.command == (
        f"forebay profile use plant/press {name}" if name else "forebay sparkplug probe plant/press"
    )
