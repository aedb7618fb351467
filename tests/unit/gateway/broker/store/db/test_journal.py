"""The store format that uses a journal, tested on real files."""

import os
import random
import shutil
import sqlite3
from collections.abc import Callable
from contextlib import closing
from pathlib import Path

import pytest

from gateway.broker.core.model.message import Message
from gateway.broker.core.model.record_format import pack_message
from gateway.broker.store import startup
from gateway.broker.store.admin.queue_reader import waiting
from gateway.broker.store.db import journal
from gateway.broker.store.db.connection import DATABASE, JOURNAL, beside
from gateway.broker.store.db.damage.read_errors import ReadError
from gateway.broker.store.db.journal import (
    KEY_POSITION,
    Journal,
    JournalContent,
    Position,
    read_position,
    write_position,
)
from gateway.broker.store.db.migrations import JOURNALED, KEY_MIN_READER
from gateway.broker.store.db.segment_row import BLOCK_LOSS_BYTES
from gateway.broker.store.read_only import ReadOnlyStore
from gateway.broker.store.stats import WriteMeter
from gateway.broker_access.backup import take
from gateway.broker_access.restore import restore
from gateway.common.base.store_batch import FROM_BACKUP, Batch, Snapshot
from tests.support.core.memory import DictStore
from tests.support.process.waiting import wait_for
from tests.unit.gateway.broker.store.opened import Opened
from tests.unit.gateway.broker.store.pages import PAGE, overwrite, pages_of
from tests.unit.gateway.broker.store.plant import (
    content,
    crashed,
    journaled,
    query,
    reading,
    readings,
    retained,
    settle,
)
from tests.unit.gateway.broker.store.segments import segment
from tests.unit.gateway.broker.store.small_log import small_log

pytestmark = pytest.mark.slow

Open = Callable[..., Opened]
IDS = range(1, 11)
ROWS = [(id, readings(id).records) for id in IDS]


@pytest.fixture
def store(opened: Open) -> Opened:
    return journaled(opened(durability="os"))


def commit(store: Opened, *batches: Batch) -> None:
    for batch in batches:
        assert store.commit(batch) is None
    settle(store)


def journal_of(path: Path) -> Path:
    return beside(path, JOURNAL)


def damaged(snapshot: Snapshot) -> int:
    return sum(value for _, name, value in snapshot.counters if name == "dropped.damaged")


def random_batch(number: int, chance: random.Random, model: DictStore) -> Batch:
    batch = readings(number, chance.choice([1, 1, 8])) if chance.random() < 0.6 else Batch(number)
    sid = chance.randrange(1, 6)
    if chance.random() < 0.1:
        batch.gone = [sid]
    if sid in batch.gone or sid not in model.sessions or chance.random() < 0.1:
        batch.sessions = [(sid, f"clïent {sid}", 0, number, 0)]
    if chance.random() < 0.2:
        batch.subscriptions, batch.unsubscribed = [(sid, f"t/{number % 3}", 1, number)], [(sid, f"t/{number % 4}")]
    if chance.random() < 0.5:
        batch.cursors, batch.counters = {sid: chance.randbytes(9)}, [(sid, "matched", number)]
        batch.meta = {"text": f"line\n{number}", "number": 2**60 + number}
    for changes in (batch.retained, batch.wills, batch.bridge):
        if chance.random() < 0.3:
            key = f"k{chance.randrange(4)}"
            changes[key] = chance.choice(
                [None, key.encode() + b"\n" * chance.randrange(chance.choice([3000, 3000, 60_000]))]
            )
    if chance.random() < 0.2:
        batch.delayed[chance.randrange(4)] = chance.choice([None, b"\xff%d" % number, b"%9d" % number * 4000])
    batch.dead_segments = [id for id in model.segments if chance.random() < 0.1]
    return batch


@pytest.mark.parametrize("seed", range(3))
def test_every_way_to_read_the_store_returns_the_committed_data(store: Opened, path: Path, seed: int) -> None:
    chance, model, first = random.Random(seed), DictStore(), Batch(0)
    first.sessions = [(1, "collector", 0, 60, 0)]
    model.apply(first)
    store.store.set_quota(64 * 20_000)
    for number in range(1, 201):
        batch = random_batch(number, chance, model)
        commit(store, batch)
        model.apply(batch)
        if number % 25:
            continue
        ids, wanted = sorted(model.segments), content(model.snapshot())
        assert store.read(*ids) == model.read_now(ids)
        copy = crashed(path, f"crashed {number}")
        with closing(ReadOnlyStore(copy, "test", print, print)) as frozen:
            assert content(frozen.open()) == wanted and frozen.read_now(ids) == model.read_now(ids)
        take(path.parent, {}, copy.with_name("backup"), "", "", lambda *_: None)
        restore(copy.with_name("backup"), copy.with_name("restored"), "old", False, False)
        for database in (copy, copy.with_name("restored") / DATABASE):
            with closing(Opened(database, durability="os")) as after:
                assert after.snapshot.meta.pop(FROM_BACKUP, 0) == (database != copy)
                assert (content(after.snapshot), after.snapshot.damage) == (wanted, [])
                assert after.read(*ids) == model.read_now(ids)


