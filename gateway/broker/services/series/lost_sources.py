"""End the series of the sources that stay unknown, as the record of presence tells, and follow their returns.

The next messages of a plain source make its series good again by themselves, unless they are dated before the end.
Such series are looked for a few times after its return, since a value may be rare. Times are UTC ms.
"""

import asyncio
from collections.abc import Awaitable, Callable, Iterable, Iterator
from typing import Final, final

from gateway.broker.core.model.presence import FILLED, RESTATED, SOURCES_MAX, Absence, Note
from gateway.broker.features.series_port import SeriesPort
from gateway.broker.history.keeper import BLOCK_MS
from gateway.broker.machines.sources import node_of
from gateway.broker.report.presence_records import PresenceRecords
from gateway.broker.services.base import Context
from gateway.broker.services.series.deaths import Deaths
from gateway.broker.services.series.filled_ends import FilledEnds, held_rows
from gateway.broker.services.series.state import Ended, SourceKey, State
from gateway.common.status.report import SILENCE
lazy from gateway.broker.services.series.end_messages import End, EndMessage, messages_for_ends, time_after  # protobuf
lazy from gateway.broker.services.series.first_rows import FirstRow, messages_for_first_rows
lazy from gateway.broker.services.series.last_rows import LastRow, LastRows, Scope, Series

UNKNOWN_MS: Final = 60_000  # until a source's series end; it counts from the gateway's start at the earliest
ROUND_MS: Final = 5000
REST_FACTOR: Final = 10  # a round is followed by a pause of so many times its duration
SOURCES_AT_ONCE: Final = 200  # whose last rows one search of the history looks for
LOOKS_AFTER_MS: Final = (0, 10_000, 60_000, 600_000, 3_600_000)  # a return


