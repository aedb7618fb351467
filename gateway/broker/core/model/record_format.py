"""Serialization of the log, session states, retained and delayed messages and wills; opaque to the store.

A segment's ``targets`` hold the message counts per queue and are read at every start. Its ``records`` hold the target
sets again, and the messages. Integers are MQTT variable byte integers, or fixed-width big endian.

These bytes are on users' disks. Every released form must stay readable, and a change must survive a rollback.
A change to a message's layout must be made in ``pack_message``, ``read_message`` and
``skip_message`` alike. Readers raise Corrupt for invalid data, which callers count as damage.
"""

from typing import Final, final

from mypy_extensions import i64, mypyc_attr

from gateway.broker.core.model.message import NO_TIME, PROVISIONAL, SYNCHRONISED, UNDATED, Message
from gateway.broker.core.model.provenance import MARK, unpack_provenance
from gateway.common.base.identity import CERTIFICATE, UNRECORDED, Identity
from gateway.common.base.ingest_properties import TAILS
from gateway.mqtt.fields import BYTE, varint
from gateway.mqtt.packets import Will

# The flags of a stored message. The two lowest bits are its QoS.
RETAIN: Final = 4
DEADLINE: Final = 8  # it expires
INGESTED: Final = 16  # it has the receive time and the classification of a Sparkplug message
IS_COPY: Final = 32  # it is a copy for one session alone
TIMED: Final = 64  # an arrival time follows, which only store format 5 allows
UNSURE: Final = 128  # with TIMED: the time is provisional; without: the message has none

# The short form of a time is five bytes: twice the milliseconds since 2025, plus 1 if properties follow. A message
# without properties omits their length, so the time costs four. The long form is LONG_TIME, the clock state and a u64.
SHORT_EPOCH_MS: Final = 1_735_689_600_000
SHORT_SPAN_MS: Final = 547_608_330_240  # the first byte stays below LONG_TIME
LONG_TIME: Final = 255

TARGET_RAP: Final = 4  # deliver with the retain flag of the message
TARGET_IDS: Final = 8  # subscription identifiers follow
TARGET_RUN: Final = 16  # how many sids follow this one with the same options


@final
class Corrupt(Exception):
    """A serialized value is truncated or invalid."""


@final
class RecordReader:
    def __init__(self, data: bytes) -> None:
        self.data = data
        self.at: i64 = 0
        self.end: i64 = len(data)

    def u8(self) -> i64:
        if self.at >= self.end:
            raise Corrupt("ends early")
        value: i64 = self.data[self.at]
        self.at += 1
        return value

    def number(self) -> i64:
        value: i64 = 0
        shift: i64 = 0
        while True:
            byte = self.u8()
            value |= (byte & 127) << shift
            if byte < 128:
                return value
            shift += 7
            if shift > 56:
                raise Corrupt("number too long")

    def u16(self) -> i64:
        return (self.u8() << 8) | self.u8()

    def u64(self) -> i64:
        data = self.take(8)
        if data[0] > 127:
            raise Corrupt("number too large")
        return int.from_bytes(data, "big")

    def take(self, count: i64) -> bytes:
        if count < 0 or self.at + count > self.end:
            raise Corrupt("ends early")
        piece = self.data[self.at : self.at + count]
        self.at += count
        return piece

    def field(self) -> bytes:
        return self.take(self.number())

    def more(self) -> bool:
        return self.at < self.end


def u64(value: i64) -> bytes:
    number: int = value
    return number.to_bytes(8, "big")


def put_number(out: bytearray, value: i64) -> None:
    while value >= 128:
        out.append((value & 127) | 128)
        value >>= 7
    out.append(value)


def number(value: i64) -> bytes:
    """Encode a number like an MQTT variable byte integer, but without the four-byte limit."""
    if 0 <= value < 128:
        return BYTE[value]
    out = bytearray()
    put_number(out, value)
    return bytes(out)


def field(data: bytes) -> bytes:
    return varint(len(data)) + data


