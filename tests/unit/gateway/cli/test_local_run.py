"""``forebay run --local``: its settings file, and the commands that find it."""

import json
import os
from pathlib import Path

import pytest

from gateway.settings.table import Sources, load
from tests.support.process.command import Forebay
from tests.support.process.harness import free_port

FILE = Path("var/forebay.toml")


@pytest.fixture
def started(monkeypatch: pytest.MonkeyPatch) -> list[Sources]:
    """Record the sources of each broker in place of starting it."""
    found: list[Sources] = []

    def record(_: str, line: list[str], __: object) -> None:
        config, sets, options = json.loads(line[-1])
        found.append(Sources(config and Path(config), tuple(sets), tuple(map(tuple, options))))

    monkeypatch.setattr(os, "execve", record)
    monkeypatch.setattr("gateway.cli.local_run._WEB_PORT", free_port())
    return found


def test_first_run_creates_the_settings_and_later_ones_keep_edits(forebay: Forebay, started: list[Sources]) -> None:
    out = forebay("run", "--local", "--data-dir", "var").out
    ((host, port),) = load(started[0]).http_listen
    assert host == "127.0.0.1" and f"http://{host}:{port}\n" in out and "127.0.0.1:1883" in out
    assert "forebay demo" in out and "forebay user add admin --role admin" in out
    assert not Path("var/passwd").exists()  # it would shut out clients that state a user name

    assert forebay("config", "set", "store.when_full=block").code == 0
    assert forebay("user", "add", "admin", "--role", "admin", "--generate").code == 0
    edited = FILE.read_text()
    assert "user add" not in forebay("run", "--local", "--data-dir", "var").out
    assert FILE.read_text() == edited and load(started[1]).store_when_full == "block"

    forebay("run")
    forebay("run", "--data-dir", "elsewhere")
    assert [one.config for one in started] == [FILE, FILE, FILE, None]


def test_settings_in_the_working_directory_stay_in_use(forebay: Forebay, started: list[Sources]) -> None:
    Path("forebay.toml").write_text('store.when_full = "block"\n')
    assert forebay("run", "--local").code == 0
    settings = load(started[0])
    assert settings.store_when_full == "block" and settings.http_listen[0][0] == "127.0.0.1"
    assert not FILE.exists() and Path("forebay.toml").read_text() == 'store.when_full = "block"\n'


def test_web_ui_that_was_turned_off_stays_off(forebay: Forebay, started: list[Sources]) -> None:
    FILE.parent.mkdir()
    FILE.write_text("http.listen = []\n")
    assert "Web UI    off" in forebay("run", "--local").out
    assert not load(started[0]).http_listen
