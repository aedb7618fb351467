"""Find the tag tables and replacements that store wrong rows, and the named fields that have stopped.

The health gets ``problems``. Doctor also gets the affected rows, the fix, and the resend that corrects the past.
"""

import shlex
from collections.abc import Iterator
from typing import Final

from gateway.broker.features.conversion.rules_in_force import Rules
from gateway.broker.history.revisions.revisions import NOBODY
from gateway.broker.machines.records import MachineRecord, Records
from gateway.broker.machines.sources import ANY, of_topic, topics_text
from gateway.broker_access.stored_revisions import stored_revisions
from gateway.common.base.acl import covers
from gateway.common.base.source_tags import ALL_PARTS, SPARKPLUG
from gateway.common.base.topics import overlap, without_share
from gateway.common.base.wording import first_few
from gateway.common.problems import catalogue
from gateway.common.problems.problem import Found, argument
from gateway.common.settings.groups.source import SourceRule, options_of
from gateway.common.settings.table import Settings
from gateway.common.util.filter_index import index_of
from gateway.common.util.safe_csv import utc_text
from gateway.common.util.times import utc_ms
from gateway.manage.editing.current_messages import current_messages
from gateway.manage.gateway import Gateway
from gateway.manage.machines.counter_names import is_named_like_counter, may_have_counter
from gateway.manage.machines.source_directory import LISTED_MS
from gateway.manage.machines.source_lookup import read_records, traffic_rows
from gateway.manage.machines.table_faults import Intrusion, intruders_of, shadowed_tables
lazy from gateway.broker.services.series.stored_values import StoredValues  # these load the Sparkplug decoder
lazy from gateway.common.status.row_changes import row_text
lazy from gateway.manage.editing.row_preview import changed_rows
lazy from gateway.manage.machines.counters import fallen_counters, restarted_counters
lazy from gateway.manage.machines.stopped_fields import is_sent, stopped_fields

FAULTS_MAX: Final = 20  # of each kind
_NAMED_MAX: Final = 3
_ROWS_MAX: Final = 5


def problems(gateway: Gateway, settings: Settings) -> list[Found]:
    with_tables = [rule for rule in settings.source if rule.has_table]
    fallen = _fallen_counts(gateway, settings)
    if not with_tables:
        return fallen
    records = read_records(gateway)
    found = [
        catalogue.TABLE_COVERS_OTHER.found(
            record.name,
            other=first_few(_senders(own), _NAMED_MAX),
            topic=topics_text([one.sent.topic for one in own], _NAMED_MAX),
            name=_to_change(record, own),
            machine=argument(_to_change(record, own)),
        )
        for record, own in _intrusions(records, with_tables, utc_ms() - LISTED_MS, of_logins=True)
    ]
    found += {one.subject: one for one in (*_restarted_counts(gateway, records, with_tables), *fallen)}.values()
    return [*found, *_stopped_fields(gateway, records, settings)]


def _intrusions(
    records: Records, rules: list[SourceRule], since: int, of_logins: bool
) -> Iterator[tuple[MachineRecord, list[Intrusion]]]:
    """A client without a login of its own may be a person's test, so only doctor names it."""
    for record in (records.of_declaration(rule.name) for rule in rules):
        recent = [one for one in intruders_of(records, record) if one.sent.times.last >= since]
        if own := [one for one in recent if one.sent.login or not of_logins]:
            yield record, own


def _senders(intrusions: list[Intrusion]) -> list[str]:
    return sorted({one.sent.sender.title for one in intrusions})


def _to_change(record: MachineRecord, intrusions: list[Intrusion]) -> str:
    """A former device that is now on another machine needs a claim by that machine."""
    return intrusions[0].sent.sender.name if intrusions[0].table.part.is_former else record.name


def _restarted_counts(gateway: Gateway, records: Records, rules: list[SourceRule]) -> Iterator[Found]:
    """The history is searched only on the day after the swap of a device that was replaced in advance."""
    for rule in (rule for rule in rules if rule.also):
        feeding = [part for part in rule.also if part.is_former and not part.is_set_apart]
        old_last, new_last = (
            max((one.times.last for part in parts for one in records.sent_within(part.filter)), default=0)
            for parts in (feeding, rule.present_parts)
        )
        if not utc_ms() - LISTED_MS < old_last < new_last:
            continue
        if names := restarted_counters(gateway, feeding, rule.present_parts):
            yield _count_restarted(records.of_declaration(rule.name).name, names)


def _fallen_counts(gateway: Gateway, settings: Settings) -> list[Found]:
    """Find the meters that were swapped without a change of their topic or address."""
    named = (
        rule for rule in settings.source if any(is_named_like_counter(tag.name, "", tag.unit) for tag in rule.tags)
    )
    with_named_counters = index_of(filter for rule in named for filter in rule.filters)
    current = [
        stored
        for stored in current_messages(gateway, [ANY, SPARKPLUG + ANY])
        if may_have_counter(stored.message.topic, stored.message.payload)
        or with_named_counters.overlaps(stored.message.topic.decode())
    ]
    if not current:
        return []
    fallen = fallen_counters(gateway, settings, current, FAULTS_MAX)
    if not fallen:
        return []
    records, by_machine = read_records(gateway), dict[str, list[str]]()
    for field, name in fallen.items():
        for machine in records.names.names_of(of_topic(field.topic))[:1]:
            by_machine.setdefault(records.common_names().get(machine, machine), []).append(name)
    return [_count_restarted(machine, list(dict.fromkeys(names))) for machine, names in by_machine.items()]


