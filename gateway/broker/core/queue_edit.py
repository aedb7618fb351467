"""Purge a durable queue, drop single messages from it, or move them to another one.

An edit reads the queue's segments a few at a time, so it runs over several loop iterations. A message leaves its
queue only when its copy is durable.

An operator's command starts an edit with ``drop`` or ``move``, and the router calls ``advance`` after commits and
ticks. Delivery goes on meanwhile, so each message is checked again when it has been read. An inflight message is never
moved. Dropping one closes the connection that it was sent on, since MQTT cannot recall it.
"""

from bisect import bisect_left
from typing import Final, final

from mypy_extensions import i64

from gateway.broker.core.log import drops
from gateway.broker.core.log.arrival import inherit_arrival
from gateway.broker.core.log.deferred_write import append_copy
from gateway.broker.core.log.durable_queue import (
    drop_entry,
    end_backlog,
    forget_inflight,
    is_queued,
    reopen,
    settle,
    take_entry,
    take_loaded,
)
from gateway.broker.core.log.priority_queues import backlog_for
from gateway.broker.core.log.readahead import entries_for
from gateway.broker.core.log.scan import has_unreadable, next_batch, rows_by_segment, schedule_read
from gateway.broker.core.log.write_stall import disk_behind
from gateway.broker.core.model.backlog import SENT, Backlog
from gateway.broker.core.model.broker_state import Core, SegmentRead
from gateway.broker.core.model.message import Message, Segment
from gateway.broker.core.model.session import Session, Target
from gateway.broker.core.outbound.scheduler import send_queued
from gateway.broker.core.session.lifecycle import disconnect
from gateway.broker.core.sparkplug.births import keep_births_for_copy
from gateway.broker.core.sparkplug.ingest import reserve
from gateway.common.base.carried_decisions import AS_NEW, encode_reading, reading_in
from gateway.common.base.commands import is_command
from gateway.common.base.topics import matches
from gateway.common.status.drop_reasons import DISCARDED, EXPIRED
from gateway.mqtt.reasons import ADMINISTRATIVE_ACTION

# results of Router.discard() other than a count
NO_QUEUE: Final = -1
PRESENT: Final = -2  # the client is connected, and sent messages cannot be recalled


@final
class Edit:
    def __init__(self, session: Session, positions: list[int] | None, destination: Session | None, end: int) -> None:
        self.session = session
        self.positions = positions  # sorted log offsets; None = all
        self.end = end  # the messages from this log offset on stay; 0 = no such limit
        self.destination = destination  # where the messages go; None = they are dropped
        self.unread_segments: dict[Backlog, list[Segment]] = {}  # the segments that are still to be read
        self.reading: bool = False
        self.moving: list[tuple[Backlog, Message, Message]] = []  # originals, with their uncommitted copies
        self.count: int = 0
        self.expired: int = 0  # Sparkplug commands, which are dropped instead of requeued
        self.error: str = ""

    def selects(self, first: int, last: int) -> bool:
        """Tell whether the edit concerns any offset from ``first`` to ``last``."""
        positions = self.positions
        if self.end and first >= self.end:
            return False
        if positions is None:
            return True
        index = bisect_left(positions, first)
        return index < len(positions) and positions[index] <= last

    def is_done(self) -> bool:
        return not self.unread_segments and not self.reading and not self.moving


@final
class QueueEditor:
    """Runs one edit at a time. drop() and move() return why they cannot start, or ""."""

    def __init__(self, core: Core) -> None:
        self._core = core
        self.edit: Edit | None = None  # the latest edit

    def drop(self, client_id: str, positions: list[int] | None, now: int, end: int = 0) -> str:
        """Drop the messages at these log offsets, or all. A client that has one of them inflight is disconnected."""
        return self.move(client_id, positions, None, now, end)

    def move(
        self, client_id: str, positions: list[int] | None, destination: Session | None, now: i64, end: int = 0
    ) -> str:
        """Move the messages at these offsets, or all of them, to the end of another session's queue.

        If that is the session itself, its policy publishes the messages. Those from the offset ``end`` on stay.
        """
        core = self._core
        if self.edit is not None and not self.edit.is_done():
            return f"the queue of {self.edit.session.client_id} is being changed: try again"
        session = core.sessions.get(client_id)
        if session is None or session.backlog is None:
            return f"no session for {client_id} with a queue on disk"
        edit = Edit(session, None if positions is None else sorted(positions), destination, end)
        self.edit = edit
        if destination is None:
            drop_inflight(core, edit, now)
        for backlog in session.backlogs():
            segments = [
                core.log.segments[row_id] for row_id in backlog.pending_by_segment if row_id in core.log.segments
            ]
            if segments := [
                segment
                for segment in segments
                if segment.committed and edit.selects(segment.first_offset, segment.last_offset)
            ]:
                edit.unread_segments[backlog] = segments
        self.advance(now)
        return ""

    def advance(self, now: int) -> None:
        """Remove the moved messages from their queue and request the next read; call after each
        commit and tick.
        """
        core = self._core
        edit = self.edit
        if edit is None or edit.reading or not all(copy.is_durable() for _, _, copy in edit.moving):
            return
        for backlog, message, copy in edit.moving:
            if take_entry(core, backlog, message, now):
                edit.session.delivered_count += 1
            edit.session.policy.on_moved(copy)
            edit.count += 1
        edit.moving = []
        core.dirty_session(edit.session)
        core.open_commit.schedule(now)  # a crash would undo the edit
        if edit.unread_segments:
            backlog = next(iter(edit.unread_segments))
            segments = next_batch(edit.unread_segments[backlog])
            del edit.unread_segments[backlog][: len(segments)]
            if not edit.unread_segments[backlog]:
                del edit.unread_segments[backlog]
            edit.reading = True
            schedule_read(core, SegmentRead(backlog, segments, self._on_rows_read))

    def present_end(self) -> int:
        """Return the ``end`` with which an edit spares all messages that are queued from now on."""
        return self._core.log.next_offset

    def running(self) -> bool:
        return self.edit is not None and not self.edit.is_done()

    def _on_rows_read(self, core: Core, reading: SegmentRead, now: int) -> list[Backlog]:
        edit = self.edit
        backlog = reading.backlog
        assert edit is not None and backlog is not None
        edit.reading = False
        destination = edit.destination
        if destination is not None and (disk_behind(core) or destination.sid not in core.by_sid):
            edit.error = "the disk cannot take the messages, or their queue was removed"
            edit.unread_segments = {}
            return []
        for segment, rows in rows_by_segment(core, reading, backlog):
            if has_unreadable(rows):
                edit.error = f"segment {segment.id} of the log cannot be read"
            for row_id, row in rows.items():
                for entry in entries_for(backlog, row_id, row):
                    apply(core, edit, backlog, entry.message, now)
        send_queued(core, destination or edit.session, now)
        self.advance(now)
        return []


