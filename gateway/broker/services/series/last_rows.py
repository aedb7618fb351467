"""Find the series of some topics, and their last rows, in the end of the history. It blocks, so use a thread."""

from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass
from itertools import islice, pairwise
from pathlib import Path
from typing import Final, NamedTuple, final

from gateway.broker.features.conversion.rules_in_force import RulesOf, place_of
from gateway.broker.history.index import ANY_BEGINNING
from gateway.broker.history.reader import Reading, Selection
from gateway.broker.history.stored_message import StoredMessage, birth_as_stored
from gateway.broker.machines.sources import data_topic
from gateway.broker.services.series.stored_values import StoredValues
from gateway.common.base.carried_decisions import ends_in
from gateway.common.base.source_tags import SPARKPLUG
from gateway.values.model import BAD, Scalar, Value

SERIES_MAX: Final = 50_000
MESSAGES_MAX: Final = 50_000  # that are searched
KNOWN_AFTER: Final = 300  # messages in a row without a new series, after which a topic is searched no further
REACH_MS: Final = 7 * 86_400_000  # before the newest message that is found
OVERDUE_FACTOR: Final = 3
_FIRST_WINDOW_MS: Final = 10_000
_WINDOW_FACTOR: Final = 8


class Series(NamedTuple):
    """As it is stored. The births and the data of a Sparkplug device both have the topic of its data."""

    topic: str
    name: str


class Scope(NamedTuple):
    """What a search covers. Times are UTC ms."""

    since: int = 0  # the first arrival; 0 = a week before the newest message
    until: int = 0  # the last arrival; 0 = the present
    needs_flush: bool = True  # of the history, which otherwise lacks up to a minute
    end_times: Mapping[Series, int] = {}  # the search goes on until it has each series' value of that time


@dataclass(frozen=True, slots=True)
class LastRow:
    topic: str  # of its message; for Sparkplug that of the data
    address: str
    unit: str
    datatype: str  # of a Sparkplug metric; "" for a plain value, or an element of an array
    time: int  # UTC ms
    arrived: int
    has_ended: bool  # it is null, and bad
    value: Scalar = None
    whole: str = ""  # of an element: its Sparkplug array or DataSet
    prefix: str = ""  # the device with which its address begins, if a topic has several
    is_own: bool = False  # the gateway has written it
    is_dated: bool = False  # its time is not that of its arrival


@dataclass(frozen=True, slots=True)
class LastValue:
    """A value as it was sent."""

    read: Value
    series: Series | None  # in which it is stored, if any
    offset: int
    arrived: int


