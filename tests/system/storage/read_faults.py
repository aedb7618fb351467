"""Scenarios of test_read_faults.py. Each runs the store in a process that has read_faults.c preloaded."""

import itertools
import os
import random
import shutil
import sqlite3
import sys
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest

from gateway.broker.store import commits, maintenance, reader, startup
from gateway.broker.store.admin.queue_reader import QueueError, waiting
from gateway.broker.store.db.connection import StoreError
from gateway.broker.store.db.damage import read_errors
from gateway.broker.store.read_only import ReadOnlyStore
from gateway.broker_access.backup import BackupError, take
from gateway.common.base.store_batch import Batch
from tests.support.process.waiting import wait_for
from tests.unit.gateway.broker.store.opened import Opened
from tests.unit.gateway.broker.store.plant import journaled, readings, retained, settle
from tests.unit.gateway.broker.store.segments import segment

IDS = list(range(1, 13))
ALL = 2**60
SCENARIOS = {}


def scenario(function):
    SCENARIOS[function.__name__] = function
    return function


def fail(suffix: str = "*", start: int = 0, size: int = ALL, skip: int = 0, count: int = ALL) -> None:
    Path(os.environ["READ_FAULTS"]).write_text(f"{suffix} {start} {start + size} {skip} {count}\n")


def heal() -> int:
    """Stop injecting read faults, and return how many reads failed."""
    rule = Path(os.environ["READ_FAULTS"])
    failed = rule.read_text().count("!")
    rule.unlink()
    return failed


def bursts(step: int = 1) -> Iterator[None]:
    """Inject a short burst of read failures in each loop iteration: at its first read, then at its
    second, and so on.
    """
    for skip in itertools.count(0, step):
        fail(skip=skip, count=1 + skip % 5)
        yield
        if not heal():
            assert skip, "the shim is not loaded"
            return


def batch(id: int) -> Batch:
    """Return messages that do not compress, so that the row spans pages and shows its markers in the file."""
    noise = random.Random(id)
    return segment(id, [b"<%d.%d>" % (id, n) + noise.randbytes(1000) for n in range(5)])


def past_the_journal(commit: Batch) -> Batch:
    """Add a measured delete, which makes the store write the batch and the journal's commits to SQLite."""
    commit.retained, commit.measure = {"none": None}, True
    return commit


def rows(ids=IDS) -> list[tuple[int, bytes]]:
    return [(id, batch(id).records) for id in ids]


def filled(path: Path) -> Opened:
    one, first = Opened(path, durability="os"), Batch(0)
    first.sessions, first.bridge = [(1, "collector", 0, 60, 0)], {"node": b"birth"}
    for each in (first, *map(batch, IDS)):
        assert one.commit(each) is None
    return one


