"""Which ends of the broker make the other box take over."""

import shlex
import subprocess
from unittest import mock

import pytest

from gateway.appliance.pair import units
from gateway.appliance.root_service import power
from gateway.common.installation.pair import RUNTIME


@pytest.fixture
def root(tmp_path, monkeypatch):
    (tmp_path / RUNTIME).mkdir(parents=True)
    monkeypatch.setattr(units, "ROOT", tmp_path)
    monkeypatch.setattr(units, "_DROP_INS", tmp_path)
    return tmp_path


@pytest.mark.parametrize(
    ("result", "status", "failure"),
    [
        ("success", "0", ""),
        ("exit-code", "75", ""),
        ("exit-code", "1", "the broker ended (exit-code)"),
        ("watchdog", "ABRT", "the broker ended (watchdog)"),
    ],
)
def test_only_an_unwanted_end_is_a_failure(root, result, status, failure):
    units.hold_back()
    line = (root / "forebay.service.d/pair.conf").read_text().partition("ExecStopPost=+")[2]
    command = shlex.split(line.replace("$$", "$").replace(">/", f">{root}/"))
    subprocess.run(command, env={"SERVICE_RESULT": result, "EXIT_STATUS": status}, check=True)
    assert units.take_failure() == failure


@pytest.mark.parametrize(("cause", "failure"), [("no port", "the broker cannot start: no port"), ("", "")])
def test_broker_that_cannot_start_is_a_failure(root, monkeypatch, cause, failure):
    monkeypatch.setattr(power, "applying", mock.Mock())
    power.note_start_error(mock.Mock(system=mock.Mock(root=root), value=lambda *_: cause))
    assert units.take_failure() == failure
