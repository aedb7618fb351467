"""Find where a counter has begun again on the same topic, as it does when its meter is swapped. Times are UTC ms.

A counter only rises. So a few readings from the past show whether it has fallen, and a bisection finds the place.
"""

import contextlib
from collections.abc import Collection, Iterable, Iterator
from decimal import Decimal
from itertools import islice, pairwise
from typing import Final, NamedTuple, final

from gateway.broker.features.conversion.rules_in_force import BY_TIME, Place, Rules
from gateway.broker.history.reader import Reading, Selection
from gateway.broker.history.stored_message import StoredMessage
from gateway.broker.machines.sources import data_topic
from gateway.broker.services.series.stored_values import StoredValues
from gateway.broker_access.stored_revisions import stored_revisions
from gateway.common.base.carried_decisions import ends_in
from gateway.common.base.source_tags import TopicTags
from gateway.common.changes.differences import TAG
from gateway.common.settings.groups.counts import Count, carried, number_text
from gateway.common.settings.groups.input import InputRow
from gateway.common.settings.table import Settings
from gateway.common.util.times import utc_ms
from gateway.manage.gateway import Gateway
from gateway.values.model import BAD
lazy from gateway.manage.editing.recording import read_records

DAY_MS: Final = 86_400_000
YOUNG_MS: Final = 600_000
LAST_DAY_MS: Final = (DAY_MS, 3_600_000, YOUNG_MS)  # how long ago the readings were taken that are compared
EARLIER_DAYS_MS: Final = (7 * DAY_MS, 4 * DAY_MS, 3 * DAY_MS, 2 * DAY_MS)
NEAR_ZERO: Final = Decimal("0.01")  # of the former count: a first count up to this was counted on the machine itself
SEARCHED_MAX: Final = 2000  # messages in which one reading is looked for
_PER_TOPIC_MAX: Final = 20  # of those, if readings of many topics are looked for
_SCANNED_MS: Final = 60_000  # a bisection ends at a period of this length
_RESTART_MS: Final = 5000  # within which a changed input has published its last value with the former tags


class Field(NamedTuple):
    topic: str  # for Sparkplug that of the data
    address: str


class CountReading(NamedTuple):
    """Readings sort by arrival. Those of one millisecond, such as a birth and its first data, count as rising."""

    arrived: int
    total: Decimal  # as the meter has it: without scale, offset and the counts of former meters


class Restart(NamedTuple):
    field: Field
    last: CountReading  # of the former meter
    first: CountReading  # of the new meter
    earlier: Decimal  # what the meters before the former one have counted

    @property
    def is_near_zero(self) -> bool:
        return self.first.total <= (self.earlier + self.last.total) * NEAR_ZERO

    @property
    def to_add(self) -> Decimal:
        """A meter that does not begin near zero has brought its count along from elsewhere."""
        return self.last.total if self.is_near_zero else self.last.total - self.first.total

    def as_count(self) -> Count:
        return Count(self.field.address, number_text(self.to_add), self.first.arrived, self.field.topic)


def has_fallen(earlier: CountReading, later: CountReading) -> bool:
    """Tell whether a count may have begun again. A measurement that merely wavers does not halve."""
    return earlier < later and 0 < earlier.total and 2 * later.total < earlier.total


def _offset_in(tags: TopicTags | None, address: str) -> Decimal:
    """Return the offset of a value before its scale."""
    rule = None if tags is None else tags.rule_of(address)
    if rule is None:
        return Decimal(0)
    _, _, scale, offset, *_ = rule.cells()
    return Decimal(offset) / Decimal(scale)


