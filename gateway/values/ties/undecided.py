"""Count ties at delivery, for a message that may have got none at its arrival.

It may have been too large then, have had no destination with exact times, or have been read with other options. A
reading gets the next tie if one of its series has changed since the message before, under the same time. Messages that
were decided and carry no ties never differ under one time, so they get 0 here too.
"""

from typing import Final, NamedTuple, final

from gateway.values.model import Value
from gateway.values.ties.readings import TimedReading, readings_in
from gateway.values.ties.recent import NONE

SERIES_MAX: Final = 100_000  # of all destinations
REMEMBERED_MAX: Final = 20_000  # readings of the messages that have got a tie


class _Last(NamedTuple):
    time: int
    tie: int
    checksum: int
    offset: int


@final
class DeliveryCounter:
    """Each of its two memories has two generations, and drops the older one when the newer is half of the limit."""

    def __init__(self) -> None:
        self._last: dict[int, _Last] = {}  # by the hash of a stream and a series
        self._older_last: dict[int, _Last] = {}
        self._given: dict[tuple[str, int], list[int]] = {}  # by stream and offset, for a redelivery
        self._older_given: dict[tuple[str, int], list[int]] = {}
        self._given_count: int = 0

    def ties_of(self, stream: str, offset: int, values: list[Value]) -> list[int]:
        """Return the tie of each value. A ``stream`` names messages that come in the order of their ``offset``.

        A message that is not in the log has the offset 0. The values must have their ``series`` and ``fields``.
        """
        grouped = readings_in("", values)
        readings = grouped.readings
        given = self._given.get((stream, offset)) or self._older_given.get((stream, offset), [])
        is_given = len(given) == len(readings)
        for index, reading in enumerate(readings):
            keys = [hash((stream, name)) for name in reading.series.names]
            checksums = reading.checksums()
            is_further_sample = reading.is_in_batch and index > 0 and readings[index - 1].time == reading.time
            reading.tie = given[index] if is_given else self._count(reading, keys, checksums, offset, is_further_sample)
            for key, checksum in zip(keys, checksums, strict=True):
                self._last[key] = _Last(reading.time, reading.tie, checksum, offset)
        if offset and not is_given and any(reading.tie for reading in readings):
            self._remember(stream, offset, [reading.tie for reading in readings])
        if len(self._last) > SERIES_MAX // 2:
            self._older_last = self._last
            self._last = {}
        return grouped.ties()

    def _count(
        self, reading: TimedReading, keys: list[int], checksums: list[int], offset: int, is_further_sample: bool
    ) -> int:
        top = NONE
        has_changed = is_further_sample
        for key, checksum in zip(keys, checksums, strict=True):
            last = self._last.get(key) or self._older_last.get(key)
            if last is None or last.time != reading.time:
                continue
            if is_further_sample or offset == 0 or last.offset < offset:  # otherwise the stream has begun again
                top = max(top, last.tie)
                has_changed = has_changed or checksum != last.checksum
        return top + 1 if has_changed else max(top, 0)

    def _remember(self, stream: str, offset: int, ties: list[int]) -> None:
        if self._given_count > REMEMBERED_MAX // 2:
            self._older_given = self._given
            self._given = {}
            self._given_count = 0
        self._given[stream, offset] = ties
        self._given_count += len(ties)
