"""Translate the topics that machines publish into the sources under which a database has their values."""

import re
from collections.abc import Iterable

from gateway.broker.machines.sources import ANY, SPARKPLUG
from gateway.common.base.decoded_topics import source_topic
from gateway.common.base.topics import overlap
from gateway.common.settings.groups.mapping import LEVEL, MappingRow
from gateway.common.settings.groups.source_parts import Part


def with_decoded(filter: str, decoded_prefix: str) -> list[str]:
    """Add the decoded topics to a Sparkplug filter. A payload that could not be read keeps its own topic."""
    if not filter.startswith(SPARKPLUG):
        return [filter]
    _namespace, group, _kind, node, *_ = [*filter.replace("#", "+").split("/"), "+", "+"]
    return [filter, f"{decoded_prefix}/{group}/{node}/#"]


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


def pattern_for(filters: list[str], parts: Iterable[Part], decoded_prefix: str) -> str:
    """Return a regular expression for the sources of these topics. PostgreSQL and InfluxDB read it alike."""
    if ANY in filters:
        return ".*"
    moved = [part.stored_filter for part in parts if any(overlap(part.filter, filter) for filter in filters)]
    stored = {source for filter in (*filters, *moved) for source in with_decoded(filter, decoded_prefix)}
    return "^(" + "|".join(map(_expression_of, sorted(stored))) + ")$"


def as_literal(text: str) -> str:
    """Return a regular expression for this text. ``re.escape`` would escape more than the special characters."""
    return re.sub(r"[][\\.^$*+?(){}|]", r"\\\g<0>", text)


def _expression_of(filter: str) -> str:
    levels = filter.removesuffix("/#").split("/")
    escaped = ["[^/]*" if level == "+" else as_literal(level) for level in levels]
    return "/".join(escaped) + ("(/.*)?" if filter.endswith("/#") else "")
