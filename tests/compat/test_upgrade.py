"""Data directories and backups written by the released code open without loss."""

import shutil
from pathlib import Path

import pytest

from tests.compat.release import Gateway, configure
from tests.compat.scenario import DELAY_S, assert_receives, fill, put, resume, session, subscribe_and_leave, verify
from tests.support.process.harness import gateway_root
from tests.support.process.waiting import wait_for


def test_data_directory_of_a_killed_release_opens_without_loss(released: Path, tmp_path: Path) -> None:
    """test_rollback.py upgrades after a clean stop."""
    folder = configure(tmp_path / "site")
    with Gateway(released, folder) as old:
        token = fill(old, "old")
    verify(gateway_root(), folder, {"old": token})


def test_backup_of_a_release_restores_without_loss(released: Path, tmp_path: Path) -> None:
    folder = configure(tmp_path / "site")
    with Gateway(released, folder) as old:
        token = fill(old, "old")
        old.cli("backup backup.tar -c forebay.toml")
    shutil.rmtree(folder / "data")
    for name in ("forebay.toml", "cert.pem"):
        (folder / name).unlink()
    new = Gateway(gateway_root(), folder)
    new.cli("backup backup.tar --verify")
    new.cli("restore backup.tar")
    verify(gateway_root(), folder, {"old": token})


@pytest.mark.parametrize("version", ["0.1.0"])
@pytest.mark.parametrize(("retained", "delayed"), [(50, 50), (95, 5), (5, 95)])
def test_upgrade_keeps_retained_and_delayed_messages_above_their_quota(
    released: Path, tmp_path: Path, retained: int, delayed: int
) -> None:
    """Version 0.1.0 did not divide the disk quota into shares, so its data can far exceed today's shares."""
    folder = configure(tmp_path / "site")
    large = [bytes([number]) * 30_000 for number in range(100)]
    queued = [bytes([number]) for number in range(100)]
    with Gateway(released, folder) as old:
        for name in ("queued", "delayed"):
            subscribe_and_leave(session(old, name), name)
        publisher = old.connect("publisher")
        for payload in queued:
            put(publisher, "queued", payload)
        for payload in large[:retained]:
            put(publisher, f"retained/{payload[0]}", payload, retain=True)
        for payload in large[:delayed]:
            put(publisher, f"$delayed/{DELAY_S}/delayed", payload)
        wait_for(lambda: old.peer.status()["store"]["used_bytes"] > 3_000_000, "70% of the quota is used")
    with Gateway(gateway_root(), folder) as new:
        reader = new.connect("reader")
        reader.subscribe("retained/#", qos=1)
        assert_receives(reader, large[:retained], ordered=False)
        assert_receives(resume(new, "delayed"), large[:delayed])
        put(reader, "queued", b"new")
        assert_receives(resume(new, "queued"), [*queued, b"new"])
        assert not any(new.peer.status()["drops"].values())
