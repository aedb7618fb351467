"""What happens to the samples of every protocol before they are published: first the scale, then the deadband."""

import math
from collections.abc import Sequence
from typing import final

from gateway.common.settings.groups.input import InputRow
from gateway.common.settings.plc.scaling import Scaling
from gateway.connectors.inputs.model import Sample, Sink
from gateway.values.failures import is_impossible, is_usual_marker
from gateway.values.model import BAD, UNCERTAIN


@final
class Scaler:
    def __init__(self, row: InputRow) -> None:
        self.failures: dict[str, str] = {}  # why a tag's value cannot be scaled, by its name
        counters = {count.field for count in row.counts}
        scaled = (tag for tag in row.tags if tag.scale or tag.offset or tag.clamp or tag.name in counters)
        scalings = {tag.name: row.scaling_of(tag) for tag in scaled}
        self._scalings = {name: scaling for name, scaling in scalings.items() if scaling != Scaling()}
        self._with_markers = {tag.name for tag in row.tags if tag.no_value}  # the user has listed their fault codes

    def scaled(self, samples: Sequence[Sample]) -> Sequence[Sample]:
        if not self._scalings:
            return samples
        return [self._scaled(sample) if sample.name in self._scalings else sample for sample in samples]

    def _scaled(self, sample: Sample) -> Sample:
        """OPC UA and EtherNet/IP tell a tag's type only with its value, which then may turn out to be no number."""
        if sample.value is None:
            self.failures.pop(sample.name, None)
            return sample
        try:
            value = _scaled_value(sample.value, self._scalings[sample.name])
        except ValueError as error:
            self.failures[sample.name] = str(error)
            return sample._replace(value=None, quality=BAD, error=str(error))
        self.failures.pop(sample.name, None)
        if _is_suspect(sample.value, sample.name) and sample.name not in self._with_markers:
            return sample._replace(value=value, quality=min(sample.quality, UNCERTAIN))
        return sample._replace(value=value)


def _is_suspect(value: object, name: str) -> bool:
    """Tell whether a raw value is a fault code, such as an S7's 32767. The scale would hide it from the reader."""
    if isinstance(value, list):
        return any(_is_suspect(element, name) for element in value)
    number = _number(value)
    return number is not None and (is_usual_marker(number, name) or is_impossible(number))


def _scaled_value(value: object, scaling: Scaling) -> object:
    """Raises ValueError."""
    if isinstance(value, list):
        return [None if element is None else _scaled_value(element, scaling) for element in value]
    number = _number(value)
    if number is None:
        raise ValueError("its value is no number, but it has a scale or an offset")
    scaled = scaling.apply(number)
    if not math.isfinite(scaled):
        raise ValueError("its scaled value is too large")
    return scaled


def _number(value: object) -> float | None:
    return value if isinstance(value, int | float) and not isinstance(value, bool) else None


@final
class Deadband:
    """Leaves out a sample that is within its tag's deadband of the last one that was published.

    A deadband of 0, which is what ``changes_only`` gives, leaves out only equal values. So does any deadband for a
    value that is no number.
    """

    def __init__(self, row: InputRow) -> None:
        self._widths = row.deadbands()
        if row.changes_only:
            self._widths = {tag.name: 0.0 for tag in row.tags} | self._widths
        self._published: dict[str, Sample] = {}  # the newest by its time, which is the value that a reader holds
        self._due: set[str] = set()

    def forget(self) -> None:
        """Let the next sample of each tag pass."""
        self._due = set(self._published)

    def passing(self, samples: Sequence[Sample]) -> Sequence[Sample]:
        if not self._widths:
            return samples
        return [sample for sample in samples if self._passes(sample)]

    def _passes(self, sample: Sample) -> bool:
        width, last = self._widths.get(sample.name), self._published.get(sample.name)
        if width is None:
            return True
        if last is not None and sample.time < last.time:  # it was queued during an outage, or a clock was set back
            self._due.add(sample.name)  # repeats and tag topics now hold this sample, and not the newest
            return True
        if last is not None and sample.name not in self._due and not sample.is_repeat:
            if sample.quality == last.quality and _is_within(sample.value, last.value, width):
                return False
        self._due.discard(sample.name)
        self._published[sample.name] = sample
        return True


def _is_within(value: object, published: object, width: float) -> bool:
    number, published_number = _number(value), _number(published)
    if number is None or published_number is None:
        return value == published and type(value) is type(published)
    change = abs(number - published_number)
    return change <= width or math.isclose(change, width)  # in binary, 83.7 - 83.6 is a little more than 0.1


@final
class ConditioningSink:
    """Passes samples on to another sink, scaled and without those within a deadband."""

    def __init__(self, row: InputRow, sink: Sink) -> None:
        self.scaler, self.deadband = Scaler(row), Deadband(row)
        self._sink = sink

    async def publish(self, samples: Sequence[Sample]) -> None:
        await self._sink.publish(self.deadband.passing(self.scaler.scaled(samples)))

    async def missed(self, cause: str, first: int, last: int) -> None:
        await self._sink.missed(cause, first, last)
