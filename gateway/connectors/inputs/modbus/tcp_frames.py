"""Find the answer to a Modbus TCP request among stray bytes and other answers.

A converter may add heartbeats, repeat an answer, or pass each answer to all its clients. So an answer counts only if
its transaction id, unit id, function and length all fit. Some devices always answer with the transaction id 0, or with
the unit id 0 or 255. Such an id fits until the device has shown that it returns the request's id.
"""

import random
import re
import struct
from collections import deque
from typing import Final, NamedTuple, final

from gateway.common.settings.plc.modbus_tags import HOLDING, RegisterSpan
from gateway.connectors.inputs.modbus.unanswered import EXCEPTION_FLAG, FUNCTIONS

_ANY_UNIT: Final = (0, 255)  # in Modbus TCP, these stand for the device at the address
_LATE_MAX: Final = 32  # unanswered requests whose late answers are recognised
_BODY_AT: Final = 7
# The transaction id, the protocol id 0, the length, the unit id, a function that reads, and one more byte
_HEADER: Final = re.compile(rb"..\0\0\0[\x02-\xff].[\x01-\x04\x81-\x84].", re.DOTALL)


class TcpFrame(NamedTuple):
    start: int  # among the received bytes
    end: int  # which is beyond them while the frame is incomplete
    transaction: int
    unit_id: int
    body: bytes  # from the function code on


def next_frame(received: bytes, at: int = 0) -> TcpFrame | None:
    """Return the first frame from ``at`` on whose header is whole, and agrees with itself on the length."""
    while found := _HEADER.search(received, at):
        at = found.start()
        transaction, length, unit_id, function, byte_count = struct.unpack(">H2xHBBB", found[0])
        data_bytes = 0 if function & EXCEPTION_FLAG else byte_count
        if max(length, 3) == 3 + data_bytes:  # some devices state one byte too few for an exception
            end = found.end() + data_bytes
            return TcpFrame(at, end, transaction, unit_id, received[at + _BODY_AT : end])
        at += 1
    return None


@final
class Transactions:
    """Numbers the requests of one input, and judges the ids in the answers."""

    def __init__(self) -> None:
        self.has_answered = False
        self._id = random.randrange(1, 0x10000)  # two clients of one converter must not count alike
        self._span = RegisterSpan(0, HOLDING, 0, 0)  # of the current request
        self._returns_ids = False  # on this connection
        self._named_units: set[int] = set()  # that have answered with their own id on this connection
        self._given_up: deque[tuple[int, int]] = deque(maxlen=_LATE_MAX)  # transaction and unit ids

    def note_connection(self) -> None:
        """Another device may have the address now."""
        self._returns_ids = False
        self._named_units.clear()

    def begin(self, span: RegisterSpan) -> int:
        """Return the id of the next request."""
        self._id, self._span = self._id % 0xFFFF + 1, span
        return self._id

    def note_timeout(self) -> None:
        self._given_up.append((self._id, self._span.unit_id))

    def note_answer(self, frame: TcpFrame) -> None:
        self.has_answered = True
        self._returns_ids |= frame.transaction != 0
        if frame.unit_id == self._span.unit_id:
            self._named_units.add(frame.unit_id)

    def is_late(self, frame: TcpFrame) -> bool:
        return (frame.transaction, frame.unit_id) in self._given_up

    def mismatch(self, frame: TcpFrame) -> str:
        """Describe a frame whose ids or function are not those of the current request, or else return ""."""
        span = self._span
        if frame.unit_id != span.unit_id:
            means_any = frame.unit_id in _ANY_UNIT or span.unit_id in _ANY_UNIT
            if not means_any or span.unit_id in self._named_units:
                return f"an answer from the unit {frame.unit_id}"
        if frame.transaction != self._id and (frame.transaction or self._returns_ids):
            return "an answer with another transaction id"
        function = frame.body[0] & ~EXCEPTION_FLAG
        if function != FUNCTIONS[span.table]:
            return f"an answer with the function code {function}"
        return ""
