"""A Batch as the parameters of ONE SQL statement, so that a commit is one call into SQLite however many rows it has.

Each call into SQLite gives the interpreter lock up and has to win it back from an event loop that may never idle.
So the rows go as JSON arrays of [key, offset, length, crc] over one packed blob into a view whose trigger distributes
them; in autocommit mode that one statement is the whole transaction.
"""

import json
import sqlite3
from collections.abc import Mapping
from typing import Final
from zlib import crc32

from gateway.core.base.store_batch import Batch
from gateway.core.log.checksums import record_checksums
from gateway.store.db import retained_log
from gateway.store.db.compression import Compressor
from gateway.store.db.parity import parity_of
from gateway.store.db.sessions import IDENTITY, SUBSCRIPTIONS, row_crc
from gateway.store.db.totals import KEY_LOG_END, KEY_STAMP, ROWS_SID
from gateway.system.clock import KEY_WALL_MS

Parameters = tuple[int | bytes | str | None, ...]
SegmentRow = tuple[int, int, int, int, bytes, bytes, bytes | None]  # as in _INSERT_SEGMENT

_JSON: Final = json.JSONEncoder(ensure_ascii=False, separators=(",", ":"))
_COLUMNS: Final = (
    "segment_id, segment_last, targets_crc, records_crc, targets, records, checksums, dead, gone, sessions, cursors,"
    " unsubscribed, subscriptions, recount, unretained, retained, unwilled, wills, unbridged, bridge, undelayed,"
    " delayed, counters, meta, packed"
)


def _fields(numbers: str) -> str:
    return ", ".join(f"json_extract(value, '$[{number}]')" for number in numbers)


_BLOB: Final = "substr(NEW.packed, json_extract(value, '$[1]') + 1, json_extract(value, '$[2]'))"


def _count_rows(table: str, key: str, deleted: str, written: str) -> str:
    """Build the step that updates a table's row count; it runs before the table changes."""
    exists = f"EXISTS (SELECT 1 FROM {table} WHERE {table}.{key} ="
    return (
        f"INSERT INTO counter (sid, name, value) SELECT {ROWS_SID}, '{table}',"
        f" (SELECT count(*) FROM json_each(NEW.{written}) WHERE NOT {exists} {_fields('0')}))"
        f" - (SELECT count(*) FROM json_each(NEW.{deleted}) WHERE {exists} value))"
        f" WHERE coalesce(NEW.{written}, NEW.{deleted}) IS NOT NULL"
        " ON CONFLICT (sid, name) DO UPDATE SET value = value + excluded.value WHERE excluded.value != 0"
    )


