"""The lock on the publishers of updates, with a real gateway and its real root service."""

import json
import os
import re
import subprocess
import tempfile
from pathlib import Path

import pytest

from gateway.appliance.image.keys import create_signing
from gateway.appliance.updates.update_history import Version
from gateway.broker.store.db.migrations import MIN_READER, SCHEMA
from gateway.common.installation import privileged
from tests.support.appliance.signed_bundles import bundle, needs_rauc
from tests.support.process.harness import REPO
from tests.support.process.managed_gateway import PASSWORD, managed
from tests.support.process.waiting import wait_for

RAUC = "de.pengutronix.rauc"
NOBODY = 65_534


@pytest.fixture
def gateway(forebay):
    """A gateway whose setup file has left the publishers unlocked, saved as the login ``gw``."""
    with managed("lock_publishers = false") as found:
        assert forebay(*found.login("gw", "--setup-code", found.code), stdin=PASSWORD.encode()).code == 0
        yield found


@needs_rauc
def test_locked_gateway_takes_updates_but_no_other_publisher(gateway, forebay, tmp_path, monkeypatch):
    def run(line):
        return forebay("--gateway", "gw", *line.split())

    def doctor_offers_the_lock():
        return "update_publishers_unlocked" in run("doctor --json").out

    publisher, stranger = (create_signing(tmp_path / name).folder for name in ("publisher", "stranger"))
    for name, keys, version in (("new", publisher, "1.3.0"), ("old", publisher, "0.7.0"), ("alien", stranger, "1.3.0")):
        bundle(tmp_path / f"{name}.raucb", keys, Version(version, SCHEMA, MIN_READER))
    added = json.loads(run("update trust publisher/ca.crt --yes --json").out)
    assert run("backup unlocked.backup").code == 0
    assert doctor_offers_the_lock()

    assert run("update lock --yes").code == 0
    assert not doctor_offers_the_lock()
    for line, cause in (
        ("update trust stranger/ca.crt --yes", "are locked"),
        (f"update distrust {added['fingerprint']}", "are locked"),
        ("update install alien.raucb", "does not trust the CA"),
        ("update check old.raucb", "expected 0.10.0 or later"),
        ("update install old.raucb --no-rollback", "expected 0.10.0 or later"),
        ("update unlock", "only works locally"),
    ):
        code, out, err = run(line)
        assert code and cause in out + err, (line, out, err)

    # The root service itself refuses, also after it has restored a backup from before the lock.
    monkeypatch.setenv(privileged.SOCKET_VARIABLE, str(gateway.system.root.parent / "root.sock"))
    gateway.broker.sigterm()
    with Path("unlocked.backup").open("rb") as backup:
        privileged.restore(backup.fileno(), data_only=False)
    wait_for(lambda: privileged.restore_status()["state"] != "running")
    assert privileged.restore_status()["state"] == "done"
    with pytest.raises(privileged.PrivilegedError, match="are locked"):
        privileged.update_trust((stranger / "ca.crt").read_text())
    with Path("new.raucb").open("rb") as update:
        assert privileged.update_install(update.fileno()) == {"boots_next": "1.3.0"}

    assert forebay("update", "unlock", "--root", str(gateway.system.root)).code == 0
    privileged.update_trust((stranger / "ca.crt").read_text())
    assert len(privileged.update_trusted()) == 3


def test_admin_locks_the_publishers_in_the_browser(gateway):
    def submit(path, **form):
        token = re.search(r'name="token" value="([^"]*)"', page.get(path).text)
        page.post(path, token=token[1] if token else "", **form)
        return page.get("/system").text

    page = gateway.page()
    before = submit("/login", user="admin", password=PASSWORD)
    assert "Lock the signers" in before and "Trust this CA" in before
    after = submit("/system", action="lock")
    assert "This list is locked" in after and "Trust this CA" not in after


@pytest.mark.skipif(os.geteuid() != 0, reason="it acts as two users")
@pytest.mark.needs("dbus-daemon", "dbus-send")
def test_only_root_may_call_rauc():
    """On a private bus that allows everything else, a call starts a stand-in for RAUC, which fails."""
    with tempfile.TemporaryDirectory() as name:
        folder = Path(name)
        folder.chmod(0o755)
        address = f"unix:path={folder}/bus"
        (folder / f"{RAUC}.service").write_text(f"[D-BUS Service]\nName={RAUC}\nExec=/bin/false\n")
        (folder / "bus.conf").write_text(
            f"""<busconfig><listen>{address}</listen><servicedir>{folder}</servicedir>
            <policy context="default"><allow user="*"/><allow send_destination="*"/><allow receive_sender="*"/></policy>
            <includedir>{REPO}/images/overlay/etc/dbus-1/system.d</includedir></busconfig>"""
        )
        daemon = ["dbus-daemon", f"--config-file={folder}/bus.conf", "--print-address", "--nosyslog"]
        call = ["dbus-send", f"--bus={address}", "--print-reply", f"--dest={RAUC}", "/", f"{RAUC}.Installer.GetPrimary"]
        with subprocess.Popen(daemon, stdout=subprocess.PIPE) as bus:
            try:
                assert bus.stdout.readline()
                for user, answer in ((NOBODY, "AccessDenied"), (0, "Spawn.ChildExited")):
                    assert answer in subprocess.run(call, user=user, capture_output=True, text=True, check=False).stderr
            finally:
                bus.terminate()
