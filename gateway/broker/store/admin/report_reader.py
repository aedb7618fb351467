"""Read rows of the table ``bridge`` without the gateway, such as those of the completeness report."""

import sqlite3
from contextlib import closing
from pathlib import Path

from gateway.broker.store.db.connection import StoreError, connect_read_only, one_line
from gateway.broker.store.db.damage.read_errors import reading, retrying
from gateway.broker.store.db.journal import JournalContent, read_position
from gateway.broker.store.db.records import intact
from gateway.broker.store.db.totals import DAMAGE_FOUND
from gateway.broker.store.salvage.write_ahead_log import hidden_commits
from gateway.common.base.store_batch import Snapshot


def read_rows(database: Path, prefix: str, is_own: bool = False) -> Snapshot:
    """Return ``meta``, the counters, the rows of ``bridge`` with this prefix, and any damage. Raises StoreError.

    ``is_own``: this process serves the store, and would release its lock by testing it.
    """
    if not database.is_file():
        raise StoreError(f"{database}: there is no database")
    try:
        hidden = [] if is_own else retrying(lambda: hidden_commits(database))
        journal = retrying(lambda: JournalContent(database))
        with closing(retrying(lambda: connect_read_only(database))) as db:
            found = retrying(lambda: _read(db, journal, prefix))
    except (sqlite3.Error, OSError) as error:
        raise StoreError(f"{database}: {one_line(error)}") from error
    found.damage += hidden
    if found.meta.get(DAMAGE_FOUND):
        found.damage.append("the last start found damage, and ended before it recorded the gap")
    return found


def _read(db: sqlite3.Connection, journal: JournalContent, prefix: str) -> Snapshot:
    found = Snapshot()
    with db, reading():
        db.execute("BEGIN")
        found.meta = dict(db.execute("SELECT key, value FROM meta"))
        found.counters = db.execute("SELECT sid, name, value FROM counter WHERE sid = 0").fetchall()
        select = "SELECT key, crc, CAST(data AS BLOB) FROM bridge WHERE substr(key, 1, ?) = ?"
        rows = db.execute(select, (len(prefix), prefix)).fetchall()
        replay = journal.replay(read_position(db))
    found.bridge = [(key, data) for key, crc, data in rows if intact(crc, data)]
    found.damage = replay.damage + [f"{key} is damaged" for key, crc, data in rows if not intact(crc, data)]
    replay.pending.overlay(found)
    found.bridge = [(key, data) for key, data in found.bridge if key.startswith(prefix)]
    return found