def _count_restarted(machine: str, names: list[str]) -> Found:
    counters = " --counter ".join(map(argument, names))
    return catalogue.COUNT_RESTARTED.found(machine, names=first_few(names, _NAMED_MAX), name=names[0], counter=counters)


def _stopped_fields(gateway: Gateway, records: Records, settings: Settings) -> Iterator[Found]:
    """The history is searched only for the machines whose current messages lack a named field."""
    if not (suspects := _lacking_fields(gateway, settings)[:FAULTS_MAX]):
        return
    options, names = options_of(suspects), dict[str, list[str]]()
    watched = [own for rule in suspects for part in rule.present_parts for own in (part.filter, part.stored_filter)]
    for field in stopped_fields(gateway, watched):
        tags, source = options.tags_for(field["topic"]), of_topic(field["topic"])
        rule = next((rule for rule in suspects if any(covers(own, source) for own in rule.filters)), None)
        if rule is not None and tags is not None and tags.rule_of(field["address"]) is not None:
            names.setdefault(records.of_declaration(rule.name).name, []).append(field["name"])
    for machine, own in names.items():
        yield catalogue.NAMED_FIELD_STOPPED.found(machine, names=first_few(own, _NAMED_MAX))


def _lacking_fields(gateway: Gateway, settings: Settings) -> list[SourceRule]:
    rules = [rule for rule in settings.source if any(tag.is_stored for tag in rule.tags)]
    if not rules:
        return []
    options, values = settings.source_options, StoredValues()
    given: dict[str, set[str]] = {}  # the stored names, by topic or node
    for stored in current_messages(gateway, [part.filter for rule in rules for part in rule.present_parts]):
        topic = stored.message.topic.decode()
        pairs = values.pairs(stored, topic, Rules(options.for_topic(topic), options.tags_for(topic)))
        given.setdefault(of_topic(topic), set()).update(tagged.name for read, tagged in pairs if is_sent(read))
    topics, lacking = index_of(given), []
    for rule in rules:
        own = [given[topic] for part in rule.present_parts for topic in topics.overlapping(part.filter)]
        names = {name for sent in own for name in sent}
        named = {tag.name for tag in rule.tags if tag.is_stored and not tag.name.endswith(ALL_PARTS)}
        if own and not named <= names:
            lacking.append(rule)
    return lacking


# For doctor


def faults(gateway: Gateway) -> Iterator[Found]:
    settings = gateway.settings
    with_tables = [rule for rule in settings.source if rule.has_table]
    records = read_records(gateway)
    for record, own in list(_intrusions(records, with_tables, 0, of_logins=False))[:FAULTS_MAX]:
        topics, part = [one.sent.topic for one in own], own[0].table.part
        assert record.rule is not None
        resends = [] if part.is_former else _resends(gateway, record.rule, part.filter, topics)
        yield catalogue.TABLE_ROWS_OF_OTHER.found(
            record.title,
            part=part.subject,
            other=first_few(_senders(own), _NAMED_MAX),
            rows=_rows(gateway, topics, [other for other in settings.source if other is not record.rule]),
            fix=_fix([_to_change(record, own)], resends),
        )
    for rule, earlier, part in list(shadowed_tables(settings.source))[:FAULTS_MAX]:
        record = records.of_declaration(rule.name)
        topics = [sent.topic for sent in records.sent_within(part.filter) if sent.sender is record] or [part.filter]
        names = [records.of_declaration(own.name).name for own in (rule, earlier)]
        resends = [f"{own} --reread {rule.name}" for own in _resends(gateway, earlier, part.filter, topics)]
        yield catalogue.TABLE_NEVER_APPLIED.found(
            record.title,
            part=part.subject,
            other=names[1],
            rows=_rows(gateway, topics, [other for other in settings.source if other is not earlier]),
            fix=_fix(names, resends),
        )


def _fix(machines: list[str], resends: list[str]) -> str:
    fix = ", then ".join(f"forebay source topics {argument(name)}" for name in machines)
    return f"{fix}; to correct the past, then run: {', and '.join(resends)}" if resends else fix


def _rows(gateway: Gateway, topics: list[str], meant: list[SourceRule]) -> str:
    """Compare how the last values of these topics are stored with what the ``meant`` sources would give."""
    rows = [
        f"{row_text(row['after'])} on {row['topic']} is "
        + (f"stored as {row_text(row['before'])}" if row["before"] else "not stored")
        for row in changed_rows(gateway, topics, meant)[:FAULTS_MAX]
    ]
    return first_few(rows, _ROWS_MAX) or "none of the last values differs, but a new value may"


def _resends(gateway: Gateway, rule: SourceRule, filter: str, topics: list[str]) -> list[str]:
    """Return a command for each database that takes the topics, from the table's first day on."""
    timeline = stored_revisions(gateway.data_dir, gateway.settings, gateway.warn).books[NOBODY].tags.get(filter)
    first = next((step.start for step in timeline.by_time if step.digest), 0) if timeline else 0
    first = first or min((row.first for row in traffic_rows(gateway)), default=utc_ms())
    return [
        shlex.join(["forebay", "resend", row.name, "--since", utc_text(first)[:19] + "Z", "--reread", rule.name])
        for row in gateway.settings.output
        if any(overlap(without_share(own), topic) for own in row.topics for topic in topics)
    ]
