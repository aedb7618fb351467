"""Track the requests that an RTU unit may still answer.

An RTU answer names only its unit, its function and its length. But a unit answers in order, or not at all. So an answer
settles the oldest request that it fits, and all before that one. A request is safe to send when no open one has an
answer of the same shape. Until then the link sends markers: requests of another shape, whose values it discards.
"""

import math
from typing import Final, NamedTuple, final

from gateway.common.settings.plc.modbus_tags import BITS, COIL, DISCRETE, HOLDING, INPUT, RegisterSpan

FUNCTIONS: Final = {COIL: 1, DISCRETE: 2, HOLDING: 3, INPUT: 4}
EXCEPTION_FLAG: Final = 0x80  # set in the function code of an answer that refuses the request
SLOW_MEMORY_S: Final = 600.0  # for which a late answer marks its unit as slow
_SIBLING_TABLE: Final = {COIL: DISCRETE, DISCRETE: COIL, HOLDING: INPUT, INPUT: HOLDING}


class Shape(NamedTuple):
    function: int
    data_bytes: int


class _Request(NamedTuple):
    shape: Shape
    sent_at: float


def shape_of(span: RegisterSpan) -> Shape:
    return Shape(FUNCTIONS[span.table], (span.length + 7) // 8 if span.table in BITS else 2 * span.length)


def markers_for(span: RegisterSpan) -> list[RegisterSpan]:
    """Return requests whose answers differ from that of ``span``. An exception serves as well as values."""
    shortest = span._replace(length=1)
    second_shortest = span._replace(length=9 if span.table in BITS else 2)
    other_length = second_shortest if shape_of(shortest) == shape_of(span) else shortest
    return [other_length, span._replace(table=_SIBLING_TABLE[span.table])]


@final
class Unanswered:
    """The open requests of one unit. Times are in seconds."""

    def __init__(self, patience_s: float) -> None:
        self._patience_s = patience_s  # after which a request counts as lost
        self._full_patience_s = patience_s
        self.late_at = -math.inf  # when an answer last came after the link had given up on it
        self.failed_markers = 0  # since the unit has last answered one
        self.marker_index = 0  # the marker to try next
        self.ignores_markers = False
        self.markable: set[RegisterSpan] = set()  # the requests for which markers are known to work
        self._requests: list[_Request] = []

    def add(self, span: RegisterSpan, now: float) -> None:
        self._requests = [request for request in self._requests if now - request.sent_at < self._patience_s]
        self._requests.append(_Request(shape_of(span), now))

    def ambiguous_for_s(self, span: RegisterSpan, now: float) -> float:
        """Return for how long a late answer could still pass for that of ``span``, or 0."""
        alike = [request.sent_at for request in self._requests if request.shape == shape_of(span)]
        return max(alike[-1] + self._patience_s - now, 0) if alike else 0

    def is_settled(self) -> bool:
        return not self._requests

    def is_slow(self, now: float) -> bool:
        return now - self.late_at < SLOW_MEMORY_S

    def stop_markers(self, wait_s: float) -> None:
        """Note that the unit ignores markers, so that a wait must do."""
        self.ignores_markers, self._patience_s = True, wait_s

    def resume_markers(self) -> None:
        self.ignores_markers, self._patience_s, self.failed_markers = False, self._full_patience_s, 0

    def expects(self, answer: bytes) -> bool:
        """Tell whether an answer fits an open request. An exception has no length that could tell."""
        if answer[0] & EXCEPTION_FLAG:
            return any(request.shape.function == answer[0] & ~EXCEPTION_FLAG for request in self._requests)
        return any(request.shape == Shape(answer[0], len(answer) - 2) for request in self._requests)

    def settle(self, answer: bytes) -> Shape | None:
        """Take an answer. Return its shape if it has the values of an open request, and otherwise None."""
        shapes = [request.shape for request in self._requests]
        shape = Shape(answer[0], len(answer) - 2)
        if shape in shapes:
            del self._requests[: shapes.index(shape) + 1]
            return shape
        functions = [request.shape.function for request in self._requests]
        function = answer[0] & ~EXCEPTION_FLAG
        if function in functions:  # an exception, or a wrong length
            del self._requests[: functions.index(function) + 1]
        return None
