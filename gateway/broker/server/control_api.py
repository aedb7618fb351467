"""The table of the control socket's commands. A service lists its own in ``services/registry.py``."""

import asyncio
import functools
import itertools
from collections.abc import Callable, Iterable
from typing import Any, Final, cast, final

from gateway.broker.features.conversion.port import ConversionPort
from gateway.broker.features.foreign_messages import ForeignPort
from gateway.broker.features.history_port import HistoryPort
from gateway.broker.features.outcome_port import OutcomePort
from gateway.broker.features.stream_port import StreamPort
from gateway.broker.net.connection import MqttProtocol
from gateway.broker.net.control import CommandError, ControlProtocol
from gateway.broker.net.probes import Probes
from gateway.broker.server import report_commands
from gateway.broker.server import session_commands as sessions
from gateway.broker.server.access_control import AccessControl
from gateway.broker.server.announcement import sources_of
from gateway.broker.server.diagnostics import topics_at_limit, value_samples, with_stream_rates
from gateway.broker.server.status import Reporter
from gateway.broker.services.base import Request, await_commit
from gateway.broker.services.nodes.bridge import Bridge
from gateway.broker.services.nodes.qos_upgrades import BridgeError
from gateway.broker.services.registry import Services
from gateway.common.base.identity import VOUCHED
from gateway.common.control import commands
from gateway.common.control.declaration import Command
from gateway.common.control.results import DoctorFacts
from gateway.common.errors import reraised
from gateway.common.settings.table import Settings, as_toml
from gateway.common.status.broker import Report
from gateway.common.status.sparkplug import NodeIdentity, NodeRow
lazy from gateway.broker.server.diagnostics import collect, unreadable_filters

_NODE_COMMANDS: Final = (
    commands.sparkplug_nodes,
    commands.sparkplug_online,
    commands.sparkplug_values,
    commands.sparkplug_rebirth,
    commands.sparkplug_write,
    commands.sparkplug_note,
)


