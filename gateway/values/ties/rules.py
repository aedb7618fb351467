"""Decide the tie of each value of one message.

A database keeps one row for each series, time and tie. So a repeat must get the tie of its original, and any other
reading a tie that its time does not have yet. These are the cases, for a device that has sent A and then B:

=========================================  ==========================================================
A new time, also an old one                0
B again under the same time                B's tie
C, or A again, under the same time         the next tie: the clock is coarse or has stopped
A and B again, after another time          their own ties: the device replays its buffer
C under a time that has passed             the next tie: the clock was set back
=========================================  ==========================================================

Under a forgotten time, fingerprints stand in for the readings. ``batches`` compares several samples of one time.
A decision that may be wrong is counted in ``TieMemory.guesses``; docs/design/ties.md lists them.

A message is numbered when it arrives, and carries the result unless all its times were new. One that carries nothing
is numbered again at each delivery. That gives 0 again, or decides now if it could not be read at its arrival.
"""

from typing import Final, final

from gateway.values.model import Value
from gateway.values.ties.batches import Batch, batches_in, has_value
from gateway.values.ties.fingerprints import fingerprint_of, group_by_time, with_tie
from gateway.values.ties.memory import ForgottenPeriod, NumberedReading, Series, TieMemory
from gateway.values.ties.readings import Readings

POSITIONS_PER_MESSAGE: Final = 65_536  # more than a message has values
STOPPED_READINGS: Final = 64  # so many under one time mean a stopped clock, under which a replay cannot be recognised
SEARCHED_MAX: Final = 1024  # of the readings under one time, beside the first
COARSE_MS: Final = 1000  # by which a device's time may jump while its clock runs normally
_TIES_PER_MS: Final = 1_000_000
_OFFSET_RANGE: Final = 0x4000_0000_0000  # keeps a position within 62 bits
NONE: Final = -1