# deletes precede inserts into the same table, because a batch may replace a row
_STEPS: Final = (
    "DELETE FROM segment WHERE id IN (SELECT value FROM json_each(NEW.dead))",
    "INSERT OR REPLACE INTO segment (id, last, targets_crc, records_crc, targets, records, checksums)"
    " SELECT NEW.segment_id, NEW.segment_last, NEW.targets_crc, NEW.records_crc, NEW.targets, NEW.records,"
    " NEW.checksums WHERE NEW.segment_id > 0",
    "DELETE FROM session WHERE sid IN (SELECT value FROM json_each(NEW.gone))",
    "DELETE FROM cursor WHERE sid IN (SELECT value FROM json_each(NEW.gone))",
    "DELETE FROM subscription WHERE sid IN (SELECT value FROM json_each(NEW.gone))",
    "DELETE FROM counter WHERE sid IN (SELECT value FROM json_each(NEW.gone))",
    # a session that gives up its client id to another is not missing
    "DELETE FROM counter WHERE sid IN (SELECT sid FROM json_each(NEW.sessions) CROSS JOIN session"
    f" WHERE (client_id, kind) = ({_fields('12')}) AND sid != {_fields('0')})"
    f" AND name IN ('{IDENTITY}', '{SUBSCRIPTIONS}')",
    "INSERT OR REPLACE INTO session (sid, client_id, kind, expiry_s, deadline, crc)"
    f" SELECT {_fields('012345')} FROM json_each(NEW.sessions)",
    f"INSERT OR REPLACE INTO cursor (sid, crc, state) SELECT {_fields('03')}, {_BLOB} FROM json_each(NEW.cursors)",
    f"DELETE FROM subscription WHERE (sid, filter) IN (SELECT {_fields('01')} FROM json_each(NEW.unsubscribed))",
    "INSERT OR REPLACE INTO subscription (sid, filter, options, identifier, crc)"
    f" SELECT {_fields('01234')} FROM json_each(NEW.subscriptions)",
    "INSERT OR REPLACE INTO counter (sid, name, value)"
    f" SELECT sid, '{SUBSCRIPTIONS}', (SELECT count(*) FROM subscription WHERE subscription.sid = session.sid)"
    " FROM session WHERE sid IN (SELECT value FROM json_each(NEW.recount))",
    "INSERT INTO counter (sid, name, value)"
    f" SELECT {_fields('0')}, '{IDENTITY}', {_fields('6')} FROM json_each(NEW.sessions)"
    f" UNION ALL SELECT {_fields('0')}, '{SUBSCRIPTIONS}', 0 FROM json_each(NEW.sessions) WHERE true"
    f" ON CONFLICT (sid, name) DO UPDATE SET value = excluded.value WHERE name = '{IDENTITY}'"
    " AND value != excluded.value",  # a collector's session is renamed at its first connection
    _count_rows("retained", "topic", "unretained", "retained"),
    _count_rows("will", "client_id", "unwilled", "wills"),
    _count_rows("delayed", "id", "undelayed", "delayed"),
    "DELETE FROM retained WHERE topic IN (SELECT value FROM json_each(NEW.unretained))",
    f"INSERT OR REPLACE INTO retained (topic, crc, data) SELECT {_fields('03')}, {_BLOB} FROM json_each(NEW.retained)",
    "DELETE FROM will WHERE client_id IN (SELECT value FROM json_each(NEW.unwilled))",
    f"INSERT OR REPLACE INTO will (client_id, crc, data) SELECT {_fields('03')}, {_BLOB} FROM json_each(NEW.wills)",
    "DELETE FROM bridge WHERE key IN (SELECT value FROM json_each(NEW.unbridged))",
    f"INSERT OR REPLACE INTO bridge (key, crc, data) SELECT {_fields('03')}, {_BLOB} FROM json_each(NEW.bridge)",
    "DELETE FROM delayed WHERE id IN (SELECT value FROM json_each(NEW.undelayed))",
    f"INSERT OR REPLACE INTO delayed (id, crc, data) SELECT {_fields('03')}, {_BLOB} FROM json_each(NEW.delayed)",
    f"INSERT OR REPLACE INTO counter (sid, name, value) SELECT {_fields('012')} FROM json_each(NEW.counters)",
    f"INSERT OR REPLACE INTO meta (key, value) SELECT {_fields('01')} FROM json_each(NEW.meta)",
    f"INSERT OR REPLACE INTO meta (key, value) SELECT '{KEY_LOG_END}',"
    f" coalesce((SELECT last FROM segment ORDER BY id DESC LIMIT 1), 0) WHERE instr(NEW.meta, '{KEY_STAMP}')",
)

_APPLY: Final = f"INSERT INTO apply ({_COLUMNS}) VALUES ({', '.join('?' * len(_COLUMNS.split(',')))})"
# Most commits only add to the log and take from it, and a step that finds nothing to do still opens its tables.
_LOG_COLUMNS: Final = 8
_LOG_STEPS: Final = 2
_APPLY_LOG: Final = f"INSERT INTO apply_log VALUES ({', '.join('?' * _LOG_COLUMNS)})"
_DELETE_SEGMENTS: Final = "DELETE FROM segment WHERE id IN (SELECT value FROM json_each(?))"
_INSERT_SEGMENT: Final = (
    "INSERT OR REPLACE INTO segment (id, last, targets_crc, records_crc, targets, records, checksums)"
    " VALUES (?, ?, ?, ?, ?, ?, ?)"
)


def prepare(connection: sqlite3.Connection) -> None:
    """Make the views and their triggers; they are temporary, so that no file carries them."""
    every = _COLUMNS.split(",")
    for view, columns, steps in (("apply", every, _STEPS), ("apply_log", every[:_LOG_COLUMNS], _STEPS[:_LOG_STEPS])):
        nulls = ", ".join("NULL" for _ in columns)
        connection.execute(f"CREATE TEMP VIEW IF NOT EXISTS {view} ({','.join(columns)}) AS SELECT {nulls}")
        connection.execute(
            f"CREATE TEMP TRIGGER IF NOT EXISTS on_{view} INSTEAD OF INSERT ON {view} BEGIN {'; '.join(steps)}; END"
        )


