"""A restore is atomic, whichever step fails and whenever the process is killed."""

import os
import shutil
import sqlite3
from collections.abc import Callable
from contextlib import closing
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import pytest

from gateway.broker.history.reader import Reading, Selection
from gateway.broker.store.admin.history_files import FOLDER, MANIFEST, RESTORED
from gateway.broker.store.db.connection import DATABASE, StoreError
from gateway.broker.store.db.lock import DirectoryLock
from gateway.broker.store.db.migrations import KEY_SCHEMA, SCHEMA
from gateway.broker_access import backup
from gateway.broker_access.backup import BackupError, VersionError, take
from gateway.broker_access.restore import Confinement, restore
from tests.support.history_files import T0, write_history
from tests.unit.gateway.broker.store.backups import quiet, taken, with_meta
from tests.unit.gateway.broker.store.opened import Opened

LONG = "the-settings-of-this-gateway.toml"
TOO_LONG = "x" * 240  # a stamp that the database and its log can have, but not that file, whose turn comes last


def contents(folder: Path) -> dict[Path, bytes]:
    return {path: path.read_bytes() for path in folder.rglob("*") if path.is_file() and path.name != "forebay.lock"}


def test_backup_is_restored_to_its_original_location(data: Path, tmp_path: Path) -> None:
    taken(data, tmp_path / "backup")
    with_meta(data / DATABASE, "later", 1)
    (data / "passwd").write_text("later\n")
    with pytest.raises(BackupError, match=r"forebay\.db: already exists"):
        restore(tmp_path / "backup", data, "old", False)
    assert (data / "passwd").read_text() == "later\n"
    done = restore(tmp_path / "backup", data, "old", True)
    assert f"{data / DATABASE}: restored" in done
    assert (data / "passwd").read_text() == "someone:hash\n"
    assert (data / "passwd.old").read_text() == "later\n"
    opened = Opened(data / DATABASE)
    assert "later" not in opened.snapshot.meta
    assert opened.snapshot.damage == []
    opened.close()


def test_database_can_be_restored_without_the_other_files(data: Path, tmp_path: Path) -> None:
    taken(data, tmp_path / "backup")
    (data / "passwd").unlink()
    restore(tmp_path / "backup", tmp_path / "new", "old", False, files=False)
    assert not (data / "passwd").exists()
    assert (tmp_path / "new" / DATABASE).exists()


def test_restore_defaults_to_the_original_data_folder(data: Path, tmp_path: Path) -> None:
    taken(data, tmp_path / "backup")
    data.rename(tmp_path / "lost")
    restore(tmp_path / "backup", None, "old", False)
    assert {path.name for path in data.iterdir()} == {DATABASE, "passwd", "forebay.lock"}


def test_file_permissions_are_restored(data: Path, tmp_path: Path) -> None:
    (data / "passwd").chmod(0o600)
    shared = tmp_path / "system" / "certificates" / "authorities.pem"
    shared.parent.mkdir(parents=True)
    shared.touch()
    shared.chmod(0o644)
    take(data, {path: path for path in (shared, data / "passwd")}, tmp_path / "backup", "", "", quiet)
    (tmp_path / "system").rename(tmp_path / "lost")
    if os.geteuid() == 0:
        os.chown(data, 5883, 5883)
    restore(tmp_path / "backup", None, "old", True)
    assert (shared.stat().st_mode & 0o777, (data / "passwd").stat().st_mode & 0o777) == (0o644, 0o600)
    assert {path.stat().st_uid for path in (shared, *shared.parents[:2])} == {data.stat().st_uid}


def test_old_write_ahead_log_is_not_applied_to_the_restored_database(data: Path, tmp_path: Path) -> None:
    taken(data, tmp_path / "backup")
    (data / f"{DATABASE}-wal").write_bytes(b"of another database")
    restore(tmp_path / "backup", data, "old", True)
    assert not (data / f"{DATABASE}-wal").exists()
    assert [path.read_bytes() for path in data.glob("*.damaged-*-wal")] == [b"of another database"]


def test_restore_is_refused_while_a_gateway_runs(data: Path, tmp_path: Path) -> None:
    taken(data, tmp_path / "backup")
    lock = DirectoryLock(data / "forebay.lock")
    with pytest.raises(StoreError, match="in use"):
        restore(tmp_path / "backup", data, "old", True)
    lock.release()


