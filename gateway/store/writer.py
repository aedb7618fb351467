"""The writer thread: commits one batch at a time, flushes and checkpoints between commits, and vacuums when idle."""

import contextlib
import logging
import os
import sqlite3
import threading
import time
from collections.abc import Callable
from pathlib import Path
from queue import Empty, SimpleQueue
from typing import Final, final

from gateway.core.base.store_batch import Batch
from gateway.store import space
from gateway.store.committer import PENDING_BYTES, Committer
from gateway.store.damage import Damage
from gateway.store.db import write_batch
from gateway.store.db.connection import (
    DAMAGED,
    LOST,
    PAGE_BYTES,
    SUSPECT,
    Connect,
    beside,
    checkpoint,
    file_bytes,
    is_corrupt,
    one_line,
)
from gateway.store.db.damage.read_errors import ReadError, reading, retrying
from gateway.store.db.journal import Position
from gateway.store.db.migrations import JOURNALED
from gateway.store.deferred_deletes import DeferredDeletes
from gateway.store.reserve_file import ReserveFile, is_full
from gateway.store.stats import CommitTimes, StoreStats, WriteMeter
from gateway.util.files import is_read_only

_log: Final = logging.getLogger("forebay.store")

_CHECKPOINT_BYTES: Final = 4 * 1024 * 1024  # of the write-ahead log
_IDLE_S: Final = 1.0
_VACUUM_PAUSE_S: Final = 0.02
_VACUUM_PAGES: Final = 512  # freed in one go, while idle
_SLACK_PAGES: Final = 1024  # free pages that stay in the file: they will be needed again
_GAUGE_S: Final = 0.2
_GAUGE_BYTES: Final = 1024 * 1024  # remeasure after this many bytes, because the quota depends on it
_ROOM_BYTES: Final = 1024 * 1024  # reserved, because deleting messages also writes
_SHRINK_AFTER_S: Final = 5.0  # under load, free pages are returned once they have been unused for this long
_SHRINK_PAUSE_S: Final = 0.1
_SHRINK_RETRY_S: Final = 60.0
_BLOCKED_S: Final = 60.0  # commits fail on a bad sector for this long before the database is rebuilt
_BLOCKED_GAP_S: Final = 20.0  # failures further apart are unrelated
_WAL_BYTES_LEAST: Final = 16 * 1024 * 1024  # lowest limit of the write-ahead log
_MAINTAIN_RETRY_S: Final = 10.0
_JOURNAL_RETRY_S: Final = 10.0
_READERS_MS: Final = 50  # that a checkpoint waits for the reader thread
_CHECKED_S: Final = 0.001  # the checks after a commit also serve the next one, if it starts this soon
_METER_S: Final = 0.01  # between readings of the write meter, while commits are small
_SMALL_BYTES: Final = 64 * 1024
_NEARLY_FULL_BYTES: Final = 64 * 1024 * 1024

OnDone = Callable[[int, str | None], None]


