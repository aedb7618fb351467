"""The free-space requirement of operations, and the cleanup of their leftover files."""

import os
from collections.abc import Callable
from contextlib import closing
from pathlib import Path
from unittest.mock import create_autospec

import pytest

from gateway.broker.store import space, startup
from gateway.broker.store.db.connection import DATABASE, beside
from gateway.broker.store.space import NoRoomError, Room
from gateway.broker_access.backup import take
from gateway.manage.doctor.finding import finding_of
from gateway.manage.doctor.store import old_copies
from tests.unit.gateway.broker.store.opened import Opened
from tests.unit.gateway.broker.store.pages import PAGE, overwrite, pages_of
from tests.unit.gateway.broker.store.plant import readings
from tests.unit.gateway.broker.store.segments import segment

MIB = 1 << 20


def sparse(path: Path, mib: int, age: int = 0) -> Path:
    path.parent.mkdir(exist_ok=True)
    with path.open("wb") as file:
        file.truncate(mib * MIB)
    os.utime(path, (1000 - age, 1000 - age))
    return path


def disk(monkeypatch: pytest.MonkeyPatch, folder: Path, mib: int) -> None:
    """Make the folder look like a file system of this size."""

    def figures(_: object) -> os.statvfs_result:
        free = mib * MIB - sum(path.stat().st_size for path in folder.iterdir())
        return os.statvfs_result((1, 1, mib * MIB, free, free, 0, 0, 0, 0, 255))

    monkeypatch.setattr(os, "statvfs", figures)


@pytest.mark.parametrize(
    ("quota", "peak", "kept", "fits"),
    [
        (400, 828, 0, True),
        (400, 829, 0, False),
        (400, 272, 136, True),
        (400, 274, 137, False),  # a full store and its salvage
        (5000, 736, 736, True),
        (5000, 737, 737, False),  # a salvage of the present one
    ],
)
def test_operation_must_leave_disk_space_for_messages_and_a_database_salvage(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, quota: int, peak: int, kept: int, fits: bool
) -> None:
    sparse(tmp_path / DATABASE, 100)
    disk(monkeypatch, tmp_path, 1000)
    room = Room(tmp_path, 64 * MIB, quota * MIB)
    if fits:
        room.require(tmp_path, peak * MIB, kept * MIB)
    else:
        with pytest.raises(NoRoomError, match="must stay free for messages and a salvage"):
            room.require(tmp_path, peak * MIB, kept * MIB)


