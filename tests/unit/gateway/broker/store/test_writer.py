"""The writer's disk failures, statistics and space use."""

import os
import queue
import subprocess
import sys
import threading
import time
from collections.abc import Callable
from pathlib import Path

import pytest

from gateway.broker.store import disk_space
from gateway.broker.store.committer import Committer
from gateway.broker.store.db import write_batch
from gateway.broker.store.db.connection import connect
from gateway.broker.store.db.damage.read_errors import ReadError
from gateway.broker.store.db.journal import Position, Replay
from gateway.broker.store.db.pending import PendingCommits
from gateway.broker.store.reserve_file import ReserveFile
from gateway.broker.store.writer import Writer
from gateway.common.base.store_batch import Batch
from tests.support.appliance.read_only_mount import force_read_only, give_back, needs_root
from tests.unit.gateway.broker.store.batches import full_batch
from tests.unit.gateway.broker.store.opened import WAIT_S, Opened

Open = Callable[..., Opened]


FULL = """
import os, resource, sys, queue
from pathlib import Path
from gateway.common.base.store_batch import Batch
from gateway.broker.store.sqlite import Store
from gateway.broker.upgrade.steps import bring_forward

done = queue.Queue()
store = Store(Path(sys.argv[1]), upgrade=bring_forward, on_done=lambda *result: done.put(result), on_read=print)
store.open()
store.start()

def commit(number, size):
    batch = Batch(number)
    batch.segment_id = batch.segment_last = number
    batch.records = os.urandom(size)
    batch.meta = {"number": number}
    store.submit(batch)
    return done.get(timeout=60)

assert commit(1, 1000) == (1, None)
resource.setrlimit(resource.RLIMIT_FSIZE, (200_000, -1))
number, reason = commit(2, 1_000_000)
assert number == 2 and reason and "\\n" not in reason, reason
assert store.stats().failed_commits == 1 and store.stats().last_error
assert commit(3, 1000) == (3, None), "a small one still fits"
number, reason = commit(4, 1_000_000)
assert reason
resource.setrlimit(resource.RLIMIT_FSIZE, (-1, -1))
assert commit(4, 1_000_000) == (4, None)
assert store.stats().last_error == ""
store.close()
"""


def test_failed_write_changes_nothing_and_the_next_write_succeeds(opened: Open, path: Path) -> None:
    subprocess.run([sys.executable, "-c", FULL, str(path)], check=True, cwd=Path(__file__).parents[5], timeout=60)
    snapshot = opened().snapshot
    assert [segment for segment, _, _ in snapshot.segments] == [1, 3, 4]
    assert snapshot.meta["number"] == 4
    assert snapshot.damage == []


@pytest.mark.parametrize("how", ["deleted", "replaced"])
def test_commits_fail_if_the_database_file_is_deleted(opened: Open, path: Path, how: str) -> None:
    store = opened()
    assert store.commit(full_batch(1)) is None
    if how == "deleted":
        path.unlink()
    else:
        (path.parent / "other").write_bytes(path.read_bytes())
        (path.parent / "other").rename(path)
    for number in (2, 3):
        assert store.commit(Batch(number)) == f"database gone: {path} was {how}"


@needs_root
@pytest.mark.usefixtures("direct_commits")
def test_commits_fail_if_the_disk_is_forced_read_only(opened: Open, path: Path) -> None:
    """The disk turns read-only during and between commits, while open files stay writable."""
    opened().close()
    folder = path.parent
    forced: list[str] = []

    def force(statement: str) -> None:
        if not forced:
            forced.append(statement)
            force_read_only(folder)

    connection = connect(path, "fsync", 1 << 20)
    answers: queue.Queue[tuple[int, str | None]] = queue.Queue()
    committer = Committer(path, True, Replay(PendingCommits(), Position(), []))
    writer = Writer(
        connection,
        lambda: connect(path, "fsync", 1 << 20),
        path,
        committer,
        0,
        ReserveFile(path.with_name("spare")),
        lambda number, reason: answers.put((number, reason)),
    )
    writer.start()
    writer.call(lambda: connection.set_trace_callback(force))
    try:
        for number, said in (
            (1, f"database gone: {folder} became read-only in the middle of a commit"),
            (2, f"{folder}: read-only file system"),
        ):
            writer.submit(Batch(number))
            assert answers.get(timeout=WAIT_S) == (number, said)
    finally:
        give_back(folder)
    writer.submit(Batch(3))
    assert answers.get(timeout=WAIT_S) == (3, None)
    writer.close()


