"""Read the stored Sparkplug births, whether or not the gateway is running."""

import sqlite3
from contextlib import closing, suppress
from pathlib import Path

from gateway.core.base.store_batch import Snapshot
from gateway.core.model.record_format import Corrupt, Reader
from gateway.core.sparkplug.births import KEY
from gateway.store.admin.queue_reader import QueueError
from gateway.store.db.connection import connect_read_only, one_line
from gateway.store.db.damage.read_errors import reading, retrying
from gateway.store.db.journal import JournalContent, read_position
from gateway.store.db.records import intact


def stored_births(database: Path) -> list[tuple[int, str, bytes, int]]:
    """Return the log offset, topic, payload and arrival time of each intact birth, oldest first. Raises QueueError."""
    try:
        journal = retrying(lambda: JournalContent(database))
        with closing(retrying(lambda: connect_read_only(database))) as db:
            rows = retrying(lambda: _rows(db, journal))
    except (sqlite3.Error, OSError) as error:
        raise QueueError(f"{database}: {one_line(error)}") from error
    births = []
    for key, data in rows:
        offset, _, topic = key.removeprefix(KEY).partition(" ")
        if key.startswith(KEY) and offset.isdecimal():
            with suppress(Corrupt):
                reader = Reader(data)
                received = reader.u64()
                births.append((int(offset), topic, data[reader.at :], received))
    return sorted(births, key=lambda birth: (birth[0], birth[1].count("/")))  # nodes sort before their devices


def _rows(db: sqlite3.Connection, journal: JournalContent) -> list[tuple[str, bytes]]:
    state = Snapshot()
    with db, reading():
        db.execute("BEGIN")
        rows = db.execute("SELECT key, crc, CAST(data AS BLOB) FROM bridge")
        state.bridge = [(key, data) for key, crc, data in rows if intact(crc, data)]
        replay = journal.replay(read_position(db))
    replay.pending.overlay(state)
    return list(state.bridge)
