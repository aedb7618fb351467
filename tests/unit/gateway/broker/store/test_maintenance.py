"""The writer's parts, driven without its thread."""

import sqlite3
from pathlib import Path
from types import NoneType, SimpleNamespace
from unittest.mock import Mock

import pytest

from gateway.broker.store.commits import Commits
from gateway.broker.store.committer import Committer
from gateway.broker.store.db.connection import DATABASE, connect
from gateway.broker.store.db.damage.read_errors import ReadError
from gateway.broker.store.db.journal import JournalContent, Position, Replay, read_position
from gateway.broker.store.db.migrations import JOURNALED, KEY_MIN_READER
from gateway.broker.store.db.pending import PendingCommits
from gateway.broker.store.db.segment_row import BLOCK_LOSS_BYTES
from gateway.broker.store.disk_space import DiskSpace
from gateway.broker.store.failure import Failure, Fatal
from gateway.broker.store.maintenance import IDLE_S, Maintenance
from gateway.broker.store.reserve_file import ReserveFile
from gateway.broker.store.write_connection import WriteConnection
from gateway.common.base.store_batch import Batch
from tests.unit.gateway.broker.store.segments import segment
from tests.unit.gateway.broker.store.small_log import small_log


@pytest.fixture
def rig(tmp_path):
    path = tmp_path / DATABASE
    with small_log(path, {KEY_MIN_READER: JOURNALED}) as database:
        committer = Committer(path, False, Replay(PendingCommits(), Position(), []))
        db = WriteConnection(database, lambda: connect(path, "os", 0), path, committer)
        space = DiskSpace(db, 0, ReserveFile(tmp_path / "spare"))
        commits = Commits(db, space)
        yield SimpleNamespace(db=db, space=space, commits=commits, work=Maintenance(db, space, commits, lambda: True))
        db.journal.close()
        db.connection.close()


def test_journal_does_not_take_the_reserved_space(rig):
    rig.space.min_free_bytes = rig.space.free_bytes
    rig.work.open_journal()
    assert not rig.db.journal.is_open


def test_idle_store_rests_only_when_sqlite_has_everything(rig):
    rig.work.open_journal()
    assert rig.commits.commit(segment(4, [b"4"])) is None
    assert (rig.work.when_idle(), rig.db.committer.pending.commits) == (IDLE_S, 1)
    rig.db.committer.pending_bytes_max = 1
    assert (rig.work.when_idle(), rig.db.committer.pending.commits) == (None, 0)


def test_checkpoint_neither_frees_the_journal_nor_hides_a_failed_flush(rig):
    rig.work.open_journal()
    rig.commits.commit(segment(4, [b"4"]))
    rig.db.journal.block()
    rig.db.upkeep_failed("flush", ReadError())
    rig.db.checkpoint()
    assert rig.db.journal.is_full and rig.db.upkeep_error
    assert rig.commits.flush()
    assert not rig.db.journal.is_full and not rig.db.upkeep_error


def test_stop_keeps_the_journal_if_sqlite_cannot_be_written(rig):
    rig.work.open_journal()
    rig.commits.commit(segment(4, [b"4"]))
    rig.db.connection.execute("PRAGMA query_only = ON")
    rig.work.finish()
    assert list(JournalContent(Path(rig.db.path)).replay(read_position(rig.db.connection)).pending.rows) == [4]


def test_commit_after_a_failed_transaction_does_not_go_to_the_journal(rig):
    rig.work.open_journal()
    rig.db.connection.execute("PRAGMA query_only = ON")
    assert rig.commits.commit(segment(4, [bytes(BLOCK_LOSS_BYTES)])) is not None
    assert rig.commits.commit(segment(4, [b"4"])) is None
    assert (rig.db.committer.pending.commits, rig.commits.last_error) == (0, "")


def test_idle_store_retries_a_checkpoint(rig):
    rig.db.upkeep_failed("checkpoint", ReadError())
    rig.work.when_idle()
    assert rig.db.upkeep_error == ""


def test_only_confirmed_corruption_restarts_the_broker(rig):
    error = sqlite3.DatabaseError("malformed")
    error.sqlite_errorcode = sqlite3.SQLITE_CORRUPT
    for reason in ("", "database damaged: malformed"):
        rig.db.upkeep_failed("vacuum", error)
        assert (rig.db.damage.reason, rig.db.suspect.exists()) == (reason, True)


def test_used_size_includes_the_writes_and_deletes_that_wait(rig):
    before, pending = rig.space.used_bytes, rig.db.committer.pending
    pending.bytes, pending.freed = 900, 50
    rig.space.deferred.add([1], 3)
    rig.space.estimate()
    assert rig.space.used_bytes == before + 847


@pytest.fixture
def clock(monkeypatch):
    clock = SimpleNamespace(now=1000.0)
    monkeypatch.setattr("time.monotonic", lambda: clock.now)
    return clock


