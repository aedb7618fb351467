"""The state machine of an edge node and its devices.

The caller connects as ``connect()`` specifies, passes in events, and performs the returned actions in order. Times are
UTC in ms. The caller must persist ``bd_seq`` after ``connect()`` and before opening the connection.
"""

from collections import deque
from collections.abc import Callable, Iterable, Mapping
from dataclasses import replace
from enum import Enum, auto
from typing import Final, final

from sparkplug import state
from sparkplug._metrics.metric_table import BD_SEQ, REBIRTH, Source, asks_rebirth, is_definition, name_fault, update
from sparkplug.actions import Action, Command, Connect, Disconnect, Publish, Refused, Subscribe
from sparkplug.datatypes import DataType
from sparkplug.model import Metric, Payload, PayloadError, Value
from sparkplug.payload import encode
from sparkplug.sequence import SEQ_COUNT, due
from sparkplug.topic import MessageType, NodeId, StateTopic, Topic, TopicError, build, build_state, parse

__all__ = ["EdgeNode"]

_BATCH: Final = 100  # metrics of the backlog in one message


class Phase(Enum):
    OFFLINE = auto()
    CONNECTING = auto()
    WAITING = auto()  # for its primary host
    BORN = auto()
    LEAVING = auto()


@final
class EdgeNode:
    """A Sparkplug edge node.

    ``bd_seq``: the last one used, or -1. ``primary_host``: births wait until this host is online. ``servers``: the
    number of servers to cycle through. ``aliases``: assign metric aliases. ``history_max``: values buffered per source
    while offline; on overflow the oldest are dropped and counted in ``dropped``. ``host_wait_ms``: how long to wait for
    the primary host before trying the next server. ``fresh_aliases``: a device that is born again without an NBIRTH
    gets new aliases, since Eclipse Tahu rejects those that it has seen. ``values_of``: returns a device's current
    metrics by name; with it, the caller keeps the last values of devices. ``datatypes``: data has datatypes too,
    without which Tahu drops the messages that closely follow a birth. ``legacy_state``: the primary host's STATE has
    the topic and payload from before Sparkplug 3.0.
    """

    def __init__(
        self,
        id: NodeId,
        metrics: Iterable[Metric] = (),
        *,
        bd_seq: int = -1,
        primary_host: str | None = None,
        legacy_state: bool = False,
        servers: int = 1,
        aliases: bool = True,
        history_max: int = 10_000,
        host_wait_ms: int = 30_000,
        fresh_aliases: bool = False,
        values_of: Callable[[str], Mapping[str, Metric]] | None = None,
        datatypes: bool = False,
    ) -> None:
        self.id = id
        self.bd_seq = bd_seq
        self.server = 0
        self.phase = Phase.OFFLINE
        self.dropped = 0
        self._topics = {type: build(type, id) for type in MessageType if type.value[0] == "N"}
        self._primary = None if primary_host is None else StateTopic(primary_host, legacy_state)
        self._state_topic = None if primary_host is None else build_state(primary_host, legacy=legacy_state)
        self._host: state.State | None = None
        self._servers = servers
        self._aliases = aliases
        self._last_alias = 0
        self._fresh_aliases = fresh_aliases
        self._values_of = values_of
        self._datatypes = datatypes
        self._born: set[str] = set()  # devices with a DBIRTH since the NBIRTH
        self._wait_ms = host_wait_ms
        self._since = 0  # the last connect or disconnect
        self._seq = 0
        self._history_max = history_max
        self._backlogs: dict[str | None, deque[Metric]] = {}
        self._node = Source(None)
        self._node.online = True
        self._devices: dict[str, Source] = {}
        self._define(self._node, metrics)

    @property
    def devices(self) -> dict[str, Source]:
        """The devices by id, with their current values."""
        for source in self._devices.values():
            self._refresh(source)
        return self._devices

    def is_online(self, device: str) -> bool:
        """Tell whether the device's birth is published and no death has followed."""
        return self.phase is Phase.BORN and device in self._devices and self._devices[device].online

    def was_born(self, device: str) -> bool:
        """Tell whether the device has had a birth since the current NBIRTH."""
        return self.phase is Phase.BORN and device in self._born

    # What the program does

    def add_device(self, device: str, metrics: Iterable[Metric], now: int) -> list[Action]:
        """Add a device. Raises TopicError for an invalid id, ValueError for invalid metrics or a duplicate."""
        build(MessageType.DBIRTH, self.id, device)
        if device in self._devices:
            raise ValueError(f"device {device!r} already exists")
        source = Source(device)
        self._define(source, metrics)
        self._devices[device] = source
        source.online = True
        return [self._birth(source, now)] if self.phase is Phase.BORN else []

    def device_lost(self, device: str, now: int) -> list[Action]:
        """Mark a device offline and buffer its writes [tck-id-operational-behavior-device-ddeath]."""
        source = self._devices[device]
        was, source.online = source.online, False
        if not was or self.phase is not Phase.BORN:
            return []
        return [self._publish(MessageType.DDEATH, device, [], now)]

    def device_back(self, device: str, now: int) -> list[Action]:
        source = self._devices[device]
        was, source.online = source.online, True
        return [self._birth(source, now)] if not was and self.phase is Phase.BORN else []

    def define(self, device: str | None, metric: Metric, now: int) -> list[Action]:
        """Add a metric, which requires a new birth [tck-id-topics-nbirth-metric-reqs]. Raises ValueError."""
        source = self._source(device)
        self._define(source, [metric])
        if self.phase is not Phase.BORN or not source.online:
            return []
        return self._births(now) if device is None else [self._birth(source, now)]

    def redefine(self, device: str | None, metrics: Iterable[Metric], now: int) -> list[Action]:
        """Replace the metrics, which requires a new birth; metrics with unchanged names keep their aliases. Buffered
        values that no longer fit a metric's name and datatype are counted in ``dropped``. Raises ValueError.
        """
        source, fresh = self._source(device), Source(device)
        self._define(fresh, metrics, {name: known.alias for name, known in source.metrics.items()})
        source.replace(fresh.metrics.values())
        if self.phase is not Phase.BORN or not source.online:
            return []
        return self._births(now) if device is None else [self._birth(source, now)]

    def learn(self, device: str | None, metrics: Iterable[Metric], now: int) -> None:
        """Record values for the next birth, unless newer ones exist. Publishes nothing."""
        if device is not None and self._values_of is not None:
            return
        source = self._source(device)
        for metric in metrics:
            known = source.metrics[metric.name or ""]
            if (metric.timestamp or now) >= (known.timestamp or 0):
                update(known, metric, now)

    def report(self, device: str | None, metrics: Iterable[Metric], now: int) -> list[Action]:
        """Publish the values as given in one message, changed or not. Live values are recorded for the next birth.

        Returns [] before the source's birth. Raises KeyError for an unknown device or metric, PayloadError for a value
        that does not fit its datatype.
        """
        source = self._source(device)
        if self.phase is not Phase.BORN or not source.online:
            return []
        outgoing = []
        for metric in metrics:
            known = source.metrics[metric.name or ""]
            outgoing.append(
                replace(metric, alias=known.alias, datatype=known.datatype, timestamp=metric.timestamp or now)
            )
        encode(Payload(metrics=outgoing))  # raises before a seq is given
        self.learn(device, [metric for metric in outgoing if not metric.is_historical], now)
        return [self._data(source, outgoing, now)]

    def write(
        self, device: str | None, values: Mapping[str, Value], now: int, *, at: int | None = None
    ) -> list[Action]:
        """Set metric values as of ``at`` (default: now), and report those that changed.

        Values that cannot be sent now are sent later as historical. One older than the latest is historical too, and
        is always reported.
        Raises KeyError for an unknown device or metric, PayloadError for a value that does not fit its datatype.
        """
        source = self._source(device)
        online = self.phase is Phase.BORN and source.online
        changed, metrics = [], []
        for name, value in values.items():
            known = source.metrics[name]
            older = (at or now) < (known.timestamp or 0)
            if not older and value == known.value and type(value) is type(known.value):
                continue
            metric = replace(known, value=value, is_null=value is None, timestamp=at or now, properties=None)
            metric.is_historical = older or not online
            metrics.append(metric)
            if not older:
                changed.append((known, metric))
        if not metrics:
            return []
        # what cannot be encoded raises here, before anything is changed
        actions: list[Action] = [self._data(source, metrics, now)] if online else []
        if not online:
            encode(Payload(metrics=metrics))
            for metric in metrics:
                self._keep(device, metric)
        for known, metric in changed:
            update(known, metric, now)
        return actions

    @property
    def backlog(self) -> int:
        """The number of buffered values."""
        return sum(map(len, self._backlogs.values()))

    # What the connection does

    def connect(self, now: int) -> Connect:
        """Return the will and server for the next session. Persist ``bd_seq`` afterwards."""
        self.bd_seq = (self.bd_seq + 1) % SEQ_COUNT
        self.phase = Phase.CONNECTING
        return Connect(self._death(now), self.server)

    def connected(self, now: int) -> list[Action]:
        """Start the session after the server accepted the connection."""
        self._since = now
        self._host = None
        filters = [(self._topics[MessageType.NCMD], 1), (build(MessageType.DCMD, self.id, "x")[:-1] + "#", 1)]
        if self._state_topic is not None:
            self.phase = Phase.WAITING
            return [Subscribe((*filters, (self._state_topic, 1)))]
        return [Subscribe(tuple(filters)), *self._births(now)]

    def disconnected(self, now: int) -> None:
        """Handle a closed or failed connection. Moves to the next server, except after ``leave``."""
        if self.phase is not Phase.OFFLINE:
            self.server = (self.server + 1) % self._servers
        self.phase = Phase.OFFLINE
        self._since = now

    def leave(self, now: int) -> list[Action]:
        """Disconnect gracefully [tck-id-operational-behavior-edge-node-intentional-disconnect-ndeath]."""
        if self.phase is Phase.OFFLINE:
            return []
        actions = self._goodbye(now)
        self.phase = Phase.OFFLINE
        return actions

    def message(self, topic: str, payload: bytes, now: int, *, retained: bool = False) -> list[Action]:
        """Handle a received message. An invalid one yields a Refused action."""
        try:
            found = parse(topic)
            if isinstance(found, StateTopic):
                return self._on_state(found, payload, now) if found == self._primary else []
            return self._on_command(found, payload, now, retained)
        except (TopicError, PayloadError, state.StateError) as error:
            return [Refused(topic, str(error))]

    def tick(self, now: int) -> list[Action]:
        """Send one backlog message, or disconnect from a server on which the wait for the primary host timed out."""
        if self.phase is Phase.WAITING and self._servers > 1 and due(self._since, self._wait_ms, now):
            return self._goodbye(now)
        if self.phase is not Phase.BORN:
            return []
        for device, waiting in self._backlogs.items():
            source = self._source(device)
            if source.online and (batch := self._take_batch(source, waiting)):
                return [self._data(source, batch, now)]
        return []

    # Inside

    def source(self, device: str | None) -> Source:
        source = self._source(device)
        self._refresh(source)
        return source

    def _source(self, device: str | None) -> Source:
        return self._node if device is None else self._devices[device]

    def _refresh(self, source: Source) -> None:
        """Fetch a device's values, if the caller keeps them."""
        if self._values_of is not None and source.device is not None:
            current = self._values_of(source.device)
            source.replace(
                [replace(current.get(name, born), alias=born.alias) for name, born in source.metrics.items()]
            )

    def _define(
        self, source: Source, metrics: Iterable[Metric], aliases: Mapping[str, int | None] = frozendict()
    ) -> None:
        """Define metrics, reusing the given ``aliases``."""
        metrics = [replace(metric, alias=None) for metric in metrics]
        fault = name_fault([*source.metrics.values(), *metrics])
        if fault is not None:
            raise ValueError(fault)
        for metric in metrics:
            if source.device is None and metric.name in (BD_SEQ, REBIRTH):
                raise ValueError(f"{metric.name!r} is reserved for the node")
            if source.device is not None and is_definition(metric):
                raise ValueError(f"{metric.name!r}: templates are defined by the node")
            if self._aliases and not is_definition(metric):
                metric.alias = aliases.get(metric.name or "")
                if metric.alias is None:
                    self._last_alias += 1
                    metric.alias = self._last_alias
            metric.is_null = metric.value is None
            source.add(metric)

    def _births(self, now: int) -> list[Action]:
        self.phase = Phase.BORN
        self._seq = 0
        self._born.clear()
        actions: list[Action] = [self._birth(self._node, now)]
        actions.extend(self._birth(source, now) for source in self._devices.values() if source.online)
        return actions

    def _birth(self, source: Source, now: int) -> Publish:
        self._refresh(source)
        if source.device is not None:
            if self._fresh_aliases and source.device in self._born:
                fresh = Source(source.device)
                self._define(fresh, source.metrics.values())
                source.replace(fresh.metrics.values())
            self._born.add(source.device)
        metrics = [replace(metric, timestamp=metric.timestamp or now) for metric in source.metrics.values()]
        for metric in metrics:
            known = source.metrics[metric.name or ""]
            known.timestamp = metric.timestamp
        if source.device is not None:
            return self._publish(MessageType.DBIRTH, source.device, metrics, now)
        own = [
            Metric(BD_SEQ, datatype=DataType.Int64, value=self.bd_seq, timestamp=now),
            Metric(REBIRTH, datatype=DataType.Boolean, value=False, timestamp=now),
        ]
        return self._publish(MessageType.NBIRTH, None, [*own, *metrics], now)

    def _data(self, source: Source, metrics: list[Metric], now: int) -> Publish:
        type = MessageType.NDATA if source.device is None else MessageType.DDATA
        metrics = [replace(metric, name=None) if metric.alias is not None else metric for metric in metrics]
        return self._publish(type, source.device, metrics, now)

    def _publish(self, type: MessageType, device: str | None, metrics: list[Metric], now: int) -> Publish:
        """Build the session's next message, assigning seq at send time."""
        born = type in (MessageType.NBIRTH, MessageType.DBIRTH)
        payload = encode(Payload(now, metrics, self._seq), with_datatypes=born or self._datatypes)
        self._seq = (self._seq + 1) % SEQ_COUNT
        return Publish(str(Topic(type, self.id, device)), payload, 0, False)

    def _death(self, now: int) -> Publish:
        metric = Metric(BD_SEQ, datatype=DataType.Int64, value=self.bd_seq, timestamp=now)
        return Publish(self._topics[MessageType.NDEATH], encode(Payload(now, [metric])), 1, False)

    def _goodbye(self, now: int) -> list[Action]:
        """Disconnect, with an NDEATH if a birth was sent.

        With MQTT 5 the will repeats the NDEATH, which is harmless.
        """
        born = self.phase is Phase.BORN
        self.phase = Phase.LEAVING
        return [self._death(now), Disconnect(with_will=True)] if born else [Disconnect()]

    def _keep(self, device: str | None, metric: Metric) -> None:
        waiting = self._backlogs.setdefault(device, deque(maxlen=self._history_max))
        self.dropped += len(waiting) == waiting.maxlen
        waiting.append(metric)

    def _take_batch(self, source: Source, waiting: deque[Metric]) -> list[Metric]:
        """Take one message's buffered values, with the aliases of the latest birth. A value whose metric has since been
        removed or given another datatype is dropped and counted, because no host could read it.
        """
        batch: list[Metric] = []
        while waiting and len(batch) < _BATCH:
            metric = waiting.popleft()
            known = source.metrics.get(metric.name or "")
            if known is None or known.datatype != metric.datatype:
                self.dropped += 1
            else:
                batch.append(replace(metric, alias=known.alias))
        return batch

    def _on_state(self, topic: StateTopic, payload: bytes, now: int) -> list[Action]:
        host_state = state.decode(payload, legacy=topic.legacy)
        if host_state is None:
            return []
        if not host_state.follows(self._host):
            return [Refused(str(topic), "older than the host's previous STATE")]
        self._host = host_state
        if host_state.online:
            return self._births(now) if self.phase is Phase.WAITING else []
        if self.phase is Phase.BORN or (self.phase is Phase.WAITING and self._servers > 1):
            return self._goodbye(now)
        return []

    def _on_command(self, topic: Topic, payload: bytes, now: int, retained: bool) -> list[Action]:
        if topic.id != self.id or topic.type not in (MessageType.NCMD, MessageType.DCMD):
            return []
        source = self._node if topic.device is None else self._devices.get(topic.device)
        if retained or self.phase is not Phase.BORN or source is None or not source.online:
            reason = "a retained command is outdated" if retained else "the target has not published a birth"
            return [Refused(str(topic), reason)]
        metrics = source.decode(payload).metrics
        if topic.device is None and asks_rebirth(metrics):
            return self._births(now)
        actions: list[Action] = []
        for metric in metrics:
            known = source.find(metric)
            if known is not None and known.name is not None:
                actions.append(Command(topic.device, known.name, metric.value))
            elif metric.name != REBIRTH:
                actions.append(Refused(str(topic), f"no metric {metric.name or metric.alias!r}"))
        return actions
