"""Hand the messages of declared destinations and of added sources to the history, in the order of their offsets.

A message is noted when it gets its offset, together with its births. It is taken once it is committed or no queue
needs it, so the history has no message whose publisher was refused, unless too many wait or the caller takes all.
Nothing here delays a message.
"""

from typing import Final

from mypy_extensions import i64

from gateway.broker.core.log.group_commit import sid_of
from gateway.broker.core.log.history_scope import has_history
from gateway.broker.core.model.broker_state import Core
from gateway.broker.core.model.history import Arrival
from gateway.broker.core.model.history_record import HistoryRecord, birth_records, pack_sids
from gateway.broker.core.model.message import Message
from gateway.broker.core.model.session import Session, Target, targets_of
from gateway.broker.core.model.sparkplug_nodes import KnownBirth
from gateway.common.base.commands import is_from_host
from gateway.common.base.ingest_properties import UNSURE

WAITING_BYTES_MAX: Final = 8_388_608  # beyond it, messages are taken without waiting
BIRTH_WAIT_MS: Final = 5000  # a reader finds a later birth itself (history/next_births.py)
MESSAGE_BYTES: Final = 400  # RAM of a message, without its content
_NO_QUEUES: Final = b"\x00"
_TARGET_SETS_MAX: Final = 1000


def note_queued(core: Core, message: Message, publisher: Session | None) -> None:
    """Call when a message has got its offset and its targets."""
    if core.log.history.on:
        addressed = _declared_queues(core, message)
        if addressed != _NO_QUEUES or (publisher is not None and publisher.is_added_source):
            _note(core, message, addressed)


def lacks(core: Core, publisher: Session, topic: str, offset: i64) -> bool:
    """Tell whether a message that was just delivered needs ``note_unqueued``. ``offset`` was the next one before."""
    if not publisher.is_added_source or not core.log.history.on or core.log.history.last_offset >= offset:
        return False
    return not topic.startswith("$") and not is_from_host(topic)


def note_unqueued(core: Core, message: Message) -> None:
    """Give the history a message that nothing else refers to."""
    message.offset = core.log.take_offset()
    _note(core, message, _NO_QUEUES)


def note_own_birth(core: Core, known: KnownBirth) -> None:
    """Keep a birth beside the message that has just brought it, because their times differ."""
    history = core.log.history
    if history.waiting and history.last_offset == known.birth.offset:
        arrival = history.waiting.from_end(0)
        arrival.births = arrival.births + birth_records([known])


def _bytes_of(message: Message) -> int:
    return len(message.topic) + len(message.payload) + MESSAGE_BYTES


def _note(core: Core, message: Message, addressed: bytes) -> None:
    history = core.log.history
    history.waiting.append(Arrival(message, addressed, birth_records(core.converter.births_of(message))))
    history.waiting_bytes += _bytes_of(message)
    history.last_offset = message.offset


def _declared_queues(core: Core, message: Message) -> bytes:
    known = core.log.history.declared_queues
    packed = known.get(message.packed_targets)
    if packed is None:
        packed = pack_sids([sid_of(target) for target in targets_of(message) if _is_declared(core, target)])
        if len(known) < _TARGET_SETS_MAX:
            known[message.packed_targets] = packed
    return packed


def _is_declared(core: Core, target: Target) -> bool:
    session = target.session
    if session is not None:
        return has_history(core, session)
    group = target.group
    return group is not None and any(has_history(core, member) for member in group.members)


def _awaits_birth(core: Core, message: Message, now: i64) -> bool:
    if message.provenance is None:
        return False
    waited_ms: i64 = now + core.arrivals.offset_ms - message.ingested_utc
    return 0 <= waited_ms < BIRTH_WAIT_MS and core.converter.awaits_birth(message, now)


def take_records(core: Core, now: i64, takes_all: bool) -> list[HistoryRecord]:
    history = core.log.history
    records: list[HistoryRecord] = []
    while history.waiting:
        arrival = history.waiting.head()
        message = arrival.message
        is_decided = message.abandoned or (message.is_durable() and not _awaits_birth(core, message, now))
        if not is_decided and not takes_all and history.waiting_bytes <= WAITING_BYTES_MAX:
            history.taken_below = message.offset
            return records
        history.waiting.popleft()
        history.waiting_bytes -= _bytes_of(message)
        if message.abandoned:
            continue
        provenance = message.provenance
        if provenance is not None and provenance.origin >= UNSURE:  # a later birth may name it
            arrival.births = birth_records(core.converter.births_of(message))
        queued = _NO_QUEUES if message.segment is None else _declared_queues(core, message)
        records.append(HistoryRecord(message, arrival.addressed, queued, arrival.births))
    if history.on:
        history.taken_below = core.log.next_offset
    return records