def fail_page_with(path: Path, marker: bytes) -> None:
    fail(".db", path.read_bytes().rindex(marker) // 4096 * 4096, 4096)


def assert_whole(path: Path) -> None:
    with closing(Opened(path, durability="os")) as one:
        assert one.snapshot.damage == []
        assert [row[0] for row in one.snapshot.segments] == IDS
        wait_for(lambda: one.read(*IDS) == rows(), "segments are missing")
        assert one.store.stats().damaged == 0
    assert not [*path.parent.glob("*damaged*"), *path.parent.glob("quarantine")]


def reset(path: Path, saved: Path) -> None:
    shutil.rmtree(path.parent)
    shutil.copytree(saved, path.parent)


def bad_pages(path: Path, saved: Path) -> Iterator[None]:
    """Restore the saved store in each loop iteration, with the next page of its database unreadable."""
    startup.RETRY_S = startup.BAD_SECTOR_S = commits._BLOCKED_S = 0
    for offset in range(0, (saved / path.name).stat().st_size, 4096):
        reset(path, saved)
        fail(f"#{path.stat().st_ino}", offset, 4096)
        path.with_name("inode").hardlink_to(path)
        yield
        assert path.with_name("inode").stat().st_nlink == 2, "the original file is kept"
        heal()


@scenario
def burst_at_each_read_of_a_start_after_a_crash(path: Path) -> None:
    with closing(filled(path)):
        saved = shutil.copytree(path.parent, path.parent.with_name("crashed"))
    for _ in bursts():
        reset(path, saved)
        assert_whole(path)


@scenario
def burst_in_the_compressed_format(path: Path) -> None:
    ids = range(1, 31)
    with closing(journaled(Opened(path, durability="os"))) as one:
        for each in (*(readings(id, 2) for id in ids), retained(0, range(5))):
            assert one.commit(each) is None
        saved = shutil.copytree(path.parent, path.parent.with_name("crashed"))
    for _ in bursts(5):
        reset(path, saved)
        with closing(Opened(path, durability="os")) as one:
            assert one.snapshot.damage == [] and len(one.snapshot.retained) == 5
    for _ in bursts():
        with closing(Opened(path, durability="os")) as one:
            wait_for(lambda: one.read(*ids) == [(id, readings(id, 2).records) for id in ids], "segments are missing")
            assert one.store.stats().damaged == 0 and len(one.snapshot.retained) == 5


@scenario
def burst_during_a_salvage(path: Path) -> None:
    filled(path).close()
    with closing(sqlite3.connect(path)) as db, path.open("r+b") as file:
        [(root,)] = db.execute("SELECT rootpage FROM sqlite_master WHERE name = 'segment'")
        os.pwrite(file.fileno(), bytes(4096), (root - 1) * 4096)
    saved = shutil.copytree(path.parent, path.parent.with_name("corrupt"))
    for _ in bursts(11):
        reset(path, saved)
        with closing(Opened(path)) as one:
            assert one.snapshot.sessions == [(1, "collector", 0, 60, 0)]
            wait_for(lambda: one.read(*IDS) == rows(), "segments are missing")


@scenario
def burst_while_serving(path: Path) -> None:
    filled(path).close()
    with closing(Opened(path)) as one:
        assert one.commit(batch(13)) is None
        fail()
        assert one.read(1, 2) == [(1, None), (2, None)]
        assert one.commit(batch(14)) is None, "appending needs no read"
        deleting = past_the_journal(batch(15))
        deleting.dead_segments = [1]
        assert one.commit(deleting) in (None, "disk read error: Input/output error")
        heal()
        assert one.commit(deleting) is None
        assert one.read(*range(1, 16)) == [(1, b""), *rows(range(2, 16))]
        assert one.store.stats().damaged == 0
    assert not list(path.parent.glob("*.suspect"))


@scenario
def burst_during_checkpoints(path: Path) -> None:
    maintenance._CHECKPOINT_BYTES = maintenance._METER_S = 0
    with closing(filled(path)) as one:
        settle(one)
        fail("-wal")
        assert one.commit(past_the_journal(batch(12))) is None
        wait_for(lambda: "checkpoint: disk read error" in one.store.stats().last_error, "no error is shown")
        assert one.commit(batch(12)) is None
    heal()
    assert_whole(path)


@scenario
def burst_in_export_backup_and_the_read_only_store(path: Path) -> None:
    filled(path).close()
    for _ in bursts():
        assert len(list(waiting(path, "collector"))) == 60
    for _ in bursts(3):
        take(path.parent, {}, path.with_name("backup"), "", "", lambda *_: None)
    for _ in bursts():
        with closing(ReadOnlyStore(path, "test", print, print)) as store:
            assert len(store.open().segments) == len(IDS)
            assert store.read_now(IDS) == rows()


@scenario
def bad_sector_in_records(path: Path) -> None:
    filled(path).close()
    read_errors.RETRY_S = 0
    fail_page_with(path, b"<6.4>")
    with pytest.raises(QueueError, match="disk read error"):
        list(waiting(path, "collector"))
    with pytest.raises(BackupError, match="disk read error"):
        take(path.parent, {}, path.with_name("backup"), "", "", lambda *_: None)
    with closing(Opened(path)) as one:
        assert one.read(5, 6, 7) == [*rows([5]), (6, None), *rows([7])]
    heal()
    assert_whole(path)


@scenario
def bad_sector_in_target_lists(path: Path) -> None:
    filled(path).close()
    startup.RETRY_S = 0
    fail_page_with(path, b"<6.0>")
    with closing(Opened(path)) as one:
        assert [row[0] for row in one.snapshot.segments] == IDS
        hidden = [id for id, _, targets in one.snapshot.segments if not targets]
        assert hidden == [id for id, records in one.read(*IDS) if records is None]
        assert 6 in hidden and len(hidden) < 5
        deleting = past_the_journal(batch(13))
        deleting.dead_segments = [6, 12]
        assert one.commit(deleting) is None
        assert one.read(13) == rows([13])
        heal()
        wait_for(lambda: one.read(6, 12) == [(6, b""), (12, b"")], "the deletes are not retried")
        assert one.read(5, 7) == rows([5, 7])


@scenario
def bad_sector_in_any_page_does_not_keep_the_store_down(path: Path) -> None:
    filled(path).close()
    saved = shutil.copytree(path.parent, path.parent.with_name("saved"))
    for _ in bad_pages(path, saved):
        with closing(Opened(path, durability="os")) as one:
            error = one.commit(batch(13))
        assert error is None or error.startswith("database damaged"), error
        with closing(Opened(path, durability="os")) as one:
            assert one.commit(batch(13)) is None
            assert len(set(one.read(*IDS)) & set(rows())) >= 8


@scenario
def bad_sector_in_any_page_of_a_compressed_store_after_a_crash(path: Path) -> None:
    with closing(journaled(Opened(path, durability="os"))) as one:
        for each in (*(readings(id, 2) for id in range(1, 30)), past_the_journal(readings(30, 2)), readings(31, 2)):
            assert one.commit(each) is None
        settle(one)
        saved = shutil.copytree(path.parent, path.parent.with_name("crashed"))
    for _ in bad_pages(path, saved):
        for id in (32, 33):  # the first start may still find the page in the write-ahead log
            with closing(Opened(path, durability="os")) as one:
                error = one.commit(past_the_journal(readings(id, 2)))
            assert error is None or error.startswith("database damaged"), error
        with closing(Opened(path, durability="os")) as one:
            assert one.commit(past_the_journal(readings(34, 2))) is None
            assert one.read(34) == [(34, readings(34, 2).records)]


@scenario
def failing_disk_is_never_salvaged(path: Path) -> None:
    with closing(filled(path)):
        saved = shutil.copytree(path.parent, path.parent.with_name("crashed"))
    startup.RETRY_S, startup.BAD_SECTOR_S, startup.GIVE_UP_S = 0, 0, 0.2
    for suffix in ("*", ".db", "-wal"):
        reset(path, saved)
        fail(suffix)
        with pytest.raises(StoreError, match="disk read error"):
            Opened(path)
        heal()
        assert_whole(path)


if __name__ == "__main__":
    read_errors.PAUSE_S = reader.PAUSE_S = startup.PAUSE_S = 0
    SCENARIOS[sys.argv[1]](Path(sys.argv[2]))
