"""Classify the Sparkplug messages that another gateway forwards. conversion/decisions.py is the sending side.

Two questions are kept apart:
- What does the message mean? The sender has decided that. If the birth in force here would name it differently, it is
  queued with its own definitions.
- Is it the node's present state? ``ingest.classify`` follows the node as usual, except for history: a resent copy, a
  foreign message, and a backlog of a node that is connected by another way. History changes nothing about the node.

A sender without decisions tells only whether a message is late or foreign, and when it arrived. So does an untrusted
sender, whose claims can only turn its own messages into history, and date a backlog that has no timestamps.
"""

from typing import Final, final

from mypy_extensions import i64

from gateway.broker.core.log.arrival import claimed_time
from gateway.broker.core.model.broker_state import Core
from gateway.broker.core.model.message import Message
from gateway.broker.core.model.session import Connection
from gateway.broker.core.model.sparkplug_nodes import DBIRTH, DDATA, NBIRTH, NDATA, NDEATH, NodeTopic, birth_topic
from gateway.broker.core.model.unnamed import Unnamed
from gateway.broker.core.sparkplug.ingest import REPEATED, classify
from gateway.broker.core.sparkplug.order import (
    JITTER_MS,
    LATE,
    LIVE,
    await_birth,
    classify_late,
    on_backlog,
    on_old_birth,
)
from gateway.broker.core.sparkplug.publishers import client_id_of
from gateway.common.base.carried_decisions import (
    Classification,
    birth_in,
    classification_in,
    definitions_in,
    encode_original,
    encode_ties,
    original_in,
    ties_in,
    with_definitions,
)
from gateway.common.base.ingest_properties import CURRENT, EARLIER, FOREIGN, FOREIGN_PROPERTY, UNKNOWN
from gateway.mqtt.packets import Publish
from gateway.mqtt.user_properties import find_value

_LATE_KEY: Final = b"forebay-late"


def forwarded_of(
    core: Core, connection: Connection, source: NodeTopic, packet: Publish, message: Message
) -> Forwarded | None:
    """Return None unless another gateway has classified the message."""
    record = connection.client_record
    if not connection.stamping.trusted and (record is None or not record.is_gateway):
        return None
    decided = classification_in(packet.props) if connection.stamping.takes_decisions else None
    if decided is not None:
        return Forwarded(core, connection, source, message, decided, packet.props)
    start, end = find_value(packet.props, _LATE_KEY)
    if end == 0:
        return None
    origin = FOREIGN if FOREIGN_PROPERTY in packet.props else UNKNOWN
    decided = Classification(packet.props[start:end] == b"1", origin, claimed_time(packet.props), 0)
    return Forwarded(core, connection, source, message, decided, b"")


