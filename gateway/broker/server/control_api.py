"""The table of the control socket's commands. A service lists its own in ``services/registry.py``."""

import asyncio
import functools
import itertools
from collections.abc import Callable, Iterable
from typing import Any, Final, cast, final

from gateway.broker.features.conversion.port import ConversionPort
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
from gateway.common.settings.table import Settings, as_toml
from gateway.common.status.sparkplug import NodeIdentity, NodeRow

_NODE_COMMANDS: Final = (
    "sparkplug_nodes",
    "sparkplug_online",
    "sparkplug_values",
    "sparkplug_rebirth",
    "sparkplug_write",
    "sparkplug_note",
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
        self._table: dict[str, Callable[[Request], Any]] = {
            "status": lambda _: reporter.status(turn.now()),
            "report": self._report,
            "completeness": lambda _: None if context.recorder is None else context.recorder.snapshot(),
            "traffic": lambda _: {"rows": [] if context.recorder is None else context.recorder.traffic_rows()},
            "close_gaps": functools.partial(report_commands.close_gaps, context),
            "ignore": functools.partial(report_commands.ignore, context),
            "is_saved": functools.partial(report_commands.is_saved, context),
            "doctor": self._doctor,
            "value_samples": lambda _: value_samples(turn.router.port(ConversionPort).value_samples, turn.now()),
            "uplinks": lambda _: reporter.uplinks(),
            "settings": lambda _: dict(line.split(" = ", 1) for line in as_toml(self.settings)),
            "sources": lambda _: sources_of(self.settings),
            "reload": lambda _: reload(),
            "reload_users": functools.partial(_confirm, reload_users),
            "safe_mode_leave": functools.partial(_confirm, leave_safe_mode),
            "restart": functools.partial(_confirm, restart),
            "history": lambda _: turn.router.port(HistoryPort).status(turn.now()),
            "history_flush": lambda _: self._flush_history(),
            "history_is_flushed": lambda _: self._is_history_flushed(),
            "history_erase": functools.partial(_confirm, self._erase_history),
            "has_import": lambda _: has_import(),
            "bans": lambda _: access.bans(turn.now()),
            "unban": lambda request: access.lift(sessions.client_id_of(request), turn.now()),
            "sessions": lambda _: turn.router.sessions(turn.now()),
            "sessions_by_role": lambda _: sessions.by_role(context, self.settings.all_collectors),
            "session": functools.partial(sessions.show, context),
            "remove": functools.partial(sessions.remove, context),
            "abandoned": functools.partial(sessions.abandoned, context),
            "reassign": functools.partial(sessions.reassign, context),
            "discard": functools.partial(sessions.discard, context),
            "queue_drop": functools.partial(sessions.start_edit, context),
            "queue_requeue": functools.partial(sessions.start_edit, context),
            "queue_edit": functools.partial(sessions.edit_progress, context),
            **dict.fromkeys(_NODE_COMMANDS, self._node_command),
            **{name: functools.partial(services.command, name) for name in services.commands},
        }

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
        if name in ("probe", "probe_do", "probe_events"):
            return self._probes.command(command, peer)
        if name not in self._table:
            raise CommandError(f"no such command: {name}")
        return self._table[name](cast(Request, command))

    def _report(self, request: Request) -> Any:
        numbers = request.get("sessions", 0), request.get("log_after", 0)
        if any(type(number) is not int or number < 0 for number in numbers):
            raise CommandError("report: expected sessions and log_after as whole numbers")
        return self._reporter.report(self._turn.now(), *numbers)

    def _node_command(self, request: Request) -> Any:
        if not self.settings.bridge_enabled:
            raise CommandError("the Sparkplug bridge is disabled: bridge.enabled = false")
        name, node, now = request["cmd"], request.get("node"), self._turn.now()
        if name == "sparkplug_nodes":
            return self._nodes(request)
        if name == "sparkplug_online":
            return self._bridge.online()
        if not isinstance(node, str):
            raise CommandError(f"{name} needs a node")
        try:
            if name == "sparkplug_values":
                after = request.get("after", 0)
                return self._bridge.values(node, after if type(after) is int else 0, now)
            if name == "sparkplug_rebirth":
                self._bridge.rebirth(node, now)
            elif name == "sparkplug_note":
                self._bridge.note(node, request, now)
            else:
                self._bridge.write(node, request.get("metric"), request.get("datatype"), request.get("value"), now)
        except BridgeError as e:
            raise CommandError(str(e)) from e
        self._turn.touch()
        if name == "sparkplug_rebirth":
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

    def _doctor(self, request: Request) -> Any:
        """``brief`` leaves out the sessions that only publish, and ``errors_only`` the observations of edge nodes."""
        from gateway.broker.server.diagnostics import collect, unreadable_filters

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