def test_small_commits_write_one_page_and_reach_sqlite_in_batches(store: Opened, path: Path) -> None:
    commit(store, *map(readings, range(1, 2001)))  # the first dictionaries
    meter = WriteMeter()  # the store's own reading is up to 0.2 s old, which can be hundreds of commits
    store.store.call(meter.attach)
    commit(store, *map(readings, range(2001, 5001)))
    written = meter.read()
    meter.detach()
    assert PAGE < written / 3000 < 5500
    assert journal_of(path).stat().st_size == journal.FILE_BYTES
    assert 3900 < query(path, "SELECT count(*) FROM segment")[0][0] < 5000
    assert [one.message.payload for one in waiting(path, "collector")] == list(map(reading, range(1, 5001)))
    store.close()
    assert not journal_of(path).exists() and query(path, "SELECT count(*) FROM segment") == [(5000,)]


def test_destroyed_journal_record_loses_only_its_messages(store: Opened, path: Path) -> None:
    fifth = readings(5)
    fifth.sessions, fifth.subscriptions = [(2, "new", 0, 60, 0)], [(2, "t", 1, 0)]
    fifth.retained = retained(5, range(3)).retained
    commit(store, *(fifth if id == 5 else readings(id) for id in IDS))
    copy = crashed(path)
    overwrite(journal_of(copy), 6, bytes(PAGE))
    for lines in (1, 0):
        with closing(Opened(copy)) as after:
            assert after.snapshot.subscriptions == fifth.subscriptions and len(after.snapshot.sessions) == 2
            assert (5, fifth.segment_last, fifth.targets) in after.snapshot.segments, "its queues count the loss"
            assert after.read(*IDS) == [(id, b"" if id == 5 else records) for id, records in ROWS]
            assert (damaged(after.snapshot), len(after.snapshot.damage)) == (3, lines)
    assert len(list(copy.parent.glob("*.damaged-*.journal"))) == 1


def test_consecutive_destroyed_records_are_counted(store: Opened, path: Path) -> None:
    commit(store, *(readings(id, 2) for id in IDS))
    copy = crashed(path)
    overwrite(journal_of(copy), 1, os.urandom(5 * PAGE))
    with closing(Opened(copy)) as after:
        assert [row[0] for row in after.snapshot.segments] == list(range(4, 11)) and damaged(after.snapshot) == 6


def test_destroyed_last_record_is_treated_as_a_torn_write(store: Opened, path: Path) -> None:
    commit(store, *map(readings, IDS))
    copy = crashed(path)
    overwrite(journal_of(copy), 11, bytes(64))
    with closing(Opened(copy)) as after:
        assert len(after.snapshot.segments) == 9 and not after.snapshot.damage


def test_damage_to_more_than_the_last_record_is_reported_once(store: Opened, path: Path) -> None:
    commit(store, *map(readings, IDS))
    copy = crashed(path)
    data = bytearray(journal_of(copy).read_bytes())
    for page in (8, 9, 10):
        data[page * PAGE + 60] ^= 255
    journal_of(copy).write_bytes(data)
    for lines in (1, 0):
        with closing(Opened(copy)) as after:
            assert (len(after.snapshot.segments), len(after.snapshot.damage)) == (7, lines)


@pytest.mark.parametrize("harm", [Path.unlink, lambda file: file.write_bytes(bytes(journal.FILE_BYTES))])
def test_a_missing_journal_is_reported(store: Opened, path: Path, harm: Callable[[Path], object]) -> None:
    commit(store, readings(1))
    copy = crashed(path)
    harm(journal_of(copy))
    with closing(Opened(copy)) as after:
        assert "the latest commits may be lost" in after.snapshot.damage[0]


def replace_by_a_copy(file: Path) -> None:
    shutil.copy(file.rename(file.with_name("moved")), file)


@pytest.mark.parametrize(
    "harm",
    [
        Path.unlink,
        lambda file: file.rename(file.with_name("moved")),
        lambda file: os.truncate(file, 0),
        replace_by_a_copy,
    ],
)
def test_commits_are_never_written_to_a_journal_that_was_removed(
    store: Opened, path: Path, harm: Callable[[Path], object]
) -> None:
    commit(store, readings(1))
    store.store.call(lambda: harm(journal_of(path)))
    commit(store, readings(2))
    assert query(path, "SELECT id FROM segment") == [(1,), (2,)]
    last = 2
    while len(query(path, "SELECT id FROM segment")) == last:  # until the new journal is in use
        commit(store, readings(last := last + 1))
    with closing(Opened(crashed(path))) as after:
        assert len(after.snapshot.segments) == last and not after.snapshot.damage


