"""The active box and its disk are destroyed while they hold a backlog."""

import os
import random
import time

import pytest

from gateway.common.status.pair import UNPROTECTED
from tests.image.pair.progress import say, wait_until

pytestmark = pytest.mark.timeout(3600)
SEED = os.environ.get("FOREBAY_SEED", "0")


@pytest.mark.parametrize("moment", range(8))
def test_1_survivor_delivers_everything_acknowledged(plant, moment):
    delay_s = random.Random(f"{SEED}/{moment}").uniform(0, 20)
    victim, survivor = plant.active(), plant.standby()
    plant.historian.cut_cable()
    with plant.device(f"destruction-{moment}") as device:
        device.expect_service()
        time.sleep(delay_s)
        spare = plant.replace(victim)
        say(f"destroyed after {delay_s:.2f} s (seed {SEED}), with a backlog of {len(device.acknowledged)}")
        assert not plant.historian.counts(device)
        spare.detach()  # it boots meanwhile, but cannot help
        spare.power_on()
        plant.historian.connect_cable()
        device.expect_service()
    assert survivor.serves()
    wait_until("the survivor says unprotected", lambda: survivor.state() == UNPROTECTED)
    plant.historian.expect_acknowledged(device)
    spare.attach()
    plant.historian.expect_losses_in_gaps(plant.api, device)
    plant.expect_protected()
    assert plant.active() is survivor
