import subprocess
import sys
from unittest import mock

import pytest

from gateway.appliance.provisioning.effects import Places
from gateway.cli import appliance
from gateway.common.errors import RefusedError

SINGLE_GATEWAY = """
import pathlib, sys
from unittest import mock
import gateway.appliance.root_service.server, gateway.appliance.updates.usb, gateway.appliance.provisioning.firewall
from gateway.cli import appliance
top = pathlib.Path(sys.argv[1])
with mock.patch.multiple(appliance, read=object, start=mock.MagicMock(), FAT=top, PLACES=mock.Mock(own=top)):
    appliance.provision()
print([name for name in sys.modules if name.startswith("gateway.appliance.pair")])
"""


def test_single_gateway_loads_nothing_of_the_pair(tmp_path):
    assert subprocess.check_output([sys.executable, "-c", SINGLE_GATEWAY, tmp_path], text=True) == "[]\n"


def test_console_of_a_standby_shows_the_state_and_has_no_menu(tmp_path, capsys):
    (tmp_path / "machine-id").write_text("0" * 32)
    places = Places(tmp_path, tmp_path, tmp_path / "forebay.toml", tmp_path)
    status = {"addresses": ["192.0.2.10"], "state": "protected", "reason": ""}
    answer, typed = mock.Mock(), mock.Mock(side_effect=["f", SystemExit])
    with (
        mock.patch.multiple(appliance, read=mock.Mock(), PLACES=places, FAT=tmp_path, answer=answer, _line=typed),
        mock.patch.multiple(appliance.pair, is_standby=lambda: True, read_status=lambda: status),
        mock.patch.multiple(appliance, _wait_for_line=lambda shown: True, _install_targets=list),
        pytest.raises(SystemExit),
    ):
        appliance.console()
    shown = capsys.readouterr().out
    assert shown.count("the pair is protected\n") == 2
    assert "factory reset" not in shown
    assert not answer.called


def test_factory_reset_of_a_pair_is_refused(monkeypatch):
    reset = mock.Mock()
    monkeypatch.setattr(appliance.pair, "is_member", lambda: True)
    with (
        mock.patch.multiple(appliance, read=mock.Mock(), ask_for_reset=reset, reboot=reset),
        pytest.raises(RefusedError, match="flash both boxes"),
    ):
        appliance.reset(yes=True)
    assert not reset.called
