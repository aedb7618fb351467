"""Convert the stored Sparkplug stream into the topics and JSON payloads of decoded messages."""

import json
from dataclasses import dataclass
from typing import Any, Final, NamedTuple, final

from gateway.broker.core.model.sparkplug_nodes import SOURCES_MAX
from gateway.broker.core.model.unnamed import Unnamed
from gateway.broker.services.nodes.interpreter import Interpreter
from gateway.common.base.decoded_topics import metric_levels, source_topic
from gateway.common.base.ingest_properties import UNSURE
from sparkplug._cache.interpreter import BIRTHS, DATA, DEATHS, undefined_labels
from sparkplug._cache.late_messages import agree
from sparkplug._codec import compression
from sparkplug._metrics.birth import Birth
from sparkplug.model import PayloadError
from sparkplug.topic import NodeId, Topic, TopicError, parse

CACHE_BYTES_MAX: Final = 4_194_304  # of births, which take about twenty times as much RAM
TOPIC_BYTES_MAX: Final = 65_535
OUTPUT_BYTES_MAX: Final = 16_777_216  # from one message

_encode: Final = json.JSONEncoder(ensure_ascii=False, separators=(",", ":"), allow_nan=False).encode


class Shape(NamedTuple):
    """The layout of decoded messages. ``levels_max`` limits the levels of a topic; 0 = unlimited."""

    prefix: str
    per_metric: bool
    levels_max: int = 0


class Output(NamedTuple):
    topic: str
    payload: bytes
    live: bool


class Result(NamedTuple):
    """A decoding result. ``fault`` says why all or part of the message is missing. ``unnamed`` is a node that needs a
    rebirth, and ``undefined`` what its births lack, if that is the cause.
    """

    outputs: list[Output]
    fault: str = ""
    unnamed: str = ""
    doubt: str = ""  # a warning about earlier messages
    undefined: tuple[str, ...] = ()


@dataclass(slots=True)
class _SourceState:
    """What the stream has shown of a node or device since its last birth."""

    is_dead: bool = False
    unverified: int = 0  # late messages since its last live one that were named without the evidence of their seq
    presumed_birth: bytes = b""  # that named them


@final
class Decoder:
    """Decodes Sparkplug messages in order of arrival. Each comes with its births."""

    def __init__(self, shape: Shape) -> None:
        self.shape = shape
        self._interpreter = Interpreter(CACHE_BYTES_MAX)
        self._states: dict[tuple[NodeId, str | None], _SourceState] = {}

    def forget(self) -> None:
        """Call when the stream has skipped messages."""
        self._states = {}

    def decode(self, message: Unnamed) -> Result:
        """Take the next message of the stream."""
        try:
            topic = parse(message.topic)
        except TopicError as error:
            return Result([], str(error))
        if not isinstance(topic, Topic):
            return Result([], "the topic is not that of a Sparkplug birth, data or death")
        if len(self._states) > SOURCES_MAX:
            self.forget()
        state = self._states.setdefault((topic.id, topic.device), _SourceState())
        if topic.type in DEATHS:
            return self._death(topic, message, state)
        found = self._interpreter.rows(message)
        doubt = ""
        if topic.type in BIRTHS and not message.late:
            doubt = _doubt(self._states.pop((topic.id, topic.device)), message)
        elif topic.type in DATA and state.is_dead and not message.late:
            rows = [row | {"historical": True} for row in found.rows]
            found = found._replace(rows=rows, unnamed=str(topic.id), undefined=undefined_labels(topic.device, []))
        elif topic.type in DATA and found.rows:
            _count_unverified(state, topic, message)
        if found.at is None:
            return Result([], found.fault, found.unnamed, undefined=found.undefined)
        result = self._outputs(topic, message, found.rows, found.at, found.fault)
        return result._replace(unnamed=found.unnamed, doubt=doubt, undefined=found.undefined)

    def _death(self, topic: Topic, message: Unnamed, state: _SourceState) -> Result:
        if message.late or state.is_dead:
            return Result([])
        state.is_dead = True
        return Result([]) if self.shape.per_metric else self._outputs(topic, message, [], message.received, "")

    def _outputs(self, topic: Topic, message: Unnamed, rows: list[dict[str, Any]], at: int, fault: str) -> Result:
        base = source_topic(self.shape.prefix, topic.id.group, topic.id.node, topic.device)
        head = {"group": topic.id.group, "node": topic.id.node, "device": topic.device, "id": message.offset}
        if not self.shape.per_metric:
            if len(base.encode()) > TOPIC_BYTES_MAX:
                return Result([], "the decoded topic is too long")
            whole = {**head, "type": topic.type.value, "timestamp": at, "metrics": rows}
            return Result([Output(base, _encode(whole).encode(), False)] if rows or not fault else [], fault)
        levels = max(self.shape.levels_max - base.count("/") - 1, 1) if self.shape.levels_max else 0
        outputs, size = [], 0
        for row in rows:
            name = f"{base}/{metric_levels(row['name'], levels)}"
            if len(name.encode()) > TOPIC_BYTES_MAX:
                fault = fault or f"the topic for metric {row['name']!r:.80} is too long"
                continue
            outputs.append(Output(name, _encode({**row, **head}).encode(), not row["historical"]))
            size += len(name) + len(outputs[-1].payload)
            if size > OUTPUT_BYTES_MAX:
                return Result(outputs, f"its decoded form exceeds {OUTPUT_BYTES_MAX} bytes")
        return Result(outputs, fault)


def _count_unverified(state: _SourceState, topic: Topic, message: Unnamed) -> None:
    if not message.late:
        state.unverified, state.presumed_birth = 0, b""
    elif message.origin == UNSURE:
        own = [known.birth for known in message.births if known.of_node == (topic.device is None) and not known.late]
        if own and own[-1].offset <= message.since:
            state.unverified += 1
            state.presumed_birth = own[-1].payload


def _doubt(state: _SourceState, birth: Unnamed) -> str:
    """Warn if a node may have changed its aliases while offline, and sent its queued data before this birth."""
    if not state.unverified:
        return ""
    try:
        if agree([Birth(compression.read(payload), 0, False) for payload in (state.presumed_birth, birth.payload)]):
            return ""
    except PayloadError:
        return ""
    return (
        f"{birth.topic} has new aliases; the {state.unverified} late messages before it got the old ones' names, "
        "which may be wrong"
    )
