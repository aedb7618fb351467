"""Reads the records of one segment, and recovers the intact ones when it is corrupt."""

import sqlite3
from typing import Final, NamedTuple
from zlib import crc32

from gateway.broker.core.log.checksums import intact_records
from gateway.broker.store.db.compression import is_compressed
from gateway.broker.store.db.connection import is_damage
from gateway.broker.store.db.damage.read_errors import ReadError, raise_if_unreadable, reading
from gateway.broker.store.db.dictionaries import DictionaryReader, LiveDictionaries
from gateway.broker.store.db.parity import repair
from gateway.broker.store.db.segment_row import SegmentRow
from gateway.common.base.store_batch import PARTIAL

_PIECE_BYTES: Final = 512  # a corrupt blob is read in pieces of this size


class StoredSegment(NamedTuple):
    """A segment as read from disk. ``records`` is as in a ReadRow. ``corrupt`` has the bytes on disk if they are
    corrupt.
    """

    records: bytes
    corrupt: bytes | None = None


def intact(crc: object, data: object) -> bool:
    return isinstance(data, bytes) and crc32(data) == crc


def read_records(
    connection: sqlite3.Connection,
    id: int,
    decompress: bool = True,
    live: LiveDictionaries | None = None,
    pending: SegmentRow | None = None,
) -> StoredSegment:
    """Read one segment. It is corrupt only if two reads succeed and return the same bad bytes.

    ``pending`` is its row if that is only in the journal. Raises sqlite3.Error, in which case the segment must be kept.
    If ``is_corrupt``, only a salvage can reach the row or its dictionary.
    """

    def read() -> StoredSegment:
        if pending is None:
            stored = _read(connection, id)
        else:
            stored = (
                StoredSegment(pending.records)
                if intact(pending.records_crc, pending.records)
                else StoredSegment(b"", b"")
            )
        if not decompress:
            return stored
        records = DictionaryReader(connection, live).decompress(id, stored.records)
        return (
            StoredSegment(b"", stored.corrupt or stored.records)
            if records is None
            else StoredSegment(records, stored.corrupt)
        )

    with reading():
        stored = None
        try:
            stored = read()
            if stored.corrupt is None:
                return stored
        except sqlite3.Error as error:
            _raise_unless_corrupt(error)
        connection.execute("PRAGMA shrink_memory")  # empties the page cache
        again = read()
    if again.corrupt is not None and again != stored:
        raise ReadError
    return again


def _read(connection: sqlite3.Connection, id: int) -> StoredSegment:
    try:
        rows = connection.execute("SELECT records_crc, CAST(records AS BLOB) FROM segment WHERE id = ?", (id,))
        row = rows.fetchone()
        if row is None:
            return StoredSegment(b"")
        crc, data = row
        if intact(crc, data):
            return StoredSegment(data)
    except sqlite3.Error as error:
        _raise_unless_corrupt(error)
        connection.execute("SELECT id FROM segment WHERE id = ?", (id,)).fetchall()  # raises if the row is unreachable
    raw, checksums, targets = (read_column(connection, id, name) for name in ("records", "checksums", "targets"))
    repaired = repair(raw, checksums, _crc(connection, id))
    if repaired is not None and is_compressed(repaired):
        return StoredSegment(repaired, raw)
    records, complete = intact_records(raw, checksums, targets)
    return StoredSegment(records if complete or not records else PARTIAL + records, raw)


def _crc(connection: sqlite3.Connection, id: int) -> object:
    try:
        return connection.execute("SELECT max(records_crc) FROM segment WHERE id = ?", (id,)).fetchall()[0][0]
    except sqlite3.Error as error:
        _raise_unless_corrupt(error)
        return None


def read_column(connection: sqlite3.Connection, id: int, column: str) -> bytes:
    """Read a blob of a segment with zeros for corrupt pages; b"" if there is none. Call inside ``reading``.

    A new handle gets past a broken page chain, because SQLite seeks through the pointer map.
    """
    data, size = bytearray(), 0
    while True:
        try:
            with connection.blobopen("segment", column, id, readonly=True) as blob:
                size = len(blob)
                blob.seek(min(len(data), size))
                while piece := blob.read(_PIECE_BYTES):
                    data += piece
        except sqlite3.Error as error:
            _raise_unless_corrupt(error)
            data += bytes(max(_PIECE_BYTES, size // 1024))  # bounds the number of seeks
        if len(data) >= size:
            return bytes(data[:size])


def _raise_unless_corrupt(error: sqlite3.Error) -> None:
    raise_if_unreadable(error)
    if not is_damage(error):
        raise error
