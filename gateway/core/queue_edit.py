"""Drop single messages from a durable queue, or move dead letters or a removed uplink's backlog to an uplink's queue.

An edit reads the queue's segments a few at a time, so it runs over several loop iterations. A dead letter leaves its
queue only when its copy is durable.
"""

from bisect import bisect_left
from typing import Final, final

from mypy_extensions import i64

from gateway.core.base.commands import is_command
from gateway.core.base.store_batch import ReadRow
from gateway.core.base.topics import matches
from gateway.core.base.uplink_config import DEAD_PREFIX, SESSION_PREFIX, source_of
from gateway.core.log import outcomes
from gateway.core.log.arrival import inherit
from gateway.core.log.deferred_write import append_copy
from gateway.core.log.durable_queue import drop_entry, forget_inflight, is_queued, settle, take, take_entry
from gateway.core.log.priority_queues import backlog_for
from gateway.core.log.readahead import READ_BYTES, entries_for, has_unreadable, request, rows_by_segment
from gateway.core.log.write_stall import disk_behind
from gateway.core.model.broker_state import Core, Reading
from gateway.core.model.inflight import SENT
from gateway.core.model.message import Message, Segment
from gateway.core.model.session import Backlog, Session, Target
from gateway.core.outbound.scheduler import pump
from gateway.core.session.lifecycle import disconnect
from gateway.core.uplink.dead_letter import is_durable, original_of
from gateway.core.uplink.queues import prepare_move
from gateway.mqtt.reasons import ADMINISTRATIVE_ACTION
from gateway.status.drop_reasons import DISCARDED, EXPIRED

EDIT: Final = "edit"  # the reason of this module's reads


@final
class Edit:
    def __init__(self, session: Session, positions: list[int] | None, source: Session | None) -> None:
        self.session = session
        self.positions = positions  # sorted log offsets; None = all
        self.source = source  # where the messages go; None = they are dropped
        self.todo: list[tuple[Backlog, Segment]] = []  # the next one last
        self.reading: bool = False
        self.moving: list[tuple[Backlog, Message, Message]] = []  # originals, with their uncommitted copies
        self.count: int = 0
        self.expired: int = 0  # Sparkplug commands, which are dropped instead of requeued
        self.error: str = ""

    def selects(self, first: int, last: int) -> bool:
        positions = self.positions
        if positions is None:
            return True
        at = bisect_left(positions, first)
        return at < len(positions) and positions[at] <= last

    def is_done(self) -> bool:
        return not self.todo and not self.reading and not self.moving


@final
class QueueEditor:
    """Runs one edit at a time. drop() and requeue() return why they cannot start, or ""."""

    def __init__(self, core: Core) -> None:
        self._core = core
        self.edit: Edit | None = None  # the last one

    def drop(self, client_id: str, positions: list[int], now: int) -> str:
        """Drop the messages at these log offsets. A client that has one of them inflight is disconnected."""
        return self._start(client_id, positions, None, now)

    def requeue(self, client_id: str, positions: list[int] | None, now: int) -> str:
        """Move dead letters to the end of their uplink's or engine's queue; no other subscriber gets them again."""
        core = self._core
        if not client_id.startswith(DEAD_PREFIX):
            return f"{client_id} is not a dead-letter queue: expected {DEAD_PREFIX}NAME"
        source = core.sessions.get(source_of(client_id))
        if source is None or source.backlog is None:
            return f"the queue {source_of(client_id)} no longer exists"
        dead = core.sessions.get(client_id)
        if dead is not None and dead.client is not None:
            return f"{client_id} is connected: stop its reader first"
        return self._start(client_id, positions, source, now)

    def move(self, orphan: str, heir: str, now: int) -> str:
        """Move the backlog of a former uplink to the end of a current one's queue."""
        old = self._core.sessions.get(SESSION_PREFIX + orphan)
        new = self._core.sessions.get(SESSION_PREFIX + heir)
        if old is None or old.uplink is not None:
            return f"{orphan} is not an orphaned queue"
        if new is None or new.uplink is None:
            return f"no uplink {heir}"
        if not self.running():
            prepare_move(self._core, old, new, now)
        return self._start(old.client_id, None, new, now)

    def _start(self, client_id: str, positions: list[int] | None, source: Session | None, now: i64) -> str:
        core = self._core
        if self.edit is not None and not self.edit.is_done():
            return f"the queue of {self.edit.session.client_id} is being changed: try again"
        s = core.sessions.get(client_id)
        if s is None or s.backlog is None:
            return f"no session for {client_id} with a queue on disk"
        edit = Edit(s, None if positions is None else sorted(positions), source)
        self.edit = edit
        if source is None:
            drop_inflight(core, edit, now)
        for b in s.backlogs():
            segments = [core.log.segments[id] for id in b.owed if id in core.log.segments]
            edit.todo += [(b, one) for one in segments if one.committed and edit.selects(one.first, one.last)]
        edit.todo.reverse()
        self.advance(now)
        return ""

    def advance(self, now: int) -> None:
        """Remove the moved messages from their source queue and request the next read; call after each
        commit and tick.
        """
        core = self._core
        edit = self.edit
        if edit is None or edit.reading or not all(is_durable(copy) for _, _, copy in edit.moving):
            return
        for b, m, copy in edit.moving:
            if take_entry(core, b, m, now):
                edit.session.settled += 1
            if edit.source is not None and edit.session.client_id.startswith(DEAD_PREFIX):
                outcomes.requeued(core, edit.source, copy)
            edit.count += 1
        edit.moving = []
        core.dirty_session(edit.session)
        core.commit.schedule(now)  # a crash would undo the edit
        if edit.todo:
            read_next(core, edit)

    def running(self) -> bool:
        return self.edit is not None and not self.edit.is_done()

    def arrived(self, reading: Reading, rows: list[ReadRow], now: int) -> None:
        core = self._core
        edit = self.edit
        b = reading.backlog
        assert edit is not None and b is not None
        edit.reading = False
        source = edit.source
        if source is not None and (disk_behind(core) or source.sid not in core.by_sid):
            edit.error = "the disk cannot take the messages, or their queue was removed"
            edit.todo = []
            return
        for segment, parts in rows_by_segment(core, reading, rows, b):
            if has_unreadable(parts):
                edit.error = f"segment {segment.id} of the log cannot be read"
            for id, part in parts.items():
                for e in entries_for(b, id, part):
                    apply(core, edit, b, e.message, now)
        pump(core, source or edit.session, now)
        self.advance(now)


