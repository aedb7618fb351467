"""Measure the store and its file system, and refuse messages that would leave no room for deletes.

"Spare" is a reserve file, which is deleted when the disk is full. ``_db.wal_held`` is the size of a write-ahead log
that a reader keeps from being checkpointed.
"""

import logging
import os
import sqlite3
import time
from collections import deque
from collections.abc import Callable
from pathlib import Path
from typing import Final, final

from gateway.broker.store import space
from gateway.broker.store.db.connection import PAGE_BYTES, file_bytes, one_line
from gateway.broker.store.db.damage.read_errors import reading
from gateway.broker.store.db.write_batch import delete_segments
from gateway.broker.store.failure import Failure
from gateway.broker.store.reserve_file import ReserveFile
from gateway.broker.store.write_connection import WriteConnection
from gateway.common.base.backoff import backoff
from gateway.common.base.store_batch import Batch

_log: Final = logging.getLogger("forebay.store")

_ROOM_BYTES: Final = 1024 * 1024  # reserved, because deleting messages also writes
_WAL_BYTES_LEAST: Final = 16 * 1024 * 1024  # lowest limit of the write-ahead log
_NEARLY_FULL_BYTES: Final = 64 * 1024 * 1024
_IDS_MAX: Final = 100_000  # further rows stay until the next start finds them unused
_ROUND_S: Final = 0.1
_PAUSE_S_MIN: Final = 0.1
_PAUSE_S_MAX: Final = 30.0


@final
class DeferredDeletes:
    """Deletes of log rows that a read error has prevented. They are retried with backoff, halving a group that fails so
    that a bad sector blocks only its own rows.
    """

    def __init__(self) -> None:
        self.count = 0
        self.bytes = 0  # estimate of the bytes that the deletes will free
        self._groups: deque[list[int]] = deque()
        self._rounds = 0
        self._due = 0.0

    def add(self, ids: list[int], size: int) -> None:
        if ids := ids[: _IDS_MAX - self.count]:
            self.count += len(ids)
            self.bytes += size
            self._groups.appendleft(ids)
            self._rounds, self._due = 0, 0.0

    def retry(self, connection: sqlite3.Connection) -> None:
        if not self.count or time.monotonic() < self._due:
            return
        end = time.monotonic() + _ROUND_S
        self._rounds += 1
        failed = []
        while self._groups and time.monotonic() < end:
            ids = self._groups.popleft()
            try:
                delete_segments(connection, ids)
                self.bytes -= self.bytes * len(ids) // self.count
                self.count -= len(ids)
                self._rounds = 0
            except sqlite3.Error:
                if half := len(ids) // 2:
                    self._groups.extend((ids[:half], ids[half:]))
                else:
                    failed.append(ids)
        self._groups.extend(failed)
        self._due = time.monotonic() + backoff(_PAUSE_S_MIN, _PAUSE_S_MAX, self._rounds)


@final
class DiskSpace:
    """Tracks disk usage. Only the writer thread calls it; other threads may read ``used_bytes`` and ``free_bytes``."""

    def __init__(self, db: WriteConnection, min_free_bytes: int, spare: ReserveFile) -> None:
        self._db = db
        self.min_free_bytes = min_free_bytes
        self.spare = spare
        self.deferred = DeferredDeletes()
        self.gauged_at = 0.0
        self.gauged_bytes = 0
        self.pages_used = 0
        self.used_bytes = 0
        self.free_bytes = 0
        self.free_pages = 0
        self.gauge_error = ""
        self._wal_bytes_max = _WAL_BYTES_LEAST
        self._has_old_copies = True  # until a search finds none
        self.gauge()

    def set_quota(self, quota_bytes: int) -> None:
        self._wal_bytes_max = max(quota_bytes, _WAL_BYTES_LEAST)

    def refusal(self, batch: Batch, figures: os.statvfs_result, flush: Callable[[], bool]) -> Failure | None:
        """Return why a batch with messages does not fit, after trying to make room for it."""
        if self._db.wal_held > self._wal_bytes_max:
            self._db.checkpoint()
            if self._db.wal_held > self._wal_bytes_max:
                return Failure(
                    f"write-ahead log full: another program keeps a read transaction open on {self._db.path}"
                )
        if _room(figures) < self.min_free_bytes and self._has_old_copies:
            self._has_old_copies = space.make_room(Path(self._db.directory), self.min_free_bytes, "messages")
        size = len(batch.records) + len(batch.targets)
        for _id, _last, _targets, records in batch.more_rows:
            size += len(records)
        if _room(figures) < _NEARLY_FULL_BYTES:
            self._db.meter.read()  # the last reading may miss some small commits
        if _room(figures) - 2 * (size + self._db.committer.pending.bytes) - self._db.wal_bytes() >= _ROOM_BYTES:
            return None
        if self._db.committer.pending.commits:
            flush()
        self._db.checkpoint()
        # a fresh log is written over the old one, and free pages of the file are taken first
        in_log = max(0, size - file_bytes(self._db.wal))
        in_file = max(0, size + self._db.wal_bytes() - self.gauge() * PAGE_BYTES)
        left = self.free_bytes - in_log - in_file
        if left >= _ROOM_BYTES or not (in_log or in_file):
            return None
        if space.make_room(Path(self._db.directory), self.free_bytes + _ROOM_BYTES - left, "messages"):
            return self.refusal(batch, os.statvfs(self._db.directory), flush)
        return Failure(f"disk full: {max(left, 0)} bytes would be left, at least {_ROOM_BYTES} must stay free")

    def gauge(self) -> int:
        """Refresh the disk usage figures, and return the number of free pages in the file."""
        self.gauged_at = time.monotonic()
        self.gauged_bytes = self._db.meter.last
        free = 0
        try:
            self.free_bytes = _room(os.statvfs(self._db.directory))
            self.spare.restore(self.free_bytes, _ROOM_BYTES)
            if self._db.connection is not None:
                with reading():
                    pages, free = self._db.connection.execute(
                        "SELECT page_count, freelist_count FROM pragma_page_count, pragma_freelist_count"
                    ).fetchone()
                self.pages_used = pages - free
            self.gauge_error = ""
        except (sqlite3.Error, OSError) as error:
            if one_line(error) != self.gauge_error:
                self.gauge_error = one_line(error)
                _log.warning("the size of the store cannot be read: %s", self.gauge_error)
        self.free_pages = free
        self.estimate()
        return free

    def estimate(self) -> None:
        """Update ``used_bytes`` in one assignment, since other threads could see its components change."""
        pending = self._db.committer.pending
        self.used_bytes = max(0, self.pages_used * PAGE_BYTES + pending.bytes - pending.freed - self.deferred.bytes)


def _room(figures: os.statvfs_result) -> int:
    return figures.f_bavail * figures.f_frsize
