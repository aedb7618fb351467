"""What the gateway remembers of each series in order to number its readings, and how that stays bounded.

``rules`` decides what to add. Times are UTC ms. When the memory is full, the series that have more than their share
forget the readings that arrived first, and keep only the periods that those covered, and their fingerprints.
"""

from collections import deque
from hashlib import blake2b
from typing import Final, NamedTuple, final

from gateway.values.ties.fingerprints import GENERATION_SIZE, Generation
from gateway.values.ties.readings import Readings

SERIES_MAX: Final = 50_000
READINGS_MAX: Final = 100_000  # of all series, at 24 to 48 bytes each
SERIES_READINGS_MAX: Final = 16_384  # of one series, and of its backlog, so that each change is a short step
BACKLOG_READINGS_MAX: Final = 100_000
IDLE_MS: Final = 3_600_000  # after which a series gives its place to a new one
PERIODS_MAX: Final = 4
PAUSE_MS: Final = 120_000  # readings that are further apart belong to different periods
_SHARE_MIN: Final = 4


class NumberedReading(NamedTuple):
    digest: int  # of its series
    time: int
    position: int
    tie: int
    checksum: int


@final
class ForgottenPeriod:
    """Device times of which the database has readings, with ties below ``free_tie``."""

    def __init__(self, first: int, last: int, free_tie: int, is_assumed: bool) -> None:
        self.first = first
        self.last = last
        self.free_tie = free_tie
        self.is_assumed = is_assumed  # a crash hides whether readings arrived


@final
class Series:
    def __init__(self, digest: int) -> None:
        self.digest = digest  # identifies it across restarts
        self.name_hash: int = 0  # identifies it in this process, once it has been looked up
        self.readings = Readings()
        # Old readings that were delivered lately. They are kept apart, so as not to displace new ones.
        self.backlog: Readings | None = None
        self.forgotten: list[ForgottenPeriod] = []
        self._forgotten_until: int = 0  # the end of the newest period
        # the reading that arrived last
        self.previous_time: int = 0
        self.previous_tie: int = 0
        self.previous_position: int = 0
        self.previous_arrival: int = 0
        self.previous_was_repeat: bool = False
        self.visit_position: int = 0  # of the reading with which the series last came to ``previous_time``
        self.batch_tie: int = 0  # of the first sample under ``previous_time`` in that reading's message
        # the reading with which its times went back into a forgotten period; 0 while they are outside
        self.went_back_to: int = 0
        self.went_back_at: int = 0
        # its newest time when the older and the newer generation of fingerprints began
        self.fingerprinted_after: int = 0
        self.next_fingerprinted_after: int = 0

    def newest_time(self) -> int:
        newest = self.readings.time(self.readings.count - 1) if self.readings.count else 0
        return max(newest, self._forgotten_until)

    def numbered(self, index: int) -> NumberedReading:
        readings = self.readings
        return NumberedReading(
            self.digest, readings.time(index), readings.position(index), readings.tie(index), readings.checksum(index)
        )

    def forgotten_at(self, time: int) -> ForgottenPeriod | None:
        """Of periods that overlap, return the one with the most ties."""
        if time > self._forgotten_until:
            return None
        found: ForgottenPeriod | None = None
        for period in self.forgotten:
            if period.first <= time <= period.last and (found is None or period.free_tie > found.free_tie):
                found = period
        return found

    def forget_older_half(self) -> None:
        readings = self.readings
        if not readings.is_in_order:
            self._forget_by_arrival()
            return
        count = readings.count - readings.count // 2
        first = readings.time(0)
        last = readings.time(count - 1)
        if last - first <= PAUSE_MS:  # there can be no pause between them
            self._note_forgotten(first, last, 0)
        else:
            for index in range(count):
                time = readings.time(index)
                self._note_forgotten(time, time, 0)
        readings.remove_first(count)

    def _forget_by_arrival(self) -> None:
        """A time that stays keeps its first reading, whose message carries no tie, and its highest tie."""
        readings = self.readings
        by_arrival = sorted([(readings.position(index), index) for index in range(readings.count)])
        kept: set[int] = set()
        kept_times: set[int] = set()
        for _, index in reversed(by_arrival):
            if len(kept) >= readings.count // 2:
                break
            kept.add(index)
            time = readings.time(index)
            if time not in kept_times:
                kept_times.add(time)
                kept.add(readings.first_beside(index))
                if index + 1 < readings.count and readings.time(index + 1) == time:
                    kept.add(readings.last_at(time))
        for index in range(readings.count):
            time = readings.time(index)
            if time not in kept_times:
                self._note_forgotten(time, time, readings.tie(index))
        readings.keep_only(sorted(kept))

    def _note_forgotten(self, first: int, last: int, tie: int) -> None:
        for period in self.forgotten:
            if not period.is_assumed and period.first - PAUSE_MS <= first <= period.last + PAUSE_MS:
                period.first = min(period.first, first)
                period.last = max(period.last, last)
                self._forgotten_until = max(self._forgotten_until, last)
                period.free_tie = max(period.free_tie, tie + 1)
                return
        self.add_period(ForgottenPeriod(first, last, tie + 1, is_assumed=False))

    def add_period(self, period: ForgottenPeriod) -> None:
        self.forgotten.append(period)
        self._forgotten_until = max(self._forgotten_until, period.last)
        if len(self.forgotten) > PERIODS_MAX:
            self._join_two_periods()

    def _join_two_periods(self) -> None:
        """Close the pause that is shortest for its age: late readings are least likely to fall into that one."""
        periods = self.forgotten
        periods.sort(key=_start_of)
        newest = self.newest_time()
        shares: list[float] = []
        for index in range(len(periods) - 1):
            began = periods[index].last
            shares.append((periods[index + 1].first - began) / (newest - began + 1))
        shortest = shares.index(min(shares))
        earlier = periods[shortest]
        later = periods.pop(shortest + 1)
        earlier.last = max(earlier.last, later.last)
        earlier.free_tie = max(earlier.free_tie, later.free_tie)
        earlier.is_assumed = earlier.is_assumed and later.is_assumed


