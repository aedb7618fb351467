"""Drive one replay: read the stream with a live and a history cursor, and release the messages that the host has
received.

The stream is the replay's queue on disk. The live cursor (``replay.head``) reads each new message into its node's
cache. The history cursor reads those again that could not be sent at once. A change must keep these rules:
- The history cursor never passes the live cursor, which decides what is backlog.
- The live cursor reads ahead of the disk only while no history is due, and history waits for those messages' commit.
  They are always written: a host acknowledges nothing, so the replay window must survive a crash.
- Births are built only when the live cursor has caught up, or they would show old values as current.
- A message is released only if no node needs it and a checkpoint on disk contains it, since a restart continues from
  there.

``now`` is monotonic ms, and ``utc`` is UTC ms.
"""

from collections import deque
from dataclasses import dataclass
from functools import partial
from typing import Final, Protocol, cast, final

from gateway.broker.core.model.message import Message
from gateway.broker.core.model.sparkplug_nodes import DBIRTH, NBIRTH, Node
from gateway.broker.features.bridge_port import BridgePort
from gateway.broker.features.dead_letter_port import DeadLetterPort
from gateway.broker.features.host_port import HostPort
from gateway.broker.services.base import Context
from gateway.broker.services.nodes.next_birth import awaits_next_birth, is_named_without_next_birth, with_next_birth
from gateway.broker.services.replay.checkpoint import INTERVAL_MS, Checkpoints
from gateway.broker.services.replay.progress import Forecast, Progress, StallWatch
from gateway.broker.services.replay.rate_limit import RateLimit
from gateway.broker.services.stream import Batch
from gateway.broker.services.worker import Worker
from gateway.common.base.node_filters import node_filters
from gateway.common.status.report import UNREPEATED
from gateway.common.status.sparkplug import DestinationFields, ReplayRow
from sparkplug._cache.stored_message import Record
from sparkplug._replay.node_replay import NodeReplay
from sparkplug._replay.stream_replay import Replay
from sparkplug.topic import NodeId, Topic, node_topic

TICK_MS: Final = 250
STEP_BYTES: Final = 1_048_576  # most history to send between two reads of the live cursor
STEP_READS: Final = 5  # most reads of the history cursor in that time
MESSAGE_BYTES: Final = 48  # approximate overhead of a topic and the MQTT header
STORE_FAILURE_MS: Final = 10_000  # if writes fail this long, no value is forwarded, so the nodes count as dead


@final
@dataclass(frozen=True, slots=True)
class Options:
    """The options of a replay; 0 = no limit. The rates apply to history; ``default_rate`` replaces ``max_rate``.

    ``relayed``: a broker is in between, which may drop messages for the host.
    """

    live_first: bool
    window_ms: int
    nodes: tuple[str, ...] = ()
    max_rate: int = 0
    max_bytes_per_s: int = 0
    max_bytes: int = 0
    max_age_s: int = 0
    keep_dead_letters: bool = True
    default_rate: bool = False
    keep_timestamps: bool = False
    relayed: bool = False


class Destination(Protocol):
    """The transport of a replay. It starts and ends the nodes' sessions, and sends their output."""

    @property
    def available(self) -> bool:
        """Whether the host can receive messages."""

    def reaches(self, node: NodeReplay) -> bool:
        """Tell whether the host gets a node's session, as far as is known."""

    def room(self) -> int:
        """Return how many bytes of history may be sent now."""

    def serve(self, node: NodeReplay, cache_is_current: bool) -> None:
        """Send a node's output. Births may be built from its cache only if ``cache_is_current``."""

    def abort(self, node: NodeReplay, error: str) -> None:
        """End a node's session after ``serve`` has failed, and rewind it, since output may have been lost."""

    def tick(self) -> None: ...

    def view(self) -> DestinationFields: ...

    def close(self) -> None: ...


