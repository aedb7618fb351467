"""The store's files stay bounded with long-running readers, under steady commits, and in the quarantine folder."""

import os
import sqlite3
from contextlib import closing
from pathlib import Path

import pytest

from gateway.broker.store import writer
from gateway.broker.store.admin.queue_reader import waiting
from gateway.broker.store.db.damage import quarantine
from gateway.broker_access.online_copy import copy_database
from gateway.common.base.store_batch import Batch
from tests.support.process.waiting import wait_for
from tests.system.disks import MIB
from tests.unit.gateway.broker.store.opened import Opened
from tests.unit.gateway.broker.store.segments import segment

pytestmark = pytest.mark.slow


@pytest.fixture
def one(opened) -> Opened:
    store = opened(durability="os")
    for id in range(1, 101):
        batch = segment(id, [os.urandom(100_000)])
        batch.sessions = [(1, "collector", 0, 60, 0)]
        assert store.commit(batch) is None
    return store


def churn(one: Opened, id: int) -> str | None:
    batch = segment(id, [os.urandom(2 * MIB)])
    batch.dead_segments = [id - 1]
    return one.commit(batch)


def test_paused_export_does_not_block_wal_checkpoints(one: Opened, path: Path) -> None:
    export = waiting(path, "collector")
    next(export)
    assert not any(churn(one, id) for id in range(200, 215))
    assert len(list(export)) == 99


@pytest.mark.usefixtures("direct_commits")
def test_slow_backup_is_consistent_and_does_not_block_wal_checkpoints(one: Opened, path: Path) -> None:
    ids = iter(range(200, 999))

    def meanwhile(*_: int) -> None:
        batch = Batch(id := next(ids))
        batch.dead_segments, batch.retained = [id - 198], {"t": b"%d" % id}
        batch.compacted = [(1, 1, b"", b"%d" % id)]
        assert (one.commit(batch), churn(one, id)) == (None, None)

    copy_database(path, path.with_name("copy"), meanwhile)
    with closing(sqlite3.connect(path)) as source, closing(sqlite3.connect(path.with_name("copy"))) as copy:
        for table in ("sqlite_master", "segment", "retained", "session", "counter", "meta", "pragma_auto_vacuum"):
            assert set(copy.execute(f"SELECT * FROM {table}")) == set(source.execute(f"SELECT * FROM {table}"))


def test_external_database_reader_causes_backpressure_until_it_finishes(one: Opened, path: Path) -> None:
    with closing(sqlite3.connect(path)) as other:
        other.execute("BEGIN")
        other.execute("SELECT * FROM meta").fetchall()
        errors = [churn(one, id) for id in range(200, 220)]
        assert errors[-1].startswith("write-ahead log full")
        assert path.with_name("forebay.db-wal").stat().st_size < 24 * MIB
    assert churn(one, 300) is None


def test_database_file_shrinks_even_if_the_store_is_never_idle(
    one: Opened, path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(writer, "IDLE_S", 3600)
    batch = Batch(1)
    batch.dead_segments = list(range(1, 101))
    batch.freed = 10_000_000
    wait_for(lambda: one.commit(batch) is None and path.stat().st_size < 5 * MIB, "it stays large")


def test_quarantine_folder_is_limited_in_size_and_file_count(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(quarantine, "BYTES_MAX", 100)
    monkeypatch.setattr(quarantine, "FILES_MAX", 3)
    for number, size in enumerate((1, 1, 1, 1, 60, 60, 500)):
        quarantine.quarantine(tmp_path, str(number), bytes(size))
        sizes = [file.stat().st_size for file in (tmp_path / "quarantine").iterdir()]
        assert min(size, 100) in sizes and len(sizes) <= 3 and sum(sizes) <= 100
