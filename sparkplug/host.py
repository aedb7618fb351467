"""The state machine of a host application on one server: STATE, subscriptions, nodes and commands.

The caller connects as ``connect()`` specifies, passes in events, and performs the returned actions in order. Times are
UTC in ms. Use one Host per server, because each server has its own STATE timestamp
[tck-id-operational-behavior-host-application-multi-server-timestamp].
"""

from collections.abc import Iterable, Mapping
from typing import Final, final

from sparkplug import state
from sparkplug._host.node_view import NodeView
from sparkplug._metrics.metric_table import REBIRTH
from sparkplug.actions import Action, Connect, Disconnect, Publish, Refused, Subscribe
from sparkplug.commands import encode_command
from sparkplug.datatypes import DataType
from sparkplug.model import Metric, PayloadError, Value
from sparkplug.rebirth import Rebirths
from sparkplug.topic import COMMANDS, MessageType, NodeId, StateTopic, TopicError, build, build_state, check_id, parse

__all__ = ["Host"]

_DATA: Final = ("NBIRTH/+", "NDATA/+", "NDEATH/+", "DBIRTH/+/+", "DDATA/+/+", "DDEATH/+/+")


@final
class Host:
    """A Sparkplug host application.

    ``groups``: the groups to subscribe to; empty = all. ``reorder_ms``: how long to wait for a missing message before
    requesting a rebirth [tck-id-operational-behavior-host-reordering-param]. ``rebirth_burst``, ``rebirth_every_ms``:
    the rebirth rate limit shared by all nodes. ``nodes_max``: messages from further nodes are refused.
    ``legacy_state``: use the Sparkplug 2.2 STATE format.
    """

    def __init__(
        self,
        host_id: str,
        *,
        groups: Iterable[str] = (),
        legacy_state: bool = False,
        reorder_ms: int = 2000,
        rebirth_burst: int = 10,
        rebirth_every_ms: int = 500,
        nodes_max: int = 10_000,
    ) -> None:
        self.nodes: dict[NodeId, NodeView] = {}
        self.rebirths: Rebirths[NodeId] = Rebirths(rebirth_burst, rebirth_every_ms)
        self.connected_at: int | None = None
        self._topic = StateTopic(check_id("host id", host_id), legacy_state)
        self._state_topic = build_state(host_id, legacy=legacy_state)
        self._groups = [check_id("group id", group) for group in groups]
        self._reorder_ms = reorder_ms
        self._nodes_max = nodes_max
        self._armed: set[NodeId] = set()
        self._timestamp = 0
        self._lost: list[NodeId] = []  # those that were online when the connection went

    # What the connection does

    def connect(self, now: int) -> Connect:
        """Prepare a session whose will is an offline STATE dated now [tck-id-payloads-state-will-message-payload]."""
        self._timestamp = max(now, self._timestamp)
        return Connect(self._state(False))

    def connected(self, now: int) -> list[Action]:
        """Subscribe, publish an online STATE with the will's timestamp, then request rebirths."""
        self.connected_at = now
        filters = [(self._state_topic, 1)]
        filters += [(f"spBv1.0/{group}/{rest}", 1) for group in self._groups for rest in _DATA] or [("spBv1.0/#", 1)]
        for id in self._lost:
            self.rebirths.want(id)
        self._lost.clear()
        return [Subscribe(tuple(filters)), self._state(True)]

    def disconnected(self, now: int) -> list[Action]:
        """Handle a lost connection, after which the state of every node is unknown."""
        self.connected_at = None
        actions: list[Action] = []
        for id, view in self.nodes.items():
            if view.online:
                self._lost.append(id)
            actions += view.link_lost(now)
            view.wants_rebirth = view.asked = False
        self._armed.clear()
        self.rebirths.clear()
        return actions

    def leave(self, now: int) -> list[Action]:
        """Publish an offline STATE dated now, and disconnect [tck-id-host-topic-phid-death-...-clean]."""
        if self.connected_at is None:
            return []
        self.connected_at = None
        self._timestamp = max(now, self._timestamp)
        return [self._state(False), Disconnect()]

    def message(self, topic: str, payload: bytes, now: int, *, retained: bool = False) -> list[Action]:
        """Handle a received message. An invalid one yields a Refused action."""
        try:
            found = parse(topic)
            if isinstance(found, StateTopic):
                return self._on_state(found, payload)
            if found.type in COMMANDS:
                return []
            view = self.nodes.get(found.id)
            if view is None:
                if len(self.nodes) >= self._nodes_max:
                    return [Refused(topic, f"more than {self._nodes_max} nodes")]
                view = self.nodes[found.id] = NodeView(found.id, self._reorder_ms)
            if retained:
                view.wants_rebirth |= not view.online
                actions: list[Action] = [Refused(topic, "retained, so its age is unknown")]
            else:
                actions = view.receive(found, payload, now)
        except (TopicError, PayloadError, state.StateError) as error:
            return [Refused(topic, str(error))]
        self._settle(view)
        return actions

    def tick(self, now: int) -> list[Action]:
        """Run the reorder timers and send due rebirth requests. Call about every 100 ms."""
        actions: list[Action] = []
        for id in list(self._armed):
            view = self.nodes[id]
            actions += view.tick(now)
            self._settle(view)
        if self.connected_at is None:
            return actions
        for id in self.rebirths.grant(now):
            self.nodes[id].asked = True
            request = Metric(REBIRTH, None, now, DataType.Boolean, True)
            actions.append(self._command(id, None, encode_command([request], now)))
        return actions

    # What the program does

    def command(self, id: NodeId, device: str | None, values: Mapping[str, Value], now: int) -> list[Action]:
        """Ask a node (``device`` None) or a device to set metrics, by alias where the birth gave one.

        Raises KeyError for a target without a birth, PayloadError for a value that does not fit the datatype.
        """
        source = self.nodes[id].node if device is None else self.nodes[id].devices[device]
        metrics, born = [], [source.metrics[name] for name in values]
        for name, value in values.items():
            known = source.metrics[name]
            label = name if known.alias is None else None
            metrics.append(Metric(label, known.alias, now, known.datatype, value, is_null=value is None))
        return [self._command(id, device, encode_command(metrics, now, born))]

    def rebirth(self, id: NodeId) -> None:
        """Request a rebirth, subject to the rate limit. Raises KeyError for an unknown node."""
        self.nodes[id].wants_rebirth = True
        self._settle(self.nodes[id])

    # Inside

    def _settle(self, view: NodeView) -> None:
        """Record a node's pending timers and rebirth requests."""
        if view.armed:
            self._armed.add(view.id)
        else:
            self._armed.discard(view.id)
        if view.wants_rebirth:
            view.wants_rebirth = False
            self.rebirths.want(view.id)
        elif view.answered:
            view.answered = False
            self.rebirths.done(view.id)

    def _command(self, id: NodeId, device: str | None, payload: bytes) -> Publish:
        type = MessageType.NCMD if device is None else MessageType.DCMD
        return Publish(build(type, id, device), payload, 0, False)

    def _state(self, online: bool) -> Publish:
        host_state = state.State(online, None if self._topic.legacy else self._timestamp)
        return Publish(self._state_topic, state.encode(host_state), 1, True)

    def _on_state(self, topic: StateTopic, payload: bytes) -> list[Action]:
        """Correct a stale offline STATE for this host, from an earlier will or a retained message
        [tck-id-message-flow-hid-sparkplug-state-message-delivered].
        """
        if topic != self._topic or self.connected_at is None:
            return []
        host_state = state.decode(payload, legacy=topic.legacy)
        return [self._state(True)] if host_state is None or not host_state.online else []
