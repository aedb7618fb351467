"""The replay of a stored Sparkplug stream for one host: all edge nodes, with a live and a history cursor.

The caller reads the stream twice. It passes new messages to ``take``, and the messages after ``history_start()`` to
``recall``. It starts a session for each node that is ``wanted``, and can delete the stream up to ``floor()``.

``recall`` must not get a message before ``take`` has, because ``take`` records its births and whether it is backlog.
``now`` is UTC ms. The keys of ``snapshot_of`` are stored.
"""

from collections.abc import Callable, Sequence
from typing import Any, Final, final

from sparkplug._cache.interpreter import BIRTHS, DEATHS, NO_BIRTH
from sparkplug._cache.last_values import Budget, NodeCache
from sparkplug._cache.stored_message import UNCERTAIN, Origin, Record
from sparkplug._codec.compression import read
from sparkplug._metrics.birth import Birth
from sparkplug._metrics.merge import mark_historical
from sparkplug._replay.hold_queues import precedes_birth
from sparkplug._replay.node_replay import NodeReplay, birth_of
from sparkplug.model import PayloadError
from sparkplug.topic import COMMANDS, MessageType, NodeId, Topic, node_topic

NODES_MAX: Final = 2000
SOURCES_MAX: Final = 20_000  # nodes and devices
BIRTH_BYTES_MAX: Final = 16_777_216  # of all cached births; they take about ten times as much RAM
_TOPICS_MAX: Final = 65_536
_FULL: Final = "the replay has reached its limit of nodes, devices or birth data"


