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
from gateway.broker.core.model.history_record import Record, birth_records, pack_sids
from gateway.broker.core.model.message import Message
from gateway.broker.core.model.publishers import NO_LOGIN, NOT_ADDED, TOPIC_CHARS_MAX
from gateway.broker.core.model.session import Session, Target, targets_of
from gateway.broker.core.model.sparkplug_nodes import KnownBirth
from gateway.broker.core.model.traffic import source_name
from gateway.common.base.commands import is_from_host
from gateway.common.base.identity import MONITOR_PREFIX
from gateway.common.base.ingest_properties import UNSURE
from gateway.common.base.limits import users_of

WAITING_BYTES_MAX: Final = 8_388_608  # beyond it, messages are taken without waiting
BIRTH_WAIT_MS: Final = 5000  # a reader finds a later birth itself (history/next_births.py)
MESSAGE_BYTES: Final = 400  # RAM of a message, without its content
_NO_QUEUES: Final = b"\x00"
_TARGET_SETS_MAX: Final = 1000


def identify_source(core: Core, session: Session, peer: str, topic: str) -> None:
    """Note whether a client is an added source, whose messages the history keeps even if no destination takes them.

    It is one by its login, or from its first message on a declared source's topic. Any other client is treated as
    one while it publishes on a topic to which nobody subscribes.
    """
    users = users_of(core.limits, session.realm)
    counts = session.topic_counts
    has_sent_as_declared = counts is not None and counts is core.publishers.by_login.get(NO_LOGIN)
    if session.user in users.devices or users.input_topic(session.user, session.auth_method) != "":
        session.topic_counts = core.publishers.counts_of(session.user, peer)
    elif has_sent_as_declared or core.outcomes.traffic.is_expected(topic):
        session.topic_counts = core.publishers.counts_of(NO_LOGIN, "")
    elif _sends_unread(core, session, topic):
        session.topic_counts = core.publishers.counts_of(NOT_ADDED, "")
    else:
        session.topic_counts = None
    session.is_added_source = core.log.history.on and session.topic_counts is not None


def _sends_unread(core: Core, session: Session, topic: str) -> bool:
    """A change of the subscriptions makes the client look up each of its topics again."""
    generation = core.subscriptions.generation
    if session.unread_in != generation and source_name(topic) and not has_subscriber(core, topic):
        is_machine = len(topic) <= TOPIC_CHARS_MAX and not session.client_id.startswith(("$", MONITOR_PREFIX))
        if is_machine and (session.permissions is None or session.permissions.may_write(topic)):
            session.unread_in = generation
    return session.unread_in == generation


def has_subscriber(core: Core, topic: str) -> bool:
    """A page or a command that only shows the traffic does not count."""
    for subscription in core.subscriptions.match(topic):
        subscriber = core.by_sid.get(subscription.sid)
        if subscriber is None or not subscriber.client_id.startswith(MONITOR_PREFIX):
            return True
    return len(core.declared_filters.match(topic)) > 0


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


def take_records(core: Core, now: i64, takes_all: bool) -> list[Record]:
    history = core.log.history
    records: list[Record] = []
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
        records.append(Record(message, arrival.addressed, queued, arrival.births))
    if history.on:
        history.taken_below = core.log.next_offset
    return records
