"""Read the stored queue of a session or shared group, whether or not the gateway is running.

The store lags by milliseconds, so a message that was just acknowledged may still appear. No transaction stays open
while the caller handles a message, because that would keep the write-ahead log from being reused.
"""

import heapq
import logging
import sqlite3
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager, suppress
from functools import partial
from pathlib import Path
from typing import Any, Final, NamedTuple, final

from gateway.broker.core.log.gaps import META_KEY
from gateway.broker.core.model.arrival_clock import CLOCK_NAMES, ArrivalClock
from gateway.broker.core.model.backlog import PRIORITY_SID_STEP
from gateway.broker.core.model.history_record import has_original
from gateway.broker.core.model.log_row import LogRow
from gateway.broker.core.model.message import Message, Segment
from gateway.broker.core.model.record_format import (
    Corrupt,
    SessionState,
    StoredTarget,
    unpack_segment_targets,
    unpack_state,
)
from gateway.broker.store.db.connection import connect_read_only, one_line
from gateway.broker.store.db.damage.read_errors import reading, retrying
from gateway.broker.store.db.journal import JournalContent, read_position
from gateway.broker.store.db.pending import PendingCommits
from gateway.broker.store.db.records import intact, read_records
from gateway.broker.store.salvage.write_ahead_log import hidden_commits
from gateway.common.base.store_batch import PARTIAL, Snapshot

_STEP_SEGMENTS: Final = 256  # rows that one query reads
_NEWEST_SEGMENTS: Final = 2000  # rows that ``newest`` reads at most

_log: Final = logging.getLogger("forebay.store")

type Warn = Callable[[str], None]


@final
class QueueError(Exception):
    """The queue does not exist, or the database cannot be read. The message is one line."""


@contextmanager
def as_queue_error(database: Path) -> Iterator[None]:
    try:
        yield
    except (sqlite3.Error, OSError) as error:
        raise QueueError(f"{database}: {one_line(error)}") from error


class Waiting(NamedTuple):
    """An unacknowledged message. ``qos`` is the delivery QoS; times are monotonic ms; ``expires`` 0 = never.

    ``arrived`` is in UTC ms, and ``clock`` says how far it can be trusted; it is "" if the time is unknown.
    """

    message: Message
    qos: int
    since: int
    expires: int
    arrived: int = 0
    clock: str = ""


def waiting(
    database: Path, client_id: str, show: Callable[[int], None] = lambda _: None, warn: Warn = _log.warning
) -> Iterator[Waiting]:
    """Yield the messages of a session or of "$share/GROUP/FILTER", oldest first. Raises QueueError.

    ``show`` receives the progress in percent, and ``warn`` a line for each damage that hides messages.
    """
    if not database.is_file():
        raise QueueError(f"{database}: there is no database")
    with as_queue_error(database):
        for line in retrying(lambda: hidden_commits(database)):
            warn(line)
        journal = retrying(lambda: JournalContent(database))
        with closing(retrying(lambda: connect_read_only(database))) as db:
            state, pending = retrying(lambda: read_state(db, journal))
            for line in state.damage:
                warn(line)
            own = next((sid for sid, name, *_ in state.sessions if name == client_id), None)
            if own is None:
                raise QueueError(f"{client_id}: no session or group of this name in {database}")
            yield from _waiting(db, state, pending, own, show, warn)


def newest(database: Path, messages_max: int, bytes_max: int) -> list[Waiting]:
    """Return about the last messages of the log, in the order of arrival, without copies. Raises QueueError."""
    found: list[Waiting] = []
    with as_queue_error(database):
        journal = retrying(lambda: JournalContent(database))
        with closing(retrying(lambda: connect_read_only(database))) as db:
            state, pending = retrying(lambda: read_state(db, journal))
            clock = ArrivalClock()
            clock.load(state.meta)
            stored = _query(db, "SELECT id FROM segment ORDER BY id DESC LIMIT ?", _NEWEST_SEGMENTS)
            for id in sorted({*(row[0] for row in stored), *pending.rows} - set(pending.dead), reverse=True):
                records = retrying(partial(read_records, db, id, pending=pending.rows.get(id))).records
                for entry in LogRow(Segment(id), records.removeprefix(PARTIAL)).all() or ():
                    message = entry.message
                    bytes_max -= message.size
                    if not has_original(message):
                        arrived, _trust = clock.time_of(message, 0)
                        found.append(Waiting(message, message.qos, 0, message.expires_at, arrived))
                if len(found) >= messages_max or bytes_max <= 0:
                    break
    return sorted(found, key=lambda waiting: waiting.message.offset)


def queue_names(database: Path) -> list[str]:
    """List the stored sessions and shared groups. Raises QueueError."""
    return list(queue_users(database))


def queue_users(database: Path) -> dict[str, str]:
    """Return the user of each stored session and shared group; "" = none. Raises QueueError."""
    if not database.is_file():
        raise QueueError(f"{database}: there is no database")
    with as_queue_error(database):
        journal = retrying(lambda: JournalContent(database))
        with closing(retrying(lambda: connect_read_only(database))) as db:
            state, _pending = retrying(lambda: read_state(db, journal))
        cursors = state.cursors
        return {name: session_state(cursors[sid]).user if sid in cursors else "" for sid, name, *_ in state.sessions}


