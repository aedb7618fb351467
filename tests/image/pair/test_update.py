"""One command updates both boxes, the standby first."""

import json
import re
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.image.bundles import ABOUT
from tests.image.pair.bundles import BROKER_FAILS, make_bundle
from tests.image.pair.progress import BOOT_S, say, wait_until

pytestmark = pytest.mark.timeout(3600)


def confirmed_version(box):
    """Return None while the box boots or is on trial."""
    done = box.attempt(f"systemctl -q is-active forebay-confirm.service && cat /{ABOUT}")
    return json.loads(done.stdout)["version"] if done.returncode == 0 else None


def test_7_failed_update_rolls_back_with_a_readable_store(plant, built, tmp_path):
    active, standby = plant.active(), plant.standby()
    version = wait_until("the version is confirmed", lambda: confirmed_version(active))
    broker_run = active.broker_run()
    bundle = make_bundle(tmp_path, built, "98.0.0", BROKER_FAILS)
    plant.historian.cut_cable()
    with plant.device("failed-update") as device:
        device.expect_service()
        failed = plant.cli(f"update install {bundle} --reboot")
    bundle.unlink()
    say(failed.stderr)
    assert failed.returncode != 0 and re.search("roll|trial", failed.stderr), failed
    wait_until("the standby has its old version", lambda: confirmed_version(standby) == version, BOOT_S, 5)
    plant.expect_protected()
    assert active.broker_run() == broker_run
    update = plant.api.call("GET", "/update")
    assert update["boots_next"] == update["slot"]
    switched = plant.cli("pair switch")
    assert switched.returncode == 0, switched
    wait_until("the box that rolled back serves", lambda: plant.serving() == [standby])
    plant.historian.connect_cable()
    plant.historian.expect_acknowledged(device)
    assert plant.api.call("GET", "/update")["ended"][-1]["outcome"] != "confirmed"
    plant.expect_protected()


def test_7_update_costs_one_switch(plant, built, tmp_path):
    def is_updated():
        if command.done():
            assert command.result().returncode == 0, command.result()
        for box in plant.serving():
            if run := box.broker_run():
                broker_runs[run] = box.name
        return command.done() and all(confirmed_version(box) == "99.0.0" for box in plant.boxes.values())

    active, standby = plant.active(), plant.standby()
    broker_runs, console_before = {}, len(active.machine.said())
    bundle = make_bundle(tmp_path, built, "99.0.0")
    plant.historian.cut_cable()
    with plant.device("update") as device, ThreadPoolExecutor(1) as laptop:
        device.expect_service()
        command = laptop.submit(plant.cli, f"update install {bundle} --reboot")
        wait_until("both boxes have confirmed the update", is_updated, 2 * BOOT_S, 8, plant.statuses)
        plant.expect_protected()
        device.expect_service()
    bundle.unlink()
    assert list(broker_runs.values()) == [active.name, standby.name]
    assert "pair: rebooting" not in active.machine.said()[console_before:]  # it has shut down cleanly
    assert plant.active().broker_run() in broker_runs
    plant.historian.connect_cable()
    plant.historian.expect_acknowledged(device)
    assert plant.api.call("GET", "/update")["ended"][-1]["outcome"] == "confirmed"
