"""The sources and destinations of the plant, put together from the settings and the broker's cached answers."""

import asyncio
import base64
import contextlib
import time
from collections.abc import Awaitable, Callable
from typing import Any, Final, NamedTuple, Protocol, TypeVar, final

from gateway.auth.policy import Access, AccessError
from gateway.core.base.acl import DEVICE
from gateway.services.report import traffic
from gateway.settings.table import Settings, SettingsError, load
from gateway.status.alarms import AlarmRow
from gateway.status.broker import Status
from gateway.status.sessions import SessionRow
from gateway.status.sparkplug import NodeRow
from gateway.util.files import FileVersion, file_version
from gateway.util.times import utc_ms
from gateway.web.control import NoBrokerError, RefusedError
from gateway.web.views import destinations, sources
from gateway.web.views.destinations import Destinations, Queues
from gateway.web.views.rates import Rates
from gateway.web.views.rows import Row
from gateway.web.views.sources import Machines

T = TypeVar("T")
_NO_QUEUES: Final = Queues((), {})


class Ask(Protocol):
    def __call__(self, command: str, made: Callable[[Any], Any] | None = None) -> Awaitable[Any]: ...


class Sources(NamedTuple):
    inputs: list[Row]
    expected: list[Row]
    others: list[Row]
    has_sent: bool  # any of them, ever


@final
class Plant:
    """What the settings declare is listed even while the broker does not answer."""

    def __init__(self, settings: Settings, ask: Ask) -> None:
        self._settings = settings
        self._ask = ask
        self._version = settings.sources.config and file_version(settings.sources.config)
        self._accounts: tuple[FileVersion, list[str]] = (None, [])
        self._source_rates, self._queue_rates = Rates(), Rates()

    async def settings(self) -> Settings:
        """Return the settings in the file, or the last valid ones."""
        path = self._settings.sources.config
        if path is not None and (version := file_version(path)) != self._version:
            with contextlib.suppress(SettingsError):
                self._settings = await asyncio.to_thread(load, self._settings.sources)
            self._version = version
        return self._settings

    async def accounts(self) -> list[str]:
        """Return the users with the role of a device."""
        path = self._settings.access_file
        if (version := file_version(path)) != self._accounts[0]:
            with contextlib.suppress(AccessError):
                roles = (await asyncio.to_thread(Access, path)).roles
                self._accounts = version, sorted(user for user, role in roles.items() if role == DEVICE)
        return self._accounts[1]

    async def queues(self) -> Queues:
        def made(rows: list[SessionRow]) -> Queues:
            totals = {row["client_id"]: row["acknowledged"] for row in rows if "acknowledged" in row}
            return Queues(rows, self._queue_rates.take(totals, time.monotonic()))

        return await self._answer("sessions", made, _NO_QUEUES)

    async def sources(self, status: Status | None) -> Sources:
        settings = await self.settings()
        rules = settings.expected_sources

        def made(answer: dict[str, list[list[str]]]) -> Machines:
            rows = traffic.stored_rows({key: base64.b64decode(data) for key, data in answer["rows"]})
            return sources.machines(rows, rules, self._source_rates, time.monotonic())

        found = await self._answer("traffic", made, Machines({}, {}))
        listed: list[NodeRow] = await self._answer("sparkplug_nodes", None, [])
        nodes, now = {row["node"]: row for row in listed}, utc_ms()
        expected = sources.expected(rules, found, await self._alarms(), nodes, now)
        declared, of_inputs = expected[: len(settings.source)], expected[len(settings.source) :]
        running = [] if status is None else status.get("inputs", [])
        inputs = sources.inputs(settings.input, running, {row.name: row for row in of_inputs})
        return Sources(inputs, declared, sources.others(found, nodes, now), bool(found.declared or found.others))

    async def destinations(self, status: Status | None) -> Destinations:
        alarms: dict[str, set[str]] = {}
        for row in await self._alarms():
            alarms.setdefault(row["subject"], set()).add(row["alarm"])
        return destinations.destinations(await self.settings(), status, await self.queues(), alarms)

    async def _alarms(self) -> list[AlarmRow]:
        return await self._answer("alarms", lambda found: found["active"], [])

    async def _answer(self, command: str, made: Callable[[Any], T] | None, absent: T) -> T:
        try:
            found: T = await self._ask(command, made)
        except (NoBrokerError, RefusedError):
            return absent
        return found