def read_next(core: Core, edit: Edit) -> None:
    b = edit.todo[-1][0]
    segments: list[Segment] = []
    size = 0
    while edit.todo and edit.todo[-1][0] is b and size < READ_BYTES:
        segments.append(edit.todo.pop()[1])
        size += segments[-1].bytes
    edit.reading = True
    request(core, Reading(b, segments, 0, EDIT))


def apply(core: Core, edit: Edit, b: Backlog, m: Message, now: i64) -> None:
    if not edit.selects(m.seq, m.seq):
        return
    source = edit.source
    if source is None and b.held.has(m.seq):
        drop_inflight(core, edit, now)  # it was sent meanwhile
    if not is_queued(b, m):
        return
    if source is None:
        drop_entry(core, b, m, DISCARDED, now)
        edit.count += 1
        return
    if edit.session.client_id.startswith(DEAD_PREFIX):
        original = original_of(source, m)
    else:
        original = Message(m.topic, m.payload, m.qos, m.retain, m.forwarded(), m.deadline)
    if original is not None and is_command(original.topic):
        if take_entry(core, b, m, now):
            outcomes.drop_message(core, b.sid, EXPIRED, m)
            edit.expired += 1
    elif original is not None:
        edit.moving.append((b, m, enqueue(core, source, inherit(core, original, m))))


def enqueue(core: Core, s: Session, m: Message) -> Message:
    name = m.topic.decode()
    qos = max([1] + [sub.qos for sub in s.subscriptions.values() if matches(sub.filter, name)])
    t = Target(s, None, qos, False, True, None)
    if s.ranks is not None:
        t.backlog = backlog_for(core, s, m.topic, False)
    s.matched += 1
    copy = append_copy(core, t, m)
    copy.promised = True
    return copy


def drop_inflight(core: Core, edit: Edit, now: i64) -> None:
    """Drop the selected messages that were sent, or that an uplink has set aside as possible poison messages."""
    s = edit.session
    queues = s.backlogs()
    sent = [d for d in s.inflight.by_id.values() if d.state <= SENT and d.backlog in queues]
    found = dict.fromkeys(sent + [d for b in queues for d in b.held])
    chosen = [d for d in found if edit.selects(d.message.seq, d.message.seq)]
    if s.client is not None and any(d.counted for d in chosen):
        disconnect(core, s.client, ADMINISTRATIVE_ACTION, now, "an inflight message was dropped")
    for d in chosen:
        b = d.backlog
        if b is None or b.ended:
            continue
        outcomes.drop_message(core, b.sid, DISCARDED, d.message)
        if not d.held and d.message.seq not in b.restored:
            take(b, d)
        if s.inflight.by_id.get(d.packet_id) is d:
            forget_inflight(core, s, d)
        d.message.dropped = True
        settle(core, b, d, now)
        edit.count += 1
