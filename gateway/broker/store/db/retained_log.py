"""Reads the retained log, in which format 4 has the retained updates of each commit as one row.

Its rows override the ``retained`` table, oldest first, until the upgrade step has merged them into it. A read-only
store runs no step, so loading applies them too.
"""

import sqlite3
from collections.abc import Iterator
from typing import Final, NamedTuple

from gateway.broker.core.model.record_format import Corrupt, RecordReader, text
from gateway.broker.store.db.compression import unseal

type Changes = dict[str, bytes | None]  # same form as Batch.retained

DELETE: Final = "DELETE FROM retained_log WHERE id = ?"


class RetainedLogRow(NamedTuple):
    id: int
    messages: int
    changes: Changes | None  # None = corrupt
    stored: bytes | None


def rows(connection: sqlite3.Connection) -> Iterator[RetainedLogRow]:
    """Yield the rows of the retained log, oldest first. Raises sqlite3.Error."""
    for id, count, crc, data, parity in connection.execute(
        "SELECT id, changes, crc, CAST(data AS BLOB), CAST(parity AS BLOB) FROM retained_log ORDER BY id"
    ):
        yield RetainedLogRow(
            id, count if isinstance(count, int) and count > 0 else 1, _unpack(unseal(crc, data, parity)), data
        )


def _unpack(data: bytes | None) -> Changes | None:
    if data is None:
        return None
    changes: Changes = {}
    reader = RecordReader(data)
    try:
        reader.u8()
        while reader.more():
            topic, size = text(reader), reader.number()
            changes[topic] = reader.take(size - 1) if size else None
    except Corrupt:
        return None
    return changes