@pytest.mark.parametrize("left", [0, 10, 511, 700, 2000, 20_000])
def test_truncated_backup_is_refused_and_changes_nothing(data: Path, tmp_path: Path, left: int) -> None:
    target = tmp_path / "backup"
    taken(data, target)
    whole = target.read_bytes()
    assert len(whole) > 20_000
    target.write_bytes(whole[:left])
    before = {path.name: path.read_bytes() for path in data.iterdir() if path.is_file()}
    with pytest.raises(BackupError, match=r"backup: (not a backup|truncated|damaged)"):
        restore(target, data, "old", True)
    assert {path.name: path.read_bytes() for path in data.iterdir() if path.name != "forebay.lock"} == {
        name: content for name, content in before.items() if name != "forebay.lock"
    }


def test_backup_that_needs_a_newer_version_is_not_restored(
    data: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    taken(data, tmp_path / "backup")
    monkeypatch.setattr(backup, "SCHEMA", 2)
    before = {path: path.read_bytes() for path in tmp_path.rglob("*") if path.is_file()}
    for folder in (None, tmp_path / "new"):
        with pytest.raises(VersionError, match=r"newer version .*supports 2"):
            restore(tmp_path / "backup", folder, "old", True)
    assert {path: path.read_bytes() for path in tmp_path.rglob("*") if path.is_file()} == before
    assert not (tmp_path / "new").exists()


def test_backup_with_a_newer_but_compatible_schema_is_restored(data: Path, tmp_path: Path) -> None:
    with_meta(data / DATABASE, KEY_SCHEMA, SCHEMA + 1)
    assert taken(data, tmp_path / "backup").schema == SCHEMA + 1
    restore(tmp_path / "backup", tmp_path / "new", "old", True)
    Opened(tmp_path / "new" / DATABASE).close()


def test_failure_to_replace_one_file_leaves_all_files_unchanged(data: Path, tmp_path: Path) -> None:
    (data / LONG).touch()
    take(data, {path: path for path in (data / "passwd", data / LONG)}, tmp_path / "backup", "", "", quiet)
    with_meta(data / DATABASE, "later", 1)
    (data / "passwd").unlink()
    before = contents(data)
    with pytest.raises(BackupError, match=f"{LONG}: cannot be written"):
        restore(tmp_path / "backup", None, TOO_LONG, True)
    assert contents(data) == before


def test_kill_at_any_step_leaves_the_old_or_new_database(
    data: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    taken(data, tmp_path / "backup")
    with closing(sqlite3.connect(data / DATABASE)) as gateway:
        gateway.execute("PRAGMA journal_mode = WAL")
        with_meta(data / DATABASE, "later", 1)
        shutil.copytree(data, tmp_path / "crashed")
    shutil.rmtree(data)
    (tmp_path / "crashed").rename(data)
    assert (data / f"{DATABASE}-wal").stat().st_size > 0, "the last commits are only there"
    left: list[Path] = []

    def watched(step: Callable[..., Any]) -> Callable[..., Any]:
        def run(*arguments: Any, **options: Any) -> None:
            step(*arguments, **options)
            left.append(tmp_path / f"killed-{len(left)}")
            shutil.copytree(data, left[-1])

        return run

    for name in ("link", "rename", "replace", "unlink"):
        monkeypatch.setattr(os, name, watched(getattr(os, name)))
    restore(tmp_path / "backup", None, "old", True)
    monkeypatch.undo()
    later = []
    for folder in left:
        with closing(sqlite3.connect(folder / DATABASE)) as found:
            later.append(found.execute("SELECT count(*) FROM meta WHERE key = 'later'").fetchone()[0])
    assert later == sorted(later, reverse=True) and set(later) == {0, 1}
    with closing(sqlite3.connect(data / f"{DATABASE}.old")) as old:
        assert old.execute("SELECT count(*) FROM meta WHERE key = 'later'").fetchone() == (1,)


def test_old_files_are_renamed_if_hard_links_are_unsupported(
    data: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def refused(*_: object, **__: object) -> None:
        raise PermissionError

    taken(data, tmp_path / "backup")
    (data / "passwd").write_text("later")
    monkeypatch.setattr(os, "link", refused)
    restore(tmp_path / "backup", None, "old", True)
    assert [(data / name).read_text() for name in ("passwd", "passwd.old")] == ["someone:hash\n", "later"]


def test_restore_is_refused_while_the_old_database_is_open(data: Path, tmp_path: Path) -> None:
    taken(data, tmp_path / "backup")
    with closing(sqlite3.connect(data / DATABASE)) as other:
        other.execute("PRAGMA journal_mode = WAL")
        other.execute("SELECT * FROM meta").fetchall()
        with pytest.raises(BackupError, match=r"forebay\.db-wal: .*another program"):
            restore(tmp_path / "backup", None, "old", True)
    restore(tmp_path / "backup", None, "old", True)


def test_damaged_database_is_moved_aside_with_its_write_ahead_log(data: Path, tmp_path: Path) -> None:
    (data / LONG).touch()
    take(data, {data / LONG: data / LONG}, tmp_path / "backup", "", "", quiet)
    with closing(sqlite3.connect(data / DATABASE)) as gateway:
        gateway.execute("PRAGMA journal_mode = WAL")
        with_meta(data / DATABASE, "large", bytes(200_000))
        gateway.execute("PRAGMA wal_checkpoint(TRUNCATE)")
        with_meta(data / DATABASE, "later", 1)
        log = (data / f"{DATABASE}-wal").read_bytes()
    damaged = {DATABASE: b"cut", f"{DATABASE}-wal": log}  # too short for SQLite to bring the log into it
    for name, content in damaged.items():
        (data / name).write_bytes(content)
    with pytest.raises(BackupError, match=LONG):
        restore(tmp_path / "backup", None, TOO_LONG, True)
    assert {name: (data / name).read_bytes() for name in damaged} == damaged
    assert not [path for path in data.iterdir() if path.name.endswith((TOO_LONG, "-wal")) and path.name not in damaged]
    restore(tmp_path / "backup", None, "old", True)
    assert [(data / f"{DATABASE}.old{ending}").read_bytes() for ending in ("", "-wal")] == list(damaged.values())
    opened = Opened(data / DATABASE)
    assert "later" not in opened.snapshot.meta and opened.snapshot.damage == []
    opened.close()


def test_file_backed_up_under_two_paths_is_restored_to_both(data: Path, tmp_path: Path) -> None:
    (tmp_path / "link").symlink_to(data)
    paths = [data / "passwd", tmp_path / "link" / "passwd"]
    take(data, {path: path for path in paths}, tmp_path / "backup", "", "", quiet)
    (data / "passwd").write_text("later")
    restore(tmp_path / "backup", None, "old", True)
    assert [path.read_text() for path in paths] == ["someone:hash\n"] * 2
    assert (data / "passwd.old").read_text() == "later"
    (tmp_path / "link").unlink()
    restore(tmp_path / "backup", None, "older", True)
    assert [path.read_text() for path in paths] == ["someone:hash\n"] * 2, "a machine without the link has both"


def test_restore_preserves_symbolic_links(data: Path, tmp_path: Path) -> None:
    """certbot uses symbolic links and renews the files that they point to."""
    (data / "passwd").rename(tmp_path / "behind")
    (data / "passwd").symlink_to(tmp_path / "behind")
    taken(data, tmp_path / "backup")
    (tmp_path / "behind").write_text("later")
    restore(tmp_path / "backup", None, "old", True)
    assert (data / "passwd").is_symlink()
    assert (tmp_path / "behind").read_text() == "someone:hash\n"
    assert (tmp_path / "behind.old").read_text() == "later"


def test_restoring_two_files_to_the_same_path_is_refused(data: Path, tmp_path: Path) -> None:
    other = tmp_path / "other" / "passwd"
    other.parent.mkdir()
    other.write_text("nobody")
    take(data, {path: path for path in (data / "passwd", other)}, tmp_path / "backup", "", "", quiet)
    shutil.rmtree(other.parent)
    other.parent.symlink_to(data)
    before = contents(data)
    with pytest.raises(BackupError, match="separate files in the backup but the same file here"):
        restore(tmp_path / "backup", None, "old", True)
    assert contents(data) == before


def test_a_restore_elsewhere_goes_wholly_there_while_the_gateway_runs(data: Path, tmp_path: Path) -> None:
    taken(data, tmp_path / "backup")
    (data / "passwd").write_text("later")
    lock = DirectoryLock(data / "forebay.lock")
    restore(tmp_path / "backup", tmp_path / "new", "old", False)
    assert (data / "passwd").read_text() == "later"
    assert (tmp_path / "new/passwd").read_text() == "someone:hash\n"
    lock.release()


def test_the_undo_file_of_a_killed_salvage_stays_with_the_old_database(data: Path, tmp_path: Path) -> None:
    take(data, {}, tmp_path / "backup", "", "", quiet)
    original = (data / DATABASE).read_bytes()
    (data / f"{DATABASE}.undo").write_bytes(original[:8192])
    (data / DATABASE).write_bytes(bytes(8192) + original[8192:])
    restore(tmp_path / "backup", None, "old", True)
    assert not (data / f"{DATABASE}.undo").exists()
    assert (data / f"{DATABASE}.old").read_bytes()[:16] == original[:16]


@pytest.fixture
def upload(data, tmp_path):
    """Take a backup, add a user and a token, and give the places that its upload may write to."""
    taken(data, tmp_path / "backup")
    for name in ("passwd", "tokens"):
        (data / name).write_text("later\n")
    return Confinement(data, [data], [], [data / "passwd", data / "tokens", data / "absent"])


def test_data_only_upload_leaves_users_and_tokens_alone(data, tmp_path, upload):
    restore(tmp_path / "backup", data, "old", True, files=False, within=upload)
    assert (data / "passwd").read_text() == (data / "tokens").read_text() == "later\n"


def test_whole_upload_sets_aside_the_tokens_that_it_lacks(data, tmp_path, upload):
    restore(tmp_path / "backup", data, "old", True, within=upload)
    assert (data / "passwd").read_text() == "someone:hash\n"
    assert not (data / "tokens").exists()
    assert (data / "tokens.old").read_text() == "later\n"


def test_upload_from_a_gateway_with_other_folders_changes_nothing(data, tmp_path, upload):
    before = contents(data)
    with pytest.raises(BackupError, match="outside this gateway's data folder"):
        restore(tmp_path / "backup", None, "old", True, within=upload._replace(data_dir=tmp_path))
    with pytest.raises(BackupError, match="outside this gateway's folders"):
        restore(tmp_path / "backup", None, "old", True, within=Confinement(data, [tmp_path / "dat"], [], []))
    assert contents(data) == before


def test_restore_that_would_use_the_disks_reserve_changes_nothing(data, tmp_path, upload):
    before = contents(data)
    with pytest.raises(BackupError):
        restore(tmp_path / "backup", data, "old", True, within=upload, min_free_bytes=1 << 60)
    assert contents(data) == before


def test_upload_is_confined_by_real_paths(tmp_path):
    (own := tmp_path / "data").mkdir()
    (own / "link").symlink_to(tmp_path)
    within = Confinement(own, [own], [tmp_path / "settings"], [tmp_path / "tokens"])
    names = ["data/a/b", "settings", "tokens", "data/link/a", "data/../a", "data2/a", "settings/a"]
    assert [name for name in names if within.allows(tmp_path / name)] == names[:3]


def test_history_of_an_interrupted_restore_is_discarded(data, tmp_path):
    take(data, {}, tmp_path / "backup", "", "", Mock())
    (data / RESTORED).mkdir()
    (data / RESTORED / MANIFEST).touch()
    restore(tmp_path / "backup", data, "old", replace=True)
    assert list(data.glob("history*")) == []


@pytest.mark.parametrize("has_manifest", [True, False])
def test_history_of_a_backup_replaces_the_one_beside_the_database(data, tmp_path, has_manifest):
    written, new = write_history(data, [[("saved", b"", T0)]]), tmp_path / "new"
    write_history(new, [[("replaced", b"", T0)]])
    if not has_manifest:
        (written.path / MANIFEST).unlink()
    take(data, {}, tmp_path / "backup", "", "", quiet, history=True)
    assert restore(tmp_path / "backup", new, "old", True, files=False) == [
        f"{new / name}: restored" for name in (DATABASE, FOLDER)
    ]
    reading = Reading(new, Selection())
    assert ([stored.message.topic for stored in reading], not reading.missing()) == ([b"saved"], has_manifest)


def test_settings_that_only_0_9_0_could_read_are_restored_as_valid_toml(data: Path, tmp_path: Path) -> None:
    settings = data / "forebay.toml"
    settings.write_bytes("# Süd\r\nname = \u201cline-4\u201d\r\n".encode("cp1252"))
    take(data, {settings: settings}, tmp_path / "backup", "", "", quiet)
    restore(tmp_path / "backup", data, "old", True)
    assert settings.read_text() == '# Süd\nname = "line-4"\n'
