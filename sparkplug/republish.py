"""A state machine that republishes the data of many edge nodes as a single edge node.

Source nodes and devices become its devices. Births go first, live data at once, and the backlog at a limited rate as
historical values with their original timestamps. ``settled()`` returns a message's key once all its output is
confirmed. Times are UTC in ms.

Each source node has a ``Node`` with its recent births (``epochs``) and its series of seq numbers (``sequences``), which
together tell which birth defines the aliases of a late message. Each source has a ``Target``, its republished device.
``_out`` queues and sends for the targets, and ``_early`` holds data that waits for a birth.
"""

from collections import deque
from collections.abc import Hashable, Iterable
from dataclasses import replace
from typing import Final, final

from sparkplug._cache.interpreter import BIRTHS
from sparkplug._cache.last_values import Budget
from sparkplug._cache.late_messages import AMBIGUOUS, FOREIGN
from sparkplug._codec import compression
from sparkplug._codec.compression import uncompressed
from sparkplug._metrics.birth import keep_metrics
from sparkplug._metrics.metric_table import BD_SEQ, REBIRTH, Source, bd_seq_of, is_definition
from sparkplug._republish.destination import Destination, encodable
from sparkplug._republish.device_names import own_device, to_own, to_source
from sparkplug._republish.device_values import DeviceValues
from sparkplug._republish.early_data import Early, EarlyData
from sparkplug._republish.sequences import Sequence
from sparkplug._republish.sources import (
    Kind,
    Node,
    Output,
    QueuedPart,
    StoredBirth,
    StoredData,
    Target,
    ToSource,
    shape,
)
from sparkplug.actions import Action, Command, Connect, Publish
from sparkplug.commands import encode_command
from sparkplug.datatypes import DataType
from sparkplug.model import Metric, PayloadError
from sparkplug.node import EdgeNode, Phase
from sparkplug.payload import decode
from sparkplug.scan import Scan
from sparkplug.sequence import due
from sparkplug.topic import CERTIFICATES, COMMANDS, MessageType, NodeId, Topic, TopicError, build, node_topic, parse

__all__ = ["Republisher"]

_ASK_MS: Final = 30_000  # the shortest interval between two rebirth requests to one node
_UNBORN_MAX: Final = 1000
_DEFINE_MS: Final = 5000  # between two NBIRTHs for new template definitions, since each repeats all DBIRTHs
_AHEAD_MS: Final = 60_000  # a value dated so far ahead had a wrong clock, and does not outrank later ones
_EARNED_MAX: Final = 1000
_BORN_AGAIN_MS: Final = 10_000  # within that time after NBIRTH a device is born again or counts as dead


