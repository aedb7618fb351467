"""Decide the tie of each reading of an arriving message.

A database keeps one row for each series, time and tie. So a repeat must get the tie of its original, and any other
reading a tie that none of its series has under that time:

1. A repeat gets its original's tie. ``events`` says when an equal message is no repeat.
2. Under a time that its series have used, a reading gets the next tie.
3. Under a time that they have not used, it gets 0.
4. If the gateway cannot know, because it has crashed or forgotten that time, the reading gets a spare tie, which no
   counted reading has. That may double a row, but replaces none. Only a replayed buffer gets 0 again.

docs/design/ties.md has examples, and lists the histories that no rule can tell apart.
"""

from typing import Final, final

from gateway.values.ties.events import SECOND_MS, Sender
from gateway.values.ties.members import Members
from gateway.values.ties.memory import NO_VISIT, Series, Source, TieMemory, Visit
from gateway.values.ties.readings import TimedReading
from gateway.values.ties.recent import NONE, Earlier
from gateway.values.ties.reservations import BLOCK, Reservation

NO_NEW_TIME: Final = 1 << 60
SPARE_FIRST: Final = 500_000
_SPARE_COUNT: Final = 400_000  # leaves room to count on within the millisecond
_SPARES_PER_MESSAGE: Final = 17  # so that the samples of one batch seldom reach the spare tie of the next message
_DOUBTFUL_READINGS: Final = 1000  # are counted under one time; a stopped clock would otherwise be doubted for ever
_STEADY_BYTES_PER_VALUE: Final = 128  # a reading with longer texts is not kept


