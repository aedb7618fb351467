"""A FIFO queue that needs almost no memory while empty, as most are."""

from collections.abc import Iterator
from typing import Final, cast, final

from mypy_extensions import i64

SPARE: Final = 64  # consumed slots before the list is compacted


@final
class Fifo[T]:
    """A FIFO queue built on a list. An empty collections.deque takes 600 bytes, and each client has five queues."""

    def __init__(self, items: list[T] | None = None) -> None:
        self._items: list[T] = items if items is not None else []
        self._front: i64 = 0

    def __len__(self) -> int:
        return len(self._items) - self._front

    def __bool__(self) -> bool:
        return len(self._items) > self._front

    def __iter__(self) -> Iterator[T]:
        return iter(self._items[self._front :])

    def head(self) -> T:
        """Peek at the first item. Raises IndexError when empty."""
        return self._items[self._front]

    def from_end(self, n: i64) -> T:
        """Peek at the item that has ``n`` items behind it."""
        return self._items[len(self._items) - 1 - n]

    def append(self, item: T) -> None:
        self._items.append(item)

    def popleft(self) -> T:
        items = self._items
        front = self._front
        item = items[front]
        items[front] = cast(T, None)  # release the reference
        front += 1
        if front == len(items):
            self._items = []
            front = 0
        elif front >= SPARE and front * 2 > len(items):
            del items[:front]
            front = 0
        self._front = front
        return item

    def appendleft(self, item: T) -> None:
        self._settle()
        self._items.insert(0, item)

    def insert(self, at: int, item: T) -> None:
        self._settle()
        self._items.insert(at, item)

    def remove(self, item: T) -> None:
        self._settle()
        self._items.remove(item)

    def clear(self) -> None:
        self._items = []
        self._front = 0

    def _settle(self) -> None:
        del self._items[: self._front]
        self._front = 0
