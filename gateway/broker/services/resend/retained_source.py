"""Read the log that ``application_log.keep_bytes`` retains. Its segments are pinned until they have been read."""

import heapq
from collections import deque
from collections.abc import AsyncGenerator
from itertools import count
from typing import final

from gateway.broker.core.model.broker_state import SegmentRead
from gateway.broker.core.model.history_record import has_original
from gateway.broker.core.model.message import Segment
from gateway.broker.core.model.record_format import Entry
from gateway.broker.features.resend_port import ResendPort, lacks_messages
from gateway.broker.history.logged_births import LoggedBirths
from gateway.broker.history.reader import PeriodFilter
from gateway.broker.history.stored_message import StoredMessage
from gateway.broker.net.connection import Turn
from gateway.broker.services.resend.waiting import Waits


@final
class RetainedLog:
    """``start`` is the first log offset of the broker's present run, and ``end`` the next one when the resend began."""

    def __init__(self, turn: Turn, waits: Waits, period: PeriodFilter, start: int, end: int) -> None:
        self.period = period
        self.percent = 0
        self.missing: list[tuple[int, int]] = []  # UTC ms; an end of 0 is open
        self._turn, self._port, self._waits = turn, turn.router.port(ResendPort), waits
        self._start, self._end = start, end
        self._decoded: list[tuple[int, int, Entry]] = []  # a heap by offset, since a deferred write comes later
        self._numbers = count()

    async def messages(self) -> AsyncGenerator[StoredMessage]:
        """Raises StoppedError. The caller must close it."""
        port = self._port
        segments = port.pin(self._turn.now())
        pinned = deque(sorted(segments, key=lambda segment: segment.first_offset))
        try:
            self.missing = port.missing(segments, self._start, self._end)
            births = LoggedBirths(port.stored_births(), port.clock)
            births.holes = self.missing
            total, done = sum(segment.messages for segment in segments), 0
            while pinned:
                await self._read_next(pinned)
                while self._decoded and (not pinned or self._decoded[0][0] < pinned[0].first_offset):
                    stored = births.describe(heapq.heappop(self._decoded)[2])
                    births.note(stored.message, stored.arrived)
                    done += 1
                    self.percent = 100 * done // max(total, done)
                    if self.period.takes(stored):
                        yield stored
                    else:
                        await self._waits.step()
        finally:
            for segment in pinned:
                port.unpin(segment, self._turn.now())
            self._turn.touch()

    async def _read_next(self, pinned: deque[Segment]) -> None:
        port = self._port
        reading: SegmentRead = port.read(pinned)
        await self._waits.until_clear(lambda: "the disk does not answer" if reading.rows is None else "")
        rows = port.parts(reading)
        for segment in reading.segments:  # first, so that they can make room for their copies
            if lacks_messages(segment, self._start):  # compaction continues during a resend
                self.missing.append(port.range_of(segment))
            port.unpin(pinned.popleft(), self._turn.now())
        for row in rows:
            at = 0
            while (entry := row.entry(at)) is not None:
                at += 1
                if entry.message.offset < self._end and not has_original(entry.message):
                    port.restore_origin(entry)
                    heapq.heappush(self._decoded, (entry.message.offset, next(self._numbers), entry))
                await self._waits.step()
            if row.damaged or row.unreadable:
                self.missing.append(port.range_of(row.segment))
