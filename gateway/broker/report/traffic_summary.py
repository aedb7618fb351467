"""Add the counts by source to a report. It runs outside the broker."""

from collections import defaultdict
from collections.abc import Container, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import cache
from itertools import repeat
from operator import add

from gateway.broker.core.model.traffic import wider
from gateway.broker.machines import sources
from gateway.broker.report.closures import Closed
from gateway.broker.report.coverage import Coverage, as_declared, given_to
from gateway.broker.report.state import RESUBSCRIBE_MS, Taken, stored_destinations
from gateway.broker.report.traffic import Run, TrafficRow
from gateway.common.base.acl import covers
from gateway.common.base.decoded_topics import sources_of
from gateway.common.base.destinations import SERVICE
from gateway.common.settings.groups.source import SourceRule
from gateway.common.settings.table import Settings
from gateway.common.status.report import UNKNOWN, VERDICTS, Report, SourceRow, UncollectedRow
from gateway.common.util.filter_index import FilterIndex, index_of


@dataclass(slots=True)
class Seen:
    """What one source has sent in a period. ``last`` is the time of its last message, whatever the period."""

    messages: int = 0
    estimated: bool = False
    last: int = 0
    pause: int = 0  # the longest between two messages of the period, if asked for
    _latest: int = 0  # the end of the previous run of the period

    def add(self, run: Run, first: int, last: int) -> None:
        """Count the part of a run that lies in the period from ``first`` to ``last``."""
        start, end, count, pause = run
        self.last = max(self.last, end)
        if end < first or start > last:
            return
        pause_before = start - self._latest if self._latest else 0
        self.pause = max(self.pause, pause, pause_before)
        self._latest = end
        if first <= start and end <= last:
            self.messages += count
            return
        self.estimated = True
        if first <= start or end <= last or last - first > pause:  # otherwise the period may lie within a pause
            self.messages += max(1, round(count * (min(end, last) - max(start, first)) / (end - start)))


def seen_in(rows: Iterable[TrafficRow], first: int, last: int, with_pauses: bool = False) -> dict[str, Seen]:
    """Return every recorded source. Only the rows that the period divides are read run by run."""
    found: defaultdict[str, Seen] = defaultdict(Seen)
    messages: dict[str, int] = {}
    latest: dict[str, int] = {}
    for row in sorted(rows, key=lambda row: row.last):
        inside, outside = first <= row.first and row.last <= last, row.last < first or row.first > last
        if outside or (inside and not with_pauses):
            names, counts, lasts = row.totals()
            latest.update(zip(names, lasts, strict=True))
            if inside:
                messages.update(
                    zip(names, map(add, counts, map(messages.get, names, repeat(0)), strict=True), strict=True)
                )
            continue
        for name, runs in row.runs().items():
            for run in runs:
                found[name].add(run, first, last)
    for name, time in latest.items():
        seen = found[name]
        seen.messages, seen.last = seen.messages + messages.get(name, 0), max(seen.last, time)
    return dict(found)


def topic_group(source: str) -> str:
    """Return a filter for a topic and its siblings, to list or suggest topics without a known client. A node stays as
    it is, and a rest of many sources gives "".
    """
    if not sources.node_of(source) and source.startswith(("#", sources.SPARKPLUG)):
        return ""
    return wider(source, -1) if source.count("/") > 1 and not source.endswith("#") else source


def rule_index(rules: Iterable[SourceRule]) -> FilterIndex[SourceRule]:
    index = FilterIndex[SourceRule]()
    for rule in rules:
        for filter in rule.filters:
            index.add(filter, rule)
    return index


def rules_of(index: FilterIndex[SourceRule], name: str) -> list[str]:
    """Return the names of the declared sources to which a recorded one belongs."""
    around = (rule for rule in index.overlapping(name) if any(covers(filter, name) for filter in rule.filters))
    return list(dict.fromkeys(rule.name for rule in around))


def members(rules: Iterable[SourceRule], names: Iterable[str]) -> dict[str, list[str]]:
    """Return the recorded sources that belong to each declared one, by its name."""
    declared = list(rules)
    index = rule_index(declared)
    found: dict[str, list[str]] = {rule.name: [] for rule in declared}
    for name in names if found else ():
        for rule in rules_of(index, name):
            found[rule].append(name)
    return found


