"""The destination of a Sparkplug uplink: one connection for each edge node, while the primary host is online.

``Upstream`` is a ``pump.Destination``: the pump calls ``serve`` for each node that may have output, and ``tick``
periodically. Each node needs its own connection, since a connection has only one will. ``HostWatch`` reports when the
host is lost; every node is then rewound, even one without a session, because its last messages may not have arrived.
Commands are never queued, since a late one can do harm.
"""

import asyncio
import random
from typing import Final, NamedTuple, final

from gateway.broker.features.bridge_port import BridgePort
from gateway.broker.services.replay.edge_session import EdgeSession
from gateway.broker.services.replay.host_watch import HostWatch
from gateway.broker.services.replay.link import Link
from gateway.broker.services.replay.pump import Pump
from gateway.broker.services.uplink.state_machine import STEADY_MS, pause_ms
from gateway.common.base.identity import quoted
from gateway.common.settings.groups.replay import SparkplugRow
from gateway.common.settings.groups.uplink import UplinkRow
from gateway.common.status.sparkplug import DestinationFields
from sparkplug._replay.node_replay import NodeReplay
from sparkplug.model import PayloadError
from sparkplug.topic import COMMANDS, NodeId, Topic, TopicError, parse

CONNECTS_MAX: Final = 16  # at a time
# History is sent up to a window of unconfirmed bytes, which follows the delay that it causes for live data.
WINDOW_BYTES_MIN: Final = 16_384
WINDOW_BYTES_MAX: Final = 4_194_304
DELAY_MS: Final = 500  # above the shortest round trip


class _Retry(NamedTuple):
    """How the attempts to connect one node have gone."""

    failures: int = 0  # in a row
    at: int = 0  # monotonic ms of the next attempt
    error: str = ""


_NO_FAILURE: Final = _Retry()


