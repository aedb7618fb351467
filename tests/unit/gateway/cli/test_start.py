"""What a command imports. On a Raspberry Pi, that is most of its time."""

import subprocess
import sys

import pytest

from tests.support.process.harness import Broker, beside_env

pytestmark = [pytest.mark.slow, pytest.mark.no_fork]

LISTING = """
import atexit, sys
atexit.register(lambda: print(*sys.modules, file=sys.stderr))
from gateway.cli.main import main
main()
"""
ONLY_FOR_CHANGES = {"asyncio", "tomlkit", "pydantic", "argon2", "gateway.manage.editing.settings_edit"}


def imported_by(*words):
    done = subprocess.run([sys.executable, "-P", "-c", LISTING, *words], env=beside_env(), capture_output=True)
    assert done.returncode in (0, 1) and b"Traceback" not in done.stderr, done.stderr  # 1: the report is not complete
    return set(done.stderr.decode().split())


@pytest.mark.parametrize("option", ["--help", "--help-all", "--version"])
def test_the_help_imports_no_command_and_no_settings(option):
    modules = imported_by(option)
    own = {name for name in modules if name.startswith("gateway.")}
    assert len(own) <= 25 and "gateway.common.settings" not in own, sorted(own)
    assert not modules & ONLY_FOR_CHANGES


def test_commands_that_only_ask_import_nothing_that_edits(tmp_path):
    here = ("--data-dir", str(tmp_path / "data"))
    config = tmp_path / "forebay.toml"
    config.write_text('[[source]]\nname = "meter"\ntopic = "meter"\ntags = "name,address\\nbar,ai1"\n')
    with Broker(tmp_path / "data"):
        status = imported_by("status", *here)
        assert len(status) <= 550 and "rich" not in status
        assert not imported_by("status", "--config", str(config), *here) & ONLY_FOR_CHANGES  # tables are checked
        for command in ("status", "status --json", "status --check", "doctor", "report", "alarms"):
            assert not imported_by(*command.split(), *here) & ONLY_FOR_CHANGES, command