def _start_of(period: ForgottenPeriod) -> int:
    return period.first


@final
class TieMemory:
    def __init__(
        self, readings_max: int = READINGS_MAX, series_max: int = SERIES_MAX, generation_size: int = GENERATION_SIZE
    ) -> None:
        self.by_digest: dict[int, Series] = {}
        self.count: int = 0  # of the readings of all series
        self.has_changed: bool = False  # since the last snapshot
        self.unsaved: list[NumberedReading] = []  # must be on disk before their ties reach a database
        self.guesses: int = 0  # readings whose ties were decided without knowing the earlier ones
        self._readings_max = readings_max
        self._series_max = series_max
        self._by_hash: dict[int, Series] = {}  # much faster than making a digest
        self._rotation: deque[Series] = deque()  # the order in which series are examined when room is needed
        self._backlog_count: int = 0
        self._generation_size = generation_size
        self.generations: list[Generation] = []  # of fingerprints; the last two

    def series_named(self, name: str, arrived: int) -> Series | None:
        """Return None if the series is new and there is no room for it."""
        name_hash = hash(name) >> 2  # stays a small integer in compiled code
        series = self._by_hash.get(name_hash)
        if series is None:
            series = self.series_of(int.from_bytes(blake2b(name.encode(), digest_size=7).digest(), "big"), arrived)
            if series is not None:
                series.name_hash = name_hash
                self._by_hash[name_hash] = series
        return series

    def series_of(self, digest: int, arrived: int) -> Series | None:
        series = self.by_digest.get(digest)
        if series is None and (len(self.by_digest) < self._series_max or self._remove_idle(arrived)):
            series = Series(digest)
            self.by_digest[digest] = series
            self._rotation.append(series)
        return series

    def _remove_idle(self, now: int) -> bool:
        series = self._rotation.popleft()
        if now - series.previous_arrival < IDLE_MS:
            self._rotation.append(series)
            return False
        del self.by_digest[series.digest]
        self._by_hash.pop(series.name_hash, None)
        self.count -= series.readings.count
        return True

    def add(self, series: Series, time: int, position: int, tie: int, checksum: int) -> None:
        """Remember a reading. This invalidates the indexes into the readings of every series."""
        if series.readings.count >= SERIES_READINGS_MAX:
            self._shrink(series)
        elif self.count >= self._readings_max:
            self._rotation.rotate(-1)
            examined = self._rotation[0]
            if examined.readings.count >= max(self._readings_max // len(self._rotation), _SHARE_MIN):
                self._shrink(examined)
        series.readings.add(time, position, tie, checksum)
        self.count += 1
        self.has_changed = True

    def _shrink(self, series: Series) -> None:
        self.count -= series.readings.count
        series.forget_older_half()
        self.count += series.readings.count

    def has_fingerprint(self, fingerprint: int) -> bool:
        return any(generation.has(fingerprint) for generation in self.generations)

    def has_all_fingerprints(self, series: Series, time: int) -> bool:
        """Tell whether a reading that has arrived under this time would still have its fingerprint."""
        return len(self.generations) > 0 and time > series.fingerprinted_after

    def add_fingerprint(self, fingerprint: int) -> None:
        if not self.generations or self.generations[-1].room == 0:
            for series in self.by_digest.values():
                newest = series.newest_time()
                series.fingerprinted_after = series.next_fingerprinted_after if self.generations else newest
                series.next_fingerprinted_after = newest
            del self.generations[:-1]
            self.generations.append(Generation(self._generation_size))
        self.generations[-1].add(fingerprint)

    def restore_fingerprints(self, packed_generations: list[bytes]) -> None:
        """Call after restoring the series. A crash may have lost fingerprints, so a missing one proves nothing yet."""
        for series in self.by_digest.values():
            series.fingerprinted_after = series.newest_time()
            series.next_fingerprinted_after = series.fingerprinted_after
        for data in packed_generations[-2:]:
            generation = Generation(self._generation_size)
            generation.restore(data)
            self.generations.append(generation)

    def add_to_backlog(self, series: Series, time: int, position: int, checksum: int) -> None:
        if self._backlog_count >= BACKLOG_READINGS_MAX:
            self._backlog_count = 0
            for other in self.by_digest.values():
                if other.backlog is not None:
                    other.backlog.keep_only([other.backlog.count - 1])
                    self._backlog_count += 1
        readings = series.backlog
        if readings is None:
            readings = Readings()
            series.backlog = readings
        elif readings.count >= SERIES_READINGS_MAX:
            self._backlog_count -= readings.count - 1
            readings.keep_only([readings.count - 1])
        readings.add(time, position, 0, checksum)
        self._backlog_count += 1