def pack_target(sid: int, qos: int, retain_as_published: bool, identifiers: list[int] | None, more: int = 0) -> bytes:
    """Serialize a target; ``more`` consecutive sids share its options, without identifiers."""
    if more:
        return number(sid) + bytes((qos | (TARGET_RAP if retain_as_published else 0) | TARGET_RUN,)) + number(more)
    flags = qos | (TARGET_RAP if retain_as_published else 0) | (TARGET_IDS if identifiers else 0)
    head = number(sid) + bytes((flags,))
    if not identifiers:
        return head
    return head + varint(len(identifiers)) + b"".join([varint(i) for i in identifiers])


@final
class StoredTarget:
    """One entry of a target set: the session or group ``sid`` gets the message with these delivery options."""

    def __init__(self, sid: int, qos: int, retain_as_published: bool, identifiers: list[int] | None) -> None:
        self.sid = sid
        self.qos = qos
        self.retain_as_published = retain_as_published
        self.identifiers = identifiers


def unpack_targets(key: bytes) -> list[StoredTarget]:
    reader = RecordReader(key)
    out: list[StoredTarget] = []
    while reader.more():
        sid = reader.number()
        options_at = reader.at
        more = skip_target(reader)
        reader.at = options_at
        first = read_target(reader, sid)
        out.append(first)
        while more > 0:
            sid += 1
            more -= 1
            out.append(StoredTarget(sid, first.qos, first.retain_as_published, None))
    return out


def read_target(reader: RecordReader, sid: int) -> StoredTarget:
    """Read the options that follow a stored sid, for that queue or another one of its run."""
    flags = reader.u8()
    ids: list[int] | None = None
    if flags & TARGET_RUN:
        reader.number()
    elif flags & TARGET_IDS:
        ids = []
        count = reader.number()
        while count > 0:
            ids.append(reader.number())
            count -= 1
    return StoredTarget(sid, flags & 3, flags & TARGET_RAP != 0, ids)


def skip_target(reader: RecordReader) -> i64:
    """Advance past the options that follow a stored sid. Return how many further sids share them."""
    flags = reader.u8()
    if flags & TARGET_RUN:
        return reader.number()
    if flags & TARGET_IDS:
        count = reader.number()
        while count > 0:
            reader.number()
            count -= 1
    return 0


def pack_message(message: Message) -> bytes:
    """Serialize a message as ``flags, [deadline], [ingest time, ingest flags], [arrived], topic, props, payload``, for
    a log record, a retained message or a will.
    """
    flags: i64 = (
        message.qos
        | (RETAIN if message.retain else 0)
        | (DEADLINE if message.expires_at else 0)
        | (IS_COPY if message.is_copy else 0)
    )
    if message.is_sparkplug:
        flags |= INGESTED
    clock = message.clock_state
    time = b""
    provenance = message.provenance
    props = message.props if provenance is None else provenance.packed() + message.props
    has_props = True
    if clock == UNDATED:
        flags |= UNSURE
    elif NO_TIME < clock < UNDATED and not (
        message.ingested_utc == message.arrived_utc and clock == _clock_of(message.ingest_flags)
    ):
        flags |= TIMED
        age: i64 = message.arrived_utc - SHORT_EPOCH_MS
        if clock <= PROVISIONAL and 0 <= age < SHORT_SPAN_MS:
            has_props = len(props) > 0
            short: int = 2 * age + (1 if has_props else 0)
            time = short.to_bytes(5, "big")
            if clock == PROVISIONAL:
                flags |= UNSURE
        else:
            time = bytes((LONG_TIME, clock)) + u64(max(message.arrived_utc, 0))
    head = BYTE[flags]
    if message.expires_at:
        head += u64(message.expires_at)
    if message.is_sparkplug:
        head += u64(message.ingested_utc) + BYTE[message.ingest_flags]
    if not has_props:
        return b"".join(
            [head, time, varint(len(message.topic)), message.topic, varint(len(message.payload)), message.payload]
        )
    return b"".join(
        [
            head,
            time,
            varint(len(message.topic)),
            message.topic,
            varint(len(props)),
            props,
            varint(len(message.payload)),
            message.payload,
        ]
    )


def _clock_of(ingest_flags: i64) -> i64:
    """Return the clock state of an ingested message that has no arrival time of its own."""
    return SYNCHRONISED if ingest_flags & 1 else PROVISIONAL


