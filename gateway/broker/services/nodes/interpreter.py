"""Give a Sparkplug message its meaning, for delivery, resend, export, ``collect``, decoded topics and previews.

The result depends only on the ``Unnamed``: the payload, what was decided at its arrival, and its births. So messages
can be read in any order and process. A birth with an empty payload is missing, and no other stands in for it.
A metric that carries its name and datatype needs no birth. Bad input yields a fault, and raises nothing.

``_resolve`` holds the naming rules; the public methods are forms of its result. At delivery, the core reads scalar
metrics of a certain birth itself, for speed (conversion/sparkplug_values.py), and must give the same values.
"""

from dataclasses import dataclass, field
from typing import Any, Final, NamedTuple, final

from gateway.broker.core.model import sparkplug_nodes
from gateway.broker.core.model.sparkplug_nodes import KnownBirth
from gateway.broker.core.model.unnamed import Unnamed, node_with
from gateway.broker.services.nodes.declarations import Declarations
from gateway.broker.services.nodes.next_birth import awaits_next_birth, is_named_without_next_birth, with_next_birth
from gateway.broker.services.nodes.parsed_births import CACHE_BYTES_MAX, BirthCache, dictionary_of
from sparkplug._cache.interpreter import BIRTHS, DATA, DEATHS, NO_BIRTH, describe, is_late, undefined_labels
from sparkplug._cache.late_messages import choose_birth
from sparkplug._cache.stored_message import UNCERTAIN, Origin, Record
from sparkplug._codec import compression
from sparkplug._metrics.birth import Birth
from sparkplug._metrics.merge import mark_historical
from sparkplug._metrics.named_values import Dictionary
from sparkplug._metrics.self_described import self_described
from sparkplug.model import PayloadError
from sparkplug.sparkplug_b_pb2 import Payload as Pb
from sparkplug.topic import COMMANDS, Topic, node_topic, topic_of

NO_METRICS: Final = "the payload has a body and no metrics"


class Rows(NamedTuple):
    """The metrics of a message, with the fields of decoded topics."""

    rows: list[dict[str, Any]]
    at: int | None = None  # the message's timestamp, if it is a birth or has any metrics
    fault: str = ""  # why all or part of the message is missing
    unnamed: str = ""  # a node that needs a rebirth
    undefined: tuple[str, ...] = ()  # what its births lack, if that is the cause


class Historical(NamedTuple):
    """A data message that needs no birth. ``payload`` is empty if there is nothing to send."""

    topic: str
    payload: bytes
    unnamed: bool  # values were left out


class Excerpt(NamedTuple):
    """The payload of a birth that defines only what one message uses. Its ``uuid`` says why it lacks any metrics."""

    payload: bytes
    unnamed: bool  # the message has values that get no name


class _Part(NamedTuple):
    """Metrics of a message, with their timestamps and the dictionary that names them."""

    message: Pb
    dictionary: Dictionary
    historical: bool


@dataclass(slots=True)
class _Resolved:
    defined: _Part | None = None  # the metrics that a birth defines
    own: _Part | None = None  # those that describe themselves
    used: Pb = field(default_factory=Pb)  # like ``defined``, but also with bdSeq and the like, and undefined metrics
    fault: str = ""
    lacks_birth: bool = False
    undefined: tuple[str, ...] = ()

    def parts(self) -> list[_Part]:
        return [part for part in (self.defined, self.own) if part is not None]


