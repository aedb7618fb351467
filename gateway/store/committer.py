"""Writes batches in the format that the database allows, and maintains what the compressed format adds."""

import logging
import sqlite3
from collections import deque
from typing import Final, final

from gateway.core.base.store_batch import Batch
from gateway.store.db import retained_log, spans, write_batch
from gateway.store.db.compression import Compressor, Dictionary
from gateway.store.db.dictionaries import SMALL_BYTES, DictionaryReader, DictionaryWriter, LiveDictionaries
from gateway.store.db.migrations import COMPRESSED, KEY_MIN_READER, versions

_log: Final = logging.getLogger("forebay.store")

RETAINED_LOG_BYTES: Final = 4 * 1024 * 1024  # uncompressed; a checkpoint holds them in RAM
_APPEND_MIN: Final = 4  # fewer updates touch no more pages than an append and its checkpoint
_APPEND_BYTES_MAX: Final = 1024 * 1024
_SPAN_ROWS: Final = 1024  # summarised in one transaction
_SPANS_MAX: Final = 100_000  # that wait; the next start asks again for the others


@final
class Committer:
    """Used by the writer thread only. Methods raise sqlite3.Error."""

    def __init__(self, connection: sqlite3.Connection) -> None:
        self.live = LiveDictionaries()
        self.compresses = versions(connection)[1] >= COMPRESSED
        self.retained_log_bytes_max = RETAINED_LOG_BYTES
        self._plain = Compressor()
        self._dictionaries = DictionaryWriter(self._plain, self.live)
        self._spans: deque[tuple[int, int]] = deque()
        self._span_rows = 0
        # An earlier run's rows get a checkpoint soon, so that crashes do not let them add up.
        waiting = self.compresses and connection.execute("SELECT max(id) FROM retained_log").fetchall()[0][0]
        self._retained_bytes = RETAINED_LOG_BYTES if waiting else 0

    def commit(self, connection: sqlite3.Connection, batch: Batch, deletes: bool) -> None:
        """Write all of the batch or nothing."""
        if batch.retained and self._retained_bytes >= 4 * RETAINED_LOG_BYTES:
            self.checkpoint_retained(connection)  # it keeps failing between commits, and the log must not grow for ever
        records = batch.records
        compressor = self._dictionaries.compressor(batch.segment_id, len(records)) if self.compresses else None
        segment = write_batch.segment_row(batch.segment_id, batch.segment_last, batch.targets, records, compressor)
        compacted = self._compacted(connection, batch) if batch.compacted else []
        appended = self._retained_row(batch) if batch.retained and self.compresses else None
        write_batch.write(connection, batch, segment, compacted, appended, deletes)
        batch.stored = len(batch.targets) + len(segment[5]) + len(segment[6] or b"")
        if self.compresses:
            self._dictionaries.committed(batch.segment_id, records, batch.dead_segments)
        elif batch.meta.get(KEY_MIN_READER) == COMPRESSED:
            self.compresses = True
            _log.info("the store now uses the compressed format, which version 0.1.0 cannot open")
        for first, upto in batch.spans[: _SPANS_MAX - len(self._spans)]:
            self._spans.append((first, upto))
            self._span_rows += upto - first + 1

    def _compacted(self, connection: sqlite3.Connection, batch: Batch) -> list[write_batch.SegmentRow]:
        reader = DictionaryReader(connection)
        compressors: dict[Dictionary | None, Compressor | None] = {None: self._plain if self.compresses else None}
        rows = []
        for id, last, targets, records in sorted(batch.compacted):
            dictionary = reader.of(id) if self.compresses and len(records) < SMALL_BYTES else None
            if dictionary not in compressors:
                compressors[dictionary] = Compressor(dictionary)
            rows.append(write_batch.segment_row(id, last, targets, records, compressors[dictionary]))
        return rows

    def _retained_row(self, batch: Batch) -> write_batch.Parameters | None:
        """Once the retained log has a row, every change must follow it there."""
        sizes = [len(data) for data in batch.retained.values() if data is not None]
        if not self._retained_bytes and (len(sizes) < _APPEND_MIN or sum(sizes) > _APPEND_BYTES_MAX):
            return None
        packed = retained_log.pack(batch.retained)
        self._retained_bytes += len(packed)  # before the write: one that fails may have reached the disk
        return len(batch.retained), *self._plain.seal(packed)

    def due(self, idle: bool) -> bool:
        """Return whether ``maintain`` has work."""
        return self.compresses and (
            self._span_rows >= _SPAN_ROWS
            or self._retained_bytes >= self.retained_log_bytes_max
            or self._dictionaries.due(idle)
        )

    def maintain(self, connection: sqlite3.Connection, idle: bool) -> None:
        """Do one round of work between commits. No acknowledged data depends on it."""
        if self._dictionaries.due(idle):
            self._dictionaries.maintain(connection)
        if self._span_rows >= _SPAN_ROWS:
            ranges, goal = [], self._span_rows - _SPAN_ROWS
            while self._span_rows > goal:
                first, upto = self._spans.popleft()
                ranges.append((first, upto))
                self._span_rows -= upto - first + 1
            spans.write(connection, ranges)
        if self._retained_bytes >= self.retained_log_bytes_max:
            self.checkpoint_retained(connection)

    def checkpoint_retained(self, connection: sqlite3.Connection) -> None:
        """Apply the retained log to its table. Corrupt rows stay for the next start, which counts them."""
        if not self._retained_bytes:
            return
        batch, applied, corrupt = Batch(0), [], []
        for row in retained_log.rows_read_twice(connection):
            if row.changes is None:
                corrupt.append(row)
            else:
                batch.retained.update(row.changes)
                applied.append((row.id,))
        with connection:
            connection.execute("BEGIN IMMEDIATE")
            write_batch.commit(connection, batch)
            connection.executemany(retained_log.DELETE, applied)
            # A later read might succeed, and must not bring older values back.
            connection.executemany("UPDATE retained_log SET data = NULL WHERE id = ?", [row[:1] for row in corrupt])
        self._retained_bytes = 0