def read_message(reader: RecordReader) -> Message:
    flags = reader.u8()
    deadline: i64 = 0
    if flags & DEADLINE:
        deadline = reader.u64()
    ingested_utc: i64 = 0
    ingest_flags: i64 = 0
    clock: i64 = UNDATED if flags & UNSURE else NO_TIME
    if flags & INGESTED:
        ingested_utc = reader.u64()
        ingest_flags = reader.u8()
        if ingest_flags >= TAILS + 2:
            raise Corrupt("unknown ingest flags")
        if ingest_flags >= TAILS:
            ingest_flags -= 4  # an old record of a repeated QoS 2 will has a late flag of 2
        clock = _clock_of(ingest_flags)
    arrived_utc = ingested_utc
    has_props = True
    if flags & TIMED:
        first = reader.u8()
        if first == LONG_TIME:
            clock = reader.u8()
            arrived_utc = reader.u64()
            if not NO_TIME < clock < UNDATED:
                raise Corrupt("unknown clock state")
        else:
            short: i64 = first << 32 | reader.u16() << 16 | reader.u16()
            clock = PROVISIONAL if flags & UNSURE else SYNCHRONISED
            arrived_utc = SHORT_EPOCH_MS + (short >> 1)
            has_props = short & 1 != 0
    topic = reader.field()
    props = reader.field() if has_props else b""
    payload = reader.field()
    message = Message(topic, payload, flags & 3, flags & RETAIN != 0, props, deadline)
    message.ingested_utc = ingested_utc
    message.ingest_flags = ingest_flags
    message.arrived_utc = arrived_utc
    message.clock_state = clock
    message.is_copy = flags & IS_COPY != 0
    if flags & (IS_COPY | INGESTED) and props.startswith(MARK):
        provenance = unpack_provenance(props)
        if provenance is not None:
            message.provenance = provenance
            message.props = props[len(provenance.packed()) :]
    return message


def skip_fields(reader: RecordReader, count: i64) -> None:
    while count > 0:
        size = reader.number()
        if size > reader.end - reader.at:
            raise Corrupt("ends early")
        reader.at += size
        count -= 1


def skip_message(reader: RecordReader) -> None:
    """Advance past one stored message without decoding it."""
    flags = reader.u8()
    if flags & DEADLINE:
        reader.at += 8  # the expiry time
    if flags & INGESTED:
        reader.at += 9  # the ingest time and flags
    fields: i64 = 3  # topic, properties and payload
    if flags & TIMED:
        if reader.u8() == LONG_TIME:
            reader.at += 9  # the clock state and the time
        else:
            reader.at += 3
            fields = 2 + (reader.u8() & 1)  # the last bit of a short time says whether properties follow
    skip_fields(reader, fields)


def pack_publisher(publisher: Identity | None) -> bytes:
    """Serialize the publisher, an optional trailing field of a will or delayed message."""
    if publisher is None:
        return b""
    realm = number(publisher.realm) if publisher.realm else b""
    return field(publisher.user.encode()) + number(publisher.proof) + realm


def read_publisher(reader: RecordReader) -> Identity | None:
    """Skip a message and read the publisher that follows it. Raises Corrupt."""
    read_message(reader)
    if not reader.more():
        return None
    user = text(reader)
    auth_method: int = reader.number()
    realm: int = reader.number() if reader.more() else 0
    return Identity(user, auth_method, realm)


def will_publisher(data: bytes) -> Identity | None:
    reader = RecordReader(data)
    reader.take(24)  # due time, delay and expiry
    return read_publisher(reader)


def delayed_publisher(data: bytes) -> Identity | None:
    reader = RecordReader(data)
    reader.u64()  # due time
    reader.field()  # client id
    return read_publisher(reader)


def pack_will(will: Will, at: i64, publisher: Identity | None = None) -> bytes:
    """Serialize a will. ``at`` is when a pending will is due, in monotonic ms, or 0 while its client is connected.
    Delay and expiry are in seconds.
    """
    message = Message(will.topic, will.payload, will.qos, will.retain, will.props)
    return u64(at) + u64(will.delay) + u64(will.expiry + 1) + pack_message(message) + pack_publisher(publisher)


