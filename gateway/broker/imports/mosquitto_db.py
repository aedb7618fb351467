"""Parse mosquitto.db, formats 2 to 6: mosquitto 1.5 writes 3 or 4, 1.6 writes 5 or 6, and 2.0 and 2.1 write 6.

The file is a header and a list of chunks. Lengths are big-endian, while message ids and times have the byte order of
the machine that wrote them. From format 5 on, each chunk begins with a C struct, whose padding depends on that machine.
"""

import dataclasses
import struct
from typing import Any, Final, Literal, NamedTuple, final

from gateway.broker.imports.table import ImportFileError
from gateway.common.base.topics import check_filter, split_share
from gateway.mqtt.decode import check_topic_name
from gateway.mqtt.errors import PacketError
from gateway.mqtt.fields import Reader
from gateway.mqtt.packets import PUBLISH, Filter
from gateway.mqtt.properties import scan_message

MAGIC: Final = b"\x00\xb5\x00mosquitto db"
VERSIONS: Final = range(2, 7)
_CONFIG, _MESSAGE, _DELIVERY, _RETAINED, _SUBSCRIPTION, _CLIENT = range(1, 7)
_OUTGOING: Final = 1  # the direction of a delivery from the broker to the client
_MAYBE_SENT: Final = (4, 5)  # QoS 2 states: about to publish (again), and waiting for PUBREC
_RELEASED: Final = (6, 9)  # about to resend PUBREL, and waiting for PUBCOMP
_STATE_MAX: Final = 11
_TIME_MAX: Final = 1 << 40  # seconds; a later time has overflowed
_IDENTIFIER_MAX: Final = 268_435_455  # of a subscription
_NO_LOCAL: Final = 4  # bits of a subscription's options
_RETAIN_AS_PUBLISHED: Final = 8
_SEND_NO_RETAINED: Final = 2  # a value of Retain Handling
_MESSAGE_BYTES, _RECORD_BYTES = 450, 150  # in memory beside the file: for a message, and for any other record


class MosquittoMessage(NamedTuple):
    """A message. ``expires`` is in UTC seconds, 0 = never."""

    topic: bytes
    payload: memoryview
    qos: int
    retain: bool
    props: bytes
    expires: int


class QueuedDelivery(NamedTuple):
    """A delivery. ``packet_id`` is set for QoS 2 that the client may already have received."""

    message: int
    qos: int
    retain: bool
    identifiers: list[int] | None
    packet_id: int


@final
@dataclasses.dataclass(slots=True)
class Session:
    """A stored session.

    ``user`` is None in formats that do not record it. Zero means that a number was not recorded.
    """

    user: str | None = None
    port: int = 0
    expiry_s: int = 0
    expires: int = 0  # UTC seconds
    last_packet_id: int = 0
    subscriptions: list[tuple[Filter, int]] = dataclasses.field(default_factory=list)  # with their identifiers
    queue: list[QueuedDelivery] = dataclasses.field(default_factory=list)
    released: list[int] = dataclasses.field(default_factory=list)  # packet ids that wait for PUBCOMP
    received: dict[int, int] = dataclasses.field(default_factory=dict)  # by packet id: messages that wait for PUBREL


@final
@dataclasses.dataclass(slots=True)
class Database:
    """A parsed mosquitto.db. ``is_final``: mosquitto wrote it at shutdown. Messages are referenced by id, and every
    referenced one exists.
    """

    is_final: bool = False
    messages: dict[int, MosquittoMessage] = dataclasses.field(default_factory=dict)
    sessions: dict[str, Session] = dataclasses.field(default_factory=dict)
    retained: list[int] = dataclasses.field(default_factory=list)
    missing: int = 0  # references to messages that are not in the file; mosquitto skips them too

    def summary(self) -> str:
        queued = sum(len(session.queue) for session in self.sessions.values())
        return f"{len(self.sessions)} sessions, {queued} queued messages and {len(self.retained)} retained messages"


def require_memory(needed: int, spare: int) -> None:
    """Raise ImportFileError instead of letting the kernel end the process."""
    if needed > spare:
        raise ImportFileError(
            f"it needs at least {-(-needed >> 20)} MiB of memory, but only {spare >> 20} MiB are free: "
            "give the gateway more, or let the clients collect their queues from mosquitto first"
        )


def _memory_needed(data: bytes, version: int) -> int:
    header, at, needed = struct.Struct(">II" if version >= 5 else ">HI"), len(MAGIC) + 8, len(data)
    while at + header.size <= len(data):
        kind, length = header.unpack_from(data, at)
        if not _CONFIG <= kind <= _CLIENT:  # the parser reports it
            break
        needed += _MESSAGE_BYTES if kind == _MESSAGE else _RECORD_BYTES
        at += header.size + length
    return needed


