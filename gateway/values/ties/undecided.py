"""Count ties at delivery, for a message that may have got none at its arrival.

It may have been too large then, have lacked its birth, have had no destination with exact times, or have been read with
other options. A reading gets the next tie if one of its series has changed since the message before, under the same
time. Messages that were decided and carry no ties never differ under one time, so they get 0 here too.
"""

from collections.abc import Iterator
from typing import Final, NamedTuple, final

from gateway.values.model import STEP_WORK, Value
from gateway.values.ties.readings import SampleCounter
from gateway.values.ties.recent import NONE

SERIES_MAX: Final = 100_000  # of all destinations
REMEMBERED_MAX: Final = 20_000  # readings of the messages that have got a tie


class _Last(NamedTuple):
    time: int
    tie: int
    checksum: int
    offset: int


@final
class _Steps:
    def __init__(self) -> None:
        self._work: int = 0

    def is_step_done(self) -> bool:
        """Count one unit of work."""
        self._work += 1
        return self._work % STEP_WORK == 0


@final
class _Counted:
    """Finds the tie of one reading from the last values of its series."""

    def __init__(self, time: int, offset: int, is_further_sample: bool) -> None:
        self._time = time
        self._offset = offset
        self._is_further_sample = is_further_sample
        self._has_changed = is_further_sample
        self._top: int = NONE

    def compare(self, value: Value, last: _Last | None) -> None:
        if last is None or last.time != self._time:
            return
        has_begun_again = self._offset != 0 and last.offset >= self._offset and not self._is_further_sample
        if not has_begun_again:
            self._top = max(self._top, last.tie)
            self._has_changed = self._has_changed or value.content_checksum() != last.checksum

    def tie(self) -> int:
        return self._top + 1 if self._has_changed else max(self._top, 0)


@final
class DeliveryCounter:
    """Each of its two memories has two generations, and drops the older one when the newer is half of the limit."""

    def __init__(self) -> None:
        self._last: dict[int, _Last] = {}  # by the hash of a stream and a series
        self._older_last: dict[int, _Last] = {}
        self._given: dict[tuple[str, int], list[int]] = {}  # by stream and offset, for a redelivery
        self._older_given: dict[tuple[str, int], list[int]] = {}
        self._given_count: int = 0

    def count(self, stream: str, offset: int, values: list[Value], ties: list[int]) -> Iterator[None]:
        """Set the tie of each value in ``ties``. It yields after each STEP_WORK, and remembers nothing until its end.

        A ``stream`` names messages that come in the order of their ``offset``. A message that is not in the log has the
        offset 0. The values must have their ``series`` and ``fields``.
        """
        steps = _Steps()
        samples = SampleCounter()
        readings: dict[tuple[int, int], list[int]] = {}  # the indexes of their values
        for index, value in enumerate(values):
            readings.setdefault(samples.key_of(value), []).append(index)
            if steps.is_step_done():
                yield None

        given = self._given.get((stream, offset)) or self._older_given.get((stream, offset), [])
        is_given = len(given) == len(readings)
        reading_ties: list[int] = []
        newest: dict[int, _Last] = {}  # what this message adds to ``_last``
        for time, sample in sorted(readings):
            reading = _Counted(time, offset, is_further_sample=sample > 0)
            indexes = readings.pop((time, sample))
            for index in indexes:
                key = hash((stream, values[index].series))
                reading.compare(values[index], newest.get(key) or self._last.get(key) or self._older_last.get(key))
                if steps.is_step_done():
                    yield None
            tie = given[len(reading_ties)] if is_given else reading.tie()
            reading_ties.append(tie)
            for index in indexes:
                value = values[index]
                ties[index] = tie
                newest[hash((stream, value.series))] = _Last(time, tie, value.content_checksum(), offset)
                if steps.is_step_done():
                    yield None

        if offset and not is_given and any(reading_ties):
            self._remember(stream, offset, reading_ties)
        self._last.update(newest)
        if len(self._last) > SERIES_MAX // 2:
            self._older_last = self._last
            self._last = {}

    def _remember(self, stream: str, offset: int, ties: list[int]) -> None:
        if self._given_count > REMEMBERED_MAX // 2:
            self._older_given = self._given
            self._given = {}
            self._given_count = 0
        self._given[stream, offset] = ties
        self._given_count += len(ties)
