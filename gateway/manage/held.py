"""Connections that stay open between API requests, and are closed once the caller stops using them."""

import secrets
import threading
from collections.abc import Iterator
from contextlib import AbstractContextManager, ExitStack, contextmanager
from typing import final

from gateway.common.errors import RefusedError


@final
class _Entry[T]:
    def __init__(self, opening: AbstractContextManager[T]) -> None:
        self.closing = ExitStack()
        self.value = self.closing.enter_context(opening)
        self.lock = threading.Lock()
        self.used = threading.Event()


@final
class Held[T]:
    """A registry of at most ``limit`` open objects, by random ID. ``what`` names one in errors. Methods raise
    RefusedError.
    """

    def __init__(self, what: str, limit: int, idle_s: float) -> None:
        self._what = what
        self._limit = limit
        self._idle_s = idle_s
        self._entries: dict[str, _Entry[T]] = {}

    def open(self, opening: AbstractContextManager[T]) -> str:
        if len(self._entries) >= self._limit:
            raise RefusedError(f"{self._limit} {self._what}s are open: try again later")
        id = secrets.token_urlsafe(16)
        entry = self._entries[id] = _Entry(opening)
        threading.Thread(target=self._close_when_idle, args=(id, entry), name=self._what, daemon=True).start()
        return id

    @contextmanager
    def use(self, id: str) -> Iterator[T]:
        """Yield the object, to one caller at a time."""
        entry = self._entries.get(id)
        if entry is not None:
            entry.used.set()
            with entry.lock:
                if id in self._entries:
                    yield entry.value
                    return
        raise RefusedError(f"the {self._what} has ended")

    def close(self, id: str) -> None:
        entry = self._entries.pop(id, None)
        if entry is not None:
            with entry.lock:
                entry.closing.close()
            entry.used.set()

    def _close_when_idle(self, id: str, entry: _Entry[T]) -> None:
        while id in self._entries and entry.used.wait(self._idle_s):
            entry.used.clear()
        self.close(id)
