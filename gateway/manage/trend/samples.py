"""Find the samples of one tag in stored messages, with the names and times that an output gives them."""

from functools import lru_cache
from typing import Final, NamedTuple, final

from gateway.broker.features.conversion.rules_in_force import RulesOf, place_of
from gateway.broker.history.stored_message import StoredMessage
from gateway.broker.services.series.stored_values import StoredValues
from gateway.common.base.source_tags import TopicTags
from gateway.values.model import BAD, Scalar, Value
from gateway.values.sparkplug_metrics import Definitions
from gateway.values.tags import tagged_values
from sparkplug.topic import node_topic

TAGS_MAX: Final = 2000  # that are listed as seen
_TOPICS_CACHED: Final = 4096
_BIRTHS_CACHED: Final = 8
_DEATHS: Final = ("NDEATH", "DDEATH")


class TrendSample(NamedTuple):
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
    def __init__(self, tag: str, rules_of: RulesOf) -> None:
        self.seen: set[tuple[str, str]] = set()  # the series and names of all tags
        self.unread = 0  # messages of which values are missing
        self._tag = tag
        self._rules_of = rules_of
        self._series_with_tag: set[str] = set()
        self._values = StoredValues(only_name=tag)
        self._origin_of = lru_cache(_TOPICS_CACHED)(origin_of)
        self._names: tuple[str, list[str]] = ("", [])  # of the last message
        self._note_birth = lru_cache(_BIRTHS_CACHED)(self._note_metrics)

    def samples_in(self, stored: StoredMessage) -> list[TrendSample]:
        """A node's death is a bad sample."""
        topic = stored.message.topic.decode(errors="replace")
        rules = self._rules_of(topic, place_of(stored.message, stored.arrived))
        origin = self._origin_of(rules.stored_topic(topic))
        if origin.kind in _DEATHS and not stored.unnamed().late:
            return [
                TrendSample(stored.arrived, None, BAD, "", own) for own in self._series_with_tag if origin.concerns(own)
            ]
        result = self._values.of(stored, topic, rules)
        self.unread += bool(result.error)
        if self._values.definitions is not None:
            self._note_birth(origin.series, self._values.definitions, rules.tags)
        names = [value.name for value in result.values]
        if (origin.series, names) != self._names:
            self._note_names(origin.series, names)
        return [
            TrendSample(
                value.time - value.shift or stored.arrived, value.charted(), value.quality, value.unit, origin.series
            )
            for value in result.values
            if value.name == self._tag
        ]

    def _note_names(self, series: str, names: list[str]) -> None:
        self._names = (series, names)
        self.seen.update((series, name) for name in names[: TAGS_MAX - len(self.seen)])
        if self._tag in names and len(self._series_with_tag) < TAGS_MAX:
            self._series_with_tag.add(series)

    def _note_metrics(self, series: str, definitions: Definitions, tags: TopicTags | None) -> None:
        defined = [Value(name, None, 0, BAD, "") for name in definitions.names()]
        self._note_names(series, [value.name for value in tagged_values(tags, defined)])