def test_on_a_full_disk_only_message_writes_are_refused(opened: Open, monkeypatch: pytest.MonkeyPatch) -> None:
    one = opened()
    monkeypatch.setattr(os, "statvfs", lambda _: os.statvfs_result((4096, 4096, 1000, 0, 0, 0, 0, 0, 0, 255)))
    batch = Batch(1)
    batch.segment_id = batch.segment_last = 1
    batch.records = bytes(100_000)
    reason = one.commit(batch)
    assert reason is not None
    assert reason.startswith("disk full: ")
    batch = Batch(2)
    batch.dead_segments, batch.cursors = [1], {1: b"s"}
    assert one.commit(batch) is None
    one.close()
    snapshot = opened().snapshot
    assert (snapshot.segments, snapshot.cursors) == ([], {1: b"s"})


def test_batch_that_cannot_be_serialized_returns_an_error(opened: Open) -> None:
    one, batch = opened(), Batch(1)
    batch.sessions = [(1, "a", 0, object(), 0)]  # type: ignore[list-item]
    assert one.commit(batch) is not None
    assert one.commit(full_batch(2)) is None


def test_drained_database_file_shrinks_and_the_wal_stays_small(opened: Open, path: Path) -> None:
    one = opened()
    for number in range(1, 33):
        batch = Batch(number)
        batch.segment_id = batch.segment_last = number
        batch.records = os.urandom(1_000_000)
        assert one.commit(batch) is None
    stats = one.store.stats()
    assert path.with_name("forebay.db-wal").stat().st_size < 8_000_000
    assert stats.commits == 32
    assert 32_000_000 < stats.bytes_written < 100_000_000
    batch = Batch(33)
    batch.dead_segments = list(range(1, 33))
    batch.freed = 32_000_000
    assert one.commit(batch) is None
    deadline = time.monotonic() + WAIT_S
    while path.stat().st_size > 6_000_000 and time.monotonic() < deadline:
        time.sleep(0.05)
    assert path.stat().st_size < 6_000_000
    assert one.store.used_bytes() < 3_000_000
    assert one.store.stats().file_bytes < 16_000_000


def test_commit_updates_the_store_statistics(opened: Open) -> None:
    one = opened()
    assert one.commit(full_batch()) is None
    stats = one.store.stats()
    assert stats.commits == 1
    assert 0 < stats.p50_commit_ms <= stats.p99_commit_ms <= stats.max_commit_ms
    assert stats.free_bytes > 0
    assert one.store.used_bytes() >= 4096


def test_writer_thread_runs_callbacks(opened: Open) -> None:
    store = opened()
    answered = threading.Event()
    store.store.call(answered.set)
    assert answered.wait(WAIT_S)
    held, release = threading.Event(), threading.Event()

    def hold() -> None:
        held.set()
        release.wait(WAIT_S)

    store.store.call(hold)
    assert held.wait(WAIT_S)
    answered.clear()
    store.store.call(answered.set)
    assert not answered.is_set()  # it stands still
    release.set()
    assert answered.wait(WAIT_S)
    assert store.commit(full_batch(1)) is None


@pytest.mark.usefixtures("direct_commits")
def test_compaction_frees_pages_and_used_bytes_are_current_when_it_completes(opened: Callable[..., Opened]) -> None:
    one = opened(durability="os")
    for number in range(1, 101):
        batch = Batch(number)
        batch.segment_id = batch.segment_last = number
        batch.records, batch.measure = os.urandom(3000), True
        assert one.commit(batch) is None
    before = one.store.used_bytes()
    batch = Batch(101)
    batch.compacted = [(number, number, b"", b"small") for number in range(1, 101)]
    batch.dead_segments, batch.measure = [2], True
    assert one.commit(batch) is None
    assert before - one.store.used_bytes() > 90 * 4096
    assert one.read(1, 2) == [(1, b"small"), (2, b"")]


@pytest.mark.usefixtures("direct_commits")
def test_deferred_deletes_do_not_count_against_the_quota(opened: Open, monkeypatch: pytest.MonkeyPatch) -> None:
    one = opened(durability="os")
    for number in (1, 2):
        batch = Batch(number)
        batch.segment_id = batch.segment_last = number
        batch.records, batch.measure = os.urandom(100_000), True
        assert one.commit(batch) is None
    before, commit = one.store.used_bytes(), write_batch.write

    def unreadable(*_: object) -> None:
        raise ReadError

    monkeypatch.setattr(disk_space, "delete_segments", unreadable)
    monkeypatch.setattr(write_batch, "write", lambda *arguments: unreadable() if arguments[-1] else commit(*arguments))
    batch = Batch(3)
    batch.dead_segments, batch.freed, batch.measure = [1], 100_000, True
    assert one.commit(batch) is None
    assert one.store.used_bytes() == before - 100_000
    monkeypatch.undo()
    deadline = time.monotonic() + WAIT_S
    while one.read(1) != [(1, b"")] and time.monotonic() < deadline:
        time.sleep(0.05)
    batch = Batch(4)
    batch.measure = True
    assert one.commit(batch) is None
    assert 90_000 < before - one.store.used_bytes() < 110_000