def apply(core: Core, edit: Edit, backlog: Backlog, message: Message, now: i64) -> None:
    """Drop one message that was read from the queue, or copy it to the destination, if the edit selects it."""
    if not edit.selects(message.offset, message.offset):
        return
    destination = edit.destination
    if destination is None and backlog.inflight.has(message.offset):
        drop_inflight(core, edit, now)  # it was sent meanwhile
    if not is_queued(backlog, message):
        return
    if destination is None:
        drop_entry(core, backlog, message, DISCARDED, now)
        edit.session.policy.on_discarded(message)
        edit.count += 1
        return
    original = edit.session.policy.original(message)
    if original is not None and is_command(original.topic):
        if take_entry(core, backlog, message, now):
            drops.drop_message(core, backlog.sid, EXPIRED, message)
            edit.expired += 1
    elif original is not None and destination is edit.session:
        edit.moving.append(
            (backlog, message, destination.policy.publish(inherit_arrival(core, original, message), now))
        )
    elif original is not None:
        # A corrected reading option reaches a dead letter, as it reaches any queued message.
        if destination.policy.stamp().values is not None and not reading_in(original.props):
            original.add_property(encode_reading(AS_NEW))
        edit.moving.append((backlog, message, enqueue(core, destination, inherit_arrival(core, original, message))))


def enqueue(core: Core, session: Session, message: Message) -> Message:
    name = message.topic.decode()
    qos = max(
        [1]
        + [subscription.qos for subscription in session.subscriptions.values() if matches(subscription.filter, name)]
    )
    target = Target(session, None, qos, no_local=False, retain_as_published=True, identifiers=None)
    if session.priority_queues is not None:
        target.backlog = backlog_for(core, session, message.topic, for_qos0=False)
    session.routed_count += 1
    copy = append_exact_copy(core, target, message)
    copy.cannot_refuse = True
    return copy


def append_exact_copy(core: Core, target: Target, message: Message) -> Message:
    """Append a copy with the message's provenance, if it has any, and keep the Sparkplug births that it needs."""
    provenance = message.provenance
    if message.is_sparkplug and provenance is not None:
        reserve(core)
        keep_births_for_copy(core, provenance)
    return append_copy(core, target, message, 0, 0, provenance)


def drop_inflight(core: Core, edit: Edit, now: i64) -> None:
    """Drop the selected messages that were sent, or that were set aside as possible poison messages."""
    session = edit.session
    queues = session.backlogs()
    sent = [
        delivery
        for delivery in session.inflight.by_id.values()
        if delivery.state <= SENT and delivery.backlog in queues
    ]
    found = dict.fromkeys(sent + [delivery for backlog in queues for delivery in backlog.inflight])
    chosen = [delivery for delivery in found if edit.selects(delivery.message.offset, delivery.message.offset)]
    if session.connection is not None and any(delivery.uses_window_slot for delivery in chosen):
        disconnect(core, session.connection, ADMINISTRATIVE_ACTION, now, "an inflight message was dropped")
    for delivery in chosen:
        backlog = delivery.backlog
        if backlog is None or backlog.ended:
            continue
        drops.drop_message(core, backlog.sid, DISCARDED, delivery.message)
        if not delivery.is_inflight and delivery.message.offset not in backlog.restored:
            take_loaded(backlog, delivery)
        if session.inflight.by_id.get(delivery.packet_id) is delivery:
            forget_inflight(core, session, delivery)
        delivery.message.dropped = True
        settle(core, backlog, delivery, now)
        edit.count += 1


def discard(core: Core, session: Session, now: i64) -> int:
    """Drop an offline session's queued and unacknowledged messages; return their number.

    A QoS 2 message past its PUBREC still gets its PUBREL. Shared-subscription messages belong to the group and stay.
    """
    dropped = 0
    sent = [
        delivery for delivery in session.inflight.by_id.values() if delivery.is_unsettled() and delivery.group is None
    ]
    for backlog in session.backlogs():
        dropped += end_backlog(core, backlog, DISCARDED, now)
        reopen(core, backlog)
        core.cursor_advanced(backlog, now)
    for delivery in sent:
        forget_inflight(core, session, delivery)
    core.dirty_session(session)
    core.open_commit.schedule(now)  # a crash would bring them back
    if core.paused_connections:
        core.may_resume_publishers = True
    return dropped
