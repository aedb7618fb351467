"""A session's priority queues, and the weighted round-robin over them.

In a persistent session, each priority is a durable queue with its own sid and cursor, so it is read, acknowledged and
restored independently. In memory, a priority is two FIFOs.

Routing picks a topic's queue with ``backlog_for``. The scheduler calls ``barrier`` and then ``next_in_round``, and
lowers the chosen queue's ``credit`` for each message. These rules must hold:
- ``session.priority_queues`` is sorted highest first, or None if the session has one queue for all topics. Priority 0
  uses ``session.backlog``.
- A queue's stored id (``sid``) encodes its session and priority. ``new_backlog``, ``restored`` and ``priority_sids``
  must agree on that encoding, and existing stores depend on it.
- A topic's messages stay in order when its priority changes; see ``barrier``.
"""

from typing import Final

from mypy_extensions import i64

from gateway.broker.core.log.readahead import refill
from gateway.broker.core.model.backlog import (
    BIRTH_QUEUE,
    PRIORITY_SID_STEP,
    QOS0_QUEUE,
    UNSUBSCRIBED_QUEUE,
    Backlog,
    Delivery,
    PriorityQueue,
)
from gateway.broker.core.model.birth_queue import BirthQueue
from gateway.broker.core.model.broker_state import Core
from gateway.broker.core.model.policy import BY_TOPIC
from gateway.broker.core.model.session import Session
from gateway.common.base.store_batch import Snapshot
from gateway.common.base.topic_priority import Priorities

META_TABLE: Final = "priorities"
META_CHANGES: Final = "priority_changes"


def enable_priorities(core: Core, session: Session) -> None:
    """Turn on priority queues if the session needs them."""
    if session.priority_queues is None and (
        core.priorities.on or (session.durable and core.limits.mqueue_store_qos0_persistent)
    ):
        find(core, session, 0)


def find(core: Core, session: Session, priority: int) -> PriorityQueue:
    """Get or create the queue of a priority."""
    priority_queues = session.priority_queues
    if priority_queues is None:
        priority_queue = PriorityQueue(0, core.priorities.weight(0))
        priority_queue.credit = core.priorities.turn(0)
        priority_queue.backlog = session.backlog
        priority_queues = [priority_queue]
        session.priority_queues = priority_queues
    for known in priority_queues:
        if known.priority == priority:
            return known
    priority_queue = PriorityQueue(priority, core.priorities.weight(priority))
    priority_queue.credit = core.priorities.turn(priority)
    priority_queues.append(priority_queue)
    priority_queues.sort(key=highest_first)
    return priority_queue


def highest_first(priority_queue: PriorityQueue) -> int:
    weight: int = priority_queue.weight
    return -weight


def queue_for(core: Core, session: Session, topic: bytes) -> PriorityQueue:
    priority = session.policy.priority(topic)
    return find(core, session, core.priorities.of(topic) if priority == BY_TOPIC else priority)


def backlog_for(core: Core, session: Session, topic: bytes, for_qos0: bool) -> Backlog:
    """Get or create the durable queue for a topic; ``for_qos0`` selects the QoS 0 queue."""
    priority_queue = queue_for(core, session, topic)
    if priority_queue.priority + QOS0_QUEUE == BIRTH_QUEUE:  # this priority has one queue for all QoS levels
        for_qos0 = False
    backlog = priority_queue.qos0_backlog if for_qos0 else priority_queue.backlog
    if backlog is None:
        backlog = new_backlog(session, priority_queue, for_qos0, core.log.next_offset - 1)
        core.dirty_backlog(backlog)  # its row is on disk with its first message
    return backlog


def new_backlog(session: Session, priority_queue: PriorityQueue, for_qos0: bool, cursor: i64) -> Backlog:
    backlog = Backlog(
        session.sid + PRIORITY_SID_STEP * (priority_queue.priority + (QOS0_QUEUE if for_qos0 else 0)), cursor, session
    )
    if for_qos0:
        priority_queue.qos0_backlog = backlog
    else:
        priority_queue.backlog = backlog
    return backlog


def unsubscribed_backlog_of(core: Core, session: Session, cursor: i64) -> Backlog:
    """Get or create the queue of the messages that wait until their collector subscribes to them."""
    if session.unsubscribed_backlog is None:
        find(core, session, 0)
        session.unsubscribed_backlog = Backlog(session.sid + PRIORITY_SID_STEP * UNSUBSCRIBED_QUEUE, cursor, session)
    return session.unsubscribed_backlog


