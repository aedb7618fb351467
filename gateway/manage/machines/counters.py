"""Find the counters of a replaced device, and continue their count with an offset for its successor."""

import contextlib
import re
import time
from collections.abc import Collection, Iterable, Sequence
from decimal import Decimal
from itertools import islice, pairwise
from pathlib import Path
from typing import Final, NamedTuple

from gateway.broker.features.conversion.rules_in_force import place_of
from gateway.broker.history.reader import Reading, Selection
from gateway.broker.history.stored_message import StoredMessage
from gateway.broker.machines.sources import data_topic
from gateway.broker.services.series.last_rows import REACH_MS
from gateway.broker.services.series.stored_values import StoredValues
from gateway.broker_access import history_flush
from gateway.broker_access.stored_revisions import stored_revisions
from gateway.common.base.source_tags import SPARKPLUG, is_of_source
from gateway.common.settings.groups.source_parts import FORMER, Part, rebased
from gateway.common.settings.groups.source_tags import SourceTag, tag_set_of
from gateway.common.settings.table import Settings
from gateway.common.util.times import utc_ms
from gateway.manage.editing.last_messages import last_messages
from gateway.manage.gateway import Gateway
from gateway.manage.machines.counter_names import is_named_like_counter, is_named_like_meter
from gateway.manage.machines.device_moves import in_force
from gateway.manage.machines.restarts import NEAR_ZERO, CountHistory, CountReading, Field, Restart, has_fallen

RISES_MIN: Final = 5  # that show a value to be a counter, whatever its name is
STEADY_MESSAGES_MAX: Final = 10_000  # of a node, in which the last change of a counter is looked for
FIRST_MESSAGES_MAX: Final = 2000  # of a new device, in which its first count is looked for
SEARCH_AGAIN_S: Final = 300.0  # a count can rise and begin again between two looks
_FLUSH_S: Final = 5.0
_MEASUREMENTS: Final = re.compile(r"power|volt|current|temp|pressure|humid|freq|rssi", re.IGNORECASE)
_TIMES: Final = re.compile(r"time|seq|\bts\b", re.IGNORECASE)


class Number(NamedTuple):
    """A series of numbers, with its last values from one device."""

    topic: str  # under which it is stored
    name: str
    address: str
    unit: str
    values: list[int | float]
    only_in: str = ""  # the topic of the Sparkplug birth that has the last value, if no later message has one
    arrived: int = 0  # UTC ms of the last value
    sent_on: str = ""  # the topic of its device; for Sparkplug that of the data

    @property
    def key(self) -> tuple[str, str]:
        """No two numbers of a device have the same."""
        return self.topic, self.address

    @property
    def field(self) -> Field:
        return Field(self.sent_on, self.address)

    def is_one_of(self, names: Collection[str]) -> bool:
        return self.name in names or self.address in names

    @property
    def last_text(self) -> str:
        return f"{Decimal(repr(self.values[-1])).normalize():f}"

    @property
    def is_counter(self) -> bool:
        steps = [later - earlier for earlier, later in pairwise(self.values)]
        if self.values[-1] <= 0 or min(steps, default=0) < 0 or _TIMES.search(self.name):
            return False
        if self.is_named_like_counter:
            return True
        return not _MEASUREMENTS.search(self.name) and sum(step > 0 for step in steps) >= RISES_MIN

    @property
    def is_named_like_counter(self) -> bool:
        return is_named_like_counter(self.name, self.address, self.unit)


def last_numbers(gateway: Gateway, parts: Sequence[Part], counters: Collection[str] = ()) -> list[Number]:
    """Return what the device with these parts has last stored in its machine's series.

    A Sparkplug node sends only changes. So a counter that is only in its birth may have changed before the last few
    messages. It is searched for further back, and is left out if its last value stays unknown. ``counters`` has the
    names or addresses of further ones.
    """
    messages = last_messages(gateway, gateway.settings, [part.filter for part in parts], ())
    numbers = _numbers_in(gateway, messages)
    counts = [one for one in numbers.values() if one.is_named_like_counter or one.is_one_of(counters)]
    for birth_topic in {count.only_in for count in counts} - {""}:
        birth = next(stored for stored in reversed(messages) if _topic_of(stored) == birth_topic)
        data = last_messages(gateway, gateway.settings, [data_topic(birth_topic)], (), STEADY_MESSAGES_MAX)
        since_birth = [stored for stored in data if stored.message.offset > birth.message.offset]
        found = _numbers_in(gateway, [birth, *since_birth])
        is_within_reach = not since_birth or since_birth[-1].arrived - birth.arrived < REACH_MS
        has_all_since_birth = len(since_birth) < STEADY_MESSAGES_MAX and is_within_reach
        for key in [key for key, number in numbers.items() if number.only_in == birth_topic]:
            if key in found and (has_all_since_birth or not found[key].only_in):
                numbers[key] = found[key]
            else:
                del numbers[key]
    # A device that has sent before it got the series has its earlier values in another series.
    latest = {number.field: number for number in sorted(numbers.values(), key=lambda number: number.arrived)}
    return [number for number in numbers.values() if latest[number.field] is number]


