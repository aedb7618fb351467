"""A box fails without dying. The other ends up serving, with an alarm and the whole backlog."""

from contextlib import contextmanager

import pytest

from gateway.common.status.pair import ACTIVE, STANDBY, UNPROTECTED
from tests.image.pair.progress import wait_until

pytestmark = pytest.mark.timeout(3600)


@contextmanager
def failing_box(plant, role, name):
    """Yield the box for the test to break, and then check the other."""
    victim = plant.active() if role == ACTIVE else plant.standby()
    survivor = plant.other(victim)
    plant.api.expect_no_alarm("pair_unprotected")
    plant.historian.cut_cable()
    with plant.device(f"{name}-{role}") as device:
        device.expect_service()
        yield victim
        wait_until("the sound box says unprotected", lambda: survivor.state() == UNPROTECTED)
        wait_until("only the sound box serves", lambda: plant.serving() == [survivor])
        plant.historian.connect_cable()
        device.expect_service()
    plant.api.expect_alarm("pair_unprotected")
    assert plant.api.call("GET", "/pair")["this"]["box"] == survivor.letter
    plant.historian.expect_acknowledged(device)


@pytest.mark.parametrize("role", [ACTIVE, STANDBY])
def test_5_disk_errors(plant, role):
    with failing_box(plant, role, "disk") as victim:
        victim.fail_disk()
    plant.heal()
    assert plant.standby() is victim


@pytest.mark.parametrize("role", [ACTIVE, STANDBY])
def test_5_frozen_box(plant, role):
    with failing_box(plant, role, "frozen") as victim:
        victim.freeze()
    plant.historian.cut_cable()
    with plant.device(f"thawed-{role}") as device:
        device.expect_service()
        victim.thaw()
        plant.expect_protected()
        device.expect_service()
    assert len(plant.serving()) == 1
    plant.historian.connect_cable()
    plant.historian.expect_acknowledged(device)


def test_5_hung_broker(plant):
    with failing_box(plant, ACTIVE, "hung") as victim:
        victim.run("systemctl kill --kill-whom=main --signal=STOP forebay.service")
    victim.power_off()  # a boot is shorter than the time for which it would stay out
    plant.heal()
    assert plant.standby() is victim
