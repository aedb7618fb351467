"""Run the last values of the changed sources through the old and the new settings, and compare the rows.

The series service decides in the same way which series end and begin. docs/design/machines.md has the rules.
"""

import dataclasses
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Final, NamedTuple, final

from gateway.broker.core.model.message import Message
from gateway.broker.features.conversion.rules_in_force import Rules
from gateway.broker.history.stored_message import StoredMessage
from gateway.broker.machines.sources import data_topic, of_topic, topics_text
from gateway.broker.services.series.end_messages import is_continued
from gateway.broker.services.series.last_rows import Series
from gateway.broker.services.series.stored_values import StoredValues
from gateway.common.base.source_tags import SPARKPLUG, breadth_of, is_of_source
from gateway.common.base.topics import matches, without_share
from gateway.common.base.value_options import DEFAULTS, SourceOptions
from gateway.common.base.wording import first_few
from gateway.common.settings.groups.source import SourceRule, options_of
from gateway.common.settings.groups.source_parts import Part
from gateway.common.settings.groups.source_tags import tag_set_of
from gateway.common.settings.table import Settings
from gateway.common.status.row_changes import BEGINS, CONTINUES, ENDS, RESCALED, MachineRows, RowChange, StoredRow
from gateway.common.status.sources import OwnedTopic
from gateway.common.util.filter_index import beginnings_around, index_of
from gateway.manage.draft import Example, RowPreview
from gateway.manage.editing.changed_sources import ChangedSources
from gateway.manage.editing.last_messages import known_topics, last_messages
from gateway.manage.gateway import Gateway
from gateway.values.model import Value

ROWS_MAX: Final = 200  # of one machine
MACHINES_MAX: Final = 20  # whose rows are shown
_NAMES_MAX: Final = 5
_CHARS_MAX: Final = 200  # of a text value


class _Field(NamedTuple):
    topic: str  # for Sparkplug that of the data
    address: str


class _Outcome(NamedTuple):
    """A field's last value, as it was read and as it is stored."""

    read: Value
    stored: Value | None
    series_topic: str
    arrived: int

    @property
    def series(self) -> Series | None:
        return None if self.stored is None else Series(self.series_topic, self.stored.name)


class _Section(NamedTuple):
    source: str  # the changed row
    machine: str
    is_other: bool
    is_former: bool


def preview(gateway: Gateway, old: Settings, new: Settings, changed: ChangedSources) -> RowPreview:
    present = [part.filter for rule in changed.after for part in rule.present_parts]
    own_filters = [*changed.filters, *present]
    filters = list(dict.fromkeys([*own_filters, *(example.like for example in gateway.draft.examples)]))
    known = known_topics(gateway, old, filters)
    sent = last_messages(gateway, old, filters, (topic["topic"] for topic in known))
    examples = _for_unsent_filters(gateway.draft.examples, sent)
    messages = _within(set(own_filters) - _out_of_use(changed, sent), sent)
    messages += [moved for example in examples for moved in _moved(sent, example)]
    comparison = _Comparison(old, new, filters, messages, [example.filter for example in examples])
    for example in examples:
        comparison.leave_out(example.filter, example.without)
    return _described(comparison, changed, known, examples)


def _for_unsent_filters(examples: Iterable[Example], messages: list[StoredMessage]) -> list[Example]:
    """A filter with messages of its own needs no example."""
    sent = index_of({stored.message.topic.decode(errors="replace") for stored in messages})
    return [example for example in examples if not sent.overlaps(example.filter)]


def _within(filters: set[str], messages: list[StoredMessage]) -> list[StoredMessage]:
    index = index_of(filters)
    return [stored for stored in messages if index.overlaps(stored.message.topic.decode(errors="replace"))]


def _described(
    comparison: _Comparison, changed: ChangedSources, known: list[OwnedTopic], examples: list[Example]
) -> RowPreview:
    """Return the rows of each machine, with the sentences and notes about them."""
    found = RowPreview([], {}, [], [])
    for section, rows in comparison.by_section(changed, known).items():
        _add_section(found, section, rows, changed)
    found.notes.extend(comparison.unscaled_texts())
    read = index_of({field.topic for field in comparison.fields})
    unsent = dict.fromkeys(example.filter for example in examples)
    if lacking := [filter for filter in unsent if read.overlaps(filter)]:
        found.notes.append(
            f"Nothing has arrived on {topics_text(lacking, _NAMES_MAX)} yet, "
            f"so these rows have the values of {topics_text([example.like for example in examples], _NAMES_MAX)}."
        )
    _add_unchecked(found, changed, [filter for filter in changed.filters if not read.overlaps(filter)])
    earlier = {rule.name: rule.values for rule in changed.before}
    if found.effects and any(rule.values != earlier.get(rule.name) for rule in changed.after):
        found.notes.append("The reading options apply to queued messages too.")
    if not found.effects:
        found.notes.append("This changes no row of the last values.")
    del found.machines[MACHINES_MAX:]
    return found