def test_old_database_copies_are_reported_and_deleted_to_make_room_for_messages(
    opened: Callable[..., Opened], path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    older = sparse(path.with_name(f"{DATABASE}.damaged-2"), 40, age=1)
    newer = sparse(path.with_name(f"{DATABASE}.before-restore"), 40)
    one = opened(min_free_bytes=30 * MIB)
    assert one.store.stats().old_copies == {older.name: 40 * MIB, newer.name: 40 * MIB}
    disk(monkeypatch, path.parent, 100)
    assert one.commit(readings(1)) is None
    assert one.store.stats().old_copies == {newer.name: 40 * MIB}
    [finding] = map(finding_of, old_copies({"old_copies": [{"name": newer.name, "bytes": 40 * MIB}]}))
    assert newer.name in finding.what


def test_salvage_deletes_the_previous_damaged_copy_to_make_room(
    opened: Callable[..., Opened], path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    first = sparse(path.with_name(f"{DATABASE}.damaged-1"), 10)
    sparse(path, 10)
    disk(monkeypatch, path.parent, 25)
    assert "set aside" in opened().snapshot.damage[0] and not first.exists()


def test_startup_deletes_leftover_files_of_killed_operations(opened: Callable[..., Opened], path: Path) -> None:
    folder = path.parent
    folder.mkdir()
    left = ["backup-download-x/backup.part", "backup/b.part", "backup/b.database", "passwd.restoring"]
    for name in (*left, f"{DATABASE}.patched", "backup/b", "notes.part"):
        sparse(folder / name, 1)
    opened().close()
    found = {str(one.relative_to(folder)) for one in folder.rglob("*")}
    assert found == {DATABASE, f"{DATABASE}.spare", "forebay.lock", "backup", "backup/b", "notes.part"}


def test_cleanup_keeps_the_files_of_a_running_backup(data: Path) -> None:
    take(data, {}, data / "b", "", "", lambda *_: space.remove_unfinished(data))
    assert [one.name for one in data.glob("b*")] == ["b"]


def test_user_backup_next_to_the_database_is_not_treated_as_an_old_copy(tmp_path: Path) -> None:
    ours = {f"forebay.db.20260101T120000Z{end}" for end in ("", "-wal", ".journal")}
    for name in (*ours, "forebay.db.20260101T120000Z.tar"):
        (tmp_path / name).touch()
    assert {path.name for path in space.old_copies(tmp_path)} == ours


def test_old_database_copy_is_deleted_together_with_its_journal(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    sparse(tmp_path / f"{DATABASE}.before-restore.journal", 4, age=2)
    sparse(tmp_path / f"{DATABASE}.before-restore", 10, age=1)
    newer = [sparse(tmp_path / f"{DATABASE}.damaged-1{end}", 1) for end in ("", "-wal")]
    disk(monkeypatch, tmp_path, 16)
    assert space.make_room(tmp_path, MIB, "a test")
    assert sorted(tmp_path.iterdir()) == newer


def test_salvage_that_lacks_space_runs_at_the_next_start(
    opened: Callable[..., Opened], path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    one = opened(durability="os")
    assert one.commit(segment(1, [bytes(50_000)])) is None
    one.close()
    overwrite(path, pages_of(path, "dictionary_copy", "leaf")[0], bytes(PAGE))
    with monkeypatch.context() as patch:
        disk(patch, path.parent, 1)
        with closing(opened(durability="os")) as one:
            assert "no room for a salvage" in one.snapshot.damage[-1]
    monkeypatch.setattr(startup, "_CHECK_BYTES", 0)  # a large file is checked only if it is suspect
    one = opened(durability="os")
    assert "set aside" in one.snapshot.damage[0] and len(one.snapshot.segments) == 1


def test_replaced_history_counts_as_room_for_the_database_and_its_log(tmp_path, monkeypatch):
    database = sparse(tmp_path / DATABASE, 10)
    sparse(beside(database, "-wal"), 4)
    sparse(tmp_path / f"{DATABASE}.before-restore-history-1/file", 6)
    monkeypatch.setattr(space, "free_bytes", create_autospec(space.free_bytes, side_effect=[9 * MIB, 9 * MIB - 1]))
    assert [space.can_salvage(database) for _ in range(2)] == [True, False]


def test_cleanup_deletes_a_link_but_not_the_folder_behind_it(tmp_path):
    kept = sparse(tmp_path / "own" / "file", 0)
    (tmp_path / "backup-download-x").symlink_to(kept.parent)
    space.remove_unfinished(tmp_path)
    assert sorted(tmp_path.rglob("*")) == [kept.parent, kept]


def test_old_copy_that_cannot_be_deleted_keeps_its_journal(tmp_path, monkeypatch):
    copy = sparse(tmp_path / f"{DATABASE}.damaged-1", 0)
    journal = sparse(beside(copy, ".journal"), 0)

    def unlink(path):
        if path == copy:
            raise PermissionError
        os.unlink(path)

    with monkeypatch.context() as patch:
        patch.setattr(Path, "unlink", unlink)
        assert not space.make_room(tmp_path, 1 << 62, "messages")
    assert journal.exists()


def test_a_salvage_around_bad_sectors_needs_room_for_two_copies(tmp_path, monkeypatch):
    database = sparse(tmp_path / DATABASE, 10)
    monkeypatch.setattr(space, "free_bytes", lambda folder: 15 * MIB)
    assert [space.can_salvage(database, has_bad_sectors) for has_bad_sectors in (False, True)] == [True, False]
