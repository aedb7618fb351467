"""Make the rows with which a Sparkplug death ends series, and with which a birth takes them up again.

The births say which series there are, so no history is needed. These functions block, so use a thread.
"""

from collections.abc import Iterable, Iterator, Mapping
from typing import Final, NamedTuple

from gateway.broker.core.model.node_lives import Life
from gateway.broker.core.model.sparkplug_nodes import KnownBirth
from gateway.broker.features.conversion.array_elements import Vanished
from gateway.broker.features.conversion.rules_in_force import Rules
from gateway.broker.history.stored_message import birth_as_stored
from gateway.broker.machines.sources import data_topic
from gateway.broker.services.series.end_messages import End
from gateway.broker.services.series.first_rows import FirstRow
from gateway.broker.services.series.last_rows import LastRow, LastValue, Series
from gateway.broker.services.series.stored_values import StoredValues
from gateway.common.base.carried_decisions import encode_hints
from gateway.common.base.value_options import SourceOptions
from gateway.values.model import Value
from gateway.values.tags import Tagging

CLOCK_ERROR_MS: Final = 5000  # by which a row can be later than its node's clock suggests
_ROOM_MS: Final = 3  # between a death and a birth, for an end and for a row that takes the series up


class Ending(NamedTuple):
    ends: list[End]
    is_continued: bool  # the next birth follows too closely, so only the series that it lacks are ended


def ending_of(death: Life, birth: KnownBirth, arrays: Mapping[str, list[Value]], today: SourceOptions) -> Ending:
    """End the series of one birth. ``arrays`` are its metrics' last elements."""
    values = [value for value in _values_of(birth, death, today) if value.whole not in arrays]
    values += [element for elements in arrays.values() for element in elements]
    is_dated_by_node = death.node_ms and any(value.from_device for value in values)
    died_at = death.node_ms if is_dated_by_node else death.utc_ms
    reborn = death.next_births.get(birth.topic)
    if reborn is not None and _is_back_before(reborn, died_at + 1):  # that time is only estimated
        died_at = _time_of(reborn) - _ROOM_MS
    row_times = [death.last_rows[birth.topic], *(value.time for value in values)]
    ended_at = max([died_at, *(time for time in row_times if time < died_at + CLOCK_ERROR_MS)]) + 1
    ends = list(_ends_of(data_topic(birth.topic), values, ended_at, today))
    if reborn is None or not _is_back_before(reborn, ended_at):
        return Ending(ends, is_continued=False)
    continued = {value.name for value in _values_of(reborn.births[-1], reborn, today)}
    return Ending([end for end in ends if end.last.address not in continued], is_continued=True)


def _is_back_before(born: Life, ended_at: int) -> bool:
    """Tell whether a birth follows a death so closely that an end, and a row after that end, do not fit before it."""
    return ended_at - CLOCK_ERROR_MS <= _time_of(born) <= ended_at + 1


def _time_of(born: Life) -> int:
    return born.node_ms or born.utc_ms


def ends_of_elements(vanished: Vanished, today: SourceOptions) -> list[End]:
    time = max(vanished.time, *(element.time + 1 for element in vanished.elements))
    return list(_ends_of(data_topic(vanished.topic), vanished.elements, time, today))


def rows_at_birth(born: Life, ended_at: int, today: SourceOptions) -> list[FirstRow]:
    """Repeat each value that a birth has dated before its series' end, or before another later row.

    The row precedes the birth by a millisecond, so that it replaces no data of the birth's own millisecond.
    """
    birth, born_at = born.births[-1], _time_of(born)
    if ended_at > born_at + CLOCK_ERROR_MS:
        return []  # its clock was set back, and such a row would hide all that follow
    time = max(born_at - 1, ended_at + 1)
    return [
        FirstRow(data_topic(birth.topic), LastValue(value, None, 0, born.utc_ms), time)
        for value in _values_of(birth, born, today)
        if value.value is not None and (value.time <= ended_at or value.time in born.outdated_times)
        if value.time < time
    ]


def _values_of(birth: KnownBirth, life: Life, today: SourceOptions) -> list[Value]:
    of_node = [known for known in life.births if known.of_node and known is not birth]
    rules = Rules(today.for_topic(birth.topic), None)
    stored = birth_as_stored(birth, of_node)
    stored.message.add_property(encode_hints(life.hints))
    return StoredValues().of(stored, birth.topic, rules).values


def _ends_of(topic: str, values: Iterable[Value], time: int, today: SourceOptions) -> Iterator[End]:
    tags, distinct = today.tags_for(topic), {value.name: value for value in values}
    tagging = None if tags is None else Tagging(tags)
    if tagging is not None:
        tagging.begin(list(distinct))
    for value in distinct.values():
        if (tagged := value if tagging is None else tagging.tagged(value)) is not None:
            last = LastRow(
                topic, value.name, tagged.unit, tagged.declared_type, value.time, 0, False, whole=value.whole
            )
            yield End(Series(topic if tags is None else tags.topic, tagged.name), last, time)