@final
class Writer:
    """Owns the write connection, and reopens it after any failure other than a read error."""

    def __init__(
        self,
        connection: sqlite3.Connection,
        connect: Connect,
        path: Path,
        committer: Committer,
        min_free_bytes: int,
        spare: ReserveFile,
        on_done: OnDone,
    ) -> None:
        """``connection`` is a fresh one; ``connect`` opens another. Raises sqlite3.Error."""
        self._connection: sqlite3.Connection | None = connection
        self._connect = connect
        self._directory = str(path.parent)  # a Path is converted again in each system call
        self._wal = beside(path, "-wal")
        self._suspect = beside(path, SUSPECT)
        self._min_free_bytes = min_free_bytes
        self._spare = spare
        self._on_done = on_done
        self._jobs: SimpleQueue[Batch | Callable[[], None] | None] = SimpleQueue()
        self._thread: threading.Thread | None = None
        self._times = CommitTimes()
        self._meter = WriteMeter()
        self._commits = 0
        self._failed = 0
        self._last_error = ""
        self._upkeep_error = ""  # of checkpoint or vacuum
        self._upkeep_corrupt = False
        self._wal_mark = 0  # the meter at the last checkpoint
        self._gauged_at = 0.0
        self._gauged_bytes = 0
        self._pages_used = 0
        self._used_bytes = 0
        self._free_bytes = 0
        self._free_pages = 0
        self._gauge_error = ""
        self._shrink_at = time.monotonic() + _SHRINK_AFTER_S
        self._deferred = DeferredDeletes()
        self._blocked: dict[bool, tuple[float, float]] = {}  # batch has messages -> first and last read error in a row
        self._wal_held = 0  # bytes of the write-ahead log, if a reader kept the last checkpoint from finishing
        self._wal_bytes_max = _WAL_BYTES_LEAST
        self._checked: tuple[float, os.statvfs_result] | None = None  # when the file was last found in place
        self._metered_at = 0.0
        self._maintain_at = 0.0
        self._flush_at = 0.0
        self._journal_at = 0.0  # of the next attempt to open it
        self._unsettled = False  # SQLite has been written since the last complete checkpoint
        self._positioned: Position | None = None  # what SQLite has of the journal
        self._committer = committer
        self._journal = committer.journal
        self.damage = Damage(path)
        retrying(lambda: write_batch.prepare(connection))
        self._path = str(path)
        self._file = _identity(self._path)
        self._gauge()

    @property
    def format(self) -> int:
        return self._committer.format

    def set_quota(self, quota_bytes: int) -> None:
        self._wal_bytes_max = max(quota_bytes, _WAL_BYTES_LEAST)
        self._committer.pending_bytes_max = min(quota_bytes // 64, PENDING_BYTES) or PENDING_BYTES

    def start(self) -> None:
        self._thread = threading.Thread(target=self._run, name="store-writer", daemon=True)
        self._thread.start()

    def submit(self, batch: Batch) -> None:
        """Queue a batch; ``on_done`` is called on the writer thread."""
        self._jobs.put(batch)

    def call(self, answer: Callable[[], None]) -> None:
        """Queue a callback, to prove that the thread is alive."""
        self._jobs.put(answer)

    def wake(self) -> None:
        """Have due maintenance done without waiting for a commit."""
        self._jobs.put(lambda: self._maintain(idle=False))

    def close(self) -> None:
        """Finish pending commits. Closing the last connection checkpoints and removes the write-ahead log."""
        if self._thread is not None:
            self._jobs.put(None)
            self._thread.join()
            self._thread = None
        self._journal.close()
        if self._connection is not None:
            self._connection.close()
            self._connection = None

    def used_bytes(self) -> int:
        """Return the size of the pages in use, including those in the write-ahead log and an estimate for the journal.

        Deferred deletes count as done, or a full store would evict repeatedly to free the same space.
        """
        return self._used_bytes

    def report(self, stats: StoreStats) -> None:
        """Fill in the writer's figures."""
        stats.used_bytes = self.used_bytes()
        stats.free_bytes = self._free_bytes
        stats.commits = self._commits
        stats.failed_commits = self._failed
        stats.last_error = self._last_error or self._upkeep_error
        stats.last_commit_ms = self._times.last_ms
        stats.max_commit_ms = self._times.max_ms
        stats.p50_commit_ms = self._times.percentile(50)
        stats.p99_commit_ms = self._times.percentile(99)
        stats.commit_ms_counts = self._times.counts.copy()
        stats.commit_ms_sum = self._times.sum_ms
        stats.bytes_written = self._meter.last

    def _run(self) -> None:
        self._meter.attach()
        self._open_journal()
        wait: float | None = None
        while True:
            try:
                job = self._jobs.get(timeout=wait)
            except Empty:
                wait = self._vacuum_when_idle()
                continue
            if job is None:
                self._finish()
                break
            if not isinstance(job, Batch):
                job()
                continue
            reason = self._commit(job)
            self._delete_deferred()
            if (job.measure or self._journal.is_open) and not self._committer.pending.commits:
                self._gauge()
            self._estimate()
            self._on_done(job.number, reason)
            self._after_commit(job)
            wait = _IDLE_S
        self._meter.detach()

    def _finish(self) -> None:
        """Leave everything in the database file. If that fails, the next start reads the journal."""
        if self._journal.is_open or self._committer.pending.commits:
            self._journal.close()
            if self._lost() is None and self._flush() and not self._unsettled:
                with contextlib.suppress(OSError):
                    self._journal.delete()

    def _open_journal(self) -> None:
        """Without room for the journal, or while it cannot be written, commits go straight to SQLite."""
        if self._journal.is_open or self.format < JOURNALED or time.monotonic() < self._journal_at:
            return
        self._journal_at = time.monotonic() + _JOURNAL_RETRY_S
        needed = self._journal.missing_bytes()
        if self._last_error or (needed and self._free_bytes < self._min_free_bytes + 4 * needed):
            return
        if self._lost() is not None:  # a journal at that path is another database's
            return
        if self._committer.pending.commits and not self._flush():
            return
        self._checkpoint()
        try:
            if not self._wal_held and not self._upkeep_error:
                self._journal.open()
                self._flush()
        except OSError as error:
            _log.warning("the journal cannot be created, so each commit writes more: %s", error.strerror)

    def _flush(self) -> bool:
        """Move the journal's commits to SQLite and checkpoint them, which frees the journal. False if that failed."""
        try:
            if is_read_only(os.statvfs(self._directory)):
                return False
            self._write(Batch(0))
        except Exception as error:  # the journal keeps them
            self._flush_at = time.monotonic() + _IDLE_S
            self._upkeep_failed("flush", error)
            return is_full(error) and self._spare.spend() and self._flush()
        self._checkpoint()
        self._gauge()
        return True

    def _append(self, batch: Batch) -> bool:
        try:
            return self._committer.append(batch)
        except OSError as error:
            if not self._last_error:
                _log.warning("the journal cannot be written: %s", error.strerror)
            return False

    def _commit(self, batch: Batch) -> str | None:
        started = time.perf_counter()
        try:
            refusal = self._refusal(batch)
            if refusal is None:
                if not self._append(batch):
                    self._write(batch)
                    self._blocked.pop(bool(batch.segment_id), None)
                refusal = self._lost() or self._unsynced()
        except ReadError as error:
            refusal = self._bad_sector(batch) or one_line(error)
        except Exception as error:  # the caller must always get a result
            refusal = one_line(error)
            if not isinstance(error, (sqlite3.Error, OSError)):
                _log.exception("a batch could not be written")
            self._drop_connection(error)
            if not is_full(error):
                self._journal.block()  # the batch may have reached the log, where only the next transaction replaces it
            if is_full(error) and not batch.segment_id and self._spare.spend():
                self._checkpoint()
                return self._commit(batch)
        if refusal is not None:
            self._failed += 1
            self._last_error = refusal
            return refusal
        self._times.add((time.perf_counter() - started) * 1000.0)
        self._commits += 1
        self._last_error = ""
        return None

    def _write(self, batch: Batch) -> None:
        """Write the pending commits and the batch to SQLite."""
        pending, self._unsettled = self._committer.pending, True
        try:
            self._apply(batch, deletes=True)
        except ReadError:
            if (
                not (batch.dead_segments or pending.dead) or batch.compacted
            ):  # a compaction and its deletes belong together
                raise
            self._apply(batch, deletes=False)
            self._deferred.add(pending.dead + batch.dead_segments, pending.freed + batch.freed)
        except sqlite3.Error as error:
            if not is_corrupt(error):
                raise
            self._reopen()  # corruption must show twice
            self._apply(batch, deletes=True)
        self._positioned = self._journal.position()

    def _apply(self, batch: Batch, deletes: bool) -> None:
        if self._connection is None:
            self._reopen()
        assert self._connection is not None
        with reading():
            self._committer.commit(self._connection, batch, deletes)

    def _delete_deferred(self) -> None:
        if self._connection is not None:
            self._deferred.retry(self._connection)

    def _bad_sector(self, batch: Batch) -> str | None:
        """Ask for a restart when read errors have blocked commits for long although the disk as a whole works."""
        now, kind = time.monotonic(), bool(batch.segment_id)
        first, last = self._blocked.get(kind, (now, now))
        if now - last > _BLOCKED_GAP_S:
            first = now
        self._blocked[kind] = first, now
        if now - first < _BLOCKED_S:
            return None
        try:
            self._connect().close()
            self._suspect.touch()
        except (sqlite3.Error, OSError):
            return None
        return f"{DAMAGED}: a page that commits need has been unreadable for {_BLOCKED_S:.0f} s"

    def _lost(self) -> str | None:
        """Detect a deleted or replaced database file, whose further writes no restart would see."""
        try:
            if _identity(self._path) == self._file:
                return None
        except FileNotFoundError:
            return f"{LOST}: {self._path} was deleted"
        except OSError:
            return None  # the error says nothing about the file
        return f"{LOST}: {self._path} was replaced"

    def _unsynced(self) -> str | None:
        """Detect a file system that turned read-only during the commit: fsync may have falsely succeeded."""
        figures = os.statvfs(self._directory)
        if not is_read_only(figures):
            self._checked = time.monotonic(), figures
            return None
        return f"{LOST}: {self._directory} became read-only in the middle of a commit"

    def _refusal(self, batch: Batch) -> str | None:
        """Return why the batch must wait: the file is gone or read-only, or it would use reserved space."""
        checked, self._checked = self._checked, None
        if checked is not None and time.monotonic() - checked[0] < _CHECKED_S:
            figures = checked[1]
        elif (lost := self._lost()) is not None:
            return lost
        else:
            figures = os.statvfs(self._directory)
        if is_read_only(figures):
            return f"{self._directory}: read-only file system"
        if not batch.segment_id:
            return None
        if self._wal_held > self._wal_bytes_max:
            self._checkpoint()
            if self._wal_held > self._wal_bytes_max:
                return f"write-ahead log full: another program keeps a read transaction open on {self._path}"
        size = len(batch.records) + len(batch.targets) + sum([len(row[3]) for row in batch.more_rows])
        least = max(self._min_free_bytes, _ROOM_BYTES)
        if _room(figures) < least + _NEARLY_FULL_BYTES:
            self._meter.read()  # the last reading may miss some small commits
        if _room(figures) - 2 * (size + self._committer.pending.bytes) - self._wal_bytes() >= least:
            return None
        if self._committer.pending.commits:
            self._flush()
        self._checkpoint()
        # a fresh log is written over the old one, and free pages of the file are taken first
        in_log = max(0, size - file_bytes(self._wal))
        in_file = max(0, size + self._wal_bytes() - self._gauge() * PAGE_BYTES)
        left = self._free_bytes - in_log - in_file
        if left >= least:
            return None
        if space.make_room(Path(self._directory), self._free_bytes + least - left, "messages"):
            return self._refusal(batch)
        return f"disk full: {max(left, 0)} bytes would be left, at least {least} must stay free"

    def _drop_connection(self, error: Exception) -> None:
        """Drop the connection after a failure: what a failed fsync left in its caches cannot be relied on."""
        if isinstance(error, ReadError):
            return  # its page cache lets commits continue
        if is_corrupt(error):
            with contextlib.suppress(OSError):
                self._suspect.touch()
        try:
            self._reopen()
        except (sqlite3.Error, OSError) as again:
            _log.warning("the database cannot be opened again yet: %s", one_line(again))

    def _reopen(self) -> None:
        if self._connection is not None:
            self._connection.close()
            self._connection = None
        connection = self._connect()
        try:
            with reading():
                write_batch.prepare(connection)
        except BaseException:
            connection.close()
            raise
        self._connection = connection

    def _after_commit(self, batch: Batch) -> None:
        now = time.monotonic()
        if self._committer.flush_due() and now >= self._flush_at:
            if self._flush():
                self._maintain(idle=True)
        elif self._committer.due(idle=False):
            self._maintain(idle=False)
        elif self._unsettled and self._journal.is_open and not self._committer.pending.commits:
            self._checkpoint()
        elif now - self._metered_at < _METER_S and len(batch.records) < _SMALL_BYTES and not self._last_error:
            return
        self._metered_at = now
        self._meter.read()
        if self._last_error or self._upkeep_error or self._wal_bytes() >= _CHECKPOINT_BYTES:
            # after a failure too: on a full disk the next commit can then write over the log from its start
            self._checkpoint()
        grown = self._meter.last - self._gauged_bytes
        if grown >= _GAUGE_BYTES or time.monotonic() - self._gauged_at >= _GAUGE_S:
            self._gauge()
        self._leave_lost_journal()
        self._open_journal()
        self._shrink_under_load()

    def _leave_lost_journal(self) -> None:
        """Save the commits of a journal that is gone, which only RAM has now."""
        with contextlib.suppress(OSError):
            if self._journal.is_gone():
                _log.warning("the journal was deleted, moved or truncated while in use; a new one will be created")
                self._journal.close()
                self._journal_at = 0.0
                self._flush()

    def _maintain(self, idle: bool) -> None:
        if self._connection is None or self._last_error or time.monotonic() < self._maintain_at:
            return
        if not self._committer.due(idle):
            return
        self._checked = None
        if self._committer.pending.commits and not self._flush():
            self._maintain_at = time.monotonic() + _MAINTAIN_RETRY_S
            return
        try:
            if self._unsettled and self._journal.is_open:
                self._checkpoint()
            with reading():
                self._committer.maintain(self._connection, idle)
            if self._journal.is_open:
                self._checkpoint()
                if self._wal_held or self._upkeep_error:  # a new one would be lost with any block of the log
                    self._committer.stop_dictionary()
        except Exception as error:  # the thread must go on committing
            self._maintain_at = time.monotonic() + _MAINTAIN_RETRY_S
            self._upkeep_failed("maintenance", error)

    def _shrink_under_load(self) -> None:
        now = time.monotonic()
        if self._last_error or self._upkeep_error or self._free_pages <= max(_SLACK_PAGES, self._pages_used // 4):
            self._shrink_at = max(self._shrink_at, now + _SHRINK_AFTER_S)
        elif now >= self._shrink_at:
            if self._wal_held:  # vacuuming would only add to the write-ahead log
                self._checkpoint()
                self._shrink_at = now + _IDLE_S
                return
            # catch up when commits are rare, but take at most a fifth of the writer's time
            while (worked := self._vacuum()) and self._gauge() > _SLACK_PAGES:
                if not self._jobs.empty() or self._wal_held:
                    break
            pause = max(_SHRINK_PAUSE_S, 4 * (time.monotonic() - now)) if worked else _SHRINK_RETRY_S
            self._shrink_at = time.monotonic() + pause

    def _checkpoint(self) -> None:
        if self._connection is None:
            return
        self._checked = None
        try:
            if is_read_only(os.statvfs(self._directory)):
                return  # the checkpoint would not be synced, yet the log would be reused
            # With a journal the log should hold one transaction at most, which SQLite takes whole or not at all.
            wait_ms = _READERS_MS if self._journal.is_open and not self._wal_held else 0
            frames, copied = checkpoint(self._connection, wait_ms)
            self._wal_held = frames * PAGE_BYTES if copied < frames else 0
            self._wal_mark = self._meter.read() - self._journal.written
            if not self._upkeep_error.startswith("flush") or not self._committer.pending.commits:
                self._upkeep_error = ""
            self._unsettled = not 0 <= frames == copied
            if not self._unsettled and self._positioned == self._journal.position():
                self._journal.rewind()
        except (sqlite3.Error, OSError) as error:
            # nothing is lost: the log keeps what could not be written back
            self._upkeep_failed("checkpoint", error)

    def _upkeep_failed(self, what: str, error: Exception) -> None:
        reason = f"{what}: {one_line(error)}"
        if reason != self._upkeep_error:  # log once, not on every retry
            self._upkeep_error = reason
            _log.warning("%s", reason)
        if is_corrupt(error):
            if self._upkeep_corrupt:  # it must show twice
                self.damage.found(error)
            self._upkeep_corrupt = True
        self._drop_connection(error)

    def _vacuum_when_idle(self) -> float | None:
        """Vacuum while idle. Return the seconds until the next step, or None when done."""
        self._delete_deferred()
        self._leave_lost_journal()
        if self._committer.flush_due():
            self._flush()
        if self._idle_work_due():
            self._maintain(idle=True)
            self._meter.read()
            if self._wal_bytes() >= _CHECKPOINT_BYTES:
                self._checkpoint()
        self._meter.read()
        free = self._gauge()
        if (self._upkeep_error or self._wal_held) and self._connection is not None:
            self._checkpoint()
            return _IDLE_S
        if free > _SLACK_PAGES and self._vacuum():
            return _VACUUM_PAUSE_S
        if self._idle_work_due() and not self._last_error:
            return max(_VACUUM_PAUSE_S, self._maintain_at - time.monotonic())
        return _IDLE_S if self._deferred.count or self._gauge_error or self._committer.pending.commits else None

    def _idle_work_due(self) -> bool:
        """Work that can wait is not worth a flush."""
        return self._committer.due(idle=not self._committer.pending.commits)

    def _vacuum(self) -> bool:
        """Return some free pages to the file system; False if that failed."""
        if self._connection is None:
            return False
        pages = min(_VACUUM_PAGES, self._free_pages - _SLACK_PAGES)
        try:
            with reading():  # its rows have no columns, which makes execute() stop after the first page
                self._connection.executescript(f"PRAGMA incremental_vacuum({pages})")
        except ReadError:
            return False  # the free pages are still used for new data
        except sqlite3.Error as error:
            self._upkeep_failed("vacuum", error)
            return False
        self._checkpoint()  # only this shortens the file
        return True

    def _gauge(self) -> int:
        """Refresh the gauges; the number of free pages in the file."""
        self._gauged_at = time.monotonic()
        self._gauged_bytes = self._meter.last
        free = 0
        try:
            self._free_bytes = _room(os.statvfs(self._directory))
            self._spare.restore(self._free_bytes, max(self._min_free_bytes, _ROOM_BYTES))
            if self._connection is not None:
                with reading():
                    pages, free = self._connection.execute(
                        "SELECT page_count, freelist_count FROM pragma_page_count, pragma_freelist_count"
                    ).fetchone()
                self._pages_used = pages - free
            self._gauge_error = ""
        except (sqlite3.Error, OSError) as error:
            if one_line(error) != self._gauge_error:
                self._gauge_error = one_line(error)
                _log.warning("the size of the store cannot be read: %s", self._gauge_error)
        self._free_pages = free
        self._estimate()
        return free

    def _estimate(self) -> None:
        """Publish one figure, since other threads could see its parts change."""
        pending = self._committer.pending
        self._used_bytes = max(0, self._pages_used * PAGE_BYTES + pending.bytes - pending.freed - self._deferred.bytes)

    def _wal_bytes(self) -> int:
        return max(0, self._meter.last - self._journal.written - self._wal_mark)


def _identity(path: str) -> tuple[int, int]:
    found = os.stat(path)
    return found.st_dev, found.st_ino


def _room(figures: os.statvfs_result) -> int:
    return figures.f_bavail * figures.f_frsize
