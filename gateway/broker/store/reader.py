"""Read log segments: on the caller's thread during start-up, then on the reader thread."""

import json
import logging
import sqlite3
import threading
import time
from collections.abc import Callable
from pathlib import Path
from queue import SimpleQueue
from typing import Final, NamedTuple, final

from gateway.broker.store.damage import Damage
from gateway.broker.store.db.connection import Connect, is_corrupt, one_line
from gateway.broker.store.db.damage.quarantine import quarantine
from gateway.broker.store.db.damage.read_errors import PAUSE_S, RETRY_S, retrying
from gateway.broker.store.db.dictionaries import DictionaryReader, LiveDictionaries
from gateway.broker.store.db.pending import PendingCommits
from gateway.broker.store.db.records import StoredSegment, intact, read_records
from gateway.common.base.store_batch import PARTIAL, ReadRow
from gateway.common.system.process import use_batch_scheduling

_log: Final = logging.getLogger("forebay.store")

_READ: Final = (
    "SELECT id, records_crc, records, CAST(substr(targets, 9, 8) AS BLOB) FROM segment "
    "WHERE id IN (SELECT value FROM json_each(?))"
)
_REPORTED_MAX: Final = 10_000
_LOG_EVERY_S: Final = 60.0

type OnRead = Callable[[int, list[ReadRow]], None]


class DatedRecords(bytes):
    """The records of a row with the monotonic ``time`` of its commit, from which a TTL counts.

    It also dates the messages of earlier formats.
    """

    time: int


def _dated(records: bytes | None, time: bytes | None) -> bytes | None:
    if records is None or not time:
        return records
    dated = DatedRecords(records)
    dated.time = int.from_bytes(time, "big")
    return dated


class WriterLink(NamedTuple):
    """The state that the reader shares with the writer, which must learn of damage at once."""

    data_dir: Path  # corrupt segments are quarantined there
    damage: Damage
    dictionaries: LiveDictionaries
    wake: Callable[[], None]  # tells the writer that a dictionary must be stored again


@final
class SegmentReader:
    """Reads log segments, and returns one ReadRow for each in the order requested."""

    def __init__(
        self, connect: Connect, on_read: OnRead, pending: Callable[[], PendingCommits], writer: WriterLink | None
    ) -> None:
        """Create a reader. ``writer`` is None if the store is read-only."""
        self.damaged = 0
        self._on_read = on_read
        self._pending = pending
        self._writer = writer
        self._live = None if writer is None else writer.dictionaries
        self._reported: set[int] = set()
        self._log_at = 0.0
        self._connection = retrying(connect)
        # attach now: while this connection holds the log's index, a failed commit that reached the log file can never
        # come back to life through a recovery when the writer reopens
        retrying(lambda: self._connection.execute("SELECT count(*) FROM meta").fetchall())
        self._jobs: SimpleQueue[tuple[int, list[int]] | None] = SimpleQueue()
        self._thread: threading.Thread | None = None

    def start(self) -> None:
        self._thread = threading.Thread(target=self._run, name="store-reader", daemon=True)
        self._thread.start()

    def submit(self, token: int, ids: list[int]) -> None:
        """Request segments; ``on_read`` receives them on the reader's thread."""
        self._jobs.put((token, ids))

    def close(self) -> None:
        """Finish pending reads and stop."""
        if self._thread is not None:
            self._jobs.put(None)
            self._thread.join()
        self._connection.close()

    def _run(self) -> None:
        use_batch_scheduling()
        while (job := self._jobs.get()) is not None:
            token, ids = job
            rows = self.fetch(ids)
            if self._writer is not None and self._writer.dictionaries.damaged:
                self._writer.wake()
            self._on_read(token, rows)

    def fetch(self, ids: list[int]) -> list[ReadRow]:
        """Read the segments on the calling thread."""
        dictionaries = DictionaryReader(self._connection, self._live)
        newest = self._pending().rows  # read these first: the writer drops them once SQLite has them
        rows = [
            (id, row.records_crc, row.records, row.packed_time()) for id in ids if (row := newest.get(id)) is not None
        ]
        try:
            if len(rows) < len(ids):
                rows[:0] = self._connection.execute(_READ, (json.dumps(ids),)).fetchall()
            good = {
                id: _dated(dictionaries.decompress(id, data), at) if intact(crc, data) else None
                for id, crc, data, at in rows
            }
        except sqlite3.Error:  # one bad page must not cost its neighbours
            return [(id, self._fetch_one(id)) for id in ids]
        found = {id: self._fetch_one(id) if records is None else records for id, records in good.items()}
        return [(id, found.get(id, b"")) for id in ids]

    def fetch_retrying(self, ids: list[int]) -> list[ReadRow]:
        """Like ``fetch``, but retry unreadable segments for a few seconds."""
        found = dict(self.fetch(ids))
        deadline = time.monotonic() + RETRY_S
        while (failed := [id for id in ids if found[id] is None]) and time.monotonic() < deadline:
            if self._writer is not None and self._writer.damage.reason:
                break
            time.sleep(PAUSE_S)
            found.update(self.fetch(failed))
        return [(id, found[id]) for id in ids]

    def _fetch_one(self, id: int) -> bytes | None:
        try:
            stored = read_records(self._connection, id, live=self._live, pending=self._pending().rows.get(id))
        except sqlite3.Error as error:
            if is_corrupt(error) and self._writer is not None:
                self._writer.damage.found(error)
            if time.monotonic() >= self._log_at:
                self._log_at = time.monotonic() + _LOG_EVERY_S
                _log.warning("segment %d of the message log cannot be read and is kept: %s", id, one_line(error))
            return None
        if stored.corrupt is not None and id not in self._reported:
            self._report(id, stored)
        return stored.records

    def _report(self, id: int, stored: StoredSegment) -> None:
        if len(self._reported) >= _REPORTED_MAX:
            self._reported.clear()
        self._reported.add(id)
        self.damaged += 1
        if self._writer is not None and stored.corrupt:
            quarantine(self._writer.data_dir, f"segment-{id}", stored.corrupt)
        if not stored.records:
            lost = "all"
        elif stored.records.startswith(PARTIAL):
            lost = "some"
        else:
            lost = "none"
        _log.warning("segment %d of the message log is damaged: %s of its messages are lost", id, lost)