@final
class LastRows:
    def __init__(self, rules_of: RulesOf, scope: Scope | None = None) -> None:
        self.scope = scope or Scope()
        self.held: dict[Series, LastValue] = {}  # at the scope's ``end_times``
        self.found: dict[Series, LastRow] = {}
        self.lead_ms: dict[str, int] = {}  # by topic: the most by which a value's time was ahead of its arrival
        self.sent: dict[str, dict[str, LastValue]] = {}  # by the topic of their data, and by address
        self.fed_at: dict[Series, int] = {}  # the arrival of each series' last value, apart from its end
        self.heard_at: dict[Series, int] = {}  # the last arrival of any of its values, also from a buffer
        self.born_at: dict[str, int] = {}  # by the topic of their data: the offset of the last birth or death
        self.hole_until = 0  # UTC ms; the search may have missed earlier messages
        self.is_cut_short = False  # the search has reached a limit
        self.rules_of = rules_of
        self._unsearched_until: dict[str, int] = {}  # the same, for the topics that were given up
        self._sent_count = 0
        self._values = StoredValues()
        self._fruitless: dict[str, int] = {}  # by topic: the messages since its last new series
        self._arrivals: dict[str, list[int]] = {}  # by topic, of the messages that the search has read
        self._births: set[tuple[str, int]] = set()  # the topics and offsets of those that were read

    def search(
        self,
        data_dir: Path,
        is_wanted: Callable[[str], bool],
        now_utc: int,
        beginnings: tuple[str, ...] = ANY_BEGINNING,
    ) -> None:
        """Read ever longer periods, from the newest on. Raises OSError."""
        newest, until = self.scope.until or now_utc, self.scope.until or now_utc + REACH_MS
        window_ms, earliest, left = _FIRST_WINDOW_MS, self.scope.since, MESSAGES_MAX

        def is_unknown(topic: str) -> bool:
            if self._fruitless.get(topic, 0) >= KNOWN_AFTER and not self.scope.end_times:
                self._unsearched_until.setdefault(data_topic(topic), until)
                return False
            return is_wanted(topic)

        while until >= earliest and left > 0 and not self._has_all_held(until):
            since = max(newest - window_ms, earliest)
            reading = Reading(data_dir, Selection(since, until, is_unknown, beginnings=beginnings, is_quick=True))
            for stored in islice(reading, left):
                self.take(stored)
                if not ends_in(stored.message.props):
                    self._arrivals.setdefault(stored.message.topic.decode(errors="replace"), []).append(stored.arrived)
                earliest, left = earliest or max(stored.arrived - REACH_MS, 0), left - 1
            holes = [hole.last for hole in reading.missing()] if left else [until]
            self.hole_until = max([self.hole_until, *holes])
            until, window_ms = since - 1, window_ms * _WINDOW_FACTOR
        self.hole_until = max(self.hole_until, until)
        self.is_cut_short = left <= 0 or max(len(self.found), self._sent_count) >= SERIES_MAX

    def _has_all_held(self, unsearched_until: int) -> bool:
        return 0 < len(self.scope.end_times) == sum(held.arrived > unsearched_until for held in self.held.values())

    def is_surely_last(self, topic: str, last: LastValue) -> bool:
        """Tell whether the search has seen every later message of a value's topic."""
        return last.arrived > max(self.hole_until, self._unsearched_until.get(topic, 0))

    def is_overdue(self, topic: str, now_utc: int) -> bool:
        """Tell whether a topic has been silent for much longer than between any of the messages that were read."""
        arrivals = sorted(self._arrivals.get(topic, ()))
        pauses = [later - earlier for earlier, later in pairwise(arrivals)]
        return bool(pauses) and now_utc - arrivals[-1] > OVERDUE_FACTOR * max(pauses)

    def take_all(self, messages: Iterable[StoredMessage]) -> None:
        for stored in messages:
            self.take(stored)

    def take(self, stored: StoredMessage) -> None:
        """A steady Sparkplug metric is only in its birth, which may be older than the search reaches."""
        for known in stored.births:
            if (known.topic, known.birth.offset) not in self._births and len(self._births) < SERIES_MAX:
                self._births.add((known.topic, known.birth.offset))
                self._take(birth_as_stored(known, stored.births))
        self._take(stored)

    def _take(self, stored: StoredMessage) -> None:
        topic, count = stored.message.topic.decode(errors="replace"), len(self.found)
        place = place_of(stored.message, stored.arrived)
        rules, is_own = self.rules_of(topic, place), bool(ends_in(stored.message.props))
        own_topic, stored_topic = data_topic(topic), data_topic(rules.stored_topic(topic))
        if topic.startswith(SPARKPLUG) and (born := data_topic(topic.replace("DEATH/", "BIRTH/", 1))) != topic:
            self.born_at[born] = max(self.born_at.get(born, 0), stored.message.offset)
        for read, tagged in self._values.outcomes(stored, topic, rules):
            if not place.ends and not read.historical:
                series = None if tagged is None else Series(stored_topic, tagged.name)
                self._note_sent(own_topic, LastValue(read, series, stored.message.offset, stored.arrived))
            if tagged is None:
                continue
            series, time = Series(stored_topic, tagged.name), tagged.time or stored.arrived
            if series in self.found or len(self.found) < SERIES_MAX:
                self.heard_at[series] = max(self.heard_at.get(series, 0), 0 if is_own else stored.arrived)
            known = self.found.get(series)
            if (known is None and len(self.found) < SERIES_MAX) or (known is not None and time >= known.time):
                has_ended = tagged.value is None and tagged.quality == BAD
                self.found[series] = LastRow(
                    own_topic,
                    read.name,
                    tagged.unit,
                    tagged.declared_type,
                    time,
                    stored.arrived,
                    has_ended,
                    tagged.value,
                    read.whole,
                    read.prefix,
                    is_own,
                    read.from_device,
                )
            if time <= self.scope.end_times.get(series, 0) and not place.ends:
                held = self.held.get(series)
                if held is None or time >= (held.read.time or held.arrived):
                    self.held[series] = LastValue(read, series, stored.message.offset, stored.arrived)
            if series in self.found:
                lead_ms = time - stored.arrived
                self.lead_ms[own_topic] = max(self.lead_ms.get(own_topic, lead_ms), lead_ms)
        self._fruitless[topic] = 0 if len(self.found) > count else self._fruitless.get(topic, 0) + 1

    def _note_sent(self, topic: str, last: LastValue) -> None:
        known = self.sent.get(topic, {}).get(last.read.name)
        if known is None and self._sent_count >= SERIES_MAX:
            return
        self._sent_count += known is None
        if known is not None and _recency(topic, last) <= _recency(topic, known):
            return
        self.sent.setdefault(topic, {})[last.read.name] = last
        if last.series is not None:
            is_only_feeder = known is not None and self.fed_at.get(last.series) == known.arrived
            self.fed_at[last.series] = max(0 if is_only_feeder else self.fed_at.get(last.series, 0), last.arrived)


def _recency(topic: str, last: LastValue) -> tuple[int, int, int]:
    """A plain device's buffer may arrive after newer values. Sparkplug marks its buffers, and a birth has old times."""
    time = 0 if topic.startswith(SPARKPLUG) else last.read.time or last.arrived
    return time, last.arrived, last.offset