@final
class Pump(Worker):
    """Drives one replay.

    Each ``step`` passes new messages to ``replay``, then as much history as the rate limit and the destination allow,
    and lets the destination send the output. ``_tick`` runs the timers, stores checkpoints and releases delivered
    messages. The service sets ``destination``. ``rows`` are the checkpoints of the last run.
    """

    def __init__(self, context: Context, name: str, options: Options, rows: dict[str, bytes]) -> None:
        super().__init__(context, name)
        self.replay = Replay(options.live_first, options.window_ms)
        self.replay.with_next_birth = self._with_next_birth
        self.replay.stored_births = self._stored_births
        self.checkpoints = Checkpoints(context.turn, name, self.replay)
        self.options = options
        self.destination: Destination | None = None
        self._rate_limit = RateLimit(0, 0)
        self._forecast = Forecast()
        self._stall = StallWatch()
        self._missed_births: deque[Record] = deque()  # stored births that the stream may have lost
        self._checked_lost: int | None = None  # the count of lost messages at the last check for lost births
        self._stored_at = context.turn.now()  # when the store last worked
        self._unsent_batch: Batch | None = None  # history that is read but not sent yet
        self._step_bytes_left = 0  # bytes of history that this step may still send
        self._history_at = 0  # arrival time of the last message that the history cursor has read
        self._is_caught_up = False  # the live cursor is at the end of the stream
        self._last_ahead: Message | None = None  # the last message that the live cursor has read before its commit
        self._read_commit = 0  # the last commit that the live cursor has read
        self._disconnected: dict[NodeReplay, int] = {}  # disconnected nodes, and the commit with their last messages
        self._stored_before = self._port.end()  # the last offset from before this replay began
        self._tick_at = 0
        self._lost = self._port.lost(name)  # the count of messages that the stream has dropped, as last seen
        self._dead_lettered = 0
        self._unrepeated = 0
        self._oldest_sent = context.utc()  # arrival time of the oldest history that was sent
        self._progress = Progress(self.replay, self._available, lambda: self._is_caught_up)
        for warning in self.checkpoints.load(rows):
            context.log.warning(warning)
        self.configure(options)

    def configure(self, options: Options) -> None:
        self.options = options
        self.replay.configure(options.live_first, options.window_ms, options.keep_timestamps)
        self.checkpoints.interval_ms = min(max(options.window_ms, 1000), INTERVAL_MS)
        self._rate_limit = RateLimit(options.max_rate, options.max_bytes_per_s, options.default_rate)
        nodes = self._selected()
        name = self.stream.name
        # The nodes that the stream did not subscribe to until now.
        missed = [node for node in nodes if not self._port.takes(name, f"spBv1.0/{node.group}/NBIRTH/{node.edge}")]
        self.stream.open(node_filters(options.nodes), options.max_bytes, options.max_age_s)
        self._seed(missed)
        self._unregister()
        if (recorder := self.context.recorder) is not None:
            recorder.replays[self.stream.client_id] = self._progress

    def delete(self) -> None:
        """Delete the state of a replay whose stream is gone."""
        self.checkpoints.delete()
        self._unregister()

    def _unregister(self) -> None:
        if (recorder := self.context.recorder) is not None:
            recorder.replays = {
                name: progress for name, progress in recorder.replays.items() if progress is not self._progress
            }

    def _available(self) -> bool:
        return self.destination is not None and self.destination.available

    def stop(self) -> None:
        """End all sessions and store the state."""
        if self.destination is not None:
            self.destination.close()
            self.destination = None
        self._is_caught_up = False
        super().stop()

    def _stopped(self) -> None:
        self.checkpoints.save_all()

    def wake(self, node: NodeReplay | None = None) -> None:
        """Schedule a replay step soon, to send this node's output."""
        if node is not None:
            self.replay.touched.add(node)
        self.stream.wake()

    def view(self) -> ReplayRow:
        """Return this replay's row of the status."""
        turn, nodes = self.context.turn, self.replay.nodes.values()
        row = self._port.row(self.stream.name, turn.now())
        behind = [node for node in nodes if node.progress.sent_offset < node.backlog_end]
        queued = row["queue_messages"] if row else 0
        view = cast(DestinationFields, {}) if self.destination is None else self.destination.view()
        sending = bool(behind) and self._available()
        return {
            **view,
            "session": self.stream.client_id,
            "state": view.get("state") or ("replaying" if behind else "live"),
            "error": self.error or view.get("error") or None,
            "history": "live_first" if self.options.live_first else "in_order",
            "nodes": len(nodes),
            "nodes_alive": sum(node.cache.alive for node in nodes),
            "nodes_live": sum(map(self._is_live, nodes)),
            "nodes_behind": len(behind),
            "backlog": min(sum(node.progress.backlog_length for node in behind), queued),
            "seconds_left": self._forecast.seconds_left() if sending else None,
            "rate": self._rate_limit.rate or None,
            "unlimited": not (self.options.default_rate or self.options.max_rate or self.options.max_bytes_per_s),
            "history_age_s": max(self.context.utc() - self._history_at, 0) // 1000
            if sending and self._history_at
            else 0,
            "stalled_s": self._stall.seconds(turn.now()),
            "queued": queued,
            "dropped": max(self._port.lost(self.stream.name), 0),
            "sent_live": self.replay.sent_live,
            "sent_history": self.replay.sent_history,
            "unrepeated": self._unrepeated,
            "refused": self._dead_lettered,
            "dead_letters": turn.router.port(DeadLetterPort).count(self.stream.client_id),
        }

    def _is_live(self, node: NodeReplay) -> bool:
        return node.live and self.destination is not None and self.destination.reaches(node)

    def may_have_missed(self, node: NodeId, cause: str, since: int = 0) -> None:
        """Record a gap of a node until now. By default, it begins with the oldest message that was sent."""
        if self.context.recorder is not None:
            self.context.recorder.may_have_missed(self.stream.client_id, str(node), cause, since or self._oldest_sent)

    def _selected(self) -> list[Node]:
        return [
            node for node in self.context.turn.router.port(BridgePort).nodes() if _selects(self.options.nodes, node)
        ]

    async def step(self) -> float:
        """Read once with each cursor."""
        try:
            await self._read_live()
            wait_s = await self._read_history() if self._is_caught_up else 0
        finally:
            if self.context.turn.now() >= self._tick_at:
                self._tick()
            self._serve()
        return wait_s

    async def _read_live(self) -> None:
        replay, commit = self.replay, self._port.committed()
        batch = await self.stream.read(replay.head)
        self._is_caught_up = batch is None or not batch.more
        if self._is_caught_up:
            self._read_commit = commit
        if batch is not None:
            self._take_live(batch)
        if self._is_caught_up and self._available():
            self._read_ahead()

    def _read_ahead(self) -> None:
        """Spare live values the wait for their commit."""
        head = self.replay.head
        if self.replay.history_start() is None and (ahead := self.stream.read_ahead(head)):
            self._last_ahead, last = ahead[-1]
            self._take_live(Batch([record for _, record in ahead], head, last.offset, more=False))

    def _take_live(self, batch: Batch) -> None:
        replay = self.replay
        now, utc = self.context.turn.now(), self.context.utc()
        available = self._available()
        if self._checked_lost != (lost := self._port.lost(self.stream.name)):
            self._checked_lost = lost
            self._missed_births = _births_after(self._selected(), replay.head)
        for record in batch.records:
            # after a quick restart, a birth can still be recent, but the host may have newer values already
            replay.expecting = available and record.offset > self._stored_before
            try:
                while self._missed_births and self._missed_births[0].offset <= record.offset:
                    # Insert the births that the stream lacks. One with this record's offset and topic is the record
                    # itself.
                    birth = self._missed_births.popleft()
                    if birth.offset != record.offset or birth.topic != record.topic:
                        replay.missed(birth, utc)
                node = replay.take(record, utc)
            except Exception as e:  # one message must not block all others
                self._dead_letter(record, self._defect(e))
                continue
            if node is not None:
                self.checkpoints.changed(node, batch.after, now)
                if node.notices.delayed_live_messages:
                    self._rate_limit.earn(node.notices.delayed_live_messages)
                    node.notices.delayed_live_messages = 0
        while self._missed_births and self._missed_births[0].offset <= batch.upto:  # dropped during the read
            replay.missed(self._missed_births.popleft(), utc)
        replay.head = batch.upto
        self._serve()

    async def _read_history(self) -> float:
        """Batch as much history as the destination accepts, since each write and confirmation has a cost per node."""
        idle_s = TICK_MS / 1000
        if self._lost != self._port.lost(self.stream.name):
            self._skip_dropped()
        self._step_bytes_left = 0 if self.destination is None else min(self.destination.room(), STEP_BYTES)
        for _ in range(STEP_READS):
            start = self.replay.history_start()
            if start is None:
                self._unsent_batch = None
                return idle_s
            if self._last_ahead is not None and not self._last_ahead.is_durable():
                return idle_s
            if self._step_bytes_left <= 0:
                return self.gather_s / 2
            if wait_ms := self._rate_limit.wait_ms(self.context.turn.now()):
                return min(wait_ms / 1000, idle_s)
            await self._send_history(start)
        return 0

    async def _send_history(self, start: int) -> None:
        """Send history from after the offset ``start``, as far as the rate and the destination allow."""
        batch = self._unsent_batch
        if batch is None or not batch.after <= start < batch.upto:
            batch = await self.stream.read(start) or Batch([], start, self.replay.head, more=False)
            records = [record for record in batch.records if record.offset <= self.replay.head]
            batch = Batch(records, start, min(batch.upto, self.replay.head), more=False)
            self._skip_dropped()
        self.replay.burst = self.options.relayed and self._rate_limit.is_burst(self.context.turn.now())
        used = self.replay.recall(batch.records, batch.after, batch.upto, self.context.utc(), self._spend)
        self._unsent_batch = None
        if used:
            last = batch.records[used - 1]
            self._history_at = last.received
            self._oldest_sent = min(self._oldest_sent, batch.records[0].received)
            if used < len(batch.records):
                self._unsent_batch = Batch(batch.records[used:], last.offset, batch.upto, more=False)

    def _with_next_birth(self, record: Record) -> Record | None:
        topic = node_topic(record.topic)
        node = None if topic is None else self.context.turn.router.port(BridgePort).node(str(topic.id))
        if awaits_next_birth(node, record, self.context.utc()) and not is_named_without_next_birth(node, record):
            return None
        return with_next_birth(node, record)

    def _stored_births(self, topic: Topic, offset: int) -> list[Record]:
        node = self.context.turn.router.port(BridgePort).node(str(topic.id))
        found = [] if node is None else node.births_until(topic.device or "", offset)
        return [
            Record(birth.offset, source.topic, birth.payload, birth.ingested_utc)
            for source, birth in found
            if source.device
        ]

    def _spend(self, size: int) -> bool:
        self._step_bytes_left -= size + MESSAGE_BYTES
        return self._rate_limit.spend(size, self.context.turn.now()) and self._step_bytes_left > 0

    def _serve(self) -> None:
        """Send the output of the nodes that were touched, and act on their notices."""
        replay = self.replay
        touched, replay.touched = replay.touched, set()
        for node in touched:
            try:
                node.is_returning = not node.cache.alive and self._is_returning(node)
                if self.destination is not None:
                    self.destination.serve(node, self._is_caught_up and not self._check_disconnected(node))
            except Exception as e:  # one node must not block all others
                self._node_failed(node, e)
            if node.notices.unrepeated:
                self._report_unrepeated(node)
            while node.notices.warnings:
                self.context.log.noise(
                    "alias doubt", f"{self.stream.client_id}: {node.notices.warnings.pop(0)}", "warning"
                )
            if node.notices.refused:
                replay.refused += node.notices.refused
                node.notices.refused = []
            if node.notices.host_missed:
                node.notices.host_missed = False
                if self._rate_limit.host_missed(self.context.turn.now()):
                    self._on_rate_lowered()
            if node.notices.needs_birth:
                node.notices.needs_birth = False
                self.context.request_rebirth(str(node.id))
            if node.notices.undefined_metrics:
                self.context.request_definitions(str(node.id), node.notices.undefined_metrics)
                node.notices.undefined_metrics = {}
        for record, why in replay.refused:
            self._dead_letter(record, why)
        for record, error in replay.failed:
            self._dead_letter(record, self._defect(error))
        for id in replay.unknown:
            self.context.request_rebirth(str(id))
        for id in replay.forgotten:
            self.checkpoints.forget(id)
        replay.refused, replay.failed, replay.forgotten, replay.unknown = [], [], [], set()

    def _on_rate_lowered(self) -> None:
        text = f"the host has missed messages; history is repeated at {self._rate_limit.rate} messages/s"
        self.context.log.warning(f"{self.stream.client_id}: {text}")
        for node in self.replay.nodes.values():
            node.control.allow_rewinds()

    def _report_unrepeated(self, node: NodeReplay) -> None:
        text = (
            f"{self.stream.client_id}: the host keeps requesting rebirths of node {node.id}; "
            f"it may have missed up to {node.notices.unrepeated} messages, which are not repeated"
        )
        self.context.log.noise(f"unrepeated {self.stream.name}", text, "warning")
        self.may_have_missed(node.id, UNREPEATED)
        self._unrepeated += node.notices.unrepeated
        node.notices.unrepeated = 0

    def _node_failed(self, node: NodeReplay, error: Exception) -> None:
        why = self._defect(error, f"node {node.id}")
        if self.destination is not None:
            self.destination.abort(node, why)

    def _dead_letter(self, record: Record, why: str) -> None:
        self._dead_lettered += 1
        self.stream.dead_letter(record, why, self.options.keep_dead_letters)

    def _tick(self) -> None:
        now, utc = self.context.turn.now(), self.context.utc()
        self._tick_at = now + TICK_MS
        self._skip_dropped()
        if not self.context.turn.router.port(HostPort).store_fails():
            self._stored_at = now
        store_is_down = now - self._stored_at > STORE_FAILURE_MS
        for node in self.replay.nodes.values():
            try:
                node.tick(utc)
                # A disconnected node counts as dead once its last messages were read, and no NDEATH was among them.
                if store_is_down or (self._check_disconnected(node) and self._disconnected[node] <= self._read_commit):
                    self._source_lost(node, now, utc, not store_is_down)
                # The last checkpoint keeps delivered messages in the stream; a new one frees them.
                if (
                    node.progress.pinned_offset is not None
                    and node.progress.pinned_offset < node.progress.delivered_offset
                ):
                    self.checkpoints.changed(node, self.replay.head, now)
            except Exception as e:  # one node must not block all others
                self._node_failed(node, e)
        if self.destination is not None:
            self.destination.tick()
        self.replay.touched.update(self.replay.nodes.values())
        self._count_backlog(now)
        self._stall.note(self._backlog_position(), now)
        self.checkpoints.tick(now)
        self.stream.release(min(self.replay.floor(), self.checkpoints.head))

    def _backlog_position(self) -> tuple[int, int] | None:
        """Return how far the backlog has come, if there is one that the host could receive."""
        nodes = [node for node in self.replay.nodes.values() if node.progress.awaiting_birth is None]
        behind = [node.progress.sent_offset for node in nodes if node.progress.sent_offset < node.backlog_end]
        return (min(behind), self.replay.sent_history) if behind and self._available() else None

    def _source_lost(self, node: NodeReplay, now: int, utc: int, has_disconnected: bool) -> None:
        """Treat a node as dead without an NDEATH. ``has_disconnected`` is False if the cause is the failing store."""
        local = self.context.turn.router.port(BridgePort).node(str(node.id))
        # A node that was not heard in this run has left before the restart, at an unknown time.
        left = has_disconnected and local is not None and local.connection is None and local.last_heard_utc > 0
        node.source_lost(utc, left)
        if left:
            self.checkpoints.changed(node, self.replay.head, now)

    def _count_backlog(self, now: int) -> None:
        """Attribute messages dropped from the queue to the nodes proportionally, since only their total is known."""
        nodes = self.replay.nodes.values()
        stored = sum(node.progress.stored_count for node in nodes)
        excess = stored - self._port.queued(self.stream.name)
        for node in nodes if excess > 0 else ():
            if own := node.progress.stored_count:
                share = excess * own // stored
                node.progress.counts.drop(share)
                excess, stored = excess - share, stored - own
        self._forecast.note(sum(node.progress.backlog_length for node in nodes) if self._available() else 0, now)

    def _check_disconnected(self, node: NodeReplay) -> bool:
        """Return whether a node that the cache shows as online has disconnected or is no longer selected. Its NDEATH
        may be unread.
        """
        local = self.context.turn.router.port(BridgePort).node(str(node.id)) if node.cache.alive else None
        if local is None or (local.connection is not None and _selects(self.options.nodes, local)):
            self._disconnected.pop(node, None)
            return False
        if node not in self._disconnected:
            self._disconnected[node] = self._port.last_commit()
        return True

    def _is_returning(self, node: NodeReplay) -> bool:
        """Tell whether a dead node is connected again, and its NBIRTH has yet to arrive or to be read."""
        local = self.context.turn.router.port(BridgePort).node(str(node.id))
        if local is None or not local.is_online() or not _selects(self.options.nodes, local):
            return False
        if self.context.turn.now() - self._stored_at > STORE_FAILURE_MS:
            return False
        source = local.birth_sources.get("")
        has_unread_birth = source is not None and source.birth_after(self.replay.head) is not None
        return has_unread_birth or local.sends_without_birth()

    def _skip_dropped(self) -> None:
        """Advance to the start of the stream, which the quota, a limit or an operator may have moved."""
        start, lost = self.stream.start, self._port.lost(self.stream.name)
        unread = lost != self._lost and start > self.replay.head
        if lost != self._lost:
            self._unsent_batch = None  # what is counted as lost must not be sent
        self._lost = lost
        for node in self.replay.nodes.values():
            if node.progress.delivered_offset < min(start, node.progress.last_offset):
                node.dropped(start, partial(_birth_at, self.context.turn.router.port(BridgePort).node(str(node.id))))
            node.notices.needs_birth |= unread and node.cache.alive

    def _seed(self, nodes: list[Node]) -> None:
        """Load the stored births of nodes whose messages the stream has not captured so far."""
        for node in nodes:
            stored = [source for source in node.sources if source.kind in (NBIRTH, DBIRTH) and source.births]
            since = max((source.births[-1].offset for source in stored if source.kind == NBIRTH), default=0)
            for source in sorted(stored, key=lambda source: source.kind):
                birth = source.births[-1]
                if birth.offset >= since:
                    self.replay.seed(source.topic, birth.payload, birth.ingested_utc, birth.offset)
        if nodes:
            self.checkpoints.save_all()


def _selects(names: tuple[str, ...], node: Node) -> bool:
    return not names or node.group in names or node.key in names


def _births_after(nodes: list[Node], offset: int) -> deque[Record]:
    """Return the stored births after an offset. Without them, aliases would be resolved with an older birth."""
    found = [
        (birth.offset, source.kind, Record(birth.offset, source.topic, birth.payload, birth.ingested_utc))
        for node in nodes
        for source in node.birth_sources.values()
        for birth in source.births
        if birth.offset > offset
    ]
    return deque(record for _, _, record in sorted(found))


def _birth_at(node: Node | None, device: str | None, offset: int) -> Record | None:
    """Return the stored birth of a source that was current at an offset."""
    source = None if node is None else node.birth_sources.get(device or "")
    birth = None if source is None else source.birth_at(offset)
    if source is None or birth is None or not birth.payload:
        return None
    return Record(birth.offset, source.topic, birth.payload, birth.ingested_utc)