def parse(data: bytes, spare: int | None = None) -> Database:
    """Parse mosquitto.db; as in mosquitto, an empty file is an empty database. Raises ImportFileError, also if the file
    and the result would need more than ``spare`` bytes.
    """
    if not data:
        return Database(is_final=True)
    if data.startswith(b"SQLite format 3"):
        raise ImportFileError("this is the SQLite database of a persistence plugin; only mosquitto.db can be imported")
    if not data.startswith(MAGIC) or len(data) < len(MAGIC) + 8:
        raise ImportFileError("not a mosquitto database, or its header is damaged")
    at = len(MAGIC) + 8  # after an unused checksum and the version
    version = int.from_bytes(data[at - 4 : at])
    if version not in VERSIONS:
        raise ImportFileError(f"database format {version}: expected {VERSIONS[0]} to {VERSIONS[-1]}")
    if spare is not None:
        require_memory(_memory_needed(data, version), spare)
    parser, whole = _Parser(version), _Fields(memoryview(data)[at:])
    try:
        while True:
            kind, length = whole.unpack(">II" if version >= 5 else ">HI")
            parser.chunk(kind, _Fields(whole.take(length)))
            at = len(data) - len(whole.rest)
            if not whole.rest:
                return parser.database
    except (ValueError, PacketError) as error:
        cause = error.text if isinstance(error, PacketError) else error
        raise ImportFileError(f"damaged at byte {at}: {cause}") from None


@final
class _Fields:
    """Takes fields from the front of a chunk. Methods raise ValueError."""

    def __init__(self, data: memoryview) -> None:
        self.rest = data

    def take(self, count: int) -> memoryview:
        if not 0 <= count <= len(self.rest):
            raise ValueError("a record is truncated")
        taken, self.rest = self.rest[:count], self.rest[count:]
        return taken

    def unpack(self, layout: str) -> tuple[Any, ...]:
        return struct.unpack(layout, self.take(struct.calcsize(layout)))

    def binary(self, count: int | None = None) -> bytes:
        """Read ``count`` bytes, or length-prefixed bytes without ``count``."""
        return bytes(self.take(self.unpack(">H")[0] if count is None else count))

    def text(self, count: int | None = None) -> str:
        text = self.binary(count).decode(errors="surrogateescape")
        _require("\0" not in text and text.encode(errors="ignore").decode() == text, "a name is not valid UTF-8")
        return text

    def skip_padding(self, following: int) -> None:
        """Skip the end of a struct, after which the chunk has ``following`` more bytes."""
        _require(len(self.take(len(self.rest) - following)) < 8, "a record has the wrong length")

    def properties(self) -> tuple[bytes, list[int] | None]:
        """Take the rest as MQTT properties; return the forwardable ones and the subscription identifiers."""
        data = self.binary(len(self.rest))
        if not data:
            return b"", None
        reader = Reader(data, 0, len(data))
        _require(reader.varint() + reader.pos == len(data), "properties have the wrong length")
        props, _, _, identifiers = scan_message(data, reader.pos, len(data), PUBLISH, False)
        return props, identifiers


