"""Read the queue's log in the order of its offsets, whether or not the gateway is running. Errors are QueueError."""

import heapq
import shutil
import sqlite3
import tempfile
from bisect import bisect_left
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing, contextmanager, suppress
from dataclasses import dataclass
from functools import cached_property, partial
from itertools import count
from pathlib import Path
from typing import Final, NamedTuple, final

from gateway.broker.core.model.arrival_clock import ArrivalClock
from gateway.broker.core.model.backlog import PRIORITY_SID_STEP
from gateway.broker.core.model.log_row import LogRow
from gateway.broker.core.model.message import Segment
from gateway.broker.core.model.offset_ranges import overlaps
from gateway.broker.core.model.record_format import Corrupt, Entry, RecordReader, SessionState, unpack_segment_targets
from gateway.broker.core.model.sparkplug_nodes import Birth, KnownBirth
from gateway.broker.core.sparkplug.births import KEY, LATE_KEY
from gateway.broker.store.admin.queue_reader import (
    QueueError,
    Warn,
    as_queue_error,
    id_range,
    owed_target,
    read_state,
    session_state,
    target_lists,
)
from gateway.broker.store.db.connection import beside, connect_read_only, file_bytes
from gateway.broker.store.db.damage.read_errors import retrying
from gateway.broker.store.db.journal import JournalContent
from gateway.broker.store.db.records import intact, read_records
from gateway.broker.store.salvage.write_ahead_log import hidden_commits
from gateway.broker.store.space import DOWNLOAD_PREFIX, Room
from gateway.common.base.destinations import DEAD_LETTERS, POSITION_KEYS, SERVICE, kind_of
from gateway.common.system.clock import KEY_WALL_MS

_GROUP_BYTES: Final = 1 << 20  # of neighbouring rows that are decoded together
_ANY_OFFSET: Final = 1 << 62
_HEADS_AT_ONCE: Final = 64
_AFTER_ALL_TIMES: Final = 1 << 63
_MESSAGE_BYTES: Final = 400  # RAM of a message, without its content


class RowHead(NamedTuple):
    """What a row has, as far as its target list tells. If that is damaged, the times are 0."""

    id: int
    first_offset: int
    last_offset: int
    size: int
    committed_at: int  # monotonic ms
    utc_ms: int


@dataclass(slots=True)
class _Group:
    first_offset: int
    first_id: int
    last: RowHead
    lasting_rows: int = 0
    size: int = 0


@contextmanager
def open_log(database: Path, warn: Warn, scratch: Path | None = None, is_running: bool = False) -> Iterator[StoredLog]:
    """``warn`` gets a line for each damage that hides messages. With ``scratch``, no file beside the database changes.

    The store's own broker must set ``is_running``: the search for hidden commits would release its lock.
    """
    with ExitStack() as stack:
        with as_queue_error(database):
            if not database.is_file():
                raise QueueError(f"{database}: there is no database")
            for line in [] if is_running else retrying(lambda: hidden_commits(database)):
                warn(line)
            journal = retrying(lambda: JournalContent(database))
            if scratch is None:
                connection = retrying(lambda: connect_read_only(database))
            else:
                connection = _connect_untouched(database, scratch, stack)
            log = StoredLog(database, stack.enter_context(closing(connection)), journal, warn)
        yield log


def _connect_untouched(database: Path, scratch: Path, stack: ExitStack) -> sqlite3.Connection:
    """Even for reading, SQLite would create the write-ahead log, and write that log's index."""
    log = beside(database, "-wal")
    if not file_bytes(log):
        return connect_read_only(database, "&immutable=1")
    if file_bytes(beside(database, "-shm")):
        return connect_read_only(database, "&readonly_shm=1")
    Room(scratch).require(scratch, 2 * (file_bytes(database) + file_bytes(log)))
    folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix=DOWNLOAD_PREFIX, dir=scratch)))
    for file in (database, log):
        shutil.copyfile(file, folder / file.name)
    return connect_read_only(folder / database.name)