@final
class Commands:
    """The control commands. ``answer`` handles requests on the event loop, and ``settings`` are the active settings.

    The ``reload``, ``reload_users`` and ``leave_safe_mode`` callbacks change nothing if they raise CommandError.
    """

    def __init__(
        self,
        services: Services,
        bridge: Bridge,
        reporter: Reporter,
        access: AccessControl,
        settings: Settings,
        reload: Callable[[], list[str]],
        reload_users: Callable[[], None],
        leave_safe_mode: Callable[[], None],
        restart: Callable[[], None],
        has_import: Callable[[], bool],
    ) -> None:
        self.settings = settings
        self._services, self._bridge, self._reporter = services, bridge, reporter
        context, turn = services.context, services.context.turn
        self._turn = turn
        self._flush_commit = 0
        self._probes = Probes(turn)
        self._table: dict[str, Callable[[Request], object]] = {
            **dict.fromkeys(_NODE_COMMANDS, self._node_command),
            **{name: functools.partial(services.command, name) for name in services.commands},
        }
        self._handle(commands.status, lambda _: reporter.status(turn.now()))
        self._handle(commands.report, self._report)
        self._handle(commands.completeness, lambda _: None if context.recorder is None else context.recorder.snapshot())
        self._handle(
            commands.traffic, lambda _: {"rows": [] if context.recorder is None else context.recorder.traffic_rows()}
        )
        self._handle(commands.close_gaps, functools.partial(report_commands.close_gaps, context))
        self._handle(commands.ignore, functools.partial(report_commands.ignore, context))
        self._handle(commands.is_saved, functools.partial(report_commands.is_saved, context))
        self._handle(commands.doctor, self._doctor)
        self._handle(
            commands.value_samples, lambda _: value_samples(turn.router.port(ConversionPort).value_samples, turn.now())
        )
        self._handle(commands.uplinks, lambda _: reporter.uplinks())
        self._handle(commands.settings, lambda _: dict(line.split(" = ", 1) for line in as_toml(self.settings)))
        self._handle(commands.sources, lambda _: sources_of(self.settings))
        self._handle(commands.reload, lambda _: reload())
        self._handle(commands.reload_users, functools.partial(_confirm, reload_users))
        self._handle(commands.safe_mode_leave, functools.partial(_confirm, leave_safe_mode))
        self._handle(commands.restart, functools.partial(_confirm, restart))
        self._handle(commands.history, lambda _: turn.router.port(HistoryPort).status(turn.now()))
        self._handle(commands.history_flush, lambda _: self._flush_history())
        self._handle(commands.history_is_flushed, lambda _: self._is_history_flushed())
        self._handle(commands.history_erase, functools.partial(_confirm, self._erase_history))
        self._handle(commands.has_import, lambda _: has_import())
        self._handle(commands.bans, lambda _: access.bans(turn.now()))
        self._handle(commands.unban, lambda request: access.lift(sessions.client_id_of(request), turn.now()))
        self._stream(commands.sessions, lambda _: turn.router.sessions(turn.now()))
        self._handle(commands.sessions_by_role, lambda _: sessions.by_role(context, self.settings.all_collectors))
        self._handle(commands.session, functools.partial(sessions.show, context))
        self._handle(commands.remove, functools.partial(sessions.remove, context))
        self._stream(commands.abandoned, functools.partial(sessions.abandoned, context))
        self._handle(commands.reassign, functools.partial(sessions.reassign, context))
        self._handle(commands.discard, functools.partial(sessions.discard, context))
        self._handle(commands.queue_extent, functools.partial(sessions.extent, context))
        self._handle(commands.queue_drop, functools.partial(sessions.start_edit, context))
        self._handle(commands.queue_requeue, functools.partial(sessions.start_edit, context))
        self._handle(commands.foreign_senders, lambda _: turn.router.port(ForeignPort).senders())
        self._handle(commands.queue_edit, functools.partial(sessions.edit_progress, context))

    def _handle[Result](self, command: Command[..., Result], handler: Callable[[Request], Result]) -> None:
        self._table[command] = handler

    def _stream[Result](
        self, command: Command[..., list[Result]], handler: Callable[[Request], Iterable[Result]]
    ) -> None:
        """The rows are written over many event-loop iterations."""
        self._table[command] = handler

    def close(self) -> None:
        """Undo all probes."""
        self._probes.undo_all()

    def answer(self, command: dict[str, Any], peer: ControlProtocol) -> Any:
        """Run a command and return a JSON value. Raises CommandError."""
        self._turn.catch_up()
        name = str(command.get("cmd"))
        if name == "mqtt":  # like a probe, it lasts as long as the caller's connection
            who = VOUCHED if command.get("vouched") else "control socket"
            return peer.become(cast(asyncio.Protocol, MqttProtocol(self._turn, who, True)))
        if name in (commands.probe, commands.probe_do, commands.probe_events):
            return self._probes.command(command, peer)
        if name not in self._table:
            raise CommandError(f"no such command: {name}")
        return self._table[name](cast(Request, command))

    def _report(self, request: Request) -> Report:
        numbers = request.get("sessions", 0), request.get("log_after", 0)
        if any(type(number) is not int or number < 0 for number in numbers):
            raise CommandError("report: expected sessions and log_after as whole numbers")
        return self._reporter.report(self._turn.now(), *numbers)

    def _node_command(self, request: Request) -> Any:
        if not self.settings.bridge_enabled:
            raise CommandError("the Sparkplug bridge is disabled: bridge.enabled = false")
        name, node, now = request["cmd"], request.get("node"), self._turn.now()
        if name == commands.sparkplug_nodes:
            return self._nodes(request)
        if name == commands.sparkplug_online:
            return self._bridge.online()
        if not isinstance(node, str):
            raise CommandError(f"{name} needs a node")
        with reraised(BridgeError, as_=CommandError):
            if name == commands.sparkplug_values:
                after = request.get("after", 0)
                return self._bridge.values(node, after if type(after) is int else 0, now)
            if name == commands.sparkplug_rebirth:
                self._bridge.rebirth(node, now)
            elif name == commands.sparkplug_note:
                self._bridge.note(node, request, now)
            else:
                self._bridge.write(node, request.get("metric"), request.get("datatype"), request.get("value"), now)
        self._turn.touch()
        if name == commands.sparkplug_rebirth:
            return True
        return asyncio.create_task(await_commit(self._services.context))  # a crash must not undo the owner's decision

    def _nodes(self, request: Request) -> Any:
        """List all nodes, or only one ``node``, or the first ``most`` whose names contain ``find`` in any case."""
        node, find, most = request.get("node"), request.get("find", ""), request.get("most")
        if not isinstance(find, str) or not (most is None or (type(most) is int and 0 <= most < 1 << 31)):
            raise CommandError("sparkplug_nodes: expected find as text and most as a whole number")
        found = self._bridge.nodes(lambda key: node in (None, key) and find.casefold() in key.casefold())
        return itertools.islice(found, most)

    def _flush_history(self) -> int:
        """Write all messages soon, and return the number of the commit that has the last one."""
        router = self._turn.router
        if history := self._services.context.history:
            history.flush()
        self._flush_commit = router.port(StreamPort).last_commit()
        return self._flush_commit

    def _is_history_flushed(self) -> bool:
        history, router = self._services.context.history, self._turn.router
        is_committed = (
            router.port(StreamPort).committed() >= self._flush_commit or router.port(OutcomePort).store_fails()
        )
        return is_committed and (history is None or history.is_flushed())

    def _erase_history(self) -> None:
        if history := self._services.context.history:
            history.erase()

    def _doctor(self, request: Request) -> DoctorFacts:
        """``brief`` leaves out the sessions that only publish, and ``errors_only`` the observations of edge nodes."""
        now = self._turn.now()
        known: Iterable[NodeRow | NodeIdentity] = ()
        if self.settings.bridge_enabled:
            known = self._bridge.identities() if request.get("errors_only") else self._bridge.nodes()
        status, alarms = self._reporter.for_doctor(now), self._services.status_of("alarms")
        recorder = self._services.context.recorder
        ignored = () if recorder is None else recorder.ignored()
        collector_ids = [rule.client_id for rule in self.settings.all_collectors] if request.get("brief") else None
        router = self._turn.router
        of_core = with_stream_rates(router.facts(now, collector_ids), router.all_sessions(), now)
        facts = collect(of_core, status, self.settings, known, alarms, ignored)
        facts["unreadable"] = unreadable_filters(router.all_sessions())
        if not request.get("errors_only"):
            facts["sampled_topics_at_limit"] = topics_at_limit(
                self._turn.router.port(ConversionPort).value_samples, now
            )
            facts["ties_guessed_topic"] = router.port(ConversionPort).exact_times.last_guessed_topic
        return facts


def _confirm(action: Callable[[], None], _request: Request) -> bool:
    action()
    return True