@final
class _Parser:
    """Parses the chunks of mosquitto.db. Methods raise ValueError and PacketError."""

    def __init__(self, version: int) -> None:
        self.database = Database()
        self._version = version
        self._order: Literal["little", "big"] = "little"

    def chunk(self, kind: int, fields: _Fields) -> None:
        readers = {
            _CONFIG: self._config,
            _MESSAGE: self._message,
            _DELIVERY: self._delivery,
            _RETAINED: self._retained,
            _SUBSCRIPTION: self._subscription,
            _CLIENT: self._client,
        }
        _require(kind in readers, f"unknown record type {kind}")
        readers[kind](fields)
        _require(not fields.rest, "a record has the wrong length")

    def _config(self, fields: _Fields) -> None:
        if self._version >= 5:
            last, is_final, id_bytes = fields.unpack("8sBB")
            fields.skip_padding(0)
        else:
            is_final, id_bytes, last = fields.unpack("BB8s")
        _require(id_bytes == 8, "message ids do not have 8 bytes")
        # The last message id is a small number, which shows the byte order of the machine.
        self._order = "big" if int.from_bytes(last, "big") < int.from_bytes(last, "little") else "little"
        self.database.is_final = bool(is_final)

    def _native(self, fields: _Fields) -> int:
        """Read eight bytes in the byte order of the machine that wrote them."""
        return int.from_bytes(fields.take(8), self._order)

    def _time(self, fields: _Fields) -> int:
        """Convert a stored time. A 32-bit mosquitto stores "never" as an overflowed time."""
        seconds = self._native(fields)
        return seconds if seconds < _TIME_MAX else 0

    def _session(self, client_id: str) -> Session:
        _require(client_id != "", "a client id is empty")
        return self.database.sessions.setdefault(client_id, Session())

    def _is_stored(self, message: int) -> bool:
        """Tell whether the file has a message of this id, and count the reference if not."""
        if message in self.database.messages:
            return True
        self.database.missing += 1
        return False

    def _message(self, fields: _Fields) -> None:
        number, expires, props = self._native(fields), 0, b""
        if self._version >= 5:
            expires = self._time(fields)
            size, _, source, user, topic_size, _, qos, retain = fields.unpack(">IHHHHHBB")
            fields.take(source + user)
            topic, payload = fields.binary(topic_size), fields.take(size)
            props, _ = fields.properties()
        else:
            fields.binary()  # the publisher's client id
            if self._version == 4:
                fields.binary()  # its user name
                fields.take(2)  # its port
            fields.take(4)  # two packet ids
            topic = fields.binary()
            qos, retain, size = fields.unpack(">BBI")
            payload = fields.take(size)
        _require(qos <= 2 and retain <= 1, "a message has invalid flags")
        _require(number not in self.database.messages, "two messages have the same id")
        if topic:  # none for a QoS 2 message that the ACL denied
            check_topic_name(topic)
            self.database.messages[number] = MosquittoMessage(topic, payload, qos, bool(retain), props, expires)

    def _delivery(self, fields: _Fields) -> None:
        identifiers = None
        if self._version >= 5:
            message = self._native(fields)
            packet_id, id_size, qos, state, flags, direction = fields.unpack(">HHBBBB")
            session, retain = self._session(fields.text(id_size)), flags >> 4
            _, identifiers = fields.properties()
        else:
            session, message = self._session(fields.text()), self._native(fields)
            packet_id, qos, retain, direction, state, _ = fields.unpack(">HBBBBB")
        _require(qos <= 2 and direction <= _OUTGOING and state <= _STATE_MAX, "a queued message has invalid flags")
        _require(qos < 2 or packet_id != 0, "a QoS 2 message has no packet id")
        if direction == _OUTGOING and qos == 2 and state in _RELEASED:
            session.released.append(packet_id)
        elif not self._is_stored(message):
            return
        elif direction == _OUTGOING:
            sent = packet_id if qos == 2 and state in _MAYBE_SENT else 0
            session.queue.append(QueuedDelivery(message, qos, bool(retain), identifiers, sent))
        elif qos == 2:
            session.received[packet_id] = message

    def _retained(self, fields: _Fields) -> None:
        message = self._native(fields)
        if self._is_stored(message):
            self.database.retained.append(message)

    def _subscription(self, fields: _Fields) -> None:
        identifier = options = 0
        if self._version >= 5:
            identifier, id_size, filter_size, qos, options = fields.unpack(">IHHBB")
            fields.skip_padding(id_size + filter_size)
            client_id, filter = fields.text(id_size), fields.text(filter_size)
        else:
            client_id, filter, (qos,) = fields.text(), fields.text(), fields.unpack("B")
        share, plain = split_share(filter)
        _require(qos <= 2 and identifier <= _IDENTIFIER_MAX and check_filter(plain, 0), "a subscription is invalid")
        no_local = bool(options & _NO_LOCAL) and not share
        wanted = Filter(filter, qos, no_local, bool(options & _RETAIN_AS_PUBLISHED), _SEND_NO_RETAINED)
        self._session(client_id).subscriptions.append((wanted, identifier))

    def _client(self, fields: _Fields) -> None:
        if self._version < 5:
            session = self._session(fields.text())
            (session.last_packet_id,) = fields.unpack(">H")
            _require(len(fields.take(len(fields.rest))) in (0, 4, 8), "a record has the wrong length")  # a time_t
            return
        expires = self._time(fields)
        expiry_s, last_packet_id, id_size = fields.unpack(">IHH")
        port, user_size = fields.unpack(">HH") if self._version == 6 else (0, 0)
        fields.skip_padding(id_size + user_size)
        session, user = self._session(fields.text(id_size)), fields.text(user_size)
        session.user, session.port = user if self._version == 6 else None, port
        session.expiry_s, session.expires, session.last_packet_id = expiry_s, expires, last_packet_id


def _require(condition: bool, otherwise: str) -> None:
    if not condition:
        raise ValueError(otherwise)
