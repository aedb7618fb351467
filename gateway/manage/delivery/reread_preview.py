"""Say which rows a resend with today's rules would overwrite, leave and add, from samples of the stored messages."""

from collections.abc import Callable, Iterator
from itertools import islice
from typing import Final, NamedTuple

from gateway.broker.features.conversion.rules_in_force import RulesOf, place_of
from gateway.broker.history.reader import Reading, Selection
from gateway.broker.history.revisions.revisions import Correction
from gateway.broker.history.stored_message import StoredMessage
from gateway.broker.machines import sources
from gateway.broker.services.series.stored_values import StoredValues
from gateway.broker_access import history_flush
from gateway.broker_access.stored_revisions import stored_revisions
from gateway.common.base.source_tags import is_of_source
from gateway.common.status.resend import Difference
from gateway.manage.gateway import Gateway
from gateway.manage.machines.count_periods import count_periods
from gateway.manage.machines.takeovers import takeovers
from gateway.values.model import Scalar

PERIODS_MAX: Final = 20  # the newest
NAMES_MAX: Final = 20  # in each list
_SAMPLES_MAX: Final = 200  # messages of each period
_LOOK_BACK_MS: Final = 60_000  # at first, from the end of a period
_LOOK_BACK_FACTOR: Final = 16


class _Period(NamedTuple):
    last: int  # UTC ms
    first: int
    filter: str
    source: str


class _Key(NamedTuple):
    """What identifies a row."""

    series: str
    name: str
    time: int


class _Row(NamedTuple):
    value: Scalar
    quality: int
    unit: str
    address: str  # the name that the device has sent


type _Rows = dict[_Key, _Row]


def differences(
    gateway: Gateway, receiver: str, since: int, until: int, reread: list[str], may_read: Callable[[str], bool]
) -> list[Difference]:
    """``receiver`` is the destination's ``Stamp.receiver``. A period whose samples do not differ is left out."""
    history_flush.flush(gateway.ask)
    starts = takeovers(gateway, reread, since)
    original = stored_revisions(gateway.data_dir, gateway.settings, gateway.warn)
    corrected = stored_revisions(gateway.data_dir, gateway.settings, gateway.warn)
    corrections = [
        correction._replace(start=max(correction.start, starts.get(correction.filter, correction.start)))
        for correction in corrected.corrections(receiver, reread, count_periods(gateway, reread))
    ]
    periods = {period for correction in corrections for period in _periods(correction, since, until)}
    for correction in corrections:
        correction.timeline.assign(correction.digest, correction.start, correction.end)
    destination = original.today.receivers.get(receiver)

    def is_taken(topic: str) -> bool:
        return (destination is None or not destination.filters or destination.takes(topic)) and may_read(topic)

    found: list[Difference] = []
    for period in sorted(periods)[-PERIODS_MAX:]:
        samples = _samples(gateway, period, is_taken)
        difference = _compare(period, samples, original.as_sent_to(receiver), corrected.as_sent_to(receiver))
        if difference["overwritten"] or difference["left"] or difference["added"]:
            _add(found, difference)
    return found


def _add(found: list[Difference], later: Difference) -> None:
    """Join the periods that overlap and say the same, as those of an option and of a tag do."""
    for known in found:
        if known["to"] + 1 >= later["from"] and {**known, "from": 0, "to": 0} == {**later, "from": 0, "to": 0}:
            known["from"], known["to"] = min(known["from"], later["from"]), later["to"]
            return
    found.append(later)


def _periods(correction: Correction, since: int, until: int) -> Iterator[_Period]:
    steps = correction.timeline.by_time
    until = min(until, correction.end.utc - 1) if correction.end else until
    for step, end in zip(steps, [*(later.start for later in steps[1:]), until + 1], strict=True):
        first, last = max(step.start, since, correction.start.utc), min(end - 1, until)
        if step.digest != correction.digest and first <= last:
            yield _Period(last, first, correction.filter, correction.source)


def _compare(period: _Period, samples: list[StoredMessage], original: RulesOf, corrected: RulesOf) -> Difference:
    overwritten: set[str] = set()
    left: set[str] = set()
    left_under: set[str] = set()
    added: set[str] = set()
    doubled: set[str] = set()
    values = StoredValues()
    for stored in samples:
        before, after = _rows(values, stored, original), _rows(values, stored, corrected)
        overwritten.update(key.name for key in before if key in after and after[key] != before[key])
        left.update(key.name for key in before.keys() - after.keys())
        left_under.update(_place_of(key.series) for key in before.keys() - after.keys())
        added.update(key.name for key in after.keys() - before.keys())
        doubled.update(_doubled(before, after))
    return {
        "source": period.source or period.filter,
        "from": period.first,
        "to": period.last,
        "overwritten": sorted(overwritten)[:NAMES_MAX],
        "left": sorted(left)[:NAMES_MAX],
        "left_under": sorted(left_under)[:NAMES_MAX],
        "added": sorted(added)[:NAMES_MAX],
        "has_more": max(len(overwritten), len(left), len(added)) > NAMES_MAX,
        "doubled": sorted(doubled)[:NAMES_MAX],
    }


def _place_of(series: str) -> str:
    return sources.node_of(sources.of_topic(series)) or series


def _doubled(before: _Rows, after: _Rows) -> set[str]:
    """Name the readings of one message whose old row stays beside a new row of the same address or value."""
    added = [after[key] for key in after.keys() - before.keys()]
    addresses, values = {row.address for row in added}, {row.value for row in added}
    left = before.keys() - after.keys()
    return {key.name for key in left if before[key].address in addresses or before[key].value in values}


def _samples(gateway: Gateway, period: _Period, is_taken: Callable[[str], bool]) -> list[StoredMessage]:
    """Return messages from the end of the period. The search widens until it finds some."""

    def is_wanted(topic: str) -> bool:
        return (not period.filter or is_of_source(period.filter, topic)) and is_taken(topic)

    reach_ms = _LOOK_BACK_MS
    while True:
        first = max(period.first, period.last - reach_ms)
        selection = Selection(first, period.last, is_wanted, is_quick=True)
        found = list(islice(Reading(gateway.data_dir, selection), _SAMPLES_MAX))
        if found or first == period.first:
            return found
        reach_ms *= _LOOK_BACK_FACTOR


def _rows(values: StoredValues, stored: StoredMessage, rules_of: RulesOf) -> _Rows:
    topic = stored.message.topic.decode(errors="replace")
    rules = rules_of(topic, place_of(stored.message, stored.arrived))
    series = rules.stored_topic(topic)
    return {
        _Key(series, value.name, value.time or stored.arrived): _Row(value.value, value.quality, value.unit, sent.name)
        for sent, value in values.pairs(stored, topic, rules)
    }