def read_state(
    db: sqlite3.Connection, journal: JournalContent, prefixes: tuple[str, ...] = ()
) -> tuple[Snapshot, PendingCommits]:
    """Return a consistent snapshot of the sessions, cursors and ``meta``, and the commits that are only
    in the journal. It also has the rows of ``bridge`` with these prefixes; a damaged one is empty.
    """
    state = Snapshot()
    with db, reading():
        db.execute("BEGIN")
        state.sessions = db.execute("SELECT sid, client_id, kind, expiry_s, deadline FROM session").fetchall()
        cursors = db.execute("SELECT sid, crc, state FROM cursor")
        state.cursors = {sid: data for sid, crc, data in cursors if intact(crc, data)}
        state.meta = dict(db.execute("SELECT key, value FROM meta"))
        select = "SELECT key, crc, CAST(data AS BLOB) FROM bridge WHERE substr(key, 1, ?) = ?"
        rows = [row for prefix in prefixes for row in db.execute(select, (len(prefix), prefix))]
        state.bridge = [(key, data if intact(crc, data) else b"") for key, crc, data in rows]
        replay = journal.replay(read_position(db))
    replay.pending.overlay(state)
    state.damage = replay.damage
    return state, replay.pending


def _waiting(
    db: sqlite3.Connection, state: Snapshot, pending: PendingCommits, own: int, show: Callable[[int], None], warn: Warn
) -> Iterator[Waiting]:
    first, last = id_range(db, pending)
    states = {sid: session_state(data) for sid, data in state.cursors.items()}
    gaps = _gaps(state.meta.get(META_KEY, ""))
    clock = ArrivalClock()
    clock.load(state.meta)
    shown_percent = -1
    for id, _, targets_crc, targets in target_lists(db, first, last, pending):
        percent = 100 * (id - first) // (last - first or 1)
        if percent != shown_percent:
            show(shown_percent := percent)
        since, wanted = 0, True  # without a valid target list, the records decide
        if intact(targets_crc, targets):
            with suppress(Corrupt):
                _, since, _, sets = unpack_segment_targets(targets)
                wanted = any(
                    target.sid % PRIORITY_SID_STEP == own for target_set in sets for target in target_set.targets
                )
        if wanted:
            row = retrying(partial(read_records, db, id, pending=pending.rows.get(id)))
            if row.corrupt is not None:
                warn(f"segment {id} of the message log is damaged: only its intact messages are shown")
            yield from _of_segment(id, row.records, own, states | gaps[id] if id in gaps else states, since, clock)


def id_range(db: sqlite3.Connection, pending: PendingCommits) -> tuple[int, int]:
    """Return the lowest and the highest id of the log's rows, in the database and the journal; 0 if it is empty."""
    [stored] = _query(db, "SELECT (SELECT min(id) FROM segment), (SELECT max(id) FROM segment)")
    ids = [id for id in (*stored, *pending.rows) if id is not None]
    return min(ids, default=0), max(ids, default=0)


class _TargetList(NamedTuple):
    """A row of the log without its messages. ``targets`` counts them for each queue."""

    id: int
    last_offset: int
    targets_crc: int
    targets: bytes


def target_lists(db: sqlite3.Connection, first: int, last: int, pending: PendingCommits) -> Iterator[_TargetList]:
    """Yield the rows with the ids from ``first`` to ``last``, in order."""
    newest = [
        _TargetList(row.id, row.last, row.targets_crc, row.targets)
        for row in sorted(pending.rows.values())
        if first <= row.id <= last
    ]
    return heapq.merge(_stored_target_lists(db, first, last, {*pending.dead, *pending.rows}), newest)


def _stored_target_lists(db: sqlite3.Connection, first: int, last: int, left_out: set[int]) -> Iterator[_TargetList]:
    select = "SELECT id, last, targets_crc, targets FROM segment WHERE id > ? AND id <= ? ORDER BY id LIMIT ?"
    after = first - 1
    while rows := [_TargetList(*row) for row in _query(db, select, after, last, _STEP_SEGMENTS)]:
        yield from (row for row in rows if row.id not in left_out)
        after = rows[-1].id


def _gaps(text: object) -> dict[int, dict[int, SessionState]]:
    """Return, by segment and session id (sid), the position at which a queue skipped an unreadable segment
    (core/log/gaps.py).
    """
    found: dict[int, dict[int, SessionState]] = {}
    for line in str(text).splitlines():
        with suppress(ValueError):
            state = SessionState()
            head, ids, state.settled_ahead = ([int(word) for word in field.split()] for field in line.split(";"))
            sid, state.cursor, *_ = head
            for id in ids:
                found.setdefault(id, {})[sid] = state
    return found


def _query(db: sqlite3.Connection, sql: str, *values: object) -> list[Any]:
    return retrying(lambda: db.execute(sql, values).fetchall())


def _of_segment(
    segment_id: int, records: bytes, own: int, states: dict[int, SessionState], since: int, clock: ArrivalClock
) -> Iterator[Waiting]:
    segment = Segment(segment_id)
    segment.last_commit_at = since
    for entry in LogRow(segment, records.removeprefix(PARTIAL)).all() or ():
        target = owed_target(entry.message.offset, entry.targets, own, states)
        if target is not None:
            message = entry.message
            arrived, state = clock.time_of(message, target.sid)
            qos = min(message.qos, target.qos)
            yield Waiting(message, qos, since, message.expires_at, arrived, CLOCK_NAMES.get(state, ""))


def owed_target(
    seq: int, targets: list[StoredTarget], own: int, states: dict[int, SessionState]
) -> StoredTarget | None:
    for target in targets:
        if target.sid % PRIORITY_SID_STEP == own:
            state = states.get(target.sid)
            if state is None or (seq > state.cursor and seq not in state.settled_ahead):
                return target
    return None


def session_state(data: bytes) -> SessionState:
    try:
        return unpack_state(data)
    except Corrupt:
        return SessionState()
