"""Find the births that name a queued Sparkplug message.

By the time that a message is read, its node may have been reborn with other aliases. So births are
looked up by the message's log offset. A wrong birth would put values under wrong names: where the right one may be
missing, return none.

Births normally come from the ``NodeTopic``, which is one birth topic of a node (the device "" is the node itself). The
quota may have removed one, or the RAM limit emptied its payload. Then the ``PassedBirth`` that went through the
receiver's own queue stands in. If the store has no trace of it, it counts only while that queue has dropped nothing
since.
"""

from bisect import bisect_left, bisect_right
from typing import Final

from mypy_extensions import i64

from gateway.broker.core.model.broker_state import Core
from gateway.broker.core.model.message import Message
from gateway.broker.core.model.session import Session
from gateway.broker.core.model.sparkplug_nodes import (
    EARLIER_BIRTHS,
    Birth,
    KnownBirth,
    Node,
    NodeTopic,
    birth_offset,
    birth_topic,
    parse,
)
from gateway.broker.core.model.unnamed import Unnamed, unnamed_of
from gateway.broker.features.conversion.metric_naming import PassedBirth
from gateway.broker.features.conversion.state import conversion_of
from gateway.common.base.ingest_properties import CURRENT, FOREIGN, UNKNOWN, UNSEEN, UNSURE
from sparkplug.scan import Scan

CANDIDATES_MAX: Final = 64


def describe(core: Core, message: Message, arrived: int) -> Unnamed:
    """Describe a message with its node, but without the stored births. One that is arriving gets the next offset."""
    unnamed = unnamed_of(message, arrived, [])
    if not unnamed.classified or not unnamed.offset:
        unnamed.offset = core.log.next_offset
    if message.topic.startswith(b"spBv1.0/"):  # a node under a prefix is not tracked
        unnamed.node = _node_of(core, unnamed.topic)
    return unnamed


def _node_of(core: Core, topic: str) -> Node | None:
    source = core.nodes.sources.get(topic)
    if source is not None:
        return source.node
    found = parse(topic)
    return None if found is None else core.nodes.by_key.get(found[1] + "/" + found[2])


def births_of(core: Core, message: Message) -> list[KnownBirth]:
    """Return all births that the interpreter needs for a message. They are final once ``awaits_birth`` is False."""
    if not message.topic.startswith(b"spBv1.0/"):
        return []
    unnamed = describe(core, message, 0)
    add_births(core, None, unnamed)
    return unnamed.births


def awaits_birth(core: Core, message: Message, now: i64) -> bool:
    """Tell whether a birth may be about to arrive that decides how a late message is named."""
    provenance = message.provenance
    awaits = conversion_of(core).naming.awaits_birth
    if provenance is None or provenance.origin < UNSURE or awaits is None:
        return False
    return awaits(describe(core, message, 0), now + core.arrivals.offset_ms)


def add_births(core: Core, session: Session | None, message: Unnamed) -> None:
    """Give a message the births of its node. If the session may not read them, it gets no names at all."""
    node = message.node
    if is_hidden(session, message.topic):
        message.births = []
        message.definitions = None
    elif node is not None:
        source = node.birth_sources.get(_device_of(message.topic))
        current = None if source is None else birth_in_force(core, session, source, message.offset)
        message.births = candidates(node, message, current)


def follows_current_birth(message: Unnamed) -> bool:
    """Tell whether the birth in force at a message's offset is the only one that can name it."""
    if not message.late or message.origin == CURRENT:
        return True
    if not message.classified or message.origin != UNKNOWN:
        return False
    scan = Scan()  # a node's own history is late only by the flag of its first metric
    return scan.read(message.payload, False) and scan.historical


def birth_in_force(core: Core, session: Session | None, source: NodeTopic, offset: int) -> Birth | None:
    """Return the birth that was current at a log offset, if it is known."""
    birth = source.birth_at(offset)
    passed = None if session is None else conversion_of(core).naming.passed_at(session.sid, source, offset)
    if session is not None and passed is not None:
        if birth is not None and birth.offset == passed.birth.offset:
            return birth if birth.payload else passed.birth
        if birth is None or birth.offset < passed.birth.offset:
            # a later birth may have been dropped
            return passed.birth if passed.drops == _drops(core, session) else None
    return birth if birth is not None and birth.payload else None


