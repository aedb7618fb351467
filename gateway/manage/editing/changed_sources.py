"""Find the sources that a change touches, and refuse one that takes the topics or the series of another."""

from collections.abc import Iterator, Sequence
from typing import NamedTuple

from gateway.common.base.acl import covers
from gateway.common.base.source_tags import breadth_of
from gateway.common.errors import UsageError
from gateway.common.messages import message
from gateway.common.settings.groups.source import SourceRule
from gateway.common.settings.groups.source_parts import Part
from gateway.common.util.filter_index import FilterIndex


class ChangedSources(NamedTuple):
    before: list[SourceRule]
    after: list[SourceRule]
    filters: list[str]  # whose reading options, series or tags differ


class _Conflict(NamedTuple):
    kind: str  # "topics", "two tables" or "series"
    filters: frozenset[str]


def changed_sources(old: Sequence[SourceRule], new: Sequence[SourceRule]) -> ChangedSources:
    old_by_name = {rule.name: rule for rule in old}
    reparsed = [rule for rule in new if old_by_name.get(rule.name) is not rule]  # comparing all would take long
    after = [rule for rule in reparsed if old_by_name.get(rule.name) != rule]
    unchanged = {rule.name for rule in new}.difference(rule.name for rule in after)
    before = [rule for rule in old if rule.name not in unchanged]
    earlier, later = _rules_by_filter(before), _rules_by_filter(after)
    return ChangedSources(before, after, [own for own in later | earlier if earlier.get(own) != later.get(own)])


def _rules_by_filter(rules: list[SourceRule]) -> dict[str, object]:
    return {
        part.filter: (rule.values and rule.values._replace(zone=None), rule.table_of(part))
        for rule in rules
        if rule.has_table or rule.values is not None
        for part in rule.parts_with_later
    }


def require_no_new_conflict(old: Sequence[SourceRule], new: Sequence[SourceRule], changed: ChangedSources) -> None:
    """Raises UsageError. A conflict that the settings have already is left to doctor."""
    known = {(rule.name, part, rule.has_table) for rule in changed.before for part in rule.parts}
    if all((rule.name, part, rule.has_table) in known for rule in changed.after for part in rule.parts):
        return
    found = dict(_conflicts(changed.after, new))
    earlier = dict(_conflicts(changed.before, old)) if found else {}
    for conflict, text in found.items():
        if conflict not in earlier:
            raise UsageError(message("name_taken", "{text}", text=text))


def _conflicts(rules: list[SourceRule], everyone: Sequence[SourceRule]) -> Iterator[tuple[_Conflict, str]]:
    by_filter, by_series = FilterIndex[tuple[SourceRule, Part]](), FilterIndex[tuple[SourceRule, Part]]()
    for rule in rules:
        for part in rule.parts:
            by_filter.add(part.filter, (rule, part))
            by_series.add(part.stored_filter, (rule, part))
    for other in everyone:
        for theirs in other.parts:
            for rule, part in by_filter.overlapping(theirs.filter):
                has_table = rule.has_table or other.has_table
                if rule.name != other.name and has_table and breadth_of(part.filter) == breadth_of(theirs.filter):
                    text = f"{rule.name}: {part.subject} overlaps {theirs.subject} of the source {other.name}"
                    kind = "two tables" if rule.has_table and other.has_table else "topics"
                    yield _Conflict(kind, frozenset({part.filter, theirs.filter})), text + "; give each its own topics"
            for rule, part in by_series.overlapping(theirs.stored_filter):
                if rule.name != other.name and (_is_mixed(rule, part, theirs) or _is_mixed(other, theirs, part)):
                    text = f"{rule.name} would share the series {theirs.stored_head} with {other.name}"
                    yield _Conflict("series", frozenset({part.stored_filter, theirs.stored_filter})), text


def _is_mixed(rule: SourceRule, moved: Part, other: Part) -> bool:
    """Tell whether another source writes into a moved series. A group does not, nor a part of a replaced hub."""
    if not moved.series:
        return False
    own, theirs = breadth_of(moved.stored_filter), breadth_of(other.stored_filter)
    is_within_hub = any(part.filter != other.filter and covers(part.filter, other.filter) for part in rule.parts)
    return theirs == own or (theirs < own and not is_within_hub)
