"""Set aside the Sparkplug data that waits for its node's birth, so that it holds up no other source.

A node may send its buffer for a long time before its births. A receiver that needs names cannot get that data yet. When
such a message is first in a queue, the scheduler calls ``set_aside``, which copies it to ``Session.birth_queue``. The
original stays inflight until the copy is on disk, so a crash can repeat the message but not lose it.

The scheduler reads the birth queue after the session's other queues. Several nodes share it, and the first message may
wait for longer than those behind it. A pass then moves all that still waits to the end of the same queue.
"""

from typing import Final

from mypy_extensions import i64

from gateway.broker.core.log.deferred_write import append_copy
from gateway.broker.core.log.durable_queue import pop, settle
from gateway.broker.core.log.priority_queues import birth_queue_of
from gateway.broker.core.log.write_stall import no_room
from gateway.broker.core.model.backlog import Backlog, Delivery
from gateway.broker.core.model.birth_queue import BirthQueue
from gateway.broker.core.model.broker_state import Core
from gateway.broker.core.model.commit import COPIED, Waiter
from gateway.broker.core.model.message import Message
from gateway.broker.core.model.session import Session, Target
from gateway.common.base.ingest_properties import UNSEEN

POLL_MS: Final = 250
IN_PLACE_MS: Final = 1000  # most births follow within this time, and then the queue keeps its order
COPYING_MAX: Final = 200  # originals in RAM whose copies await their commit
# The pause between two passes grows with the queue, which limits what they write to the disk.
PAUSE_MS_MIN: Final = 5000
PAUSE_BYTES_PER_MS: Final = 100


def set_aside(core: Core, session: Session, backlog: Backlog, now: i64) -> bool:
    """Move the first message of a queue, which awaits a birth. Return False if it stays; a tick then tries again."""
    message = backlog.loaded_deliveries.head().message
    if not _must_move(core, session, backlog, message, now) or no_room(core):
        _poll(core, session, now)
        return False
    is_new = session.birth_queue is None
    queue = birth_queue_of(session, core.log.next_offset - 1)
    if is_new:
        core.dirty_backlog(queue.backlog)
    if len(queue.copying) >= COPYING_MAX:
        core.commit_by(now)  # after which the scheduler continues
        return False
    delivery = pop(backlog)
    backlog.inflight.add(delivery)
    provenance = message.provenance_of_copy()
    core.converter.prepare_copy(provenance)
    target = Target(session, None, delivery.qos, False, delivery.retain, delivery.identifiers)
    target.backlog = queue.backlog
    session.routed_count += 1
    copy = append_copy(core, target, message, 0, now + POLL_MS, provenance)
    copy.cannot_refuse = True
    queue.note_added(copy)
    _await_copy(core, session, queue, delivery, copy)
    return True


def remove_originals(core: Core, session: Session, now: i64) -> None:
    """Remove the messages whose copies are on disk from their queues."""
    queue = session.birth_queue
    if queue is None:
        return
    for delivery, copy in queue.take_copying():
        if not copy.is_durable():
            _await_copy(core, session, queue, delivery, copy)
        elif delivery.is_inflight and delivery.packet_id == 0 and delivery.backlog is not None:  # not requeued since
            session.routed_count -= 1
            settle(core, delivery.backlog, delivery, now)


def is_resting(core: Core, session: Session, queue: BirthQueue, now: i64) -> bool:
    """Tell whether the first message was just found to wait. Asking again at each acknowledgement would be costly."""
    if now >= queue.rests_until:
        return False
    _poll(core, session, now)
    return True


def _must_move(core: Core, session: Session, backlog: Backlog, message: Message, now: i64) -> bool:
    queue = session.birth_queue
    if queue is not None and backlog is queue.backlog:
        return _is_in_pass(core, queue, message, now)
    provenance = message.provenance
    if provenance is None or provenance.origin != UNSEEN:  # it waits for a few seconds at most
        return False
    if queue is not None and queue.backlog.count > 0:
        return True
    waited_ms: i64 = core.utc_at(now) - message.ingested_utc
    return waited_ms < 0 or waited_ms >= IN_PLACE_MS


def _is_in_pass(core: Core, queue: BirthQueue, first: Message, now: i64) -> bool:
    """Tell whether a pass includes the first message. A pass begins if that message holds up others."""
    if first.offset < queue.pass_end:
        return True
    if now >= queue.next_pass_at and _may_have_ready_messages(core, queue, first, now):
        queue.begin_pass(core.log.next_offset, now + PAUSE_MS_MIN + queue.backlog.bytes // PAUSE_BYTES_PER_MS)
        return True
    queue.rest(now + POLL_MS)
    return False


def _may_have_ready_messages(core: Core, queue: BirthQueue, first: Message, now: i64) -> bool:
    if not queue.knows_all_topics:
        return True
    for newest in queue.newest.values():
        if newest.offset > first.offset and not core.converter.awaits_birth(newest, now):
            return True
    return False


def _await_copy(core: Core, session: Session, queue: BirthQueue, delivery: Delivery, copy: Message) -> None:
    if not queue.copying:
        core.open_commit.add_waiter(Waiter(COPIED, None, session, 0, b""))
    queue.copying.append((delivery, copy))


def _poll(core: Core, session: Session, now: i64) -> None:
    if session not in core.periodic.resume_at:
        core.periodic.resume_at[session] = now + POLL_MS
        core.wake(now + POLL_MS)
