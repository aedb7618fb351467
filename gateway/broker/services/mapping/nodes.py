"""The state of mapped edge nodes, its stored form, and their Sparkplug messages."""

import json
from collections.abc import Iterable
from dataclasses import dataclass
from typing import Any, Final, NotRequired, TypedDict, final

from gateway.broker.services.mapping.payloads import converted
from gateway.broker.services.mapping.rebirth_timer import RebirthTimer
from gateway.broker.services.mapping.steps import STEP_VALUES, Steps, finish
from gateway.common.settings.groups.mapping import TYPES, MappingRow
from gateway.values.model import BAD, GOOD, Scalar
from sparkplug._metrics.metric_table import BD_SEQ, QUALITY, REBIRTH
from sparkplug._metrics.named_values import UNIT
from sparkplug.datatypes import DataType
from sparkplug.sequence import SEQ_COUNT
from sparkplug.sparkplug_b_pb2 import Payload as Pb
from sparkplug.topic import NodeId, topic_of

type Message = tuple[str, bytes]  # topic and payload

DATA_METRICS: Final = 1000  # a series of samples is published in parts of this size
_UINT64: Final = (1 << 64) - 1
_STALE: Final = 500  # the only quality that Sparkplug has between good and bad


@final
@dataclass(slots=True)
class Metric:
    """A metric's last value and its time in UTC ms. The mapping named ``owner`` counts it towards its limit.

    A reading that is more than ``slack`` ms older than this value does not replace it. ``behind`` has the time and
    the arrival time of such a reading, from which the pace of the device's clock is measured. ``arrived`` is the UTC
    time at which any reading last arrived.
    """

    datatype: DataType
    value: Scalar
    at: int
    owner: str
    quality: int = GOOD
    unit: str = ""
    slack: int = 0
    behind: tuple[int, int] | None = None
    arrived: int = 0
    repeats: int = 0  # consecutive readings that each came soon after the one before; not stored


class SavedSource(TypedDict):
    topic: str
    alive: bool
    heard: int
    saved: int
    metrics: list[tuple[str, str, Any, int, str]]  # name, datatype, value, timestamp and owner
    properties: NotRequired[dict[str, tuple[int, str]]]  # quality and unit by name
    slack: NotRequired[list[int]]  # in the order of the metrics
    arrived: NotRequired[list[int]]  # likewise
    heard_once: NotRequired[bool]
    behind: NotRequired[dict[str, tuple[int, int]]]
    pending: NotRequired[dict[str, list[tuple[Any, int, int, str]]]]  # value, timestamp, quality and unit


@final
class Source:
    """A device, or with ``device`` None the node's own metrics. ``topic`` and ``row`` are those of its last message,
    which arrived at the monotonic time ``heard``.

    ``pending`` has the metrics that wait for the source's next birth, each with its unpublished values.
    """

    def __init__(self, node: MappedNode, device: str | None, topic: str, row: MappingRow) -> None:
        self.node = node
        self.device = device
        self.topic = topic
        self.row = row
        self.metrics: dict[str, Metric] = {}
        self.pending: dict[str, list[Metric]] = {}
        self.alive = False
        self.heard = 0
        self.heard_once = False  # it has sent only one message
        self.saved = 0  # its stored state has the messages up to this offset
        self.timed = False  # it has an entry among the silence deadlines

    def pack(self) -> bytes:
        metrics = [
            (name, metric.datatype.name, metric.value, metric.at, metric.owner) for name, metric in self.metrics.items()
        ]
        state = SavedSource(topic=self.topic, alive=self.alive, heard=self.heard, saved=self.saved, metrics=metrics)
        notable = {
            name: (metric.quality, metric.unit)
            for name, metric in self.metrics.items()
            if metric.unit or metric.quality != GOOD
        }
        if notable:
            state["properties"] = notable
        if any(slack := [metric.slack for metric in self.metrics.values()]):
            state["slack"] = slack
        state["arrived"] = [metric.arrived for metric in self.metrics.values()]
        if behind := {name: metric.behind for name, metric in self.metrics.items() if metric.behind}:
            state["behind"] = behind
        if self.heard_once:
            state["heard_once"] = True
        if self.pending:
            state["pending"] = {
                name: [(value.value, value.at, value.quality, value.unit) for value in values]
                for name, values in self.pending.items()
            }
        return json.dumps(state, separators=(",", ":")).encode()

    def restore(self, state: SavedSource) -> None:
        """Take the values from ``pack``. Raises ValueError, KeyError, TypeError or UnfitError."""
        self.alive, self.heard = bool(state["alive"]), int(state["heard"])
        self.saved = int(state["saved"])
        self.heard_once = bool(state.get("heard_once"))
        for name, word, value, at, owner in state["metrics"]:
            datatype = DataType[TYPES[TYPES.index(word)]]
            self.metrics[str(name)] = Metric(datatype, converted(value, datatype), int(at), str(owner))
        for name, (quality, unit) in dict(state.get("properties", {})).items():
            self.metrics[name].quality, self.metrics[name].unit = int(quality), str(unit)
        for metric, slack in zip(self.metrics.values(), state.get("slack", ()), strict=False):
            metric.slack = int(slack)
        arrivals = state.get("arrived") or [metric.at - metric.slack for metric in self.metrics.values()]
        for metric, last_arrival in zip(self.metrics.values(), arrivals, strict=True):
            metric.arrived = int(last_arrival)
        for name, (at, arrived) in dict(state.get("behind", {})).items():
            self.metrics[name].behind = int(at), int(arrived)
        for name, values in dict(state.get("pending", {})).items():
            last = self.metrics[name]
            self.pending[name] = [
                Metric(last.datatype, converted(value, last.datatype), int(at), last.owner, int(quality), str(unit))
                for value, at, quality, unit in values
            ]


