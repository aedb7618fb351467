"""Find the fields that were in every message of a topic and have stopped, as after an update of the firmware.

Somebody is told, since the field may have been renamed. values/watch/fields.py ends its series. The evidence here is
samples of the history, which are the sparser the older they are. For Sparkplug, only the births count.
"""

from collections import deque
from collections.abc import Callable, Collection, Iterator, Set
from itertools import islice
from typing import Final, NamedTuple

from gateway.broker.features.conversion.rules_in_force import Rules, RulesOf, place_of
from gateway.broker.history.index import ANY_BEGINNING
from gateway.broker.history.reader import Reading, Selection
from gateway.broker.history.stored_message import StoredMessage, birth_as_stored
from gateway.broker.machines.sources import data_topic
from gateway.broker.machines.sources import of_topic as source_of
from gateway.broker.services.series.end_messages import is_continued, is_given
from gateway.broker.services.series.last_rows import Series
from gateway.broker.services.series.stored_values import StoredValues
from gateway.broker_access import history_flush
from gateway.broker_access.stored_revisions import stored_revisions
from gateway.common.base.carried_decisions import ends_in
from gateway.common.base.series_ends import FIRST_ROWS
from gateway.common.base.source_tags import SPARKPLUG
from gateway.common.base.value_options import SourceOptions
from gateway.common.settings.groups.source_parts import FORMER
from gateway.common.status.sources import StoppedField
from gateway.common.util.filter_index import index_of
from gateway.common.util.times import utc_ms
from gateway.manage.gateway import Gateway
from gateway.manage.machines.source_lookup import read_machines
from gateway.values.hinted import END_REMARK
from gateway.values.model import Value
from gateway.values.watch.fields import REGULAR_AFTER, STOPPED_AFTER

FOUND_MAX: Final = 50
TOPICS_MAX: Final = 500
_AGES_S: Final = (10, 80, 640, 5120, 40_960, 4 * 86_400, 30 * 86_400)  # at which the sampled periods begin
_PERIOD_MS_MAX: Final = 10 * 3_600_000
_SEARCHED_MAX: Final = 5000  # messages in one period
_LOGGED_BYTES_MAX: Final = 1 << 20  # about 2,000 messages of a period that only the queue has
_RUN: Final = 10  # messages of a topic, at each end of a period
_BYTES_MAX: Final = 16_384  # of a plain message that is sampled
_NEW_NAMES_MAX: Final = 10
_PRECISION_MS: Final = 1000  # of the time at which a field was renamed


class _Sample(NamedTuple):
    offset: int
    arrived: int
    topic: str
    addresses: dict[str, str]  # by the stored name
    is_end: bool  # the gateway has ended these series


def all_stopped_fields(gateway: Gateway) -> list[StoppedField]:
    """Return those of all machines, each with the name of its source."""
    found = stopped_fields(gateway, ["#"])
    if found:
        machines = read_machines(gateway)
        for field in found:
            if names := machines.names_of(source_of(field["topic"])):
                field["source"] = names[0]
    return found


def stopped_fields(gateway: Gateway, filters: Collection[str]) -> list[StoppedField]:
    """A filter may match a topic, or the topic under which its values are stored."""
    is_wanted = index_of(filters).overlaps
    revisions = stored_revisions(gateway.data_dir, gateway.settings, gateway.warn)
    today, polled = revisions.settings.source_options, {row.topic for row in gateway.settings.input}

    def is_sampled(topic: str) -> bool:
        if topic in polled or topic.startswith("$"):
            return False
        if is_wanted(topic):  # this spares doctor a look-up for each topic
            return True
        return any(map(is_wanted, revisions.stored_topics(topic)))

    by_series: dict[str, dict[int, _Sample]] = {}  # by the stored topic and the offset
    values, rules_of = StoredValues(), revisions.as_stored()
    for stored in _sampled_messages(gateway, is_sampled, revisions.beginnings_of(filters)):
        stored_topic, sample = _read(stored, values, rules_of, today)
        if sample.addresses:
            by_series.setdefault(stored_topic, {})[sample.offset] = sample
    in_use = {topic: own for topic, own in by_series.items() if not topic.removeprefix(SPARKPLUG).startswith(FORMER)}
    found = (field for topic, own in sorted(in_use.items()) for field in _judge(topic, sorted(own.values()), today))
    return list(islice(found, FOUND_MAX))