@final
class CountHistory:
    """The readings of counters in the history."""

    def __init__(self, gateway: Gateway, settings: Settings) -> None:
        self._gateway, self._options, self._values = gateway, settings.source_options, StoredValues()
        self._inputs = {row.topic: row for row in settings.input}
        self._counts = [count for rule in settings.source for count in rule.counts]
        self._counts += [count._replace(topic=row.topic) for row in settings.input for count in row.counts]

    def readings_in(self, messages: Iterable[StoredMessage]) -> Iterator[tuple[Field, CountReading]]:
        for stored in (stored for stored in messages if not ends_in(stored.message.props)):
            topic = stored.message.topic.decode(errors="replace")
            for value in self._values.of(stored, topic, Rules(self._options.for_topic(topic), None)).values:
                number = value.charted()
                is_number = isinstance(number, int | float) and not isinstance(number, bool)
                if is_number and value.quality != BAD and not value.historical:
                    field = Field(data_topic(topic), value.name)
                    yield field, CountReading(stored.arrived, self._as_counted(field, Decimal(repr(number))))

    def _as_counted(self, field: Field, number: Decimal) -> Decimal:
        plc = self._inputs.get(field.topic)
        return number if plc is None else plc.unscaled(field.address, number)

    def first_since(self, fields: Collection[Field], since: int) -> dict[Field, CountReading]:
        """Return the first reading of each field that belongs to its present meter, as far as the settings say."""
        found: dict[Field, CountReading] = {}
        for start in {max(since, self._continued_at(field)) for field in fields}:
            own = {field for field in fields if max(since, self._continued_at(field)) == start}
            found |= self._first_readings(own, start)
        return found

    def _first_readings(self, fields: set[Field], since: int) -> dict[Field, CountReading]:
        found: dict[Field, CountReading] = {}
        missing: dict[str, set[Field]] = {}
        for field in fields:
            missing.setdefault(field.topic, set()).add(field)
        left = dict.fromkeys(missing, max(_PER_TOPIC_MAX, SEARCHED_MAX // len(missing)))
        for stored in self._messages(missing.keys(), since, utc_ms()):
            if (topic := data_topic(stored.message.topic.decode(errors="replace"))) not in missing:
                continue
            found |= {field: reading for field, reading in self.readings_in([stored]) if field in missing[topic]}
            missing[topic] -= found.keys()
            left[topic] -= 1
            if not missing[topic] or not left[topic]:
                del missing[topic]
            if not missing:
                break
        return found

    def _messages(self, topics: Collection[str], since: int, until: int) -> Iterator[StoredMessage]:
        selection = Selection(since, until, lambda topic: data_topic(topic) in topics, is_quick=True)
        with contextlib.suppress(OSError):  # there is no history, or the health reports its fault
            yield from Reading(self._gateway.data_dir, selection, None, True)

    def _readings(self, field: Field, since: int, until: int, most: int | None = None) -> Iterator[CountReading]:
        messages = islice(self._messages([field.topic], since, until), most)
        return (reading for own, reading in self.readings_in(messages) if own == field)

    def _continued_at(self, field: Field) -> int:
        own = (count for count in self._counts if (count.topic, count.field) == field)
        return max((max(count.since, count.until) for count in own), default=0)

    def restart_of(self, field: Field, known: Iterable[CountReading]) -> Restart | None:
        """Return the last fall among the ``known`` readings, unless the count has caught up or was continued."""
        start = max(self._continued_at(field), self._retagged_at(field))
        readings = sorted(one for one in known if one.arrived >= start)
        falls = [pair for pair in pairwise(readings) if pair[1].total < pair[0].total]
        for last, first in reversed(falls):
            if readings[-1].total < last.total:
                earlier = carried(self._counts, field.address, field.topic)
                restart = Restart(field, *self._narrowed(field, last, first), earlier)
                return None if self._has_got_offset(restart) else restart
        return None

    def _has_got_offset(self, restart: Restart) -> bool:
        """Tell whether a person has continued the count with an offset in the tags."""
        gateway, (topic, address) = self._gateway, restart.field
        rules_of = stored_revisions(gateway.data_dir, gateway.settings, gateway.warn).as_stored()
        earlier = rules_of(topic, Place(BY_TIME, BY_TIME, restart.last.arrived)).tags
        added = _offset_in(self._options.tags_for(topic), address) - _offset_in(earlier, address)
        return topic not in self._inputs and added > (restart.last.total - restart.first.total) / 2

    def _retagged_at(self, field: Field) -> int:
        """A PLC's earlier values had another scale or address, so they cannot be compared with the later ones."""
        plc: InputRow | None = self._inputs.get(field.topic)
        if plc is None:
            return 0
        path = ["input", plc.name, "tags", field.address]
        for record in read_records(self._gateway):
            if any(one["path"][:TAG] == path and one.get("effect") for one in record["differences"]):
                return record["time_ms"] + _RESTART_MS
        return 0

    def _narrowed(self, field: Field, last: CountReading, first: CountReading) -> tuple[CountReading, CountReading]:
        """Return the two successive readings between which the count has fallen."""
        until = first.arrived
        while until - last.arrived > _SCANNED_MS:
            middle = (last.arrived + until) // 2
            found = next(self._readings(field, middle, until, SEARCHED_MAX), None)
            if found is not None and found.total >= last.total:
                last = found
            else:
                first, until = found or first, middle
        for reading in self._readings(field, last.arrived, until):
            if reading.total < last.total and reading.arrived > last.arrived:
                return last, reading
            last = max(last, reading, key=lambda own: (own.total, own.arrived))
        return last, first

    def restarts(self, fields: Collection[Field], latest: Iterable[StoredMessage]) -> list[Restart]:
        """Return the restarts of the last week. ``latest`` has the last messages of these fields."""
        known: dict[Field, list[CountReading]] = {field: [] for field in fields}
        for ago_ms in (*EARLIER_DAYS_MS, *LAST_DAY_MS):
            for field, reading in self.first_since(fields, utc_ms() - ago_ms).items():
                known[field].append(reading)
        for field, reading in self.readings_in(latest):
            known.get(field, []).append(reading)
        return [restart for field in fields if (restart := self.restart_of(field, known[field]))]

    def unusual_restarts(self, latest: dict[Field, CountReading], most: int) -> list[Restart]:
        """Return the falls to near zero of the last day, of the counters that have not fallen on earlier days."""
        samples = [self.first_since(latest, utc_ms() - ago_ms) for ago_ms in LAST_DAY_MS]
        known = {field: [sample[field] for sample in samples if field in sample] for field in latest}
        # A meter that is only minutes old has no earlier sample than its first count, which may be lower still.
        young = {field.topic for field, own in known.items() if own and own[0].arrived > utc_ms() - YOUNG_MS}
        messages = islice(self._messages(young, utc_ms() - YOUNG_MS, utc_ms()), SEARCHED_MAX) if young else ()
        for field, reading in self.readings_in(messages):
            if field in known and self._continued_at(field) <= reading.arrived <= latest[field].arrived:
                known[field].append(reading)
        fallen = [field for field, own in known.items() if any(has_fallen(one, latest[field]) for one in own)]
        earlier = [self.first_since(fallen, utc_ms() - ago_ms) for ago_ms in (*EARLIER_DAYS_MS, DAY_MS)]

        def has_only_risen(field: Field) -> bool:
            counts = [sample[field].total for sample in earlier if field in sample]
            return counts == sorted(counts)

        suspects = islice(filter(has_only_risen, fallen), most)
        found = (self.restart_of(field, [*known[field], latest[field]]) for field in suspects)
        return [restart for restart in found if restart is not None and restart.is_near_zero]
