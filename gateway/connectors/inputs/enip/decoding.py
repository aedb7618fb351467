"""Turn the reply to a read into a value. Each reply begins with the type of its data."""

import struct
from typing import Final, NamedTuple

from gateway.common.settings.plc.enip_tags import Point
from gateway.connectors.inputs.enip.cip import Reply
from gateway.connectors.inputs.model import NO_VALUE, NoValueError, UnreadableError, shortest_single, text_of


class Atomic(NamedTuple):
    name: str
    format: struct.Struct


def _atomic(name: str, format: str) -> Atomic:
    return Atomic(name, struct.Struct("<" + format))


BOOL: Final = 0xC1
SINT: Final = 0xC2
DINT: Final = 0xC4
REAL: Final = 0xCA
LREAL: Final = 0xCB
DWORD: Final = 0xD3  # in a Logix controller, 32 elements of an array of BOOL
STRUCTURE: Final = 0xA0  # its handle follows, which is a checksum of its declaration
STRING_HANDLE: Final = b"\xce\x0f"
STRUCTURE_AT: Final = 4  # the place of a structure's bytes in a reply
ATOMIC_AT: Final = 2
# The texts of a Micro800, and the bytes of the length before their characters
TEXT_LENGTH_BYTES: Final = {0xDA: 1, 0xD0: 2}
ATOMICS: Final = {
    0xC0: _atomic("DT", "q"),
    BOOL: _atomic("BOOL", "?"),
    SINT: _atomic("SINT", "b"),
    0xC3: _atomic("INT", "h"),
    DINT: _atomic("DINT", "i"),
    0xC5: _atomic("LINT", "q"),
    0xC6: _atomic("USINT", "B"),
    0xC7: _atomic("UINT", "H"),
    0xC8: _atomic("UDINT", "I"),
    0xC9: _atomic("ULINT", "Q"),
    REAL: _atomic("REAL", "f"),
    LREAL: _atomic("LREAL", "d"),
    0xCC: _atomic("LDT", "q"),
    0xD1: _atomic("BYTE", "B"),
    0xD2: _atomic("WORD", "H"),
    DWORD: _atomic("DWORD", "I"),
    0xD4: _atomic("LWORD", "Q"),
    0xD6: _atomic("TIME32", "i"),
    0xD7: _atomic("LTIME", "q"),
    0xDB: _atomic("TIME", "I"),  # of a Micro800
    0xDF: _atomic("TIME", "q"),
}
_NO_SUCH_TAG: Final = "the controller has no such tag: check its name, its program and its External Access"
_OUT_OF_RANGE: Final = "the index is beyond the end of the array"
_REFUSALS: Final = {
    0x02: "the controller is out of resources",
    0x04: _NO_SUCH_TAG,
    0x05: "the controller has no such tag, member or element",
    0x0F: "the controller refuses access: set the tag's External Access to Read Only",
    0x10: "the controller cannot be read in its present state, as during a download",
}
_RANGE_DETAILS: Final = (0x2104, 0x2105)


def type_of(reply: Reply) -> int | None:
    return reply.data[0] if reply.has_data and reply.data else None


def refusal_of(reply: Reply) -> str:
    if reply.detail in _RANGE_DETAILS:
        return _OUT_OF_RANGE
    detail = f", {reply.detail:#06x}" if reply.detail else ""
    return _REFUSALS.get(reply.status, f"the controller refuses it, with CIP status {reply.status:#04x}{detail}")


def atomic_value(point: Point, data: bytes, element: int, bit: int | None) -> object:
    """Decode one element of a reply with an atomic type, or a bit of that element. Raises UnreadableError."""
    code = data[0]
    name, format = ATOMICS[code]
    start = ATOMIC_AT + element * format.size
    if len(data) < start + format.size:
        raise UnreadableError(f"the controller's answer is too short for a {name}")
    (raw,) = format.unpack_from(data, start)
    if bit is not None:
        if code in (BOOL, REAL, LREAL) or bit >= 8 * format.size:
            raise UnreadableError(f"it is a {name}, which has no bit {bit}")
        return bool(raw >> bit & 1)
    if code == REAL:
        raw = shortest_single(raw)
    if point.scaling.has_markers and point.scaling.is_marker(raw + 0, data[start : start + format.size][::-1]):
        raise NoValueError(NO_VALUE)
    return raw


def text_end(data: bytes) -> int:
    """Return where the characters of a text end in a reply, given at least its length."""
    length_at, characters_at = _text_layout(data)
    return characters_at + int.from_bytes(data[length_at:characters_at], "little")


def text_value(data: bytes, encoding: str) -> str:
    """Raises UnreadableError."""
    if text_end(data) > len(data):
        raise UnreadableError("the text's LEN is greater than its size")
    return text_of(data[_text_layout(data)[1] : text_end(data)], encoding)


def _text_layout(data: bytes) -> tuple[int, int]:
    if data[0] == STRUCTURE:  # a DINT named LEN, and then DATA
        return STRUCTURE_AT, STRUCTURE_AT + 4
    return ATOMIC_AT, ATOMIC_AT + TEXT_LENGTH_BYTES[data[0]]
