"""Device probes, each tied to the control connection that opened it.

A probe records one client's traffic. It can withhold acknowledgements, disconnect or refuse the client, or simulate a
dead link, on which nothing is read, written or closed.
"""

import asyncio
import base64
from typing import Any, Final, final

from gateway.broker.core.model.probe_capture import CLOSED, CONNECTED, PUBLISHED, REFUSED, CapturedEvent, Watch
from gateway.broker.core.session.probe import withhold
from gateway.broker.net.connection import MqttProtocol, Turn
from gateway.broker.net.control import CommandError, ControlProtocol
from gateway.common.control import commands
from gateway.common.control.results import OpenedProbe, ProbeEvent, ProbeEvents
from gateway.mqtt.packets import Connect

KINDS: Final = {CONNECTED: "connected", PUBLISHED: "published", CLOSED: "closed", REFUSED: "refused"}
ACTIONS: Final = ("withhold", "release", "cut", "refuse", "admit", "deaden", "revive")


@final
class DeadLink(asyncio.Transport):
    """A stand-in transport that discards writes and hides a close from the peer."""

    def write(self, data: bytes | bytearray | memoryview) -> None:
        pass

    def close(self) -> None:
        pass

    def abort(self) -> None:
        pass

    def is_closing(self) -> bool:
        return False

    def pause_reading(self) -> None:
        pass

    def resume_reading(self) -> None:
        pass

    def get_write_buffer_size(self) -> int:
        return 0

    def can_write_eof(self) -> bool:
        return False


@final
class Probe:
    """One probed client. Every action can be undone."""

    def __init__(self, turn: Turn, watch: Watch) -> None:
        self.watch = watch
        self._turn = turn
        self._dead: list[tuple[MqttProtocol, asyncio.Transport]] = []

    def do(self, action: str) -> None:
        """Perform a probe action. Raises CommandError if it needs a connection and there is none."""
        if action == "refuse" or action == "admit":
            self.watch.refuse = action == "refuse"
        elif action == "revive":
            self._revive()
        else:
            self._to_the_client(action)
        self._turn.touch()

    def _to_the_client(self, action: str) -> None:
        client = self.watch.connection
        if client is None:
            raise CommandError(f"{action}: the client is not connected")
        connection = client.link
        assert isinstance(connection, MqttProtocol)
        if action == "withhold":
            withhold(client)
        elif action == "release":
            self._turn.router.release_withheld(client)
        elif action == "cut":
            connection.abort()
        else:
            transport = connection.replace_transport(DeadLink())
            if transport is not None:
                transport.pause_reading()
                self._dead.append((connection, transport))

    def _revive(self) -> None:
        """End a simulated dead link by closing it, so that both sides notice."""
        for connection, transport in self._dead:
            connection.replace_transport(transport)
            transport.abort()
        self._dead.clear()

    def undo(self) -> None:
        self._turn.router.unwatch(self.watch)
        self._revive()
        self._turn.touch()


@final
class Probes:
    """The open probes, by control connection."""

    def __init__(self, turn: Turn) -> None:
        self._turn = turn
        self._probes: dict[ControlProtocol, Probe] = {}

    def command(self, command: dict[str, Any], peer: ControlProtocol) -> OpenedProbe | ProbeEvents | bool:
        """Handle ``probe``, ``probe_do`` and ``probe_events``. Raises CommandError."""
        if command["cmd"] == commands.probe:
            return self._open(command, peer)
        probe = self._probes.get(peer)
        if probe is None:
            raise CommandError("no probe was opened on this connection")
        if command["cmd"] == commands.probe_do:
            action = command.get("action")
            if action not in ACTIONS:
                raise CommandError(f"no such action: expected one of {', '.join(ACTIONS)}")
            probe.do(action)
            return True
        watch = probe.watch
        return {
            "now": self._turn.now(),
            "connected": watch.connection is not None,
            "missed": watch.missed,
            "events": [_event(seen) for seen in watch.take()],
        }

    def undo_all(self) -> None:
        for peer in list(self._probes):
            self._end(peer)

    def _open(self, command: dict[str, Any], peer: ControlProtocol) -> OpenedProbe:
        node, client_id = command.get("node"), command.get("client_id") or ""
        if not isinstance(node, str) or node.count("/") != 1 or not isinstance(client_id, str):
            raise CommandError("probe needs a node: expected GROUP/NODE and an optional client_id")
        group, _, edge = node.partition("/")
        will = f"spBv1.0/{group}/NDEATH/{edge}".encode()
        watch = Watch(client_id, will)
        if peer in self._probes or any(_same(watch, other.watch) for other in self._probes.values()):
            raise CommandError(f"{node} is already being probed")
        self._turn.router.watch(watch, self._turn.now())
        client = watch.connection
        if client is None or client.session is None:
            self._turn.router.unwatch(watch)
            raise CommandError(f"{node}: no client with the id or with a will on {will.decode()} is connected")
        self._probes[peer] = Probe(self._turn, watch)
        peer.at_end = lambda: self._end(peer)
        return {"client_id": client.session.client_id, "peer": client.peer, "now": self._turn.now()}

    def _end(self, peer: ControlProtocol) -> None:
        probe = self._probes.pop(peer, None)
        if probe is not None:
            probe.undo()


def _same(watch: Watch, other: Watch) -> bool:
    """Return whether two probe targets are the same client, by name or by current connection."""
    if watch.will_topic == other.will_topic:
        return True
    connection = other.connection
    return (
        connection is not None
        and connection.session is not None
        and connection.connect is not None
        and watch.fits(connection.session.client_id, connection.connect)
    )


def _event(seen: CapturedEvent) -> ProbeEvent:
    event: ProbeEvent = {"kind": KINDS[seen.kind], "at": seen.at, "connection": seen.connection}
    if seen.connect is not None:
        event |= _connect(seen.connect)
    publish = seen.publish
    if publish is not None:
        event["topic"] = seen.topic.decode(errors="replace")
        event["qos"] = publish.qos
        event["dup"] = publish.dup
        event["payload"] = base64.b64encode(publish.payload).decode()
    return event


def _connect(connect: Connect) -> ProbeEvent:
    will, properties = connect.will, connect.properties
    expiry = 0 if properties is None else max(properties.session_expiry_interval, 0)
    return {
        "client_id": connect.client_id,
        "version": connect.version,
        "clean": connect.clean_start and (connect.version < 5 or expiry == 0),
        "keep_alive_s": connect.keep_alive,
        "will_qos": None if will is None else will.qos,
        "will": None if will is None else base64.b64encode(will.payload).decode(),
    }
