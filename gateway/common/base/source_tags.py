"""What a source's tag table and ``series`` do to its values (docs/reference/values.md#tags).

A ``TagSet`` belongs to one source, and gives the ``TopicTags`` of each of its topics. A value's *address* is the name
that the payload reader gives it. ``gateway.values.tags`` applies the tags to values.
"""

from collections.abc import Callable
from decimal import Decimal
from math import isfinite
from typing import Final, final

from mypy_extensions import i64

from gateway.common.base.topics import Subscription, Trie, matches

SPARKPLUG: Final = "spBv1.0/"
CACHED_TOPICS_MAX: Final = 10_000
CACHED_CHARS_MAX: Final = 256  # of one topic
_EXACT_LIMIT: Final = 9007199254740992.0  # a float has every whole number below it
_SHORT_CHARS: Final = 15  # the digits of so long a number are below that limit
_POINT: Final = 0x2E
_MINUS: Final = 0x2D
_ZERO: Final = 0x30
_NINE: Final = 0x39
_WILDCARDS: Final = ("+", "#")
NO_ADDRESSES: Final[frozenset[str]] = frozenset()
ALL_PARTS: Final = "/*"  # ends the address and the name of a row for each part of an array, a data set or a template


@final
class TagRule:
    """One row of the table. ``topic`` is a filter or a Sparkplug device, or "" for all topics of the source."""

    def __init__(
        self, name: str, address: str, topic: str, scale: Decimal, offset: Decimal, unit: str, is_stored: bool
    ) -> None:
        self.name = name
        self.address = address
        self.topic = topic
        self.unit = unit  # "" = the device's
        self.is_stored = is_stored
        self.is_scaled: bool = scale != 1 or offset != 0
        self._scale = scale
        self._offset = offset
        # The same line as a fraction of whole numbers, which needs no Decimal for a number of few digits.
        scale_numerator, scale_denominator = scale.as_integer_ratio()
        offset_numerator, offset_denominator = offset.as_integer_ratio()
        self._factor: float = _whole(scale_numerator * offset_denominator)
        self._summand: float = _whole(offset_numerator * scale_denominator)
        self._divisor: float = _whole(scale_denominator * offset_denominator)

    def cells(self) -> list[str]:
        """Return what another gateway needs to apply this row."""
        return [self.name, self.address, str(self._scale), str(self._offset), self.unit, str(int(self.is_stored))]

    def for_part(self, address: str) -> TagRule:
        """Return what this row for all parts says of one of them."""
        name = self.name[:-1] + address[len(self.address) - 1 :]
        return TagRule(name, address, self.topic, self._scale, self._offset, self.unit, self.is_stored)

    def scaled(self, raw: int | float) -> float | None:
        """Calculate in decimals, so that 12.3 times 0.1 is 1.23. Return None if the result is no finite number."""
        return self.scaled_text(repr(raw))

    def scaled_text(self, number: str) -> float | None:
        """Like ``scaled``, for a finite number as ``repr`` spells it."""
        size: i64 = len(number)
        if size > _SHORT_CHARS:
            return self._scaled_as_decimal(number)
        digits = 0.0  # the number is ``digits / power``
        power = 1.0
        is_fraction = False
        for at in range(size):
            char: i64 = ord(number[at])
            if _ZERO <= char <= _NINE:
                digits = digits * 10.0 + float(char - _ZERO)
                if is_fraction:
                    power *= 10.0
            elif char == _POINT:
                is_fraction = True
            elif char != _MINUS:  # an exponent
                return self._scaled_as_decimal(number)
        if ord(number[0]) == _MINUS:
            digits = -digits
        product, summand, divisor = digits * self._factor, power * self._summand, power * self._divisor
        if abs(product) + abs(summand) < _EXACT_LIMIT and divisor < _EXACT_LIMIT:
            return (product + summand) / divisor
        return self._scaled_as_decimal(number)

    def _scaled_as_decimal(self, number: str) -> float | None:
        result = float(Decimal(number) * self._scale + self._offset)
        return result if isfinite(result) else None


def _whole(number: int) -> float:
    """A number that no float holds exactly becomes the limit, so that a result which depends on it is not used."""
    return float(number) if abs(number) < _EXACT_LIMIT else _EXACT_LIMIT


