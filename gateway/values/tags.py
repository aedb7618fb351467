"""Apply a source's tags to the values that were read. ``common/base/source_tags.py`` has the rules.

Readings are shared between receivers, so a changed value is a copy. Ties belong to the values as they were read.
"""

from collections.abc import Iterator
from typing import final

from gateway.common.base.acl import covers
from gateway.common.base.source_tags import NO_ADDRESSES, TagRule, TopicTags
from gateway.common.base.topics import overlap
from gateway.values.field_points import FieldPoints, number_frame, whole_frame
from gateway.values.forms import Points, prepare_points
from gateway.values.line_writer import Frame, LineWriter, spelled
from gateway.values.model import BAD, FrameTagging, Value
from gateway.values.sparkplug_metrics import Layout


@final
class _TaggedFrame:
    """What some tags make of a plan's frame. Without a ``frame``, its value is not stored."""

    def __init__(self, tags: TopicTags, address: str) -> None:
        self.tags = tags
        self.address = address
        self.frame: Frame | None = None
        self.scaling: TagRule | None = None
        self.shared_name: str = ""  # its name, if the values of other addresses get that too
        self.is_usable: bool = True  # otherwise the message must be read as values


@final
class Tagging(FrameTagging):
    """Applies the tags to one message. Call ``begin`` with all its values, and then ``tagged`` for any of them.

    ``layout`` is that of a Sparkplug node or device, under its series. ``denials`` are the filters that the receiver
    may not read. They also apply to the stored topics, so that a new device shows no more than the one it replaces.
    """

    def __init__(self, tags: TopicTags, layout: Layout | None = None, denials: list[str] | None = None) -> None:
        self.tags = tags
        self.layout = layout
        self._denials = denials
        self._outranked: frozenset[str] = NO_ADDRESSES
        self._owners: dict[str, str] | None = None  # the address of each shared name that a plan has written

    def begin(self, addresses: list[str]) -> None:
        self._outranked = self.tags.outranked(addresses)

    def rule_for(self, address: str) -> TagRule | None:
        rule = self.tags.rule_of(address)
        return None if rule is None or address in self._outranked else rule

    def _address_of(self, value: Value) -> str:
        """A row without the prefix applies to each device of a topic, unless the device has a row of its own."""
        if value.prefix and self.tags.rule_of(value.name) is None:
            return value.address()
        return value.name

    def tagged(self, value: Value) -> Value | None:
        """Return None if the value is not stored, or denied."""
        made = self._changed(value)
        if made is None or made is value:
            return made
        if self.layout is not None:
            self.layout.name_series(made, value)
        return None if self._denials and self._is_denied(made, value.name) else made

    def _is_denied(self, made: Value, address: str) -> bool:
        layout = self.layout
        topics = [self.tags.topic] if layout is None else [self.tags.topic, made.topic, layout.topic_of(address)]
        return any(covers(denial, topic) for denial in self._denials or [] for topic in topics)

    def _changed(self, value: Value) -> Value | None:
        address = self._address_of(value)
        rule = self.rule_for(address)
        if rule is None:
            return _copy(value, value.name, value.unit) if self.tags.is_moved else value
        if not rule.is_stored:
            return None
        raw = value.value
        name = rule.name if address == value.name else f"{value.prefix}/{rule.name}"
        made = _copy(value, name, rule.unit or value.unit)
        if rule.is_scaled and (isinstance(raw, float) or (isinstance(raw, int) and not isinstance(raw, bool))):
            number = rule.scaled(raw)
            made.value = number
            made.datatype = "Unknown" if number is None else "Double"
            made.declared_type = "Double" if value.declared_type else ""
            made.quality = BAD if number is None else value.quality
        elif rule.is_scaled and value.number:  # its text stays as the device has sent it
            number = rule.scaled_text(value.number)
            made.number = "" if number is None else spelled(number)
            made.quality = BAD if number is None else value.quality
        return made

    def all_tagged(self, values: list[Value]) -> list[Value]:
        found: list[Value] = []
        for value in values:
            made = self.tagged(value)
            if made is not None:
                found.append(made)
        return found

    # For plans

    def knows(self, frame: Frame) -> bool:
        known = frame.tagged
        return isinstance(known, _TaggedFrame) and known.tags is self.tags

    def learn(self, frame: Frame, example: Value, has_number: bool, as_fields: bool) -> None:
        """Other receivers share the frame, so their denials play no part."""
        tags, layout = self.tags, self.layout
        known = _TaggedFrame(tags, example.name)
        frame.tagged = known
        made = self._changed(example)
        if made is None:
            return
        if layout is None:
            prepare_points(tags.topic, [made])
        elif made is not example:
            layout.name_series(made, example)
        source = tags.topic if layout is None else layout.base
        known.frame = number_frame(made, source, as_fields) if has_number else whole_frame(made, source, as_fields)
        address = self._address_of(example)
        rule = tags.rule_of(address)
        if has_number and rule is not None and rule.is_scaled and not isinstance(example.value, bool):
            known.scaling = rule
            known.is_usable = made.value is not None and bool(made.number) == bool(example.number)
        stored = made.name if address == example.name else made.name[len(example.prefix) + 1 :]
        if made.name == example.name:
            known.is_usable = known.is_usable and tags.renamed_to(stored) == 0
        elif tags.renamed_to(stored) > 1:
            known.shared_name = made.name

    def write(self, writer: LineWriter, frame: Frame, number: str, utc_ms: int) -> bool:
        known = frame.tagged
        if not isinstance(known, _TaggedFrame) or not known.is_usable or self._is_name_taken(known):
            return False
        tagged, scaling = known.frame, known.scaling
        if tagged is None:
            return True
        if scaling is None:
            writer.add_text(tagged, number, utc_ms)
            return True
        scaled = scaling.scaled_text(number)
        if scaled is None:
            return False
        if len(tagged.middle) > 0:
            writer.add_quoted(tagged, number, scaled, utc_ms)
        else:
            writer.add_number(tagged, scaled, utc_ms)
        return True

    def _is_name_taken(self, known: _TaggedFrame) -> bool:
        if not known.shared_name:
            return False
        if self._owners is None:
            self._owners = {}
        return self._owners.setdefault(known.shared_name, known.address) != known.address

    def hides_values(self) -> bool:
        """Tell whether the receiver is denied some topic under which the source's values may be stored."""
        if not self._denials:
            return False
        stored = [self.tags.topic] if self.layout is None else [self.tags.topic, self.layout.base + "/#"]
        return any(overlap(denial, filter) for denial in self._denials for filter in stored)


