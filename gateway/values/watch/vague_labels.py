"""Weigh whether a field such as "id" tells several devices apart. This is a guess, so it never changes a name.

Each change of the field is evidence for or against several devices. A content that returns again and again speaks for
them. A content that comes once, a counter that runs on across the contents, and long turns speak against them.
"""

import re
from typing import Final, final

from gateway.values.watch.counters import is_step_of_counter
from gateway.values.watch.turns import STAY_MS, Turns

_LIKELY: Final = 3  # evidence
_EVIDENCE_MAX: Final = 8
_CONTENTS_MAX: Final = 64
_GONE_MS: Final = 3_600_000  # after so long, a content that does not return is no device any more
_SUSPECTED_CHANGES: Final = 16  # a field's first changes, which may be the first round of its devices
_COUNTER_STEPS: Final = 7  # of +1 in a row, after which a field may be a counter that overflows
_RETURNS_IN_A_ROW: Final = 3  # over which a reading must follow the label, or run on across it
_NEARER: Final = 4  # times, by which a reading must be nearer to its own last one than to the other's
_JUMP: Final = 0.1  # of a reading's size
_LARGE_JUMP: Final = 0.2
_TOKEN: Final = re.compile(r"(?=.*\d)[\w-]{8,}")  # such as a UUID
_NUMBERED: Final = re.compile(r"(.*?)(\d{1,18})")

type Readings = dict[str, float]  # the numbers beside a label, by name


@final
class Sighting:
    """The last turn of a content."""

    def __init__(self, readings: Readings, arrived: int) -> None:
        self.readings = readings
        self.arrived = arrived
        self.messages: int = 1
        self.has_stayed: bool = False
        self.has_returned: bool = False