def birth_queue_of(session: Session, cursor: i64) -> BirthQueue:
    """Get or create the queue of the Sparkplug data that waits for a birth."""
    if session.birth_queue is None:
        session.birth_queue = BirthQueue(Backlog(session.sid + PRIORITY_SID_STEP * BIRTH_QUEUE, cursor, session))
    return session.birth_queue


def restored(core: Core, sid: int) -> Backlog | None:
    """Get or create the priority queue with a stored sid; None if its session does not exist."""
    session = core.by_sid.get(sid % PRIORITY_SID_STEP)
    number = sid // PRIORITY_SID_STEP
    if session is None or number == 0:
        return None
    if number == UNSUBSCRIBED_QUEUE:
        return unsubscribed_backlog_of(core, session, 0)
    if number == BIRTH_QUEUE:
        return birth_queue_of(session, 0).backlog
    priority_queue = find(core, session, number % QOS0_QUEUE)
    backlog = priority_queue.qos0_backlog if number >= QOS0_QUEUE else priority_queue.backlog
    return backlog if backlog is not None else new_backlog(session, priority_queue, number >= QOS0_QUEUE, 0)


def priority_sids(session: Session) -> list[int]:
    """Return the sids of the session's priority queues, excluding the session's own sid."""
    out: list[int] = [] if session.unsubscribed_backlog is None else [session.unsubscribed_backlog.sid]
    for priority_queue in session.priority_queues or []:
        out.append(session.sid + PRIORITY_SID_STEP * (priority_queue.priority + QOS0_QUEUE))
        if priority_queue.priority:
            out.append(session.sid + PRIORITY_SID_STEP * priority_queue.priority)
    if session.birth_queue is not None and session.birth_queue.backlog.sid not in out:
        out.append(session.birth_queue.backlog.sid)
    return out


def drop_sid(core: Core, session: Session, delivery: Delivery) -> int:
    """Return the sid that a drop is counted under."""
    backlog = delivery.backlog
    if backlog is not None:
        return backlog.sid
    return session.sid + PRIORITY_SID_STEP * queue_for(core, session, delivery.message.topic).priority


def drops(core: Core, session: Session) -> dict[str, int]:
    """Sum the drops of all priorities by reason."""
    out = core.counters.drops(session.sid)
    for sid in priority_sids(session):
        for reason, count in core.counters.drops(sid).items():
            out[reason] = out.get(reason, 0) + count
    return out


def in_memory(session: Session) -> list[Delivery]:
    """Return the deliveries queued in memory, QoS 0 first."""
    priority_queues = session.priority_queues or []
    out = list(session.queue.qos0)
    for priority_queue in priority_queues:
        out.extend(priority_queue.qos0)
    out.extend(session.queue.qos12)
    for priority_queue in priority_queues:
        out.extend(priority_queue.qos12)
    return out


# scheduling


def has_messages(core: Core, backlog: Backlog | None, before: i64) -> bool:
    """Tell whether messages are queued, in RAM or on disk, below the offset ``before`` (0 = any)."""
    if backlog is None:
        return False
    if not backlog.loaded_deliveries:
        if not backlog.is_fully_loaded:
            refill(core, backlog)
        if backlog.at_end() and not backlog.loaded_deliveries:
            return False
    return before == 0 or oldest_offset(backlog) < before


def oldest_offset(backlog: Backlog) -> i64:
    """Return a lower bound on the oldest queued offset."""
    if backlog.loaded_deliveries:
        return backlog.loaded_deliveries.head().message.offset
    return backlog.loaded_offset + 1


def has_waiting(core: Core, priority_queue: PriorityQueue, before: i64) -> bool:
    if priority_queue.qos0 or priority_queue.qos12:
        return True
    return has_messages(core, priority_queue.qos0_backlog, before) or has_messages(core, priority_queue.backlog, before)