def changed_rows(gateway: Gateway, topics: list[str], sources: list[SourceRule]) -> list[RowChange]:
    """Return the rows of these topics that other sources in the settings would change."""
    settings = gateway.settings
    messages = last_messages(gateway, settings, topics, topics)
    comparison = _Comparison(settings, dataclasses.replace(settings, source=sources), topics, messages, [])
    return [row for row in map(comparison.change_of, comparison.fields) if row["is_changed"]]


def _out_of_use(changed: ChangedSources, messages: list[StoredMessage]) -> set[str]:
    """Return the filters of the devices that were replaced earlier, and whose successors have taken over."""
    arrivals = {stored.message.topic.decode(errors="replace"): stored.arrived for stored in messages}

    def last_of(parts: Iterable[Part]) -> int:
        filters = [part.filter for part in parts]
        return max((at for topic, at in arrivals.items() if any(matches(own, topic) for own in filters)), default=0)

    earlier = {part for rule in changed.before for part in rule.parts_with_later if part.is_former}
    return {
        part.filter
        for rule in changed.after
        for part in earlier.intersection(rule.parts_with_later)
        if part.is_set_apart or last_of(rule.present_parts) > last_of([part])
    }


def _moved(messages: Iterable[StoredMessage], example: Example) -> Iterator[StoredMessage]:
    """Give the messages of one filter the topics of another."""
    filter, like, tag_set = example.filter, example.like, tag_set_of(example.like, example.head, ())
    for stored in messages:
        if is_of_source(like, topic := stored.message.topic.decode(errors="replace")):
            message = Message(tag_set.for_topic(topic).topic.encode(), stored.message.payload, 1, False)
            message.offset, message.ingested_utc = stored.message.offset, stored.message.ingested_utc
            if is_of_source(filter, message.topic.decode()):
                yield stored._replace(message=message)


@final
class _Comparison:
    """``unsent`` has the filters whose messages are only examples."""

    def __init__(
        self, old: Settings, new: Settings, filters: list[str], messages: list[StoredMessage], unsent: list[str]
    ) -> None:
        self._unsent = index_of(unsent)
        earlier, self._later = _options_around(filters, old.source, new.source)
        self._before, self._after = _outcomes(messages, old, earlier), _outcomes(messages, new, self._later)
        self.fields = list(self._after | self._before)
        self._old_series = {one.series for field, one in self._before.items() if not self._is_example(field)}
        self._new_series = {one.series for one in self._after.values()}
        replaced = (rule for rule in old.source if rule.series)
        self._continued = index_of(part.stored_filter for rule in replaced for part in rule.present_parts)

    def leave_out(self, filter: str, addresses: Sequence[str]) -> None:
        self.fields = [one for one in self.fields if not (one.address in addresses and matches(filter, one.topic))]

    def _is_example(self, field: _Field) -> bool:
        return self._unsent.overlaps(field.topic)

    def by_section(self, changed: ChangedSources, known: list[OwnedTopic]) -> dict[_Section, list[RowChange]]:
        owners = {topic["topic"]: topic for topic in known}
        sections: dict[str, _Section] = {}
        found: dict[_Section, list[RowChange]] = {}
        for field in self.fields:
            if field.topic not in sections:
                sections[field.topic] = _section_of(field.topic, changed, owners)
            found.setdefault(sections[field.topic], []).append(self.change_of(field))
        return dict(sorted(found.items(), key=lambda pair: (not pair[0].is_other, pair[0].is_former, pair[0].machine)))

    def change_of(self, field: _Field) -> RowChange:
        old, new = self._before.get(field), self._after.get(field)
        before, after = _row_of(old), _row_of(new)
        is_changed = before != after
        if old is not None and old.series is not None and before is not None and not self._is_example(field):
            goes_on = old.series in self._new_series or is_continued(self._later, old.series, field.address)
            before["course"] = CONTINUES if goes_on else ENDS
        if new is not None and after is not None:
            is_moved = old is not None and old.series_topic != new.series_topic
            if is_moved and self._continued.overlaps(new.series_topic):  # its present device may never have sent
                after["course"] = CONTINUES
            elif new.series not in self._old_series:
                after["course"] = BEGINS
            elif before and old and old.series == new.series and before["value"] != after["value"]:
                after["course"] = RESCALED
            else:
                after["course"] = CONTINUES
        topic = _place_of(field.topic)
        return {"topic": topic, "address": field.address, "before": before, "after": after, "is_changed": is_changed}

    def unscaled_texts(self) -> list[str]:
        """Name the values that have a scale or an offset, although they are no numbers."""
        texts: dict[str, None] = {}
        for field, outcome in self._after.items():
            tags, value = self._later.tags_for(field.topic), outcome.read.charted()
            rule = None if tags is None or not isinstance(value, str | bool) else tags.rule_of(field.address)
            if rule is not None and rule.is_scaled and rule.is_stored:
                texts[field.address] = None
        names = first_few(list(texts), _NAMES_MAX)
        return [f"The scale and offset do not apply to {names}: it is no number."] if texts else []