@final
class Interpreter:
    """Takes messages on the topics of nodes and devices. It keeps nothing but caches of what births say."""

    def __init__(self, cache_bytes_max: int = CACHE_BYTES_MAX) -> None:
        self._cache = BirthCache(cache_bytes_max)
        self._declarations = Declarations()

    def rows(self, message: Unnamed) -> Rows:
        """Return one row for each metric or template member."""
        topic = _topic_of(message)
        resolved = self._resolve(message, topic)
        rows: list[dict[str, Any]] = []
        at, fault = None, resolved.fault
        for part in resolved.parts():
            found, invalid = part.dictionary.values(part.message, part.historical)
            rows += found
            fault = fault or invalid
            if part.message.metrics or topic.type in BIRTHS:
                at = part.message.timestamp or message.received
            if not part.message.metrics and part.message.HasField("body"):
                fault = fault or NO_METRICS
        unnamed = str(topic.id) if resolved.lacks_birth or resolved.undefined else ""
        return Rows(rows, at, fault, unnamed, resolved.undefined)

    def historical(self, message: Unnamed) -> Historical:
        """Return the same values as historical data with names, datatypes and units."""
        topic = _topic_of(message)
        resolved = self._resolve(message, topic)
        data = Pb()
        for part in resolved.parts():
            part.dictionary.write_names(part.message)
            data.MergeFrom(part.message)
        mark_historical(data.metrics)
        has_values = bool(data.metrics) or data.HasField("body")
        data_topic = topic_of(topic.id, "DATA", topic.device)
        return Historical(data_topic, data.SerializeToString() if has_values else b"", bool(resolved.fault))

    def definitions(self, message: Unnamed) -> Excerpt:
        """Return the ``Unnamed.definitions`` with which a message gives the same rows without its births."""
        if (known := self._declarations.excerpt_for(message)) is not None:
            return Excerpt(known, False)
        topic = _topic_of(message)
        resolved = self._resolve(message, topic)
        defined = resolved.defined
        if defined is None or (topic.type in BIRTHS and not defined.dictionary.birth.templates):
            return Excerpt(b"", bool(resolved.fault))
        excerpt = defined.dictionary.excerpt(resolved.used)
        if resolved.fault:
            excerpt.uuid = resolved.fault
        elif topic.type in DATA and resolved.own is None:
            self._declarations.learn(message, excerpt)
        return Excerpt(excerpt.SerializeToString(), bool(resolved.fault))

    def _resolve(self, message: Unnamed, topic: Topic) -> _Resolved:
        if topic.type in DEATHS:
            return _Resolved()
        if topic.type in BIRTHS and not message.payload:
            return _Resolved(fault="the birth is empty")
        try:
            content = compression.read(message.payload)
        except PayloadError as error:
            return _Resolved(fault=str(error))
        record = _record_of(message)
        late = record.late and is_late(record, content)
        if topic.type in COMMANDS and not message.births and _describes_itself(content):
            birth = Birth(content, 0, of_node=False, received=message.received)
            return _Resolved(_Part(content, Dictionary(birth), late))
        if topic.type in BIRTHS and not message.definitions:
            return _by_itself(message, topic, content, late and message.classified)
        if message.definitions is not None:
            resolved = self._by_definitions(message, topic, content, late)
        else:
            resolved = self._by_births(message, topic, content, late)
        if resolved.fault:
            _add_self_described(resolved, message, late)
        return resolved

    def _by_definitions(self, message: Unnamed, topic: Topic, content: Pb, late: bool) -> _Resolved:
        excerpt = KnownBirth("", sparkplug_nodes.Birth(0, 0, message.definitions or b""), late=False)
        births = self._cache.parsed([excerpt], topic.device is None, b"")
        if births is None:
            return _Resolved(fault=NO_BIRTH)
        resolved, unknown = _apply(births.dictionary(births.current), content, message.received, late)
        if unknown:
            resolved.fault = str(births.current.message().uuid) or describe(unknown)
        return resolved

    def _by_births(self, message: Unnamed, topic: Topic, content: Pb, late: bool) -> _Resolved:
        record = _record_of(message)
        if record.origin in UNCERTAIN:
            record = with_next_birth(node_with(message.births), record)
        of_node = topic.device is None
        own = _births_before(message, record, of_node)
        node_birth = _node_birth(message, record, topic)
        births = self._cache.parsed(own, of_node, b"" if node_birth is None else node_birth.payload)
        if births is None:
            undefined = () if late else undefined_labels(topic.device, [])
            return _Resolved(fault=NO_BIRTH, lacks_birth=True, undefined=undefined)
        if not message.classified and (content.timestamp or message.received) < births.earliest_at:
            return _Resolved(fault="it is older than the births that the gateway knows")
        birth = births.current
        uncertain: list[str] = []
        if late:
            birth, uncertain = choose_birth(births.current, births.epoch, content, record)
        is_in_force = not births.current.late and (node_birth is None or node_birth.offset <= births.current.offset)
        resolved, unknown = _apply(births.dictionary(birth), content, message.received, late or not is_in_force)
        resolved.fault = describe(uncertain + unknown)
        if not late and not is_in_force:
            resolved.undefined = undefined_labels(topic.device, [])
        elif not late and unknown:
            resolved.undefined = undefined_labels(topic.device, unknown)
        return resolved