def next_in_round(core: Core, priority_queues: list[PriorityQueue], before: i64) -> PriorityQueue | None:
    """Pick the highest-priority non-empty queue that has not used up its share of this round; start a new round if
    there is none.
    """
    first_waiting: PriorityQueue | None = None
    for priority_queue in priority_queues:
        if has_waiting(core, priority_queue, before):
            if priority_queue.credit > 0:
                return priority_queue
            if first_waiting is None:
                first_waiting = priority_queue
    for priority_queue in priority_queues:
        priority_queue.credit = core.priorities.turn(priority_queue.priority)
    return first_waiting


def barrier(core: Core, session: Session) -> i64:
    """Return the offset below which messages go first regardless of priority; 0 = none.

    After a priority change, a topic has messages in two queues, and the older ones must not be overtaken. The same
    applies to the messages from before a new session's first SUBSCRIBE, which are in ``session.backlog``.
    """
    base = session.backlog
    if base is not None and base.prior_messages is not None and has_messages(core, base, base.prior_messages.end):
        return base.prior_messages.end
    barriers = core.priority_change_offsets
    while session.barriers_passed < len(barriers):
        at = barriers[session.barriers_passed]
        for backlog in session.priority_backlogs():
            if has_messages(core, backlog, at):
                return at
        session.barriers_passed += 1
    return 0


def all_queues_empty(session: Session) -> bool:
    """Tell whether all priority queues are empty."""
    if session.queue.prioritized:
        return False
    for priority_queue in session.priority_queues or []:
        for backlog in (priority_queue.backlog, priority_queue.qos0_backlog):
            if backlog is not None and (backlog.loaded_deliveries or not backlog.is_fully_loaded):
                return False
    return True


def has_queued_qos0(session: Session) -> bool:
    for priority_queue in session.priority_queues or []:
        qos0_backlog = priority_queue.qos0_backlog
        if priority_queue.qos0 or (qos0_backlog is not None and qos0_backlog.count):
            return True
    return False


# changes of the priority table


def load(core: Core, snapshot: Snapshot, now: i64) -> None:
    """Restore the ordering barriers (see ``barrier``), and add one if the topic priorities changed
    across the restart.
    """
    before = snapshot.meta.get(META_CHANGES, "")
    oldest: int = core.log.next_offset
    for segment in core.log.segments.values():
        oldest = min(oldest, segment.first_offset)
    core.priority_change_offsets = [int(at) for at in str(before).split() if int(at) > oldest]
    if snapshot.meta.get(META_TABLE, "") != core.priorities.text:
        add_barrier(core, now)


def add_barrier(core: Core, now: i64) -> None:
    """Record a change of the topic priorities as an ordering barrier at the end of the log."""
    core.priority_change_offsets.append(core.log.next_offset)
    core.open_commit.put_meta(META_TABLE, core.priorities.text)
    core.open_commit.put_meta(META_CHANGES, " ".join([str(at) for at in core.priority_change_offsets]))
    core.commit_lazily(now)


def reload(core: Core, now: i64) -> None:
    """Apply new priorities. In-memory queues are re-sorted; messages on disk are sent first, in their old order."""
    old = core.priorities.text
    core.priorities = Priorities(core.limits.mqueue_priorities, core.limits.mqueue_default_priority == "highest")
    if core.priorities.text != old:
        add_barrier(core, now)
    for session in core.by_sid.values():
        reassign_priorities(core, session)


def reassign_priorities(core: Core, session: Session) -> None:
    waiting = in_memory(session)
    session.queue.clear(core.memory, session.priority_queues)
    enable_priorities(core, session)
    priority_queues = session.priority_queues
    if priority_queues is not None:
        for priority_queue in priority_queues:  # keep unused ones too, for their drop counts
            priority_queue.weight = core.priorities.weight(priority_queue.priority)
        priority_queues.sort(key=highest_first)
    for delivery in waiting:
        put(core, session, delivery)
    connection = session.connection
    if connection is not None and priority_queues is not None:
        connection.set_qos0_queued(has_queued_qos0(session))


def put(core: Core, session: Session, delivery: Delivery) -> None:
    """Append a delivery to the in-memory queue of its priority."""
    if session.priority_queues is None:
        session.queue.push(core.memory, session.queue.qos0 if delivery.qos == 0 else session.queue.qos12, delivery)
        return
    priority_queue = queue_for(core, session, delivery.message.topic)
    session.queue.push(core.memory, priority_queue.qos0 if delivery.qos == 0 else priority_queue.qos12, delivery)
