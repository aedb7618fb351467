"""Choose the sessions whose messages are evicted when the store is full.

Only sessions and groups above a fair share lose messages. The fair share is the log's space divided by the number of
sessions and groups with a queue. Undeclared sessions lose messages before declared collectors, uplinks and external log
engines; within each class, the largest loses first.

reclaim.py takes the ``victims`` in order. It calls ``drop_head`` for what is older than a queue's unsent messages, and
then reads and drops those itself. ``victims`` also serves the status and the warnings, so it must change nothing. Its
sizes are estimates of compressed bytes. Every evicted message is counted through ``drops``.
"""

from itertools import islice
from typing import Final, final

from mypy_extensions import i64

from gateway.broker.core.log import drops, gaps
from gateway.broker.core.log.durable_queue import (
    count_in_ram,
    count_unreachable,
    forget_inflight,
    release_unread,
    settle,
    take_loaded,
    unload,
)
from gateway.broker.core.model.backlog import SENT, Backlog, Delivery, Gap, placeholder
from gateway.broker.core.model.broker_state import Core
from gateway.broker.core.model.message import Segment
from gateway.broker.core.model.outcomes import UNCONFIRMED
from gateway.broker.core.model.session import Group, Session
from gateway.broker.core.outbound.permissions import application_rule_of
from gateway.common.base.name_patterns import any_of, matches
from gateway.common.status.drop_reasons import EVICTED

MESSAGE_BYTES: Final = 32  # approximate disk overhead of a queued message
TINY: Final = 16  # a queue below one part in so many of an equal share claims no share
SAMPLE_SEGMENTS: Final = 16  # segments at each end of a queue, from which its compression ratio is taken
SAMPLED_MAX: Final = 250  # owners that get such a sample; of more, only the largest do
ACK_MS: Final = 1000  # an inflight message is not evicted within this time of being sent


@final
class QueueOwner:
    """A session or shared group with messages in the log. There can be thousands of these objects, so they contain no
    lists.
    """

    def __init__(self, core: Core, name: str, backlog: Backlog, session: Session | None, group: Group | None) -> None:
        self.name = name
        self.declared: bool = False
        self._backlog = backlog
        self._session = session
        self._group = group
        self.bytes: i64 = 0  # disk space of the queued messages
        if session is None or not session.has_several_queues():
            self.bytes = _bytes(core, backlog, sample=0)
        else:
            self.bytes = sum([_bytes(core, queue, sample=0) for queue in session.backlogs()])

    @property
    def queues(self) -> list[Backlog]:
        return [self._backlog] if self._session is None else self._session.backlogs()

    @property
    def members(self) -> list[Session]:
        if self._session is not None:
            return [self._session]
        return [] if self._group is None else self._group.members


def _bytes(core: Core, backlog: Backlog, sample: i64) -> int:
    size = _queue_bytes(core, backlog, sample)
    return size + sum([_gap_bytes(gap) for gap in gaps.of(backlog)]) if backlog.gaps else size


