"""Check the tags of an OPC UA input."""

import re
from collections.abc import Hashable, Mapping, Sequence
from typing import Final

from gateway.common.settings.plc.scaling import scaling_of
from gateway.common.settings.plc.tag_table import Tag, TagDefaults, TagError, parse_each

_NODE_ID: Final = re.compile(r"(ns=[0-9]{1,5};|nsu=[^;]+;)?(i=[0-9]{1,10}|s=.+|g=[0-9A-Fa-f-]{36}|b=[A-Za-z0-9+/=]+)")


def location(tag: Tag, defaults: TagDefaults, by_name: Mapping[str, Tag]) -> Hashable:
    _check(tag)
    return tag.address


def places(tags: Sequence[Tag], defaults: TagDefaults) -> list[str]:
    """Return "" for each tag, since a node id needs no explanation. Raises TagError."""
    parse_each(tags, _check)
    return [""] * len(tags)


def _check(tag: Tag) -> None:
    if not _NODE_ID.fullmatch(tag.address):
        raise TagError(f"{tag.address} is no node id, such as ns=2;s=Speed or ns=2;i=5")
    if tag != Tag(tag.name, tag.address, scale=tag.scale, offset=tag.offset, unit=tag.unit, deadband=tag.deadband):
        raise TagError("an OPC UA tag has only name, address, unit, scale, offset and deadband")
    scaling_of(tag, is_number=True, size=0)
