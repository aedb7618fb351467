"""Give services access to the tracked Sparkplug nodes, and let them publish.

The methods do no I/O: messages go out when the driver next takes the router's work.
``take_events`` empties the list, so only one service may call it. ``now`` is monotonic ms.
"""

from collections.abc import Callable, Mapping
from typing import final

from gateway.broker.core.log.hearing import stored_source
from gateway.broker.core.model.broker_state import Core
from gateway.broker.core.model.message import Message
from gateway.broker.core.model.session import full_connection
from gateway.broker.core.model.sparkplug_nodes import DBIRTH, Birth, Event, Node
from gateway.broker.core.model.unnamed import Named, Unnamed
from gateway.broker.core.routing import fanout
from gateway.broker.core.routing.route_cache import route_of
from gateway.broker.core.sparkplug import stored_commands
from gateway.broker.core.sparkplug.ingest import command_deadline
from gateway.broker.core.sparkplug.publishers import restore_clients, rival_clients
from gateway.broker.features.conversion.from_gateways import are_kept_apart
from gateway.broker.features.conversion.sparkplug_births import add_births, note_birth
from gateway.broker.features.conversion.state import conversion_of
from gateway.broker.features.state_port import StatePort


@final
class BridgePort:
    def __init__(self, core: Core) -> None:
        self._core = core
        self.state_port = core.port(StatePort)

    def begin_era(self, meta: Mapping[str, int | str], era: str, now: int) -> None:
        """Expire the stored commands if ``era``, which identifies the system boot and the database file, has changed
        since the last start.
        """
        stored_commands.begin_era(self._core, meta, era, now)

    def source_of(self, key: str) -> str:
        """Return a node's name in the record of presence."""
        return stored_source(self._core, f"spBv1.0/{key.replace('/', '/NDATA/')}")[0]

    def set_decoder(
        self,
        decode: Callable[[Unnamed], Named],
        excerpt: Callable[[Unnamed], bytes],
        awaits_birth: Callable[[Unnamed, int], bool],
    ) -> None:
        """Supply the interpreter. None of these functions may raise."""
        conversion_of(self._core).naming.decode = decode
        conversion_of(self._core).naming.awaits_birth = awaits_birth
        conversion_of(self._core).naming.excerpt = excerpt

    def add_births(self, client_id: str, message: Unnamed) -> None:
        """Give the next message of a service's queue the births of ``message.node``."""
        core = self._core
        session = core.sessions.get(client_id)
        source = core.nodes.sources.get(message.topic)
        if session is not None and source is not None and source.kind <= DBIRTH and not message.late:
            note_birth(core, session, source, Birth(message.offset, message.received, message.payload))
        add_births(core, session, message)

    def take_events(self) -> list[Event]:
        events = self._core.nodes.events
        self._core.nodes.events = []
        return events

    def take_undefined(self) -> dict[tuple[str, str], int]:
        """Return the metrics that have arrived without a definition: the last log offset, by node and label."""
        undefined = self._core.nodes.undefined
        self._core.nodes.undefined = {}
        return undefined

    def nodes(self) -> list[Node]:
        """Return all nodes that were seen or have a stored birth."""
        return list(self._core.nodes.by_key.values())

    def node(self, key: str) -> Node | None:
        """Look up a node by "group/edge node"."""
        return self._core.nodes.by_key.get(key)

    def restore_clients(self, key: str, client_ids: list[str]) -> None:
        """Tell which clients sent a node's last NBIRTHs before this start, the latest last."""
        node = self.node(key)
        if node is not None:
            restore_clients(node, client_ids)

    def rival_clients(self, node: Node) -> list[str]:
        """Return the ids of two connected clients that both publish as this node, or none."""
        rivals = rival_clients(self._core, node)
        return [] if rivals and are_kept_apart(self._core, node, rivals) else rivals

    def publish(self, topic: str, payload: bytes, qos: int, retain: bool, now: int) -> bool:
        """Publish as the gateway; return False if no subscriber matched."""
        core = self._core
        route = route_of(core, topic)
        message = Message(route.topic, payload, qos, retain, b"", command_deadline(core, route, 0, now))
        if retain:
            fanout.retain(core, route, message)
            core.commit_lazily(now)
        return fanout.deliver_all(core, route, message, session=None, defer=False, now=now)

    def listens(self, node: Node, topic: str) -> bool:
        """Tell whether the node's connection subscribes to this topic."""
        connection = node.connection if node.connection is not None else node.unborn_connection
        session = None if connection is None else full_connection(connection).session
        return session is not None and any(target.session is session for target in route_of(self._core, topic).targets)

    def command(self, key: str, topic: str, payload: bytes, now: int) -> bool:
        """Publish a command if its node can receive it at once and the node's current births are known for certain;
        else return False.
        """
        node = self.node(key)
        if node is None or node.late_sequence.may_have_current_birth:
            return False
        return self.listens(node, topic) and self.publish(topic, payload, qos=0, retain=False, now=now)

    def warn(self, key: str, line: str) -> None:
        """Log a warning about a node, at most once a minute."""
        self._core.alarm_once("node " + key, line)

    def retained(self, topic: str) -> bytes:
        found = self._core.retained.get(topic)
        return b"" if found is None else found.payload

    def healthy(self) -> bool:
        """Tell whether the store accepts messages."""
        return not self._core.health.error_since and (not self._core.quota.full or self._core.quota.evicting)