@final
class TopicTags:
    """The rules for one topic, by address. ``topic`` is the topic under which its values are stored."""

    def __init__(self, topic: str, is_moved: bool, rules: dict[str, TagRule]) -> None:
        self.topic = topic
        self.is_moved = is_moved  # that is not the topic of its messages
        self.rules = rules
        self._renamed: dict[str, int] | None = None  # for ``renamed_to``; made when it is needed
        self._first_addresses: dict[str, str] | None = None  # for ``first_address_for``; likewise
        self._wholes: list[TagRule] | None = None  # the rows for all parts; likewise
        self._of_parts: dict[str, TagRule] = {}  # made from those, by address

    def rule_of(self, address: str) -> TagRule | None:
        """Return a value's own row, or else that of the nearest array, data set or template of which it is a part."""
        rule = self.rules.get(address)
        if rule is not None or not self._rows_for_parts():
            return rule
        rule = self._of_parts.get(address)
        end = address.rfind("/")
        while rule is None and end > 0:
            whole = self.rules.get(address[:end] + ALL_PARTS)
            if whole is not None:
                if len(self._of_parts) >= CACHED_TOPICS_MAX:
                    self._of_parts.clear()
                rule = self._of_parts[address] = whole.for_part(address)
            end = address.rfind("/", 0, end)
        return rule

    def _rows_for_parts(self) -> list[TagRule]:
        wholes = self._wholes
        if wholes is None:
            wholes = self._wholes = [rule for rule in self.rules.values() if rule.address.endswith(ALL_PARTS)]
        return wholes

    def joins_series(self) -> bool:
        """Tell whether a series may also get the values of another topic, or of several addresses."""
        return self.is_moved or len(self._later_addresses()) > 0

    def first_address_for(self, address: str) -> str:
        """Return the first of the addresses whose values get the same name as those of this address."""
        return self._later_addresses().get(address, address)

    def _later_addresses(self) -> dict[str, str]:
        later = self._first_addresses
        if later is None:
            later = self._first_addresses = {}
            first_by_name: dict[str, str] = {}
            for rule in self.rules.values():
                first = first_by_name.setdefault(rule.name, rule.address) if rule.is_stored else rule.address
                if first != rule.address:
                    later[rule.address] = first
        return later

    def can_give(self, name: str, address: str) -> bool:
        """Tell whether any value can be stored under a name, which this address has had."""
        own = self.rule_of(name)
        keeps_name = name == address if own is None else own.is_stored and own.name == name
        return keeps_name or self.renamed_to(name) > 0

    def renamed_to(self, name: str) -> int:
        """Count the other addresses whose values get a name."""
        if self._renamed is None:
            self._renamed = {}
            for rule in self.rules.values():
                if rule.is_stored and rule.name != rule.address:
                    self._renamed[rule.name] = self._renamed.get(rule.name, 0) + 1
        count = self._renamed.get(name, 0)
        for whole in self._rows_for_parts():
            if whole.is_stored and whole.name != whole.address and name.startswith(whole.name[:-1]):
                address = whole.address[:-1] + name[len(whole.name) - 1 :]
                count += 0 if address in self.rules else 1
        return count

    def outranked(self, addresses: list[str]) -> frozenset[str]:
        """Return the addresses of one message that stay untouched, because another of its values has their name.

        A value that keeps its name has the first claim to it. Otherwise the first value in the message has.
        """
        owners: dict[str, str] = {}  # the addresses of the renamed values, by name
        found = NO_ADDRESSES
        for address in addresses:
            rule = self.rule_of(address)
            if rule is not None and rule.is_stored and rule.name != address:
                if owners.setdefault(rule.name, address) != address:
                    found = found | {address}
        if not owners:
            return found
        for address in addresses:
            if address in owners:
                rule = self.rule_of(address)
                if rule is None or (rule.is_stored and rule.name == address):
                    found = found | {owners[address]}
        return found


