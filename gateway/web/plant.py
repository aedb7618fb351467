"""The sources and destinations of the plant, put together from the settings and the broker's cached answers."""

import asyncio
import base64
import contextlib
import operator
import time
from collections.abc import Awaitable, Callable, Iterable, Iterator, Sequence
from typing import Any, Final, NamedTuple, final

from gateway.broker.report import traffic
from gateway.broker.report.state import NEVER
from gateway.broker.report.traffic_summary import Seen, seen_in, topic_group
from gateway.broker.services.backlog import backlog_log
from gateway.broker.services.backlog.backlog_log import BacklogLog
from gateway.common.auth.policy import AccessError
from gateway.common.control import commands
from gateway.common.control.declaration import Call, Command
from gateway.common.control.results import SessionsByRole, TrafficRows
from gateway.common.settings.groups.input import InputRow
from gateway.common.settings.table import Settings
from gateway.common.status.broker import Status
from gateway.common.status.health import Reason
from gateway.common.status.inputs import InputStatus
from gateway.common.status.sources import SourceFacts, SourceOverview, SourceSummary
from gateway.common.util.files import FileVersion, file_version
from gateway.common.util.filter_index import FilterIndex
from gateway.common.util.times import utc_ms
from gateway.manage.delivery.lasting_drops import Lacking
from gateway.manage.delivery.queued import losses
from gateway.manage.machines.source_directory import (
    LISTED_MS,
    NO_FACTS,
    QUIET_MS,
    Accounts,
    by_traffic,
    find_source,
    overview_of,
    read_accounts,
    without_accounts,
)
from gateway.web.control import Control, NoBrokerError, RefusedError
from gateway.web.saved_settings import SavedSettings
from gateway.web.views import backlog, destinations, machines, sources
from gateway.web.views.destinations import Destinations, Queues
from gateway.web.views.rates import Rates
from gateway.web.views.rows import Row

STOP_MS: Final = 5000  # in which a removed input may still publish
_NO_QUEUES: Final = Queues((), (), {})


# It takes a request, and what transforms its result.
type Ask = Callable[[Call[Any], Callable[[Any], Any] | None], Awaitable[Any]]


class Listed(NamedTuple):
    source: SourceSummary
    row: Row


class _Traffic(NamedTuple):
    seen: dict[str, Seen]
    rates: FilterIndex[float]  # by topic, for the sources whose clients are unknown


