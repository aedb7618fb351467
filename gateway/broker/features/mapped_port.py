"""The core's interface to the Sparkplug nodes that the gateway itself publishes for.

The mapping service calls ``claim_node``, then ``begin_node`` before each NBIRTH, and ``publish_for_node`` for each
message. A real node always wins: its NBIRTH ends a mapped node of the same id. A row of the state table has each mapped
node's last bdSeq, by which a restart tells its births from those of a real node.
"""

from typing import final

from gateway.broker.core.log.outcomes import arrived
from gateway.broker.core.model.arrival_clock import CLOCK_STATES
from gateway.broker.core.model.broker_state import Core
from gateway.broker.core.model.message import NO_TIME, PROVISIONAL, UNSYNCHRONISED, Message
from gateway.broker.core.model.session import Connection
from gateway.broker.core.model.sparkplug_nodes import COMMAND
from gateway.broker.core.routing.route_cache import route_of
from gateway.broker.core.sparkplug.ingest import MAPPED_KEY, publish_mapped
from gateway.common.base.destinations import MAPPING_ID


@final
class MappedNodePort:
    def __init__(self, core: Core) -> None:
        self._core = core
        self._connection: Connection | None = None  # stands for the connection of all mapped nodes

    def is_real_node(self, key: str) -> bool:
        """Tell whether a client has published for the edge node "GROUP/NODE"."""
        node = self._core.nodes.by_key.get(key)
        if node is None or node.mapped:
            return False
        return node.is_in_use() or any(
            source.kind < COMMAND and source.qos0 + source.qos1 + source.qos2 > 0 for source in node.sources
        )

    def restore_node(self, key: str, data: bytes, now: int) -> None:
        """Mark a node as mapped from its stored row, unless the last birth is of another session."""
        node = self._core.nodes.by_key.get(key)
        if node is not None and data == b"%d" % int(node.bd_seq):
            node.restore_as_mapped()
            self._invalidate_routes()
        else:
            self._core.open_commit.put_state_row(MAPPED_KEY + key, None)
            self._core.commit_lazily(now)

    def claim_node(self, group: str, edge: str) -> int | None:
        """Reserve an edge node id for a mapping, and return its last bdSeq, or -1. Return None if it is a real node's
        id, or the limit of nodes is reached.
        """
        node = self._core.nodes.by_key.get(group + "/" + edge)
        if node is None or not node.mapped:
            source = route_of(self._core, f"spBv1.0/{group}/NBIRTH/{edge}").source
            if source is None or self.is_real_node(source.node.key):
                return None
            node = source.node
            node.claim_for_mapping()
            self._invalidate_routes()
        return int(node.bd_seq)

    def reclaim_node(self, key: str, now: int) -> bool:
        """Make a real node's id available to the mappings, until its next birth. Return False if it is connected."""
        core = self._core
        node = core.nodes.by_key[key]
        unborn = node.unborn_connection
        if node.connection is not None or (unborn is not None and not unborn.closed):
            return False
        node.claim_for_mapping()
        self._invalidate_routes()
        core.open_commit.put_state_row(MAPPED_KEY + key, b"%d" % int(node.bd_seq))
        core.commit_by(now)
        return True

    def _invalidate_routes(self) -> None:
        """A mapped node has fewer receivers than a real one (core/client/mapped_nodes.py)."""
        self._core.subscriptions.generation += 1

    def begin_node(self, key: str, bd_seq: int, will: bytes, now: int) -> None:
        """Record the session of a claimed node, before its NBIRTH. ``will`` is published if a real node appears."""
        core = self._core
        node = core.nodes.by_key[key]
        node.begin_mapped_session(bd_seq, will, core.limits.mappings)
        core.open_commit.put_state_row(MAPPED_KEY + key, b"%d" % bd_seq)
        core.commit_lazily(now)

    def count_message(self, birth_topic: str, now: int) -> None:
        """Count a plain message for the node that it is mapped to. The births that the gateway repeats are no
        sign of its machine.
        """
        arrived(self._core, route_of(self._core, birth_topic), now)

    def publish_for_node(
        self, topic: str, payload: bytes, at: int, qos: int, now: int, clock: str = "", offset: int = 0
    ) -> Message:
        """Publish a Sparkplug message of a claimed node, as received at the UTC time ``at``. If that is the time of a
        queued message, ``clock`` and ``offset`` are those of that message.
        """
        arrivals = self._core.arrivals
        state = CLOCK_STATES.get(clock, NO_TIME)
        if state == UNSYNCHRONISED and arrivals.state == PROVISIONAL and offset >= arrivals.first:
            state = PROVISIONAL
        connection = self._connection
        # it has no socket; through its session, the bridge sees that the node listens for commands
        if connection is None:
            connection = Connection(None, MAPPING_ID, 0, now)
            self._connection = connection
        connection.session = self._core.sessions.get(MAPPING_ID)
        return publish_mapped(self._core, connection, topic, payload, at, qos, now, state)
