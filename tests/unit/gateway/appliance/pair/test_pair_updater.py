from unittest import mock

import pytest

from gateway.appliance.pair import status, trial, updating
from gateway.appliance.pair.channel import Channel
from gateway.appliance.pair.rules import Disk, Link, Mirror
from gateway.appliance.updates import updater
from gateway.appliance.updates.choice import updater_for
from gateway.common.installation.pair import RUNTIME
from gateway.common.installation.slots import SWITCHING, appliance
from tests.support.appliance.machine_root import machine_root
from tests.support.appliance.signed_bundles import authority
from tests.unit.gateway.appliance.pair.samples import ACTIVE, EQUAL, SECTION, STANDBY


@pytest.fixture
def steps(tmp_path, monkeypatch):
    for name in ("Updates", "network_check", "read_bundle"):
        monkeypatch.setattr(updater, name, mock.MagicMock())
    steps = updater.Updates.return_value
    steps.where = appliance(machine_root(tmp_path))
    steps.status.return_value = {"other": {"can_boot": True, "version": "1.1.0"}}
    return steps


@pytest.fixture
def box(tmp_path, steps):
    (tmp_path / RUNTIME).mkdir()
    return updater_for(tmp_path, data_dir=str(tmp_path))


@pytest.mark.parametrize("follows", [True, False])
def test_active_box_follows_the_standby_only_if_it_has_to(box, steps, tmp_path, follows):
    answer = mock.Mock(return_value=follows)
    with mock.patch.multiple(updating, install_on_standby=answer, roll_back_standby=answer):
        box.install("bundle", False, mock.Mock())
        box.rollback()
    assert steps.install.called == steps.roll_back.called == (tmp_path / SWITCHING).exists() == follows
    assert steps.cancel_pending.called != follows


def test_failure_on_the_standby_leaves_the_active_box_unchanged(box, steps, tmp_path, monkeypatch):
    monkeypatch.setattr(updating, "install_on_standby", mock.Mock(side_effect=OSError("rolled back")))
    with pytest.raises(updater.UpdateError, match="rolled back"):
        box.install("bundle", False, mock.Mock())
    assert not steps.install.called
    assert not (tmp_path / SWITCHING).exists()


@pytest.mark.parametrize(
    ("scratch", "mirror", "active_version", "problem"),
    [
        ("", EQUAL, "0.5.9", ""),
        ("", EQUAL, STANDBY.version, "on the active box, no answer"),
        ("no broker", EQUAL, "0.5.9", "no broker"),
        ("", Mirror(Link.OFF, Disk.WHOLE), "0.5.9", "the disk does not connect to an active box"),
    ],
)
def test_trial_on_a_standby(box, scratch, mirror, active_version, problem):
    pair = status.describe(SECTION, mirror, STANDBY, ACTIVE._replace(version=active_version), "", 0)
    with mock.patch.multiple(
        trial,
        is_standby=lambda: True,
        read_status=lambda: pair,
        own_ends=object,
        _scratch_problem=lambda seconds: scratch,
        drbd=mock.Mock(read=lambda: mirror),
        channel=mock.Mock(ask=mock.Mock(return_value={"problem": "no answer"})),
    ):
        assert box.gateway_problem(0) == problem


def test_standby_trusts_the_same_cas(tmp_path, monkeypatch):
    active, standby = machine_root(tmp_path / "active"), machine_root(tmp_path / "standby")
    (active / RUNTIME).mkdir()
    pair = status.describe(SECTION, EQUAL, ACTIVE, STANDBY._replace(version="0.7.0"), "", 0)

    def ask(_ends, verb, **arguments):
        updating.STANDBY_HANDLERS[verb](mock.Mock(spec=Channel), arguments)

    monkeypatch.setattr(updating.channel, "ask", ask)
    with mock.patch.multiple(updating, ROOT=standby, own_ends=object, _with_standby=lambda: pair):
        added = updater_for(active).trust((authority(tmp_path / "keys") / "ca.crt").read_bytes())
        assert updater_for(standby).trusted() == [added]
        updater_for(active).distrust(added["fingerprint"])
        assert updater_for(standby).trusted() == []
