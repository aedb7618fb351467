"""Incoming messages: manual, ordered acknowledgements and QoS 2 deduplication."""

import logging
from collections import deque
from collections.abc import Callable
from typing import Final, Protocol, final

from gateway.mqtt import packets
from gateway.mqtt.decode import check_topic_name
from gateway.mqtt.encode import encode_ack
from gateway.mqtt.errors import PacketError
from gateway.mqtt.packets import V5, Properties, Publish
from gateway.mqtt.properties import decode_properties
from gateway.mqtt.reasons import RECEIVE_MAXIMUM_EXCEEDED, TOPIC_ALIAS_INVALID

_TOPICS_MAX: Final = 4096  # size of the decoded-topic cache
_EXCESS: Final = 10  # mosquitto 2.0 loses count of the Receive Maximum where answers come out of order
_OPEN: Final = 0
_ACKED: Final = 1
_LEFT: Final = 2

_log = logging.getLogger("forebay.client")


class AckWriter(Protocol):
    """The connection that acknowledgements are written to."""

    def put(self, data: bytes) -> None:
        """Queue data for writing, in order."""

    def put_puback(self, packet_id: int) -> None:
        """Queue a PUBACK (the fast path)."""


@final
class Delivery:
    """A received message. Call either ``ack`` or ``leave`` once, from any task of the event loop.

    ``packet_id`` is 0 at QoS 0. ``dup`` marks a redelivery.
    """

    __slots__ = (
        "_ack_queue",
        "_code",
        "_postponed",
        "_properties",
        "_publish",
        "_state",
        "dup",
        "packet_id",
        "qos",
        "retain",
        "topic",
    )

    def __init__(self, publish: Publish, topic: str, lane: _AckQueue | None) -> None:
        self.topic: str = topic
        self.qos: int = publish.qos
        self.retain: bool = publish.retain
        self.dup: bool = publish.dup
        self.packet_id: int = publish.packet_id
        self._publish = publish
        self._ack_queue = lane
        self._state = _OPEN
        self._code = 0
        self._postponed = False
        self._properties: Properties | None = None

    @property
    def payload(self) -> bytes:
        return self._publish.payload

    @property
    def expiry_s(self) -> int:
        """The remaining Message Expiry Interval on arrival, in seconds; -1 = no expiry."""
        return self._publish.expiry

    @property
    def subscription_identifiers(self) -> list[int]:
        """The identifiers of all matching subscriptions; empty on 3.1.1."""
        return self._publish.subscription_identifiers or []

    @property
    def properties(self) -> Properties:
        """All MQTT 5.0 properties, with user properties in order. Absent ones are -1 or None."""
        if self._properties is None:
            props = self._publish.props
            self._properties = decode_properties(props, 0, len(props), packets.PUBLISH)
            self._properties.message_expiry_interval = self._publish.expiry
            self._properties.subscription_identifiers = self.subscription_identifiers
        return self._properties

    @property
    def user_properties(self) -> list[tuple[str, str]]:
        """The user properties in the publisher's order, including duplicates; empty on 3.1.1."""
        return self.properties.user_properties if self._publish.props else []

    @property
    def settled(self) -> bool:
        """Whether ``ack`` or ``leave`` was called."""
        return self._state != _OPEN

    @property
    def lost(self) -> bool:
        """Whether the delivery's connection has ended. If so, the message cannot be acknowledged and the broker
        redelivers it.
        """
        return self._ack_queue is not None and self._ack_queue.wire is None

    def ack(self, code: int = 0) -> bool:
        """Acknowledge with PUBACK or PUBREC, in the order of receipt [MQTT-4.6.0-2] [MQTT-4.6.0-3].

        The packet is sent once all earlier deliveries of the same QoS are settled. A ``code`` of 0x80 or above rejects
        the message without causing redelivery; on 3.1.1 it raises ValueError. Returns False if nothing will be sent:
        the delivery is QoS 0, is already settled, or its connection has ended.
        """
        if self._state != _OPEN:
            return False
        lane = self._ack_queue
        if lane is None:
            self._state = _ACKED
            return False
        if code >= 0x80 and lane.version != V5:
            raise ValueError("MQTT 3.1.1 has no negative acknowledgement")
        self._code = code
        self._state = _ACKED
        if self._postponed:
            lane.waiting.appendleft(self)
        return lane.settle()

    def postpone(self) -> None:
        """Let later acknowledgements go first; call ``ack`` afterwards. This departs from the order that MQTT requires,
        so use it only with a broker that accepts any order, as Forebay does.
        """
        if self._state == _OPEN and self._ack_queue is not None and not self._postponed and not self.lost:
            self._postponed = True
            self._ack_queue.waiting.remove(self)
            self._ack_queue.settle()

    def leave(self) -> None:
        """Leave the message unacknowledged, without blocking later acknowledgements.

        It occupies a Receive Maximum slot until the next connection, where a persistent session redelivers it.
        """
        if self._state == _OPEN:
            self._state = _LEFT
            if self._ack_queue is not None:
                if self._postponed:
                    self._ack_queue.waiting.appendleft(self)
                self._ack_queue.settle()


