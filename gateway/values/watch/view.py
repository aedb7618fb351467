"""The parts of a message's reading that the watch looks at. With a plan, most values are never made."""

from typing import Final, final

from gateway.values.json_fields import UUID
from gateway.values.model import STEP_WORK, Outline, SteppedReading, Value
from gateway.values.plans.plan import Match, Slot
from gateway.values.watch.label_names import NO_LABEL, POSSIBLE
from gateway.values.watch.memory import ERROR_ENDING, NUMBERS, Memory, traits_of

WORK_MAX: Final = 20 * STEP_WORK  # a larger message would hold up the other clients at its arrival
_LABEL_CHARS_MAX: Final = 128


@final
class View:
    """``notable`` has the values that may say something new: all of them, unless the memory knows their plan.

    It is empty if the message is unreadable, too large, or was already converted by a gateway.
    """

    def __init__(self, reading: SteppedReading, memory: Memory) -> None:
        self.reading = reading
        self.notable: list[Value] = []
        self.outline = reading.plan.outline if isinstance(reading, Match) else reading.result.outline
        self.is_readable: bool = True
        self.is_whole: bool = True  # ``notable`` has all values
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

    def text_at(self, position: int) -> str:
        """Return a reading as text, without making its value."""
        reading = self.reading
        if isinstance(reading, Match):
            return reading.text_of(reading.plan.slots[position])
        return str(self.notable[position].value)

    def labels(self) -> list[tuple[int, str, int]]:
        """Return the position, the name and the kind of each value that may be a label."""
        reading = self.reading
        if isinstance(reading, Match) and reading.plan.labels is not None:
            return reading.plan.labels
        labels: list[tuple[int, str, int]] = []
        for position, value in enumerate(self.values()):
            content = value.value
            if isinstance(content, str):
                kind = _kind_of_text(value, content)
            else:
                kind = traits_of(value.name).number_kind if type(content) is int else NO_LABEL
            if kind != NO_LABEL and not value.is_tag:
                labels.append((position, value.name, kind))
        if isinstance(reading, Match):
            reading.plan.labels = labels
        return labels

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
        is_known = self.is_whole and memory.knows_all_series
        if is_known and isinstance(reading, Match) and reading.plan.watched_by is not memory.edition:
            reading.plan.watched_by = memory.edition
            reading.plan.watched_slots = [slot for slot in reading.plan.slots if _is_notable(slot, memory)]

    def _take_match(self, match: Match, memory: Memory) -> None:
        plan = match.plan
        self.newest_time = match.newest_time
        self.first_name = plan.slots[0].name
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
        self.outline = result.outline if is_read else Outline()
        self.is_readable = is_read and len(result.values) > 0 and result.shape != "decoded values"
        if self.is_readable:
            self.notable = result.values
            self.newest_time = result.newest_time
            self.first_name = result.values[0].name


def _kind_of_text(value: Value, text: str) -> int:
    if not 0 < len(text) <= _LABEL_CHARS_MAX or "." in value.number:
        return NO_LABEL
    traits = traits_of(value.name)
    kind = traits.number_kind if value.number else traits.text_kind
    is_uuid_of_item = kind > POSSIBLE and value.item != 0 and UUID.fullmatch(text) is not None
    return POSSIBLE if is_uuid_of_item else kind


def _is_notable(slot: Slot, memory: Memory) -> bool:
    """The fixed text of a plan can still be a word or an error in place of a number."""
    series = memory.series.get(slot.name)
    if series is None:
        return False
    may_replace_number = series.holds == NUMBERS or slot.name.endswith(ERROR_ENDING)
    return series.traits.is_notable or (slot.is_fixed_text() and may_replace_number)
