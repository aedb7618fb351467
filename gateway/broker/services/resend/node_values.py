"""Send a new destination the current values of Sparkplug nodes, with their own times.

The gateway asks a node for a rebirth only if it cannot tell these values itself. It knows them from the first of:

1. the history, if it has every message since the births. The last message of each metric is copied.
2. the births, if no data has followed them.

A node that does not answer the rebirth request leaves only its births, whose values were true at their time.
"""

from collections.abc import Awaitable, Callable
from contextlib import aclosing
from typing import Final, NamedTuple, final

from gateway.broker.core.model.message import Message
from gateway.broker.core.model.sparkplug_nodes import DBIRTH, NBIRTH, KnownBirth, Node
from gateway.broker.features.bridge_port import BridgePort
from gateway.broker.features.resend_port import ResendPort
from gateway.broker.history.reader import Reading, Selection
from gateway.broker.history.stored_message import StoredMessage, birth_as_stored
from gateway.broker.machines.sources import data_topic
from gateway.broker.services.base import Context
from gateway.broker.services.nodes.interpreter import Interpreter
from gateway.broker.services.nodes.rebirths import can_rebirth
from gateway.broker.services.resend.copies import Copier
from gateway.broker.services.resend.history_source import messages_of
from gateway.broker.services.resend.intake import NewTopics
from gateway.broker.services.resend.waiting import StoppedError, Waits
from gateway.common.base.carried_decisions import ends_in
from gateway.common.base.destinations import uplink_name
from gateway.common.base.ingest_properties import is_late
from sparkplug._cache.interpreter import BIRTHS, DATA
from sparkplug.scan import Scan
from sparkplug.sequence import SEQ_COUNT
from sparkplug.topic import MessageType, Topic, node_topic

READ_MAX: Final = 100_000  # messages of the history; an older birth takes too long to follow
KEPT_BYTES_MAX: Final = 32 << 20  # of the messages with the last values
ANSWER_MS: Final = 15_000  # for a rebirth, beside a second for each node that is asked
DEVICE_BIRTHS_S: Final = 2.0  # for the DBIRTHs that follow an NBIRTH

type Enqueue = Callable[[Message, Message], Awaitable[None]]  # takes an original and its copy


class _Snapshot(NamedTuple):
    """A node as it was when the destination began to take it."""

    births: list[KnownBirth]  # those in force, the NBIRTH first
    next_seq: int
    has_data: bool  # since the births


