"""The parts of a message's reading that the watch looks at. With a plan, most values are never made."""

from typing import Final, final

from gateway.values.model import STEP_WORK, SteppedReading, Value
from gateway.values.plans.plan import Match, Slot
from gateway.values.watch.memory import ERROR_ENDING, NUMBERS, Memory

WORK_MAX: Final = 20 * STEP_WORK  # a larger message would hold up the other clients at its arrival


@final
class View:
    """``notable`` has the values that may say something new: all of them, unless the memory knows their plan.

    It is empty if the message is unreadable, too large, or was already converted by a gateway.
    """

    def __init__(self, reading: SteppedReading, memory: Memory) -> None:
        self.reading = reading
        self.notable: list[Value] = []
        self.devices: list[Value] = reading.plan.devices if isinstance(reading, Match) else []  # see ``Result``
        self.is_readable: bool = True
        self.is_whole: bool = True  # ``notable`` has all values
        self.has_uncertain: bool = False  # some value is uncertain by its own message
        self.has_new_series: bool = False  # the memory has left some for the next message
        self.newest_time: int = 0  # that the device has given a value, as it gave it
        self.first_name: str = ""
        if isinstance(reading, Match):
            self._take_match(reading, memory)
        else:
            self._take_result()

    def values(self) -> list[Value]:
        if not self.is_whole:
            self.reading.advance()
            return self.reading.result.values
        return self.notable

    def names(self) -> list[str]:
        reading = self.reading
        if isinstance(reading, Match):
            return [slot.name for slot in reading.plan.slots]
        return [value.name for value in self.notable]

    def texts(self) -> list[str]:
        """Return the reading of each of the ``names`` as text."""
        reading = self.reading
        if isinstance(reading, Match):
            return [reading.text_of(slot) for slot in reading.plan.slots]
        return [str(value.value) for value in self.notable]

    def shape(self) -> int:
        """Return a number that is equal for messages with the same names."""
        reading = self.reading
        if isinstance(reading, Match) and reading.plan.shape:
            return reading.plan.shape
        shape = hash(frozenset(self.names())) >> 2  # compiled code keeps so small a number without an object
        if isinstance(reading, Match):
            reading.plan.shape = shape
        return shape

    def remember_plan(self, memory: Memory) -> None:
        """Call this once the memory has the message's series."""
        reading = self.reading
        is_known = self.is_whole and not self.has_new_series
        if is_known and isinstance(reading, Match) and reading.plan.watched_by is not memory.edition:
            reading.plan.watched_by = memory.edition
            reading.plan.watched_slots = [slot for slot in reading.plan.slots if _is_notable(slot, memory)]

    def _take_match(self, match: Match, memory: Memory) -> None:
        plan = match.plan
        self.newest_time = match.newest_time
        self.first_name = plan.slots[0].name
        self.has_uncertain = plan.has_uncertain
        needs_numbers = memory.has_hex_codes or len(memory.words_since) > 0
        if plan.watched_by is memory.edition and not needs_numbers:
            self.is_whole = False
            for slot in plan.watched_slots:
                self.notable.append(match.value_of(slot))
        else:
            match.advance()
            self.notable = match.result.values

    def _take_result(self) -> None:
        reading = self.reading
        is_read = reading.advance()
        while not is_read and reading.result.work < WORK_MAX:
            is_read = reading.advance()
        result = reading.result
        self.is_readable = is_read and len(result.values) > 0 and result.shape != "decoded values"
        if self.is_readable:
            self.notable = result.values
            self.devices = result.devices
            self.has_uncertain = result.has_uncertain
            self.newest_time = result.newest_time
            self.first_name = result.values[0].name


def _is_notable(slot: Slot, memory: Memory) -> bool:
    """The fixed text of a plan can still be a word or an error in place of a number."""
    series = memory.series.get(slot.name)
    if series is None:
        return False
    may_replace_number = series.holds == NUMBERS or slot.name.endswith(ERROR_ENDING)
    return series.traits.is_notable or (slot.is_fixed_text() and may_replace_number)