def _topic_of(stored: StoredMessage) -> str:
    return stored.message.topic.decode(errors="replace")


def _numbers_in(gateway: Gateway, messages: Iterable[StoredMessage]) -> dict[tuple[str, str], Number]:
    rules_of, values = stored_revisions(gateway.data_dir, gateway.settings, gateway.warn).as_stored(), StoredValues()
    today = gateway.settings.source_options  # a count must go on with today's name and scale
    found: dict[tuple[str, str], Number] = {}
    for stored in messages:
        topic = _topic_of(stored)
        rules = rules_of(topic, place_of(stored.message, stored.arrived))
        series = data_topic(rules.stored_topic(topic))
        if series.startswith((FORMER, SPARKPLUG + FORMER)):
            continue
        birth_topic = "" if data_topic(topic) == topic else topic
        for read, tagged in values.pairs(stored, topic, rules._replace(tags=today.tags_for(topic) or rules.tags)):
            value = tagged.charted()
            if isinstance(value, int | float) and not isinstance(value, bool):
                known = found.get((series, read.name))
                own = known.values if known is not None and known.name == tagged.name else []
                own.append(value)
                found[series, read.name] = Number(
                    series, tagged.name, read.name, tagged.unit, own, birth_topic, stored.arrived, data_topic(topic)
                )
    return found


def restarts_of(gateway: Gateway, parts: Sequence[Part], numbers: Sequence[Number]) -> list[Restart]:
    """Return where these numbers of a device have begun again on the same topic, without being continued."""
    if not numbers:
        return []
    latest = last_messages(gateway, gateway.settings, [part.filter for part in parts], ())
    return CountHistory(gateway, gateway.settings).restarts([number.field for number in numbers], latest)


def before_restart(settings: Settings, number: Number, restart: Restart) -> Number:
    """Return a counter with the last value of its former meter, as today's tags store it."""
    count, plc = float(restart.last.total), next((row for row in settings.input if row.topic == number.sent_on), None)
    if plc is not None:
        return number._replace(values=[plc.scaling_of(number.address).apply(count)])
    tags = settings.source_options.tags_for(number.sent_on)
    rule = None if tags is None else tags.rule_of(number.address)
    scaled = None if rule is None else rule.scaled(count)
    return number._replace(values=[count if scaled is None else scaled])


class _Look(NamedTuple):
    """The counts that a check of the health has seen."""

    machines: object  # their settings
    counts: dict[Field, CountReading]
    searched_at: float  # monotonic seconds of the search of the history that vouches for these counts

    def continues(self, earlier: _Look) -> bool:
        """Tell whether the same machines have the same counters, of which none has fallen since a recent search."""
        has_same_counters = earlier.machines == self.machines and self.counts.keys() <= earlier.counts.keys()
        if not has_same_counters or self.searched_at - earlier.searched_at > SEARCH_AGAIN_S:
            return False
        return not any(has_fallen(earlier.counts[field], count) for field, count in self.counts.items())


# By data folder, the last look that found no restart. An open page checks every few seconds, and a search is slow.
_last_quiet_looks: Final[dict[Path, _Look]] = {}


