"""Read the stored queue of a session or shared group, whether or not the gateway is running.

The database lags by milliseconds, so a message that was just acknowledged may still appear. No transaction stays open
while the caller handles a message, because that would keep the write-ahead log from being reused.
"""

import logging
import sqlite3
from collections.abc import Callable, Iterator
from contextlib import closing, suppress
from pathlib import Path
from typing import Any, Final, NamedTuple, final

from gateway.core.base.store_batch import PARTIAL
from gateway.core.log.gaps import META_KEY
from gateway.core.model.log_row import Part
from gateway.core.model.message import Message, Segment
from gateway.core.model.record_format import Corrupt, SessionState, StoredTarget, unpack_segment_targets, unpack_state
from gateway.core.model.session import LANE
from gateway.store.db.connection import connect_read_only, one_line
from gateway.store.db.read_errors import retrying
from gateway.store.db.records import intact, read_records

GROUP: Final = 1
_STEP_SEGMENTS: Final = 256

_log: Final = logging.getLogger("forebay.store")


@final
class QueueError(Exception):
    """One line: there is no such queue, or the database cannot be read."""


class Waiting(NamedTuple):
    """A message that is not acknowledged. ``qos`` as it is delivered; times in gateway ms, ``expires`` 0 = never."""

    message: Message
    qos: int
    since: int
    expires: int


def waiting(database: Path, client_id: str, show: Callable[[int], None] = lambda _: None) -> Iterator[Waiting]:
    """Yield the messages of a session or of "$share/GROUP/FILTER", oldest first. Raises QueueError.

    ``show`` receives the progress in percent.
    """
    if not database.is_file():
        raise QueueError(f"{database}: there is no database")
    try:
        with closing(retrying(lambda: connect_read_only(database))) as db:
            yield from _waiting(db, database, client_id, show)
    except sqlite3.Error as error:
        raise QueueError(f"{database}: {one_line(error)}") from error


def _waiting(db: sqlite3.Connection, database: Path, client_id: str, show: Callable[[int], None]) -> Iterator[Waiting]:
    rows = _query(db, "SELECT sid FROM session WHERE client_id = ?", client_id)
    if not rows:
        raise QueueError(f"{client_id}: no session or group of this name in {database}")
    own: int = rows[0][0]
    [(first, last)] = _query(db, "SELECT (SELECT min(id) FROM segment), (SELECT max(id) FROM segment)")
    states = {sid: _state(crc, state) for sid, crc, state in _query(db, "SELECT sid, crc, state FROM cursor")}
    gaps = _gaps(db)
    told, segment_id = -1, 0
    select = "SELECT id, targets_crc, targets FROM segment WHERE id > ? AND id <= ? ORDER BY id LIMIT ?"
    while segments := _query(db, select, segment_id, last, _STEP_SEGMENTS):
        for segment_id, targets_crc, targets in segments:
            percent = 100 * (segment_id - first) // (last - first or 1)
            if percent != told:
                show(told := percent)
            since, wanted = 0, True  # without a valid target list, the records decide
            if intact(targets_crc, targets):
                with suppress(Corrupt):
                    _, since, _, sets = unpack_segment_targets(targets)
                    wanted = any(target.sid % LANE == own for one in sets for target in one.targets)
            if wanted:
                yield from _of_segment(
                    db, segment_id, own, states | gaps[segment_id] if segment_id in gaps else states, since
                )


def _gaps(db: sqlite3.Connection) -> dict[int, dict[int, SessionState]]:
    """Return, by segment and sid, the position at which a queue passed over an unreadable segment
    (core/log/gaps.py)."""
    found: dict[int, dict[int, SessionState]] = {}
    for (text,) in _query(db, "SELECT value FROM meta WHERE key = ?", META_KEY):
        for line in str(text).splitlines():
            with suppress(ValueError):
                state = SessionState()
                head, ids, state.ahead = ([int(word) for word in field.split()] for field in line.split(";"))
                sid, state.cursor, *_ = head
                for id in ids:
                    found.setdefault(id, {})[sid] = state
    return found


def _query(db: sqlite3.Connection, sql: str, *values: object) -> list[Any]:
    return retrying(lambda: db.execute(sql, values).fetchall())


def _of_segment(
    db: sqlite3.Connection, segment_id: int, own: int, states: dict[int, SessionState], since: int
) -> Iterator[Waiting]:
    stored = retrying(lambda: read_records(db, segment_id))
    if stored.corrupt is not None:
        _log.warning("segment %d of the message log is damaged: only its intact messages are shown", segment_id)
    for entry in Part(Segment(segment_id), stored.records.removeprefix(PARTIAL)).all() or ():
        target = _owed(entry.message.seq, entry.targets, own, states)
        if target is not None:
            message = entry.message
            yield Waiting(message, min(message.qos, target.qos), since, message.deadline)


def _owed(seq: int, targets: list[StoredTarget], own: int, states: dict[int, SessionState]) -> StoredTarget | None:
    for target in targets:
        if target.sid % LANE == own:
            state = states.get(target.sid)
            if state is None or (seq > state.cursor and seq not in state.ahead):
                return target
    return None


def _state(crc: int, data: bytes) -> SessionState:
    try:
        return unpack_state(data) if intact(crc, data) else SessionState()
    except Corrupt:
        return SessionState()
