"""The commands of the control socket."""

import asyncio
from collections.abc import Callable
from typing import Any, cast, final

from gateway.core.session.purge import NO_QUEUE, PRESENT
from gateway.net.admission import VOUCHED
from gateway.net.connection import Connection, Turn
from gateway.net.control import CommandError, ControlProtocol
from gateway.net.probes import Probes
from gateway.server.access_control import AccessControl
from gateway.server.announcement import sources_of
from gateway.server.status import Reporter
from gateway.services.alarms.service import Alarms
from gateway.services.nodes.bridge import Bridge, BridgeError
from gateway.services.uplink.late import LazyUplinks
from gateway.settings.table import Settings, as_toml
from gateway.util.log import Log


@final
class Commands:
    """``answer`` handles control requests on the event loop. ``settings`` are the active settings.

    The ``reload``, ``reload_users`` and ``leave_safe_mode`` callbacks change nothing if they raise CommandError.
    """

    def __init__(
        self, turn: Turn, bridge: Bridge, uplinks: LazyUplinks, reporter: Reporter, access: AccessControl, log: Log,
        settings: Settings, reload: Callable[[], list[str]], reload_users: Callable[[], None],
        leave_safe_mode: Callable[[], None], alarms: Alarms,
    ) -> None:  # fmt: skip
        self.settings = settings
        self._turn = turn
        self._router = turn.router
        self._bridge = bridge
        self._uplinks = uplinks
        self._reporter = reporter
        self._access = access
        self._log = log
        self._reload = reload
        self._reload_users = reload_users
        self._leave_safe_mode = leave_safe_mode
        self._alarms = alarms
        self._probes = Probes(turn)

    def close(self) -> None:
        """Undo all probes."""
        self._probes.undo_all()

    def answer(self, command: dict[str, Any], peer: ControlProtocol) -> Any:
        """Run a command and return a JSON value. Raises CommandError."""
        name, now = command.get("cmd"), self._turn.now()
        if name in ("probe", "probe_do", "probe_events"):
            return self._probes.command(command, peer)
        if name == "mqtt":
            name = VOUCHED if command.get("vouched") else "control socket"
            return peer.become(cast(asyncio.Protocol, Connection(self._turn, name, True)))
        lists: dict[str, Callable[[int], Any]] = {
            "status": self._reporter.status, "sessions": self._router.sessions, "uplinks": self._reporter.uplinks,
            "bans": self._access.bans, "sources": lambda _: sources_of(self.settings),
            "alarms": lambda _: self._alarms.report(),
        }  # fmt: skip
        if isinstance(name, str) and name in lists:
            return lists[name](now)
        if name in ("uplink_pause", "uplink_resume", "uplink_rename", "uplink_move"):
            return self._uplinks.command(str(name), command.get("name"), command.get("to"))
        if name == "report":
            return self._report(command, now)
        if name == "settings":
            return dict(line.split(" = ", 1) for line in as_toml(self.settings))
        if name == "alarm_test":
            return self._alarms.test()
        if name == "reload":
            return self._reload()
        if name == "reload_users":
            self._reload_users()
            return True
        if name == "safe_mode_leave":
            self._leave_safe_mode()
            return True
        if name == "doctor":
            return self._doctor(now)
        if name in ("sparkplug_nodes", "sparkplug_rebirth", "sparkplug_values", "sparkplug_write"):
            return self._on_sparkplug(str(name), command, now)
        if name in ("session", "remove", "discard", "unban", "reassign", "queue_drop", "queue_requeue", "queue_edit"):
            return self._on_session(str(name), command, now)
        raise CommandError(f"no such command: {name}")

    def _on_session(self, name: str, command: dict[str, Any], now: int) -> Any:
        client_id = command.get("client_id")
        if not isinstance(client_id, str):
            raise CommandError(f"{name} needs a client_id")
        if name == "session":
            session = self._router.session(client_id, now)
            if session is not None:
                return session
        elif name == "unban":
            return self._access.lift(client_id, now)
        elif name == "reassign":
            return self._reassign(client_id, command.get("user"), now)
        elif name.startswith("queue_"):
            return self._edit_queue(name, client_id, command.get("positions"), now)
        elif name == "discard":
            return self._discard(client_id, now)
        elif self._router.remove_session(client_id, now):
            self._turn.touch()
            return True
        raise CommandError(f"no session for {client_id}")

    def _reassign(self, client_id: str, user: object, now: int) -> bool:
        if not isinstance(user, str) or not user.isprintable() or len(user.encode()) > 65_535:
            raise CommandError('reassign needs a user: a user name, or "" for none')
        refusal = self._router.reassign(client_id, user, now)
        if refusal:
            raise CommandError(refusal)
        self._turn.touch()
        return True

    def _discard(self, client_id: str, now: int) -> int:
        dropped = self._router.discard(client_id, now)
        if dropped == NO_QUEUE:
            raise CommandError(f"no session for {client_id} with a queue on disk")
        if dropped == PRESENT:
            raise CommandError(f"{client_id} is connected: stop it first, because inflight messages cannot be recalled")
        self._log.warning(f"the queue of {client_id} was dropped: {dropped} messages")
        self._turn.touch()
        return dropped

    def _edit_queue(self, name: str, client_id: str, positions: Any, now: int) -> dict[str, Any]:
        """Start ``queue_drop`` or ``queue_requeue``; ``queue_edit`` reports how far it is."""
        editor = self._router.queue_editor
        if name != "queue_edit":
            valid = isinstance(positions, list) and all(type(one) is int and 0 < one < 2**62 for one in positions)
            if not valid and (positions is not None or name == "queue_drop"):
                raise CommandError(f"{name} needs positions: a list of positive whole numbers")
            if refusal := (editor.drop if name == "queue_drop" else editor.requeue)(client_id, positions, now):
                raise CommandError(refusal)
            what = "all messages" if positions is None else f"{len(positions)} positions"
            self._log.warning(f"{name.replace('_', ' ')} on {client_id}: {what}")
            self._turn.touch()
        edit = editor.edit
        if edit is None or edit.session.client_id != client_id:
            raise CommandError(f"the queue of {client_id} is not being changed")
        return {"done": edit.is_done(), "messages": edit.count, "expired": edit.expired, "error": edit.error or None}

    def _report(self, command: dict[str, Any], now: int) -> Any:
        numbers = command.get("sessions", 0), command.get("log_after", 0)
        if any(type(number) is not int or number < 0 for number in numbers):
            raise CommandError("report: expected sessions and log_after as whole numbers")
        return self._reporter.report(now, *numbers)

    def _on_sparkplug(self, name: str, command: dict[str, Any], now: int) -> Any:
        if not self.settings.bridge_enabled:
            raise CommandError("the Sparkplug bridge is disabled: bridge.enabled = false")
        if name == "sparkplug_nodes":
            return self._bridge.nodes()
        node = command.get("node")
        if not isinstance(node, str):
            raise CommandError(f"{name} needs a node")
        try:
            if name == "sparkplug_values":
                after = command.get("after", 0)
                return self._bridge.values(node, after if type(after) is int else 0, now)
            if name == "sparkplug_rebirth":
                self._bridge.rebirth(node, now)
            else:
                self._bridge.write(node, command.get("metric"), command.get("datatype"), command.get("value"), now)
        except BridgeError as e:
            raise CommandError(str(e)) from e
        self._turn.touch()
        return True

    def _doctor(self, now: int) -> Any:
        from gateway.doctor.diagnostics import collect

        nodes = self._bridge.nodes() if self.settings.bridge_enabled else ()
        status = self._reporter.status(now) | {"alarms": self._alarms.report()}
        return collect(self._router.facts(now), status, self.settings, nodes)
