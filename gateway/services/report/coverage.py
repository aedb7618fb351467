"""Tell whether any destination takes a source's messages, directly or through a mapping or the decoded topics."""

from collections.abc import Iterable, Iterator
from typing import Generic, NamedTuple, TypeVar, final

from gateway.core.base.acl import covers
from gateway.core.base.decoded_topics import sources_of
from gateway.services.report import sources
from gateway.settings.groups.mapping import LEVEL
from gateway.settings.table import Settings

T = TypeVar("T")


@final
class FilterIndex(Generic[T]):
    """Values by topic filter. Unlike the router's trie, it is searched with filters too."""

    __slots__ = ("_children", "_values")

    def __init__(self) -> None:
        self._children: dict[str, FilterIndex[T]] = {}
        self._values: list[T] = []

    def add(self, filter: str, value: T) -> None:
        node = self
        for level in filter.split("/"):
            node = node._children.get(level) or node._children.setdefault(level, FilterIndex())
        node._values.append(value)

    def overlapping(self, filter: str) -> Iterator[T]:
        """Yield the values of the filters that match some topic of this one."""
        levels = filter.split("/")
        open_nodes = [(self, 0)]
        while open_nodes:
            node, depth = open_nodes.pop()
            level, children = levels[depth] if depth < len(levels) else None, node._children
            if level in (None, "#"):
                yield from node._values
            if "#" in children:
                yield from children["#"]._values
            if level is not None:
                names = children if level in ("+", "#") else (level, "+")
                deeper = depth + (level != "#")
                open_nodes += [(children[name], deeper) for name in names if name != "#" and name in children]


class Taken(NamedTuple):
    """A destination's filter, and those that its ACL denies."""

    filter: str
    denied: tuple[str, ...] = ()


@final
class Coverage:
    def __init__(self, taken: Iterable[Taken], settings: Settings) -> None:
        self._index = FilterIndex[tuple[str, ...]]()
        for filter, denied in taken:
            decoded = sources_of(settings.decoded_prefix, filter) if settings.decoded_enabled else []
            for one in () if filter.startswith("$") else (filter, *decoded):
                self._index.add(one, denied)
        for row in settings.mapping:
            group, node = ("+" if LEVEL.search(id) else id for id in (row.group, row.node))
            if self._takes_node(group, node):
                self._index.add(row.topic, ())

    def takes(self, source: str) -> bool:
        """Tell whether a destination takes any of a source's data."""
        node = sources.node_of(source)
        return self._takes_node(*node.split("/")) if node else self._takes(source)

    def _takes_node(self, group: str, node: str) -> bool:
        start = sources.SPARKPLUG + group
        return self._takes(f"{start}/NDATA/{node}") or self._takes(f"{start}/DDATA/{node}/+")

    def _takes(self, filter: str) -> bool:
        return any(not any(covers(one, filter) for one in denied) for denied in self._index.overlapping(filter))