def with_sources(
    report: Report,
    rows: Sequence[TrafficRow],
    stored: Mapping[str, bytes],
    last: int,
    source: str,
    settings: Settings,
    topics: Sequence[str] = (),
    side_topics: Container[str] = (),
) -> Report:
    """Add the sources. A selected ``source`` is ``unknown`` unless it has sent something, and all to a destination.

    If it is the name of a machine, ``topics`` has its filters. Its ``side_topics`` need no destination.
    """
    decoded = sources_of(settings.decoded_prefix, source.rstrip("/#") + "/#") if settings.decoded_enabled else []
    names = [source, *decoded] if source.startswith(settings.decoded_prefix + "/") else [source]
    seen = seen_in(rows, report["from"], last)
    if topics:
        index = index_of(topics)
        seen = {
            name: traffic for name, traffic in seen.items() if any(covers(own, name) for own in index.overlapping(name))
        }
    elif source:
        seen = {
            name: traffic
            for name, traffic in seen.items()
            if any(sources.selected_by(name, wanted) for wanted in names)
        }
    coverage = _coverage(report, stored, settings)

    def row(filter: str, declared: str | None, own: list[str]) -> SourceRow:
        sending = [name for name in own if seen[name].messages] or [filter]
        return {
            "source": sources.node_of(filter) or filter,
            "declared": declared,
            "messages": sum(seen[name].messages for name in own),
            "estimated": any(seen[name].estimated for name in own),
            "last_seen": max((seen[name].last for name in own), default=None),
            "collected": any(map(coverage.takes, sending)),
        }

    rules = [
        rule
        for rule in settings.expected_sources
        if not source or any(filter in topics or _is_within(filter, names) for filter in rule.filters)
    ]
    of_rule = members(rules, seen)
    in_rules = {name for own in of_rule.values() for name in own}
    found = [row(rule.filter, rule.name, of_rule[rule.name]) for rule in rules]
    found += [row(name, None, [name]) for name in sorted(seen.keys() - in_rules) if source or seen[name].messages]
    report["sources"] = found
    if source:
        senders = [name for name, traffic in seen.items() if traffic.messages and (topics or _is_within(name, names))]
        for rule in rules:
            if any(source == part.subject for part in rule.parts if not part.is_set_apart):  # it is no prefix
                senders = [name for name in of_rule[rule.name] if seen[name].messages]
        report["source_messages"] = sum(seen[name].messages for name in senders)
        report["uncollected"] = list(_uncollected(sorted(senders), rows, coverage, report["from"], report["to"]))
        if not senders or any(row["source"] not in side_topics for row in report["uncollected"]):
            report["verdict"] = min(report["verdict"], UNKNOWN, key=VERDICTS.index)
    return report


def _coverage(report: Report, stored: Mapping[str, bytes], settings: Settings) -> Coverage:
    """Return what the destinations of a report have taken within its period."""
    reported = {row["name"] for row in report["destinations"] if row["kind"] != SERVICE and not row.get("ignored")}
    taken: list[Taken] = []
    read: dict[str, list[Taken]] = {}
    delivered = Closed(stored, True)
    for destination in stored_destinations(stored).values():
        # The recorder sees a subscription a moment after it has begun.
        given = [own._replace(first=own.first - RESUBSCRIBE_MS) for own in given_to(destination, delivered)]
        if destination.name in reported:
            owed = as_declared(destination.name, given, settings)
            taken += (own for own in owed if own.first <= report["to"] and own.last >= report["from"])
        elif destination.kind == SERVICE:
            read[destination.name] = given
    return Coverage(taken, settings, read)


def _uncollected(
    senders: list[str], rows: Sequence[TrafficRow], coverage: Coverage, first: int, last: int
) -> Iterator[UncollectedRow]:
    """Yield the times in which a source may have sent while no destination took its messages."""

    @cache
    def seen(start: int, end: int) -> dict[str, Seen]:
        return seen_in((row for row in rows if row.first <= end and row.last >= start), start, end)

    for name in senders:
        for start, end in coverage.untaken(name, first, last):
            if (traffic := seen(start, end).get(name)) is not None and (traffic.messages or traffic.estimated):
                yield {"source": sources.node_of(name) or name, "from": start, "to": end}


def _is_within(recorded: str, names: list[str]) -> bool:
    """Tell whether a recorded source is part of the selection. A prefix that stands for many topics may be wider."""
    if sources.node_of(recorded) or not {"+", "#"} & set(recorded.split("/")):
        return any(sources.selected_by(recorded, name) for name in names)
    groups = [f"{sources.SPARKPLUG}{name}/#" for name in names if "/" not in name]
    return any(covers(filter, recorded) for name in names for filter in (name, name.rstrip("/") + "/#", *groups))