@final
class Replay:
    """The replay for one host. ``head`` is the live cursor. ``expecting`` means that a node's session can start at
    once. ``burst`` means that so much history is being sent that the broker may drop some.

    ``touched`` collects the nodes that may have output or refusals, or need a session. The caller empties ``touched``,
    ``refused``, ``failed``, ``forgotten`` and ``unknown``. ``with_next_birth`` completes an uncertain record, or
    returns None while its next birth may still arrive. ``stored_births`` returns a device's last births before an
    offset.
    """

    def __init__(self, live_first: bool, window_ms: int) -> None:
        self.nodes: dict[NodeId, NodeReplay] = {}
        self.head = 0
        self.expecting = False
        self.burst = False
        self.with_next_birth: Callable[[Record], Record | None] = lambda record: record
        self.stored_births: Callable[[Topic, int], list[Record]] = lambda topic, offset: []
        self._keep_timestamps = False
        self.touched: set[NodeReplay] = set()
        self.refused: list[tuple[Record, str]] = []  # of no node
        self.failed: list[tuple[Record, Exception]] = []  # history that a bug kept from being sent
        self.forgotten: list[NodeId] = []  # dead nodes that were removed to make room
        self.unknown: set[NodeId] = set()  # they sent data, but no birth
        # The messages that were sent for nodes which have since been forgotten.
        self._forgotten_live = 0
        self._forgotten_history = 0
        self._live_first = live_first
        self._window_ms = window_ms
        self._topics: dict[str, Topic | None] = {}
        self._budget = Budget()
        self._birth_bytes = 0  # an upper bound
        self._sources = 0  # likewise

    def configure(self, live_first: bool, window_ms: int, keep_timestamps: bool = False) -> None:
        self._live_first, self._window_ms, self._keep_timestamps = live_first, window_ms, keep_timestamps
        for node in self.nodes.values():
            node.control.live_first = live_first
            node.window.length_ms = window_ms
            node.sender.keep_timestamps = keep_timestamps

    @property
    def sent_live(self) -> int:
        return self._forgotten_live + sum(node.sender.sent_live for node in self.nodes.values())

    @property
    def sent_history(self) -> int:
        return self._forgotten_history + sum(node.sender.sent_history for node in self.nodes.values())

    def take(self, record: Record, now: int) -> NodeReplay | None:
        """Handle the next new message, and return its node. The caller then advances ``head``."""
        topic = self._topic(record.topic)
        if topic is None:
            self.refused.append((record, "the topic is not that of a Sparkplug birth, data or death"))
            return None
        node = self.nodes.get(topic.id)
        if node is None and precedes_birth(record, topic.type) and len(self.nodes) < NODES_MAX:
            node = self._add(topic.id)
        if node is None and topic.type is not MessageType.NBIRTH:
            if topic.type not in DEATHS:
                self.refused.append((record, NO_BIRTH))
                self.unknown.add(topic.id)
            return None
        if topic.type in BIRTHS and not self._has_room(node, topic.device, record.payload):
            self.refused.append((record, _FULL))
            if node is None:
                return None
            node.birth_refused(topic.device, record.offset, now)
        else:
            node = node or self._add(topic.id)
            if record.late and topic.type is MessageType.DDATA:
                self._readmit(node, topic, record.offset)
            if record.origin is Origin.UNSURE:
                record = self._with_next_birth_if_known(record)
            node.take(record, topic.type, topic.device, now, self.expecting)
        self.touched.add(node)
        return node

    def history_start(self) -> int | None:
        """Return the offset after which the history cursor has to read, or None if no session has a backlog."""
        return min((node.progress.sent_offset for node in self._behind()), default=None)

    def recall(
        self, records: Sequence[Record], after: int, upto: int, now: int, spend: Callable[[int], bool] = lambda _: True
    ) -> int:
        """Send the backlog within (``after``, ``upto``]; return how many records were used.

        ``spend`` gets the size of each message that is sent, and returns False to stop.
        """
        nodes_behind = {node.id: node for node in self._behind() if after <= node.progress.sent_offset < upto}
        used = len(records)
        for index, record in enumerate(records):
            topic = self._topic(record.topic)
            node = None if topic is None else nodes_behind.get(topic.id)
            if topic is None or node is None:
                continue
            try:
                uncertain = (
                    record.origin in UNCERTAIN
                    and node.progress.sent_offset < record.offset <= node.progress.backlog_end
                )
                ready = self._completed(node, record) if uncertain else record
                if ready is None:
                    self.touched.add(nodes_behind.pop(node.id))
                    node.progress.wait_for_birth(record)
                if ready is None or not node.recall(ready, topic.type, topic.device, now):
                    continue
            except Exception as e:  # one message must not block all others
                self.failed.append((record, e))
                continue
            if self.burst:
                node.sender.expect_loss(now)
            if not spend(len(record.payload)):
                used, upto = index + 1, record.offset
                break
        for node in nodes_behind.values():
            node.passed(upto)
        self.touched.update(nodes_behind.values())
        return used

    def floor(self) -> int:
        """Return the offset up to which no node needs the stream."""
        needs = (node.needed_from for node in self.nodes.values())
        return min([self.head, *(offset for offset in needs if offset is not None)])

    def seed(self, topic: str, payload: bytes, received: int, offset: int = 0) -> None:
        """Add a birth that is not in the stream; add the NBIRTH first. Its values may be old, so they count as
        historical.
        """
        parsed = self._topic(topic)
        if parsed is None or parsed.type not in BIRTHS:
            return
        node = self.nodes.get(parsed.id)
        try:
            message = read(payload)
        except PayloadError:
            return
        if (node is None and parsed.device is not None) or not self._has_room(node, parsed.device, payload):
            return
        mark_historical(metric for metric in message.metrics if not metric.template_value.is_definition)
        node = node or self._add(parsed.id)
        known = node.cache.sources.get(parsed.device)
        last = 0 if known is None else known.last
        since = 0 if known is None else offset  # its stored history keeps the earlier births
        node.suspend()
        node.cache.cursor = max(node.cache.cursor, offset)  # this birth cannot be reread
        node.cache.born(parsed.device, Birth(message, since, parsed.device is None, received))
        node.cache.sources[parsed.device].last = last
        node.notices.needs_birth = True
        self.touched.add(node)

    def missed(self, birth: Record, now: int) -> None:
        """Insert a birth that was dropped from the stream, at its original offset. If its payload is unknown, the data
        after it is refused.
        """
        topic = self._topic(birth.topic)
        node = None if topic is None else self.nodes.get(topic.id)
        if topic is None or (node is not None and birth.offset <= node.progress.seen_offset):
            return
        if node is not None:
            node.stop_holding(now)
            if not birth.payload and topic.device in node.cache.sources:
                node.cache.undefine(topic.device, birth.offset)
                node.suspend()
        if birth.payload:
            self.seed(birth.topic, birth.payload, birth.received, birth.offset)

    def restore(self, id: NodeId, snapshot: dict[str, Any], end: int) -> NodeReplay:
        """Add a node from ``snapshot_of``; ``end`` is the last offset. Raises ValueError, KeyError, TypeError."""
        cache = NodeCache.restore(snapshot["cache"], self._budget)
        safe, last, seen = (min(int(snapshot[key]), end) for key in ("safe", "last", "seen"))
        node = self._add(id, cache)
        node.progress.delivered_offset = node.progress.sent_offset = safe
        node.progress.last_offset, node.progress.seen_offset = last, seen
        node.progress.counts.total = int(snapshot.get("stored", max(last - safe, 0)))  # an upper bound if it is unknown
        node.downtime.restore(snapshot.get("downtime", {}))
        if "stored" not in snapshot:  # an old snapshot, whose births cannot be read again
            for source in cache.sources.values():
                source.skip(safe)
        node.progress.saved()
        self._birth_bytes += cache.size
        self._sources += len(cache.sources)
        return node

    def _behind(self) -> list[NodeReplay]:
        return [node for node in self.nodes.values() if node.progress.has_sendable_backlog]

    def _readmit(self, node: NodeReplay, topic: Topic, offset: int) -> None:
        """Restore the births of a device that its node no longer has, because history for it has arrived."""
        device = topic.device
        if (
            device is None
            or device in node.cache.sources
            or None not in node.cache.sources
            or offset <= node.progress.seen_offset
        ):
            return
        births = [birth_of(record, device) for record in self.stored_births(topic, offset)]
        known = [birth for birth in births if birth is not None and self._has_room(node, device, birth.data)]
        if known and len(known) == len(births):
            node.cache.readmit(device, known)

    def _add(self, id: NodeId, cache: NodeCache | None = None) -> NodeReplay:
        node = self.nodes[id] = NodeReplay(id, self._live_first, self._window_ms, cache or NodeCache(self._budget))
        node.sender.keep_timestamps = self._keep_timestamps
        node.holds.with_next_birth = self._with_next_birth_if_known
        node.awaits_birth = lambda record: self._completed(node, record) is None
        return node

    def _completed(self, node: NodeReplay, record: Record) -> Record | None:
        """Like ``with_next_birth``, but a first birth must also have reached the node's cache."""
        ready = self.with_next_birth(record)
        for first in ready.first_births if ready else ():
            if first.device not in node.cache.sources and first.offset > node.progress.seen_offset:
                return None
        return ready

    def _with_next_birth_if_known(self, record: Record) -> Record:
        return self.with_next_birth(record) or record

    def _topic(self, name: str) -> Topic | None:
        if name not in self._topics:
            if len(self._topics) >= _TOPICS_MAX:
                self._topics.clear()
            found = node_topic(name)
            self._topics[name] = found if found is not None and found.type not in COMMANDS else None
        return self._topics[name]

    def _has_room(self, node: NodeReplay | None, device: str | None, birth: bytes) -> bool:
        """Count a birth against the limits. At a limit, forget the dead nodes whose data was delivered, and check
        again.
        """
        try:
            size = read(birth).ByteSize()
        except PayloadError:
            size = 0
        if not self._within_limits(node, size, 1):
            for other in list(self.nodes.values()):
                if other is not node and not other.wanted and not other.connected and other.needed_from is None:
                    del self.nodes[other.id]
                    self.touched.discard(other)
                    self.forgotten.append(other.id)
                    self._forgotten_live += other.sender.sent_live
                    self._forgotten_history += other.sender.sent_history
            self._birth_bytes = sum(other.cache.size for other in self.nodes.values())
            self._sources = sum(len(other.cache.sources) for other in self.nodes.values())
            known = None if node is None else node.cache.sources.get(device)
            replaced = 0 if known is None else len(known.epoch.data)
            if not self._within_limits(node, size - replaced, known is None):
                return False
        self._birth_bytes += size
        self._sources += 1
        return True

    def _within_limits(self, node: NodeReplay | None, size: int, sources: int) -> bool:
        nodes = len(self.nodes) + (node is None)
        fits = size <= 0 or self._birth_bytes + size <= BIRTH_BYTES_MAX
        return nodes <= NODES_MAX and self._sources + sources <= SOURCES_MAX and fits


def snapshot_of(node: NodeReplay) -> dict[str, Any]:
    """Return the state that a node's replay needs after a restart, as JSON values. The bdSeq is stored separately."""
    return {
        "safe": node.progress.delivered_offset,
        "last": node.progress.last_offset,
        "seen": node.progress.seen_offset,
        "cache": node.cache.snapshot(),
        "stored": node.progress.stored_count,
        "downtime": node.downtime.snapshot(),
    }
