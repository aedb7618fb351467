"""The gateway starts from any database files that a power cut leaves, with every row that can still be read."""

import os
import random
import shutil
import sqlite3
from collections.abc import Callable
from pathlib import Path

import pytest

from gateway.broker.store import space
from gateway.broker.store.admin.queue_reader import waiting
from gateway.broker.store.db.connection import DATABASE, beside
from gateway.broker.store.db.migrations import create
from gateway.broker.store.salvage.rebuild import salvage
from gateway.common.base.store_batch import DAMAGE_COUNTER, Batch, SessionRow, Snapshot
from tests.unit.gateway.broker.store.opened import Opened
from tests.unit.gateway.broker.store.pages import PAGE, overwrite, pages_of
from tests.unit.gateway.broker.store.small_log import small_log

pytestmark = pytest.mark.slow

Open = Callable[..., Opened]

SESSIONS = 700
SEGMENTS = 200


def records_of(number: int) -> bytes:
    """Return three pages that do not compress."""
    return random.Random(number).randbytes(12_000)


def filled(opened: Open) -> Snapshot:
    """Fill a database until every table has several pages, and return its contents."""
    one = opened(durability="os")
    for number in range(1, SEGMENTS + 1):
        batch = Batch(number)
        batch.segment_id, batch.segment_last = number * 10, number * 10 + 9
        batch.targets, batch.records = number.to_bytes(4, "big") * 20, records_of(number)
        if number == 1:
            batch.sessions = [(sid, f"client-{sid:04}", 0, 60, 0) for sid in range(1, SESSIONS + 1)]
            batch.cursors = {sid: sid.to_bytes(4, "big") * 50 for sid in range(1, SESSIONS + 1)}
            batch.subscriptions = [(sid, f"plant/{n}/#", 1, 0) for sid in range(1, SESSIONS + 1) for n in range(4)]
            batch.retained = {f"plant/line-{n:04}/state": n.to_bytes(4, "big") * 60 for n in range(400)}
            batch.wills = {f"client-{sid:04}": b"gone" * 40 for sid in range(1, SESSIONS + 1)}
            batch.bridge = {f"birth {n} plant": b"born" * 40 for n in range(SESSIONS)}
            batch.delayed = dict.fromkeys(range(1, SESSIONS + 1), b"late" * 40)
            batch.counters = [(sid, "matched", sid) for sid in range(SESSIONS)]
        assert one.commit(batch) is None
    one.close()
    one = opened()
    snapshot = one.snapshot
    one.close()
    assert snapshot.damage == []
    return snapshot


def asides(path: Path) -> list[str]:
    return sorted(file.name for file in path.parent.glob("forebay.db.damaged-*"))


def intact_sessions(snapshot: Snapshot) -> set[SessionRow]:
    """Return the sessions, except those recovered from the index."""
    marked = {sid for sid, name, _ in snapshot.counters if name == DAMAGE_COUNTER}
    return {row for row in snapshot.sessions if row[0] not in marked or row[3] == 60}


def old_counters(snapshot: Snapshot) -> set[tuple[int, str, int]]:
    return {row for row in snapshot.counters if row[1] not in (DAMAGE_COUNTER, "dropped.damaged")}


def total(snapshot: Snapshot) -> int:
    return sum(
        len(list(rows))
        for rows in (
            intact_sessions(snapshot),
            snapshot.cursors,
            snapshot.subscriptions,
            snapshot.retained,
            snapshot.wills,
            snapshot.bridge,
            snapshot.delayed,
            old_counters(snapshot),
            snapshot.segments,
        )
    )


def assert_nothing_invented(before: Snapshot, after: Snapshot) -> None:
    assert intact_sessions(after) <= set(before.sessions)
    assert {row[:3] for row in after.sessions} <= {row[:3] for row in before.sessions}
    assert after.cursors.items() <= before.cursors.items()
    assert set(after.subscriptions) <= set(before.subscriptions)
    assert set(after.retained) <= set(before.retained)
    assert set(after.wills) <= set(before.wills)
    assert set(after.bridge) <= set(before.bridge)
    assert set(after.delayed) <= set(before.delayed)
    assert old_counters(after) <= set(before.counters)
    assert set(after.segments) <= set(before.segments)


