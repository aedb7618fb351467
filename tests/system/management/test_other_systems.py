"""The command on a simulated Windows and macOS. ``test_windows.py`` has a real Windows Python, but takes longer."""

import subprocess

import pytest

from tests.support.appliance.signed_bundles import needs_rauc
from tests.support.laptop.session import OFFLINE_CHECK, session, simulated_python
from tests.support.process.harness import beside_env
from tests.system.management.walk import walk


@pytest.mark.parametrize("platform", ["win32", "darwin"])
def test_commands_without_a_gateway(platform):
    command = [*simulated_python(platform), OFFLINE_CHECK]
    done = subprocess.run(command, env=beside_env(), capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr


@needs_rauc
@pytest.mark.timeout(900)
def test_all_commands_work_remotely_from_macos(gateway, tmp_path):
    with session(simulated_python("darwin"), beside_env()) as forebay:
        walk(gateway, forebay, tmp_path)


def test_local_work_that_needs_linux_says_so_in_one_line(tmp_path):
    with session(simulated_python("win32"), beside_env()) as forebay:
        code, _, err = forebay("network", "show", "--data-dir", str(tmp_path))
        assert code == 2 and "needs Linux" in err and len(err.splitlines()) == 1
        assert "double quotes" in forebay("values", "'line/oven'", "21.5", "--data-dir", str(tmp_path)).err
