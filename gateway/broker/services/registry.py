"""The table of services, and the loader that imports each one only if it is needed, to save RAM."""

import asyncio
import importlib
from collections.abc import Callable, Iterable, Sequence
from typing import Any, Final, NamedTuple, cast, final

from gateway.broker.features.stream_port import StreamPort
from gateway.broker.services.base import Context, Request, Service
from gateway.common.base.destinations import (
    DECODED_ID,
    ENGINE_ID,
    HOST_STREAM_ID,
    MAPPING_ID,
    REPLAY_PREFIX,
    UPLINK_PREFIX,
)
from gateway.common.control import commands
from gateway.common.settings.table import Settings
from gateway.common.status.broker import ServicesStatus


class Registration(NamedTuple):
    """A service's table entry. It is loaded when the settings enable it, or at startup if it has stored sessions or
    rows.
    """

    name: str  # its key in the status, if ``ServicesStatus`` has such a field
    source: str  # MODULE:CLASS
    wanted: Callable[[Settings], object] = lambda settings: False  # by default, its first command loads it
    absent: Any = None  # its status while it is not loaded
    sessions: tuple[str, ...] = ()  # prefixes of the client ids that it looks after
    rows: tuple[str, ...] = ()  # prefixes of its keys in the store's state table
    commands: tuple[str, ...] = ()  # the control commands that it handles


_SOURCE_COMMANDS: Final = (
    commands.source_facts,
    commands.source_topics,
    commands.source_visits,
    commands.source_assign,
    commands.source_ignore,
    commands.source_rename,
    commands.source_retire,
)

SERVICES: Final = (  # configured in this order, and stopped in reverse
    Registration(
        "uplinks",
        "gateway.broker.services.uplink.uplinks:Uplinks",
        lambda settings: settings.uplink,
        [],
        sessions=(UPLINK_PREFIX, REPLAY_PREFIX),
        commands=(commands.uplink_pause, commands.uplink_resume, commands.uplink_rename, commands.uplink_move),
    ),
    Registration(
        "replays",
        "gateway.broker.services.replay.service:Replays",
        lambda settings: settings.sparkplug_uplinks or settings.primary_host_id,
        [],
        sessions=(REPLAY_PREFIX, HOST_STREAM_ID),
        rows=("replay ",),
    ),
    Registration(
        "decoded",
        "gateway.broker.services.decoded.service:DecodedTopics",
        lambda settings: settings.decoded_enabled and settings.bridge_enabled,
        sessions=(DECODED_ID,),
        rows=("decoded ",),
    ),
    Registration(
        "mapping",
        "gateway.broker.services.mapping.service:Mappings",
        lambda settings: settings.mapping,
        sessions=(MAPPING_ID,),
        rows=("mapping ",),
        commands=(commands.real_node, commands.reclaim_node, commands.forget_metrics),
    ),
    Registration(
        "engine",
        "gateway.broker.services.engine.service:EngineService",
        lambda settings: settings.application_log_engine != "sqlite",
        {"name": "sqlite"},
        sessions=(ENGINE_ID,),
        rows=("engine ",),
    ),
    Registration(
        "inputs",
        "gateway.broker.services.inputs.service:Inputs",
        lambda settings: settings.input,
        [],
        commands=("input",),
    ),
    Registration(
        "outputs",
        "gateway.broker.services.outputs.service:Outputs",
        lambda settings: settings.output,
        [],
        rows=("output ", "database "),
        commands=("output",),
    ),
    Registration(
        "lines",
        "gateway.broker.services.line_watch:LineWatch",
        lambda settings: settings.timestamp_trusted_users,
        [],
        rows=("line gateway ",),
    ),
    Registration(
        "facts",
        "gateway.broker.services.facts.service:Facts",
        commands=(commands.output_facts, commands.line_facts),
    ),
    Registration(
        "resend",
        "gateway.broker.services.resend.service:Resends",
        rows=("resend ",),
        commands=(
            commands.resend,
            commands.resend_answered,
            commands.resend_check,
            commands.resend_receiver,
            commands.resend_progress,
            commands.resend_copies,
            commands.resend_unnamed,
            commands.rescue,
            commands.rescue_expect,
        ),
    ),
    Registration(
        "new destinations",
        "gateway.broker.services.resend.new_destinations:NewDestinations",
        lambda settings: settings.output or settings.uplink or settings.collector,
        rows=("intakes",),
    ),
    Registration(
        "series ends",
        "gateway.broker.services.series.service:SeriesEnds",
        lambda settings: True,
        rows=("series ", "dead "),
        commands=(commands.current_messages,),
    ),
    Registration(
        "ties",
        "gateway.broker.services.tie_snapshots:TieSnapshots",
        lambda settings: settings.output or settings.uplink or any(rule.exact_times for rule in settings.collector),
    ),
    Registration(
        "site zone",
        "gateway.broker.services.site_zone:SiteZone",
        lambda settings: settings.output or settings.uplink or settings.collector or settings.mapping,
    ),
    Registration("backlog", "gateway.broker.services.backlog.service:BacklogRecorder", lambda settings: True),
    Registration(
        "alarms",
        "gateway.broker.services.alarms.service:Alarms",
        lambda settings: True,
        rows=("source ", "client certificates", "expects destinations"),
        commands=(
            commands.alarms,
            commands.alarm_test,
            commands.health,
            commands.surveyed,
            commands.device_question,
            commands.clock_error,
            *_SOURCE_COMMANDS,
        ),
    ),
)