@final
class Forwarded:
    """One message. Call ``classify`` in place of ``ingest.classify``, and then ``complete`` on the copy to be queued.

    ``carried`` has the sender's properties, and is empty if it has not decided the names.
    """

    def __init__(
        self,
        core: Core,
        connection: Connection,
        source: NodeTopic,
        message: Message,
        decided: Classification,
        carried: bytes,
    ) -> None:
        self._core = core
        self._connection = connection
        self._sender = client_id_of(connection)
        self._source = source
        self._message = message
        self._decided = decided
        self._carried = carried
        self._original = original_in(message.props)
        self._definitions = definitions_in(carried)
        self._is_data: bool = source.kind == NDATA or source.kind == DDATA
        self._is_undated: bool = False

    def classify(self, dup: bool, now: i64) -> i64:
        self._remember_birth()
        original = self._original
        is_resent = original is not None and original.is_resent
        is_late_event = len(self._carried) > 0 and self._decided.late and not self._is_data  # a birth or a death
        if is_resent or self._decided.origin == FOREIGN or self._is_displaced(now):
            classification = self._as_history()
        elif is_late_event:
            classification = self._as_late_event(now)
        else:
            classification = self._as_present(dup, now)
        node = self._source.node
        has_left = not node.born or node.clients.current != self._sender
        if self._source.kind == NDEATH and not self._decided.late and has_left:
            node.clients.forget(self._sender)
        self._is_undated = self._core.nodes.scan.timestamp <= 0
        return classification

    def complete(self, copy: Message) -> None:
        original = self._original
        definitions = self._definitions
        props = b"" if original is None else encode_original(original) + encode_ties(ties_in(self._message.props))
        if definitions is not None:
            props = with_definitions(props, definitions)
        copy.add_property(props)
        if self._is_undated and self._decided.received > 0 and self._may_date(copy):
            copy.ingested_utc = self._decided.received

    def _may_date(self, copy: Message) -> bool:
        """An untrusted sender can only move a time back, as it could with a timestamp in the payload."""
        stamping = self._connection.stamping
        return stamping.trusted or (stamping.waited_ms > 0 and self._decided.received < copy.ingested_utc)

    def _remember_birth(self) -> None:
        """Keep the birth that is in force at the sender, whether or not it comes into force here."""
        is_live_birth = self._source.kind <= DBIRTH and not self._decided.late
        payload = self._message.payload if is_live_birth else birth_in(self._carried)
        if payload is not None:
            self._core.forwarded_births.follow(Unnamed(birth_topic(self._source.topic), payload), self._sender)

    def _is_displaced(self, now: i64) -> bool:
        """Tell whether another client has the node. Only a birth that follows its last message takes it over."""
        node = self._source.node
        if not node.born or node.connection is None or node.clients.current == self._sender:
            return False
        arrived: int = self._message.arrived_utc
        if not self._connection.stamping.trusted:
            arrived = min(arrived, self._decided.received)
        is_recent = node.last_heard_utc <= arrived <= self._core.utc_at(now) + JITTER_MS
        if is_recent and self._is_data and not self._decided.late and self._sender in node.clients.former:
            node.clients.rival = self._sender  # both are sending, so two machines have this id
        return not (is_recent and self._source.kind == NBIRTH)

    def _as_history(self) -> i64:
        self._count_late()
        origin: i64 = FOREIGN
        if self._is_data and self._decided.origin != FOREIGN and self._current_birth_agrees():
            origin = CURRENT
        return classify_late(self._core, self._source.node, origin, 0)

    def _as_late_event(self, now: i64) -> i64:
        """Let a birth or death in the node's own backlog continue that backlog, which a replay follows."""
        if self._decided.origin != EARLIER:
            return self._as_history()
        self._count_late()
        scan = self._core.nodes.scan
        if self._source.kind == NBIRTH:
            return on_old_birth(self._core, self._source, scan.seq, scan.timestamp, may_be_current=False, now=now)
        return on_backlog(self._core, self._source, now)

    def _count_late(self) -> None:
        self._source.count(self._message.qos)
        self._source.late += 1
        self._core.nodes.scan.read(self._message.payload, False)

    def _as_present(self, dup: bool, now: i64) -> i64:
        core, source, message = self._core, self._source, self._message
        original = self._original
        first_offset = 0 if original is None else original.offset
        classification = classify(
            core, self._connection, source, message.payload, message.qos, dup, now, first_offset=first_offset
        )
        if classification == REPEATED and self._connection.stamping.shares_source:
            return self._as_history()  # alike lines can send the same bytes
        if classification == REPEATED or not self._is_data or not self._carried:
            return classification
        is_backlog_here = classification == LATE and core.nodes.origin != UNKNOWN
        if self._current_birth_agrees():
            if is_backlog_here or (classification == LIVE and self._decided.late):
                return classify_late(core, source.node, CURRENT, 0)
            return classification
        if is_backlog_here and core.nodes.origin != CURRENT:
            return LATE
        if not self._decided.late:  # a birth was lost on the way
            await_birth(core, self._connection, source, now)
        return classify_late(core, source.node, FOREIGN, 0)

    def _current_birth_agrees(self) -> bool:
        """Tell whether the birth in force here names the data as the sender does. If not, it gets its definitions."""
        core, source = self._core, self._source
        birth_source = source.node.birth_sources.get(source.device)
        current = None if birth_source is None else birth_source.birth_at(core.log.next_offset)
        if current is not None and current.digest() == self._decided.birth_digest:
            return True
        if self._definitions is None:
            self._definitions = self._by_birth_of_sender()
        if current is None:
            return not self._definitions and not self._decided.late
        here = Unnamed(source.topic, self._message.payload, source.node)
        here.offset = core.log.next_offset
        core.converter.add_births(here)
        if not self._definitions or self._excerpt(here) != self._definitions:
            return False
        self._definitions = None
        return True

    def _by_birth_of_sender(self) -> bytes:
        """Return the definitions of data that only identifies its birth; none if that birth has not come."""
        decided = self._decided
        message = self._core.forwarded_births.follow(Unnamed(self._source.topic, self._message.payload), self._sender)
        if self._carried:
            is_known = any(known.birth.digest() == decided.birth_digest for known in message.births)
        else:
            is_known = not decided.late
        return self._excerpt(message) if is_known else b""

    def _excerpt(self, message: Unnamed) -> bytes:
        return self._core.converter.definitions_for(message)
