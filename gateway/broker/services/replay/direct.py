"""Deliver a replay to a primary host that is connected to the gateway itself.

``Direct`` is a ``pump.Destination``: the pump calls ``serve`` for each node that may have output, and ``tick``
periodically. All nodes share the host's connection, so they have no wills, and each NDEATH is sent from here. When that
connection or its STATE changes, every node is rewound: it sends again what the host may have missed.

The nodes take UTC ms (``context.utc()``), except for confirmations, which like the timers use monotonic ms
(``turn.now()``).
"""

from contextlib import suppress
from typing import Final, NamedTuple, final

from gateway.broker.core.model.session import Connection
from gateway.broker.features.host_port import HostPort
from gateway.broker.services.replay.host_view import HostView
from gateway.broker.services.replay.pump import Pump
from gateway.common.base.acl import covers
from gateway.common.base.wording import first_few
from gateway.common.status.report import UNSUBSCRIBED
from gateway.common.status.sparkplug import DestinationFields
from sparkplug._replay.node_replay import NodeReplay
from sparkplug._replay.outbound_session import node_death
from sparkplug.model import PayloadError
from sparkplug.state import State
from sparkplug.topic import NAMESPACE, NodeId, Topic, parse, topic_of

BUFFER_BYTES_MAX: Final = 65_536  # unsent; no history is added beyond it
RETRY_MS: Final = 5000  # after an internal error in a node's session
SUBSCRIBE_MS: Final = 5000  # after its STATE; then the host has subscribed to all that it will
GAP_MS: Final = 10_000  # until a missed message is a gap; a host may unsubscribe just before it goes offline
WINDOW_MARGIN_MS: Final = 2000  # beyond the time in which the gateway notices a silent host
NO_WILL: Final = "ignored an online STATE: no connected client has its will on the STATE topic"
_PACKET_MARGIN: Final = 32  # for MQTT 5 properties


class _Failure(NamedTuple):
    retry_at: int
    error: str