@final
class Services:
    """Runs the loaded services.

    ``rows`` are the rows of the state table. A service stays loaded until shutdown.
    """

    def __init__(
        self, context: Context, rows: Iterable[tuple[str, bytes]], table: Sequence[Registration] = SERVICES
    ) -> None:
        self.context = context
        self.commands = {command: entry for entry in table for command in entry.commands}
        self._table = {entry.name: entry for entry in table}
        self._loaded: dict[str, Service] = {}
        prefixes = tuple(prefix for entry in table for prefix in entry.rows)
        context.rows = {key: data for key, data in rows if key.startswith(prefixes)}
        context.service = lambda name: self._load(self._table[name])
        context.service_status = self.status_of
        context.reconfigure = lambda: self.configure(self._settings)
        internal = [session.client_id for session in context.turn.router.all_sessions() if session.policy.internal]
        self._left_state = {
            entry.name
            for entry in table
            if any(name.startswith(entry.sessions) for name in internal)
            or any(key.startswith(entry.rows) for key in context.rows)
        }

    def load(self, settings: Settings) -> list[Service]:
        """Create the needed services. Do this before anything is published, because the engine changes the routing."""
        self._settings = settings
        return [
            self._load(entry)
            for name, entry in self._table.items()
            if name in self._loaded or name in self._left_state or entry.wanted(settings)
        ]

    def configure(self, settings: Settings) -> None:
        for service in self.load(settings):
            service.configure(settings)
        self.context.renamed_uplink = None

    def release(self) -> None:
        """Allow the services to send again when safe mode ends."""
        self.context.held = False
        self.configure(self._settings)

    def run(self) -> None:
        news = self.context.turn.router.port(StreamPort).take_news()
        for service in self._loaded.values():
            service.run()
            if news:
                service.wake()

    def stop(self) -> None:
        for name in reversed(self._table):
            if name in self._loaded:
                self._loaded[name].stop()

    async def finish(self) -> None:
        await asyncio.gather(*(service.finish() for service in self._loaded.values()))

    def status(self) -> ServicesStatus:
        names = [name for name in self._table if name in ServicesStatus.__annotations__]
        return cast(ServicesStatus, {name: self.status_of(name) for name in names})

    def status_of(self, name: str) -> Any:
        service = self._loaded.get(name)
        return self._table[name].absent if service is None else service.status()

    def command(self, name: str, request: Request) -> Any:
        """Run a command on the service that owns it, loading the service if needed. Raises CommandError."""
        return self._load(self.commands[name]).command(name, request)

    def _load(self, entry: Registration) -> Service:
        if entry.name not in self._loaded:
            module, _, name = entry.source.partition(":")
            self._loaded[entry.name] = getattr(importlib.import_module(module), name)(self.context, self._settings)
        return self._loaded[entry.name]
