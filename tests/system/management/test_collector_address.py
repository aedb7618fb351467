"""``collector add`` on a remote gateway prints the login's address, and a command that works as printed."""

import dataclasses
import shlex
from pathlib import Path

from gateway.cli.common import logins
from tests.support.process.command import Forebay
from tests.support.process.managed_gateway import Managed


def test_printed_address_and_command_follow_the_login(gateway: Managed, forebay: Forebay, tmp_path: Path) -> None:
    login = logins.load("gw")
    logins.save(dataclasses.replace(login, host="localhost", server_name=login.server_name or login.host))
    add = ("--gateway", "gw", "collector", "add", "ignition", "scada", "-t", "spBv1.0/#")
    out = forebay(*add).out
    assert f"ssl://localhost:{gateway.mqtts}" in out
    (command,) = [line.partition(": forebay ")[2] for line in out.splitlines() if "cert ca" in line]
    assert forebay(*shlex.split(command)).code == 0
    assert (tmp_path / "ca.crt").read_text() == gateway.ca.read_text()
    assert "change it with forebay --gateway gw collector set scada" in forebay(*add).err