@final
class Arrival:
    """The arrival of one message at ``arrived``, in UTC ms. ``offset`` is the place that it will have in the log."""

    def __init__(self, memory: TieMemory, offset: int, arrived: int) -> None:
        self.sender: Sender | None = None  # None if equal messages are never events, as for a poll or a will
        self.is_retransmitted: bool = False  # it may have arrived before, although the transport does not know it
        self.was_cut_off: bool = False  # it is sent for the second time, but arrives for the first
        self.is_dated_by_sender: bool = False  # another gateway has set its arrival time, so a repeat has the same
        # the results, beside the tie of each reading
        self.has_ties: bool = False  # a tie other than 0 exists under one of its times, so it must carry its own
        self.possible_doubles: int = 0  # values
        self.oldest_new_time: int = NO_NEW_TIME  # of the readings that are no repeats
        self.late_times: list[int] = []  # of the readings whose series have later rows
        self._memory = memory
        self._offset = offset
        self._arrived = arrived
        # the time of the last reading, and the highest tie that earlier messages have there
        self._time: int = 0
        self._top_of_earlier_messages: int = NONE

    def decide(self, readings: list[TimedReading]) -> None:
        """Set the tie of each reading. They must be in order of time."""
        if not readings:
            return
        source = self._memory.source_of(readings[0], self._arrived)
        is_event = self._is_event(source, readings)
        for reading in readings:
            if self.is_retransmitted and not self._can_repeat(reading):
                self.possible_doubles += len(reading.series.names)
            steady = source.steady
            is_steady = (
                steady is not None
                and reading.time > steady.time
                and reading.series.names == steady.series.names
                and _is_small(reading)
            )
            if is_steady:  # rule 3 in the usual case, without a look at each series
                reading.tie = 0
                self.oldest_new_time = min(self.oldest_new_time, reading.time)
                source.steady = reading
                self._memory.remember(source, reading, source.steady_mask, source.steady_list_id)
            else:
                source.end_steady_run()
                self._decide(source, reading, is_event)

    def _is_event(self, source: Source, readings: list[TimedReading]) -> bool:
        """Tell whether the message needs rows of its own even if it equals the one before."""
        sender, last = self.sender, readings[-1]
        if sender is None or not last.is_dated or last.is_historical:
            return False
        newest = source.newest
        if last.time != newest.time:
            is_clock_set_back = last.time < newest.time and self._arrived - last.time < SECOND_MS
            if last.time > newest.time or is_clock_set_back:
                newest.begin(last.time, self._arrived, sender)
            return False
        is_event = newest.is_event(self._arrived, sender, self.was_cut_off, self._memory.is_connected)
        return is_event and len(readings) == 1 and not self.is_retransmitted

    def _decide(self, source: Source, reading: TimedReading, is_event: bool) -> None:
        known = _Known(reading, [self._memory.series_of(source, name) for name in reading.series.names])
        if known.has_later_rows:
            self.late_times.append(reading.time)
        lists = self._memory.member_lists
        if self._needs_search(reading, known):
            known.add(source.recent.under(reading.time, known.members, lists, reading.fingerprint()))
        if reading.time != self._time:
            self._time = reading.time
            self._top_of_earlier_messages = known.top
        self.has_ties = self.has_ties or known.top > 0

        is_within_replay = known.last < known.top
        if self._can_repeat(reading) and (is_within_replay or not is_event):
            original = known.original_tie()
            if original != NONE:
                reading.tie = original
                known.note(is_repeat=True)
                return
            if self.is_retransmitted and known.equal_ties:
                reading.tie = known.equal_ties[-1]  # its series have moved on, and stay where they are
                return

        reading.tie = self._unused_tie(source, reading, known)
        self.oldest_new_time = min(self.oldest_new_time, reading.time)
        self.has_ties = self.has_ties or reading.tie > 0
        if self._can_repeat(reading) and reading.tie > 0:
            self._reserve(reading, known)
            if reading.tie < known.doubtful_below or self._overlaps_earlier_batch(reading, known):
                self.possible_doubles += len(known.series)
        list_id = lists.id_of(known.members)
        self._memory.remember(source, reading, known.members.mask, list_id)
        begins_steady_run = known.is_newest and known.is_certain and reading.tie == 0 and _is_small(reading)
        if begins_steady_run:
            source.steady = reading
            source.steady_mask = known.members.mask
            source.steady_list_id = list_id
        else:
            known.note(is_repeat=False)

    def _can_repeat(self, reading: TimedReading) -> bool:
        """A reading that this gateway has dated is always a new one."""
        return reading.is_dated or self.is_dated_by_sender

    def _needs_search(self, reading: TimedReading, known: _Known) -> bool:
        """Tell whether the reading may meet an earlier one than the last of its series."""
        if known.is_late:
            return True
        if known.top == NONE:  # the time is new
            return False
        is_time_of_this_message = reading.time == self._time and self._top_of_earlier_messages == NONE
        if is_time_of_this_message or not self._can_repeat(reading):
            return False
        is_within_replay = known.last < known.top
        return is_within_replay or self.is_retransmitted or reading.is_in_batch

    def _overlaps_earlier_batch(self, reading: TimedReading, known: _Known) -> bool:
        """Batches may overlap within one time, or a value may have returned. Both look the same."""
        if not reading.is_in_batch or not known.equal_ties:
            return False
        return known.equal_ties[0] <= self._top_of_earlier_messages

    def _unused_tie(self, source: Source, reading: TimedReading, known: _Known) -> int:
        """Rules 2 to 4."""
        is_live = False  # so it doubles no row, even if a clock that was set back has used its time before
        if not self._is_cut_by_crash(reading, known):
            if known.top != NONE and known.is_complete:
                return known.top + 1  # rule 2
            if known.is_complete and not self._is_forgotten(source, reading, known):
                return 0  # rule 3
            known.is_certain = False
            if known.top == NONE:
                source.note_pace(reading.time, self._arrived)
                is_replay = self._can_repeat(reading) and (source.is_in_burst or reading.is_historical)
                if is_replay and not self._shares_times(known):
                    return 0  # the exception of rule 4
                is_live = source.keeps_lag and known.is_newest and not is_replay
        tie = max(known.top + 1, self._spare_tie(reading, known))
        known.doubtful_below = 0 if is_live else tie + _DOUBTFUL_READINGS
        return tie

    def _is_cut_by_crash(self, reading: TimedReading, known: _Known) -> bool:
        """A series that shares times may have used its first time after a crash, with any number of ties."""
        reservations = self._memory.reservations.by_digest
        if not reservations or not self._can_repeat(reading):
            return False
        return any(series.live is NO_VISIT and series.digest in reservations for series in known.series)

    def _is_forgotten(self, source: Source, reading: TimedReading, known: _Known) -> bool:
        """Tell whether the series may have used a time under which no reading is remembered."""
        if known.is_late:
            return reading.time <= source.known_after
        # After a crash, the clock may have been set back too. Only whole seconds are likely to meet earlier times.
        if reading.time > self._memory.lost_until or not reading.is_dated or self.is_retransmitted:
            return False
        return reading.time % SECOND_MS == 0 and all(series.live.time % SECOND_MS == 0 for series in known.series)

    def _shares_times(self, known: _Known) -> bool:
        return any(series.digest in self._memory.reservations.by_digest for series in known.series)

    def _spare_tie(self, reading: TimedReading, known: _Known) -> int:
        """A stopped clock counts on after its reserved ties. Any other gets a tie from the message's offset."""
        reserved_top = NONE
        for series in known.series:
            reservation = self._memory.reservations.by_digest.get(series.digest)
            if reservation is not None and reservation.time == reading.time:
                reserved_top = max(reserved_top, reservation.top)
        if reserved_top != NONE:
            return reserved_top + 1
        return SPARE_FIRST + self._offset * _SPARES_PER_MESSAGE % _SPARE_COUNT

    def _reserve(self, reading: TimedReading, known: _Known) -> None:
        """Save what the series need after a crash. A steady device needs that once, a stopped clock for each block."""
        reservations = self._memory.reservations
        for series in known.series:
            if _needs_reservation(series, reading, reservations.by_digest.get(series.digest)):
                reservations.reserve(series.digest, reading.time, reading.tie, self._offset)


