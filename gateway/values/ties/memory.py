"""What the gateway remembers in order to decide ties, and how that stays bounded. Times are UTC ms.

Each source has its recent readings, and each of its series the last value that it has sent. ``rule`` decides what to
add. A crash loses all of this except the ``reservations``.
"""

from collections.abc import Callable
from typing import Final, final

from gateway.values.ties.events import NewestTime
from gateway.values.ties.members import IN_MASK, LIST_BYTES_MAX, MemberLists
from gateway.values.ties.readings import TimedReading
from gateway.values.ties.recent import NONE, RecentReadings
from gateway.values.ties.reservations import Reservations, digest_of

SERIES_MAX: Final = 50_000  # a source counts as one more, and a long name as several
READINGS_MAX: Final = 250_000  # of all sources
SOURCE_READINGS_MAX: Final = 65_536  # so that a late reading is inserted quickly
_CHARS_PER_SERIES: Final = 256
_LAG_JITTER_MS: Final = 2000  # a clock of whole seconds, and the network


@final
class Visit:
    """The stay of a series at one time, as of its last reading there. The series of a reading share one."""

    def __init__(self, time: int, tie: int, top: int, doubtful_below: int) -> None:
        self.time = time
        self.tie = tie  # of that reading; NONE if a replay is expected to repeat this time from its beginning
        self.top = top  # the highest tie under this time
        self.doubtful_below = doubtful_below  # a new reading with a lower tie may double a row


NO_VISIT: Final = Visit(0, NONE, NONE, 0)


@final
class Series:
    """A device may send its backlog between live readings, so a series can be at two times at once."""

    def __init__(self, digest: int) -> None:
        self.digest = digest
        self.number: int = 0  # among the series of its source
        self.live: Visit = NO_VISIT  # at its newest time
        self.live_checksum: int = 0  # of its last value there
        self.late: Visit = NO_VISIT  # at the earlier time that it has sent last
        self.late_checksum: int = 0

    def visit_at(self, time: int) -> Visit:
        visit = self.live if time == self.live.time else self.late
        return visit if visit.time == time else NO_VISIT

    def checksum_at(self, time: int) -> int:
        return self.live_checksum if time == self.live.time else self.late_checksum

    def note(self, visit: Visit, checksum: int, is_repeat: bool) -> None:
        live = self.live
        if visit.time >= live.time:
            self.live = visit
            self.live_checksum = checksum
            return
        self.late = visit
        self.late_checksum = checksum
        if is_repeat and live.tie != NONE:  # a replay will also repeat the newest time
            self.live = Visit(live.time, NONE, live.top, live.doubtful_below)


@final
class Source:
    def __init__(self, name: str, known_after: int) -> None:
        self.name = name
        self.known_after = known_after  # ``recent`` has every reading with a later time
        self.recent = RecentReadings()
        self.newest = NewestTime()
        self.series: dict[str, Series] = {}
        self.size: int = _size_of(name)  # towards SERIES_MAX
        # While the same series advance in time, they are not told of each reading. This is the last, with its members.
        self.steady: TimedReading | None = None
        self.steady_mask: int = 0
        self.steady_list_id: int = IN_MASK
        # the last reading under a forgotten time, from which the pace of the next is measured
        self.old_time: int = 0
        self.old_arrival: int = 0
        self.is_in_burst: bool = False
        self.keeps_lag: bool = False  # its times stay equally far behind their arrival, so its readings are live
        self._lag: int = 0  # of the first such reading, or of the last reading of a burst

    def note_pace(self, time: int, arrived: int) -> None:
        """Tell a replayed buffer from a clock that is behind: its times advance over twice as fast as they come."""
        if time == self.old_time:
            return
        is_first = self.old_time == 0
        self.is_in_burst = not is_first and time - self.old_time > 2 * max(arrived - self.old_arrival, 0)
        if is_first or self.is_in_burst or time < self.old_time:
            self._lag = arrived - time
            self.keeps_lag = False
        else:
            self.keeps_lag = abs(arrived - time - self._lag) <= _LAG_JITTER_MS
        self.old_time = time
        self.old_arrival = arrived

    def end_steady_run(self) -> None:
        """Tell the series of their last reading."""
        reading = self.steady
        if reading is not None:
            self.steady = None
            visit = Visit(reading.time, 0, 0, 0)
            for name, checksum in zip(reading.series.names, reading.checksums(), strict=True):
                self.series[name].note(visit, checksum, is_repeat=False)


@final
class TieMemory:
    def __init__(
        self, readings_max: int = READINGS_MAX, series_max: int = SERIES_MAX, list_bytes_max: int = LIST_BYTES_MAX
    ) -> None:
        self.sources: dict[str, Source] = {}  # the one that has been silent for the longest time comes first
        self.reservations = Reservations(series_max)
        self.member_lists = MemberLists(list_bytes_max)
        self.inherited: dict[int, Series] = {}  # known only by their digests, until their sources send
        self.unknown_until: int = 0  # a source that is not remembered may have sent readings up to this time
        self.lost_until: int = 0  # the same for a series; 0 if no series was ever forgotten
        self.reading_count: int = 0
        self.size: int = 0  # towards ``series_max``
        self.is_connected: Callable[[str], bool] = lambda client_id: False
        self._readings_max = readings_max
        self._series_max = series_max

    def assume_lost(self, until: int) -> None:
        """Note that readings up to this time may have rows, although the memory has nothing of their series."""
        self.unknown_until = max(self.unknown_until, until)
        self.lost_until = max(self.lost_until, until)

    def source_of(self, reading: TimedReading, now: int) -> Source:
        """Return the source of an arriving reading. This may forget other sources."""
        while self.size > self._series_max:
            self._forget_silent_source(now)
        source = self.sources.pop(reading.series.source, None)
        if source is not None:
            self.sources[source.name] = source
            return source
        # A device whose clock is ahead may have used any time before its first one.
        known_after = max(self.unknown_until, reading.time - 1) if self.unknown_until else 0
        source = Source(reading.series.source, known_after)
        self.add_source(source)
        return source

    def add_source(self, source: Source) -> None:
        self.sources[source.name] = source
        self.size += source.size
        self.reading_count += source.recent.count

    def series_of(self, source: Source, name: str) -> Series:
        series = source.series.get(name)
        if series is None:
            digest = digest_of(name)
            series = self.inherited.pop(digest, None) or Series(digest)
            series.number = len(source.series)
            source.series[name] = series
            source.size += _size_of(name)
            self.size += _size_of(name)
        return series

    def remember(self, source: Source, reading: TimedReading, mask: int, list_id: int) -> None:
        if source.recent.count >= SOURCE_READINGS_MAX:
            self._shrink(source)
        elif self.reading_count >= self._readings_max:
            for each in self.sources.values():
                self._shrink(each)
        source.recent.add(reading.time, mask, list_id, reading.fingerprint(), reading.tie)
        self.reading_count += 1

    def _shrink(self, source: Source) -> None:
        count = source.recent.count // 4
        if count > 0:
            source.known_after = max(source.known_after, source.recent.forget_oldest(count))
            self.reading_count -= count

    def _forget_silent_source(self, now: int) -> None:
        source = self.sources.pop(next(iter(self.sources)))
        self.size -= source.size
        self.reading_count -= source.recent.count
        self.assume_lost(min(source.recent.newest, now))


def _size_of(name: str) -> int:
    return 1 + len(name) // _CHARS_PER_SERIES