@final
class Plant:
    """What the settings declare is listed even while the broker does not answer."""

    def __init__(
        self, saved: SavedSettings, control: Control, ask: Ask, lacking: Callable[[], Awaitable[Lacking]]
    ) -> None:
        self._lacking = lacking
        self._control = control
        self._saved = saved
        self._ask = ask
        self._accounts = Accounts([], {})
        self._overview: SourceOverview = {"sources": [], "refusals": []}
        self._joined_from: tuple[object, ...] = ()
        self._groups: dict[tuple[bool, frozenset[str]], list[machines.Group]] = {}  # by role and running inputs
        self._backlog_log = BacklogLog({}, [])
        self._backlog_version: FileVersion = None
        self._source_rates, self._queue_rates = Rates(), Rates()
        self._inputs: set[str] = set()  # as machines
        self._removed: dict[str, int] = {}  # former inputs, and by when they had stopped

    async def queues(self) -> Queues:
        def made(answer: SessionsByRole) -> Queues:
            totals = {row["client_id"]: row["acknowledged"] for row in answer["receivers"] if "acknowledged" in row}
            rates = self._queue_rates.take(totals, time.monotonic())
            return Queues(list(answer["receivers"]), list(answer["senders"]), rates)

        return await self._answer(commands.sessions_by_role, made, _NO_QUEUES)

    async def counts(self) -> list[traffic.TrafficRow]:
        """Return the recorded messages of the sources, as of now."""
        try:
            return _counts(await self._control.ask(commands.traffic.call()))
        except NoBrokerError, RefusedError:
            return []

    async def overview(self, is_admin: bool) -> SourceOverview:
        """Join the sources again only if the settings or an answer of the broker is new."""
        settings = await self._saved.last_valid()
        facts = await self._answer(commands.source_facts, None, NO_FACTS)
        counted = await self._answer(commands.traffic, self._traffic_of, _Traffic({}, FilterIndex()))
        if not self._joined_from or not all(
            map(operator.is_, self._joined_from, (settings, facts, counted), strict=True)
        ):
            self._overview = await asyncio.to_thread(self._join, settings, facts, counted)
            self._joined_from, self._groups = (settings, facts, counted), {}
        return self._overview if is_admin else without_accounts(self._overview)

    def _traffic_of(self, answer: TrafficRows) -> _Traffic:
        rows, rates = _counts(answer), FilterIndex[float]()
        totals = {topic: seen.messages for topic, seen in seen_in(rows, 0, NEVER).items()}
        for topic, rate in self._source_rates.take(totals, time.monotonic()).items():
            rates.add(topic, rate)
        return _Traffic(seen_in(rows, utc_ms() - LISTED_MS, NEVER), rates)

    def _join(self, settings: Settings, facts: SourceFacts, counted: _Traffic) -> SourceOverview:
        with contextlib.suppress(AccessError):
            self._accounts = read_accounts(settings, facts)
        overview = overview_of(settings, facts, self._accounts, counted.seen, utc_ms())
        for source in overview["sources"]:
            if source["rate"] is None:
                rates = [rate for topic in source["topics"] for rate in counted.rates.overlapping(topic)]
                source["rate"] = sum(rates) if rates else None
        overview["sources"].sort(key=by_traffic)
        return overview

    async def _present_sources(self, status: Status | None, is_admin: bool) -> Iterator[SourceSummary]:
        """Give the inputs that do not run, and the topics of removed ones, their states."""
        settings = await self._saved.last_valid()
        stopped = {row.name for row in settings.input} - _running_inputs(status).keys()
        ended = self._removed_inputs(settings.input, utc_ms())

        def present(source: SourceSummary) -> SourceSummary:
            if source["input"] in stopped:
                return source | {"state": machines.NOT_RUNNING}
            if not source["login"] and (source["last_seen"] or NEVER) <= ended.get(source["name"], 0):
                return source | {"state": "quiet"}
            return source

        return map(present, (await self.overview(is_admin))["sources"])

    async def _listed_sources(self, status: Status | None, is_admin: bool) -> list[SourceSummary]:
        """A login that machines share is no machine, and is listed only while it has a problem of its own."""
        present = await self._present_sources(status, is_admin)
        return [source for source in present if "machines" not in source or source["reasons"]]

    async def sources(self, status: Status | None, is_admin: bool) -> list[Listed]:
        """Return the sources, the busiest first."""
        return await self._with_rows(await self._listed_sources(status, is_admin), status)

    async def source(self, name: str, status: Status | None, is_admin: bool) -> Listed | None:
        found = find_source(await self._present_sources(status, is_admin), name)
        return found and (await self._with_rows([found], status))[0]

    async def _with_rows(self, found: Iterable[SourceSummary], status: Status | None) -> list[Listed]:
        inputs = {row.name: row for row in (await self._saved.last_valid()).input}
        running, now, listed = _running_inputs(status), utc_ms(), []
        for source in found:
            row = sources.row_of(source, now)
            if source["input"] in inputs:
                row = sources.with_input(row, inputs[row.key], running.get(row.key))
            listed.append(Listed(source, row))
        return listed

    async def groups(self, status: Status | None, is_admin: bool) -> list[machines.Group]:
        """Return all machines by group. They are sorted once for each join."""
        await self.overview(True)
        key = is_admin, frozenset(_running_inputs(status))
        if (groups := self._groups.get(key)) is None:
            found, now = await self._listed_sources(status, is_admin), utc_ms()
            groups = self._groups[key] = machines.groups_of(machines.machine_of(source, now) for source in found)
        return groups

    def _removed_inputs(self, inputs: Iterable[InputRow], now: int) -> dict[str, int]:
        before, self._inputs = self._inputs, {topic_group(row.topic) for row in inputs}
        self._removed = {name: at for name, at in self._removed.items() if now - at < QUIET_MS}
        self._removed |= dict.fromkeys(before - self._inputs, now + STOP_MS)
        return self._removed

    async def destinations(self, status: Status | None, reasons: Sequence[Reason] = ()) -> Destinations:
        queues = await self.queues()
        has_drops = any(losses(session["drops"]) for session in queues.sessions)
        lacking = await self._lacking() if has_drops else {}
        return destinations.destinations(await self._saved.last_valid(), status, queues, reasons, lacking)

    async def backlog_plots(self, status: Status, rows: Iterable[Row], period: backlog.Period) -> list[backlog.Plot]:
        path = (await self._saved.last_valid()).data_dir / backlog_log.FILE
        if (version := file_version(path)) != self._backlog_version:
            self._backlog_log = await asyncio.to_thread(backlog_log.read, path)
            self._backlog_version = version
        sessions = {row["client_id"]: row for row in (await self.queues()).sessions}
        return backlog.plots(rows, sessions, self._backlog_log, status["store"]["max_bytes"], period, utc_ms())

    async def _answer[Result, T](
        self, command: Command[[], Result], made: Callable[[Result], T] | None, absent: T
    ) -> T:
        try:
            found: T = await self._ask(command.call(), made)
        except NoBrokerError, RefusedError:
            return absent
        return found


def _running_inputs(status: Status | None) -> dict[str, InputStatus]:
    return {} if status is None else {row["name"]: row for row in status.get("inputs", [])}


def _counts(answer: TrafficRows) -> list[traffic.TrafficRow]:
    return traffic.stored_rows({key: base64.b64decode(data) for key, data in answer["rows"]})