@final
class _Known:
    """What the memory knows of a reading's series under its time."""

    def __init__(self, reading: TimedReading, all_series: list[Series]) -> None:
        self.series = all_series
        self.members = Members([series.number for series in all_series])
        self.is_newest: bool = True  # the time is later than any that the series have had
        self.has_later_rows: bool = False
        self.is_late: bool = False  # a series has had a later time, and comes back to this one
        self.last: int = NONE  # the tie of their last reading under this time
        self.top: int = NONE  # the highest tie there
        self.doubtful_below: int = 0  # a new reading with a lower tie is counted as a possible double
        self.equal_ties: list[int] = []  # of the remembered readings that equal this one, if they were searched
        self.is_complete: bool = True  # ``top`` is certain if the time is remembered at all
        self.is_certain: bool = True  # the tie is no guess
        self._reading = reading
        for series in all_series:
            visit = series.visit_at(reading.time)
            self.is_newest = self.is_newest and reading.time > series.live.time
            self.has_later_rows = self.has_later_rows or reading.time < series.live.time
            self.is_late = self.is_late or (visit is NO_VISIT and reading.time < series.live.time)
            self.last = max(self.last, visit.tie)
            self.top = max(self.top, visit.top)
            self.doubtful_below = max(self.doubtful_below, visit.doubtful_below)

    def add(self, earlier: Earlier) -> None:
        """Add the result of a search in the source's recent readings."""
        self.equal_ties = earlier.equal_ties
        if self.is_late:
            self.top = max(self.top, earlier.top)
            self.is_complete = earlier.is_complete
            if self.top != NONE:  # a replay may group its values differently, and then has other fingerprints
                self.doubtful_below = self.top + _DOUBTFUL_READINGS

    def original_tie(self) -> int:
        """Rule 1: return the tie of the reading that this one repeats, or NONE.

        A replay keeps its order. So a reading that equals only one before the last is a value that has returned.
        """
        if self.last + 1 in self.equal_ties:  # the next of several equal events
            return self.last + 1
        if self.last != NONE and not self._reading.is_in_batch and self._is_unchanged():
            return self.last
        for tie in self.equal_ties:
            if tie > self.last:
                return tie
        return NONE

    def _is_unchanged(self) -> bool:
        time = self._reading.time
        for series, checksum in zip(self.series, self._reading.checksums(), strict=True):
            if series.visit_at(time).tie != self.last or series.checksum_at(time) != checksum:
                return False
        return True

    def note(self, is_repeat: bool) -> None:
        """Tell the series of the reading, which has its tie."""
        reading = self._reading
        visit = Visit(reading.time, reading.tie, max(self.top, reading.tie), self.doubtful_below)
        for series, checksum in zip(self.series, reading.checksums(), strict=True):
            series.note(visit, checksum, is_repeat)


def _needs_reservation(series: Series, reading: TimedReading, reservation: Reservation | None) -> bool:
    """The reading has a tie above 0, and the series has not been told of it yet."""
    visit = series.visit_at(reading.time)
    if reservation is None:
        return visit is not NO_VISIT  # the series shares a time for the first time
    if reservation.time == reading.time:
        return reading.tie > reservation.top  # its block is used up
    if visit is NO_VISIT:  # its first reading after a crash: the clock may have stopped at this newer time
        return series.live is NO_VISIT and reading.time > reservation.time
    return reading.tie // BLOCK != visit.top // BLOCK  # so many ties show a clock that has stopped at another time


def _is_small(reading: TimedReading) -> bool:
    return len(reading.content) <= _STEADY_BYTES_PER_VALUE * len(reading.series.names)