@final
class Republisher:
    """Republishes source messages through one EdgeNode, which receives the arguments not listed here.

    ``rate``: backlog messages per second; 0 = unlimited. ``live_ms``: older messages count as backlog. ``settle_ms``:
    after this long without backlog, the latest values that were sent only as historical are published as live.
    ``commands``: forward commands to the sources. ``replay_window_ms``: data sent this long before the primary host
    was lost, or asked for a rebirth, is sent again. ``pause_ms``: a session's backlog waits this long after its first
    births, in which a host can load them or ask for others.
    """

    def __init__(
        self,
        id: NodeId,
        *,
        bd_seq: int = -1,
        primary_host: str | None = None,
        legacy_state: bool = False,
        rate: float = 0,
        live_ms: int = 10_000,
        settle_ms: int = 1000,
        commands: bool = False,
        replay_window_ms: int = 0,
        servers: int = 1,
        pause_ms: int = 0,
    ) -> None:
        self.node = EdgeNode(
            id,
            bd_seq=bd_seq,
            primary_host=primary_host,
            legacy_state=legacy_state,
            servers=servers,
            fresh_aliases=True,
            values_of=self._values_of,
            datatypes=True,
        )
        self._budget = Budget()
        self._out = Destination(self.node, rate, replay_window_ms, pause_ms)
        self.births_changed = False  # set here, cleared by whoever has written the snapshot down
        self.rate_limited = rate > 0
        self._live_ms, self._settle_ms, self._commands = live_ms, settle_ms, commands
        self._nodes: dict[NodeId, Node] = {}
        self._unborn: deque[NodeId] = deque()  # the newest nodes, which are kept even without a birth
        self._definitions: dict[str, Metric] = {}
        self._defined_at: int | None = None  # the last NBIRTH for new definitions
        self._scan = Scan()
        self._early = EarlyData()
        self._backlog_at = 0  # when backlog was last queued
        self._behind = False  # the last message was backlog, so newer values may wait at the gateway

    @property
    def waiting(self) -> int:
        """The number of unsent entries, including births and deaths."""
        return sum(len(target.queue) for target in self._out.targets.values())

    @property
    def unconfirmed(self) -> int:
        """The number of entries sent but not confirmed."""
        return self._out.unconfirmed

    @property
    def sent(self) -> int:
        """The current send position, to pass to ``confirmed``."""
        return self._out.sent

    @property
    def refused(self) -> int:
        """The number of messages and values that could not be forwarded."""
        return self._out.refused

    # The sources

    def take(
        self,
        key: Hashable,
        topic: str,
        data: bytes,
        now: int,
        *,
        late: bool = False,
        received: int | None = None,
        repeated: bool = False,
        qos: int = 0,
        foreign: bool = False,
    ) -> list[Output]:
        """Accept a source message. ``key`` identifies it permanently; duplicates are ignored.

        ``late``: not part of the live stream. ``received``: its arrival time at the gateway. ``repeated``: a late birth
        that the gateway sends again because it defines the messages that follow. ``qos``: the QoS at which the source
        published the message. ``foreign``: the last birth is from another client with the same node id.
        """
        self._early.heard(received, now)
        new = self._out.begin(key)
        actions: list[Output] = []
        try:
            is_certificate = topic.startswith(CERTIFICATES)
            found = parse(topic.removeprefix(CERTIFICATES))
            if isinstance(found, Topic):
                if new and foreign and found.type in (MessageType.NDATA, MessageType.DDATA):
                    actions = self._take_foreign(key, found, data, now, received, qos)
                elif new:
                    actions = self._take(key, found, data, now, late, received, is_certificate, repeated, qos)
                if found.type in BIRTHS and (repeated or not (late or is_certificate)) and found.id in self._nodes:
                    self._follow(found, uncompressed(data), now, new)
        except (TopicError, PayloadError) as error:
            actions = [self._out.refuse(topic, str(error), data)] if new else []
        if new:
            self._out.done(key)
        return actions

    def settled(self) -> list[Hashable]:
        """Return the keys of the messages that became safe to acknowledge since the last call."""
        keys, stored = self._out.settled(), self._early.stored
        self.births_changed |= any(key in stored for key in keys)
        return [key for key in keys if not stored.pop(key, None)]

    def awaits_birth(self, key: Hashable) -> bool:
        """Tell whether a message waits for a later one, so that its acknowledgement must not delay those of others."""
        return key in self._early

    def ask_all(self, now: int) -> list[Output]:
        """Request rebirths from all online nodes that support them, because restored births may be outdated."""
        return [action for node in self._nodes.values() if node.alive for action in self._ask(node, now)]

    def ask_certified(self, topic: str, now: int) -> list[Output]:
        """Request a rebirth from the node of a retained birth certificate that ``take`` has accepted. A certificate
        outlives its session, so only the node's response shows that it is online.
        """
        found = node_topic(topic.removeprefix(CERTIFICATES))
        node = self._nodes.get(found.id) if found is not None and found.type is MessageType.NBIRTH else None
        birth = node and node.epochs.then(None, None)
        return self._ask(node, now) if node and not node.alive and birth else []

    def arrived(self) -> None:
        """Record that a new message has reached the gateway, which lets one more backlog message pass
        the rate limit.
        """
        if self._behind and self.node.phase is Phase.BORN:
            self._out.earned = min(self._out.earned + 1, _EARNED_MAX)

    def gateway_lost(self, now: int) -> list[Output]:
        """Report all sources as dead. Each comes back online with its next birth or live value."""
        self._early.gateway_lost()
        for target in self._out.targets.values():
            if target.alive:
                self._die(target, None)
                target.unheard = True
        return self._out.advance(now)

    # The destination

    def connect(self, now: int) -> Connect:
        return self.node.connect(now)

    def connected(self, now: int) -> list[Output]:
        self._flag_outdated()
        return [*self.node.connected(now), *self._out.advance(now)]

    def disconnected(self, now: int) -> None:
        """Requeue unconfirmed data as historical. The next births replace unconfirmed births and deaths."""
        self.node.disconnected(now)
        self._out.lost()
        self._early.busy()

    def confirmed(self, mark: int) -> None:
        """Record that the destination has received everything up to ``mark``, which is an earlier value of ``sent``."""
        if self.unconfirmed:
            self._early.busy()
        self._out.confirmed(mark)

    def message(self, topic: str, payload: bytes, now: int, *, retained: bool = False) -> list[Output]:
        """Handle a command or the primary host's STATE from the destination."""
        if self.node.phase is Phase.WAITING:
            self._flag_outdated()
        actions = [
            self._command(action, topic, now) if isinstance(action, Command) else action
            for action in self.node.message(topic, payload, now, retained=retained)
        ]
        if any(isinstance(action, Publish) and action.topic.split("/")[2] == MessageType.NBIRTH for action in actions):
            self._out.repeat()
        return [*actions, *self._out.advance(now)]

    def tick(self, now: int) -> list[Output]:
        """Drain the backlog, time out devices without a new birth, and restate current values after the backlog."""
        actions: list[Output] = [*self.node.tick(now), *self._publish_definitions(now)]
        if self.waiting or self.unconfirmed:
            self._early.busy()
        actions += self._take_early(self._early.expired(now), now)
        for target in self._out.targets.values():
            if target.doubt_since is not None and due(target.doubt_since, _BORN_AGAIN_MS, now):
                self._die(target, None)
                self.births_changed = True
        actions += self._out.advance(now)
        if self.node.phase is Phase.BORN and due(self._backlog_at, self._settle_ms, now):
            for target in self._out.targets.values():
                if target.restate and not target.queue:
                    actions += self._restate(target, now)
        return actions

    def leave(self, now: int) -> list[Output]:
        return [*self.node.leave(now)]

    # What outlives a restart

    def snapshot(self) -> list[StoredBirth]:
        """Return the stored births, with each source's current birth last."""
        stored = []
        for node in self._nodes.values():
            for birth in node.epochs:
                target = self._target(node, birth.source.device)
                current = birth is node.epochs.current(birth.source.device)
                alive = target is not None and (target.alive or target.unheard)
                stored.append(StoredBirth(birth.topic, birth.data, current, alive))
        return stored

    def early_data(self) -> list[StoredData]:
        """Return the data to persist with the snapshot: it is settled, but has had to wait for a birth."""
        return list(self._early.stored.values())

    def restore(self, births: Iterable[StoredBirth], now: int, early: Iterable[StoredData] = ()) -> None:
        """Load a snapshot and its ``early_data``; call this first. Raises TopicError or PayloadError."""
        for birth in births:
            topic = _source_topic(birth.topic)
            self._birth(None, topic, birth.data, now, None, birth.current)
            target = self._target(self._nodes[topic.id], topic.device)
            if birth.current and target is not None and not birth.alive:
                self._die(target, None)
                self._nodes[topic.id].alive &= topic.device is not None
        for target in self._out.targets.values():
            target.doubt_since = None
        for message in early:
            topic = _source_topic(message.topic)
            self._early.restore(message, topic, self._node(topic.id).sequences.restored(), now)
            self._out.begin(message)
        self._publish_definitions(now)
        self._out.advance(now)
        self.births_changed = False

    # Inside: what comes in

    def _take(
        self,
        key: Hashable,
        topic: Topic,
        data: bytes,
        now: int,
        late: bool,
        received: int | None,
        is_certificate: bool,
        repeated: bool,
        qos: int,
    ) -> list[Output]:
        if topic.id == self.node.id:
            return []  # source and destination are one broker
        if topic.type not in COMMANDS:
            data = uncompressed(data)
        if not is_certificate and topic.type in (MessageType.NDATA, MessageType.DDATA):
            self._behind = received is not None and now - received > self._live_ms
            self._out.earned *= self._behind
        node = self._nodes.get(topic.id)
        if topic.type is MessageType.NDEATH or topic.type in COMMANDS or is_certificate or repeated:
            sequence, in_order = Sequence(), False
        else:
            sequence, in_order = self._sequence(topic, data, late, qos)
        match topic.type:
            case MessageType.NBIRTH | MessageType.DBIRTH:
                if is_certificate and node is not None and node.epochs.current(topic.device) is not None:
                    return []
                actions = self._birth(key, topic, data, now, received, not (late or is_certificate))
                births = self._nodes[topic.id].epochs
                sequence.sources[topic.device] = next(
                    birth.source for birth in births if birth.data == data and birth.source.device == topic.device
                )
                if not (late or is_certificate):
                    actions += self._take_early(self._early.born(topic), now)
                elif not (is_certificate or repeated):
                    actions += self._late_birth(key, topic, sequence.sources[topic.device], now, received)
            case MessageType.NDATA | MessageType.DDATA:
                waits = sequence.unseen or (not in_order and self._expects_first_birth(topic))
                if waits and self._early.hold(Early(key, topic, data, received, sequence, now)):
                    self._out.postpone(key)
                    for before, stored in self._early.store():
                        self._out.begin(stored)
                        self._out.done(before)
                        self.births_changed = True
                    return []
                actions = self._data(key, topic, data, now, late, received, sequence, in_order)
            case MessageType.NDEATH | MessageType.DDEATH:
                actions = [] if late else self._death(key, topic, data)
            case _:
                return []
        return [*actions, *self._out.advance(now)]

    def _take_foreign(
        self, key: Hashable, topic: Topic, data: bytes, now: int, received: int | None, qos: int
    ) -> list[Output]:
        """Take the metrics that carry their names, and refuse the others: no known birth defines their aliases."""
        payload = compression.read(data)
        has_name = [bool(metric.name) for metric in payload.metrics]
        actions: list[Output] = [] if all(has_name) else [self._out.refuse(str(topic), FOREIGN, data)]
        if any(has_name):
            keep_metrics(payload, has_name)
            for metric in payload.metrics:
                metric.ClearField("alias")
            actions += self._take(key, topic, payload.SerializeToString(), now, True, received, False, False, qos)
        return actions

    def _expects_first_birth(self, topic: Topic) -> bool:
        """Tell whether a source has no birth yet, and its node has not been asked for one in vain."""
        node = self._node(topic.id)
        return node.asked_at is None and not node.epochs.sources(topic.device)

    def _take_early(self, messages: list[Early], now: int) -> list[Output]:
        actions: list[Output] = []
        for key, topic, data, received, sequence, _ in messages:
            self._scan.read(data, False)
            try:
                actions += self._data(key, topic, data, now, True, received, sequence, False)
            except PayloadError as error:
                actions.append(self._out.refuse(str(topic), str(error), data))
            self._out.done(key)
        return actions

    def _sequence(self, topic: Topic, data: bytes, late: bool, qos: int) -> tuple[Sequence, bool]:
        """Return a message's sequence, and whether it is the next one of the live stream."""
        node, scan = self._node(topic.id), self._scan
        sequences = node.sequences
        if not scan.read(data, False):
            return Sequence(), not late
        if topic.type is MessageType.NBIRTH:
            sequence = sequences.born(late, scan.timestamp)
        elif not late or (scan.historical and sequences.is_next(scan.seq)):  # the gateway calls all history late
            sequence, late = sequences.live, False
            sequence.proven |= topic.type not in BIRTHS
        else:
            queued, birth = qos > 0 and not scan.historical, node.epochs.current(None)
            return sequences.late(scan.seq, scan.timestamp, queued, node.alive, birth.at if birth else 0), False
        sequence.advance(scan.seq, scan.timestamp)
        return sequence, not late

    def _node(self, id: NodeId) -> Node:
        if id not in self._nodes:
            if len(self._unborn) >= _UNBORN_MAX:
                oldest = self._unborn.popleft()
                if not any(self._nodes[oldest].epochs):
                    del self._nodes[oldest]
            self._nodes[id] = Node(id)
            self._unborn.append(id)
        return self._nodes[id]

    def _follow(self, topic: Topic, data: bytes, now: int, new: bool) -> None:
        """Use this birth for the data that follows. After a reconnect, the stream can rewind to a point before later
        births.
        """
        epochs = self._nodes[topic.id].epochs
        if not new and all(birth.data != data for birth in epochs):
            self._birth(None, topic, data, now, None, False)
        epochs.follow(topic.device, data)

    def _birth(
        self, key: Hashable | None, topic: Topic, data: bytes, now: int, received: int | None, current: bool
    ) -> list[Output]:
        """Handle a birth. One that is not ``current`` only supplies metric names for late data."""
        payload = decode(data)
        at = payload.timestamp or received or now
        node = self._node(topic.id)
        before = node.epochs.current(topic.device)
        target = self._target(node, topic.device)
        if before is not None and before.data == data and target is not None and target.alive:
            target.doubt_since = None
            return []
        for metric in payload.metrics:
            metric.timestamp = metric.timestamp or at
        source = node.epochs.add(topic.device, at, str(topic), data, payload.metrics, current=current)
        self.births_changed = True
        if not current:
            return []
        actions: list[Output] = []
        if topic.device is None:
            node.alive, node.asked_at = True, None
            node.bd_seq = bd_seq_of(payload.metrics)
            for other in self._out.targets.values():
                if other.id == topic.id and other.device is not None and other.alive:
                    other.doubt_since = now
            actions += self._define(topic.id, payload.metrics, now)
        metrics, refused = self._own(topic, source)
        actions += refused
        if target is None:
            target = self._new_target(topic)
        target.doubt_since, target.unheard = None, False
        if target.alive and shape((latest := target.latest.metrics()).values()) == shape(metrics.values()):
            new = [metric for name, metric in metrics.items() if _differs(metric, latest[name])]
            if all((metric.timestamp or 0) >= (latest[metric.name or ""].timestamp or 0) for metric in new):
                return actions + (self._values(key, target, new, now, False, received) if new else [])
        target.latest, target.alive, target.restate = DeviceValues(metrics.values(), self._budget), True, set()
        entry = QueuedPart(Kind.BIRTH, target, key, [])
        if self._out.needs_rebirth(entry):
            entry.key = None  # the snapshot has it, and the births that it waits for may need its acknowledgement
        self._out.queue(entry)
        if key is not None and metrics:
            self._out.queue(QueuedPart(Kind.DATA, target, entry.key, list(metrics.values()), target.latest))
        return actions

    def _late_birth(self, key: Hashable, topic: Topic, source: Source, now: int, received: int | None) -> list[Output]:
        """Send the values of a late birth as history."""
        metrics, actions = self._own(topic, source)
        if not metrics:
            return actions
        target = self._target(self._nodes[topic.id], topic.device)
        if target is None:
            target, actions = self._first_heard(topic, source, False, now)
        return actions + self._values(key, target, list(metrics.values()), now, True, received)

    def _first_heard(self, topic: Topic, source: Source, alive: bool, now: int) -> tuple[Target, list[Output]]:
        """Add the device for a source whose birth has not arrived as a live message."""
        target = self._new_target(topic)
        born, actions = self._own(topic, source)
        nbirth = self._nodes[topic.id].epochs.then(None, None)
        if nbirth is not None:  # it may be known only from its certificate
            actions += self._define(topic.id, nbirth.metrics.values(), now)
        target.latest, target.alive = DeviceValues(born.values(), self._budget), alive
        self._out.queue(QueuedPart(Kind.BIRTH, target, None, []))
        if alive:
            actions += self._out.advance(now)
        return target, actions

    def _own(self, topic: Topic, source: Source) -> tuple[dict[str, Metric], list[Output]]:
        """Convert a source birth's metrics, and report those that cannot be republished."""
        metrics: dict[str, Metric] = {}
        refused: list[Output] = []
        for name, metric in source.metrics.items():
            if is_definition(metric) or (topic.device is None and name in (BD_SEQ, REBIRTH)):
                continue
            own = encodable(replace(to_own(metric, topic.id), alias=None, is_historical=False))
            if own is None:
                refused.append(self._out.refuse(str(topic), f"metric {name!r} cannot be republished unchanged"))
            else:
                metrics[name] = own
        return metrics, refused

    def _define(self, id: NodeId, metrics: Iterable[Metric], now: int) -> list[Output]:
        """Add template definitions to the republisher's own NBIRTH."""
        found = [replace(to_own(metric, id), timestamp=None) for metric in metrics if is_definition(metric)]
        new = {metric.name: metric for metric in found if metric.name and encodable(metric) is not None}
        if all(self._definitions.get(name) == metric for name, metric in new.items()):
            return []
        self._definitions |= new
        self._out.blocked.add(id)
        return self._publish_definitions(now)

    def _publish_definitions(self, now: int) -> list[Output]:
        born = self.node.phase is Phase.BORN
        if not self._out.blocked or (
            born and self._defined_at is not None and not due(self._defined_at, _DEFINE_MS, now)
        ):
            return []
        self._out.blocked.clear()
        self._defined_at = now if born else None
        return [*self.node.redefine(None, self._definitions.values(), now)]

    def _restate(self, target: Target, now: int) -> list[Action]:
        """Publish the current values that went out only as history. A second DBIRTH would count as a second device with
        this id [tck-id-topic-structure-namespace-unique-device-id].
        """
        names, target.restate = target.restate, set()
        if not self._out.online(target):
            return []
        target.latest.outdated.clear()
        metrics = [metric for metric in target.latest.metrics().values() if metric.name in names]
        return self.node.report(target.name, metrics, now) if metrics else []

    def _flag_outdated(self) -> None:
        """Mark the values of the next births as historical if they might be outdated; live data corrects them."""
        for target in self._out.targets.values() if self._behind else ():
            if target.announced is not None:
                target.announced.outdated.update(target.announced.datatypes)
                target.restate.update(target.announced.datatypes)

    def _data(
        self,
        key: Hashable,
        topic: Topic,
        data: bytes,
        now: int,
        late: bool,
        received: int | None,
        sequence: Sequence,
        in_order: bool,
    ) -> list[Output]:
        """Handle a data message. With ``in_order``, it belongs to the last birth in the stream. Otherwise all births
        that could define it must agree.
        """
        node = self._node(topic.id)
        rivals: list[Source] = []  # other births that might define it; an alias on which one disagrees is refused
        earlier = node.epochs.earlier(topic.device)
        mixed = in_order and late and earlier is None  # it is late only because its first value is historical
        if in_order:
            source = earlier or node.epochs.then(topic.device, None)
            late |= earlier is not None and node.epochs.current(topic.device) is not None
            if source is not None:
                sequence.sources[topic.device] = source
        else:
            dated = node.epochs.then(topic.device, decode(data).timestamp)
            source = sequence.sources.get(topic.device)
            if source is None or dated is None:
                source, rivals = source or dated or node.epochs.first(topic.device), node.epochs.sources(topic.device)
            else:  # one matching seq proves nothing, and a node's own history may use its current aliases
                current = node.epochs.then(topic.device, None) if self._scan.historical else None
                rivals = [birth for birth in (dated, current) if birth is not None]
        if source is None:
            return [self._out.refuse(str(topic), "no known birth defines its metrics", data), *self._ask(node, now)]
        payload = decode(node.epochs.completed(source, data, rivals), types=source.types)
        target = self._target(node, topic.device)
        actions: list[Output] = []
        node.alive = node.alive or not late
        if target is None:
            target, actions = self._first_heard(topic, source, not late, now)
        elif target.unheard and not late and not self._behind:
            target.alive, target.unheard = True, False
            self._out.queue(QueuedPart(Kind.BIRTH, target, None, []))
            actions += self._out.advance(now)
        values = []
        for metric in payload.metrics:
            known = source.find(metric)
            if known is None:
                label = metric.alias if metric.name is None else repr(metric.name)
                actions.append(self._out.refuse(str(topic), f"the birth had no metric {label}", data))
                actions += self._ask(node, now)
                continue
            others = any(_contradicts(rival, metric, known) for rival in rivals)
            if metric.name != known.name and (others or (sequence.unseen and not in_order)):
                actions.append(self._out.refuse(str(topic), AMBIGUOUS, data))
                continue
            if known.name in (BD_SEQ, REBIRTH) and topic.device is None:
                continue
            at = metric.timestamp or payload.timestamp or received or now
            named = replace(
                metric, name=known.name, alias=None, timestamp=at, datatype=metric.datatype or known.datatype
            )
            values.append(to_own(named, topic.id))
        if not values:
            return actions
        if mixed and target.alive:  # its seq may fit by chance, so the timestamps must agree
            values, late = [_dated(value, target.latest) for value in values], False
        return actions + self._values(key, target, values, now, late, received)

    def _values(
        self, key: Hashable | None, target: Target, metrics: list[Metric], now: int, late: bool, received: int | None
    ) -> list[Output]:
        """Publish live values at once and queue historical ones.

        Timestamps decide the order only if the source broker does not mark late messages.
        """
        aged = received is not None and now - received > self._live_ms
        direct = not (late or aged) and self._out.online(target) and not target.barriers
        live, latest = [], target.latest
        for metric in metrics:
            name, at = metric.name or "", metric.timestamp or now
            new = metric.datatype == latest.datatypes.get(name) and not late and not metric.is_historical
            if new and (received is not None or not at < latest.times[name] <= now + _AHEAD_MS):
                latest.times[name] = at
                live.append(metric)
            else:
                metric.is_historical = True
        latest.update(live)
        actions: list[Output] = []
        if direct and live:
            if target.restate and not target.queue:  # a template's update may be partial
                target.restate.difference_update(other.name for other in live if other.datatype != DataType.Template)
            actions = self._out.say(self._out.counted(QueuedPart(Kind.DATA, target, key, live)), now)
            metrics, live = [other for other in metrics if other.is_historical], []
            if not metrics:
                return actions
        self._out.queue(QueuedPart(Kind.DATA, target, key, metrics))
        if self.node.phase is Phase.BORN:
            target.restate.update(metric.name or "" for metric in live)
        if not actions:
            self._backlog_at = now
        return actions

    def _values_of(self, device: str) -> dict[str, Metric]:
        target = self._out.targets.get(device)
        return {} if target is None or target.announced is None else target.announced.metrics()

    def _death(self, key: Hashable, topic: Topic, data: bytes) -> list[Output]:
        node = self._nodes.get(topic.id)
        if node is None:
            return []
        if topic.device is None:
            bd_seq = bd_seq_of(decode(data).metrics)
            if None not in (bd_seq, node.bd_seq) and bd_seq != node.bd_seq:
                return [
                    self._out.refuse(str(topic), f"bdSeq {bd_seq} does not match the current birth's {node.bd_seq}")
                ]
            node.alive = False
        for target in self._out.targets.values():
            if target.id == topic.id and topic.device in (None, target.device):
                target.unheard = False
                if target.alive:
                    self._die(target, key)
        self.births_changed = True
        return []

    def _die(self, target: Target, key: Hashable | None) -> None:
        target.alive, target.restate, target.doubt_since = False, set(), None
        self._out.queue(QueuedPart(Kind.DEATH, target, key, []))

    def _command(self, command: Command, topic: str, now: int) -> Output:
        """Forward a command, using the source's metric name and alias."""
        target = self._out.targets.get(command.device or "")
        birth = None if target is None else self._nodes[target.id].epochs.current(target.device)
        known = None if birth is None else birth.source.metrics.get(command.name)
        if target is None or known is None or not self._commands:
            return self._out.refuse(topic, "command forwarding is disabled" if not self._commands else "no such metric")
        value: object = command.value
        metric = replace(known, timestamp=now, properties=None, metadata=None, is_historical=False)
        metric.value, metric.is_null = value, value is None  # type: ignore[assignment]
        if metric.alias is not None:
            metric.name = None
        payload = encode_command([to_source(metric, target.id)], now, [known])
        type = MessageType.NCMD if target.device is None else MessageType.DCMD
        return ToSource(str(Topic(type, target.id, target.device)), payload)

    def _ask(self, node: Node, now: int) -> list[Output]:
        if node.asked_at is not None and not due(node.asked_at, _ASK_MS, now):
            return []
        node.asked_at = now  # also without a request, so that its data stops waiting for a birth
        birth = node.epochs.then(None, None)
        if birth is not None and REBIRTH not in birth.metrics:
            return []
        metric = Metric(REBIRTH, datatype=DataType.Boolean, value=True, timestamp=now)
        return [ToSource(str(Topic(MessageType.NCMD, node.id)), encode_command([metric], now))]

    def _target(self, node: Node, device: str | None) -> Target | None:
        return self._out.targets.get(own_device(node.id, device))

    def _new_target(self, topic: Topic) -> Target:
        build(MessageType.DBIRTH, self.node.id, own_device(topic.id, topic.device))  # raises when it is too long
        target = Target(own_device(topic.id, topic.device), topic.id, topic.device, DeviceValues((), self._budget))
        self._out.targets[target.name] = target
        return target


def _source_topic(name: str) -> Topic:
    topic = parse(name)
    if not isinstance(topic, Topic):
        raise TopicError(f"{name!r} is not the topic of a birth or of data")
    return topic


def _contradicts(birth: Source, metric: Metric, known: Metric) -> bool:
    """Return whether a birth conflicts with ``known``: the metric's alias has another name, or the known name has
    another alias.
    """
    return (birth.find(metric) or known).name != known.name or birth.metrics.get(
        known.name or "", known
    ).alias != known.alias


def _dated(metric: Metric, latest: DeviceValues) -> Metric:
    """Flag a value as historical if it is older than the latest one."""
    metric.is_historical |= (metric.timestamp or 0) < latest.times.get(metric.name or "", 0)
    return metric


def _differs(metric: Metric, latest: Metric) -> bool:
    """Return whether a birth's metric differs from the latest value, or has a later timestamp."""
    return (metric.timestamp or 0) > (latest.timestamp or 0) or metric.value != latest.value
