"""Find one queue's records in a row of the log that has the messages of several queues, without decoding the others.

A row has many target sets if many devices each have their own commands queued. When they return together, each asks
the same rows. So the index is kept in arrays, which take about a quarter of the row's own size.
"""

from array import array
from bisect import bisect_left
from typing import Final, final

from mypy_extensions import i64

from gateway.broker.core.model.record_format import Corrupt, RecordReader, skip_message, skip_target

ALL_QUEUES: Final = -1
_NO_RECORDS: Final[list[int]] = []


@final
class RecordPlace:
    """A queue's record. The positions count bytes from the beginning of the row."""

    def __init__(self, offset: i64, message_position: i64, target_position: i64) -> None:
        self.offset = offset
        self.message_position = message_position
        self.target_position = target_position


def _offset_of(place: RecordPlace) -> int:
    return place.offset


@final
class _Targets:
    """One stored target, which may stand for a run of queues."""

    def __init__(self, first_sid: i64, last_sid: i64, set_index: i64, position: i64) -> None:
        self.first_sid = first_sid
        self.last_sid = last_sid
        self.set_index = set_index
        self.position = position


def _sid_of(targets: _Targets) -> int:
    return targets.first_sid


@final
class RowIndex:
    """``is_damaged``: the row has corrupt data, and the index has only the records before it."""

    def __init__(self, data: bytes, start: i64, sid: i64 = ALL_QUEUES) -> None:
        """``start`` is the position of the row's first offset. An index for a single queue is far cheaper to make."""
        self.is_damaged: bool = False
        self._runs: list[_Targets] = []
        singles: list[_Targets] = []
        records: dict[int, list[int]] = {}  # by target set: the offset and the position of each record, in turn
        reader = RecordReader(data)
        reader.at = start
        count: i64 = 0
        try:
            first_offset = reader.u64()
            count = reader.number()
            for targets in _targets_in(reader, count, sid):
                (singles if targets.first_sid == targets.last_sid else self._runs).append(targets)
                records[targets.set_index] = []
            if records:
                _find_records(reader, first_offset, count, records)
        except Corrupt:
            self.is_damaged = True
        singles.sort(key=_sid_of)
        self._sids = array("q", [targets.first_sid for targets in singles])
        self._set_of_sid = array("i", [targets.set_index for targets in singles])
        self._target_of_sid = array("i", [targets.position for targets in singles])
        starts, numbers = [0], list[int]()
        for set_index in range(max(records, default=-1) + 1):
            numbers.extend(records.get(set_index, _NO_RECORDS))
            starts.append(len(numbers))
        self._starts = array("i", starts)  # of each set's part of ``_numbers``
        self._numbers = array("q", numbers)

    def places_of(self, sid: int) -> list[RecordPlace]:
        """Return a queue's records, in the order of their offsets."""
        targets_by_set: dict[int, int] = {}
        at = bisect_left(self._sids, sid)
        while at < len(self._sids) and self._sids[at] == sid:
            targets_by_set.setdefault(self._set_of_sid[at], self._target_of_sid[at])
            at += 1
        for run in self._runs:
            if run.first_sid <= sid <= run.last_sid:
                targets_by_set.setdefault(run.set_index, run.position)
        places: list[RecordPlace] = []
        for set_index, target_position in targets_by_set.items():
            at, end = self._starts[set_index], self._starts[set_index + 1]
            while at < end:
                places.append(RecordPlace(self._numbers[at], self._numbers[at + 1], target_position))
                at += 2
        if len(targets_by_set) > 1:
            places.sort(key=_offset_of)
        return places


def _targets_in(reader: RecordReader, count: i64, sid: i64) -> list[_Targets]:
    """Read the row's target sets, and return the targets that concern a queue. Raises Corrupt."""
    found: list[_Targets] = []
    set_index: i64 = 0
    while set_index < count:
        end = reader.number()
        end += reader.at
        while reader.at < end:
            position = reader.at
            first_sid = reader.number()
            last_sid = first_sid + skip_target(reader)
            if sid == ALL_QUEUES or first_sid <= sid <= last_sid:
                found.append(_Targets(first_sid, last_sid, set_index, position))
        if reader.at > end:
            raise Corrupt("a target exceeds its set")
        set_index += 1
    return found


def _find_records(reader: RecordReader, offset: i64, count: i64, records: dict[int, list[int]]) -> None:
    """Add the records of the target sets that are keys of ``records``. Raises Corrupt."""
    while reader.more():
        offset += reader.number()
        set_index = reader.number()
        if set_index >= count:
            raise Corrupt("unknown target set")
        position = reader.at
        skip_message(reader)
        own = records.get(set_index)
        if own is not None:
            own.append(offset)
            own.append(position)
