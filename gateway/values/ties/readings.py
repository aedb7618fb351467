"""What the rule needs to know of a message: its readings.

A reading is the values of one message under one time, at most one for each series. They all get the same tie, so a
join by time and tie finds them together.
"""

from typing import Final, final
from zlib import crc32

from gateway.common.base.line_protocol import BOOLEAN, NUMBER
from gateway.values.model import Value

SEPARATOR: Final = b"\xff"  # between the values of a reading; UTF-8 never has this byte
_NO_TEXTS: Final = (f"{NUMBER}=".encode(), f"{BOOLEAN}=".encode())  # how the content of such a value begins


@final
class SeriesSet:
    """The series of a reading, in the message's order. It never changes, so messages of one shape can share it.

    ``source`` names the device: its topic, or the same text for all topics of a Sparkplug node or device.
    """

    def __init__(self, source: str, names: list[str], devices: list[str]) -> None:
        self.source = source
        self.names = names
        self.devices = devices  # each ``Value.device`` once
        self.digest: int = crc32("\n".join(names).encode())


@final
class TimedReading:
    """``time`` is in UTC ms. ``content`` is the ``Value.content`` of each series, joined with ``SEPARATOR``."""

    def __init__(self, series: SeriesSet, time: int, content: bytes, is_dated: bool) -> None:
        self.series = series
        self.time = time
        self.content = content
        self.is_dated = is_dated  # by its device, and not by its arrival
        self.is_historical: bool = False  # its sender says that it comes from a buffer
        self.is_in_batch: bool = False  # its message has several samples of a series under this time
        self.tie: int = 0  # the rule's result

    def fingerprint(self) -> int:
        return crc32(self.content, self.series.digest)

    def repeats(self, before: TimedReading) -> bool:
        """Tell whether nothing has changed, or at least a number or boolean has not. A text may only name a device."""
        if self.series.digest != before.series.digest:
            return False
        pairs = zip(self.content.split(SEPARATOR), before.content.split(SEPARATOR), strict=False)
        return self.content == before.content or any(own == other and own.startswith(_NO_TEXTS) for own, other in pairs)

    def checksums(self) -> list[int]:
        """Return the ``Value.content_checksum`` of each series."""
        return [crc32(content) for content in self.content.split(SEPARATOR)]


@final
class Grouped:
    """The ``readings`` of a message, in order of time."""

    def __init__(self, readings: list[TimedReading], reading_of_value: list[TimedReading]) -> None:
        self.readings = readings
        self._reading_of_value = reading_of_value

    def ties(self) -> list[int]:
        """Return the tie of each value."""
        return [reading.tie for reading in self._reading_of_value]


@final
class SampleCounter:
    """Assigns the values of one message, in their order, to its readings."""

    def __init__(self) -> None:
        self._counts: dict[tuple[str, int], int] = {}

    def key_of(self, value: Value) -> tuple[int, int]:
        """Return the value's time, and which sample of its series it is under that time."""
        time = value.time - value.shift
        sample = self._counts.get((value.series, time), 0)
        self._counts[value.series, time] = sample + 1
        return time, sample


def readings_in(source: str, values: list[Value]) -> Grouped:
    """Group the values of a message, which must have their ``series`` and ``fields``."""
    if not values:
        return Grouped([], [])
    if _are_one_reading(values):
        reading = _reading_of(source, values[0].time, values)
        return Grouped([reading], [reading] * len(values))

    samples = SampleCounter()
    keys = [samples.key_of(value) for value in values]
    groups: dict[tuple[int, int], list[Value]] = {}
    for key, value in zip(keys, values, strict=True):
        groups.setdefault(key, []).append(value)
    readings: dict[tuple[int, int], TimedReading] = {}
    for time, sample in sorted(groups):
        reading = _reading_of(source, time, groups[time, sample])
        reading.is_in_batch = (time, 1) in groups
        readings[time, sample] = reading
    return Grouped(list(readings.values()), [readings[key] for key in keys])


def _are_one_reading(values: list[Value]) -> bool:
    time = values[0].time
    for value in values:
        if value.time != time or value.shift:
            return False
    return len({value.series for value in values}) == len(values)


def _reading_of(source: str, time: int, values: list[Value]) -> TimedReading:
    devices = list(dict.fromkeys([value.device for value in values]))
    series = SeriesSet(source, [value.series for value in values], devices)
    content = SEPARATOR.join([value.content() for value in values])
    reading = TimedReading(series, time, content, any(value.from_device for value in values))
    reading.is_historical = values[0].historical
    return reading