def unpack_will(data: bytes) -> tuple[Will, int]:
    reader = RecordReader(data)
    at = reader.u64()
    delay = reader.u64()
    expiry = reader.u64() - 1
    message = read_message(reader)
    return Will(message.topic, message.payload, message.qos, message.retain, message.props, expiry, delay), at


def pack_delayed(at: i64, client_id: str, message: Message, publisher: Identity | None = None) -> bytes:
    """Serialize a delayed message. ``at`` is when it is due, in monotonic ms; ``client_id`` is its publisher's."""
    return u64(at) + field(client_id.encode()) + pack_message(message) + pack_publisher(publisher)


def unpack_delayed(data: bytes) -> tuple[int, str, Message]:
    """Return when a delayed message is due, its publisher's client id, and the message. Raises Corrupt."""
    reader = RecordReader(data)
    at = reader.u64()
    client_id = text(reader)
    return at, client_id, read_message(reader)


def delayed_message(data: bytes) -> Message:
    """Return only the message of ``unpack_delayed``. Raises Corrupt."""
    _due_at, _client_id, message = unpack_delayed(data)
    return message


@final
class TargetSet:
    """The targets shared by messages of one commit, stored once."""

    def __init__(self, index: int, key: bytes, targets: object) -> None:
        self.index = varint(index)
        self.key = key
        self.targets = targets  # read them with targets_in()
        self.messages: int = 0
        self.bytes: int = 0


def pack_segment_targets(sets: list[TargetSet], first: i64, time: i64, expires: i64) -> bytes:
    """Serialize a segment's target list. ``time`` is when the segment was closed and ``expires`` when all of it has
    expired (0 = never), in monotonic ms.
    """
    out = [u64(first), u64(time), u64(expires), varint(len(sets))]
    for target_set in sets:
        out.append(number(target_set.messages))
        out.append(number(target_set.bytes))
        out.append(field(target_set.key))
    return b"".join(out)


def pack_segment_records(sets: list[TargetSet], first: i64, records: list[bytes]) -> bytes:
    """Serialize a row; ``records`` has each message's offset delta, target set index and data."""
    return b"".join([u64(first), varint(len(sets)), *[field(target_set.key) for target_set in sets], *records])


@final
class StoredSet:
    def __init__(self, messages: int, bytes: int, targets: list[StoredTarget]) -> None:
        self.messages = messages
        self.bytes = bytes
        self.targets = targets


def unpack_segment_targets(data: bytes) -> tuple[int, int, int, list[StoredSet]]:
    """Return a segment's first log offset, its time and expiry in monotonic ms, and its target sets. Raises Corrupt."""
    reader = RecordReader(data)
    first = reader.u64()
    time = reader.u64()
    expires = reader.u64()
    count = reader.number()
    out: list[StoredSet] = []
    while count > 0:
        messages = reader.number()
        size = reader.number()
        out.append(StoredSet(messages, size, unpack_targets(reader.field())))
        count -= 1
    return first, time, expires, out


def unpack_target_sets(data: bytes) -> list[StoredSet]:
    """Return only the target sets of ``unpack_segment_targets``. Raises Corrupt."""
    _first, _time, _expires, sets = unpack_segment_targets(data)
    return sets


def merge_segment_targets(rows: list[bytes]) -> bytes:
    """Serialize the target list of consecutive segments as if they were one. Raises Corrupt."""
    by_key: dict[bytes, TargetSet] = {}
    first: i64 = -1
    time: i64 = 0
    expires: i64 = -1
    for data in rows:
        reader = RecordReader(data)
        offset = reader.u64()
        if first < 0 or offset < first:
            first = offset
        time = reader.u64()
        end = reader.u64()
        if expires != 0 and (end == 0 or end > expires):
            expires = end
        count = reader.number()
        while count > 0:
            messages: int = reader.number()
            size: int = reader.number()
            key = reader.field()
            merged = by_key.get(key)
            if merged is None:
                merged = TargetSet(len(by_key), key, [])
                by_key[key] = merged
            merged.messages += messages
            merged.bytes += size
            count -= 1
    return pack_segment_targets(list(by_key.values()), first, time, expires)