def _queue_bytes(core: Core, backlog: Backlog, sample: i64) -> int:
    """Estimate the disk space of a queue's messages from ``sample`` segments at each end; with 0, from
    recent commits.
    """
    size: int = backlog.bytes + backlog.count * MESSAGE_BYTES
    raw_bytes = 0
    disk_bytes = 0
    if sample:
        for id in [*islice(backlog.pending_by_segment, sample), *islice(reversed(backlog.pending_by_segment), sample)]:
            segment = core.log.segments.get(id)
            if segment is not None and segment.committed:
                raw_bytes += segment.bytes * backlog.pending_by_segment[id] // max(segment.messages, 1)
                disk_bytes += segment.disk_bytes * backlog.pending_by_segment[id] // max(segment.messages, 1)
    else:
        raw_bytes = core.quota.recent_bytes
        disk_bytes = core.quota.recent_disk_bytes
    return max(1, size * disk_bytes // raw_bytes) if size and disk_bytes < raw_bytes else size


def uncompressed(core: Core, owner: QueueOwner, disk_bytes: int) -> int:
    """Estimate the uncompressed size of the owner's oldest messages that take ``disk_bytes`` bytes on disk."""
    ids = [next(iter(backlog.pending_by_segment)) for backlog in owner.queues if backlog.pending_by_segment]
    segment = core.log.segments.get(min(ids)) if ids else None
    if segment is None or not segment.disk_bytes:
        return disk_bytes
    return max(
        disk_bytes, min(disk_bytes * segment.bytes // segment.disk_bytes, disk_bytes + segment.bytes * SAMPLE_SEGMENTS)
    )


def _gap_bytes(gap: Gap) -> int:
    """Estimate the disk space of a gap (unreadable messages). Its segments might mostly hold other queues' messages."""
    segments = set(gap.rows.values())
    count = max(gap.count, 1)  # an unknown count still pins its segments
    return (
        sum([segment.disk_bytes for segment in segments])
        * count
        // max(sum([segment.messages for segment in segments]), count)
    )


def is_declared(core: Core, session: Session) -> bool:
    """Tell whether the gateway's settings declare this session."""
    if session.policy.declared or application_rule_of(core, session) is not None:
        return True
    return any(matches(session.client_id, pattern) for pattern in core.limits.collectors)


def victims(core: Core) -> list[QueueOwner]:
    """Return the owners above their fair share, in the order in which they lose messages."""
    owners = _owners(core)
    if not owners:
        return []
    room = core.quota.log_bytes - core.quota.history_bytes
    least: i64 = room // len(owners) // TINY
    owners = [owner for owner in owners if owner.bytes >= least] or owners
    total: i64 = sum([owner.bytes for owner in owners])
    # Queues add up to less than the log where it has overhead. Then somebody must still be above the share, but not
    # when they are all small and something else takes the room.
    share = max(min(room, total), room // 4) // len(owners)
    above = [owner for owner in owners if owner.bytes >= share]
    # Most sessions are ruled out at once, instead of by each pattern in turn.
    rules = core.limits.client_types
    ids = any_of([*core.limits.collectors, *[rule.client_id for rule in rules if rule.client_id]])
    users = any_of([rule.username or "*" for rule in rules if not rule.client_id])
    for owner in above:
        for session in owner.members:
            may_be_declared = session.policy.declared or ids.match(session.client_id) or users.match(session.user)
            if may_be_declared and is_declared(core, session):
                owner.declared = True
    above.sort(key=_size, reverse=True)
    return [owner for owner in above if not owner.declared] + [owner for owner in above if owner.declared]


def _owners(core: Core) -> list[QueueOwner]:
    owners: list[QueueOwner] = []
    for session in core.by_sid.values():
        backlog = session.backlog
        if backlog is not None and (backlog.count > 0 or len(backlog.gaps) > 0 or session.has_several_queues()):
            owners.append(QueueOwner(core, session.client_id, backlog, session, None))
    owners += [
        QueueOwner(core, group.share, group.backlog, None, group)
        for group in core.groups.values()
        if group.backlog is not None
    ]
    owners = [owner for owner in owners if owner.bytes > 0]
    largest = sorted(owners, key=_size, reverse=True)
    # Equal queues must stay equal, since one read serves them all.
    limit: i64 = largest[SAMPLED_MAX].bytes if len(largest) > SAMPLED_MAX else 0
    for owner in largest[:SAMPLED_MAX]:
        if owner.bytes > limit:
            owner.bytes = sum([_bytes(core, queue, SAMPLE_SEGMENTS) for queue in owner.queues])
    return owners


def _size(owner: QueueOwner) -> int:
    return owner.bytes


def drop_head(core: Core, owner: QueueOwner, size: i64, now: i64) -> None:
    """Evict the data that precedes the queued messages: gaps, and up to ``size`` bytes of unacknowledged deliveries."""
    for backlog in owner.queues:
        # While the queue still reads a segment, only the gap keeps those rows from being settled twice.
        if not any(gap.rows[id].id in backlog.pending_by_segment for id, gap in backlog.gaps.items()):
            gaps.drop_all(core, backlog, EVICTED, now)
    for session in owner.members:
        for delivery in list(session.inflight.by_id.values()):
            queue = delivery.backlog
            sent = delivery.state >= SENT and delivery.is_unsettled()
            if size <= 0 or queue is None or queue not in owner.queues or not sent or delivery.message.segment is None:
                continue
            if not delivery.uses_window_slot or now - delivery.sent_at >= ACK_MS:
                size -= delivery.message.size
                _drop_inflight(core, session, queue, delivery, now)


def _drop_inflight(core: Core, session: Session, backlog: Backlog, delivery: Delivery, now: i64) -> None:
    """Evict a delivery that was sent. If it still takes a slot, it moves to a placeholder queue, whose sid is 0."""
    drops.drop_message(core, backlog.sid, EVICTED, delivery.message, UNCONFIRMED)
    if delivery.group is not None:
        session.routed_count -= 1
    if not delivery.is_inflight and delivery.message.offset not in backlog.restored:
        take_loaded(backlog, delivery)
    if not delivery.uses_window_slot:
        forget_inflight(core, session, delivery)
    delivery.message.dropped = True
    settle(core, backlog, delivery, now)
    if delivery.uses_window_slot:  # it keeps its slot of the window, and may yet be acknowledged
        delivery.backlog = placeholder()
        delivery.group = None
        session.routed_count += 1
        core.dirty_session(session)


def drop_unread(core: Core, backlog: Backlog, segment: Segment, now: i64) -> None:
    """Evict all of the queue's messages in an unreadable segment."""
    if backlog.loaded_deliveries:
        unload(core, backlog)
    if segment.id in backlog.pending_by_segment and not count_in_ram(backlog, segment):
        core.log.seal(segment)
        count = count_unreachable(core, backlog, segment, set())
        drops.drop_unread(core, backlog, EVICTED, [segment], count)
        release_unread(core, backlog, segment, count, now)