@final
class _AckQueue:
    """One connection's pending PUBACKs or PUBRECs, in the order of receipt."""

    __slots__ = ("_incoming", "_kind", "version", "waiting", "wire")

    def __init__(self, kind: int, wire: AckWriter, version: int, incoming: Incoming) -> None:
        self.wire: AckWriter | None = wire
        self.version: int = version
        self.waiting: deque[Delivery] = deque()
        self._kind = kind
        self._incoming = incoming

    def settle(self) -> bool:
        """Send the acknowledgements that are ready. Returns False if the connection has ended."""
        wire = self.wire
        if wire is None:
            return False
        waiting = self.waiting
        while waiting and waiting[0]._state:
            done = waiting.popleft()
            if done._state == _LEFT:
                self._incoming.left += 1
            elif self._kind == packets.PUBACK:
                self._incoming.slots -= 1
                if done._code:
                    wire.put(encode_ack(packets.PUBACK, done.packet_id, done._code, self.version))
                else:
                    wire.put_puback(done.packet_id)
            else:
                wire.put(encode_ack(packets.PUBREC, done.packet_id, done._code, self.version))
                if done._code >= 0x80:  # the flow ends here [MQTT-4.3.3]
                    self._incoming.finish(done.packet_id)
        return True


@final
class Incoming:
    """The receiving half of a session, across reconnects.

    A peer that exceeds the announced ``receive_maximum`` tenfold is disconnected with 0x93. If ``deliver`` raises, the
    error is logged and the message is left unacknowledged.
    """

    def __init__(self, version: int, receive_maximum: int, deliver: Callable[[Delivery], object] | None) -> None:
        self.deliver = deliver
        self.slots: int = 0  # Receive Maximum slots in use on this connection
        self.left: int = 0  # slots held by deliveries left unacknowledged
        self.received: int = 0  # deliveries, since the beginning
        self._version = version
        self._slots_max = _EXCESS * receive_maximum if version == V5 else 0xFFFF
        self._topics: dict[bytes, str] = {}
        self._acks: _AckQueue | None = None
        self._recs: _AckQueue | None = None
        self._unreleased: dict[int, Delivery] = {}  # QoS 2, by packet id, until PUBREL

    @property
    def unsettled(self) -> int:
        """The number of deliveries on this connection that await ``ack`` or ``leave``, or are queued behind such a
        delivery.
        """
        return sum(len(lane.waiting) for lane in (self._acks, self._recs) if lane is not None)

    @property
    def unreleased(self) -> int:
        """The number of QoS 2 messages awaiting PUBREL."""
        return sum(message._state == _ACKED for message in self._unreleased.values())

    def connected(self, wire: AckWriter, session_present: bool) -> None:
        """Attach a new connection, discarding earlier state if the session is new."""
        self.disconnected()
        self._acks = _AckQueue(packets.PUBACK, wire, self._version, self)
        self._recs = _AckQueue(packets.PUBREC, wire, self._version, self)
        if not session_present:
            self._unreleased.clear()

    def disconnected(self) -> None:
        """Discard unsent acknowledgements; the broker will redeliver those messages."""
        for lane in (self._acks, self._recs):
            if lane is not None:
                lane.wire = None
        self._acks = self._recs = None
        self.slots = self.left = 0
        for packet_id in [packet_id for packet_id, message in self._unreleased.items() if message._state == _LEFT]:
            del self._unreleased[packet_id]

    def on_publish(self, publish: Publish) -> None:
        """Deliver a PUBLISH. Raises PacketError on a protocol violation."""
        if publish.alias:
            raise PacketError(TOPIC_ALIAS_INVALID, "topic alias not allowed")
        topic = self._topics.get(publish.topic)
        if topic is None:
            topic = self._named(publish.topic)
        lane: _AckQueue | None = None
        if publish.qos:
            lane = self._acks if publish.qos == 1 else self._recs
            if lane is None:
                return
            if publish.qos == 2 and publish.packet_id in self._unreleased and self._is_duplicate(publish, lane):
                return
            self.slots += 1
            if self.slots > self._slots_max:
                raise PacketError(RECEIVE_MAXIMUM_EXCEEDED, f"more than {self._slots_max} messages in flight")
        delivery = Delivery(publish, topic, lane)
        if lane is not None:
            lane.waiting.append(delivery)
            if publish.qos == 2:
                self._unreleased[publish.packet_id] = delivery
        if publish.cut:
            _log.warning("dropped a message to %s: %d bytes exceeds the size limit", topic, publish.body)
            delivery.ack()
            return
        self.received += 1
        try:
            if self.deliver is not None:
                self.deliver(delivery)
        except Exception:
            _log.exception("the delivery callback failed for a message to %s", topic)
            delivery.leave()

    def _named(self, raw: bytes) -> str:
        if len(self._topics) >= _TOPICS_MAX:
            self._topics.clear()
        topic = self._topics[raw] = check_topic_name(raw)
        return topic

    def _is_duplicate(self, publish: Publish, lane: _AckQueue) -> bool:
        """Detect a duplicate by packet id [MQTT-4.3.3], and arrange to acknowledge it again."""
        known = self._unreleased[publish.packet_id]
        if known._publish.topic != publish.topic or known.payload != publish.payload:
            return False  # a broker that lost its session and says otherwise
        if known._ack_queue is lane and (known in lane.waiting or known._state == _LEFT):
            return True
        if known._ack_queue is not lane:
            self.slots += 1
        known._ack_queue = lane
        lane.waiting.append(known)
        lane.settle()
        return True

    def on_pubrel(self, packet_id: int, wire: AckWriter) -> None:
        """Send PUBCOMP, even for an unknown packet id: an earlier PUBCOMP may have been lost."""
        wire.put(encode_ack(packets.PUBCOMP, packet_id, 0, self._version))
        self.finish(packet_id)

    def finish(self, packet_id: int) -> None:
        """Release a QoS 2 packet id."""
        self._unreleased.pop(packet_id, None)
        self.slots = max(0, self.slots - 1)