@mypyc_attr(acyclic=True)
@final
class Entry:
    """A message of a segment and the set of targets it was written for."""

    def __init__(self, message: Message, targets: list[StoredTarget]) -> None:
        self.message = message
        self.targets = targets


@final
class SessionState:
    """The part of a session that changes with every message, serialized as one row.

    All log offsets <= ``cursor`` are settled, as are those in ``settled_ahead``. ``sent``: QoS 2 (packet id, sid of its
    queue, offset) before PUBREC; ``released``: packet ids after PUBREC; ``awaiting_pubrel``: incoming QoS 2 ids.
    ``id_end``: where the packet id counter resumes after a crash. ``user``: the user name of the last CONNECT, "" =
    none; ``auth_method``: how it was verified.
    """

    def __init__(self) -> None:
        self.cursor: int = 0
        self.settled_ahead: list[int] = []
        self.id_end: int = 0
        self.sent: list[tuple[int, int, int]] = []  # QoS 2 deliveries: (packet id, sid of the queue, log offset)
        self.released: list[int] = []
        self.awaiting_pubrel: list[int] = []
        self.user: str = ""
        self.auth_method: int = UNRECORDED
        self.prior_messages_end: int = (
            -1
        )  # offset of its first SUBSCRIBE; 0 = none yet, -1 = it reads no prior messages
        # Filter, options and identifier of each subscription that reads prior messages.
        self.filters: list[tuple[str, int, int]] = []


def pack_user(user: str, auth_method: int) -> bytes:
    """Serialize the user name. ``auth_method`` is encoded as the number of zero digits that pad the field's length.

    A field after the user name would be read as ``prior_messages_end``.
    """
    name = user.encode()
    length = number(len(name))
    for _ in range(auth_method):
        length = length[:-1] + bytes((length[-1] | 128, 0))
    return length + name


def pack_state(state: SessionState) -> bytes:
    out = [u64(state.cursor), u64(state.id_end), number(len(state.settled_ahead))]
    last = state.cursor
    for offset in sorted(state.settled_ahead):
        out.append(number(offset - last))
        last = offset
    out.append(number(len(state.sent)))
    for packet_id, sid, offset in state.sent:
        out.append(number(packet_id) + number(sid) + u64(offset))
    out.append(number(len(state.released)))
    out.extend([number(packet_id) for packet_id in state.released])
    out.append(number(len(state.awaiting_pubrel)))
    out.extend([number(packet_id) for packet_id in state.awaiting_pubrel])
    if state.user or state.prior_messages_end >= 0:
        out.append(pack_user(state.user, state.auth_method))
    if state.prior_messages_end >= 0:
        out.append(number(state.prior_messages_end) + number(len(state.filters)))
        for filter, options, identifier in state.filters:
            out.append(field(filter.encode()) + number(options) + number(identifier))
    return b"".join(out)


def unpack_state(data: bytes) -> SessionState:
    reader = RecordReader(data)
    state = SessionState()
    state.cursor = reader.u64()
    state.id_end = reader.u64()
    last: i64 = state.cursor
    count = reader.number()
    while count > 0:
        last += reader.number()
        state.settled_ahead.append(last)
        count -= 1
    count = reader.number()
    while count > 0:
        packet_id = reader.number()
        sid = reader.number()
        state.sent.append((packet_id, sid, reader.u64()))
        count -= 1
    count = reader.number()
    while count > 0:
        state.released.append(reader.number())
        count -= 1
    count = reader.number()
    while count > 0:
        state.awaiting_pubrel.append(reader.number())
        count -= 1
    if reader.more():
        start = reader.at
        state.user = text(reader)
        state.auth_method = reader.at - start - len(field(state.user.encode()))
        if state.auth_method > CERTIFICATE:
            raise Corrupt("unknown kind of login")
    if reader.more():
        state.prior_messages_end = reader.number()
        count = reader.number()
        while count > 0:
            filter = text(reader)
            options = reader.number()
            state.filters.append((filter, options, reader.number()))
            count -= 1
    return state


def text(reader: RecordReader) -> str:
    try:
        return reader.field().decode()
    except UnicodeDecodeError:
        raise Corrupt("not UTF-8") from None