@final
class Upstream:
    """The replay destination of a Sparkplug uplink. ``command_expiry_ms`` is the maximum age of a command; 0 = one keep
    alive interval.
    """

    def __init__(self, pump: Pump, row: UplinkRow, sparkplug: SparkplugRow, command_expiry_ms: int) -> None:
        self.pump, self.context, self.row, self.sparkplug = pump, pump.context, row, sparkplug
        self.command_expiry_ms = command_expiry_ms
        self.connect_slots = asyncio.Semaphore(CONNECTS_MAX)
        self._is_uplink_connected = False
        self._watch: HostWatch | None = None
        self._sessions: dict[NodeReplay, EdgeSession] = {}
        self._retries: dict[NodeId, _Retry] = {}
        self._unused_bd_seqs: dict[NodeId, int] = {}  # the bdSeq of an attempt that sent no CONNECT
        self._window_bytes = 2 * WINDOW_BYTES_MIN  # bytes of history that may be unconfirmed
        self._limited = False  # by the window, since it last changed
        self._adapted_at = 0
        self._round_trip_ms = 60_000  # the shortest since the host was found
        self._commands = self._commands_dropped = 0

    @property
    def watch(self) -> HostWatch:
        assert self._watch is not None
        return self._watch

    @property
    def running(self) -> bool:
        return self._watch is not None

    @property
    def available(self) -> bool:
        return self._watch is not None and self._watch.available

    @property
    def host_timestamp(self) -> int:
        host_state = None if self._watch is None else self._watch.host.state
        return 0 if host_state is None else host_state.timestamp or 0

    def resume(self, client_id: str, is_uplink_connected: bool) -> None:
        if is_uplink_connected and not self._is_uplink_connected:
            for node in self.pump.replay.nodes.values():
                self.pump.wake(node)
        self._is_uplink_connected = is_uplink_connected
        if self._watch is None:
            self._watch = HostWatch(
                self.context,
                self.row,
                self.sparkplug,
                client_id,
                self._on_host_lost,
                self._on_host_found,
                self._on_host_seen,
            )

    def close(self) -> None:
        """Disconnect until ``resume``."""
        self._on_host_lost(host_lost=False)
        if self._watch is not None:
            self._watch.close()
            self._watch = None

    def reaches(self, node: NodeReplay) -> bool:
        return True

    def room(self) -> int:
        unconfirmed = sum(session.history_bytes for session in self._sessions.values())
        self._limited |= unconfirmed >= self._window_bytes // 2
        return (
            self._window_bytes - unconfirmed if unconfirmed < self._window_bytes // 2 else 0
        )  # few large writes cost less

    def serve(self, node: NodeReplay, cache_is_current: bool) -> None:
        session = self._sessions.get(node)
        if session is not None:
            session.serve(cache_is_current)
        elif cache_is_current and self._may_connect(node):
            bd_seq = self._unused_bd_seqs.pop(node.id, None)
            if bd_seq is None:
                bd_seq = self.pump.checkpoints.next_bd_seq(node.id)
            self._sessions[node] = EdgeSession(self, node, bd_seq)

    def _may_connect(self, node: NodeReplay) -> bool:
        link = None if self._watch is None else self._watch.link
        if link is not None and link.is_trusted and not self._is_uplink_connected:
            return False  # the uplink's own connection may show that it is to carry the nodes
        retry = self._retries.get(node.id, _NO_FAILURE)
        return self.available and node.wanted and self.context.turn.now() >= retry.at

    def abort(self, node: NodeReplay, error: str) -> None:
        session = self._sessions.get(node)
        if session is not None:
            session.link.abort(error)  # its task rewinds the node, and the will reports its death

    def tick(self) -> None:
        if self._watch is not None:
            self._watch.tick()
        for session in list(self._sessions.values()):
            session.tick()

    def view(self) -> DestinationFields:
        watch = self._watch
        failing = {id: retry.error for id, retry in self._retries.items() if retry.error and not self._is_connected(id)}
        error = next((f"node {id}: {error}" for id, error in failing.items()), "")
        if self.available:
            state = ""
        elif watch is None:
            state = "paused"
        elif watch.link is None:
            state = "disconnected"
        else:
            state = "waiting_for_host"
        return {
            "uplink": self.row.name,
            "client_id": None if watch is None else watch.client_id,
            "primary_host": self.sparkplug.primary_host or None,
            "stand_in": self.sparkplug.stand_in,
            "state": state,
            "error": (watch.error if watch is not None else "") or error,
            "ignored_state": (watch and watch.host.ignored) or None,
            "renamed_topic": (watch and watch.host.renamed_topic) or None,
            "host_in_doubt": watch is not None and watch.host.in_doubt,
            "nodes_failing": len(failing),
            "commands": self._commands,
            "commands_dropped": self._commands_dropped,
        }

    # From the sessions

    def ping_ms(self, link: Link) -> int:
        """Return the ping interval, which also bounds the unknown part of a command's age."""
        return min(link.keep_alive_ms // 2, (self.command_expiry_ms or link.keep_alive_ms) // 3)

    def confirmed(self, round_trip_ms: int) -> None:
        """Adapt the send window to the round-trip time, at most once per round trip."""
        now = self.context.turn.now()
        self._round_trip_ms = min(self._round_trip_ms, round_trip_ms)
        if now - self._adapted_at < round_trip_ms:
            return
        if round_trip_ms > self._round_trip_ms + DELAY_MS:
            self._window_bytes, self._adapted_at = max(self._window_bytes // 2, WINDOW_BYTES_MIN), now
        elif self._limited:
            self._window_bytes, self._adapted_at = min(self._window_bytes * 3 // 2, WINDOW_BYTES_MAX), now
        self._limited = False

    def ended(self, session: EdgeSession, error: str) -> None:
        node, now = session.node, self.context.turn.now()
        if self._sessions.get(node) is not session:
            return
        del self._sessions[node]
        if not session.link.sent_connect:
            self._unused_bd_seqs[node.id] = session.bd_seq
        failures, _, previous_error = self._retries.pop(node.id, _NO_FAILURE)
        if error:
            failures = failures + 1 if now - session.began_at < STEADY_MS else 1
            self._retries[node.id] = _Retry(failures, now + pause_ms(failures + 1, random.random()), error)
            if error != previous_error and failures > 1:
                self.context.log.noise(f"node {self.row.name}", f"uplink {self.row.name}: node {node.id}: {error}")
        self.pump.wake(node)

    def command(self, node: NodeReplay, topic: str, payload: bytes, age_ms: int | None) -> None:
        """Handle Rebirth and Next Server; deliver other commands at once or drop them. ``age_ms`` is an upper bound."""
        turn = self.context.turn
        try:
            found = parse(topic)
            if not isinstance(found, Topic) or found.type not in COMMANDS or found.id != node.id:
                raise TopicError("it is not a command for this node")
            if age_ms is None:
                raise PayloadError("it is retained, so its age is unknown")
            rest = node.command(found.device, payload, self.context.utc())
            if rest is None and not node.notices.next_server:
                return
            if not self.sparkplug.commands:
                raise PayloadError("the host may not write; sparkplug.commands = true allows that")
            if age_ms > (self.command_expiry_ms or 1000 * self.row.keep_alive_s):
                raise PayloadError(f"the link was stalled, so it may be {age_ms // 1000} s old")
            if rest is not None and not turn.router.port(BridgePort).command(str(node.id), topic, rest, turn.now()):
                raise PayloadError("the node is not connected, not subscribed to it, or its births are in doubt")
            if node.notices.next_server and not self.watch.try_next_address("the host has requested the next server"):
                raise PayloadError("it requests the next server, but the uplink has only one address")
        except (TopicError, PayloadError) as e:
            self._commands_dropped += 1
            text = f"uplink {self.row.name}: dropped a command on {quoted(topic)}: {e}"
            self.context.log.noise(f"command {self.row.name}", text, "warning")
            return
        finally:
            node.notices.next_server = False
        self._commands += 1
        turn.touch()

    # From the watch

    def _on_host_lost(self, host_lost: bool) -> None:
        for session in list(self._sessions.values()):
            session.close(host_lost)
        for node in self.pump.replay.nodes.values():
            node.rewind(host_lost)
        self._retries.clear()
        self.pump.wake()

    def _on_host_found(self, away_ms: int) -> None:
        """The host is available again. The time in which its state was unknown does not count for the replay window."""
        self._round_trip_ms = 60_000
        for node in self.pump.replay.nodes.values():
            node.window.postpone(away_ms)
            self.pump.wake(node)

    def _on_host_seen(self, at: int) -> None:
        for node in self.pump.replay.nodes.values():
            node.host_seen(at)

    def _is_connected(self, id: NodeId) -> bool:
        node = self.pump.replay.nodes.get(id)
        return node is None or node.connected or not node.wanted