def _options_around(filters: list[str], *versions: Sequence[SourceRule]) -> list[SourceOptions]:
    """Expand only the sources that can concern these filters, since a plant may have thousands."""
    index, near = index_of(filters), beginnings_around(filters)

    def concerns(rule: SourceRule) -> bool:
        return any(index.overlaps(part.filter) or index.overlaps(part.stored_filter) for part in rule.parts_with_later)

    def may_concern(rule: SourceRule) -> bool:
        return bool(rule.topic.startswith(near) or rule.node or rule.also or rule.series or rule.own_levels)

    return [options_of([rule for rule in rules if may_concern(rule) and concerns(rule)]) for rules in versions]


def _outcomes(messages: list[StoredMessage], settings: Settings, options: SourceOptions) -> dict[_Field, _Outcome]:
    """Keep the last value of each field. A topic is read as by the first database that takes it."""
    values = StoredValues()
    by_topic: dict[str, dict[str, _Outcome]] = {}
    for stored in messages:
        topic = stored.message.topic.decode(errors="replace")
        takers = (row for row in settings.output if any(matches(without_share(own), topic) for own in row.topics))
        rules = Rules(options.for_topic(topic, next((row.values for row in takers), DEFAULTS)), options.tags_for(topic))
        series_topic = data_topic(rules.stored_topic(topic))
        if data_topic(topic) != topic:  # a birth has all metrics that there are
            by_topic.pop(data_topic(topic), None)
        for read, tagged in values.outcomes(stored, topic, rules):
            if not read.historical:
                outcome = _Outcome(read, tagged, series_topic, stored.arrived)
                by_topic.setdefault(data_topic(topic), {})[read.name] = outcome
    return {_Field(topic, address): one for topic, own in sorted(by_topic.items()) for address, one in own.items()}


def _row_of(outcome: _Outcome | None) -> StoredRow | None:
    if outcome is None or (stored := outcome.stored) is None:
        return None
    value = stored.charted() if stored.is_scaled_text() else stored.value  # the text of a number in quotes stays
    return {
        "series": _place_of(outcome.series_topic),
        "name": stored.name,
        "value": value[:_CHARS_MAX] if isinstance(value, str) else value,
        "unit": stored.unit,
        "quality": stored.quality,
        "time": stored.time or outcome.arrived,
        "course": "",
    }


def _place_of(topic: str) -> str:
    """Return the topic itself, or GROUP/NODE[/DEVICE]."""
    levels = topic.split("/")
    return "/".join([levels[1], *levels[3:]]) if topic.startswith(SPARKPLUG) else topic


def _rule_around(topic: str, changed: ChangedSources) -> tuple[SourceRule, Part]:
    """Return the changed source with the narrowest filter for a topic. The new version comes first."""
    parts = [(rule, part) for rule in (*changed.after, *changed.before) for part in rule.parts_with_later]
    return min((pair for pair in parts if matches(pair[1].filter, topic)), key=lambda pair: breadth_of(pair[1].filter))


