"""A test run finds neither the gateway, the settings nor the logins of the developer who starts it."""

import subprocess
import sys

from tests.support.process.harness import Broker, beside_env

CARELESS_TESTS = """
import os
import urllib.request
from pathlib import Path

import pytest
import typer

from gateway.cli.common.discovery import discover, running_gateways
from gateway.common.settings.table import load


@pytest.fixture(scope="module")
def found_by_a_shared_fixture():
    return list(running_gateways())


@pytest.mark.parametrize("turn", ["first", "after the first has left files"])
def test_finds_nothing(found_by_a_shared_fixture, turn):
    assert found_by_a_shared_fixture == list(running_gateways()) == []
    assert discover(None).config is None and "FOREBAY_CONFIG" not in os.environ
    load(discover(None)).data_dir.mkdir()
    Path("var/forebay.toml").write_text("changed")
    Path(typer.get_app_dir("forebay")).mkdir()


def test_shell_has_no_effect():
    assert os.umask(0o022) == 0o022
    assert not {"FORCE_COLOR", "PGSSLMODE"} & os.environ.keys()
    assert urllib.request.proxy_bypass("127.0.0.1") and urllib.request.proxy_bypass("mirror.example")
"""


def test_run_beside_a_gateway_does_not_find_it(tmp_path):
    settings = tmp_path / "var/forebay.toml"
    developer = {"XDG_STATE_HOME": str(tmp_path / "state"), "XDG_CONFIG_HOME": str(tmp_path / "config")}
    (tmp_path / "config/forebay").mkdir(parents=True)
    (tmp_path / "test_careless.py").write_text(CARELESS_TESTS)
    with Broker(settings.parent, env=developer):
        settings.write_text("# the developer's")
        env = beside_env() | developer | {"FOREBAY_CONFIG": str(settings), "FOREBAY_DATA_DIR": str(settings.parent)}
        env |= {"PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1", "PYTEST_ADDOPTS": ""}
        env |= {"FORCE_COLOR": "1", "PGSSLMODE": "require", "no_proxy": "mirror.example"}
        line = [
            sys.executable,
            "-m",
            "pytest",
            "-p",
            "tests.runner.isolation",
            "--basetemp=temporary",
            "test_careless.py",
        ]
        done = subprocess.run(line, cwd=tmp_path, env=env, capture_output=True, text=True, check=False, umask=0o077)
    assert "3 passed" in done.stdout, done.stdout + done.stderr
    assert settings.read_text() == "# the developer's"