@pytest.mark.parametrize("content", [bytes(400_000), b"This is a text file.\n" * 900, b"x", os.urandom(70_000)])
def test_file_that_is_not_a_database_is_set_aside_unchanged(opened: Open, path: Path, content: bytes) -> None:
    path.parent.mkdir()
    path.write_bytes(content)
    one = opened()
    assert total(one.snapshot) == 0
    assert len(one.snapshot.damage) == 1
    assert "kept nothing" in one.snapshot.damage[0]
    (aside,) = asides(path)
    assert aside in one.snapshot.damage[0]
    assert (path.parent / aside).read_bytes() == content
    one.close()
    assert opened().snapshot.damage == []


def test_an_empty_file_is_treated_as_a_new_database(opened: Open, path: Path) -> None:
    path.parent.mkdir()
    path.touch()
    assert opened().snapshot.damage == []


def test_a_database_of_another_application_is_set_aside(opened: Open, path: Path) -> None:
    path.parent.mkdir()
    connection = sqlite3.connect(path)
    connection.execute("CREATE TABLE photo (id INTEGER PRIMARY KEY)")
    connection.close()
    assert len(opened().snapshot.damage) == 1
    assert len(asides(path)) == 1


def test_zeroed_first_page_loses_no_rows(opened: Open, path: Path) -> None:
    before = filled(opened)
    overwrite(path, 1, bytes(PAGE))
    one = opened()
    assert_nothing_invented(before, one.snapshot)
    assert total(one.snapshot) == total(before)
    assert all(records == records_of(segment // 10) for segment, records in one.read(*range(10, 2001, 10)))


def test_truncated_file_keeps_the_rows_before_the_truncation(opened: Open, path: Path) -> None:
    before = filled(opened)
    os.truncate(path, pages_of(path, "segment", "leaf")[SEGMENTS // 2] * PAGE + 100)
    after = opened().snapshot
    assert_nothing_invented(before, after)
    assert after.sessions == before.sessions
    assert after.cursors == before.cursors
    assert after.subscriptions == before.subscriptions
    assert SEGMENTS * 0.3 < len(after.segments) < SEGMENTS
    assert any("segment" in line for line in after.damage)


@pytest.mark.parametrize("table", ["session", "cursor", "subscription", "retained", "will", "counter", "segment"])
def test_damaged_leaf_page_loses_only_its_rows(opened: Open, path: Path, table: str) -> None:
    before = filled(opened)
    leaves = pages_of(path, table, "leaf")
    assert len(leaves) >= 3
    overwrite(path, leaves[len(leaves) // 2], b"\xff" * PAGE)
    after = opened().snapshot
    assert_nothing_invented(before, after)
    lost = total(before) - total(after)
    assert 0 < lost <= total(before) / len(leaves) * 2
    assert any(f"table {table}: 1 unreadable" in line for line in after.damage)
    name = "segments" if table == "segment" else {"session": "sessions", "cursor": "cursors"}.get(table, "")
    if name:  # rows from both sides of the gap
        assert len(getattr(after, name)) >= len(getattr(before, name)) * 0.6
        keys = [row if isinstance(row, int) else row[0] for row in getattr(before, name)]
        kept = {row if isinstance(row, int) else row[0] for row in getattr(after, name)}
        assert {keys[0], keys[-1]} <= kept


def test_three_separate_damaged_leaf_pages_lose_only_their_rows(opened: Open, path: Path) -> None:
    before = filled(opened)
    leaves = pages_of(path, "subscription", "leaf")
    for leaf in (leaves[1], leaves[len(leaves) // 2], leaves[-2]):
        overwrite(path, leaf, bytes(PAGE))
    after = opened().snapshot
    assert_nothing_invented(before, after)
    share = len(before.subscriptions) / len(leaves)
    assert len(before.subscriptions) - len(after.subscriptions) < 3 * share * 1.5
    assert any("table subscription: 3 unreadable" in line for line in after.damage)


@pytest.mark.parametrize("table", ["session", "cursor", "segment"])
def test_damaged_root_page_loses_no_rows_if_the_leaves_are_intact(opened: Open, path: Path, table: str) -> None:
    before = filled(opened)
    overwrite(path, pages_of(path, table, "interior")[0], os.urandom(PAGE))
    one = opened()
    assert_nothing_invented(before, one.snapshot)
    assert total(one.snapshot) == total(before)
    assert any(f"table {table}: 1 unreadable" in line for line in one.snapshot.damage)
    assert all(records for _, records in one.read(*[segment for segment, _, _ in before.segments]))


@pytest.mark.parametrize("table", ["subscription", "retained", "will", "counter"])
def test_damaged_root_of_a_without_rowid_table_loses_only_the_rows_in_that_page(
    opened: Open, path: Path, table: str
) -> None:
    before = filled(opened)
    root, *below = pages_of(path, table, "interior")
    assert below or table in ("subscription", "counter"), "the inner pages below the root hold rows too"
    rows = int.from_bytes(path.read_bytes()[(root - 1) * PAGE :][3:5])
    overwrite(path, root, bytes(PAGE))
    after = opened().snapshot
    assert_nothing_invented(before, after)
    lost = total(before) - total(after)
    if table == "counter":  # some of its rows are the store's own
        assert 0 < lost <= rows
    else:
        assert lost == rows
    if table in ("retained", "will"):
        assert (0, "dropped.damaged", lost) in after.counters


def test_no_rows_are_lost_if_the_first_page_and_roots_are_damaged(opened: Open, path: Path) -> None:
    before = filled(opened)
    for page in [pages_of(path, table, "interior")[0] for table in ("session", "cursor", "segment")] + [1]:
        overwrite(path, page, bytes(PAGE))
    after = opened().snapshot
    assert_nothing_invented(before, after)
    assert total(after) == total(before)
    assert not beside(path, ".patched").exists()


def test_salvage_does_not_bring_back_deleted_rows(opened: Open, path: Path) -> None:
    filled(opened)
    one, batch = opened(), Batch(1)
    batch.gone = list(range(100, 600))
    batch.dead_segments = list(range(500, 1500, 10))
    assert one.commit(batch) is None
    one.close()
    for table in ("session", "cursor", "segment"):
        overwrite(path, pages_of(path, table, "interior")[0], bytes(PAGE))
    after = opened().snapshot
    assert [sid for sid, *_ in after.sessions] == [*range(1, 100), *range(600, SESSIONS + 1)]
    assert list(after.cursors) == [*range(1, 100), *range(600, SESSIONS + 1)]
    assert [segment for segment, _, _ in after.segments] == [*range(10, 500, 10), *range(1500, 2001, 10)]


@pytest.mark.parametrize("seed", range(6))
def test_store_starts_after_random_pages_are_overwritten(opened: Open, path: Path, seed: int) -> None:
    before = filled(opened)
    chance = random.Random(seed)
    pages = path.stat().st_size // PAGE
    for _ in range(8):
        overwrite(path, chance.randrange(2, pages + 1), chance.randbytes(PAGE))
    path.with_name("forebay.db.suspect").touch()
    one = opened()
    assert_nothing_invented(before, one.snapshot)
    assert one.snapshot.damage
    assert total(one.snapshot) > total(before) * 0.5
    for segment, records in one.read(*[segment for segment, _, _ in one.snapshot.segments]):
        assert records in (b"", records_of(segment // 10))
    assert len(asides(path)) == 1


def test_segments_with_lost_records_keep_their_target_lists(opened: Open, path: Path) -> None:
    before = filled(opened)
    data = path.read_bytes()
    page = data.index(records_of(77)[-100:]) // PAGE + 1  # an overflow page of segment 770
    overwrite(path, page, bytes(PAGE))
    os.truncate(path, len(data) - PAGE)  # and a reason to salvage
    one = opened()
    assert (770, 779, (77).to_bytes(4, "big") * 20) in one.snapshot.segments
    assert_nothing_invented(before, one.snapshot)
    assert one.read(770, 780) == [(770, b""), (780, records_of(78))]
    assert one.store.stats().damaged == 1


def test_garbage_write_ahead_log_is_set_aside_and_the_database_opens(opened: Open, path: Path) -> None:
    before = filled(opened)
    beside(path, "-wal").write_bytes(os.urandom(50_000))
    one = opened()
    assert total(one.snapshot) == total(before)
    (line,) = one.snapshot.damage
    assert "write-ahead log" in line
    assert [name[-4:] for name in asides(path)] == ["-wal"]


def test_write_ahead_log_of_an_emptied_database_is_set_aside(opened: Open, path: Path) -> None:
    one = opened()
    batch = Batch(1)
    batch.meta = {"a": 1}
    assert one.commit(batch) is None
    wal = beside(path, "-wal").read_bytes()
    one.close()
    path.write_bytes(b"")
    beside(path, "-wal").write_bytes(wal)
    (line,) = opened().snapshot.damage
    assert "without its database" in line
    assert (path.parent / asides(path)[0]).read_bytes() == wal


@pytest.mark.usefixtures("direct_commits")
def test_torn_write_ahead_log_keeps_the_commits_before_the_torn_write(opened: Open, path: Path) -> None:
    one = opened()
    sizes = []
    for number in range(1, 11):
        batch = Batch(number)
        batch.segment_id = batch.segment_last = number
        batch.records = os.urandom(3000)
        assert one.commit(batch) is None
        sizes.append(beside(path, "-wal").stat().st_size)
    copy = path.parent.parent / "copy" / path.name
    copy.parent.mkdir()
    copy.write_bytes(path.read_bytes())
    wal = bytearray(beside(path, "-wal").read_bytes())
    wal[sizes[6] + 500 :] = os.urandom(len(wal) - sizes[6] - 500)
    beside(copy, "-wal").write_bytes(wal)
    torn = Opened(copy)
    assert [segment for segment, _, _ in torn.snapshot.segments] == list(range(1, 8))
    assert torn.snapshot.damage == []
    torn.close()


def test_salvage_interrupted_between_its_renames_is_completed(opened: Open, path: Path) -> None:
    before = filled(opened)
    path.rename(beside(path, ".new"))
    create(path)  # as each start does first
    after = opened().snapshot
    assert total(after) == total(before)
    assert after.damage == ["an interrupted salvage was completed"]


def test_salvage_interrupted_before_its_renames_is_discarded(opened: Open, path: Path) -> None:
    before = filled(opened)
    beside(path, ".new").write_bytes(b"half")
    after = opened().snapshot
    assert (total(after), after.damage) == (total(before), [])
    assert not beside(path, ".new").exists()


def test_damaged_files_set_aside_within_a_second_get_unique_names(opened: Open, path: Path) -> None:
    path.parent.mkdir()
    for _ in range(3):
        path.write_bytes(b"garbage" * 1000)
        opened().close()
    assert len(asides(path)) == 3


@pytest.mark.parametrize("page", [1, "segment"])
def test_a_salvage_needs_room_for_only_one_copy_of_the_database(
    opened: Open, path: Path, monkeypatch: pytest.MonkeyPatch, page: int | str
) -> None:
    before = filled(opened)
    overwrite(path, pages_of(path, page, "interior")[0] if isinstance(page, str) else page, bytes(PAGE))
    damaged = path.read_bytes()
    monkeypatch.setattr(space, "free_bytes", lambda _: space.salvage_bytes(path))
    monkeypatch.setattr(shutil, "copyfile", None)
    assert total(opened().snapshot) == total(before)
    assert [(path.parent / name).read_bytes() == damaged for name in asides(path)] == [True]
    assert not beside(path, ".undo").exists()


def test_in_place_changes_of_a_killed_salvage_are_undone(opened: Open, path: Path) -> None:
    before = filled(opened)
    beside(path, ".undo").write_bytes(path.read_bytes()[: 32 * PAGE])
    overwrite(path, pages_of(path, "segment", "interior")[0], bytes(PAGE))
    after = opened().snapshot
    assert (total(after), after.damage) == (total(before), [])


def test_salvage_around_a_bad_sector_keeps_the_other_tables_and_leaves_no_scratch_file(tmp_path, monkeypatch):
    path = tmp_path / DATABASE
    with small_log(path):
        pass
    sector, inode, pread = (pages_of(path, "will", "leaf")[0] - 1) * PAGE, path.stat().st_ino, os.pread

    def failing(descriptor, size, offset):
        if (os.fstat(descriptor).st_ino, offset) == (inode, sector):
            raise OSError
        return pread(descriptor, size, offset)

    monkeypatch.setattr(os, "pread", failing)
    lines = salvage(path, "why", {path: {sector}})
    assert "table will: 1 unreadable part(s), rows may be missing" in lines
    assert (len(list(tmp_path.iterdir())), len(list(waiting(path, "c")))) == (2, 3)