def renamed_since(gateway: Gateway, is_wanted: Callable[[str], bool], former: Set[str], new: Set[str]) -> int | None:
    """Return a time from which on the messages may have the new fields in place of the former ones.

    It is None if no sample has a new field, and 0 if no earlier sample has a former field.
    """
    history_flush.flush(gateway.ask)  # the change may be only seconds old
    rules_of = stored_revisions(gateway.data_dir, gateway.settings, gateway.warn).as_stored()
    values = StoredValues()

    def fields_of(stored: StoredMessage) -> set[str]:
        if ends_in(stored.message.props):  # the gateway's own
            return set()
        topic = stored.message.topic.decode(errors="replace")
        options = rules_of(topic, place_of(stored.message, stored.arrived)).options
        return {value.name for value in values.of(stored, topic, Rules(options, None)).values if is_sent(value)}

    last_with_former: dict[str, int] = {}  # by topic
    first_with_new: dict[str, int] = {}
    for stored in sorted(_sampled_messages(gateway, is_wanted), key=lambda stored: stored.message.offset):
        topic, sent = stored.message.topic.decode(errors="replace"), fields_of(stored)
        if sent & new:
            first_with_new.setdefault(topic, stored.arrived)
        elif sent & former and topic not in first_with_new:
            last_with_former[topic] = stored.arrived
    if not first_with_new:
        return None
    start = min(last_with_former.get(topic, 0) for topic in first_with_new)
    if not start or len(first_with_new) > 1:  # a search in each of many topics would be slow
        return start
    [(topic, end)] = first_with_new.items()

    def is_renamed_from(time_ms: int) -> bool:
        """Tell whether the next message with one of the fields has a new field."""
        selection = Selection(time_ms, end, lambda other: other == topic, beginnings=(topic,), is_quick=True)
        for stored in islice(_readable(Reading(gateway.data_dir, selection)), _SEARCHED_MAX):
            sent = fields_of(stored)
            if sent & new or sent & former:
                return bool(sent & new)
        return True

    return _last_time_before(is_renamed_from, start, end)


def is_sent(value: Value) -> bool:
    """Tell a value of the device from the null with which the gateway ends a series."""
    return value.remark != END_REMARK


def _last_time_before(has_happened: Callable[[int], bool], start: int, end: int) -> int:
    """Bisect a period, at whose start something has not happened yet."""
    while end - start > _PRECISION_MS:
        middle = (start + end) // 2
        if has_happened(middle):
            end = middle
        else:
            start = middle
    return start


def _sampled_messages(
    gateway: Gateway, is_sampled: Callable[[str], bool], beginnings: tuple[str, ...] = ANY_BEGINNING
) -> Iterator[StoredMessage]:
    now, topics = utc_ms(), set[bytes]()
    until = now + _PERIOD_MS_MAX
    births: set[tuple[str, int]] = set()
    for age_s in _AGES_S:
        since = now - 1000 * age_s
        firsts: dict[bytes, list[StoredMessage]] = {}
        lasts: dict[bytes, deque[StoredMessage]] = {}
        last = min(until, since + _PERIOD_MS_MAX)
        selection = Selection(
            since, last, is_sampled, beginnings=beginnings, is_quick=True, logged_bytes_max=_LOGGED_BYTES_MAX
        )
        for stored in islice(_readable(Reading(gateway.data_dir, selection)), _SEARCHED_MAX):
            message = stored.message
            if len(topics) < TOPICS_MAX:
                topics.add(message.topic)
            if message.topic not in topics:
                continue
            topic = message.topic.decode(errors="replace")
            is_birth = data_topic(topic) != topic
            if marked := ends_in(message.props):
                if marked != FIRST_ROWS:  # which have only some of the fields
                    yield stored
            elif topic.startswith(SPARKPLUG) and not is_birth:
                new = [known for known in stored.births if (known.topic, known.birth.offset) not in births]
                births.update((known.topic, known.birth.offset) for known in new)
                yield from (birth_as_stored(known, stored.births) for known in new)
            elif is_birth or len(message.payload) <= _BYTES_MAX:
                run = firsts.setdefault(message.topic, [])
                (run if len(run) < _RUN else lasts.setdefault(message.topic, deque(maxlen=_RUN))).append(stored)
        for kept in (*firsts.values(), *lasts.values()):
            yield from kept
        until = since - 1


