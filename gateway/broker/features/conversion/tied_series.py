"""Name a reading's series as the database has them, so that all senders of one stored series share its ties.

Values are read before they are tagged. A device that continues the series of another, and a field that continues
another field, would otherwise count their ties on their own, and replace rows of the same time.
"""

from typing import Final, final

from gateway.broker.core.model.broker_state import Core
from gateway.broker.features.conversion.sparkplug_values import layout_of
from gateway.common.base.source_tags import SPARKPLUG, TopicTags
from gateway.values.forms import prepare_points
from gateway.values.model import GOOD, Value
from gateway.values.ties.readings import SeriesSet, TimedReading

CACHED_SERIES_MAX: Final = 50_000


def tie_source(topic: str) -> str:
    """Return the name under which a topic's readings are remembered. Sparkplug births and data have the same series."""
    if not topic.startswith(SPARKPLUG):
        return topic
    levels = topic.split("/")
    return "/".join(levels[:2] + levels[3:])


@final
class TiedSeries:
    """The stored series of the values of topics that are moved, or in which several fields have one name."""

    def __init__(self) -> None:
        self._by_tags: dict[TopicTags, dict[str, str]] = {}  # by the series as it is read
        self._count: int = 0

    def knows(self, tags: TopicTags, reading: TimedReading) -> bool:
        known = self._by_tags.get(tags)
        return known is not None and all(name in known for name in reading.series.names)

    def learn(self, core: Core, tags: TopicTags, values: list[Value]) -> None:
        """The values must have their ``series``."""
        if self._count > CACHED_SERIES_MAX:
            self._by_tags = {}
            self._count = 0
        known = self._by_tags.setdefault(tags, {})
        layout = layout_of(core, tags.topic) if tags.topic.startswith(SPARKPLUG) else None
        for value in values:
            if value.series not in known:
                stored = Value(tags.first_address_for(value.name), None, 0, GOOD, "")
                if layout is None:
                    prepare_points(tags.topic, [stored])
                else:
                    layout.name_series(stored, value)
                known[value.series] = stored.series
                self._count += 1

    def rename(self, tags: TopicTags, reading: TimedReading) -> None:
        """Give a reading whose series are known their stored names."""
        known = self._by_tags[tags]
        own = reading.series.names
        stored = [known[name] for name in own]
        has_both_fields = len(set(stored)) < len(stored)  # one of them then keeps its own name
        reading.series = SeriesSet(tie_source(tags.topic), own if has_both_fields else stored, reading.series.devices)
