"""Find the levels in which a new device's topics differ from those of a machine, and move all its filters likewise."""

import re
from collections.abc import Sequence
from typing import NamedTuple

from gateway.common.base.acl import covers
from gateway.common.base.source_tags import breadth_of
from gateway.common.settings.groups.source_parts import Part, distance, rebased
from gateway.common.settings.groups.source_tags import SourceTag
from gateway.manage.draft import Example
from gateway.manage.machines.own_filters import is_serial


class Move(NamedTuple):
    """The beginning of one topic of the old device, and the same of the new device."""

    old: str
    new: str

    def new_levels(self) -> set[str]:
        return set(self.new.split("/")) - set(self.old.split("/"))

    def applied(self, head: str) -> str:
        """Return the new device's version of any head of the old device. One that does not name the device stays."""
        if (moved := rebased(head, self.old, self.new)) is not None:
            return moved
        old, new = self.old.split("/"), self.new.split("/")
        if len(old) != len(new):
            return head
        pairs = [(one, other) for one, other in zip(old, new, strict=True) if one != other]
        return "/".join(_moved_level(level, pairs) for level in head.split("/"))

    def applied_to_level(self, level: str) -> str:
        pairs = zip(reversed(self.old.split("/")), reversed(self.new.split("/")), strict=False)
        return _moved_level(level, [(one, other) for one, other in pairs if one != other])


def _moved_level(level: str, pairs: list[tuple[str, str]]) -> str:
    """Beside saw, that is saw-status. Beside tasmota_5C0003, it is also a MAC address that ends with 5C0003."""
    for old, new in pairs:
        if level == old:
            return new
    for old, new in pairs:
        as_word = re.search(rf"(?<![^\W_]){re.escape(old)}(?![^\W_])", level) if not old.isdecimal() else None
        if old and as_word:
            return level[: as_word.start()] + new + level[as_word.end() :]
        old_word, new_word = (re.split(r"[\W_]", own)[-1] for own in (old, new))
        if is_serial(old_word) and level.endswith(old_word):
            return level.removesuffix(old_word) + new_word
    return level


def fitted(typed: Part, parts: Sequence[Part]) -> Part:
    """Give a typed filter the wildcards of the most similar part: +/new/# stands for tele/new/# beside tele/old/#."""
    if typed.is_node or not parts:
        return typed
    new = typed.head.split("/")

    def difference(old: list[str]) -> tuple[int, int]:
        pairs = zip(old, new, strict=False)
        return sum(one != other and "+" not in (one, other) for one, other in pairs), abs(len(old) - len(new))

    old = min((part.head.split("/") for part in parts), key=difference)
    levels = [one if "+" in (one, other) else other for one, other in zip(old, new, strict=False)]
    return Part("/".join([*levels, *new[len(old) :]]) + typed.filter.removeprefix(typed.head))


def levels_of_new_device(typed: Part, move: Move, own_levels: Sequence[str]) -> list[str]:
    """Return the levels that name the new device. After a typed +, that is the one level in which it differs."""
    levels = [move.applied_to_level(level) for level in own_levels]
    is_told = "+" in typed.head.split("/") and len(move.new_levels()) == 1
    return list(dict.fromkeys([*levels, *(move.new_levels() if is_told else ())]))


def most_similar(typed: Part, parts: Sequence[Part]) -> list[Part]:
    """Return the parts that differ least from a fitted filter or topic of the new device."""

    def difference(part: Part) -> tuple[int, int]:
        old, new = part.head.split("/"), typed.head.split("/")
        return _differing(old, new), abs(len(old) - len(new))

    least = min(map(difference, parts))
    return [part for part in parts if difference(part) == least]


def move_to(typed: Part, parts: Sequence[Part], has_topics_below: bool = False) -> Move:
    """Compare a filter or topic of the new device with the most similar part. Of equal parts, the first counts."""
    if typed.is_node:
        return Move(parts[0].head, typed.head)
    typed = fitted(typed, parts)
    return _move_from(most_similar(typed, parts)[0], typed, has_topics_below, has_other_parts=len(parts) > 1)


