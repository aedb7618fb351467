"""Raise a store of format 3 (0.1.0) or 4 (0.2.0) to format 5. A new database also begins with format 3.

The rows of the message log stay as they are, since all formats can stand side by side. The retained log, which a
crashed 0.2.0 leaves, is merged into the table of retained messages.
"""

import sqlite3
from pathlib import Path

from gateway.broker.store.db import retained_log, write_batch
from gateway.broker.store.db.damage.read_errors import ReadError
from gateway.broker.store.db.migrations import JOURNALED, KEY_MIN_READER, versions
from gateway.broker.store.db.totals import NOTE_OLDER_ROWS, ROWS_SID
from gateway.common.base.store_batch import Batch


def raise_format(connection: sqlite3.Connection, data_dir: Path) -> None:
    """Do both in one step: the merge writes rows of format 5, and no other format may have such rows."""
    _schema, min_reader = versions(connection)
    if min_reader < JOURNALED:
        connection.execute("UPDATE meta SET value = ? WHERE key = ?", (JOURNALED, KEY_MIN_READER))
        connection.execute(NOTE_OLDER_ROWS)
        # 0.2.0 has not kept this row count up to date. The start counts the rows anew.
        connection.execute("DELETE FROM counter WHERE sid = ? AND name = 'bridge'", (ROWS_SID,))
    _merge_retained_log(connection)


def _merge_retained_log(connection: sqlite3.Connection) -> None:
    """Leave the corrupt rows to the start, which reports and quarantines them like those of any table."""
    rows = list(retained_log.rows(connection))
    if any(row.changes is None for row in rows):
        connection.execute("PRAGMA shrink_memory")
        if list(retained_log.rows(connection)) != rows:  # a second read must agree
            raise ReadError
    batch = Batch(0)
    for row in rows:
        if row.changes is not None:
            batch.retained.update(row.changes)
            connection.execute(retained_log.DELETE, (row.id,))
    if batch.retained:
        write_batch.prepare(connection)
        write_batch.write_state(connection, batch)
