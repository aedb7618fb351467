"""EtherNet/IP, deadbands, scales for OPC UA and tag topics across an update from 0.6.0 and a rollback."""

import subprocess
import sys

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

pytestmark = pytest.mark.parametrize("version", ["0.6.0"])

TAGS = "name,address,type,scale\na,40001,int16,0.1\n"
CHANGES = [{"deadband": "0.5"}, {"tag_topics": "plant/meter"}, {"tags": "name,address,deadband\na,40001,2\n"}]
NEW_INPUTS = [
    {"name": "press", "address": "enip://127.0.0.1:9", "tags": "name,address\na,Speed\n"},
    {"name": "oven", "address": "opc.tcp://127.0.0.1:9", "tags": "name,address,scale\na,i=5,2\n"},
]


def test_the_options_wait_for_the_confirmation_and_must_go_before_a_rollback_by_hand(released, tmp_path, monkeypatch):
    def call(*arguments):
        return gateway_at(settings, None).call(*arguments)

    def reads_the_meter():
        def status():
            return control(gateway.broker, "status")["inputs"][0]

        wait_for(lambda: status()["values"] > 0, status, 90)

    def refusal_of_the_release():
        line = [sys.executable, "-m", "gateway", "config", "check", "-c", "forebay.toml"]
        done = subprocess.run(line, env=Gateway(released, folder).broker.environment(), capture_output=True, text=True)
        return done.stdout + done.stderr if done.returncode else ""

    require(missing=Libmodbus.missing())
    folder = configure(tmp_path / "site")
    settings = folder / "forebay.toml"
    monkeypatch.chdir(folder)
    monkeypatch.setattr(settings_gate, "ROOT", tmp_path)
    (tmp_path / TRIAL).parent.mkdir(parents=True, exist_ok=True)
    with Libmodbus(tmp_path / "modbus") as meter:
        call(inputs.add, {"name": "meter", "address": meter.address, "tags": TAGS})
        with Gateway(released, folder) as gateway:
            reads_the_meter()
        (tmp_path / TRIAL).touch()
        with Gateway(gateway_root(), folder) as gateway:
            for request in [(inputs.set_, "meter", keys) for keys in CHANGES] + [
                (inputs.add, new) for new in NEW_INPUTS
            ]:
                with pytest.raises(SettingsError, match="not confirmed yet"):
                    call(*request)
            call(inputs.set_, "meter", {"tags": TAGS + "b,40002,,\n"})
            reads_the_meter()
            assert gateway.broker.sigterm() == 0
        with Gateway(released, folder) as gateway:  # the automatic rollback
            reads_the_meter()
        (tmp_path / TRIAL).unlink()
        with Gateway(gateway_root(), folder) as gateway:
            for keys in CHANGES:
                call(inputs.set_, "meter", keys)
            for new in NEW_INPUTS:
                call(inputs.add, new)
            reads_the_meter()
            assert gateway.broker.sigterm() == 0
        assert "input[1]" in refusal_of_the_release()
        call(inputs.set_, "meter", {"deadband": None, "tag_topics": None, "tags": TAGS})
        call(inputs.set_, "oven", {"tags": "name,address\na,i=5\n"})
        assert "input[2].address" in refusal_of_the_release()
        call(inputs.remove, "press")
        with Gateway(released, folder) as gateway:
            reads_the_meter()
