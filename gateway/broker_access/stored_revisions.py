"""Read the revisions outside the broker, and keep them through a restore."""

import copy
import sqlite3
from collections.abc import Callable
from contextlib import closing
from pathlib import Path
from typing import Final
from zlib import crc32

from gateway.broker.history.index import NUMBER_MAX
from gateway.broker.history.revisions.revisions import NOBODY, ROW_PREFIX, Revisions
from gateway.broker.store.admin.history_files import KEY_STORE_ID
from gateway.broker.store.admin.report_reader import read_rows
from gateway.broker.store.db.connection import DATABASE, StoreError
from gateway.common.base.output_notes import LogPosition
from gateway.common.settings.table import Settings

_NOT_YET: Final = LogPosition(NUMBER_MAX, NUMBER_MAX)


def stored_revisions(data_dir: Path, settings: Settings, warn: Callable[[str], None]) -> Revisions:
    """A change that the broker has not loaded yet applies to no stored message."""
    database = data_dir / DATABASE
    try:
        revisions = Revisions(read_rows(database, ROW_PREFIX).bridge if database.is_file() else ())
    except StoreError as error:
        warn(f"all messages are read with today's reading options and tags: {error}")
        revisions = Revisions()
        revisions.damaged.add(NOBODY)
    settled = copy.copy(settings)
    settled.source = revisions.settled_sources(settings)
    revisions.note(settled, _NOT_YET, lambda _: _NOT_YET)
    return revisions


def keep_later_revisions(replaced: Path, restored: Path) -> None:
    """Give a backup's database the revisions of the database that it replaces, if those continue its own.

    The history since the backup stays, and a repair must write its rows as the destinations have them.
    """
    try:
        present, backup = (read_rows(database, ROW_PREFIX, is_own=True) for database in (replaced, restored))
    except StoreError:
        return  # the replaced database is missing or damaged
    is_same_store = present.meta.get(KEY_STORE_ID) == backup.meta.get(KEY_STORE_ID)
    later, earlier = Revisions(present.bridge), Revisions(backup.bridge)
    # A spare gateway has the same store id, but may lack the changes between two backups.
    knows_all = earlier.texts.packed.keys() <= later.texts.packed.keys()
    is_continuation = knows_all and later.last_change().utc >= earlier.last_change().utc
    if present.damage or not is_same_store or not is_continuation or present.bridge == backup.bridge:
        return
    with closing(sqlite3.connect(restored)) as db, db:
        db.execute("DELETE FROM bridge WHERE key GLOB ?", (ROW_PREFIX + "*",))
        rows = [(key, crc32(data), data) for key, data in present.bridge]
        db.executemany("INSERT INTO bridge (key, crc, data) VALUES (?, ?, ?)", rows)