def fallen_counters(
    gateway: Gateway, settings: Settings, current: Sequence[StoredMessage], most: int
) -> dict[Field, str]:
    """Name the counters in these messages that have fallen to near zero in the last day, and usually only rise."""
    history, options = CountHistory(gateway, settings), settings.source_options
    latest: dict[Field, CountReading] = {}
    names: dict[Field, str] = {}
    for field, reading in sorted(history.readings_in(current)):
        tags = options.tags_for(field.topic)
        rule = None if tags is None else tags.rule_of(field.address)
        name, unit = (field.address, "") if rule is None else (rule.name, rule.unit)
        if is_named_like_meter(name, field.address, unit) and (rule is None or rule.is_stored):
            latest[field], names[field] = reading, name
    if not latest:
        return {}
    look = _Look((settings.source, settings.input), latest, time.monotonic())
    earlier = _last_quiet_looks.pop(gateway.data_dir, None)
    if earlier is not None and look.continues(earlier):
        _last_quiet_looks[gateway.data_dir] = look._replace(searched_at=earlier.searched_at)
        return {}
    history_flush.flush(gateway.ask, _FLUSH_S)
    restarts = history.unusual_restarts(latest, most)
    if not restarts:
        _last_quiet_looks[gateway.data_dir] = look
    return {restart.field: names[restart.field] for restart in restarts}


def restarted_counters(gateway: Gateway, former: Sequence[Part], present: Sequence[Part]) -> list[str]:
    """Return the names of the counters whose series has fallen since the present device took over."""
    counts = {(old.topic, old.name): old.values[-1] for old in last_numbers(gateway, former) if old.is_counter}
    numbers = last_numbers(gateway, present) if counts else []
    fallen = (
        new for new in numbers if (new.topic, new.name) in counts and new.values[-1] < counts[new.topic, new.name]
    )
    return list(dict.fromkeys(new.name for new in fallen))


def first_counts(gateway: Gateway, present: Sequence[Part], counters: Sequence[Number]) -> dict[tuple[str, str], float]:
    """Return the unscaled value with which the present device has followed each count of the former device.

    If it has not sent since, that is its last value from elsewhere.
    """
    if not counters:
        return {}
    stopped = min(counter.arrived for counter in counters)
    last = last_messages(gateway, gateway.settings, [part.filter for part in present], ())
    topics = {_topic_of(stored) for stored in last}  # only those that the caller may read
    first: list[StoredMessage] = []
    with contextlib.suppress(OSError):  # there is no history, or the health reports its fault
        selection = Selection(stopped + 1, utc_ms(), topics.__contains__, is_quick=True)
        first = list(islice(Reading(gateway.data_dir, selection, None, True), FIRST_MESSAGES_MAX))
    later = [stored for stored in last if stored.arrived > stopped]
    earlier = [stored for stored in last if stored.arrived <= stopped]

    rules_of, values = stored_revisions(gateway.data_dir, gateway.settings, gateway.warn).as_stored(), StoredValues()
    found: dict[tuple[str, str], float] = {}
    for stored in (*first, *later, *reversed(earlier)):
        topic = _topic_of(stored)
        for part in (part for part in present if is_of_source(part.filter, topic)):
            series = data_topic(tag_set_of(part.filter, part.stored_head, ()).for_topic(topic).topic)
            for read, _ in values.pairs(stored, topic, rules_of(topic, place_of(stored.message, stored.arrived))):
                if isinstance(number := read.charted(), int | float):
                    found.setdefault((series, read.name), number)
    return found


def _with_offset(row: SourceTag, number: Number, first_count: float) -> SourceTag:
    """A device that does not begin near zero has brought its count along from elsewhere."""
    last, first = Decimal(number.last_text), Decimal(repr(first_count)) * Decimal(row.scale or 1)
    is_near_zero = first <= last * NEAR_ZERO
    return row._replace(offset=f"{(last if is_near_zero else last - first).normalize():f}")


def offset_rows(
    number: Number, parts: Sequence[Part], tags: Sequence[SourceTag], first_count: float = 0
) -> list[SourceTag]:
    """Return the rows with which the present device, and no other, counts on from the former device's last value.

    There are none if the present device has the topics of the series, since a row for those applies to every device.
    """
    for part in (part for part in parts if part.series and not part.is_former):
        if part.is_node:
            selector = "/".join(number.topic.split("/")[4:])
            topic: str | None = f"{part.head}/{selector}".removesuffix("/")
        else:
            selector, topic = number.topic, rebased(number.topic, part.series, part.head)
        if topic is not None:
            addresses = dict.fromkeys([number.address, *(tag.address for tag in tags if tag.name == number.name)])
            rows = (in_force(tags, own, selector)._replace(topic=topic) for own in addresses)
            return [_with_offset(row, number, first_count) for row in rows]
    return []