def _readable(reading: Reading) -> Iterator[StoredMessage]:
    try:
        yield from reading
    except OSError:  # there is no history, or the health reports its fault
        return


def _read(stored: StoredMessage, values: StoredValues, rules_of: RulesOf, today: SourceOptions) -> tuple[str, _Sample]:
    """Read a source's messages with its latest options and tags, since their change is not the device's doing."""
    topic, place = stored.message.topic.decode(errors="replace"), place_of(stored.message, stored.arrived)
    rules = rules_of(topic, place)
    stored_topic = data_topic(rules.stored_topic(topic))
    now = today.tags_for(topic)
    has_left = now is None or data_topic(now.topic) != stored_topic
    is_replaced = has_left and any(own.for_series(stored_topic) for own in today.tag_sets)
    if not place.ends and not is_replaced:
        rules = rules_of(topic, place._replace(for_options=0, for_tags=0, arrived=0))
    pairs = list(values.pairs(stored, topic, rules))
    is_farewell = all(read.bare_text or not is_sent(read) for read, _ in pairs)  # it stands for the series that it ends
    addresses = {  # a device's prefix is no change of its fields
        tagged.name.removeprefix(f"{read.prefix}/" if read.prefix else ""): read.address()
        for read, tagged in pairs
        if is_farewell or is_sent(read)
    }
    sample = _Sample(stored.message.offset, stored.arrived, data_topic(topic), addresses, bool(place.ends))
    return data_topic(rules.stored_topic(topic)), sample


def _judge(stored_topic: str, samples: list[_Sample], today: SourceOptions) -> Iterator[StoppedField]:
    """The samples are in the order of their arrival."""
    regular_after, stopped_after = (1, 1) if stored_topic.startswith(SPARKPLUG) else (REGULAR_AFTER, STOPPED_AFTER)
    ended_at = {name: sample.offset for sample in samples if sample.is_end for name in sample.addresses}
    messages = [sample for sample in samples if not sample.is_end]
    positions: dict[str, list[int]] = {}
    for position, sample in enumerate(messages):
        for name in sample.addresses:
            positions.setdefault(name, []).append(position)
    for name, own in positions.items():
        was_regular = len(own) >= regular_after and own[-1] - own[0] + 1 == len(own)
        last, later = messages[own[-1]], messages[own[-1] + 1 :]
        if not was_regular or len(later) < stopped_after or ended_at.get(name, 0) > last.offset:
            continue
        series, address, topic = Series(stored_topic, name), last.addresses[name], later[-1].topic
        tags = today.tags_for(topic)
        rules = [] if tags is None else [tags.rule_of(sent) for sent in later[-1].addresses.values()]
        if any(rule is not None and rule.is_stored and rule.name == name for rule in rules):
            continue  # the next message continues it
        if is_given(tags, series, topic, address) or is_continued(today, series, address):
            new_names = [new for new in later[-1].addresses if positions[new][0] > own[-1]]
            yield {
                "topic": topic,
                "name": name,
                "address": address,
                "last_seen": last.arrived,
                "new_fields": [later[-1].addresses[new] for new in new_names[:_NEW_NAMES_MAX]],
            }
