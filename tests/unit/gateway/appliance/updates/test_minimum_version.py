"""No version before the minimum is installed, rolled back to, or skipped from."""

import dataclasses
from unittest import mock

import pytest
import typer

from gateway.appliance.updates.bundle import Bundle, BundleError
from gateway.appliance.updates.update_history import ROLLED_BACK, Version
from gateway.appliance.updates.updater import UpdateError, Updater
from gateway.cli import appliance as command
from gateway.common.installation.slots import REFUSED, TRIAL
from tests.support.appliance.machine_root import machine_root
from tests.unit.gateway.appliance.updates.two_slots import OLD, boot_next, healthy, installed, updates


@pytest.fixture
def root(tmp_path, monkeypatch):
    monkeypatch.setattr("os.sync", lambda: None)
    monkeypatch.setattr(command, "reboot", mock.create_autospec(command.reboot))
    return machine_root(tmp_path)


def start_trial(root, previous, no_rollback=False):
    installed(root, no_rollback)
    history = updates(root).journal
    history.slots["a"] = dataclasses.replace(OLD, version=previous)
    history.write()
    assert boot_next(root, "second") == "b"
    (root / TRIAL).touch()


@pytest.mark.parametrize("previous", ["0.1.0", "0.9.0"])
def test_trial_after_an_old_version_stops_provisioning_and_rolls_back(root, previous):
    start_trial(root, previous)
    with pytest.raises(typer.Exit):
        command._leave_if_refused(root)
    assert (root / REFUSED).exists() and command.reboot.called
    assert boot_next(root, "third") == "a"
    last = updates(root).journal.ended[-1]
    assert last.outcome == ROLLED_BACK and "install 0.10.0 first" in last.reason


def test_trial_is_refused_again_if_its_rollback_has_failed(root):
    start_trial(root, "0.9.0")
    with mock.patch("gateway.appliance.updates.update_steps.writable", autospec=True, side_effect=OSError("read-only")):
        with pytest.raises(UpdateError, match="read-only"):
            command._leave_if_refused(root)
    assert (root / REFUSED).exists() and command.reboot.called
    assert boot_next(root, "third") == "b"
    with pytest.raises(typer.Exit):
        command._leave_if_refused(root)
    assert boot_next(root, "fourth") == "a"


@pytest.mark.parametrize(("previous", "no_rollback"), [("0.10.0", False), ("0.11.0", False), ("0.9.0", True)])
def test_other_trials_go_on(root, previous, no_rollback):
    start_trial(root, previous, no_rollback)
    command._leave_if_refused(root)
    assert not (root / REFUSED).exists() and not command.reboot.called


def test_old_version_is_neither_installed_nor_rolled_back_to(root):
    start_trial(root, "0.9.0", no_rollback=True)
    updates(root).confirm(healthy)
    with pytest.raises(UpdateError, match=r"expected 0\.10\.0 or later"):
        Updater(root).rollback(1)
    assert boot_next(root, "third") == "b"

    bundle = mock.Mock(spec=Bundle, compatible="forebay-test", holds=Version("0.9.0", 4, 3))
    with pytest.raises(BundleError, match=r"expected 0\.10\.0 or later"):
        updates(root).require_fit(bundle, 1, no_rollback=True)
    bundle.holds = Version("0.10.0", 4, 3)
    updates(root).require_fit(bundle, 1, no_rollback=False)
