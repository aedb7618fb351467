"""What the updater does around the steps of an update, which are scripted here."""

from unittest.mock import MagicMock

import pytest

from gateway.appliance.updates import updater
from gateway.appliance.updates.systemd_boot import LoaderError
from gateway.appliance.updates.update_history import Pending
from gateway.appliance.updates.update_steps import DONE, LEAVE, Verdict
from gateway.common.installation.slots import SWITCHING, TRIAL, appliance
from tests.support.appliance.machine_root import machine_root


@pytest.fixture
def steps(tmp_path, monkeypatch):
    for name in ("Updates", "network_check", "wait_for_health", "read_bundle"):
        monkeypatch.setattr(updater, name, MagicMock())
    steps = updater.Updates.return_value
    steps.where = appliance(machine_root(tmp_path))
    steps.status.return_value = {"other": {"can_boot": True, "version": "1.1.0"}}
    return steps


@pytest.fixture
def gateway(tmp_path, steps):
    return updater.Updater(tmp_path, data_dir=str(tmp_path))


@pytest.mark.parametrize(
    ("asked", "health", "reason"), [(False, "", "no network since earlier"), (True, "", ""), (True, "silent", "silent")]
)
def test_trial_needs_the_network_unless_it_is_a_requested_rollback(gateway, steps, tmp_path, asked, health, reason):
    steps.journal.pending = Pending("a", "1.2.0", "earlier", asked=asked)
    steps.confirm = lambda problem, _: Verdict(LEAVE if problem() else DONE, problem())
    updater.wait_for_health.return_value = health
    updater.network_check.wait_for_network = lambda root, folder, boot_id, seconds: f"no network since {boot_id}"
    (tmp_path / TRIAL).touch()
    assert gateway.confirm(0).reason == reason
    assert (tmp_path / TRIAL).exists() == bool(reason), "settings must not change before a rollback"


def test_an_installation_is_noted_and_a_refusal_changes_nothing(gateway, steps, tmp_path):
    steps.roll_back.side_effect = LoaderError("empty")
    for is_noted in (False, True):
        with pytest.raises(updater.UpdateError, match="empty"):
            gateway.rollback()
        assert (tmp_path / SWITCHING).exists() == is_noted
        gateway.install(str(tmp_path / "new.raucb"), False, print)
    updater.network_check.remember.assert_called_with(tmp_path, steps.where.state_dir, "first")


def test_nothing_else_runs_during_an_installation(gateway, tmp_path):
    with pytest.raises(updater.UpdateError, match="another update operation"):
        gateway.install(str(tmp_path / "new.raucb"), False, lambda *_: gateway.rollback())