def commit(connection: sqlite3.Connection, batch: Batch, deletes: bool = True) -> None:
    """Write all of the batch or nothing, on a prepared connection. Raises sqlite3.Error.

    Without ``deletes`` its dead segments stay.
    """
    segment = segment_row(batch.segment_id, batch.segment_last, batch.targets, batch.records)
    write(connection, batch, segment, [segment_row(*row) for row in sorted(batch.compacted)], None, deletes)


def write(
    connection: sqlite3.Connection,
    batch: Batch,
    segment: SegmentRow,
    compacted: list[SegmentRow],
    appended: Parameters | None,
    deletes: bool,
) -> None:
    """As ``commit``, with its segments encoded. ``appended`` is a row of the retained log with its retained changes."""
    if not compacted and appended is None:
        _apply(connection, batch, segment, batch.retained, deletes)
        return
    with connection:
        connection.execute("BEGIN IMMEDIATE")
        if compacted:
            # Delete all rows first: SQLite merges emptied pages on DELETE, but not when a row shrinks in place.
            delete_segments(connection, [row[0] for row in compacted])
            connection.executemany(_INSERT_SEGMENT, compacted)
        retained = batch.retained
        if appended is not None:
            connection.execute(retained_log.APPEND, appended)
            retained = {topic: None for topic, data in retained.items() if data is None}  # they free space at once
        # last, so that a segment that is both compacted and dead is deleted
        _apply(connection, batch, segment, retained, deletes)


def delete_segments(connection: sqlite3.Connection, ids: list[int]) -> None:
    connection.execute(_DELETE_SEGMENTS, (_rows(ids),))


def segment_row(id: int, last: int, targets: bytes, records: bytes, compressor: Compressor | None = None) -> SegmentRow:
    """Encode a segment. ``checksums`` holds the parity of compressed records, or a checksum for each plain one."""
    packed = None if compressor is None else compressor.compress(records)
    if packed is None:
        return id, last, crc32(targets), crc32(records), targets, records, record_checksums(records)
    alone = int.from_bytes(records[:8], "big") == last  # corruption costs one message, as it does in a plain row
    return id, last, crc32(targets), crc32(packed), targets, packed, None if alone else parity_of(packed)


def _apply(
    connection: sqlite3.Connection, batch: Batch, segment: SegmentRow, retained: retained_log.Changes, deletes: bool
) -> None:
    dead = _rows(batch.dead_segments) if deletes else None
    if retained or batch.changes_state():
        connection.execute(_APPLY, (*segment, dead, *_parameters(batch, retained)))
    elif dead or not batch.segment_id:
        connection.execute(_APPLY_LOG, (*segment, dead))
    else:
        connection.execute(_INSERT_SEGMENT, segment)


def _parameters(batch: Batch, changes: retained_log.Changes) -> Parameters:
    packed: list[bytes] = []
    cursors, used = _pack(batch.cursors, packed, 0)
    retained, used = _pack(changes, packed, used)
    wills, used = _pack(batch.wills, packed, used)
    bridge, used = _pack(batch.bridge, packed, used)
    delayed, used = _pack(batch.delayed, packed, used)
    meta = list(batch.meta.items())
    if KEY_WALL_MS in batch.meta:
        meta.append((KEY_STAMP, batch.meta[KEY_WALL_MS]))
    return (
        _rows(batch.gone),
        _rows([(*row, row_crc(row), row_crc(row[:3])) for row in batch.sessions]),
        _rows(cursors),
        _rows(batch.unsubscribed),
        _rows([(*row, row_crc(row)) for row in batch.subscriptions]),
        _rows(list({row[0] for row in (*batch.subscriptions, *batch.unsubscribed)})),
        _rows([topic for topic, data in changes.items() if data is None]),
        _rows(retained),
        _rows([client_id for client_id, data in batch.wills.items() if data is None]),
        _rows(wills),
        _rows([key for key, data in batch.bridge.items() if data is None]),
        _rows(bridge),
        _rows([id for id, data in batch.delayed.items() if data is None]),
        _rows(delayed),
        _rows(batch.counters),
        _rows(meta),
        b"".join(packed),
    )


def _pack(
    blobs: Mapping[int, bytes | None] | Mapping[str, bytes | None], packed: list[bytes], used: int
) -> tuple[list[tuple[int | str, int, int, int]], int]:
    rows: list[tuple[int | str, int, int, int]] = []
    for key, blob in blobs.items():
        if blob is not None:
            rows.append((key, used, len(blob), crc32(blob)))
            packed.append(blob)
            used += len(blob)
    return rows, used


def _rows(rows: object) -> str | None:
    # NULL: json_each yields no row and parses nothing
    return _JSON.encode(rows) if rows else None
