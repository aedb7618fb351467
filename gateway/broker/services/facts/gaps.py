"""The gaps and interruptions of one destination as facts, and what has changed among them."""

import zlib
from collections import Counter
from collections.abc import Iterator
from functools import cache
from typing import Final

from gateway.broker.core.model.traffic import UNKNOWN_TOPIC
from gateway.broker.machines.records import Records
from gateway.broker.machines.sources import ANY
from gateway.broker.report.period_records import PADDING_MS
from gateway.broker.services.facts.stored_sources import mapped_from, pattern_for
from gateway.common.base.source_tags import SPARKPLUG
from gateway.common.settings.groups.source_parts import node_filter
from gateway.common.settings.table import Settings
from gateway.common.status.facts import GAP, INTERRUPTION, Gap, Sweep
from gateway.common.status.report import CONNECTION, GATEWAY_DOWN, OFFLINE, FilledRow, GapRow, InterruptionRow, Report

MACHINES_MAX: Final = 50  # a gap of more has one row, without a machine
_ABSENCES: Final = (CONNECTION, OFFLINE, GATEWAY_DOWN)  # the causes after which a node connects anew


def gaps_in(report: Report, writer: str, records: Records, settings: Settings) -> set[Gap]:
    """Return them without ``as_of``, so that they can be compared with earlier ones. A gap that grows keeps its id."""
    found = set()
    alike: Counter[object] = Counter()
    for gap in _without_ids(report, writer, records, settings):
        key = (gap.kind, gap.machine, gap.topic, gap.since, gap.cause, gap.is_filled)
        alike[key] += 1
        found.add(gap._replace(id=zlib.crc32(repr((key, alike[key])).encode())))
    return found


def _without_ids(report: Report, writer: str, records: Records, settings: Settings) -> Iterator[Gap]:
    decoded_prefix = settings.decoded_prefix
    common_names = records.common_names()
    moved_parts = [owned.part for owned in records.owned_around(ANY) if owned.part.series]

    def is_node(source: str) -> bool:
        return records.names.has_node(node_filter(source))

    @cache
    def machines_of(source: str) -> list[str]:
        own_names = records.names.names_of(node_filter(source) if is_node(source) else source)
        names = {common_names.get(name, name) for name in own_names}
        return sorted(names) if 0 < len(names) <= MACHINES_MAX else [""]

    @cache
    def pattern_of(source: str) -> str:
        if source.startswith(UNKNOWN_TOPIC):
            return pattern_for([ANY], (), decoded_prefix)
        may_be_node = source.count("/") == 1 and "#" not in source and "+" not in source  # shown as GROUP/NODE
        own = [source, node_filter(source)] if may_be_node else [source]
        return pattern_for([*own, *mapped_from(source, settings.mapping, decoded_prefix)], moved_parts, decoded_prefix)

    def for_each_machine(row: GapRow | FilledRow | InterruptionRow, kind: str, has_ended: bool) -> Iterator[Gap]:
        is_of_service = row.get("destination") not in (None, writer)  # which publishes other topics than it reads
        is_of_nodes = row["source"].startswith(SPARKPLUG) or is_node(row["source"])
        for machine in machines_of(row["source"]):
            yield Gap(
                writer=writer,
                as_of=0,
                id=0,
                kind=kind,
                machine=machine,
                topic=row["source"],
                source_pattern=pattern_of(ANY if is_of_service else row["source"]),
                since=row["from"],
                until=row["to"] if has_ended else None,
                cause=row["cause"],
                messages=None,
                is_filled=False,
                is_planned=bool(row.get("planned")),
                ends_with_birth=has_ended and is_of_nodes and row["cause"] in _ABSENCES,
            )

    for gap in report["gaps"]:
        lasts = gap["messages"] is None and gap["to"] - PADDING_MS == report["to"]
        yield from (fact._replace(messages=gap["messages"]) for fact in for_each_machine(gap, GAP, not lasts))
        for of_values in _by_values_times(gap):
            yield from for_each_machine(of_values, GAP, not lasts)
    for filled in report.get("filled", ()):
        facts = for_each_machine(filled, GAP, has_ended=True)
        yield from (fact._replace(messages=filled["messages"], is_filled=True) for fact in facts)
    for interruption in report["interruptions"]:
        for row in (interruption, *_by_values_times(interruption)):
            yield from for_each_machine(row, INTERRUPTION, not interruption["ongoing"])


def _by_values_times(row: GapRow | InterruptionRow) -> Iterator[GapRow | InterruptionRow]:
    """Yield a copy for each source whose values are dated long before their arrival."""
    for measured in row.get("measured", ()):
        copy = row.copy()
        copy["source"], copy["from"], copy["to"] = measured["source"], measured["from"], measured["to"]
        yield copy


def changes(told: set[Gap] | None, gaps: set[Gap], everything: Sweep) -> list[Gap | Sweep]:
    """Return what turns ``told`` into ``gaps``. ``everything`` begins where the records do; older gaps stay stored."""

    def end_of(gap: Gap) -> int:
        return everything.as_of if gap.until is None else gap.until

    if told is None:
        sweep: Sweep | None = everything
    else:
        ends = [end_of(gap) for gap in told - gaps if end_of(gap) >= everything.since]
        sweep = everything._replace(since=min(ends)) if ends else None
    due = gaps - (told or set())
    if sweep is not None:
        due |= {gap for gap in gaps if end_of(gap) >= sweep.since}
    dated = [gap._replace(as_of=everything.as_of) for gap in sorted(due, key=lambda gap: gap.since)]
    return [*dated, sweep] if sweep is not None else [*dated]
