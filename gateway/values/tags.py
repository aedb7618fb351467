"""Apply a source's tags to the values that were read. ``common/base/source_tags.py`` has the rules.

Readings are shared between receivers, so a changed value is a copy. Ties belong to the values as they were read.
"""

from collections.abc import Iterator
from typing import final

from gateway.common.base.source_tags import TagRule, TopicTags
from gateway.values.field_points import FieldPoints
from gateway.values.forms import Points
from gateway.values.model import BAD, Value
from gateway.values.sparkplug_metrics import Layout


@final
class Tagging:
    """Applies the tags to one message. Call ``begin`` with all its values, and then ``tagged`` for any of them."""

    def __init__(self, tags: TopicTags) -> None:
        self.tags = tags
        self._outranked: frozenset[str] = frozenset()

    def begin(self, addresses: list[str]) -> None:
        self._outranked = self.tags.outranked(addresses)

    def rule_for(self, address: str) -> TagRule | None:
        rule = self.tags.rules.get(address)
        return None if rule is None or address in self._outranked else rule

    def tagged(self, value: Value) -> Value | None:
        """Return None if the value is not stored."""
        rule = self.rule_for(value.name)
        if rule is None:
            return _copy(value, value.name, value.unit) if self.tags.is_moved else value
        if not rule.is_stored:
            return None
        raw = value.value
        if rule.is_scaled and (isinstance(raw, float) or (isinstance(raw, int) and not isinstance(raw, bool))):
            number = rule.scaled(raw)
            made = _copy(value, rule.name, rule.unit or value.unit)
            made.value = number
            made.datatype = "Unknown" if number is None else "Double"
            made.declared_type = "Double" if value.declared_type else ""
            made.quality = BAD if number is None else value.quality
            return made
        return _copy(value, rule.name, rule.unit or value.unit)

    def all_tagged(self, values: list[Value]) -> list[Value]:
        found: list[Value] = []
        for value in values:
            made = self.tagged(value)
            if made is not None:
                found.append(made)
        return found


def tagged_values(tags: TopicTags | None, values: list[Value]) -> list[Value]:
    """Return the values of a whole message as they are stored."""
    if tags is None:
        return values
    tagging = Tagging(tags)
    tagging.begin([value.name for value in values])
    return tagging.all_tagged(values)


def _copy(value: Value, name: str, unit: str) -> Value:
    """Leave out the parts of its point, which are made again."""
    copy = Value(name, value.value, value.time, value.quality, unit)
    copy.from_device = value.from_device
    copy.datatype = value.datatype
    copy.declared_type = value.declared_type
    copy.historical = value.historical
    copy.shift = value.shift
    copy.topic = value.topic
    return copy


@final
class _GivenTimes(Points):
    def __init__(self) -> None:
        self.times: list[str] = []  # the last one first

    def timestamp(self, value: Value) -> str:
        return self.times.pop()


@final
class TaggedPoints(Points):
    """Writes the tagged values with the timestamps that ``times`` gives the untouched ones. No plan can write them.

    ``layout`` is that of a Sparkplug node or device, under its series.
    """

    def __init__(self, times: Points, tagging: Tagging, layout: Layout | None, as_fields: bool) -> None:
        self._times = times
        self._tagging = tagging
        self._layout = layout
        self._given = _GivenTimes()
        self._writer: Points = self._given
        if as_fields:
            self._writer = FieldPoints(self._given, tagging.tags.topic if layout is None else layout.base)

    def begin(self, topic: str, values: list[Value]) -> Iterator[None] | None:
        return self._times.begin(topic, values)

    def lines(self, topic: str, values: list[Value]) -> bytes:
        self._times.prepare_times(topic, values)
        layout = self._layout
        stored: list[Value] = []
        times: list[str] = []
        for value in values:
            time = self._times.timestamp(value)
            made = self._tagging.tagged(value)
            if made is None:
                continue
            if layout is not None and made is not value:
                layout.name_series(made, value)
            stored.append(made)
            times.append(time)
        times.reverse()
        self._given.times = times
        return self._writer.lines(self._tagging.tags.topic, stored)
