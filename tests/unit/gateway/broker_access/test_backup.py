"""Backups are consistent while the database is written to, and can be verified."""

import os
import sqlite3
import tarfile
from io import BytesIO
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import pytest

from gateway.broker.store.admin.report_reader import read_rows
from gateway.broker.store.db.connection import DATABASE, beside, file_bytes
from gateway.broker.store.db.migrations import KEY_MIN_READER, SCHEMA
from gateway.broker_access.backup import BackupError, VersionError, check, take
from gateway.broker_access.restore import restore
from gateway.common.base.store_batch import FROM_BACKUP
from tests.unit.gateway.broker.store.backups import quiet, taken, with_manifest, with_meta
from tests.unit.gateway.broker.store.pages import PAGE, overwrite, pages_of
from tests.unit.gateway.broker.store.small_log import small_log


def test_backup_is_readable_only_by_its_owner_and_holds_the_database_and_files(data: Path, tmp_path: Path) -> None:
    target = tmp_path / "backup"
    manifest = taken(data, target)
    assert check(target) == manifest
    assert (manifest.forebay, manifest.schema) == ("1.2.3", SCHEMA)
    assert manifest.members["files/0-passwd"].path == str(data / "passwd")
    assert target.stat().st_mode & 0o777 == 0o600
    assert sorted(path.name for path in tmp_path.iterdir()) == ["backup", "data"], "nothing else is left"


def test_backup_is_consistent_while_the_database_is_written(data: Path, tmp_path: Path) -> None:
    filler = sqlite3.connect(data / DATABASE, isolation_level=None)
    filler.execute("PRAGMA journal_mode = WAL")
    filler.execute("CREATE TABLE filler (n INTEGER, data BLOB)")
    for n in range(40):
        filler.execute("INSERT INTO filler VALUES (?, randomblob(100000))", (n,))
    seen = []

    def meanwhile(done: int, total: int) -> None:
        seen.append(done)
        filler.execute("INSERT INTO filler VALUES (1000, NULL)")
        filler.execute("DELETE FROM filler WHERE n = ?", (len(seen),))

    target = tmp_path / "backup"
    take(data, {}, target, "", "", meanwhile)
    filler.close()
    assert len(seen) > 3
    restore(target, tmp_path / "new", "x", False)
    with sqlite3.connect(tmp_path / "new" / DATABASE) as found:
        assert [n for (n,) in found.execute("SELECT n FROM filler ORDER BY n")] == list(range(40))
    found.close()