@final
class TagSet:
    """The tags of the source with this topic ``filter``.

    ``series`` stands in for the filter's ``head_of``, or for the GROUP/NODE of a Sparkplug node. "" = nothing does.
    ``make_rules`` is called when a topic first needs them, since most readers of the settings never do.
    """

    def __init__(self, filter: str, series: str, make_rules: Callable[[], list[TagRule]]) -> None:
        self.filter = filter
        self.series = series
        self._make_rules = make_rules
        self._rules: dict[str, dict[str, TagRule]] | None = None  # by their topic, and their address
        self._by_topic: dict[str, TopicTags] = {}
        self._merged: dict[str, dict[str, TagRule]] = {}  # by the rules' topics that apply; many topics share one

    def for_topic(self, topic: str) -> TopicTags:
        """The topic must match the filter."""
        found = self._by_topic.get(topic)
        if found is None:
            if len(self._by_topic) >= CACHED_TOPICS_MAX:
                self._by_topic.clear()
            stored = self._stored_topic(topic)
            found = TopicTags(stored, stored != topic, self._rules_for(topic, stored))
            if len(topic) <= CACHED_CHARS_MAX:
                self._by_topic[topic] = found
        return found

    def for_series(self, stored: str) -> TopicTags | None:
        """Return the rules for a stored topic, if it lies within the source's ``series``."""
        if not self.series or not is_of_source(series_filter(self.filter, self.series), stored):
            return None
        return TopicTags(stored, False, self._rules_for(stored, stored))

    def _rules_for(self, topic: str, stored: str) -> dict[str, TagRule]:
        """Of several rows for one address, that with the narrowest topic wins."""
        by_topic = self._rules_by_topic()
        selected = [own for own in by_topic if own and (_is_selected(own, topic) or _is_selected(own, stored))]
        if not selected:
            return by_topic[""]
        key = "\n".join(selected)
        rules = self._merged.get(key)
        if rules is None:
            rules = by_topic[""].copy()
            for own in sorted(selected, key=breadth_of, reverse=True):
                rules.update(by_topic[own])
            if len(self._merged) >= CACHED_TOPICS_MAX:
                self._merged.clear()
            self._merged[key] = rules
        return rules

    def _rules_by_topic(self) -> dict[str, dict[str, TagRule]]:
        found = self._rules
        if found is None:
            found = {"": {}}
            for rule in self._make_rules():
                found.setdefault(rule.topic, {})[rule.address] = rule
            self._rules = found
        return found

    def _stored_topic(self, topic: str) -> str:
        if not self.series:
            return topic
        levels = topic.split("/")
        if topic.startswith(SPARKPLUG):
            levels[1], levels[3] = self.series.split("/")
            return "/".join(levels)
        head = head_of(self.filter).split("/")
        filled = [levels[at] for at in range(len(head)) if head[at] == "+"]
        stored = [filled.pop(0) if level == "+" else level for level in self.series.split("/")]
        return "/".join(stored + levels[len(head) :])


def head_of(filter: str) -> str:
    """Return the part of a source's filter that names its device: GROUP/NODE, or all but the last wildcards."""
    levels = filter.split("/")
    if filter.startswith(SPARKPLUG) and len(levels) > 3:
        return f"{levels[1]}/{levels[3]}"
    while levels and levels[-1] in _WILDCARDS:
        levels.pop()
    return "/".join(levels)


def series_filter(filter: str, series: str) -> str:
    """Return a filter for the topics under which a source with this series stores its values."""
    if filter.startswith(SPARKPLUG):
        group, _, node = series.partition("/")
        return f"{SPARKPLUG}{group}/+/{node}/#"
    return series + "/#"


def is_of_source(filter: str, topic: str) -> bool:
    """Tell whether a source's filter has a topic. A Sparkplug topic belongs only to its node."""
    return matches(filter, topic) and filter.startswith(SPARKPLUG) == topic.startswith(SPARKPLUG)


@final
class SourceFilters:
    """Finds the sources of a topic without testing each, since a plant can have thousands."""

    def __init__(self, filters: list[str]) -> None:
        self._trie = Trie()
        for position, filter in enumerate(filters):
            self._trie.add(Subscription(position, filter, 0))

    def positions_for(self, topic: str) -> list[int]:
        """Return the positions of the filters that have this topic, in their order."""
        return sorted([found.sid for found in self._trie.match(topic) if is_of_source(found.filter, topic)])


def breadth_of(filter: str) -> tuple[int, int, int]:
    """Return a key that sorts the narrowest filter first. Of a/# and +/b/#, that is the first."""
    levels = filter.split("/")
    named = len([level for level in levels if level not in _WILDCARDS])
    return -named, levels.count("#"), levels.count("+") if levels[-1] == "#" else 0


def _is_selected(narrowing: str, topic: str) -> bool:
    if topic.startswith(SPARKPLUG):
        return topic.split("/")[4:] == [narrowing]
    return matches(narrowing, topic)
