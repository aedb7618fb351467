"""The rules by which one destination has been sent each message."""

import json
from collections.abc import Iterator
from typing import Final, NamedTuple, final

from gateway.broker.features.conversion.rules_in_force import Place, Rules, rules_of_ends
from gateway.broker.history.revisions.line_rules import rules_of_line
from gateway.broker.history.revisions.texts import Texts
from gateway.broker.history.revisions.timeline import UNSET, Timeline, unpack_timeline
from gateway.common.base.line_marks import mark_for
from gateway.common.base.source_tags import CACHED_CHARS_MAX, CACHED_TOPICS_MAX, breadth_of, is_of_source
from gateway.common.base.value_options import DEFAULTS, combined
from gateway.common.util.filter_index import FilterIndex

FORMER_FIELDS_MAX: Final = 4  # of one topic

_Index = FilterIndex[tuple[int, str]]  # each filter with its rank, the narrowest first


class Filters(NamedTuple):
    """The filters of a book that have some topic, the narrowest first."""

    with_options: list[str]
    with_tags: list[str]


class Answered(NamedTuple):
    """A topic whose ``device_field`` was applied to the past."""

    offset: int  # the rows of the messages before it may have had other names
    fields: list[str]  # each ``device_field`` by which they may have been written
    outdated: set[str]  # the names under which only the gateway's own messages before it still have rows


@final
class Book:
    """A source is known by its topic filter, so its name may change. Call ``tidy`` after adding a timeline."""

    def __init__(self) -> None:
        self.own = Timeline()  # the destination's own reading options
        self.options: dict[str, Timeline] = {}  # those of the sources
        self.tags: dict[str, Timeline] = {}  # their tables and series
        self.answered: dict[str, Answered] = {}  # by topics that have ``options``
        self.forgotten_until = 0  # UTC ms before which the revisions may be missing
        self.removed_at = 0  # UTC ms since which the settings lack the destination
        self._filters: dict[str, Filters] = {}  # by topic
        self._indexes: tuple[_Index, _Index] | None = None  # of ``options`` and ``tags``

    def timelines(self) -> Iterator[Timeline]:
        yield self.own
        yield from self.options.values()
        yield from self.tags.values()

    def filters_of(self, topic: str) -> Filters:
        found = self._filters.get(topic)
        if found is None:
            indexes = self._indexes  # another thread may reset it
            if indexes is None:
                indexes = self._indexes = _index_of(self.options), _index_of(self.tags)
            of_options, of_tags = indexes
            found = Filters(_filters_with(topic, of_options), _filters_with(topic, of_tags))
            if len(self._filters) >= CACHED_TOPICS_MAX:
                self._filters = {}
            if len(topic) <= CACHED_CHARS_MAX:
                self._filters[topic] = found
        return found

    def rules(self, receiver: str, topic: str, place: Place, texts: Texts) -> Rules:
        """As in ``SourceOptions``, the destination's own options win, and then those of the narrowest filter.

        For a message of a line, the line's options and tags take the place of those of this gateway's sources.
        """
        if (line := mark_for(place.line, receiver)) is not None and line.sends_rules:
            of_line = rules_of_line(place.line_rules, topic)
            own = DEFAULTS if place.ends else texts.options(self.own.at(place.for_options, place.arrived))
            return of_line if own is DEFAULTS else Rules(combined(own, of_line.options), of_line.tags)
        answered = self.answered.get(topic)
        outdated = answered.outdated if answered is not None and 0 < place.for_options < answered.offset else ()
        if place.ends:
            return rules_of_ends(place.ends)._replace(outdated=outdated)
        filters = self.filters_of(topic)
        of_sources = DEFAULTS
        for filter in filters.with_options:
            options = texts.options(self.options[filter].at(place.for_options, place.arrived))
            of_sources = options if of_sources is DEFAULTS else combined(of_sources, options)
        own = texts.options(self.own.at(place.for_options, place.arrived))
        options = of_sources if own is DEFAULTS else combined(own, of_sources)
        for filter in filters.with_tags:
            digest = self.tags[filter].at(place.for_tags, place.arrived)
            if digest != UNSET:
                return Rules(options, texts.tag_set(filter, digest).for_topic(topic), outdated)
        return Rules(options, None, outdated)

    def backdate_device_field(self, topic: str, offset: int, texts: Texts) -> None:
        """Read all of a topic's messages by today's ``device_field``. Each keeps its other options and its tags."""
        timeline = self.options[topic]
        earlier = self.answered[topic].fields if topic in self.answered else []
        widest_first = (self.options[filter] for filter in reversed(self.filters_of(topic).with_options))
        used = [texts.options(step.digest).device_field for one in widest_first for step in one.by_offset]
        latest_first = list(dict.fromkeys(["", *reversed(used), *earlier]))
        self.answered[topic] = Answered(offset, latest_first[:FORMER_FIELDS_MAX], set())
        answer = texts.options(timeline.latest).device_field
        timeline.replace_each(lambda digest: texts.add_options(texts.options(digest)._replace(device_field=answer)))

    def forget_oldest(self) -> None:
        """The book must have some change."""
        oldest = min((timeline for timeline in self.timelines() if timeline.changes), key=Timeline.first_change_utc)
        self.forgotten_until = max(self.forgotten_until, oldest.first_change_utc())
        oldest.forget_oldest()

    def begin_tags(self, filter: str) -> None:
        """Give a filter a timeline that a correction can fill."""
        if filter not in self.tags:
            self.tags = self.tags | {filter: Timeline()}
            self._filters, self._indexes = {}, None

    def tidy(self) -> None:
        """Remove the timelines that have nothing to say."""
        self.options = {filter: timeline for filter, timeline in self.options.items() if timeline.digests()}
        self.answered = {topic: answered for topic, answered in self.answered.items() if topic in self.options}
        self.tags = {filter: timeline for filter, timeline in self.tags.items() if timeline.digests()}
        self._filters, self._indexes = {}, None

    def copy(self) -> Book:
        return unpack_book(self.packed())

    def packed(self) -> bytes:
        content = {
            "own": self.own.packed(),
            "options": {filter: timeline.packed() for filter, timeline in self.options.items()},
            "tags": {filter: timeline.packed() for filter, timeline in self.tags.items()},
            "answered": self.answered,
            "forgotten_until": self.forgotten_until,
            "removed_at": self.removed_at,
        }
        return json.dumps(content, separators=(",", ":"), default=sorted).encode()


def unpack_book(packed: bytes) -> Book:
    """Raises ValueError, TypeError, LookupError and AttributeError."""
    content, book = json.loads(packed), Book()
    book.own = unpack_timeline(content["own"])
    book.options = {filter: unpack_timeline(steps) for filter, steps in content["options"].items()}
    book.tags = {filter: unpack_timeline(steps) for filter, steps in content["tags"].items()}
    for topic, (offset, fields, outdated) in content.get("answered", {}).items():
        book.answered[topic] = Answered(offset, fields, set(outdated))
    book.forgotten_until, book.removed_at = int(content["forgotten_until"]), int(content["removed_at"])
    return book


def _index_of(timelines: dict[str, Timeline]) -> _Index:
    index = _Index()
    for rank, filter in enumerate(sorted(timelines, key=breadth_of)):
        index.add(filter, (rank, filter))
    return index


def _filters_with(topic: str, index: _Index) -> list[str]:
    return [filter for _, filter in sorted(index.overlapping(topic)) if is_of_source(filter, topic)]