def test_backup_is_valid_if_a_file_changes_during_the_database_copy(
    data: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    add = tarfile.TarFile.addfile

    def change(tar: tarfile.TarFile, entry: tarfile.TarInfo, content: Any) -> None:
        (data / "passwd").write_text("later, and longer than before\n")
        add(tar, entry, content)

    monkeypatch.setattr(tarfile.TarFile, "addfile", change)
    manifest = taken(data, tmp_path / "backup")
    assert manifest.members["files/0-passwd"].bytes == len("someone:hash\n")


def test_backup_check_detects_a_flipped_byte(data: Path, tmp_path: Path) -> None:
    target = tmp_path / "backup"
    taken(data, target)
    content = bytearray(target.read_bytes())
    content[-20_000] ^= 1
    target.write_bytes(content)
    with pytest.raises(BackupError, match=r"damaged: forebay\.db does not match the manifest"):
        check(target)


@pytest.mark.parametrize("what", ["the database", "the settings", "another tar", "a pipe", "a link to nowhere"])
def test_backup_refuses_to_overwrite_a_file_that_is_not_a_backup(data: Path, tmp_path: Path, what: str) -> None:
    target = tmp_path / "target"
    if what == "the database":
        target = data / DATABASE
    elif what == "the settings":
        target.write_text('data_dir = "data"\n')
    elif what == "another tar":
        (tmp_path / "manifest.json").write_text('{"format": 7}')
        with tarfile.open(target, "w") as tar:
            tar.add(tmp_path / "manifest.json", "manifest.json")
    elif what == "a pipe":
        os.mkfifo(target)
    else:
        target.symlink_to(tmp_path / "nowhere")

    def seen() -> dict[Path, object]:
        found = {path: path.lstat() for path in tmp_path.rglob("*")}
        return {path: (at.st_ino, at.st_mode, at.st_size, at.st_mtime_ns) for path, at in found.items()}

    before = seen()
    with pytest.raises(BackupError, match=f"{target.name}: exists and is not a backup"):
        taken(data, target)
    assert seen() == before


def test_backup_overwrites_a_truncated_backup_of_another_version(data: Path, tmp_path: Path) -> None:
    target = tmp_path / "backup"
    taken(data, target)
    with_manifest(target, lambda text: text.replace('"format": 2', '"format": 1'))
    with pytest.raises(VersionError, match="unsupported backup format"):
        check(target)
    target.write_bytes(target.read_bytes()[:5000])
    assert taken(data, target) == check(target)


@pytest.mark.parametrize("path", ["../../x", "x", "", "/x\\u0000", "/x\\ud800", "deep", "endless"])
def test_tampered_manifest_is_rejected(data: Path, tmp_path: Path, path: str) -> None:
    taken(data, tmp_path / "backup")
    changes = {"deep": lambda _: "[" * 100_000, "endless": lambda text: text.replace('"format": 2', '"format": 1e999')}
    with_manifest(tmp_path / "backup", changes.get(path, lambda text: text.replace(str(data / "passwd"), path)))
    with pytest.raises(BackupError, match=r"backup: not a backup: its manifest cannot be read$"):
        check(tmp_path / "backup")


def test_archive_member_that_links_to_itself_is_rejected(data: Path, tmp_path: Path) -> None:
    taken(data, tmp_path / "backup")
    with tarfile.open(tmp_path / "backup") as tar:
        (manifest := tar.extractfile("manifest.json"))
        assert manifest is not None
        entry, content = tar.getmember("manifest.json"), manifest.read()
    with tarfile.open(tmp_path / "backup", "w") as tar:
        tar.addfile(entry, BytesIO(content))
        entry = tarfile.TarInfo(DATABASE)
        entry.type, entry.linkname = tarfile.SYMTYPE, DATABASE
        tar.addfile(entry)
    with pytest.raises(BackupError, match=r"forebay\.db is missing"):
        check(tmp_path / "backup")


def test_archive_member_with_an_impossible_size_is_rejected(data: Path, tmp_path: Path) -> None:
    taken(data, tmp_path / "backup")
    with tarfile.open(tmp_path / "backup") as tar:
        entry = tar.getmember(DATABASE)
    entry.size = 2**70
    content = bytearray((tmp_path / "backup").read_bytes())
    content[entry.offset : entry.offset + 512] = entry.tobuf(tarfile.GNU_FORMAT)
    (tmp_path / "backup").write_bytes(content)
    with pytest.raises(BackupError, match=r"^[^\n]*/backup: "):
        check(tmp_path / "backup")


@pytest.mark.parametrize("content", [b"", b"hello", b"SQLite format 3\0" + bytes(4080)])
def test_check_rejects_a_file_that_is_not_a_backup(tmp_path: Path, content: bytes) -> None:
    (tmp_path / "other").write_bytes(content)
    with pytest.raises(BackupError, match="other: not a backup"):
        check(tmp_path / "other")


def test_check_rejects_a_tar_archive_without_a_manifest(tmp_path: Path) -> None:
    with tarfile.open(tmp_path / "other", "w") as tar:
        tar.add(__file__, "x.py")
    with pytest.raises(BackupError, match="not a backup: it does not begin with a manifest"):
        check(tmp_path / "other")


def test_backup_refuses_a_database_from_a_newer_version(data: Path, tmp_path: Path) -> None:
    taken(data, tmp_path / "good")
    with_meta(data / DATABASE, KEY_MIN_READER, SCHEMA + 1)
    with pytest.raises(VersionError, match=f"newer version .*supports {SCHEMA}"):
        taken(data, tmp_path / "backup")
    assert sorted(path.name for path in tmp_path.iterdir()) == ["data", "good"]


def test_backup_fails_if_there_is_no_database(tmp_path: Path) -> None:
    with pytest.raises(BackupError, match="no database to back up"):
        take(tmp_path, {}, tmp_path / "backup", "", "", quiet)


def test_unwritable_target_raises_a_backup_error(data: Path, tmp_path: Path) -> None:
    with pytest.raises(BackupError, match="nowhere"):
        taken(data, tmp_path / "nowhere" / "backup")


def test_backup_refuses_to_fill_the_disk_of_the_store(
    data: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    free = 2 * (data / DATABASE).stat().st_size
    monkeypatch.setattr(os, "statvfs", lambda _: os.statvfs_result((1, 1, 10 * free, free, free, 0, 0, 0, 0, 255)))
    with pytest.raises(BackupError, match="write it to another disk"):
        taken(data, tmp_path / "backup")
    assert not list(tmp_path.glob("backup*"))


@pytest.mark.parametrize("keeps", [True, False])
def test_backup_asks_for_the_room_of_the_database_and_its_log_and_is_marked(tmp_path, keeps):
    path, target, room = tmp_path / DATABASE, tmp_path / "backup", Mock()
    with small_log(path):
        size = file_bytes(path) + file_bytes(beside(path, "-wal"))
        take(tmp_path, {}, target, "", "", Mock(), room=room, keeps=keeps)
    room.require.assert_called_once_with(tmp_path, 2 * size, size if keeps else 0)
    restore(target, tmp_path / "new", "old", replace=False)
    assert read_rows(tmp_path / "new" / DATABASE, "").meta[FROM_BACKUP] == 1


def test_member_that_the_manifest_lacks_is_damage(data, tmp_path):
    taken(data, tmp_path / "backup")
    with tarfile.open(tmp_path / "backup", "a") as tar:
        tar.add(data / "passwd", "extra")
    with pytest.raises(BackupError, match="'extra' is not in the manifest"):
        check(tmp_path / "backup")


def test_damaged_database_does_not_replace_a_good_backup(data, tmp_path):
    good = taken(data, tmp_path / "backup")
    overwrite(data / DATABASE, pages_of(data / DATABASE, "will", "leaf")[0], bytes(PAGE))
    with pytest.raises(BackupError, match=r"damaged|malformed"):
        taken(data, tmp_path / "backup")
    assert check(tmp_path / "backup") == good