@final
class Direct:
    """A replay destination for a directly connected primary host. While the replay is ``paused`` or the disk fails, the
    host gets the nodes' messages as they are published.

    ``topics`` are those declared for the host. A node within them waits until the host subscribes to it, and one
    outside is skipped. Anything else that the host does not receive is a gap.

    With ``stand_in``, the gateway publishes an online STATE on the host's behalf, so that nodes go on sending.
    """

    def __init__(self, pump: Pump, host_id: str, stand_in: bool) -> None:
        self.host_id = host_id
        self.stand_in = stand_in
        self.paused = True
        self.topics: tuple[str, ...] = ()
        self._host = HostView(NAMESPACE)  # on its current connection
        self._states: dict[str, bytes] = {}  # the last payloads that it was given, by topic
        self._pump, self._context = pump, pump.context
        self._port = pump.context.turn.router.port(HostPort)
        self._online_connection: Connection | None = None  # while it is online
        self._connection: Connection | None = None  # the host's connection, whatever its STATE
        self._online_at = 0
        self._receives_any_node = False  # the host has been given a node
        self._bypass = False  # the core routes the nodes' messages to the host, past the replay
        self._failures: dict[NodeId, _Failure] = {}
        self._missed: set[NodeId] = set()  # since the last extension of the gaps
        self._gap_ends: dict[NodeId, int] = {}  # UTC
        self._gaps_at = 0  # when ``_missed`` is recorded

    @property
    def available(self) -> bool:
        return self._online_connection is not None

    @property
    def state(self) -> State | None:
        return self._host.state

    @property
    def online(self) -> bool:
        """Whether the host is connected and its STATE is online."""
        return self._host.online

    def poll_host(self) -> None:
        """Follow the host's connection, STATE and rebirth requests."""
        client = self._port.client()
        if client is not self._connection:
            self._connection, self._host, self._states = client, HostView(NAMESPACE), {}
        if (stray := self._port.take_stray_state()) and client is None:
            self._on_stray_state(stray)
        ended = False
        for topic, payload in self._port.states() if client is not None else ():
            ended |= self._on_state(topic, payload)
        bypass = self.paused or self._port.store_fails()
        online = client if self.online and not bypass else None
        if online is not self._online_connection or ended:
            self._end_all()
            self._online_connection, self._online_at, self._receives_any_node = online, self._context.turn.now(), False
            self._pump.replay.touched.update(self._pump.replay.nodes.values())
        if bypass != self._bypass:
            self._bypass = bypass
            self._port.bypass(bypass)
        for topic, payload in self._port.take_requests():
            self._on_request(topic, payload)

    def reaches(self, node: NodeReplay) -> bool:
        return self._port.receives(topic_of(node.id, "BIRTH", None))

    def room(self) -> int:
        client = self._online_connection
        return 0 if client is None or client.congested else BUFFER_BYTES_MAX - client.unsent_bytes - client.out.size

    def serve(self, node: NodeReplay, cache_is_current: bool) -> None:
        client, utc = self._online_connection, self._context.utc()
        if client is None or client is not self._port.client():
            return
        if node.connected and not self.reaches(node) and self._is_declared(node):
            node.rewind(host_lost=False)
        if not node.connected:
            if not (cache_is_current and node.wanted and self._may_start(node)):
                return
            self._failures.pop(node.id, None)
            max_bytes = max(client.max_packet - _PACKET_MARGIN, 1) if client.max_packet else 0
            node.start(self._pump.checkpoints.next_bd_seq(node.id), utc, max_bytes)
        if client.congested:
            node.suspend()
        elif cache_is_current:
            node.advance(utc)
        self._send(node, node.drain())
        self._port.set_outdated(str(node.id), node.outdated)
        if node.unconfirmed:
            node.window.length_ms = max(self._pump.options.window_ms, client.keep_alive_ms + WINDOW_MARGIN_MS)
            # No broker is in between, so what was sent is confirmed at once.
            node.ask()
            node.confirmed(self._context.turn.now())
        if node.finished:
            self._end(node)
            self._pump.wake(node)

    def abort(self, node: NodeReplay, error: str) -> None:
        self._failures[node.id] = _Failure(self._context.turn.now() + RETRY_MS, error)
        with suppress(Exception):  # sending the NDEATH may fail like the send that was just logged
            self._end(node)
        node.rewind(host_lost=False)

    def tick(self) -> None:
        self.poll_host()
        if self._missed and self._context.turn.now() >= self._gaps_at:
            self._extend_gaps()
        client = self._online_connection
        if client is not None and not self._host.in_doubt:
            at = client.last_packet_at if client.keep_alive_ms else self._context.turn.now()
            for node in self._pump.replay.nodes.values():
                node.host_seen(at)

    def view(self) -> DestinationFields:
        session = None if self._connection is None else self._connection.session
        if self._bypass:
            state = "paused"
        elif self.available:
            state = ""
        elif self._connection is None:
            state = "disconnected"
        else:
            state = "waiting_for_host"
        failing = [f"node {id}: {why}" for id, (at, why) in self._failures.items() if self._context.turn.now() < at]
        return {
            "uplink": None,
            "client_id": None if session is None else session.client_id,
            "primary_host": self.host_id,
            "stand_in": self.stand_in,
            "state": state,
            "error": self._subscription_error() or next(iter(failing), ""),
            "ignored_state": self._host.ignored or None,
            "host_in_doubt": self._host.in_doubt,
            "nodes_failing": len(failing),
            "commands": 0,
            "commands_dropped": self._port.commands_dropped(),
        }

    def close(self) -> None:
        self._end_all()
        self._online_connection = None
        self._port.bypass(False)

    def _has_subscribed(self) -> bool:
        return self.available and self._context.turn.now() - self._online_at > SUBSCRIBE_MS

    def _is_declared(self, node: NodeReplay) -> bool:
        return any(covers(topic, topic_of(node.id, "BIRTH", None)) for topic in self.topics)

    def _subscription_error(self) -> str:
        """Name the nodes that the host should receive, but does not."""
        nodes = self._pump.replay.nodes.values() if self._has_subscribed() else ()
        unreached = [node for node in nodes if node.wanted and not self.reaches(node)]
        if unreached and not self._receives_any_node:
            return "the host does not subscribe to any node, or may not read them"
        names = [str(node.id) for node in unreached if not self.topics or self._is_declared(node)]
        if not names:
            return ""
        return f"the host does not subscribe to node {first_few(names, 1)}, or may not read it"

    def _extend_gaps(self) -> None:
        """Record a gap for each node in ``_missed``, from the end of its previous one until now."""
        known = self._pump.replay.nodes
        self._gap_ends = {id: end for id, end in self._gap_ends.items() if id in known}
        for id in self._missed:
            self._pump.may_have_missed(id, UNSUBSCRIBED, self._gap_ends.get(id, 0))
            self._gap_ends[id] = self._context.utc()
        self._missed.clear()

    def _may_start(self, node: NodeReplay) -> bool:
        """Tell whether a node's session may begin. That of a node which the host does not receive begins only to skip
        it.
        """
        failure = self._failures.get(node.id)
        if failure is not None and self._context.turn.now() < failure.retry_at:
            return False
        if self.reaches(node):
            self._receives_any_node = True
            return True
        return self._receives_any_node and self._has_subscribed() and not self._is_declared(node)

    def _on_state(self, topic: str, payload: bytes) -> bool:
        """Return True if the host's session has ended, or may have."""
        if self._states.get(topic) == payload:
            return False
        self._states[topic] = payload
        if not topic.startswith(NAMESPACE) and self.state is not None and self.state.timestamp is not None:
            return False  # a host that publishes both forms
        ended = self._host.update(payload)
        self._report_ignored()
        return ended

    def _on_stray_state(self, payload: bytes) -> None:
        """Note why a STATE is ignored that came while no connection is known as the host's."""
        view = HostView(NAMESPACE)
        view.update(payload)
        self._host.ignored = NO_WILL if view.online else view.ignored
        self._report_ignored()

    def _report_ignored(self) -> None:
        if self._host.ignored:
            self._context.log.noise("state host", f"primary host {self.host_id}: {self._host.ignored}", "warning")

    def _on_request(self, topic: str, payload: bytes) -> None:
        found = parse(topic)
        node = self._pump.replay.nodes.get(found.id) if isinstance(found, Topic) else None
        if node is not None:
            try:
                node.command(None, payload, self._context.utc())
            except PayloadError:
                return  # it is not a rebirth request; routing has dealt with it
            self._pump.wake(node)

    def _end_all(self) -> None:
        self._failures.clear()
        for node in self._pump.replay.nodes.values():
            self._end(node)
            node.rewind(host_lost=True)
        if self._pump.options.window_ms <= GAP_MS:
            self._extend_gaps()
        self._missed.clear()  # the replay window repeats them

    def _end(self, node: NodeReplay) -> None:
        self._port.set_outdated(str(node.id), outdated=False)
        if node.end() and self._online_connection is self._port.client():
            self._send(node, [node_death(node.id, node.bd_seq, self._context.utc())])

    def _send(self, node: NodeReplay, messages: list[tuple[str, bytes]]) -> None:
        turn = self._context.turn
        for topic, payload in messages:
            if self._port.send(topic, payload, turn.time()) or topic.split("/")[2].endswith("DEATH"):
                continue
            if not self.topics or any(covers(filter, topic) for filter in self.topics):
                if not self._missed:
                    self._gaps_at = turn.now() + GAP_MS
                self._missed.add(node.id)
        if messages:
            turn.touch()