@final
class MappedNode:
    """A mapped edge node. ``online`` is set from its NBIRTH to its NDEATH, and never survives a restart.

    Metrics are sent by name, without aliases, so that no value depends on a particular birth for its name. Data has
    datatypes too, because Eclipse Tahu may decode it before it has processed the birth.
    """

    def __init__(self, id: NodeId, owner: str, bd_seq: int) -> None:
        self.id = id
        self.owner = owner
        self.bd_seq = bd_seq  # the bdSeq of the node's last session
        self.sources: dict[str | None, Source] = {}
        self.online = False
        self.birth_topic = topic_of(self.id, "BIRTH", None)
        self.born: dict[str | None, bool] = {}  # the sources with a birth since the NBIRTH; False after a DDEATH
        self.rebirth = RebirthTimer()
        self._seq = 0

    def births(self, now: int) -> Steps[list[Message]]:
        """Return the NBIRTH, the DBIRTH of each live device, and the values that were superseded while they waited for
        these. An offline node begins a new session.
        """
        if not self.online:
            self.online, self.bd_seq = True, (self.bd_seq + 1) % SEQ_COUNT
        self._seq, self.born = 0, {None: True}
        self.rebirth.cancel()
        own = self.sources.get(None)
        payload = yield from self._payload(own.metrics.items() if own else (), now)
        payload.metrics.add(name=BD_SEQ, timestamp=now, datatype=DataType.Int64, long_value=self.bd_seq)
        payload.metrics.add(name=REBIRTH, timestamp=now, datatype=DataType.Boolean, boolean_value=False)
        messages = [(self.birth_topic, payload.SerializeToString())]
        for source in self.sources.values():
            if source.alive and source is not own:
                birth = yield from self.birth(source, now)
                messages.append(birth)
        for source in self.sources.values():
            if source.pending:
                messages += yield from self.superseded(source, now)
        return messages

    def birth(self, device: Source, now: int) -> Steps[Message]:
        self.born[device.device] = True
        payload = yield from self._payload(device.metrics.items(), now)
        return topic_of(self.id, "BIRTH", device.device), payload.SerializeToString()

    def superseded(self, source: Source, now: int) -> Steps[list[Message]]:
        """End a source's wait for its birth. Return the pending values that the birth lacks, as history."""
        pending, source.pending = source.pending, {}
        past = [
            (name, value)
            for name, values in pending.items()
            for value in values
            if (value.value, value.at) != (source.metrics[name].value, source.metrics[name].at)
        ]
        messages = []
        for start in range(0, len(past), DATA_METRICS):
            part = yield from self.data(source, past[start : start + DATA_METRICS], now, True)
            messages.append(part)
        return messages

    def data(self, source: Source, metrics: Iterable[tuple[str, Metric]], now: int, historical: bool) -> Steps[Message]:
        payload = yield from self._payload(metrics, now)
        for metric in payload.metrics if historical else ():
            metric.is_historical = True
        return topic_of(self.id, "DATA", source.device), payload.SerializeToString()

    def device_death(self, device: Source, now: int) -> Message:
        self.born[device.device] = False
        return topic_of(self.id, "DEATH", device.device), finish(self._payload((), now)).SerializeToString()

    def death(self, now: int) -> Message:
        self.online = False
        return topic_of(self.id, "DEATH", None), self.will(now)

    def will(self, now: int) -> bytes:
        """Return the payload of the session's NDEATH."""
        bd_seq = Pb.Metric(name=BD_SEQ, timestamp=now, datatype=DataType.Int64, long_value=self.bd_seq)
        return Pb(timestamp=now, metrics=[bd_seq]).SerializeToString()

    def _payload(self, metrics: Iterable[tuple[str, Metric]], now: int) -> Steps[Pb]:
        payload = Pb(timestamp=now, seq=self._seq)
        self._seq = (self._seq + 1) % SEQ_COUNT
        add = payload.metrics.add
        for number, (name, state) in enumerate(metrics):
            if number % STEP_VALUES == 0:
                yield
            metric, value = add(), state.value
            metric.name, metric.timestamp, metric.datatype = name, state.at, state.datatype
            if isinstance(value, float):
                metric.double_value = value
            elif isinstance(value, bool):
                metric.boolean_value = value
            elif isinstance(value, int):
                metric.long_value = value & _UINT64
            elif value is None:
                metric.is_null = True
            else:
                metric.string_value = value
            if state.quality != GOOD:  # good is the default
                metric.properties.keys.append(QUALITY)
                metric.properties.values.add(type=DataType.Int32, int_value=BAD if state.quality == BAD else _STALE)
            if state.unit:
                metric.properties.keys.append(UNIT)
                metric.properties.values.add(type=DataType.String, string_value=state.unit)
        return payload
