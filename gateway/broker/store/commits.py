"""Commit a batch to the journal or to SQLite, and move the journal's commits to SQLite.

``_db.lost()`` detects a deleted or replaced database file, and ``_db.unsynced()`` a file system that has become
read-only. ``_db.unsettled`` is set from a write to SQLite until its checkpoint, and ``_db.positioned`` is the
journal position that SQLite has; the journal starts over only when both show that SQLite has everything.
"""

import logging
import os
import sqlite3
import time
from pathlib import Path
from typing import Final, final

from gateway.broker.store.db.connection import DAMAGED, is_corrupt
from gateway.broker.store.db.damage.read_errors import ReadError, reading
from gateway.broker.store.disk_space import DiskSpace
from gateway.broker.store.failure import Failure, Fatal, failure_of
from gateway.broker.store.reserve_file import is_full
from gateway.broker.store.space import can_salvage
from gateway.broker.store.stats import CommitTimes
from gateway.broker.store.write_connection import WriteConnection
from gateway.common.base.store_batch import Batch
from gateway.common.util.files import is_read_only

_log: Final = logging.getLogger("forebay.store")

_FLUSH_RETRY_S: Final = 1.0
_BLOCKED_S = 60.0  # commits fail on a bad sector for this long before the database is rebuilt
_BLOCKED_GAP_S: Final = 20.0  # failures further apart are unrelated
_CHECKED_S: Final = 0.001  # the checks after a commit also serve the next one, if it starts this soon


@final
class Commits:
    """Commits batches to the journal or to SQLite. Only the writer thread calls it."""

    def __init__(self, db: WriteConnection, space: DiskSpace) -> None:
        self._db = db
        self._space = space
        self.times = CommitTimes()
        self.count = 0
        self.failed = 0
        self.last_error = ""
        self._blocked: dict[bool, tuple[float, float]] = {}  # batch has messages -> first and last read error in a row
        self.flush_at = 0.0  # after a failed flush: the monotonic time of the next attempt

    def commit(self, batch: Batch) -> Failure | None:
        """Commit a batch. Return None on success, or else why it failed; it never raises."""
        started = time.perf_counter()
        try:
            refusal = self._refusal(batch)
            if refusal is None:
                if not self._append(batch):
                    self._write(batch)
                    self._blocked.pop(bool(batch.segment_id), None)
                refusal = self._db.lost() or self._db.unsynced()
        except ReadError as unreadable:
            refusal = self._bad_sector(batch) or failure_of(unreadable)
        except Exception as error:  # the caller must always get a result
            refusal = failure_of(error)
            if not isinstance(error, (sqlite3.Error, OSError)):
                _log.exception("a batch could not be written")
            self._db.drop_connection(error)
            if not is_full(error):
                self._db.journal.block()  # the batch may be in the log, where only the next transaction replaces it
            # A batch without messages may use the reserve file's space, since such batches are what drains the queues.
            if is_full(error) and not batch.segment_id and self._space.spare.spend():
                self._db.checkpoint()
                return self.commit(batch)
        if refusal is not None:
            self.failed += 1
            self.last_error = str(refusal)
            return refusal
        self.times.add((time.perf_counter() - started) * 1000.0)
        self.count += 1
        self.last_error = ""
        return None

    def _refusal(self, batch: Batch) -> Failure | None:
        """Return why the batch must wait: the file is gone or read-only, or it would use reserved space."""
        checked, self._db.checked = self._db.checked, None
        if checked is not None and time.monotonic() - checked[0] < _CHECKED_S:
            figures = checked[1]
        elif (lost := self._db.lost()) is not None:
            return lost
        else:
            figures = os.statvfs(self._db.directory)
        if is_read_only(figures):
            return Failure(f"{self._db.directory}: read-only file system")
        return self._space.refusal(batch, figures, self.flush) if batch.segment_id else None

    def _append(self, batch: Batch) -> bool:
        try:
            return self._db.committer.append(batch)
        except OSError as error:
            if not self.last_error:
                _log.warning("the journal cannot be written: %s", error.strerror)
            return False

    def _write(self, batch: Batch) -> None:
        """Write the pending commits and the batch to SQLite."""
        pending, self._db.unsettled = self._db.committer.pending, True
        try:
            self._apply(batch, deletes=True)
        except ReadError:
            if (
                not (batch.dead_segments or pending.dead) or batch.compacted
            ):  # a compaction and its deletes belong together
                raise
            self._apply(batch, deletes=False)
            self._space.deferred.add(pending.dead + batch.dead_segments, pending.freed + batch.freed)
        except sqlite3.Error as error:
            if not is_corrupt(error):
                raise
            self._db.reopen()  # a second read must confirm the corruption
            self._apply(batch, deletes=True)
        self._db.positioned = self._db.journal.position()

    def _apply(self, batch: Batch, deletes: bool) -> None:
        if self._db.connection is None:
            self._db.reopen()
        assert self._db.connection is not None
        with reading():
            self._db.committer.commit(self._db.connection, batch, deletes)

    def flush(self) -> bool:
        """Move the journal's commits to SQLite and checkpoint them, which frees the journal. False if that failed."""
        try:
            if is_read_only(os.statvfs(self._db.directory)):
                return False
            self._write(Batch(0))
        except Exception as error:  # the commits stay in the journal
            self.flush_at = time.monotonic() + _FLUSH_RETRY_S
            self._db.upkeep_failed("flush", error)
            return is_full(error) and self._space.spare.spend() and self.flush()
        self._db.checkpoint()
        self._space.gauge()
        return True

    def delete_deferred(self) -> None:
        if self._db.connection is not None:
            self._space.deferred.retry(self._db.connection)

    def _bad_sector(self, batch: Batch) -> Failure | None:
        """Request a restart if read errors have blocked commits for a long time although the rest of the disk works."""
        now, kind = time.monotonic(), bool(batch.segment_id)
        first, last = self._blocked.get(kind, (now, now))
        if now - last > _BLOCKED_GAP_S:
            first = now
        self._blocked[kind] = first, now
        if now - first < _BLOCKED_S:
            return None
        try:
            if not can_salvage(Path(self._db.path), has_bad_sectors=True):
                # The start would postpone the salvage, so the broker would restart every minute.
                return Failure("disk read error in a page that commits need; there is no room for a salvage")
            self._db.connect().close()
            self._db.suspect.touch()
        except sqlite3.Error, OSError:
            return None
        return Fatal(f"{DAMAGED}: a page that commits need has been unreadable for {_BLOCKED_S:.0f} s")