@final
class NodeValues:
    def __init__(self, context: Context, queue: str, topics: NewTopics, enqueue: Enqueue) -> None:
        self._context, self._queue, self._enqueue = context, queue, enqueue
        self._sources = _new_sources(context.turn.router.port(BridgePort).nodes(), topics)
        self._port = context.turn.router.port(ResendPort)
        self._end = self._port.next_offset()  # later messages reach the queue by themselves
        self._waits = Waits(context.turn, lambda: None)
        self._copier = Copier("")
        self._nodes = {
            node: _Snapshot(births, node.expected_seq, _has_data_since(node, births))
            for node in self._sources
            if (births := _births_in_force(node))
        }

    async def send(self) -> None:
        """Raises StoppedError."""
        from_history = await self._read_history(list(self._nodes))
        unknown = []
        for node, snapshot in self._nodes.items():
            if node in from_history:
                await self._copy(node, from_history[node])
            elif snapshot.has_data:
                unknown.append(node)
            else:
                await self._copy_births(node, snapshot.births)
        await self._ask(unknown)

    async def _read_history(self, nodes: list[Node]) -> dict[Node, list[StoredMessage]]:
        """Return the messages with the last values of those nodes that the history has whole since their births."""
        history = self._context.history
        trails = {node.key: _Trail(node, self._nodes[node]) for node in nodes}
        trails = {key: trail for key, trail in trails.items() if self._end - trail.first_offset <= READ_MAX}
        if history is None or not trails or not self._port.has_history():
            return {}

        def is_wanted(name: str) -> bool:
            topic = node_topic(name)
            return topic is not None and str(topic.id) in trails

        first = min(trail.first_offset for trail in trails.values())
        reading = Reading(history.data_dir, Selection(topics=is_wanted, first=first, end=self._end))
        interpreter = Interpreter()
        try:
            history.flush()
            await self._waits.until_clear(lambda: "" if history.is_flushed() else "the disk does not answer")
            async with aclosing(messages_of(reading, self._waits)) as messages:
                async for stored in messages:
                    topic = node_topic(stored.message.topic.decode(errors="replace"))
                    assert topic is not None
                    trails[str(topic.id)].follow(topic, stored, interpreter, KEPT_BYTES_MAX // len(trails))
                    await self._waits.step()
        except StoppedError:
            return {}  # a rebirth tells them too
        return {trail.node: trail.last_messages() for trail in trails.values() if trail.is_whole()}

    async def _ask(self, nodes: list[Node]) -> None:
        """Ask for rebirths, which reach a destination that takes births by themselves."""
        turn = self._context.turn
        asked = [node for node in nodes if can_rebirth(node) and self._is_unchanged(node)]
        for node in asked:
            self._context.request_rebirth(node.key)
        ends_at = turn.now() + ANSWER_MS + 1000 * len(asked)
        while turn.now() < ends_at and any(map(self._is_unchanged, asked)):
            await self._waits.pause(0.5)
        if asked:
            await self._waits.pause(DEVICE_BIRTHS_S)
        for node in nodes:
            if not self._is_unchanged(node):
                await self._copy_births(node, _births_in_force(node), only_untaken=True)
                continue
            await self._copy_births(node, self._nodes[node].births)
            turn.router.port(BridgePort).warn(
                node.key,
                f"Sparkplug node {node.key} gives no rebirth: {self._queue} gets the values of its last birth, "
                "and lacks a tag's later value until that tag changes",
            )

    def _is_unchanged(self, node: Node) -> bool:
        births = node.birth_sources[""].births
        return bool(births) and births[-1] is self._nodes[node].births[0].birth

    async def _copy_births(self, node: Node, births: list[KnownBirth], only_untaken: bool = False) -> None:
        wanted = [birth for birth in births if not (only_untaken and self._takes(birth.topic))]
        of_node = births[:1]  # the NBIRTH, which defines the templates of a device's birth too
        stored = [birth_as_stored(birth, of_node if birth.of_node else [*of_node, birth]) for birth in wanted]
        await self._copy(node, stored)

    def _takes(self, topic: str) -> bool:
        return self._port.target(self._queue, topic) is not None

    async def _copy(self, node: Node, messages: list[StoredMessage]) -> None:
        for stored in messages:
            topic = node_topic(stored.message.topic.decode())
            is_new = topic is not None and (topic.device or "") in self._sources[node]
            if is_new and (copy := self._copy_of(stored)) is not None:
                await self._enqueue(stored.message, copy)
            await self._waits.step()

    def _copy_of(self, stored: StoredMessage) -> Message | None:
        """A destination that takes only data gets the values of a birth as data, if its ACL lets it read the birth."""
        name = stored.message.topic.decode()
        of_data = data_topic(name)
        is_birth = name != of_data
        if (target := self._port.target(self._queue, name)) is not None:
            gets_values = self._port.names_metrics(target)
            gets_repeated_births = not gets_values and not uplink_name(self._queue)  # before its first data
            return None if is_birth and gets_repeated_births else self._copier.copy(stored, name, gets_values).message
        target = self._port.target(self._queue, of_data)
        if target is None or not self._port.may_read(target, name):
            return None
        return self._copier.copy(stored, name, names_metrics=False).message


@final
class _Trail:
    """Follows one node through the history, and keeps the last message of each metric."""

    def __init__(self, node: Node, snapshot: _Snapshot) -> None:
        self.node = node
        self.first_offset = snapshot.births[0].birth.offset
        self._last_seq_after = snapshot.next_seq
        self._next_seq: int | None = None  # None until the NBIRTH is read
        self._is_broken = False
        self._last: dict[str, dict[str, StoredMessage]] = {}  # by device and metric
        self._bytes = 0  # of those; an upper bound
        self._scan = Scan()

    def follow(self, topic: Topic, stored: StoredMessage, interpreter: Interpreter, bytes_max: int) -> None:
        message = stored.message
        if self._is_broken or message.is_copy or message.offset < self.first_offset or ends_in(message.props):
            return
        if topic.type not in (*BIRTHS, *DATA, MessageType.DDEATH) or not self._scan.read(message.payload, names=False):
            return
        seq, is_live = max(self._scan.seq, 0), not is_late(message.ingest_flags)
        if seq == self._next_seq or (self._next_seq is None and topic.type is MessageType.NBIRTH):
            self._next_seq = (seq + 1) % SEQ_COUNT
        elif is_live:
            self._is_broken = True
        if not is_live or self._is_broken:
            return
        if topic.type not in DATA:
            self._last[topic.device or ""] = {}
        last = self._last.setdefault(topic.device or "", {})
        last.update((row["name"], stored) for row in interpreter.rows(stored.unnamed()).rows if not row["historical"])
        self._bytes += message.size
        if self._bytes > 2 * bytes_max:
            self._bytes = sum(kept.message.size for kept in self.last_messages())
            if self._bytes > bytes_max:
                self._is_broken, self._last = True, {}

    def is_whole(self) -> bool:
        return not self._is_broken and self._next_seq == self._last_seq_after

    def last_messages(self) -> list[StoredMessage]:
        by_offset = {stored.message.offset: stored for last in self._last.values() for stored in last.values()}
        return [by_offset[offset] for offset in sorted(by_offset)]


def _new_sources(nodes: list[Node], topics: NewTopics) -> dict[Node, set[str]]:
    """Return the online nodes with the devices ("" = the node itself) that are new to the destination."""
    found: dict[Node, set[str]] = {}
    for node in nodes:
        if not node.born or node.connection is None:
            continue
        for device, source in node.birth_sources.items():
            if source.births and topics.first_filter_for(source.topic, data_topic(source.topic)):
                found.setdefault(node, set()).add(device)
    return found


def _births_in_force(node: Node) -> list[KnownBirth]:
    """Return the last NBIRTH, and the DBIRTHs that have followed it."""
    last = [(source, source.births[-1]) for source in node.birth_sources.values() if source.births]
    of_node = [KnownBirth(source.topic, birth, late=False) for source, birth in last if source.kind == NBIRTH]
    return of_node and of_node + [
        KnownBirth(source.topic, birth, late=False)
        for source, birth in last
        if source.kind == DBIRTH and birth.offset >= of_node[0].birth.offset
    ]


def _has_data_since(node: Node, births: list[KnownBirth]) -> bool:
    last_birth_utc = max(known.birth.ingested_utc for known in births)
    return node.in_sequence or node.late_sequence.is_arriving or node.last_heard_utc > last_birth_utc
