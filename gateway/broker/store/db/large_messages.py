"""Large retained and delayed messages, which the journaled format keeps in padded rows of the table ``large``.

In their usual tables, eight such messages would begin in one page and be lost with that page. The key is a topic or a
delayed message id.
"""

import json
import sqlite3
from collections.abc import Mapping
from typing import Final
from zlib import crc32

from gateway.broker.store.db.segment_row import BLOCK_LOSS_BYTES, padding_for
from gateway.broker.store.db.totals import ADD_TO_LARGE_ROWS

LARGE_BYTES: Final = BLOCK_LOSS_BYTES // 8


def write[K: (str, int)](connection: sqlite3.Connection, changes: Mapping[K, bytes | None]) -> dict[K, bytes | None]:
    """Apply the changes to the table ``large``, inside a transaction. Return the changes left for the messages' usual
    table.
    """
    rest = dict(changes)
    if not rest:
        return rest
    keys = json.dumps(list(rest), ensure_ascii=False)
    added = -connection.execute("DELETE FROM large WHERE key IN (SELECT value FROM json_each(?))", (keys,)).rowcount
    for key, data in changes.items():
        if data is not None and len(data) > LARGE_BYTES:
            crc = crc32(data)
            padding = padding_for((key, crc, data), len(data))
            connection.execute("INSERT INTO large VALUES (?, ?, ?, zeroblob(?))", (key, crc, data, padding))
            rest[key] = None
            added += 1
    if added:
        connection.execute(ADD_TO_LARGE_ROWS, (added,))
    return rest
