"""Find the intact answers among the bytes of a serial line, which can also carry noise and the request's echo."""

from typing import Final, NamedTuple

from pymodbus.framer.base import FramerRTU

from gateway.connectors.inputs.modbus.unanswered import EXCEPTION_FLAG, FUNCTIONS

OVERHEAD: Final = 5  # bytes of an answer beside its data: unit id, function, byte count or exception code, and CRC


class Frame(NamedTuple):
    unit_id: int
    body: bytes  # from the function code to the end of the data
    stray: bytes  # that came before it


def take_frame(received: bytearray, request: bytes, header: bytes) -> Frame | None:
    """Remove the first intact answer and all before it. ``header`` has the first three bytes of the expected one."""
    at = 0
    while at + OVERHEAD <= len(received):
        if request and received.startswith(request, at):  # some RS-485 adapters echo what they send
            del received[at : at + len(request)]
            continue
        length = _length(received[at + 1], received[at + 2])
        frame = bytes(received[at : at + length])
        is_incomplete = len(frame) < length
        if request.startswith(received[at:]) or (is_incomplete and frame[:3] == header):
            return None  # the rest is on its way, and the data so far must not be searched for frames
        if length and not is_incomplete and FramerRTU.compute_CRC(frame[:-2]) == int.from_bytes(frame[-2:]):
            stray = bytes(received[:at])
            del received[: at + length]
            return Frame(frame[0], frame[1:-2], stray)
        at += 1
    return None


def _length(function: int, byte_count: int) -> int:
    """Return the length of the answer that begins like this, or 0 if none does."""
    if function & ~EXCEPTION_FLAG not in FUNCTIONS.values():
        return 0
    return OVERHEAD if function & EXCEPTION_FLAG else OVERHEAD + byte_count


def has_whole_answer(received: bytearray, header: bytes) -> bool:
    """Tell whether the expected answer has arrived in its full length, whatever its CRC."""
    at = received.find(header)
    return at >= 0 and len(received) - at >= OVERHEAD + header[2]


def may_be_answer(received: bytearray) -> bool:
    """Tell whether there is more than the stray bytes that a line makes when a sender switches on or off."""
    return len(received.strip(b"\x00\xff")) >= OVERHEAD - 1