def _move_from(part: Part, typed: Part, has_topics_below: bool, has_other_parts: bool) -> Move:
    """Cut both heads down to the levels that tell the devices apart."""
    old, new = part.head.split("/"), typed.head.split("/")
    is_wild, is_typed_wild = part.head != part.filter, typed.head != typed.filter
    is_topic_for_filter = is_wild and not is_typed_wild  # tele/new/SENSOR for tele/old/#
    is_filter_for_topic = is_typed_wild and not is_wild  # new/# for old/power
    if is_topic_for_filter:
        new = new[: len(old)]
    elif not is_wild:
        looks_like_parent = has_other_parts and _differing(old, new) <= 1  # new for old/power and old/energy
        if is_filter_for_topic or has_topics_below or looks_like_parent:
            old = old[: len(new)]
    if not is_filter_for_topic:  # whose head is the device as it was typed
        while len(old) > 1 and len(new) > 1 and old[-1] == new[-1]:
            old, new = old[:-1], new[:-1]
    return Move("/".join(old), "/".join(new))


def _differing(old: list[str], new: list[str]) -> int:
    return sum(one != other for one, other in zip(old, new, strict=False))


def moved_parts(parts: Sequence[Part], typed: Part, move: Move) -> dict[Part, Part]:
    """Return the new device's version of each part, which continues its series. A typed wildcard may join several."""
    if typed.is_node:
        return {parts[0]: typed.stored_as(parts[0].stored_head)}
    found = {}
    for part in parts:
        head = move.applied(part.head)
        new = Part(head + part.filter.removeprefix(part.head)).stored_as(part.stored_head)
        if covers(typed.filter, new.filter) and typed.filter != new.filter:
            surplus = head.count("/") - typed.head.count("/")
            if surplus <= part.stored_head.count("/"):
                new = typed.stored_as(part.stored_head.rsplit("/", surplus)[0])
        found[part] = new
    return found


def example_for(old: Part, new: Part) -> Example:
    """``new`` continues the series of ``old``."""
    return Example(new.filter, old.filter, rebased(old.stored_head, new.stored_head, new.head) or new.head)


def is_device_row(tag: SourceTag, parts: Sequence[Part]) -> bool:
    """Tell whether a row is for one device of a replaced machine, as the offset of its counter is."""
    if parts[0].is_node:
        return "/" in tag.topic
    is_of_series = any(rebased(tag.topic, part.stored_head, "") is not None for part in parts if not part.is_former)
    return not is_of_series and any(rebased(tag.topic, part.head, "") is not None for part in parts if part.series)


def series_topic_of(tag: SourceTag, parts: Sequence[Part]) -> str:
    """Return the topic of the machine's series, or the Sparkplug device, for which a device has a row of its own."""
    if parts[0].is_node:
        return "/".join(tag.topic.split("/")[2:])
    part = next(part for part in parts if part.series and rebased(tag.topic, part.head, "") is not None)
    series = min((own.stored_head for own in parts if not own.is_former), key=lambda head: distance(head, part.head))
    return rebased(tag.topic, part.head, series if part.is_former else part.series) or tag.topic


def in_force(tags: Sequence[SourceTag], address: str, topic: str) -> SourceTag:
    """Return the row that applies to a value on a topic, or of a Sparkplug device."""
    rows = [tag for tag in tags if tag.address == address and (not tag.topic or (topic and covers(tag.topic, topic)))]
    return min(rows, key=lambda tag: (not tag.topic, breadth_of(tag.topic)), default=SourceTag(address, address))


def passed_on(tags: Sequence[SourceTag], parts: Sequence[Part]) -> list[SourceTag]:
    """Return the rows with which any other device stores its values as the present one does, apart from its offsets."""
    rows = [tag for tag in tags if not is_device_row(tag, parts)]
    for tag in (tag for tag in tags if is_device_row(tag, parts)):
        for part in (part for part in parts if not part.is_former):
            topic = rebased(tag.topic, part.head, "" if part.is_node else part.stored_head)
            if topic is None:
                continue
            topic = topic.removeprefix("/") if part.is_node else topic
            usual = in_force(rows, tag.address, topic)
            if (own := tag._replace(topic=usual.topic, offset=usual.offset)) != usual:
                rows = [row for row in rows if (row.address, row.topic) != (tag.address, topic)]
                rows.append(own._replace(topic=topic))
    return rows


def with_topics_of(tags: Sequence[SourceTag], heads: dict[str, str]) -> list[SourceTag]:
    """Move the rows that are limited to some topics of one machine to another. ``heads`` has its head for each."""

    def moved(topic: str) -> str:
        own = (rebased(topic, head, heads[head]) for head in sorted(heads, key=len, reverse=True))
        return next(filter(None, own), topic) if topic else ""

    return list({(tag.address, moved(tag.topic)): tag._replace(topic=moved(tag.topic)) for tag in tags}.values())
