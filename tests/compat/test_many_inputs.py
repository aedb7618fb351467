"""More than 64 inputs, and shared commits without a board, across an update from 0.7.0 and a rollback."""

import pytest

from gateway.cli.common.target import gateway_at
from gateway.common.installation import settings_gate
from gateway.common.installation.slots import TRIAL
from gateway.common.settings.table import SettingsError
from gateway.manage.operations import inputs
from tests.compat.release import Gateway, configure
from tests.support.peers.plc import Libmodbus
from tests.support.peers.required import require
from tests.support.process.harness import gateway_root
from tests.support.process.waiting import wait_for
from tests.support.sparkplug.replay_rig import control
from tests.system.inputs.many_plcs import input_tables

pytestmark = pytest.mark.parametrize("version", ["0.7.0"])


def test_the_65th_input_waits_for_the_confirmation(released, tmp_path, monkeypatch):
    def add(name):
        gateway_at(settings, None).call(inputs.add, {"name": name, **keys})

    def reads(gateway, count):
        def working():
            return sum(row["values"] > 0 for row in control(gateway.broker, "status")["inputs"])

        wait_for(lambda: working() == count, gateway.broker.log, 240)

    require(missing=Libmodbus.missing())
    folder = configure(tmp_path / "site")
    settings = folder / "forebay.toml"
    monkeypatch.chdir(folder)
    monkeypatch.setattr(settings_gate, "ROOT", tmp_path)
    (tmp_path / TRIAL).parent.mkdir(parents=True, exist_ok=True)
    (tmp_path / TRIAL).touch()
    with Libmodbus(tmp_path / "modbus") as meter:
        keys = {"address": meter.address, "tags": "name,address\na,40001\n", "interval": "10s"}
        settings.write_text(settings.read_text() + input_tables({f"plc{number}": keys for number in range(63)}))
        with Gateway(gateway_root(), folder) as gateway:
            add("last")
            with pytest.raises(SettingsError, match=r"more than 64 inputs.*not confirmed yet"):
                add("further")
            reads(gateway, 64)
            assert gateway.broker.sigterm() == 0
        with Gateway(released, folder) as gateway:  # the automatic rollback
            reads(gateway, 64)
        (tmp_path / TRIAL).unlink()
        with Gateway(gateway_root(), folder) as gateway:
            add("further")
            reads(gateway, 65)


@pytest.mark.parametrize("is_new", [False, True])
def test_only_a_new_store_shares_commits_without_a_board_also_after_a_rollback(released, tmp_path, is_new):
    folder = configure(tmp_path / "site")

    def shares(build, board="none"):
        gateway = Gateway(build, folder)
        gateway.broker.settings["board"] = board
        with gateway:
            is_shared = control(gateway.broker, "status")["store"]["pacing"]["shared"]
            assert gateway.broker.sigterm() == 0
        return is_shared

    if is_new:
        assert shares(gateway_root())
    assert not shares(released)
    assert shares(gateway_root(), "pi-4")
    assert shares(gateway_root()) == is_new