@final
class Numbering:
    """At arrival, call ``decide``. At delivery, call ``begin``, and then ``tie_of`` for each value in turn.

    ``offset`` is the message's place in the log, or 0.
    """

    def __init__(self, memory: TieMemory, offset: int, arrived: int, is_arriving: bool) -> None:
        self.is_retransmitted: bool = False  # its sender may have sent it before
        self.has_own_arrival: bool = False  # this gateway has dated it, so an undated value is never a repeat
        self.is_batch: bool = False  # it has several samples of a series under one time
        self.must_be_carried: bool = False  # the result: numbering it again could give other ties
        self._memory = memory
        self._arrived = arrived
        self._is_arriving = is_arriving
        self._is_logged = offset != 0
        self._start: int = offset % _OFFSET_RANGE * POSITIONS_PER_MESSAGE
        self._fingerprints: dict[int, int] = {}  # of an arriving message's values, by their time
        self._batches: dict[tuple[str, int], Batch] | None = None  # of an arriving message
        # the value that is being numbered
        self._position: int = self._start
        self._time: int = 0
        self._checksum: int = 0

    def decide(self, values: list[Value]) -> list[int]:
        """Return the ties of an arriving message."""
        self.begin(values)
        if self.is_batch:
            self._batches = batches_in(values)
        for time, group in group_by_time(values).items():
            self._fingerprints[time] = fingerprint_of(group)
        ties = [self.tie_of(value) for value in values]
        if self.must_be_carried:
            self._fingerprint_beside_ties(values, ties)
        elif self._is_logged:
            for index, value in enumerate(values):
                value.arrival_position = self._start + index + 1
        for fingerprint in self._fingerprints.values():
            self._memory.add_fingerprint(fingerprint)
        return ties

    def _fingerprint_beside_ties(self, values: list[Value], ties: list[int]) -> None:
        """A plain fingerprint stands for the tie 0. Under a time with other ties, each such value needs its own."""
        tied_groups: dict[int, int] = {}
        for index, value in enumerate(values):
            if ties[index] != 0 and value.time in self._fingerprints:
                tied_groups[value.time] = self._fingerprints.pop(value.time)
        for index, value in enumerate(values):
            if value.from_device and value.time in tied_groups:
                if ties[index] == 0:
                    self._memory.add_fingerprint(fingerprint_of([value]))
                else:
                    self._memory.add_fingerprint(with_tie(tied_groups[value.time], ties[index]))

    def begin(self, values: list[Value]) -> None:
        self.is_batch = any(value.shift != 0 for value in values)

    def tie_of(self, value: Value, carried: int = NONE) -> int:
        """The value must have its ``series`` and ``fields``. ``carried`` is the tie that it got at its arrival."""
        self._position += 1
        if value.arrival_position == self._position and carried == NONE and not self._is_arriving:
            return 0  # a receiver that keeps up gets the very values that ``decide`` has seen
        self._time = value.time - value.shift
        self._checksum = value.content_checksum() ^ value.shift  # equal samples in one message are different readings
        series = self._memory.series_named(value.series, self._arrived)
        if series is None:
            return self._tie_without_memory() if carried == NONE else carried
        is_latest = self._is_arriving or self._position > series.previous_position
        last = series.readings.last_at(self._time)
        if carried != NONE and not self._is_taken(series.readings, value, last, carried):
            if is_latest and (last == NONE or series.readings.tie(last) < carried):  # another gateway has decided it
                self._memory.add(series, self._time, self._position, carried, self._checksum)
                self._note_previous(series, carried, is_repeat=False)
            return carried
        if last == NONE and not is_latest:
            if not self._differs_from_backlog(series):
                return 0
            last = series.readings.last_at(self._time)
        return self._number(series, value, last, is_latest)

    def _number(self, series: Series, value: Value, last: int, is_latest: bool) -> int:
        """``last`` is the index of the last reading under its time. ``is_latest``: no later one of the series came."""
        can_recur = value.from_device or not self.has_own_arrival
        if series.previous_was_repeat and is_latest and self._time != series.previous_time:
            self._end_broken_replay(series)
        repeated_tie = NONE
        if last == NONE:
            tie = self._first_tie(series, value)
        else:
            readings = series.readings
            if not self._is_arriving and readings.tie(readings.first_beside(last)) != 0:
                return 0  # it is the forgotten original: the readings with guessed ties carry them
            if readings.tie(last) != 0:
                self.must_be_carried = True
            if can_recur:
                repeated_tie = self._repeated_tie(series, value, last, is_latest)
            tie = self._next_tie(series, value, last) if repeated_tie == NONE else repeated_tie
        is_repeat = repeated_tie != NONE
        if not is_repeat:
            self._remember(series, tie, last, can_recur)
        if is_latest and not (self.is_retransmitted and is_repeat):
            self._note_previous(series, tie, is_repeat)
        return tie

    def _end_broken_replay(self, series: Series) -> None:
        """A replay repeats each time to its end. What stopped before that may have been a value that returned."""
        readings = series.readings
        last = readings.last_at(series.previous_time)
        if last == NONE:
            return
        previous = readings.first_from_tie(last, series.previous_tie)
        if readings.checksum(previous) != readings.checksum(last):
            series.previous_was_repeat = False
            self._memory.guesses += 1

    def _is_taken(self, readings: Readings, value: Value, last: int, tie: int) -> bool:
        """Tell whether another reading has this tie, because two gateways have counted under one stopped clock."""
        if last == NONE:
            return False
        index = readings.first_from_tie(last, tie)
        if readings.tie(index) != tie or self._is_itself(readings, index):
            return False
        return not has_value(value, readings.checksum(index))  # a sliding window repeats a sample at another place

    def _tie_without_memory(self) -> int:
        """A tie from the value itself overwrites no other value, and is the same for a repeat."""
        if not self._is_arriving:
            return 0
        self.must_be_carried = True
        self._memory.guesses += 1
        return self._checksum % _TIES_PER_MS

    def _differs_from_backlog(self, series: Series) -> bool:
        """Tell whether another old reading was delivered under this time. If so, make it one of the series' own."""
        backlog = series.backlog
        index = NONE if backlog is None else backlog.last_at(self._time)
        if backlog is None or index == NONE:
            self._memory.add_to_backlog(series, self._time, self._position, self._checksum)
            return False
        if self._is_itself(backlog, index) or backlog.checksum(index) == self._checksum:
            return False
        self._memory.add(series, self._time, backlog.position(index), 0, backlog.checksum(index))
        return True

    def _first_tie(self, series: Series, value: Value) -> int:
        """Return the tie for a time under which no reading is remembered."""
        if not self._is_arriving or value.historical:
            return 0
        period = series.forgotten_at(self._time)
        if period is None:
            series.went_back_to = 0
            return 0
        return period.free_tie if self._differs_from_forgotten(series, value, period, 0) else 0

    def _next_tie(self, series: Series, value: Value, last: int) -> int:
        """Return the tie for a reading that repeats none of the remembered ones under its time."""
        readings = series.readings
        tie = readings.tie(last) + 1
        if not self._is_arriving:
            return tie
        period = None if value.historical else series.forgotten_at(self._time)
        if period is not None and tie < period.free_tie:
            return period.free_tie if self._differs_from_forgotten(series, value, period, tie) else tie
        if value.from_device and self._time == series.previous_time and self._time < series.newest_time():
            if self._equals_earlier_visit(series, last):
                self._memory.guesses += 1  # a replay may go on after a reading that had been missing
        return tie

    def _equals_earlier_visit(self, series: Series, last: int) -> bool:
        """Tell whether an equal reading arrived before the series came back to this time."""
        readings = series.readings
        first = readings.first_beside(last)
        for index in range(first, min(last, first + STOPPED_READINGS) + 1):
            if readings.position(index) < series.visit_position and readings.checksum(index) == self._checksum:
                return True
        return False

    def _differs_from_forgotten(self, series: Series, value: Value, period: ForgottenPeriod, tie: int) -> bool:
        """Tell whether the database may have another reading under this time and tie."""
        if not value.from_device:
            return self.has_own_arrival  # the gateway's own clock was set back
        memory = self._memory
        of_group = self._fingerprints.get(value.time)
        if of_group is not None and memory.has_fingerprint(with_tie(of_group, tie)):
            return False
        if memory.has_fingerprint(with_tie(fingerprint_of([value]), tie)):
            return False
        memory.guesses += 1  # even a missing fingerprint is no proof: a replay may group its readings differently
        if memory.has_all_fingerprints(series, self._time):
            return True
        return not self.is_retransmitted and self._seems_set_back(series, period)

    def _seems_set_back(self, series: Series, period: ForgottenPeriod) -> bool:
        """Tell a clock that was set back from a replayed buffer, whose times advance faster than they arrive.

        At first they look alike. A doubled row is then better than an overwritten one, unless the period may be empty.
        """
        if series.went_back_to == 0 or self._time < series.went_back_to:
            series.went_back_to = self._time
            series.went_back_at = self._arrived
        device_ms = self._time - series.went_back_to
        real_ms = self._arrived - series.went_back_at
        if period.is_assumed and real_ms < COARSE_MS:
            return False
        return device_ms <= 2 * real_ms + COARSE_MS

    def _repeated_tie(self, series: Series, value: Value, last: int, is_latest: bool) -> int:
        """Return the tie of the reading that this one repeats, or NONE."""
        readings = series.readings
        batch = None if self._batches is None else self._batches.get((value.series, self._time))
        if batch is None:
            index = self._find_repeated(series, last, is_latest)
            return NONE if index == NONE else readings.tie(index)
        if value is batch.samples[0]:
            start = readings.first_from_tie(last, self._first_repeatable_tie(series, last))
            starts = list(range(start, min(last, start + SEARCHED_MAX) + 1))
            if self.is_retransmitted:
                starts += self._equal_readings(readings, last)
            batch.find_original(readings, starts, last)
            if batch.is_guess:
                self._memory.guesses += 1
        return batch.repeated_ties.get(value.shift, NONE)

    def _find_repeated(self, series: Series, last: int, is_latest: bool) -> int:
        """Return the index of the reading that this one repeats. ``last`` is the last one under its time."""
        readings = series.readings
        is_after_last = self._is_arriving or self._position > readings.position(last)
        if not is_after_last or (self.is_batch and not is_latest):
            return self._find_delivered(readings, last)
        if not is_latest:  # after a crash, an earlier message can have got a later tie
            delivered = self._find_delivered(readings, last)
            if delivered != NONE and self._is_itself(readings, delivered):
                return delivered
        if self.is_retransmitted:
            equal = self._equal_readings(readings, last)
            if len(equal) == 1:  # a value that keeps returning is more likely to have returned again
                return equal[0]
        from_tie = self._first_repeatable_tie(series, last) if is_latest else readings.tie(last)
        start = readings.first_from_tie(last, from_tie)
        for index in range(start, min(last, start + SEARCHED_MAX) + 1):
            if readings.checksum(index) == self._checksum:
                return index
        return NONE

    def _first_repeatable_tie(self, series: Series, last: int) -> int:
        """A replay keeps its order. So a value that equals only a reading before this tie has returned."""
        last_tie = series.readings.tie(last)
        if last - series.readings.first_beside(last) >= STOPPED_READINGS and not self.is_batch:
            return last_tie
        if self._time == series.previous_time:
            begins_batch = self.is_batch and series.previous_position < self._start
            return series.batch_tie if begins_batch else series.previous_tie
        is_replay = series.previous_was_repeat or self._time < series.newest_time()
        return 0 if is_replay else last_tie

    def _find_delivered(self, readings: Readings, last: int) -> int:
        """Find a reading that has been numbered before: itself, or else the equal one that arrived just before it."""
        first = readings.first_beside(last)
        if self._is_itself(readings, first):  # other reading options may have changed its checksum
            return first
        found = NONE
        for index in self._equal_readings(readings, last):
            if found == NONE or readings.position(index) <= self._position:
                found = index
        return found

    def _is_itself(self, readings: Readings, index: int) -> bool:
        return self._is_logged and readings.position(index) == self._position

    def _equal_readings(self, readings: Readings, last: int) -> list[int]:
        first = readings.first_beside(last)
        searched = [first, *range(max(first, last - SEARCHED_MAX) + 1, last + 1)]
        return [index for index in searched if readings.checksum(index) == self._checksum]

    def _remember(self, series: Series, tie: int, last: int, can_recur: bool) -> None:
        """``can_recur``: more readings may come under this time after a crash, so its ties must be saved."""
        memory = self._memory
        readings = series.readings
        if tie != 0:
            self.must_be_carried = True
        if last != NONE and can_recur:
            if readings.first_beside(last) == last:
                memory.unsaved.append(series.numbered(last))
            memory.unsaved.append(NumberedReading(series.digest, self._time, self._position, tie, self._checksum))
        memory.add(series, self._time, self._position, tie, self._checksum)

    def _note_previous(self, series: Series, tie: int, is_repeat: bool) -> None:
        if self._time != series.previous_time or series.previous_position < self._start:
            series.batch_tie = tie
        if self._time != series.previous_time:
            series.visit_position = self._position
        series.previous_time = self._time
        series.previous_tie = tie
        series.previous_position = self._position
        series.previous_arrival = self._arrived
        series.previous_was_repeat = is_repeat