def awaits_birth(message: Unnamed, now: int) -> bool:
    """Tell whether ``message.node`` may still send a birth that decides how a late message is named. ``now`` is UTC."""
    if message.definitions is not None:
        return False
    record = _record_of(message)
    if not awaits_next_birth(message.node, record, now) or is_named_without_next_birth(message.node, record):
        return False
    return not self_described(message.payload, set(), 0).is_complete


def _by_itself(message: Unnamed, topic: Topic, content: Pb, late: bool) -> _Resolved:
    """Resolve the values in a birth, whether or not it was ever in force."""
    birth = Birth(content, message.offset, topic.device is None, message.received)
    node_birth = _node_birth(message, _record_of(message), topic)
    dictionary = dictionary_of(birth, b"" if node_birth is None else node_birth.payload)
    return _Resolved(_Part(content, dictionary, late), used=content)


def _describes_itself(content: Pb) -> bool:
    return bool(content.metrics) and all(metric.name and metric.datatype for metric in content.metrics)


def _apply(dictionary: Dictionary, content: Pb, received: int, historical: bool) -> tuple[_Resolved, list[str]]:
    """Resolve data with one birth. Also return the labels of the metrics that it does not define."""
    resolved = _Resolved(_Part(content, dictionary, historical))
    resolved.used.CopyFrom(content)
    _, unknown = dictionary.birth.resolve(content, content.timestamp or received, historical)
    return resolved, unknown


def _add_self_described(resolved: _Resolved, message: Unnamed, late: bool) -> None:
    """Add the metrics that need no birth. The fault stays if any metric is still missing."""
    names: set[str] = set()
    count = 0
    if resolved.defined is not None:
        names = resolved.defined.dictionary.names_in(resolved.defined.message)
        count = len(resolved.defined.message.metrics)
    content, is_complete = self_described(message.payload, names, count)
    if content.metrics:
        birth = Birth(content, message.offset, of_node=False, received=message.received)
        resolved.own = _Part(content, Dictionary(birth), late)
    if is_complete:
        resolved.fault = ""


def _births_before(message: Unnamed, record: Record, of_node: bool) -> list[KnownBirth]:
    """Return the NBIRTHs or DBIRTHs before a message, or else the very first one if that has shortly followed it."""
    births = sorted((known for known in message.births if known.of_node == of_node), key=_arrival)
    first_offsets = [first.offset for first in record.first_births if (first.device is None) == of_node]
    before = [known for known in births if known.birth.offset <= message.offset]
    if not message.late:
        before = [known for known in before if not known.late][-1:]
    return before or [known for known in births if known.birth.offset in first_offsets]


def _node_birth(message: Unnamed, record: Record, topic: Topic) -> sparkplug_nodes.Birth | None:
    """Return the last NBIRTH before a device's message."""
    births = [] if topic.device is None else _births_before(message, record, of_node=True)
    return births[-1].birth if births else None


def _arrival(known: KnownBirth) -> int:
    return known.birth.offset


def _record_of(message: Unnamed) -> Record:
    origin = Origin(message.origin) if message.classified else Origin.REQUEUED
    return Record(message.offset, message.topic, message.payload, message.received, message.late, origin, message.since)


def _topic_of(message: Unnamed) -> Topic:
    topic = node_topic(message.topic)
    assert topic is not None
    return topic