@pytest.mark.parametrize(
    ("pause_s", "outcomes"),
    [(20, [Failure, Failure, Failure, Fatal]), (21, [Failure] * 5), (20, [Failure, Failure, NoneType, Failure])],
)
def test_bad_sector_restarts_the_broker_only_after_a_minute_of_failures_in_a_row(clock, rig, pause_s, outcomes):
    reopen, errors = rig.db.connect, []

    def connect_unless_unreadable():
        if errors:
            raise errors.pop()
        return reopen()

    rig.db.connect = connect_unless_unreadable
    for outcome in outcomes:
        if outcome is not NoneType:
            rig.db.connection.close()
            rig.db.connection = None
            errors.append(ReadError())
        assert type(rig.commits.commit(segment(4, [b"4"]))) is outcome
        assert rig.commits.commit(Batch(0)) is None
        clock.now += pause_s
    assert rig.db.suspect.exists() == (Fatal in outcomes)


def test_row_that_cannot_be_deleted_spares_its_neighbours_and_is_retried_after_a_pause(clock, rig):
    run, deferred = rig.db.connection.execute, rig.space.deferred
    run("CREATE TRIGGER bad BEFORE DELETE ON segment WHEN OLD.id = 2 BEGIN SELECT RAISE(ABORT, 'bad'); END")
    deferred.add([1, 2, 3], 300)
    assert (rig.work.when_idle(), run("SELECT id FROM segment").fetchall()) == (IDLE_S, [(2,)])
    run("DROP TRIGGER bad")
    assert (rig.work.when_idle(), deferred.bytes) == (IDLE_S, 100)
    clock.now += 1
    assert (rig.work.when_idle(), deferred.bytes, run("SELECT id FROM segment").fetchall()) == (None, 0, [])


def test_failed_flush_is_retried_after_a_second(clock, rig):
    rig.work.open_journal()
    rig.commits.commit(batch := segment(4, [b"4"]))
    rig.db.committer.pending_bytes_max = 1
    rig.db.connection.execute("PRAGMA query_only = ON")
    for pending in (1, 1, 0):
        rig.work.after_commit(batch)
        assert (rig.db.committer.pending.commits, bool(rig.db.upkeep_error)) == (pending, bool(pending))
        clock.now += 0.5


def test_journal_that_cannot_be_created_is_tried_again_later(clock, rig):
    obstacle = Path(f"{rig.db.path}.journal")
    obstacle.mkdir()
    rig.work.open_journal()
    obstacle.rmdir()
    for is_open in (False, True):
        clock.now += 5
        rig.work.open_journal()
        assert rig.db.journal.is_open == is_open


def test_stop_keeps_the_journal_of_a_deleted_database(rig):
    rig.work.open_journal()
    Path(rig.db.path).unlink()
    rig.work.finish()
    assert Path(f"{rig.db.path}.journal").exists()


def test_next_commit_opens_a_database_that_could_not_be_reopened(rig):
    reopen, rig.db.connect = rig.db.connect, Mock(side_effect=OSError)
    rig.db.connection.execute("PRAGMA query_only = ON")
    batch = segment(4, [b"4"])
    assert rig.commits.commit(batch) is not None
    rig.work.after_commit(batch)
    rig.work.when_idle()
    rig.db.connect = reopen
    assert rig.commits.commit(batch) is None


def test_failed_vacuum_is_shown_and_later_frees_all_but_the_slack(rig):
    rig.db.connection.executescript(
        "PRAGMA synchronous = OFF; CREATE TABLE filler AS SELECT zeroblob(1100 * page_size) FROM pragma_page_size;"
        "DROP TABLE filler; PRAGMA query_only = ON"
    )
    rig.work.when_idle()
    assert rig.db.upkeep_error.startswith("vacuum: ")
    for _ in range(3):
        rig.work.when_idle()
    assert (rig.db.upkeep_error, rig.space.free_pages) == ("", 1024)


def test_unreadable_size_keeps_its_last_value_and_is_measured_again(rig):
    used = rig.space.used_bytes
    rig.db.connection.set_authorizer(lambda *_: sqlite3.SQLITE_DENY)
    assert (rig.work.when_idle(), rig.space.used_bytes) == (IDLE_S, used)
    rig.db.connection.set_authorizer(None)
    assert (rig.work.when_idle(), rig.space.gauge_error) == (None, "")


def test_no_journal_is_created_beside_a_deleted_database(rig):
    Path(rig.db.path).unlink()
    rig.work.open_journal()
    assert not rig.db.journal.is_open


def test_deferred_deletes_are_limited(rig):
    rig.space.deferred.add(list(range(99_999)), 100)
    rig.space.deferred.add([100_000, 100_001], 20)
    rig.space.deferred.add([100_002], 3)
    assert (rig.space.deferred.count, rig.space.deferred.bytes) == (100_000, 120)