def test_an_idle_store_saves_the_commits_of_a_deleted_journal(store: Opened, path: Path) -> None:
    commit(store, readings(1))
    journal_of(path).unlink()
    wait_for(lambda: query(path, "SELECT id FROM segment") == [(1,)], "the database has the commit")


@pytest.mark.parametrize(
    ("harm", "said", "left"),
    [(Path.unlink, "may be lost", 0), (lambda file: overwrite(file, 6, bytes(3 * PAGE)), "3 commit(s)", 7)],
)
def test_backups_and_exports_report_a_damaged_journal(
    store: Opened, path: Path, harm: Callable[[Path], object], said: str, left: int
) -> None:
    commit(store, *map(readings, IDS))
    copy, backup, export = crashed(path), [], []
    harm(journal_of(copy))
    take(copy.parent, {}, copy.with_name("backup"), "", "", lambda *_: None, warn=backup.append)
    assert len(list(waiting(copy, "collector", warn=export.append))) == left
    assert said in backup[0] and said in export[0]


def test_restored_database_ignores_the_journal_of_the_replaced_one(store: Opened, path: Path) -> None:
    commit(store, readings(1))
    take(path.parent, {}, path.with_name("backup"), "", "", lambda *_: None)
    commit(store, readings(2))
    copy = crashed(path)
    left = journal_of(copy).read_bytes()
    restore(path.with_name("backup"), copy.parent, "old", True, False)
    with closing(Opened(beside(copy, ".old"))) as replaced:
        assert len(replaced.snapshot.segments) == 2
    journal_of(copy).write_bytes(left)  # as if the restore had been killed
    with closing(Opened(copy)) as after:
        assert len(after.snapshot.segments) == 1 and "another database" in after.snapshot.damage[0]


