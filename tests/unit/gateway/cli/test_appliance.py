from pathlib import Path
from unittest import mock

import pytest

from gateway.cli import appliance
from gateway.common.installation.facts import PATH
from tests.support.process.command import Forebay

pytestmark = pytest.mark.skipif(PATH.exists(), reason="this machine is an appliance, and would be provisioned")


@pytest.mark.parametrize("command", [("provision",), ("console",), ("reset", "--yes"), ("emergency",)])
def test_appliance_commands_fail_without_a_forebay_image(forebay: Forebay, command: tuple[str, ...]) -> None:
    result = forebay("appliance", *command)
    assert result.code == 1
    assert result.err == "forebay: this machine was not booted from a Forebay image\n"


def test_systemd_units_call_only_existing_appliance_commands(forebay: Forebay) -> None:
    top = Path(__file__).parents[4]
    own = [top / "systemd" / name for name in ("forebay-provision.service", "forebay-console@.service")]
    for unit in (*own, top / "images/overlay/etc/systemd/system/emergency.service.d/forebay.conf"):
        line = [line for line in unit.read_text().splitlines() if line.startswith("ExecStart=")][-1]
        assert line.split()[-2] == "gateway.cli.appliance"
        assert forebay("appliance", line.split()[-1], "--help").code == 0


@pytest.mark.parametrize(("typed", "steps"), [(b"n\n", []), (b"y\n", [mock.call.ask_for_reset(), mock.call.reboot()])])
def test_reset_is_requested_after_consent_and_before_the_reboot(forebay, typed, steps):
    machine = mock.Mock()
    with mock.patch.multiple(appliance, read=object, ask_for_reset=machine.ask_for_reset, reboot=machine.reboot):
        forebay("appliance", "reset", stdin=typed)
    assert machine.mock_calls == steps