@final
class LostSources:
    """``search`` finds the last rows of some sources, and ``publish`` sends messages to the destinations of values."""

    def __init__(
        self,
        context: Context,
        presences: PresenceRecords,
        state: State,
        deaths: Deaths,
        search: Callable[[set[str], Scope], Awaitable[LastRows]],
        publish: Callable[[Iterable[EndMessage]], None],
    ) -> None:
        self._context, self._presences, self._state, self._deaths = context, presences, state, deaths
        self._search, self._publish = search, publish
        self._port = context.turn.router.port(SeriesPort)
        self._first_end_at = context.turn.now() + UNKNOWN_MS  # monotonic ms
        self._dead: set[Absence] = set()  # of the Sparkplug nodes and devices that are ended
        self._ended_before: dict[SourceKey, int] = {}  # the series of all earlier messages have an end
        self._filled = FilledEnds()
        deaths.on_ends = self._await_buffer
        presences.listeners.append(self._take_note)

    def _take_note(self, note: Note) -> None:
        if note.cause == FILLED:
            self._filled.take(note, self._context.utc())
        elif note.cause != RESTATED:
            for key in {(note.source, note.device), (note.source, None)} & self._state.ended.keys():
                self._state.ended[key].returned_at = self._context.utc()
            if note.cause == SILENCE and (node := node_of(note.source)):
                self._context.request_rebirth(node)  # its steady metrics are only in a birth

    def _await_buffer(self, ends: list[End], device: str | None = None) -> None:
        if ends:
            self._filled.expect(self._port.source_of(ends[0].last.topic), device, ends)

    async def watch(self, has_receivers: Callable[[], bool], input_sources: Callable[[], set[str]]) -> None:
        """Run for ever. The inputs write their own bad rows."""
        context, took_ms = self._context, 0
        while True:
            await asyncio.sleep(max(ROUND_MS, REST_FACTOR * took_ms) / 1000)
            began = context.turn.now()
            try:
                if has_receivers():
                    await self._look_at_returned()
                    await self._end_lost(input_sources())
                    await self._replace_filled_ends()
            except Exception as error:
                context.log.defect("ends of series", error)
            took_ms = context.turn.now() - began

    async def _end_lost(self, of_inputs: set[str]) -> None:
        if self._context.turn.now() < self._first_end_at:
            return
        lost_by = self._context.utc() - UNKNOWN_MS
        lost = [one for one in self._presences.absences() if one.since <= lost_by and one.source not in of_inputs]
        dead = {one for one in lost if node_of(one.source)}
        if newly_dead := {(one.source, one.device): one.since for one in dead - self._dead}:
            self._deaths.take(self._port.absent_nodes(newly_dead))
        self._dead = dead
        if due := [one for one in lost if one not in dead and not self._has_ended(one)]:
            await self._end_plain(due[:SOURCES_AT_ONCE])

    def _has_ended(self, absence: Absence) -> bool:
        ended = self._state.ended.get((absence.source, absence.device))
        return ended is not None and ended.since == absence.since

    async def _end_plain(self, due: list[Absence]) -> None:
        """A series with a later row, such as a will's, stays. The others of a source get ends of the same time."""
        searched_from = min(self._ended_before.get((one.source, one.device), 0) for one in due)
        rows = await self._search({one.source for one in due}, Scope(searched_from, needs_flush=False))
        by_source, now = self._by_source(rows), self._context.utc()
        if len(self._ended_before) > SOURCES_MAX:
            self._ended_before.clear()
        for absence in set(due).intersection(self._presences.absences()):
            key = absence.source, absence.device
            own = {
                one: last for one, last in by_source.get(key, {}).items() if last.is_own or last.time <= absence.since
            }
            time = max([absence.since, *(last.time for last in own.values())]) + 1
            ends = [End(series, last, time) for series, last in own.items() if not last.has_ended]
            self._publish(messages_for_ends(ends))
            is_dated = any(last.is_dated for last in own.values())
            if is_dated:
                self._await_buffer(ends, absence.device)
            self._ended_before[key] = now - 2 * BLOCK_MS  # the history may have lacked the latest messages
            self._keep(key, Ended(absence.since, time if is_dated else 0, now, searched_from))

    async def _look_at_returned(self) -> None:
        now, due = self._context.utc(), dict[SourceKey, Ended]()
        for key, ended in [(key, ended) for key, ended in self._state.ended.items() if ended.returned_at]:
            if not ended.time:
                self._keep(key, None)
            elif now >= ended.returned_at + LOOKS_AFTER_MS[ended.looks] and len(due) < SOURCES_AT_ONCE:
                due[key] = ended
        if not due:
            return
        searched_from = min(ended.searched_from for ended in due.values())
        rows = await self._search({source for source, _device in due}, Scope(searched_from))
        by_source = self._by_source(rows)
        for key, ended in due.items():
            still_ended = {series: last for series, last in by_source.get(key, {}).items() if last.time <= ended.time}
            heard = {series: last for series, last in still_ended.items() if rows.heard_at[series] > ended.written_at}
            self._publish(messages_for_first_rows(list(_rows_after_return(rows, heard, ended.time))))
            ended.looks += 1
            if ended.looks == len(LOOKS_AFTER_MS) or (key in by_source and heard == still_ended):
                self._keep(key, None)

    async def _replace_filled_ends(self) -> None:
        if due := self._filled.take_due(self._context.utc()):
            self._publish(messages_for_first_rows(held_rows(await self._search(*due))))

    def _by_source(self, rows: LastRows) -> dict[SourceKey, dict[Series, LastRow]]:
        """Each row is listed under its whole source, and under its device."""
        found: dict[SourceKey, dict[Series, LastRow]] = {}
        for series, last in rows.found.items():
            source = self._port.source_of(series.topic)
            device = self._presences.device_of(source, last.address)
            found.setdefault((source, None), {})[series] = found.setdefault((source, device), {})[series] = last
        return found

    def _keep(self, key: SourceKey, ended: Ended | None) -> None:
        self._context.keep(*self._state.set_ended(key, ended), counts_as_pending=True)
        self._context.turn.touch()


def _rows_after_return(rows: LastRows, heard: dict[Series, LastRow], end_time: int) -> Iterator[FirstRow]:
    """Yield the newest value of each series that has had a message since its end, but no later row."""
    for series, last in heard.items():
        newest = rows.sent.get(last.topic, {}).get(last.address)
        if newest is not None and newest.read.value is not None:
            yield FirstRow(last.topic, newest, time_after(rows, last.topic, end_time, rows.heard_at[series]))
