"""Recognise a repeated batch: the samples of one series and time, in a message that has several under some time.

A batch repeats earlier readings only as a whole, though it may go on after them. It may also begin within an earlier
batch, as when a device sends its last five samples each time. Only distinct values prove that, because different
batches of a toggle often overlap by chance.
"""

from typing import Final, final

from gateway.values.model import Value
from gateway.values.ties.readings import Readings

DISTINCT_SAMPLES_MIN: Final = 3  # two different ones may be a toggle's
_SHIFTS: Final = 1024  # a remembered checksum has its sample's shift in these low bits


@final
class Batch:
    def __init__(self, is_distinct: bool, oldest_time: int, newest_time: int) -> None:
        self.samples: list[Value] = []
        self.is_distinct = is_distinct  # no value of its series recurs in its message
        self.oldest_time = oldest_time  # of its series in its message
        self.newest_time = newest_time
        self.repeated_ties: dict[int, int] = {}  # by the sample's shift; a new sample has none
        self.is_guess: bool = False

    def find_original(self, readings: Readings, starts: list[int], last: int) -> None:
        """``starts`` are the indexes at which it may begin, and ``last`` is that of the last reading under its time."""
        known_until = readings.time(readings.count - 1)
        has_later_time = self.newest_time > known_until
        is_rest_of_time = has_later_time and self.oldest_time == known_until  # as when a buffer fills within a second
        for start in starts:
            count = min(len(self.samples), last + 1 - start)
            if not all(has_value(self.samples[at], readings.checksum(start + at)) for at in range(count)):
                continue
            is_aligned = all(_has_place(self.samples[at], readings.checksum(start + at)) for at in range(count))
            goes_on = has_later_time or count < len(self.samples)
            is_proven = self.is_distinct
            if is_proven and goes_on:  # a sliding window skips no reading, and values that recur can overlap by chance
                reaches_last = start + count > last
                is_proven = reaches_last and not self._has_any_of(readings, starts[0], start)
            self.is_guess = not is_proven and (goes_on or not is_aligned)
            if is_proven or (is_aligned and not is_rest_of_time):
                self.repeated_ties = {self.samples[at].shift: readings.tie(start + at) for at in range(count)}
                return

    def _has_any_of(self, readings: Readings, first: int, end: int) -> bool:
        """Tell whether a sample has the value of a reading from index ``first`` to before ``end``."""
        values = {readings.checksum(index) // _SHIFTS for index in range(first, end)}
        return any(sample.content_checksum() // _SHIFTS in values for sample in self.samples)


def batches_in(values: list[Value]) -> dict[tuple[str, int], Batch]:
    """Return the batches by their series and device time. One sample of a value that recurs is none."""
    by_series: dict[str, list[Value]] = {}
    for value in values:
        by_series.setdefault(value.series, []).append(value)
    found: dict[tuple[str, int], Batch] = {}
    for series, samples in by_series.items():
        different = len({sample.content_checksum() for sample in samples})
        is_distinct = different == len(samples) and different >= DISTINCT_SAMPLES_MIN
        times = [sample.time - sample.shift for sample in samples]
        oldest_time, newest_time = min(times), max(times)
        for sample in samples:
            key = (series, sample.time - sample.shift)
            if key not in found:
                found[key] = Batch(is_distinct, oldest_time, newest_time)
            found[key].samples.append(sample)
    return {key: batch for key, batch in found.items() if batch.is_distinct or len(batch.samples) > 1}


def has_value(sample: Value, checksum: int) -> bool:
    """Tell whether a remembered reading has the sample's value, at any place of a batch.

    In a batch of more than ``_SHIFTS`` samples, a later one is recognised only at its own place.
    """
    return (checksum ^ sample.content_checksum()) < _SHIFTS or _has_place(sample, checksum)


def _has_place(sample: Value, checksum: int) -> bool:
    """Tell whether the reading is this sample at the same place of a batch, or in a message of its own."""
    shift = checksum ^ sample.content_checksum()
    return shift == sample.shift or shift == 0
