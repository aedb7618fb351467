"""Tell whether any destination takes a source's messages, directly or through a mapping or the decoded topics."""

from collections.abc import Iterable, Iterator, Mapping
from typing import Final, Generic, TypeVar, final

from gateway.core.base.acl import covers
from gateway.core.base.decoded_topics import sources_of
from gateway.services.report import sources
from gateway.services.report.state import NEVER, Taken
from gateway.settings.groups.mapping import LEVEL
from gateway.settings.table import Settings

T = TypeVar("T")
Span = tuple[int, int]  # first and last UTC ms
ALWAYS: Final = (0, NEVER)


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


@final
class Coverage:
    """``mapped`` tells when the mappings have read each of their filters, if that is known."""

    def __init__(
        self, taken: Iterable[Taken], settings: Settings, mapped: Mapping[str, list[Span]] | None = None
    ) -> None:
        self._index = FilterIndex[Taken]()
        for own in taken:
            decoded = sources_of(settings.decoded_prefix, own.filter) if settings.decoded_enabled else []
            for one in () if own.filter.startswith("$") else (own.filter, *decoded):
                self._index.add(one, own)
        for row in settings.mapping:
            group, node = ("+" if LEVEL.search(id) else id for id in (row.group, row.node))
            for first, last in set(self._spans_of_node(group, node)):
                for start, end in (mapped or {}).get(row.topic, [ALWAYS]):
                    if max(first, start) <= min(last, end):
                        self._index.add(row.topic, Taken(row.topic, (), max(first, start), min(last, end)))

    def takes(self, source: str) -> bool:
        """Tell whether a destination takes any of a source's data."""
        return any(True for _ in self._spans_of(source))

    def untaken(self, source: str, first: int, last: int) -> Iterator[Span]:
        """Yield the parts of a period in which no destination has taken any of a source's data."""
        for start, end in sorted(self._spans_of(source)):
            if first < start and first <= last:
                yield first, min(start - 1, last)
            first = max(first, end + 1)
        if first <= last:
            yield first, last

    def _spans_of(self, source: str) -> Iterator[Span]:
        node = sources.node_of(source)
        return self._spans_of_node(*node.split("/")) if node else self._spans(source)

    def _spans_of_node(self, group: str, node: str) -> Iterator[Span]:
        start = sources.SPARKPLUG + group
        yield from self._spans(f"{start}/NDATA/{node}")
        yield from self._spans(f"{start}/DDATA/{node}/+")

    def _spans(self, filter: str) -> Iterator[Span]:
        for own in self._index.overlapping(filter):
            if not any(covers(one, filter) for one in own.denied):
                yield own.first, own.last or NEVER
