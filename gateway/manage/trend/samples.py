"""Find the samples of one tag in stored messages, with the names and times that an output gives them."""

from functools import lru_cache
from typing import Final, NamedTuple, final

from gateway.broker.core.model.sparkplug_nodes import Birth
from gateway.broker.core.model.unnamed import Unnamed
from gateway.broker.features.conversion.sparkplug_births import follows_current_birth
from gateway.broker.history.own_times import OwnTimes
from gateway.broker.history.stored_message import StoredMessage
from gateway.broker.services.nodes.interpreter import Interpreter
from gateway.common.base.value_options import Options
from gateway.values.model import BAD, Result, Scalar, Value
from gateway.values.reader import read
from gateway.values.sparkplug_metrics import Definitions, Layout, UsualReader, read_rows
from gateway.values.times import Clock
from sparkplug.topic import node_topic

TAGS_MAX: Final = 2000  # that are listed as seen
_TOPICS_CACHED: Final = 4096
_BIRTHS_CACHED: Final = 8
_LAYOUT: Final = Layout("", False, 0)
_DATA: Final = ("NDATA", "DDATA")
_BIRTHS: Final = ("NBIRTH", "DBIRTH")
_DEATHS: Final = ("NDEATH", "DDEATH")


class Sample(NamedTuple):
    time: int  # UTC ms
    value: Scalar
    quality: int
    unit: str
    series: str


class Origin(NamedTuple):
    series: str  # the topic, or GROUP/NODE[/DEVICE]
    kind: str  # of a Sparkplug message, such as NDATA

    def concerns(self, series: str) -> bool:
        return series == self.series or (self.kind == "NDEATH" and series.startswith(self.series + "/"))


def origin_of(topic: str) -> Origin:
    if not topic.startswith("spBv1.0/"):
        return Origin(topic, "")
    found = node_topic(topic)
    if found is None:
        return Origin(topic, "STATE")
    return Origin("/".join(filter(None, (found.id.group, found.id.node, found.device))), found.type.value)


@final
class TagReader:
    def __init__(self, tag: str, own_times: OwnTimes) -> None:
        self.seen: set[tuple[str, str]] = set()  # the series and names of all tags
        self.unread = 0  # messages of which values are missing
        self._tag = tag
        self._series_with_tag: set[str] = set()
        self._interpreter = Interpreter()
        self._origin_of = lru_cache(_TOPICS_CACHED)(origin_of)
        self._options_of = lru_cache(_TOPICS_CACHED)(own_times.options_of)
        self._definitions_of = lru_cache(_BIRTHS_CACHED)(self._read_birth)
        self._names: tuple[str, list[str]] = ("", [])  # of the last message

    def samples_in(self, stored: StoredMessage) -> list[Sample]:
        """A node's death is a bad sample."""
        topic = stored.message.topic.decode(errors="replace")
        origin = self._origin_of(topic)
        if origin.kind in _DEATHS and not stored.unnamed().late:
            return [Sample(stored.arrived, None, BAD, "", own) for own in self._series_with_tag if origin.concerns(own)]
        values = self._values_of(stored, topic, origin)
        names = [value.name for value in values]
        if (origin.series, names) != self._names:
            self._note_names(origin.series, names)
        return [
            Sample(value.time - value.shift or stored.arrived, value.value, value.quality, value.unit, origin.series)
            for value in values
            if value.name == self._tag
        ]

    def _note_names(self, series: str, names: list[str]) -> None:
        self._names = (series, names)
        self.seen.update((series, name) for name in names[: TAGS_MAX - len(self.seen)])
        if self._tag in names and len(self._series_with_tag) < TAGS_MAX:
            self._series_with_tag.add(series)

    def _values_of(self, stored: StoredMessage, topic: str, origin: Origin) -> list[Value]:
        options, is_synchronised = self._options_of(topic), stored.clock == "synchronised"
        if not origin.kind and stored.message.payload:
            result = read(topic, stored.message.payload, stored.arrived, is_synchronised, options)
        elif origin.kind in _DATA or origin.kind in _BIRTHS:
            result = self._read_sparkplug(stored.unnamed(), origin, stored.arrived, is_synchronised, options)
        else:
            return []
        self.unread += bool(result.error)
        return result.values

    def _read_sparkplug(
        self, message: Unnamed, origin: Origin, arrived: int, is_synchronised: bool, options: Options
    ) -> Result:
        """As at delivery, the fast reader takes the data that only one birth can name."""
        if origin.kind in _DATA and message.definitions is None and follows_current_birth(message):
            own = [known for known in message.births if known.of_node == (origin.kind == "NDATA")]
            if len(own) == 1 and not own[0].late:
                definitions = self._definitions_of(own[0].birth, own[0].of_node, origin.series)
                usual = UsualReader(message.payload, definitions, message.received, arrived, is_synchronised, options)
                usual.only_name = self._tag
                while not usual.advance():
                    pass
                if not usual.has_failed:
                    return usual.result
        result, named = Result(), self._interpreter.rows(message)
        read_rows(named.rows, _LAYOUT, Clock(arrived, is_synchronised, options, result), result)
        result.error = named.fault or result.error
        return result

    def _read_birth(self, birth: Birth, of_node: bool, series: str) -> Definitions:
        definitions = Definitions(birth.payload, of_node, _LAYOUT)
        self._note_names(series, definitions.names())
        return definitions
