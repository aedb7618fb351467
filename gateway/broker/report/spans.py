"""Indexes that find items by time and by topic, so that a report takes linear time in its gaps and destinations."""

from bisect import bisect_right
from collections.abc import Iterable, Iterator
from itertools import accumulate
from typing import final

from gateway.broker.machines.sources import ANY

type Timed[T] = tuple[int, int, T]  # first time, last time, item
# Of a subscriber: its filters, and the first and last time at which it existed
type Lifetime = tuple[list[str], int, int]


@final
class Spans[T]:
    """Items with a first and a last time."""

    def __init__(self, items: Iterable[Timed[T]]) -> None:
        self.items = sorted(items, key=lambda item: item[0])  # by their first time
        self._firsts = [first for first, _, _ in self.items]
        self._latest = list(accumulate((last for _, last, _ in self.items), max))  # the latest end up to each item

    def touch(self, first: int, last: int) -> bool:
        """Tell whether any item overlaps a period."""
        end = bisect_right(self._firsts, last)
        return end > 0 and self._latest[end - 1] >= first

    def touching(self, first: int, last: int) -> Iterator[T]:
        """Yield the items that overlap a period."""
        at = bisect_right(self._firsts, last) - 1
        while at >= 0 and self._latest[at] >= first:
            _, end, item = self.items[at]
            if end >= first:
                yield item
            at -= 1


@final
class _Level[T]:
    """A node in a tree of topic levels, with the items whose source ends there."""

    __slots__ = ("below", "items")

    def __init__(self) -> None:
        self.below: dict[str, _Level[T]] = {}
        self.items: list[Timed[T]] = []


@final
class Reach[T]:
    """Items with a source and a range of time, and the subscribers that they concern.

    An item is given as (source, first time, last time, item). It concerns a subscriber if its source overlaps one of
    the subscriber's filters, and its time overlaps the subscriber's ``Lifetime``.
    """

    def __init__(self, items: Iterable[tuple[str, int, int, T]]) -> None:
        self._root: _Level[T] = _Level()
        anywhere = []
        for source, first, last, item in items:
            if source == ANY:
                anywhere.append((first, last, item))
                continue
            level = self._root
            for name in source.split("/"):
                level = level.below.get(name) or level.below.setdefault(name, _Level())
            level.items.append((first, last, item))
        self._by_filter = {"": Spans(anywhere)}  # which every subscriber has

    def concerns(self, filters: list[str], first: int, last: int) -> bool:
        return any(self._spans(filter).touch(first, last) for filter in ("", *filters) if filters)

    def concerning(self, subscribers: Iterable[Lifetime]) -> Iterator[T]:
        """Yield the items that concern any of these, some of them repeatedly."""
        lives: dict[str, list[Timed[None]]] = {}
        for filters, first, last in subscribers:
            for filter in ("", *filters) if filters else ():
                lives.setdefault(filter, []).append((first, last, None))
        for filter, ranges in lives.items():
            if items := self._spans(filter).items:
                alive = Spans(ranges)
                yield from (item for first, last, item in items if alive.touch(first, last))

    def _spans(self, filter: str) -> Spans[T]:
        if filter not in self._by_filter:
            self._by_filter[filter] = Spans(self._overlapping(filter))
        return self._by_filter[filter]

    def _overlapping(self, filter: str) -> Iterator[Timed[T]]:
        """Yield the items whose source, which may have wildcards too, shares a topic with a filter."""
        names, levels = filter.split("/"), [self._root]
        for depth, name in enumerate(names):
            if name == "#":
                while levels:
                    yield from levels[-1].items
                    levels += levels.pop().below.values()
                return
            wild = depth or not name.startswith("$")  # a wildcard does not match a leading $
            yield from (item for level in levels if wild and "#" in level.below for item in level.below["#"].items)
            if name == "+":
                levels = [
                    child
                    for level in levels
                    for key, child in level.below.items()
                    if key != "#" and (depth or not key.startswith("$"))
                ]
            else:
                keys = (name, "+") if wild else (name,)
                levels = [level.below[key] for level in levels for key in keys if key in level.below]
        for level in levels:
            yield from level.items
            yield from level.below["#"].items if "#" in level.below else ()
