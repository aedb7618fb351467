"""The additional functions of a Sparkplug-aware server.

It retains the latest births under ``$sparkplug/certificates/``, where no client may publish. It may also set an
NDEATH's timestamp to the time of delivery, because a will is created when its session begins.
"""

from typing import Final

from sparkplug.topic import CERTIFICATES, MessageType, node_topic

_BIRTHS: Final = (MessageType.NBIRTH, MessageType.DBIRTH)
_ROOT: Final = CERTIFICATES.split("/", 1)[0]
_TIMESTAMP: Final = 1  # its field
_LENGTHS: Final = {1: 8, 5: 4}  # of the wire types with a fixed size


def certificate(topic: str, payload: bytes) -> str | None:
    """Return the topic for the retained copy of a birth, or None for other messages.

    The message itself is unchanged [tck-id-conformance-mqtt-aware-nbirth-mqtt-retain]. An empty payload does not count
    as a birth, because it would delete the copy.
    """
    if not payload or "BIRTH/" not in topic:
        return None
    found = node_topic(topic)
    return None if found is None or found.type not in _BIRTHS else CERTIFICATES + topic


def original(topic: str) -> str | None:
    """Return the birth topic of a certificate topic, or None. Read access to the birth topic implies access to its
    certificate.
    """
    return topic[len(CERTIFICATES) :] if topic.startswith(CERTIFICATES) else None


def may_publish(topic: str) -> bool:
    """Tell whether a client may publish to the topic: ``$sparkplug`` is reserved for the server."""
    return topic != _ROOT and not topic.startswith(_ROOT + "/")


def stamp_death(topic: str, payload: bytes, now: int) -> bytes:
    """Set an NDEATH's timestamp to ``now`` (UTC ms) and keep all other bytes. Other messages are unchanged
    [tck-id-conformance-mqtt-aware-ndeath-timestamp].
    """
    if "/NDEATH/" not in topic or node_topic(topic) is None:
        return payload
    fields = split_fields(payload)
    if sum(len(field) for _, field in fields) < len(payload):
        return payload  # not protobuf, so leave it unchanged
    others = b"".join(field for number, field in fields if number != _TIMESTAMP)
    return bytes([_TIMESTAMP << 3]) + _varint(now) + others


def split_fields(data: bytes) -> list[tuple[int, bytes]]:
    """Return the number and the bytes of each field of a protobuf message, up to the first damaged one."""
    fields = []
    at = 0
    while at < len(data) and (end := _field_end(data, at)) >= 0:
        fields.append((_read(data, at)[0] >> 3, data[at:end]))
        at = end
    return fields


def _field_end(data: bytes, at: int) -> int:
    """Return the end of the field that starts at ``at``, or -1 if it is damaged."""
    tag, at = _read(data, at)
    wire = tag & 7
    if at < 0 or not tag >> 3:
        return -1
    if wire == 0:
        return _read(data, at)[1]
    if wire == 2:
        length, at = _read(data, at)
        at = -1 if at < 0 else at + length
    elif wire in _LENGTHS:
        at += _LENGTHS[wire]
    else:
        return -1  # groups, which proto2 calls deprecated
    return at if at <= len(data) else -1


def _read(data: bytes, at: int) -> tuple[int, int]:
    """Return a varint and its end position, which is -1 if it is truncated."""
    value = shift = 0
    while at < len(data) and shift < 70:
        byte = data[at]
        value |= (byte & 0x7F) << shift
        at += 1
        if byte < 0x80:
            return value, at
        shift += 7
    return 0, -1


def _varint(value: int) -> bytes:
    out = bytearray()
    while value > 0x7F:
        out.append(value & 0x7F | 0x80)
        value >>= 7
    out.append(value)
    return bytes(out)
