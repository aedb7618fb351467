"""Convert one message into what a receiver of values gets, in steps."""

from collections.abc import Iterator
from typing import Final, final

from gateway.common.base.value_options import Options
from gateway.values import forms
from gateway.values.model import CHARS_PER_WORK, STEP_WORK, SteppedReading, Value
from gateway.values.reader import Reading
from gateway.values.tags import Tagging, addresses_of

_PLANNED_VALUES_PER_WORK: Final = 4


@final
class Conversion:
    """Call ``advance`` until it returns True. With ``points``, the output is line protocol, and otherwise JSON.

    The ``reading`` may be shared with other conversions. A Sparkplug message must come with one, and has an output also
    if some values are missing. With ``tagging``, the ``points`` must be ``TaggedPoints``.
    """

    def __init__(
        self,
        topic: str,
        payload: bytes,
        arrived: int,
        synchronised: bool,
        options: Options,
        points: forms.Points | None,
        reading: SteppedReading | None = None,
        is_sparkplug: bool = False,
        tagging: Tagging | None = None,
    ) -> None:
        self.arrived = arrived
        self.synchronised = synchronised
        self.options = options
        self.output: bytes = b""
        self.error: str = ""  # why values are missing; a plain message then has no output
        self.is_too_large: bool = False  # for the reader
        self.withholds_payload: bool = False
        self.rights: object = None  # of the receiver, when the conversion began
        self.rejected_times: int = 0
        self.has_undated: bool = False  # some value has the arrival time; only known if that is not ``synchronised``
        self.count: int = 0  # of the values that are written
        self.work: int = 0
        self._topic = topic
        self._points = points
        self._tagging = tagging
        self._payload = payload
        self._is_sparkplug = is_sparkplug
        self._reading: SteppedReading | None = reading
        if reading is None:
            self._reading = Reading(topic, payload, arrived, synchronised, options)
        self._is_read: bool = False
        self._preparation: Iterator[None] | None = None  # the steps between reading and writing
        self._pieces: list[bytes] = []

    def advance(self, work: int) -> bool:
        """Do about so much work, and tell whether the conversion is complete."""
        reading = self._reading
        if reading is None:
            return True
        if self.work == 0 and self._write_by_plan(reading):
            self._reading = None
            return True
        until = self.work + work
        if not self._is_read:
            before = reading.result.work
            self._is_read = reading.advance(work)
            self.work += reading.result.work - before
            if not self._is_read:
                return False
            if self._tagging is not None:
                self._tagging.begin(addresses_of(reading.result.values))
            if self._points is not None:
                self._preparation = self._points.begin(self._topic, reading.result.values)
        if self._preparation is not None:
            for _ in self._preparation:
                self.work += STEP_WORK
                if self.work >= until:
                    return False
            self._preparation = None
        result = reading.result
        values = result.values
        start = end = self.count
        while end < len(values) and self.work < until:
            self.work += 1 + (len(values[end].name) + len(self._topic)) // CHARS_PER_WORK
            end += 1
        if end > start:
            self._pieces.append(self._written(values[start:end]))
            self.count = end
        if end < len(values):
            return False
        self.error = result.error
        self.is_too_large = result.is_too_large
        self.rejected_times = result.rejected_times
        self.has_undated = not self.synchronised and result.needs_clock()
        self.withholds_payload = result.withholds_payload
        if self._is_sparkplug or not result.error:
            self.output = self._joined()
        self._reading = None
        self._pieces = []
        return True

    def _write_by_plan(self, reading: SteppedReading) -> bool:
        writer = None if self._points is None or not self.arrived else self._points.writer_for_plan()
        if writer is None:
            return False
        tagging = self._tagging
        if not (reading.write_lines(writer) if tagging is None else reading.write_tagged(writer, tagging)):
            return False
        self.output = writer.finish()
        self.count = writer.count
        self.has_undated = not self.synchronised and writer.needs_clock
        self.work = 2 + writer.count // _PLANNED_VALUES_PER_WORK
        return True

    def _written(self, values: list[Value]) -> bytes:
        points = self._points
        if points is None:
            return forms.json_metrics(values if self._tagging is None else self._tagging.all_tagged(values))
        return points.lines(self._topic, values)

    def _joined(self) -> bytes:
        if self._points is not None:
            return b"".join(self._pieces)
        payload = b"" if self.withholds_payload else self._payload
        return forms.json_document(
            b",".join([piece for piece in self._pieces if piece]), self.arrived, self.error, payload
        )
