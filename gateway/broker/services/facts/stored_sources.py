"""Translate the topics that machines publish into the sources under which a database has their values."""

import re
from collections.abc import Iterable, Sequence
from typing import Final

from gateway.broker.machines.records import Records
from gateway.broker.machines.sources import SPARKPLUG
from gateway.common.base.decoded_topics import source_topic
from gateway.common.base.source_tags import ALL_PARTS, TopicTags
from gateway.common.base.topics import overlap
from gateway.common.settings.groups.mapping import LEVEL, MappingRow
from gateway.common.settings.groups.source_parts import rebased

ANY_SOURCE: Final = ".*"


def with_decoded(filter: str, decoded_prefix: str, device: str | None = None) -> list[str]:
    """Add the decoded topics to a Sparkplug filter. A payload that could not be read keeps its own topic."""
    if not filter.startswith(SPARKPLUG):
        return [filter]
    _namespace, group, _kind, node, *_ = [*filter.replace("#", "+").split("/"), "+", "+"]
    decoded = source_topic(decoded_prefix, group, node, device) if device else f"{decoded_prefix}/{group}/{node}"
    return [filter, f"{decoded}/#"]


def mapped_from(filter: str, mappings: Iterable[MappingRow], decoded_prefix: str) -> list[str]:
    """Return filters for the sources that the mappings make of these plain topics."""
    levels = [level.replace("#", "+") for level in filter.split("/")]

    def filled(template: str) -> str:
        text = LEVEL.sub(lambda found: "".join(levels[int(found[1]) - 1 : int(found[1])]) or "+", template)
        return "+" if "+" in text else text

    return [
        source_topic(decoded_prefix, filled(row.group), filled(row.node), filled(row.device) or None) + "/#"
        for row in mappings
        if overlap(row.topic, filter)
    ]


def pattern_for(filters: list[str], records: Records, decoded_prefix: str, device: str | None = None) -> str:
    """Return a regular expression for the sources of these topics, or of one device of these Sparkplug nodes.

    PostgreSQL and InfluxDB read it alike.
    """
    topics = set(filters)
    for filter in filters:
        for part in (part for part, _owner in records.owned_around(filter) if part.series):
            moved = None if part.is_node else rebased(filter, part.head, part.series)
            topics.add(moved or part.stored_filter)
    if device:
        topics = {node.removesuffix("#") + device for node in topics}
    stored = {source for topic in topics for source in with_decoded(topic, decoded_prefix, device)}
    return "^(" + "|".join(map(_expression_of, sorted(stored))) + ")$"


def names_of(devices: Sequence[str], tags: TopicTags | None) -> str:
    """Return the prefixes of these devices on a topic, and the names that its tags give to their values, as lines.

    A device that sends a single value has given it its own name.
    """
    prefixes = tuple(f"{device}/" for device in devices)
    rules = tags.rules.values() if tags else ()
    renamed = {rule.name for rule in rules if rule.address.startswith(prefixes) and not rule.name.startswith(prefixes)}
    return "\n".join(sorted({*devices, *prefixes, *(name.replace(ALL_PARTS, "/") for name in renamed)}))


def as_literal(text: str) -> str:
    """Return a regular expression for this text. ``re.escape`` would escape more than the special characters."""
    return re.sub(r"[][\\.^$*+?(){}|]", r"\\\g<0>", text)


def _expression_of(filter: str) -> str:
    levels = filter.removesuffix("/#").split("/")
    escaped = ["[^/]*" if level == "+" else as_literal(level) for level in levels]
    return "/".join(escaped) + ("(/.*)?" if filter.endswith("/#") else "")
