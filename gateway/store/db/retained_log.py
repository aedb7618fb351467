"""The retained log: a commit appends its retained updates as one row, instead of rewriting a table page for each.

A checkpoint applies the rows to the ``retained`` table. Until then they override it, oldest first.
"""

import sqlite3
from collections.abc import Iterator, Mapping
from typing import Final, NamedTuple

from gateway.core.model.record_format import Corrupt, Reader, number, text
from gateway.store.db.compression import unseal
from gateway.store.db.read_errors import ReadError

Changes = dict[str, bytes | None]  # as in Batch.retained

APPEND: Final = "INSERT INTO retained_log (changes, crc, data, parity) VALUES (?, ?, ?, ?)"
DELETE: Final = "DELETE FROM retained_log WHERE id = ?"


class Row(NamedTuple):
    id: int
    messages: int
    changes: Changes | None  # None = corrupt
    stored: bytes | None


def pack(changes: Mapping[str, bytes | None]) -> bytes:
    out = [b"\0"]  # see compression.py
    for topic, data in changes.items():
        name = topic.encode()
        out += (number(len(name)), name, number(0 if data is None else len(data) + 1), data or b"")
    return b"".join(out)


def rows(connection: sqlite3.Connection) -> Iterator[Row]:
    """Raises sqlite3.Error."""
    for id, count, crc, data, parity in connection.execute(
        "SELECT id, changes, crc, CAST(data AS BLOB), CAST(parity AS BLOB) FROM retained_log ORDER BY id"
    ):
        yield Row(id, count if isinstance(count, int) and count > 0 else 1, _unpack(unseal(crc, data, parity)), data)


def rows_read_twice(connection: sqlite3.Connection) -> list[Row]:
    """Return all rows. Raises ReadError unless a second read finds the same corruption."""
    found = list(rows(connection))
    if any(row.changes is None for row in found):
        connection.execute("PRAGMA shrink_memory")  # empties the page cache
        if list(rows(connection)) != found:
            raise ReadError
    return found


def _unpack(data: bytes | None) -> Changes | None:
    if data is None:
        return None
    changes: Changes = {}
    reader = Reader(data)
    try:
        reader.u8()
        while reader.more():
            topic, size = text(reader), reader.number()
            changes[topic] = reader.take(size - 1) if size else None
    except Corrupt:
        return None
    return changes
