"""A broker that does not answer MQTT 5 gets MQTT 3.1.1, and a network fault changes no version for good."""

import random

import pytest

from gateway.broker.services.uplink import fallbacks, state_machine, supervisor, version_probe
from gateway.common.settings.groups.uplink import parsed
from tests.support.uplink.mock_remote import FakeRemote
from tests.unit.gateway.broker.services.uplink.uplink_gateway import gateway, tried

pytestmark = pytest.mark.slow


def view(here):
    return here.supervisor.view(here.now())


@pytest.mark.parametrize("habit", ["ignores", "closes"])
async def test_uplink_and_its_test_fall_back(habit):
    async with FakeRemote() as remote, gateway() as here:
        remote.at_mqtt_5 = habit
        here.begin([f"mqtt://127.0.0.1:{remote.port}"], connack_timeout=1)
        assert (await tried(remote, connack_timeout=1))[2:4] == ["version", "CONNECT"]
        await here.is_in(state_machine.FORWARDING)
        assert view(here)["mqtt_version"] == "3.1.1"


async def test_version_that_was_set_is_named_as_the_cause():
    async with FakeRemote() as remote, gateway() as here:
        remote.at_mqtt_5 = "closes"
        assert (await tried(remote, version="5"))[-1].endswith("forebay uplink set u --set version=3.1.1")
        here.begin([f"mqtt://127.0.0.1:{remote.port}"], version="5")
        await here.until(lambda: view(here)["error_code"] == "other_version", "the cause")


async def test_uplink_returns_to_mqtt_5_and_then_keeps_it(monkeypatch):
    monkeypatch.setattr(fallbacks, "RETRY_MS", 100)
    monkeypatch.setattr(fallbacks, "FIRST_RECHECK_MS", 100)
    monkeypatch.setattr(supervisor, "LOOK_MS", 100)
    async with FakeRemote() as remote, gateway() as here:
        remote.at_mqtt_5 = "closes"
        here.begin([f"mqtt://127.0.0.1:{remote.port}"])
        await here.is_in(state_machine.FORWARDING)
        remote.at_mqtt_5 = "answers"
        await here.until(lambda: view(here)["mqtt_version"] == "5", "the return")
        remote.at_mqtt_5, remote.connects = "closes", []
        remote.cut()
        await here.until(lambda: len(remote.connects) >= 3, "further attempts")
        assert {connect.version for connect in remote.connects} == {5}


async def test_link_that_cuts_half_of_the_connections_causes_no_fallback(monkeypatch):
    chance = random.Random(0)

    async def answers(row, remote, version):
        return chance.random() < 0.5

    monkeypatch.setattr(version_probe, "answers", answers)
    row = parsed({"name": "u", "addresses": ["mqtt://127.0.0.1"], "rules": [{"direction": "out", "filter": "#"}]}, "")
    assert row.may_fall_back
    assert sum([await version_probe.must_fall_back(row, None) for _ in range(200)]) == 0


async def test_fallback_is_checked_again_before_the_hour(monkeypatch):
    monkeypatch.setattr(fallbacks, "FIRST_RECHECK_MS", 100)
    async with FakeRemote() as remote, gateway() as here:
        remote.at_mqtt_5 = "closes"
        here.begin([f"mqtt://127.0.0.1:{remote.port}"])
        await here.is_in(state_machine.FORWARDING)
        remote.at_mqtt_5 = "answers"
        later = here.now() + 100
        await here.until(lambda: here.now() > later, "the end of the first period")
        remote.cut()
        await here.until(lambda: view(here)["mqtt_version"] == "5", "the return")
