"""Find the topic filters that overlap a topic or another filter."""

from collections.abc import Iterable, Iterator
from typing import final


@final
class FilterIndex[T]:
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

    def overlaps(self, filter: str) -> bool:
        return any(True for _ in self.overlapping(filter))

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


def index_of(filters: Iterable[str]) -> FilterIndex[str]:
    index = FilterIndex[str]()
    for filter in filters:
        index.add(filter, filter)
    return index


def beginning_of(filter: str) -> str:
    """Return the text with which all topics of a filter begin."""
    return filter.partition("+")[0].removesuffix("#").removesuffix("/")


def beginnings_around(filters: Iterable[str]) -> tuple[str, ...]:
    """Return texts with one of which every filter begins that overlaps these filters."""
    found: set[str] = set()
    for beginning in map(beginning_of, filters):
        found.add(beginning)
        levels = beginning.split("/")
        for depth in range(len(levels)):
            found.update("/".join([*levels[:depth], wildcard]) for wildcard in "+#")
    return tuple(found)
