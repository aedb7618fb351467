"""Find the tables and series that reach another machine's values, or that reach none."""

from collections.abc import Iterator
from typing import NamedTuple

from gateway.broker.machines.records import MachineRecord, Owned, Records, Sent
from gateway.common.base.acl import covers
from gateway.common.settings.groups.source import SourceRule
from gateway.common.settings.groups.source_parts import Part


class Intrusion(NamedTuple):
    """A machine's table applies to a topic of another."""

    table: Owned
    sent: Sent


def intruders_of(records: Records, record: MachineRecord) -> Iterator[Intrusion]:
    rule = record.rule
    for part in rule.parts if rule is not None and not records.is_group(record) else ():
        within = list(records.sent_within(part.filter))
        own = {sent.topic for sent in within if sent.sender is record}
        for sent in within:
            if sent.topic not in own and records.is_foreign(sent, record, part) and not _has_left(sent):
                table = records.table_around(sent.topic)
                if table is None or table.owner is record:
                    yield Intrusion(Owned(part, record), sent)


def _has_left(sent: Sent) -> bool:
    """The login of a replaced machine still has the topics of its former devices."""
    rule = sent.sender.rule
    if rule is None or not rule.series:
        return False
    return not any(covers(part.filter, sent.topic) for part in rule.present_parts)


def shadowed_tables(rules: list[SourceRule]) -> Iterator[tuple[SourceRule, SourceRule, Part]]:
    """Yield each source whose table never applies to a filter, with the earlier source that has the same filter."""
    first: dict[str, SourceRule] = {}
    for rule in (rule for rule in rules if rule.has_table):
        for part in rule.parts:
            if first.setdefault(part.filter, rule) is not rule:
                yield rule, first[part.filter], part