def note_birth(core: Core, session: Session, source: NodeTopic, birth: Birth) -> None:
    """Remember a live birth that is being delivered, unless it is stored."""
    state = conversion_of(core)
    state.naming.note_replaced(session.sid, source, birth.offset)
    stored = source.birth_at(birth.offset)
    if stored is None or stored.offset != birth.offset or not stored.payload:
        state.naming.note_passed(session.sid, source, PassedBirth(birth, _drops(core, session)))


def candidates(node: Node | None, message: Unnamed, current: Birth | None = None) -> list[KnownBirth]:
    """Select the births that the interpreter needs. ``current`` replaces the source's stored birth at that offset."""
    kind = message.topic.split("/")[2] if node is not None else ""
    if node is None or kind not in ("DBIRTH", "NDATA", "DDATA"):
        return []
    if kind != "DBIRTH" and message.definitions is not None:
        return []
    offset = message.offset
    device = _device_of(message.topic)
    source = node.birth_sources.get(device)
    node_source = node.birth_sources.get("") if device else None
    found: list[KnownBirth] = []
    if node_source is not None:
        node_birth = node_source.birth_at(offset)
        found = _births_since(node_source, node_birth, offset, 0 if node_birth is None else offset)[-1:]
    if source is None or kind == "DBIRTH":
        return found
    if current is None:
        current = source.birth_at(offset)
    needs_only_current = message.origin == FOREIGN or follows_current_birth(message)
    own = _births_since(source, current, offset, offset if needs_only_current else message.since)
    if current is not None and not own:
        return []
    found += own
    if (message.origin == UNSURE or message.origin == UNSEEN) and not node.mapped:
        _add_evidence(found, source, node_source, message)
    return found


def _add_evidence(found: list[KnownBirth], source: NodeTopic, node_source: NodeTopic | None, message: Unnamed) -> None:
    """Add the births around an uncertain message by which services/nodes/next_birth.py narrows its candidates."""
    needs_next = message.origin == UNSEEN or source.birth_at(message.offset) is None
    if needs_next:
        _add_birth_after(found, source, message.offset)
    if node_source is None:
        return
    if needs_next:
        _add_birth_after(found, node_source, message.offset)
    then = source.birth_at(message.since)
    ending = None if then is None else node_source.birth_after(then.offset)
    if then is not None and ending is not None and ending.offset <= message.since:
        _add_birth_after(found, node_source, then.offset)


def _add_birth_after(found: list[KnownBirth], source: NodeTopic, offset: int) -> None:
    birth = source.birth_after(offset)
    if birth is not None and not any(known.birth is birth for known in found):
        found.append(KnownBirth(source.topic, birth, False))


def _births_since(source: NodeTopic, current: Birth | None, offset: int, since: int) -> list[KnownBirth]:
    """Return the births that may apply between two offsets, in order of arrival; none if one of them is unknown."""
    if current is not None and not current.payload:
        return []
    found = [] if current is None else [KnownBirth(source.topic, current, False)]
    if since >= offset:
        return found
    end = 0 if current is None else bisect_left(source.births, current.offset, key=birth_offset)
    index_at_since = bisect_right(source.births, since, key=birth_offset) - 1
    first = max(index_at_since - EARLIER_BIRTHS, end - CANDIDATES_MAX, 0)
    for index in range(first, end):
        birth = source.births[index]
        if birth.payload:
            found.append(KnownBirth(source.topic, birth, False))
        elif index >= index_at_since:
            return []
    late = [birth for birth in source.late_births if birth.offset < offset and (birth.payload or birth.offset > since)]
    found += [KnownBirth(source.topic, birth, True) for birth in late[-CANDIDATES_MAX:]]
    found.sort(key=_arrival)
    return found


def is_hidden(session: Session | None, topic: str) -> bool:
    """Tell whether the ACL keeps the births of a message's source, and so the names in them, from the session."""
    return session is not None and session.permissions is not None and session.permissions.withholds(birth_topic(topic))


def _device_of(topic: str) -> str:
    levels = topic.split("/")
    return levels[4] if len(levels) > 4 else ""


def _drops(core: Core, session: Session) -> int:
    sids = {session.sid, *[backlog.sid for backlog in session.backlogs()]}  # each priority counts its own
    return sum([sum(core.counters.drops(sid).values()) for sid in sids])


def _arrival(known: KnownBirth) -> int:
    return known.birth.offset
