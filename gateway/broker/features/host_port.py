"""The core's interface to the Sparkplug replay, for a primary host that is connected directly to the gateway.

The host is the client whose will is on its STATE topic. Routing withholds the nodes' messages from it, and the replay
sends them through this port instead.

Nothing is queued here: the replay keeps the messages, and repeats what may be lost. This path skips routing, so
``_target`` must check the subscriptions and the ACL itself.
"""

from typing import final

from gateway.broker.core.model.backlog import Delivery
from gateway.broker.core.model.broker_state import Core
from gateway.broker.core.model.message import Message
from gateway.broker.core.model.session import Connection, Route, Target, full_connection
from gateway.broker.core.outbound.send import write
from gateway.broker.core.routing import fanout
from gateway.broker.core.routing.route_cache import add_targets, merge_subscriptions


@final
class HostPort:
    def __init__(self, core: Core) -> None:
        self._core = core
        self._targets: dict[str, Target | None] = {}  # the host's subscriptions, by topic
        self._generation: int = -1
        self._client: Connection | None = None  # the connection for which ``_targets`` was cached

    def client(self) -> Connection | None:
        """Return the host's connection."""
        host = self._core.nodes.host
        connection = None if host is None else full_connection(host)
        if connection is None or connection.session is None:
            return None
        return connection if connection.connected and not connection.closing else None

    def states(self) -> list[tuple[str, bytes]]:
        """Return the topic and payload of each STATE that was published since the host connected."""
        return list(self._core.nodes.host_states.items())

    def take_stray_state(self) -> bytes:
        """Return and clear the last STATE that was published while no host was connected, if any."""
        payload = self._core.nodes.stray_state
        self._core.nodes.stray_state = b""
        return payload

    def take_foreign_state(self, topic: str) -> bytes | None:
        """Return and clear the last message that a client published on the STATE topic of a host behind an uplink."""
        return self._core.nodes.foreign_states.pop(topic, None)

    def take_requests(self) -> list[tuple[str, bytes]]:
        """Return the topic and payload of the host's node commands. They were also routed as usual."""
        requests = self._core.nodes.host_requests
        self._core.nodes.host_requests = []
        return requests

    def receives(self, topic: str) -> bool:
        """Tell whether the host subscribes to a topic and may read it."""
        connection = self.client()
        return connection is not None and self._target(connection, topic) is not None

    def send(self, topic: str, payload: bytes, now: int) -> bool:
        """Send at QoS 0; return False if the host does not receive the topic. The caller must respect congestion and
        the packet size.
        """
        connection = self.client()
        target = None if connection is None else self._target(connection, topic)
        if connection is None or target is None or connection.session is None:
            return False
        delivery = Delivery(Message(topic.encode(), payload, 0, False), 0, False, target.identifiers, None)
        if write(self._core, connection, delivery, dup=False, now=now):
            connection.session.routed_count += 1
            connection.session.delivered_count += 1
        return True

    def publish_state(self, topic: str, payload: bytes, now: int) -> None:
        """Publish a host's STATE to everyone but the host itself."""
        core = self._core
        route = Route(topic.encode(), topic, core.subscriptions.generation)
        add_targets(core, route, with_primary_host=False, with_others=True)
        fanout.publish_retained(core, route, payload, now)

    def store_fails(self) -> bool:
        return self._core.health.error_since != 0

    def bypass(self, on: bool) -> None:
        """Deliver the nodes' messages to the host by normal routing, because the replay cannot deliver them."""
        self._core.nodes.host_bypass = on
        self._core.subscriptions.generation += 1  # invalidates the cached routes

    def set_outdated(self, key: str, outdated: bool) -> None:
        """Block the host's commands to a node while the host has outdated births, whose aliases could refer to other
        metrics.
        """
        node = self._core.nodes.by_key.get(key)
        if node is not None:
            node.note_births_at_host(outdated)

    def commands_dropped(self) -> int:
        return self._core.nodes.host_commands_dropped

    def _target(self, connection: Connection, topic: str) -> Target | None:
        core = self._core
        session = connection.session
        if self._generation != core.subscriptions.generation or self._client is not connection:
            self._client = connection
            self._generation = core.subscriptions.generation
            self._targets = {}
        if topic not in self._targets and session is not None:
            subscriptions = [
                subscription for subscription in core.subscriptions.match(topic) if subscription.sid == session.sid
            ]
            allowed = session.permissions is None or not session.permissions.withholds(topic)
            self._targets[topic] = (
                merge_subscriptions(session, None, subscriptions) if subscriptions and allowed else None
            )
        return self._targets.get(topic)
