"""The source of a gap is kept as a topic filter, and that of a Sparkplug node is shown as GROUP/NODE."""

from collections.abc import Iterable, Sequence
from functools import lru_cache
from typing import Final

from gateway.common.base.topics import overlap
from gateway.common.base.wording import first_few
from gateway.common.settings.groups.source_parts import node_filter

ANY: Final = "#"  # also topics that begin with $
SPARKPLUG: Final = "spBv1.0/"
_CHARS_MAX: Final = 200


def node_of(source: str) -> str:
    """Return GROUP/NODE, or "" if the source is not one node."""
    levels = source.split("/")
    if len(levels) != 5 or not source.startswith(SPARKPLUG):
        return ""
    _namespace, group, message_type, node, rest = levels
    if message_type != "+" or rest != "#" or "+" in (group, node):
        return ""
    return f"{group}/{node}"


def of_topic(topic: str) -> str:
    """Return the source of a topic: its Sparkplug node, or the topic itself. A long one is cut to a prefix."""
    levels = topic.split("/", 4)
    if topic.startswith(SPARKPLUG) and len(levels) >= 4:
        _namespace, group, _message_type, node = levels[:4]
        if group != "STATE":
            topic = node_filter(f"{group}/{node}")
    if len(topic) <= _CHARS_MAX:
        return topic
    start = topic[:_CHARS_MAX]
    return common([start, start + "x"])  # the two differ in the level that was cut, which is thus left out


def prefix(source: str, depth: int) -> str:
    """Widen a source to its first levels."""
    levels = source.split("/")
    if len(levels) <= depth:
        return source
    return "/".join([*levels[:depth], "#"])


def common(filters: Iterable[str]) -> str:
    """Return a filter that covers all of these."""
    distinct = set(filters)
    if len(distinct) == 1 and len(only := next(iter(distinct))) <= _CHARS_MAX:
        return only
    shared = []
    for levels in zip(*(name.split("/") for name in distinct), strict=False):
        if len(set(levels)) > 1 or levels[0] == "#":
            break
        shared.append(levels[0])
    found = "/".join([*shared, "#"])
    return found if len(found) <= _CHARS_MAX else ANY


@lru_cache(maxsize=4096)
def concerns(source: str, filter: str) -> bool:
    """Tell whether a source and a filter have a topic in common."""
    return ANY in (source, filter) or overlap(source, filter)


def selected_by(source: str, name: str) -> bool:
    """Tell whether a source may include a topic, a filter, a prefix, a Sparkplug group or a node of this name."""
    group, _, node = name.partition("/")
    sparkplug = node_filter(f"{group}/{node.partition('/')[0] or '+'}")
    return includes_topic(source, name) or concerns(source, sparkplug)


def includes_topic(source: str, name: str) -> bool:
    return concerns(source, name) or concerns(source, name.rstrip("/") + "/#")


def collects(filter: str, name: str) -> bool:
    """Tell whether a subscription takes the source of this name. Only GROUP and GROUP/NODE can be Sparkplug names."""
    is_topic = name.rstrip("/").count("/") > 1 or "#" in name or "+" in name
    return includes_topic(filter, name) if is_topic else selected_by(filter, name)


def topics_text(topics: Sequence[str], most: int) -> str:
    return first_few([node_of(topic) or topic for topic in topics], most)


def data_topic(topic: str) -> str:
    """Return the topic of the data that follows a Sparkplug birth. Any other topic stays as it is."""
    levels = topic.split("/")
    if topic.startswith(SPARKPLUG) and len(levels) > 3:
        levels[2] = levels[2].replace("BIRTH", "DATA")
    return "/".join(levels)
