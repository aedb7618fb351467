"""Segment deletions that were left out of a commit because deleting a row has to read its pages."""

import sqlite3
import time
from collections import deque
from typing import Final, final

from gateway.store.db.write_batch import delete_segments
from gateway.util.backoff import backoff

_IDS_MAX: Final = 100_000  # further rows stay until the next start finds them unused
_ROUND_S: Final = 0.1
_PAUSE_S_MIN: Final = 0.1
_PAUSE_S_MAX: Final = 30.0


@final
class DeferredDeletes:
    """Retries deferred deletes with backoff, halving a group that fails so that a bad sector blocks only
    its own rows.
    """

    def __init__(self) -> None:
        self.count = 0
        self.bytes = 0  # estimate of the bytes that the deletes will free
        self._groups: deque[list[int]] = deque()
        self._rounds = 0
        self._due = 0.0

    def add(self, ids: list[int], size: int) -> None:
        if ids := ids[: _IDS_MAX - self.count]:
            self.count += len(ids)
            self.bytes += size
            self._groups.appendleft(ids)
            self._rounds, self._due = 0, 0.0

    def retry(self, connection: sqlite3.Connection) -> None:
        if not self.count or time.monotonic() < self._due:
            return
        end = time.monotonic() + _ROUND_S
        self._rounds += 1
        failed = []
        while self._groups and time.monotonic() < end:
            ids = self._groups.popleft()
            try:
                delete_segments(connection, ids)
                self.bytes -= self.bytes * len(ids) // self.count
                self.count -= len(ids)
                self._rounds = 0
            except sqlite3.Error:
                if half := len(ids) // 2:
                    self._groups.extend((ids[:half], ids[half:]))
                else:
                    failed.append(ids)
        self._groups.extend(failed)
        self._due = time.monotonic() + backoff(_PAUSE_S_MIN, _PAUSE_S_MAX, self._rounds)
