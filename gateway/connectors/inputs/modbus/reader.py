"""Read the tags of all units behind one Modbus address."""

from collections import defaultdict
from collections.abc import Set
from pathlib import Path
from typing import Final, final

from gateway.common.settings.groups.input import InputRow
from gateway.common.settings.plc.modbus_tags import BOOL, Point, RegisterSpan, points_of
from gateway.connectors.inputs.causes import SECOND_MASTER, Cause
from gateway.connectors.inputs.delivery import Traffic
from gateway.connectors.inputs.modbus.answers import UnansweredError
from gateway.connectors.inputs.modbus.decoding import has_top_bit, value_of
from gateway.connectors.inputs.modbus.link import TOO_SLOW, Link
from gateway.connectors.inputs.modbus.unit import Reading, Unit
from gateway.connectors.inputs.model import (
    InputError,
    Sample,
    UnreadableError,
    failed_sample,
    sample,
    unreadable_sample,
)
from gateway.connectors.inputs.polling import PolledDevice
from gateway.values.failures import names_set_of_bits
from gateway.values.model import GOOD, UNCERTAIN

FACTOR_CHECKS_MAX: Final = 3  # in one poll
UNKNOWN_SIGN: Final = "it may be negative: give it the type int16 or uint16"


def open_device(row: InputRow, data_dir: Path, resumes: bool, since: int) -> PolledDevice:
    return PolledDevice(row, ModbusReader(row))


def _spans_by_unit(points: list[Point]) -> list[dict[RegisterSpan, set[RegisterSpan]]]:
    """Return the spans of each unit, each with its partners: a value and its scale factor belong in one request."""
    units: defaultdict[int, dict[RegisterSpan, set[RegisterSpan]]] = defaultdict(dict)
    for point in points:
        spans, factor = units[point.span.unit_id], point.exponent_at
        spans.setdefault(point.span, set())
        if factor is not None:
            spans.setdefault(factor, set())
            if (factor.unit_id, factor.table) == (point.span.unit_id, point.span.table):
                spans[min(point.span, factor)].add(max(point.span, factor))
    return list(units.values())


@final
class ModbusReader:
    def __init__(self, row: InputRow) -> None:
        self.traffic = Traffic()
        self.fault: Cause | None = None
        self._row = row
        self._points = points_of(row.tags, row.tag_defaults)
        self._with_unknown_sign = {
            point.name
            for tag, point in zip(row.tags, self._points, strict=True)
            if not tag.type and point.type != BOOL and not names_set_of_bits(tag.name)
        }
        self._link = Link(row, self.traffic)
        self._units = [Unit(row, self._link, self.traffic, spans) for spans in _spans_by_unit(self._points)]

    async def connect(self) -> None:
        await self._link.connect()

    async def disconnect(self) -> None:
        self._link.close()

    def neighbours(self) -> list[str]:
        return [point.name for point in sorted(self._points, key=lambda point: point.span)]

    async def read(self, names: Set[str] | None = None) -> list[Sample]:
        points, spans = self._points, None
        if names is not None:
            points = [point for point in points if point.name in names]
            spans = {span for point in points for span in (point.span, point.exponent_at) if span is not None}
        readings: dict[RegisterSpan, Reading] = {}
        for unit in self._units:
            readings |= await unit.poll(any(other.outage is None for other in self._units), spans)
        outages = [unit.outage for unit in self._units if unit.outage is not None]
        if outages and len(outages) == len(self._units):
            raise InputError(self._describe(outages[0]))
        samples = {point.name: self._sample(point, readings) for point in points}
        samples |= await self._confirm_factors(points, readings)
        self.fault = SECOND_MASTER if self._link.has_second_master() else None
        return list(samples.values())

    async def _confirm_factors(self, points: list[Point], readings: dict[RegisterSpan, Reading]) -> dict[str, Sample]:
        """Return new samples for the values whose scale factor came in another request.

        Such a value counts only if its factor was the same before and after it was read.
        """
        factors: dict[Point, RegisterSpan] = {}  # that are not confirmed yet
        for point in points:
            if point.exponent_at is not None and _are_apart(readings[point.span], readings[point.exponent_at]):
                factors[point] = point.exponent_at
        samples: dict[str, Sample] = {}
        for _ in range(FACTOR_CHECKS_MAX):
            if not factors:
                break
            before = {span: readings[span] for span in factors.values()}
            older = {point.span for point, at in factors.items() if readings[point.span].request < before[at].request}
            readings |= await self._read_again(older)
            readings |= await self._read_again(set(before))
            samples |= {point.name: self._sample(point, readings) for point in factors}
            factors = {point: at for point, at in factors.items() if readings[at].entries != before[at].entries}
        for point in factors:
            samples[point.name] = failed_sample(point.name, point.unit, "its scale factor keeps changing")
        return samples

    async def _read_again(self, spans: set[RegisterSpan]) -> dict[RegisterSpan, Reading]:
        readings: dict[RegisterSpan, Reading] = {}
        for unit in self._units:
            readings |= await unit.read_again(spans)
        return readings

    def _sample(self, point: Point, readings: dict[RegisterSpan, Reading]) -> Sample:
        reading = readings[point.span]
        factor = None if point.exponent_at is None else readings[point.exponent_at]
        error = reading.error
        if not error and factor is not None and factor.error:
            error = f"its scale_register: {factor.error}"
        if error:
            return failed_sample(point.name, point.unit, error)
        try:
            value = value_of(
                point, reading.entries, None if factor is None else factor.entries[0], self._row.text_encoding
            )
        except UnreadableError as unreadable:
            return unreadable_sample(point.name, point.unit, unreadable)
        if point.name in self._with_unknown_sign and has_top_bit(point, reading.entries):
            return Sample(point.name, value, reading.time, UNCERTAIN, point.unit, UNKNOWN_SIGN)
        return sample(point.name, value, reading.time, GOOD, point.unit)

    def _describe(self, outage: UnansweredError) -> str:
        if not outage.timed_out or str(outage) == TOO_SLOW:
            return str(outage)
        if self._row.address.is_serial and all(point.span.unit_id == 0 for point in self._points):
            return "no answer: on a serial line, the unit id 0 is the broadcast address, which no unit answers"
        to_check = (
            "the unit id, the baud rate, the parity and the wiring" if self._row.address.is_serial else "the unit id"
        )
        return f"{outage} within {self._row.timeout / 1000:g} s: check {to_check}, or raise the timeout"


def _are_apart(value: Reading, factor: Reading) -> bool:
    return not value.error and not factor.error and value.request != factor.request