def _section_of(topic: str, changed: ChangedSources, owners: Mapping[str, OwnedTopic]) -> _Section:
    rule, part = _rule_around(topic, changed)
    title, owner = rule.label or rule.name, owners.get(of_topic(topic))
    if owner is None or part.is_former:
        return _Section(rule.name, title, False, part.is_set_apart and rule in changed.after)
    if not {rule.name, rule.login, rule.seen_as}.isdisjoint(owner["names"]):
        return _Section(rule.name, rule.label or owner["machine"], False, False)
    is_released = any(other.name in owner["names"] for other in changed.before)
    if rule.has_link:
        is_other = owner["is_distinct"] and not is_released
        return _Section(rule.name, owner["machine"] if is_other else title, is_other, False)
    is_group = len({one["machine"] for one in owners.values() if matches(part.filter, one["topic"])}) > 1
    return _Section(rule.name, owner["machine"] if is_group else title, False, False)


def _add_section(found: RowPreview, section: _Section, rows: list[RowChange], changed: ChangedSources) -> None:
    altered = [row for row in rows if row["is_changed"]]
    if not altered and (section.is_other or section.is_former):
        return
    rule = next(rule for rule in (*changed.after, *changed.before) if rule.name == section.source)
    summary = "its later values go to separate series" if section.is_former else _summary(altered)
    listed: MachineRows = {
        "machine": section.machine,
        "filters": [part.subject for part in rule.parts if part.is_former == section.is_former],
        "is_other": section.is_other,
        "is_former": section.is_former,
        "summary": summary,
        "rows": [*altered, *(row for row in rows if not row["is_changed"])][:ROWS_MAX],
        "more": max(0, len(rows) - ROWS_MAX),
    }
    found.machines.append(listed)
    told = len(found.effects.get(section.source, ()))  # one source may stand for many machines
    if not altered or told > MACHINES_MAX:
        return
    if told == MACHINES_MAX:
        sentence = "The rows of further machines change too."
    elif section.is_other:
        sentence = f"This also changes {section.machine}, whose topics lie within {first_few(listed['filters'], 3)}."
    elif section.is_former:
        sentence = "Later values of the former device go to separate series."
    elif section.machine in (rule.label, rule.name):
        sentence = f"{summary[0].upper()}{summary[1:]}."
    else:
        sentence = f"On {section.machine}, {summary}."
    found.effects.setdefault(section.source, []).append(sentence)


def _summary(altered: list[RowChange]) -> str:
    names: dict[str, dict[str, None]] = {}
    for row in altered:
        for wording, name in _consequences(row["before"], row["after"]):
            names.setdefault(wording, {})[name] = None
    parts = [wording.format(first_few(list(own), _NAMES_MAX)) for wording, own in names.items()]
    return "; ".join(parts) or ("some values are not stored" if altered else "no row changes")


def _consequences(before: StoredRow | None, after: StoredRow | None) -> Iterator[tuple[str, str]]:
    """Yield wordings, each with the name that it is about."""
    if before is not None and after is not None and before["series"] != after["series"]:
        is_new = after["course"] == BEGINS
        yield f"the values of {{}} go into {'new' if is_new else 'its existing'} series", after["name"]
        return
    if before is not None and before["course"] == ENDS:
        yield "the series of {} ends", before["name"]
    if after is None:
        return
    if after["course"] == BEGINS:
        yield "a series begins for {}", after["name"]
    elif after["course"] == RESCALED:
        yield "the series of {} gets other numbers", after["name"]
    elif before is None or before["name"] != after["name"]:
        yield "the series of {} continues with another field", after["name"]
    else:
        yield (
            f"the rows of {{}} get another {'unit' if before['unit'] != after['unit'] else 'time or quality'}",
            after["name"],
        )


def _add_unchecked(found: RowPreview, changed: ChangedSources, filters: list[str]) -> None:
    former = {part.filter for rule in changed.after for part in rule.also if part.is_former}
    found.unchecked.extend(filter for filter in filters if filter not in former)
    for rule in {rule.name: rule for rule in (*changed.before, *changed.after)}.values():
        earlier = (part for old in changed.before if old.name == rule.name for part in old.parts)
        own = list(dict.fromkeys(part.filter for part in (*rule.parts, *earlier) if part.filter in found.unchecked))
        if own:
            found.effects.setdefault(rule.name, []).append(
                f"No value of {topics_text(own, _NAMES_MAX)} is known, so its rows were not checked. "
                "They can get other names, numbers or times."
            )
