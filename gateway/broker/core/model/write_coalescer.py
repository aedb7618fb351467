"""Track the connections with unflushed PUBLISHes, to coalesce writes on the direct and device delivery paths.

``Flush.waiting`` counts a connection's unflushed PUBLISHes. It is reset when the buffered bytes are taken, so count
and buffer always agree.

outbound/flush_policy.py calls ``wrote`` and then ``overflow`` for each PUBLISH, and ``run`` at each tick. This class
writes nothing: a connection that leaves the cache with pending output must be returned to the caller, or that output is
stranded. Every connection in ``_waiting`` is also in ``_entries``. Times are monotonic ms.
"""

from typing import Final, final

from mypy_extensions import i64

from gateway.broker.core.model.session import Connection

EVICTED: Final = "Client session was evicted due to cache size limit"


@final
class CoalescedEntry:
    def __init__(self, now: i64) -> None:
        self.wrote: i64 = now
        self.flushed: i64 = now


@final
class FlushCache:
    """An LRU cache of up to ``size_max`` connections that were written to within ``expiration_ms``.

    While output is pending, a check every ``interval_ms`` flushes those not flushed for ``idle_ms``.
    """

    def __init__(self, size_max: i64, expiration_ms: i64, interval_ms: i64, idle_ms: i64) -> None:
        self.size_max = size_max
        self.expiration_ms = expiration_ms
        self.interval_ms = interval_ms
        self.idle_ms = idle_ms
        self.evicted: int = 0  # connections, at the size limit
        self.run_at: i64 = 0  # time of the next idle check, 0 = none
        self._entries: dict[Connection, CoalescedEntry] = {}  # least recently written first
        self._last: Connection | None = None  # most recently written
        self._waiting: dict[Connection, bool] = {}  # connections with pending output; may be stale

    def __len__(self) -> int:
        return len(self._entries)

    def wrote(self, connection: Connection, now: i64) -> bool:
        """Record a buffered PUBLISH; return True if the connection must be flushed now."""
        connection.flush.waiting += 1
        entry = self._entries.get(connection)
        if entry is None:
            entry = CoalescedEntry(now)
            self._entries[connection] = entry
        else:
            entry.wrote = now
            if connection is not self._last:
                del self._entries[connection]
                self._entries[connection] = entry
        self._last = connection
        if connection.flush.waiting >= connection.flush.publishes_per_write:
            return True
        self._waiting[connection] = True
        if not self.run_at:
            self.run_at = now + self.interval_ms
        return False

    def overflow(self) -> Connection | None:
        """Evict the least recently written connection if the cache is too large; the caller must flush it."""
        if len(self._entries) <= self.size_max:
            return None
        oldest = next(iter(self._entries))
        self.forget(oldest)
        self.evicted += 1
        return oldest

    def flushed(self, connection: Connection, now: i64) -> None:
        entry = self._entries.get(connection)
        if entry is not None:
            entry.flushed = now

    def forget(self, connection: Connection) -> None:
        self._entries.pop(connection, None)
        self._waiting.pop(connection, False)
        if not self._waiting:
            self.run_at = 0
        if self._last is connection:
            self._last = None

    def run(self, now: i64) -> list[Connection]:
        """Return the idle and expired connections to flush."""
        due: list[Connection] = []
        if self.run_at and now >= self.run_at:
            for connection in list(self._waiting):
                if connection.flush.waiting == 0:
                    del self._waiting[connection]
                elif now - self._entries[connection].flushed > self.idle_ms:
                    del self._waiting[connection]
                    due.append(connection)
            self.run_at = now + self.interval_ms if self._waiting else 0
        expired: list[Connection] = []
        for connection, entry in self._entries.items():
            if now - entry.wrote < self.expiration_ms:
                break
            expired.append(connection)
        for connection in expired:
            self.forget(connection)
            if connection.flush.waiting:
                due.append(connection)
        return due

    def due(self) -> i64:
        """Return when to call run() next, 0 = never."""
        at = self.run_at
        if self._entries:
            expires: i64 = next(iter(self._entries.values())).wrote + self.expiration_ms
            if at == 0 or expires < at:
                at = expires
        return at

    def everything(self) -> list[Connection]:
        """Return all connections with pending output."""
        return [connection for connection in self._waiting if connection.flush.waiting]
