"""Checks the session and subscription rows at start-up, and recovers what it can.

Each row has a checksum; only a row of an old format has NULL. Two counter rows per session reveal missing rows:
a checksum of its identity, and the number of its subscriptions. In an old store, that number may be outdated (see
totals.py).

A session is "incomplete" if its row or a subscription was lost, so that its client must subscribe again. If its
client id is lost too, it gets an "orphan" id, and the core counts its messages as lost.
"""

import sqlite3
from collections import Counter
from collections.abc import Sequence
from typing import Any, Final
from zlib import crc32

from gateway.broker.core.model.backlog import PRIORITY_SID_STEP
from gateway.broker.store.db.damage.repairs import Repairs
from gateway.broker.store.db.migrations import optional_column
from gateway.broker.store.db.totals import SET_COUNTER, totals_valid
from gateway.common.base.limits import NEVER
from gateway.common.base.store_batch import DAMAGE_COUNTER, ORPHAN_PREFIX, SessionRow, Snapshot

_SESSION: Final = 0  # the kind of a row that is no shared group

IDENTITY: Final = "store.identity"
SUBSCRIPTIONS: Final = "store.subscriptions"
KEY_SALVAGED: Final = "store.salvaged"  # a salvage may have lost session or subscription rows

READ_INDEX: Final = "SELECT sid, client_id, kind FROM session ORDER BY client_id, kind"  # reads the index only
INSERT_SESSION: Final = (
    "INSERT OR IGNORE INTO session (sid, client_id, kind, expiry_s, deadline, crc) VALUES (?, ?, ?, ?, ?, ?)"
)
_INSERT_SUBSCRIPTION: Final = (
    "INSERT OR IGNORE INTO subscription (sid, filter, options, identifier, crc) VALUES (?, ?, ?, ?, ?)"
)


def row_crc(row: Sequence[object]) -> int:
    return crc32("\0".join(map(str, row)).encode())


def load_sessions(connection: sqlite3.Connection, snapshot: Snapshot, repairs: Repairs) -> None:
    """Fill in sessions and subscriptions; the snapshot already has meta, counters and cursors."""
    identities = _take_counters(snapshot, IDENTITY)
    expected = _take_counters(snapshot, SUBSCRIPTIONS)
    ours = totals_valid(snapshot.meta)  # the totals are up to date
    salvaged = snapshot.meta.pop(KEY_SALVAGED, None) is not None
    rows, unchecked = _intact_rows(connection, "session", "sid, client_id, kind, expiry_s, deadline", repairs)
    subscriptions, also_unchecked = _intact_rows(
        connection, "subscription", "sid, filter, options, identifier", repairs
    )
    sessions: dict[int, SessionRow] = {row[0]: row for row in rows}
    index = connection.execute(READ_INDEX).fetchall()
    index_differs = set(index) != {(sid, client_id, kind) for sid, client_id, kind, _expiry_s, _deadline in rows}
    known = set(identities)
    if salvaged or index_differs:
        known |= {sid % PRIORITY_SID_STEP for sid in snapshot.cursors}
    names = {row[0]: row for row in index if _well_typed(row) and identities.get(row[0]) in (None, row_crc(row))}
    incomplete = known - sessions.keys()
    for sid in incomplete:
        if sid in names:  # the index still has its client id and kind; it does not expire
            _, client_id, kind = names[sid]
            sessions[sid] = (sid, client_id, kind, NEVER, 0)
        else:
            sessions[sid] = (sid, f"{ORPHAN_PREFIX}{sid}", _SESSION, 0, 0)

    counts = Counter(row[0] for row in subscriptions)
    suspect = salvaged or "subscription" in repairs.corrupt
    for sid, client_id, kind, _expiry_s, _deadline in sessions.values():
        trusted = ours and sid in expected and sid not in unchecked
        lacks_subscriptions = counts[sid] < expected[sid] if trusted else suspect
        if kind == _SESSION and lacks_subscriptions:
            incomplete.add(sid)
        identity = row_crc((sid, client_id, kind))
        if identities.get(sid) != identity or expected.get(sid) != counts[sid]:
            repairs.add(SET_COUNTER, sid, IDENTITY, identity)
            repairs.add(SET_COUNTER, sid, SUBSCRIPTIONS, counts[sid])
    for sid in sorted(incomplete):
        _sid, client_id, *_ = sessions[sid]
        snapshot.damage.append(
            f"the stored session {client_id!r} or one of its subscriptions was damaged:"
            " its client gets Session Present 0 and must subscribe again"
        )
        snapshot.counters.append((sid, DAMAGE_COUNTER, 1))
        repairs.add(SET_COUNTER, sid, DAMAGE_COUNTER, 1)
    if index_differs and not incomplete:
        snapshot.damage.append("the index of the stored sessions was damaged and is rebuilt")
    snapshot.sessions, snapshot.subscriptions = sorted(sessions.values()), subscriptions
    if incomplete or index_differs or suspect or unchecked or also_unchecked:
        _rewrite(snapshot, repairs)


def _take_counters(snapshot: Snapshot, name: str) -> dict[int, int]:
    taken = {sid: value for sid, counter, value in snapshot.counters if counter == name and 0 < sid < PRIORITY_SID_STEP}
    snapshot.counters = [(sid, counter, value) for sid, counter, value in snapshot.counters if counter != name]
    return taken


def _well_typed(row: Sequence[object]) -> bool:
    """In both tables, the second column is text (the client id or the filter) and all others are integers."""
    return all(isinstance(value, str if at == 1 else int) for at, value in enumerate(row))


def _intact_rows(
    connection: sqlite3.Connection, table: str, columns: str, repairs: Repairs
) -> tuple[list[Any], set[int]]:
    """Return the usable rows, and the sids of those that have no checksum."""
    rows, unchecked = [], set()
    for *row, crc in connection.execute(f"SELECT {columns}, {optional_column(connection, table)} FROM {table}"):
        if not _well_typed(row) or crc not in (None, row_crc(row)):
            repairs.set_aside(table, (*row, crc))
            continue
        rows.append(tuple(row))
        if crc is None:
            unchecked.add(row[0])
    return rows, unchecked


def _rewrite(snapshot: Snapshot, repairs: Repairs) -> None:
    """Write both tables again: a row with a corrupt key cannot be found by that key."""
    repairs.add("DELETE FROM meta WHERE key = ?", KEY_SALVAGED)
    repairs.add("DELETE FROM session")
    repairs.add("DELETE FROM subscription")
    for session in snapshot.sessions:
        repairs.add(INSERT_SESSION, *session, row_crc(session))
    for subscription in snapshot.subscriptions:
        repairs.add(_INSERT_SUBSCRIPTION, *subscription, row_crc(subscription))
