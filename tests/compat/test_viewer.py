"""After a rollback to 0.4.0 a viewer has no rights, and after the next update it is a viewer again."""

import subprocess
import sys

import pytest

from gateway.common.auth.policy import STORED_VIEWER, VIEWER, Access

IN_RELEASE = """
import pathlib, sys
from gateway.auth.policy import Access
from gateway.core.base.acl import READ, WRITE, Rule
from gateway.web.access import Roles
access = Access(pathlib.Path(sys.argv[1]))
assert not access.damage and not Roles(access).operates("wall")
assert not access.acl([Rule(True, READ | WRITE, "#")]).of("wall", "screen").may_write("line/1")
with access.change():
    access.set_role("plc", "device")
"""


@pytest.mark.parametrize("version", ["0.4.0"])
def test_viewer_fails_closed_in_a_rollback(released, tmp_path):
    access = Access(tmp_path / "access.toml")
    with access.change():
        access.set_role("wall", STORED_VIEWER)
    subprocess.run(
        [sys.executable, "-c", IN_RELEASE, access.path], env={"PYTHONPATH": released}, cwd=released, check=True
    )
    access.reload()
    assert (access.role_of("wall"), access.role_of("plc"), access.rules) == (VIEWER, "device", [])