@final
class StoredLog:
    def __init__(self, database: Path, db: sqlite3.Connection, journal: JournalContent, warn: Warn) -> None:
        self._database = database
        self._db = db
        state, self._pending = retrying(lambda: read_state(db, journal, (KEY, LATE_KEY, *POSITION_KEYS.values())))
        for line in state.damage:
            warn(line)
        self.meta = state.meta
        self.sids = {name: sid for sid, name, *_ in state.sessions}
        self._receivers = {sid: name for name, sid in self.sids.items() if kind_of(name) not in (SERVICE, DEAD_LETTERS)}
        self._cursors = state.cursors
        self.births = [birth for key, data in state.bridge if (birth := _birth_of(key, data))]
        self._positions = {key: int(data) for key, data in state.bridge if data.isdigit()}
        self.clock = ArrivalClock()
        self.clock.load(state.meta)
        stamp = state.meta.get(KEY_WALL_MS)
        self.stamped_at = stamp if isinstance(stamp, int) else 0  # UTC ms, about once a minute
        self.skips_unreadable = True  # a row with a read error counts as damaged, in place of raising

    def services_awaiting(self, entry: Entry) -> list[str]:
        """Return the queues of the mappings and the decoded topics, if they have yet to process a message."""
        sids = [target.sid for target in entry.targets]
        return [
            queue
            for queue, key in POSITION_KEYS.items()
            if self.sids.get(queue) in sids and entry.message.offset > self._positions.get(key, 0)
        ]

    def owed_to(self, entry: Entry) -> list[str]:
        """Return the queues of the destinations that have yet to acknowledge a message."""
        return [
            self._receivers[sid]
            for target in entry.targets
            if (sid := target.sid % PRIORITY_SID_STEP) in self._receivers
            if owed_target(entry.message.offset, [target], sid, self._states) is not None
        ]

    @cached_property
    def _states(self) -> dict[int, SessionState]:
        return {sid: session_state(data) for sid, data in self._cursors.items()}

    def entries(
        self,
        is_needed: Callable[[RowHead], bool],
        note_damage: Callable[[RowHead], None],
        lasting: list[tuple[int, int]],
        period: tuple[int, int] | None = None,
        bytes_max: int | None = None,
    ) -> Iterator[Entry]:
        """Yield the messages of the needed rows by offset, although a row may be written after ones with later offsets.

        A running gateway deletes rows meanwhile. That counts as damage only within the ``lasting`` ranges of offsets.
        A ``period`` in UTC ms leaves out the rows that were committed outside it, without looking at each. With
        ``bytes_max``, only the newest rows are read, whose decoded messages take about so much.
        """
        with as_queue_error(self._database):
            first_id, last_id = self._ids_of(period)
            if bytes_max is not None:
                first_id = self._first_of_newest(is_needed, first_id, last_id, bytes_max)
            groups = _grouped(filter(is_needed, self._heads(first_id, last_id)), lasting)
            decoded: list[tuple[int, int, Entry]] = []  # a heap
            numbers = count()
            for group in sorted(groups, key=lambda group: group.first_offset):
                while decoded and decoded[0][0] < group.first_offset:
                    yield heapq.heappop(decoded)[2]
                rows = list(filter(is_needed, self._heads(group.first_id, group.last.id)))
                if sum(overlaps(lasting, row.first_offset, row.last_offset) for row in rows) < group.lasting_rows:
                    note_damage(group.last._replace(utc_ms=0))
                for row in rows:
                    for entry in self._entries_in(row, note_damage):
                        heapq.heappush(decoded, (entry.message.offset, next(numbers), entry))
            yield from (entry for _, _, entry in sorted(decoded))

    def entries_of(self, first_id: int, last_id: int, note_damage: Callable[[RowHead], None]) -> list[Entry]:
        with as_queue_error(self._database):
            return [entry for row in self._heads(first_id, last_id) for entry in self._entries_in(row, note_damage)]

    def _ids_of(self, period: tuple[int, int] | None) -> tuple[int, int]:
        """Return the first and the last id of the rows of a period, by bisection."""
        first, last = id_range(self._db, self._pending)
        if period is None:
            return first, last

        def time_from(id: int) -> int:
            return next((row.utc_ms for row in self._heads(id, last) if row.utc_ms), _AFTER_ALL_TIMES)

        ids, (since, until) = range(first, last + 1), period
        return first + bisect_left(ids, since, key=time_from), first + bisect_left(ids, until + 1, key=time_from) - 1

    def _first_of_newest(
        self, is_needed: Callable[[RowHead], bool], first_id: int, last_id: int, bytes_max: int
    ) -> int:
        total = 0
        for end in range(last_id, first_id - 1, -_HEADS_AT_ONCE):
            start = max(end - _HEADS_AT_ONCE + 1, first_id)
            for row in reversed(list(filter(is_needed, self._heads(start, end)))):
                total += row.size
                if total >= bytes_max:
                    return row.id
        return first_id

    def _heads(self, first_id: int, last_id: int) -> Iterator[RowHead]:
        for id, last_offset, checksum, targets in target_lists(self._db, first_id, last_id, self._pending):
            last = last_offset if isinstance(last_offset, int) else _ANY_OFFSET
            head = RowHead(id, first_offset=0, last_offset=last, size=_GROUP_BYTES, committed_at=0, utc_ms=0)
            if intact(checksum, targets):
                with suppress(Corrupt):
                    head = self._head_of(id, last, targets)
            yield head

    def _head_of(self, id: int, last_offset: int, targets: bytes) -> RowHead:
        first_offset, committed_at, _, sets = unpack_segment_targets(targets)
        segment = Segment(id)
        segment.first_offset, segment.last_offset = first_offset, last_offset
        segment.first_commit_at = segment.last_commit_at = committed_at
        size = sum(stored.bytes + _MESSAGE_BYTES * stored.messages for stored in sets)
        return RowHead(id, first_offset, last_offset, size, committed_at, int(self.clock.range_of(segment)[1]))

    def _entries_in(self, head: RowHead, note_damage: Callable[[RowHead], None]) -> list[Entry]:
        try:
            stored = retrying(partial(read_records, self._db, head.id, pending=self._pending.rows.get(head.id)))
        except sqlite3.Error:
            if not self.skips_unreadable:
                raise
            note_damage(head)
            return []
        if not stored.records and stored.corrupt is None:  # it has just been deleted
            return []
        segment = Segment(head.id)
        segment.last_commit_at = head.committed_at
        row = LogRow(segment, stored.records)
        entries = row.intact()
        if row.damaged:
            note_damage(head)
        return entries


def _grouped(rows: Iterator[RowHead], lasting: list[tuple[int, int]]) -> list[_Group]:
    groups: list[_Group] = []
    for row in rows:
        if not groups or groups[-1].size >= _GROUP_BYTES:
            groups.append(_Group(row.first_offset, row.id, row))
        group = groups[-1]
        group.first_offset, group.last = min(group.first_offset, row.first_offset), row
        group.lasting_rows += overlaps(lasting, row.first_offset, row.last_offset)
        group.size += row.size
    return groups


def _birth_of(key: str, data: bytes) -> KnownBirth | None:
    """A damaged row has no data. Its birth then has no payload, so that no other stands in for it."""
    if not key.startswith((KEY, LATE_KEY)):
        return None
    is_late = key.startswith(LATE_KEY)
    offset, _, topic = key.removeprefix(LATE_KEY if is_late else KEY).partition(" ")
    if not offset.isdecimal():
        return None
    try:
        return KnownBirth(topic, Birth(int(offset), RecordReader(data).u64(), data[8:]), is_late)
    except Corrupt:
        return KnownBirth(topic, Birth(int(offset), 0, b""), is_late)