@final
class VagueLabel(Turns):
    """Under a name that ``is_telling``, the first evidence casts doubt. Under another, the readings must follow."""

    def __init__(self, owner: str, is_telling: bool) -> None:
        super().__init__(owner)
        self.is_telling = is_telling
        self.may_name_device: bool = True
        self.evidence: int = 0
        self.is_likely: bool = False  # until all evidence is gone
        self.suspicions_left: int = _SUSPECTED_CHANGES
        self.sightings: dict[str, Sighting] = {owner: Sighting({}, 0)}
        self._steps: int = 0
        self._followers: dict[str, int] = {}  # returns in a row, by the reading that has returned with its label
        self._runs: dict[str, int] = {}  # likewise for a reading that has risen across the labels, negative if fallen

    def doubts(self, content: str) -> bool:
        """The owner's readings stay good, so a series has good readings of one device."""
        return content != self.owner and self._casts_doubt()

    def _casts_doubt(self) -> bool:
        return self.is_likely or (self.is_telling and self.evidence > 0)

    def devices(self) -> int:
        return sum([sighting.has_returned for sighting in self.sightings.values()])

    def is_worth_saving(self) -> bool:
        return self.is_telling or self.is_likely

    def needs_no_weighing(self, content: str, arrived: int) -> bool:
        """Without evidence, that holds for a content that goes on, and for one that there is no room for."""
        if self.evidence > 0 or self.messages == 0:
            return False
        if not self.may_name_device:
            return True
        if content == self.content:
            return content == self.owner or not self.has_stayed(STAY_MS, arrived)
        return content not in self.sightings and len(self.sightings) == _CONTENTS_MAX and not self._has_gone(arrived)

    def lacks_first_readings(self) -> bool:
        return self.messages == 0 and self.is_telling

    def lacks_last_readings(self) -> bool:
        """A sighting has the readings of its turn's first message."""
        return self.messages > 1 or (self.messages == 1 and self.changes == 0 and not self.is_telling)

    def _has_gone(self, now: int) -> bool:
        """Tell whether the oldest content is no device any more."""
        return now - next(iter(self.sightings.values())).arrived >= _GONE_MS

    def makes_room_for(self, content: str, arrived: int, may_grow: bool) -> bool:
        """Tell whether a content can be weighed."""
        if content in self.sightings or (may_grow and len(self.sightings) < _CONTENTS_MAX):
            return True
        if not self._has_gone(arrived):
            return False
        del self.sightings[next(iter(self.sightings))]
        return True

    def weigh(self, content: str, now: Readings, before: Readings, arrived: int) -> None:
        """Call this before ``see``, for a change of the content. ``before`` is empty if it is not known."""
        own, other = self.sightings.pop(content, None), self.sightings.get(self.content)
        sighting = self.sightings[content] = Sighting(now, arrived)
        sighting.has_returned = own is not None and self.messages > 0
        self.is_unsaved = self.is_unsaved or (own is None and self._casts_doubt())
        if other is None or self.messages == 0:
            return
        other.readings, other.messages = before or other.readings, self.messages
        other.has_stayed = self.has_stayed(STAY_MS, arrived)
        self._steps = self._steps + 1 if _is_successor(content, self.content) else 0
        self.is_telling = self.is_telling and (self._steps < _COUNTER_STEPS or self.evidence > 0)
        speaks_for_devices = own is not None and self._weigh_return(now, own, other)
        may_be_reweighed = own is not None and not own.has_returned and self.is_telling and self.evidence == 0
        if own is None or may_be_reweighed:  # a single return says no more than a new content
            self._weigh_newcomer(content, now, other)
        else:
            self.add_evidence(1 if speaks_for_devices else -1)

    def settle(self, now: int) -> None:
        """Call this after ``see``. A content that has long been alone is a replacement, or the next batch."""
        ms = _GONE_MS if self.is_likely else STAY_MS
        if self.hand_over_after(ms, now):
            self.suspicions_left //= 4
            self.add_evidence(-_EVIDENCE_MAX)
        elif self.content == self.owner and self.has_stayed(max(_GONE_MS, 2 * self.owner_pause), now):
            self.add_evidence(-_EVIDENCE_MAX)

    def take_as_likely(self) -> None:
        self.add_evidence(max(_LIKELY - self.evidence, 0))

    def add_evidence(self, weight: int) -> None:
        was_likely, has_cast_doubt = self.is_likely, self._casts_doubt()
        self.evidence = min(max(self.evidence + weight, 0), _EVIDENCE_MAX)
        self.is_likely = self.evidence >= _LIKELY or (was_likely and self.evidence > 0)
        self.is_unsaved = self.is_unsaved or self.is_likely != was_likely or has_cast_doubt != self._casts_doubt()

    def _weigh_newcomer(self, content: str, now: Readings, other: Sighting) -> None:
        """Before any content can return, only a jump of the readings tells of a second device."""
        may_be_message_id = other.messages <= 2  # a message may come twice
        is_counted = may_be_message_id and self._steps > 0
        is_token = may_be_message_id and _TOKEN.fullmatch(content) is not None and content[:3] != self.content[:3]
        has_jumped = _has_jumped(now, other.readings, _LARGE_JUMP if is_counted else _JUMP)
        owner = self.sightings.get(self.owner)
        if self.evidence > 0 and owner is not None:
            has_jumped = has_jumped or _has_jumped(now, owner.readings, _JUMP)
        may_number_devices = has_jumped and not (content.isdecimal() and _number_in(content) > _SUSPECTED_CHANGES)
        if is_token or (is_counted and not may_number_devices):
            self.suspicions_left = 0
        if self.is_telling and self.suspicions_left > 0 and has_jumped and not self.is_likely:
            if self.evidence == 0:  # only returns can make several devices likely
                self.add_evidence(1)
        elif may_be_message_id or self.suspicions_left == 0:
            self.add_evidence(-1)
        if self.suspicions_left > 0:
            self.suspicions_left -= 1
            self.is_unsaved = self.is_unsaved or self.is_telling

    def _weigh_return(self, now: Readings, own: Sighting, other: Sighting) -> bool:
        """Tell whether the return of a content speaks for several devices."""
        followers: dict[str, int] = {}
        runs: dict[str, int] = {}
        for name, number in now.items():
            if name in own.readings and name in other.readings:
                first, second = own.readings[name], other.readings[name]
                if _NEARER * abs(number - first) < abs(number - second):
                    followers[name] = self._followers.get(name, 0) + 1
                elif first < second < number:
                    weight = _RETURNS_IN_A_ROW if is_step_of_counter(name, second, number) else 1
                    runs[name] = max(self._runs.get(name, 0), 0) + weight
                elif first > second > number:
                    runs[name] = min(self._runs.get(name, 0), 0) - 1
        self._followers, self._runs = followers, runs
        has_counter = any(abs(count) >= _RETURNS_IN_A_ROW for count in runs.values())
        shares_no_series = len(now) > 0 and len(other.readings) > 0 and now.keys().isdisjoint(other.readings)
        if has_counter or shares_no_series or (own.has_stayed and other.has_stayed):
            return False
        takes_turns = own.messages == 1 or other.messages == 1  # a state lasts
        beyond_chance = _RETURNS_IN_A_ROW + len(now) // 4  # one of many readings soon follows by chance
        is_followed = any(count >= beyond_chance for count in followers.values())
        return self.is_telling or (takes_turns and is_followed) or (self.is_likely and not own.readings)


def _has_jumped(now: Readings, before: Readings, share: float) -> bool:
    """No reading counts as a jump while a counter runs on."""
    shared = [name for name in now if name in before]
    if any(is_step_of_counter(name, before[name], now[name]) for name in shared):
        return False
    return any(abs(now[name] - before[name]) > share * max(abs(now[name]), abs(before[name])) for name in shared)


def _number_in(content: str) -> int:
    found = _NUMBERED.fullmatch(content)
    return -1 if found is None else int(found[2])


def _is_successor(content: str, last: str) -> bool:
    return _number_in(last) >= 0 and _number_in(content) == _number_in(last) + 1
