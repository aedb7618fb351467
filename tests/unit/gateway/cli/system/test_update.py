"""``forebay update`` on a folder that stands in for an appliance's root, with real bundles and a real broker."""

import json
import os
import shutil
import sqlite3
import subprocess
import sys
import threading
from functools import partial
from http.server import ThreadingHTTPServer
from pathlib import Path

import pytest

from gateway.appliance.updates.update_history import Version
from gateway.appliance.updates.update_sources import write_index
from gateway.broker.store.db.migrations import MIGRATIONS, SCHEMA
from gateway.common.errors import NoBrokerError
from gateway.common.installation.slots import SWITCHING, TRIAL
from tests.support.appliance.bundle_server import Handler
from tests.support.appliance.machine_root import boots, kernel, machine_root
from tests.support.appliance.rauc_stand_in import put_on_path
from tests.support.appliance.signed_bundles import authority, bundle, needs_rauc
from tests.support.process.command import Forebay, Result
from tests.support.process.harness import Broker
from tests.unit.gateway.cli.scripted import Scripted, healthy

pytestmark = [pytest.mark.slow, needs_rauc]
NEW = Version("1.3.0", SCHEMA, MIGRATIONS[-1][1])


@pytest.fixture
def root(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    root = machine_root(tmp_path / "root")
    authority(tmp_path / "keys")
    shutil.copy(tmp_path / "keys/ca.crt", root / "etc/rauc/keyring.pem")
    (root / "etc/forebay").mkdir()
    (root / "etc/forebay/forebay.toml").write_text(f'data_dir = "{tmp_path / "data"}"\n')
    monkeypatch.setenv("PATH", put_on_path(tmp_path / "bin", root))
    monkeypatch.setenv("PYTHONPATH", os.pathsep.join(map(str, sys.path)))
    return root


def snapshot(root: Path) -> dict[str, bytes]:
    """Return everything that an update could write, except its history."""
    folders = [root / "boot", root / "dev"]
    return {str(path): path.read_bytes() for folder in folders for path in folder.rglob("*") if path.is_file()}


def update(forebay: Forebay, root: Path, *words: str) -> Result:
    result = forebay("update", *words, "--root", str(root))
    assert result.code == 0, result.err
    return result


def refused(forebay: Forebay, root: Path, *words: str) -> str:
    before = snapshot(root)
    result = forebay("update", *words, "--root", str(root))
    assert result.code == 1
    assert result.err.startswith("forebay: ") and result.err.count("\n") == 1, result.err
    assert snapshot(root) == before
    return result.err


def test_update_is_installed_and_rolled_back(forebay: Forebay, root: Path, tmp_path: Path) -> None:
    file = str(bundle(tmp_path / "forebay-1.3.0-test.raucb", tmp_path / "keys", NEW, root=b"new root"))
    assert "version 1.3.0; this system runs 1.2.0" in update(forebay, root, "check", file).out
    assert update(forebay, root, "install", file, "--reboot").out.startswith("version 1.3.0 boots next")
    assert (root / "systemctl").read_text() == "reboot\n"
    assert (root / "dev/sdx3").read_bytes().startswith(b"new root")
    assert (root / "boot/b/vmlinuz").read_bytes() == kernel("1.3.0")
    assert (root / "boot/loader/entries/b+3.conf").exists()
    (root / "boot/loader/entries/b+3.conf").rename(root / "boot/loader/entries/b+2-1.conf")
    boots(root, "b", "second")
    assert "already" not in refused(forebay, root, "install", file)
    (root / TRIAL).touch()
    with Broker(tmp_path / "data"):
        assert update(forebay, root, "confirm").err == "done: healthy\n"
    assert not (root / TRIAL).exists()
    assert "1.3.0: confirmed: healthy" in update(forebay, root, "status").out
    (root / SWITCHING).unlink()  # the reboot has emptied /run
    assert update(forebay, root, "rollback").out == "version 1.2.0 boots next\n"
    assert (root / SWITCHING).exists(), "the store keeps its format until the reboot"
    found = json.loads(update(forebay, root, "status", "--json").out)
    assert (found["boots_next"], found["slot"], found["on_trial"]) == ("a", "b", False)


def test_unhealthy_update_rolls_back_automatically(forebay: Forebay, root: Path, tmp_path: Path) -> None:
    file = str(bundle(tmp_path / "forebay-1.3.0-test.raucb", tmp_path / "keys", NEW))
    update(forebay, root, "install", file)
    (root / "boot/loader/entries/b+3.conf").rename(root / "boot/loader/entries/b+2-1.conf")
    boots(root, "b", "second")
    (root / TRIAL).touch()
    result = forebay("update", "confirm", "--wait", "0", "--root", str(root))
    assert result.code == 1 and result.err.startswith("leave: the broker is not running")
    assert (root / "systemctl").read_text() == "reboot\n"
    assert (root / TRIAL).exists()  # should that not come to pass, the unit that watches sees to it
    boots(root, "a", "third")
    out = update(forebay, root, "status").out
    assert "running   1.2.0 (slot a)" in out and "next      slot a" in out
    assert "1.3.0: rolled back: the broker is not running" in out


def test_a_version_that_rejects_the_settings_rolls_back(forebay: Forebay, root: Path, tmp_path: Path) -> None:
    update(forebay, root, "install", str(bundle(tmp_path / "forebay-1.3.0-test.raucb", tmp_path / "keys", NEW)))
    (root / "boot/loader/entries/b+3.conf").rename(root / "boot/loader/entries/b+2-1.conf")
    boots(root, "b", "second")
    (config := tmp_path / "other.toml").write_text("of_the_other_version = 1\n")
    result = forebay("update", "confirm", "--root", str(root), "--config", str(config))
    assert result.code == 1 and result.err.startswith("leave: the broker cannot start") and "unknown key" in result.err
    assert (root / "systemctl").read_text() == "reboot\n"


def test_invalid_updates_are_refused_before_anything_is_written(forebay: Forebay, root: Path, tmp_path: Path) -> None:
    make = partial(bundle, keys=tmp_path / "keys", version=NEW)
    alien = bundle(tmp_path / "alien.raucb", authority(tmp_path / "theirs"), NEW)
    assert "signature verification failed" in refused(forebay, root, "install", str(alien))
    tampered = make(tmp_path / "tampered.raucb", root=b"x" * 65536)
    data = tampered.read_bytes()
    tampered.write_bytes(
        data.replace(b"xxxxxxxx", b"xxxxyxxx", 1) if b"xxxxxxxx" in data else data[:300] + b"?" + data[301:]
    )
    assert "the payload does not match the signature" in refused(forebay, root, "install", str(tampered))
    board = make(tmp_path / "board.raucb", compatible="forebay-rpi")
    assert "for the board forebay-rpi, this one is forebay-test" in refused(forebay, root, "install", str(board))
    assert "none.raucb" in refused(forebay, root, "install", "none.raucb")
    (root / "run/forebay-boot.env").write_text(
        (root / "run/forebay-boot.env").read_text().replace("STATE=ok", "STATE=read-only")
    )
    good = make(tmp_path / "good.raucb")
    assert "the data partition is read-only" in refused(forebay, root, "install", str(good))
    assert "not an appliance" in refused(forebay, tmp_path, "status")


def test_data_format_change_requires_the_option_that_disables_rollback(
    forebay: Forebay, root: Path, tmp_path: Path
) -> None:
    raises = bundle(tmp_path / "r.raucb", tmp_path / "keys", Version("2.0.0", SCHEMA + 1, SCHEMA + 1))
    assert "--no-rollback" in refused(forebay, root, "install", str(raises))
    update(forebay, root, "install", str(raises), "--no-rollback")
    with Broker(tmp_path / "data"):
        pass
    with sqlite3.connect(tmp_path / "data/forebay.db") as database:
        database.execute("UPDATE meta SET value = ? WHERE key = 'store.min_reader'", (SCHEMA + 1,))
    database.close()
    old = bundle(tmp_path / "old.raucb", tmp_path / "keys", NEW)
    assert "cannot read the data on this gateway" in refused(forebay, root, "install", str(old), "--no-rollback")


def test_failed_installation_reports_its_cause(forebay: Forebay, root: Path, tmp_path: Path) -> None:
    file = bundle(tmp_path / "u.raucb", tmp_path / "keys", NEW)
    (root / "stop-while-writing").touch()
    assert forebay("update", "install", str(file), "--root", str(root)).code == 1
    out = update(forebay, root, "status").out
    assert "1.3.0: not installed" in out and "not bootable (slot b)" in out and "pending" not in out
    (root / "stop-while-writing").unlink()
    update(forebay, root, "install", str(file))


def test_update_is_installed_from_a_web_server(forebay: Forebay, root: Path, tmp_path: Path) -> None:
    www = tmp_path / "www"
    www.mkdir()
    file = bundle(www / "forebay-1.3.0-test.raucb", tmp_path / "keys", NEW)
    write_index(file, "forebay-test", "1.3.0")
    with ThreadingHTTPServer(("127.0.0.1", 0), partial(Handler, directory=str(www))) as web:
        thread = threading.Thread(target=web.serve_forever)
        thread.start()
        try:
            address = f"http://127.0.0.1:{web.server_port}"
            told = json.loads(update(forebay, root, "check", address, "--json").out)
            assert (told["version"], told["running"], told["same"]) == ("1.3.0", "1.2.0", False)
            assert "404" in refused(forebay, root, "install", f"{address}/none.raucb")
            update(forebay, root, "install", address)
        finally:
            web.shutdown()
            thread.join()
    assert (root / "boot/loader/entries/b+3.conf").exists()
    assert not (root / "data/appliance/update/download.raucb").exists()


def test_rauc_backend_command_reads_and_sets_the_slot_state(root: Path) -> None:
    """Each call runs in a separate process, as it does under RAUC."""

    def backend(*words: str) -> tuple[int, str]:
        line = [sys.executable, "-m", "gateway", "update", "backend", *words, "--root", str(root)]
        done = subprocess.run(line, capture_output=True, text=True, check=False)
        return done.returncode, done.stdout

    assert backend("get-primary") == (0, "a\n")
    assert backend("get-state", "a") == (0, "good\n")
    assert backend("get-state", "b") == (0, "bad\n")
    assert backend("set-primary", "b")[0] == 1  # no bundle is mounted
    assert backend("set-state", "b", "bad") == (0, "")
    assert backend("nonsense")[0] == 1


def updating(outcome="confirmed", pending=None, after=None):
    old = {"version": "1", "outcome": "confirmed", "reason": ""}
    trial = {"pending": {"version": "2"}, "ended": [old]}
    ended = {"pending": pending, "ended": [old, {"version": "2", "outcome": outcome, "reason": "why"}]}
    return Scripted(
        {
            "broker.status": after or healthy(),
            "updates.install": {"boots_next": "2"},
            "machine.reboot": {},
            "updates.status": (trial, trial, trial, NoBrokerError("booting"), ended),
        }
    )


@pytest.mark.parametrize(
    ("course", "code", "updated"),
    [
        ({}, 0, "ab"),
        ({"outcome": "rolled back"}, 1, "a"),
        ({"pending": {}}, 3, "a"),
        ({"after": healthy(read_only="worn")}, 1, "a"),
    ],
)
def test_rolling_update_goes_on_only_after_a_confirmed_and_healthy_trial(monkeypatch, course, code, updated):
    monkeypatch.setattr("gateway.cli.system.update.POLL_S", 300)
    gateway = updating(**course)
    assert (
        gateway.run("update install https://u.example/{gateway} --rolling --no-rollback --wait 1", gateways="a,b").code
        == code
    )
    assert gateway.sent("updates.install") == [
        {"url": f"https://u.example/{name}", "no_rollback": True} for name in updated
    ]
    assert len(gateway.sent("machine.reboot")) == len(updated)


@pytest.mark.parametrize("verb", ["install", "rollback"])
@pytest.mark.parametrize(("option", "reboots"), [("", 0), ("--reboot", 1)])
def test_remote_gateway_reboots_only_on_request(verb, option, reboots):
    gateway = Scripted({f"updates.{verb}": {"boots_next": "2"}, "machine.reboot": {}})
    gateway.run(f"update {verb} {option}")
    assert gateway.calls == [(f"updates.{verb}", {})] + [("machine.reboot", {})] * reboots


@pytest.mark.parametrize(("refused", "code", "text"), [("", 0, "already running"), ("other board", 1, "other board")])
def test_remote_check_fails_only_for_a_refused_bundle(refused, code, text):
    result = Scripted({"updates.check": {"same": True, "source": "s", "version": "2", "refused": refused}}).run(
        "update check"
    )
    assert result.code == code and text in result.out