def test_commit_falls_back_to_sqlite_if_the_journal_write_fails(
    store: Opened, path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    commit(store, readings(1))
    with monkeypatch.context() as patch:
        patch.setattr(os, "pwrite", lambda *_: 0)
        commit(store, readings(2))
    commit(store, readings(3))
    assert query(path, "SELECT id FROM segment") == [(1,), (2,)]
    with closing(Opened(crashed(path))) as after:
        assert after.read(1, 2, 3) == ROWS[:3] and not after.snapshot.damage


def test_journal_records_are_kept_while_a_reader_blocks_the_checkpoint(store: Opened, path: Path) -> None:
    with closing(sqlite3.connect(path, isolation_level=None)) as reader:
        reader.execute("BEGIN")
        reader.execute("SELECT * FROM meta").fetchall()
        commit(store, *map(readings, range(1, 101)))  # a dictionary is stored, for which SQLite takes the first ones
        copy = crashed(path)
    beside(copy, "-wal").unlink()
    with closing(Opened(copy)) as after:
        assert after.read(*range(1, 101)) == [(id, readings(id).records) for id in range(1, 101)]


def test_store_starts_on_a_full_disk(store: Opened, path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def full(*_: object) -> None:
        error = sqlite3.OperationalError("database or disk is full")
        error.sqlite_errorcode = sqlite3.SQLITE_FULL
        raise error

    commit(store, *map(readings, IDS))
    copy = crashed(path)
    monkeypatch.setattr(startup, "apply_replay", full)
    with closing(Opened(copy)) as after:
        assert len(after.snapshot.segments) == 10 and after.read(*IDS) == ROWS
    assert len(query(copy, "SELECT id FROM segment")) == 10


@pytest.mark.parametrize("table", ["dictionary", "dictionary_copy", "meta", "meta_copy", "counter"])
def test_damaged_page_of_another_table_loses_no_message(store: Opened, path: Path, table: str) -> None:
    ids = range(1, 101)
    commit(store, *map(readings, ids))
    copy = crashed(path)
    query(copy, "PRAGMA wal_checkpoint(TRUNCATE)")
    overwrite(copy, pages_of(copy, table, "leaf")[-1], bytes(PAGE))
    with closing(Opened(copy)) as after:
        assert after.read(*ids) == [(id, readings(id).records) for id in ids]
        assert after.snapshot.meta[KEY_MIN_READER] == JOURNALED
        assert "set aside" in after.snapshot.damage[0] and not damaged(after.snapshot)


def test_loss_from_one_damaged_leaf_page_is_bounded_and_counted(store: Opened, path: Path) -> None:
    chance, sizes = random.Random(1), {}
    for id in range(1, 121):
        size = chance.choice([100, 9000, 50_000, 120_000, 300_000])
        batch = segment(id, [chance.randbytes(chance.randrange(min(size, 20_000)) * chance.randrange(2)).ljust(size)])
        sizes[id] = size
        commit(store, batch)
    store.close()
    leaves = pages_of(path, "segment", "leaf")
    for leaf in (leaves[0], *chance.sample(leaves, 12), leaves[-1]):
        copy = crashed(path, f"copy {chance.random()}")
        overwrite(copy, leaf, bytes(PAGE))
        with closing(Opened(copy, durability="os")) as after:
            lost = sizes.keys() - {row[0] for row in after.snapshot.segments}
            assert len(lost) == damaged(after.snapshot) > 0
            assert len(lost) == 1 or sum(sizes[id] for id in lost) <= BLOCK_LOSS_BYTES


def test_damaged_page_loses_a_bounded_part_of_retained_and_delayed_messages(store: Opened, path: Path) -> None:
    chance, sizes = random.Random(1), {}
    for number in range(1, 25):
        batch, size = Batch(number), chance.choice([20_000, 33_000, 70_000, 140_000, 300_000])
        batch.retained[f"t/{number}"] = pack_message(Message(b"t/%d" % number, bytes(size), 1, True))
        batch.delayed[number] = bytes(size)
        sizes[number] = sizes[f"t/{number}"] = size
        commit(store, batch)
    store.close()
    leaves = [page for table in ("retained", "delayed") for page in pages_of(path, table, "leaf")]
    for page in (*leaves, *chance.sample(pages_of(path, "large", "leaf"), 6)):
        copy = crashed(path, f"copy {page}")
        overwrite(copy, page, bytes(PAGE))
        with closing(Opened(copy, durability="os")) as after:
            lost = sizes.keys() - dict(after.snapshot.retained + after.snapshot.delayed).keys()
            assert len(lost) == damaged(after.snapshot) > 0
            assert len(lost) == 1 or sum(sizes[key] for key in lost) <= BLOCK_LOSS_BYTES


def test_loss_of_a_large_commit_in_the_write_ahead_log_is_counted(store: Opened, path: Path) -> None:
    with closing(sqlite3.connect(path, isolation_level=None)) as reader:  # such as a backup
        reader.execute("BEGIN")
        reader.execute("SELECT * FROM meta").fetchall()
        commit(store, readings(1), segment(2, [os.urandom(100_000)] * 3), readings(3))
        whole, copy = crashed(path, "whole"), crashed(path)
    overwrite(beside(copy, "-wal"), 30, bytes(PAGE))
    for database, ids, lost in ((whole, [1, 2, 3], 0), (copy, [1, 3], 3)):
        with closing(Opened(database)) as after:
            assert [row[0] for row in after.snapshot.segments] == ids
            assert damaged(after.snapshot) == lost and bool(after.snapshot.damage) == bool(lost)


def test_write_ahead_log_that_a_reader_has_held_is_emptied_once_it_leaves(store: Opened, path: Path) -> None:
    """Otherwise a bad block in it would replace intact pages of the database by outdated ones."""
    with closing(sqlite3.connect(path, isolation_level=None)) as reader:
        reader.execute("BEGIN")
        reader.execute("SELECT * FROM meta").fetchall()
        commit(store, *(segment(id, [os.urandom(300_000)]) for id in (1, 2)), readings(3))
    wait_for(lambda: beside(path, "-wal").stat().st_size == 0, "the log is empty")
    with closing(Opened(crashed(path))) as after:
        assert len(after.snapshot.segments) == 3 and not after.snapshot.damage


def test_damaged_position_is_taken_from_its_copy(tmp_path):
    with small_log(tmp_path / DATABASE) as database:
        position = Position(b"abcdefgh", 5, 9, True)
        write_position(database, position._replace(number=4))
        write_position(database, position)
        database.execute("UPDATE meta SET value = replace(value, ' 5 ', ' 6 ') WHERE key = ?", (KEY_POSITION,))
        assert read_position(database) == position


def test_unreadable_sector_is_skipped_only_on_request_and_then_reported(tmp_path, monkeypatch):
    with closing(Journal(tmp_path / DATABASE, Position(), syncs=False)) as file:
        file.open()
        position, pread = file.position(), os.pread
    monkeypatch.setattr(os, "pread", lambda descriptor, size, at: pread(-1 if at == PAGE else descriptor, size, at))
    with pytest.raises(ReadError):
        JournalContent(tmp_path / DATABASE)
    (line,) = JournalContent(tmp_path / DATABASE, skip_unreadable=True).replay(position).damage
    assert "the latest commits may be lost" in line