def tagged_values(tags: TopicTags | None, values: list[Value]) -> list[Value]:
    """Return the values of a whole message as they are stored."""
    if tags is None:
        return values
    tagging = Tagging(tags)
    tagging.begin(addresses_of(values))
    return tagging.all_tagged(values)


def addresses_of(values: list[Value]) -> list[str]:
    """Return the addresses by which a table may know the values."""
    return [value.name for value in values] + [value.address() for value in values if value.prefix]


def _copy(value: Value, name: str, unit: str) -> Value:
    """Leave out the parts of its point, which are made again."""
    copy = Value(name, value.value, value.time, value.quality, unit)
    copy.from_device = value.from_device
    copy.datatype = value.datatype
    copy.declared_type = value.declared_type
    copy.historical = value.historical
    copy.number = value.number
    copy.remark = value.remark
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
    """Writes the tagged values with the timestamps that ``times`` gives the untouched ones."""

    def __init__(self, times: Points, tagging: Tagging, as_fields: bool) -> None:
        self._times = times
        self._tagging = tagging
        self._given = _GivenTimes()
        self._writer: Points = self._given
        if as_fields:
            layout = tagging.layout
            self._writer = FieldPoints(self._given, tagging.tags.topic if layout is None else layout.base)

    def begin(self, topic: str, values: list[Value]) -> Iterator[None] | None:
        return self._times.begin(topic, values)

    def writer_for_plan(self) -> LineWriter | None:
        if self._tagging.hides_values() or self._times.writer_for_plan() is None:
            return None
        return LineWriter(self._writer is not self._given)

    def lines(self, topic: str, values: list[Value]) -> bytes:
        self._times.prepare_times(topic, values)
        stored: list[Value] = []
        times: list[str] = []
        for value in values:
            time = self._times.timestamp(value)
            made = self._tagging.tagged(value)
            if made is None:
                continue
            stored.append(made)
            times.append(time)
        times.reverse()
        self._given.times = times
        return self._writer.lines(self._tagging.tags.topic, stored)
