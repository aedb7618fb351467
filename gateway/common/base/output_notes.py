"""What the broker tells an output about a message, in place of the publisher's MQTT properties."""

from typing import Final, NamedTuple

from gateway.mqtt.user_properties import encode_pair, find_value

BACKLOG: Final = encode_pair(b"backlog", b"")  # it is on disk, so nobody waits for it, and more may follow
_RESENT_KEY: Final = b"resent"
_GATEWAY_KEY: Final = b"gateway"
_RESENT_HEAD_BYTES: Final = len(encode_pair(_RESENT_KEY, b""))


class LogPosition(NamedTuple):
    offset: int
    utc: int  # ms


def resent_note(offset: int, arrived: int) -> bytes:
    """Mark a copy with the log offset and the arrival time of its original."""
    return encode_pair(_RESENT_KEY, f"{offset} {arrived}".encode())


def original_of(note: bytes) -> LogPosition | None:
    """Return the arguments of ``resent_note``, or None for any other note."""
    if _RESENT_KEY not in note[:_RESENT_HEAD_BYTES]:
        return None
    offset, _, arrived = note[_RESENT_HEAD_BYTES:].partition(b" ")
    return LogPosition(int(offset), int(arrived)) if offset.isdigit() and arrived.isdigit() else None


def gateway_note(name: str) -> bytes:
    """Say that the values are those of another gateway. Any other note follows this one."""
    return encode_pair(_GATEWAY_KEY, name.encode())


def split_gateway(note: bytes) -> tuple[str, bytes]:
    """Return the name from ``gateway_note`` or "", and the note that follows it."""
    start, end = find_value(note, _GATEWAY_KEY)
    return note[start:end].decode(), note[end:]
