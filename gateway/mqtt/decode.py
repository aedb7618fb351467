"""Decode received bytes into packets: framing, limits and PUBLISH. Other packet bodies are decoded in ``bodies``."""

from typing import Final, final

from mypy_extensions import i64

from gateway.mqtt import bodies, packets
from gateway.mqtt.errors import MalformedPacket, PacketError, ProtocolError
from gateway.mqtt.fields import Reader
from gateway.mqtt.fields import check_topic_name as check_topic_name
from gateway.mqtt.packets import V5, V31, Packet, Publish
from gateway.mqtt.properties import scan_message
from gateway.mqtt.reasons import PACKET_TOO_LARGE
from gateway.mqtt.wrong_protocol import MQTT, protocol_of

__all__ = ["Decoder"]

# bit set of the packet types that only servers send
_FROM_SERVER: Final = 1 << packets.CONNACK | 1 << packets.SUBACK | 1 << packets.UNSUBACK | 1 << packets.PINGRESP
# the types whose fixed header flags are 0010 [MQTT-2.1.3-1]
_FLAGS_2: Final = 1 << packets.PUBREL | 1 << packets.SUBSCRIBE | 1 << packets.UNSUBSCRIBE

REMEMBERED_PROPS_MAX: Final = 64


@final
class Decoder:
    """An incremental packet decoder. After an error it discards all input.

    ``max_packet_bytes`` includes the fixed header; 0 = no limit. ``version`` 0 selects the server side: the first
    packet must be CONNECT [MQTT-3.1.0-1], which sets the version, and server-only packets are protocol errors. A client
    passes the version that it sent.

    With ``passes_over``, an oversized PUBLISH is returned without its payload (``Publish.cut``) instead of raising.
    This is for peers that cannot learn the limit and would retransmit forever.
    """

    def __init__(self, max_packet_bytes: int, version: int = 0) -> None:
        self.version: int = version  # still 0 when a CONNECT failed before its protocol level was known
        self._server: bool = version == 0
        self._max: i64 = max_packet_bytes
        self._dead: bool = False
        self._data: bytes = b""
        self._pos: i64 = 0
        self._size: i64 = 0  # of _data
        self._later = bytearray()  # received after _data
        self._more: i64 = 0  # its size; len() of a bytearray is slow when compiled
        self.passes_over: bool = False
        self.oversized_topic: bytes = b""  # of a PUBLISH that was refused for its size, if its topic had arrived
        self.any_failure_code: bool = False  # in CONNACK, acknowledgements and DISCONNECT, beyond those of the standard
        self._plain_props: bytes = b""  # the last properties that were valid and all forwardable; peers repeat them
        self._skip: i64 = 0  # remaining bytes of a skipped payload
        self._need: i64 = 0  # bytes that the packet at _pos takes in all, 0 = not known

    @property
    def buffered(self) -> int:
        """Bytes received and not yet decoded."""
        return self._size - self._pos + self._more

    def undecoded(self) -> bytes:
        """Return those bytes. They begin with a packet, unless a payload is being passed over."""
        return b"".join([self._data[self._pos :], self._later])

    def next_type(self) -> int:
        """Return the type of the next packet, or 0 if none has begun."""
        if self._pos < self._size:
            return self._data[self._pos] >> 4
        return self._later[0] >> 4 if self._more else 0

    def feed(self, data: bytes) -> None:
        if self._dead:
            return
        if self._skip > 0:
            skip = min(self._skip, len(data))
            self._skip -= skip
            data = data[skip:]
        if self._pos == self._size and not self._more:
            self._data = data
            self._pos = 0
            self._size = len(data)
        else:
            self._later += data
            self._more += len(data)

    def next(self) -> Packet | None:
        """The next packet, None when it is not complete yet; raises PacketError."""
        if self._dead:
            return None
        try:
            packet = self._next()
            if packet is None and self._more and self.buffered >= self._need:
                self._join()
                packet = self._next()
        except PacketError:
            self._dead = True
            self._release()
            self._later = bytearray()
            self._more = 0
            raise
        return packet

    def _join(self) -> None:
        self._data = b"".join([self._data[self._pos :], self._later])
        self._later = bytearray()
        self._more = 0
        self._pos = 0
        self._size = len(self._data)

    def _release(self) -> None:
        self._data = b""
        self._pos = 0
        self._size = 0

    def _next(self) -> Packet | None:
        data = self._data
        start = self._pos
        size = self._size
        if start == size:
            if size:
                self._release()
            return None
        first: i64 = data[start]
        if first >> 4 != packets.PUBLISH or self.version == 0:
            self._check_first(first)
        at = start + 1
        left: i64 = 0
        shift: i64 = 0
        byte: i64 = 0x80
        while at < size:
            byte = data[at]
            at += 1
            left |= (byte & 0x7F) << shift
            if byte < 0x80:
                break
            shift += 7
            if shift > 21:
                raise MalformedPacket("remaining length has more than four bytes")
        if byte >= 0x80:
            self._wait(0)
            return None
        if byte == 0 and shift > 0 and self.version == V5:
            raise MalformedPacket("remaining length is not in its shortest form")  # [MQTT-1.5.5-1]
        end = at + left
        if end - start > self._max > 0:
            if first >> 4 == packets.PUBLISH:
                if self.passes_over:
                    return self._pass_over(first, start, at, end)
                self.oversized_topic = self._topic_at(at)
            raise PacketError(PACKET_TOO_LARGE, f"packet of {end - start} bytes, the limit is {self._max}")
        if end > size:
            self._wait(end - start)
            return None
        self._pos = end
        self._need = 0
        if first >> 4 == packets.PUBLISH:
            return self._publish(first, start, at, end)
        return self._body(first, Reader(data, at, end))

    def _topic_at(self, at: i64) -> bytes:
        """Return the unchecked topic of a PUBLISH, or b"" if it has not arrived whole."""
        length = int.from_bytes(self._data[at : at + 2], "big")
        topic = self._data[at + 2 : at + 2 + length]
        return topic if len(topic) == length else b""

    def _wait(self, need: i64) -> None:
        """Buffer an incomplete packet and release the bytes before it."""
        self._need = need
        if self._pos > 0 and not self._more:
            self._data = self._data[self._pos :]
            self._size -= self._pos
            self._pos = 0

    def _check_first(self, first: i64) -> None:
        """Reject an invalid first byte without waiting for the rest of the packet."""
        packet_type = first >> 4
        if self.version == 0:
            protocol = protocol_of(self._data)
            wrong = f"the client uses {protocol}, but this port expects MQTT" if protocol not in ("", MQTT) else ""
            if packet_type != packets.CONNECT:
                raise ProtocolError(wrong or "first packet is not CONNECT")  # [MQTT-3.1.0-1]
            if wrong:  # a TLS record starts like a CONNECT with invalid flags
                raise MalformedPacket(f"{wrong} without TLS")
        elif self._server:
            if packet_type == packets.CONNECT:
                raise ProtocolError("second CONNECT")  # [MQTT-3.1.0-2]
            if _FROM_SERVER >> packet_type & 1:
                raise ProtocolError(f"packet type {packet_type} may only be sent by a server")
        if packet_type == 0 or (packet_type == packets.AUTH and self.version != V5):
            raise MalformedPacket(f"packet type {packet_type} is reserved")
        flags = first & 0x0F
        expected: i64 = 2 if _FLAGS_2 >> packet_type & 1 else 0
        if self.version == V31 and expected == 2:
            flags &= 0x07  # 3.1 sends these again with DUP
        if flags != expected:
            raise MalformedPacket(f"fixed header flags {flags} of packet type {packet_type}")  # [MQTT-2.1.3-1]

    def _pass_over(self, first: i64, start: i64, at: i64, end: i64) -> Publish | None:
        """Decode an oversized 3.1.1 PUBLISH without its payload, once topic and packet id have arrived."""
        data = self._data
        size = self._size
        head = at + 2
        if head <= size:
            high: i64 = data[at]
            low: i64 = data[at + 1]
            head += (high << 8 | low) + (2 if first >> 1 & 3 else 0)
        if head > size:
            self._wait(head - start)
            return None
        rest = end - size
        if rest <= 0:
            self._pos = end
        else:
            self._pos = size
            known = min(rest, self._more)
            del self._later[:known]
            self._more -= known
            self._skip = rest - known
        self._need = 0
        p = self._publish(first, start, at, head)
        p.body = end - start
        return p

    def _publish(self, first: i64, start: i64, at: i64, end: i64) -> Publish:
        data = self._data
        qos = first >> 1 & 3
        if qos == 3:
            raise MalformedPacket("both QoS bits are set")  # [MQTT-3.3.1-4]
        if qos == 0 and first & 8 != 0:
            raise MalformedPacket("DUP at QoS 0")  # [MQTT-3.3.1-2]
        topic_at = at + 2
        if topic_at > end:
            raise MalformedPacket("PUBLISH ends inside its topic")
        high: i64 = data[at]
        low: i64 = data[at + 1]
        at = topic_at + (high << 8 | low)
        id_at = at
        packet_id: i64 = 0
        if qos > 0:
            at += 2
        if at > end:
            raise MalformedPacket("PUBLISH ends inside its topic or packet identifier")
        topic = data[topic_at:id_at]
        if qos > 0:
            high = data[id_at]
            low = data[id_at + 1]
            packet_id = high << 8 | low
            if packet_id == 0:
                raise MalformedPacket("packet identifier is 0")  # [MQTT-2.2.1-3]
        if self.version == V5:
            if at < end and data[at] == 0:
                at += 1
            else:
                return self._publish_with_properties(first, start, topic, id_at, packet_id, at, end)
        if id_at == topic_at:
            raise ProtocolError("PUBLISH without a topic")
        return Publish(
            data[start:end], topic, at - start, id_at - start, packet_id, qos, first & 1 != 0, first & 8 != 0
        )

    def _publish_with_properties(
        self, first: i64, start: i64, topic: bytes, id_at: i64, packet_id: i64, at: i64, end: i64
    ) -> Publish:
        data = self._data
        reader = Reader(data, at, end)
        body = reader.varint() + reader.pos
        if body > end:
            raise MalformedPacket("PUBLISH ends inside its properties")
        expiry, alias = -1, 0
        identifiers: list[int] | None = None
        if data[reader.pos : body] == self._plain_props:
            props = self._plain_props
        else:
            props, expiry, alias, identifiers = scan_message(data, reader.pos, body, packets.PUBLISH, self._server)
            if len(props) == body - reader.pos <= REMEMBERED_PROPS_MAX:
                self._plain_props = props
        if alias == 0 and not topic:
            raise ProtocolError("PUBLISH with neither a topic nor an alias")
        if self._server and identifiers is not None:
            raise ProtocolError("subscription identifier from a client")  # [MQTT-3.3.4-6]
        return Publish(
            data[start:end],
            topic,
            body - start,
            id_at - start,
            packet_id,
            first >> 1 & 3,
            first & 1 != 0,
            first & 8 != 0,
            props,
            expiry,
            alias,
            identifiers,
        )

    def _body(self, first: i64, reader: Reader) -> Packet:
        packet_type: int = first >> 4
        version = self.version
        if packets.PUBACK <= packet_type <= packets.PUBCOMP:
            return bodies.read_ack(reader, packet_type, version, not self.any_failure_code)
        if packet_type == packets.PINGREQ:
            reader.finish()
            return packets.Pingreq()
        if packet_type == packets.PINGRESP:
            reader.finish()
            return packets.Pingresp()
        if packet_type == packets.SUBSCRIBE:
            return bodies.read_subscribe(reader, version)
        if packet_type == packets.UNSUBSCRIBE:
            return bodies.read_unsubscribe(reader, version)
        if packet_type == packets.CONNECT:
            return self._connect(reader)
        if packet_type == packets.DISCONNECT:
            return bodies.read_disconnect(reader, version, not self.any_failure_code)
        if packet_type == packets.AUTH:
            return bodies.read_auth(reader)
        if packet_type == packets.CONNACK:
            return bodies.read_connack(reader, version, not self.any_failure_code)
        if packet_type == packets.SUBACK:
            return bodies.read_suback(reader, version)
        return bodies.read_unsuback(reader, version)

    def _connect(self, reader: Reader) -> packets.Connect:
        level = bodies.read_version(reader)
        self.version = level & ~packets.BRIDGE_BIT
        connect = bodies.read_connect(reader, self.version)
        connect.bridge = level != self.version
        return connect
