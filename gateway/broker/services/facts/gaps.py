"""The gaps and interruptions of one destination as facts, and what has changed among them."""

import zlib
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from functools import cache, partial
from itertools import product
from typing import Final, NamedTuple

from gateway.broker.core.model.traffic import UNKNOWN_TOPIC
from gateway.broker.machines.records import Records
from gateway.broker.machines.sources import ANY
from gateway.broker.report.period_records import PADDING_MS
from gateway.broker.services.facts.stored_sources import ANY_SOURCE, mapped_from, names_of, pattern_for
from gateway.common.settings.groups.source_parts import node_filter
from gateway.common.settings.table import Settings
from gateway.common.status.facts import GAP, INTERRUPTION, Gap, Sweep
from gateway.common.status.report import FilledRow, GapRow, InterruptionRow, Report

MACHINES_MAX: Final = 50  # a gap of more has one row, without a machine
type Devices = Mapping[str, Sequence[str]]  # by topic: the prefixes of the devices that share it


class _Scope(NamedTuple):
    """Some series of a source. Only a scope that has no others can be confirmed."""

    pattern: str
    is_exact: bool
    names: str = ""
    except_names: str = ""


def gaps_in(
    report: Report, writer: str, records: Records, settings: Settings, devices: Devices = frozendict()
) -> set[Gap]:
    """Return them without ``as_of``, so that they can be compared with earlier ones. A gap that grows keeps its id."""
    found = set()
    alike: Counter[object] = Counter()
    for gap in _without_ids(report, writer, records, settings, devices):
        key = (gap.kind, gap.machine, gap.topic + gap.names, gap.since, gap.cause, gap.is_filled)
        alike[key] += 1
        found.add(gap._replace(id=zlib.crc32(repr((key, alike[key])).encode())))
    return found


def _without_ids(report: Report, writer: str, records: Records, settings: Settings, devices: Devices) -> Iterator[Gap]:
    decoded_prefix = settings.decoded_prefix
    common_names = records.common_names()
    options = settings.source_options
    pattern_of = partial(pattern_for, records=records, decoded_prefix=decoded_prefix)

    def is_node(source: str) -> bool:
        return records.names.has_node(node_filter(source))

    @cache
    def machines_of(source: str) -> list[str]:
        own_names = records.names.names_of(node_filter(source) if is_node(source) else source)
        names = {common_names.get(name, name) for name in own_names}
        return sorted(names) if 0 < len(names) <= MACHINES_MAX else [""]

    @cache
    def scopes_of(source: str, device: str | None, is_confirmed: bool) -> list[_Scope]:
        if source == ANY or source.startswith(UNKNOWN_TOPIC):
            return [_Scope(ANY_SOURCE, is_exact=False)]
        if device and is_node(source):
            return [_Scope(pattern_of([node_filter(source)], device=device), is_exact=True)]
        may_be_node = source.count("/") == 1 and "#" not in source and "+" not in source  # shown as GROUP/NODE
        own = [source, node_filter(source)] if may_be_node else [source]
        mapped = mapped_from(source, settings.mapping, decoded_prefix)
        if device is not None and (source in devices or not may_be_node):
            names = names_of([device] if device else devices.get(source, ()), options.tags_for(source))
            scope = _Scope(pattern_of([source]), is_exact=True)
            scope = scope._replace(names=names) if device else scope._replace(except_names=names)
        elif is_confirmed:
            scope = _Scope(pattern_of(own), is_exact=device is None)
        else:
            return [_Scope(pattern_of(own + mapped), is_exact=False)]
        # A mapping has its own names, and may unite several topics in one device.
        return [scope, _Scope(pattern_of(mapped), is_exact=False)] if mapped else [scope]

    def for_each_machine(row: GapRow | FilledRow | InterruptionRow, kind: str, has_ended: bool) -> Iterator[Gap]:
        is_of_service = row.get("destination") not in (None, writer)  # which publishes other topics than it reads
        is_confirmed = has_ended and bool(row.get("confirmed"))
        scopes = scopes_of(ANY if is_of_service else row["source"], row.get("device"), is_confirmed)
        for machine, scope in product(machines_of(row["source"]), scopes):
            confirms, has_all_names = is_confirmed and scope.is_exact, not (scope.names or scope.except_names)
            yield Gap(
                writer=writer,
                as_of=0,
                id=0,
                kind=kind,
                machine=machine,
                topic=row["source"],
                source_pattern=scope.pattern,
                since=row["from"],
                until=row["to"] if has_ended else None,
                cause=row["cause"],
                messages=None,
                is_filled=bool(row.get("filled")),
                is_planned=bool(row.get("planned")),
                ends_with_birth=confirms and has_all_names,
                names=scope.names,
                except_names=scope.except_names,
                confirms_names=confirms and not has_all_names,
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
        replaced = {(gap.since, gap.id) for gap in gaps - told}  # these are written over their former rows
        withdrawn = (gap for gap in told - gaps if (gap.since, gap.id) not in replaced)
        ends = [end_of(gap) for gap in withdrawn if end_of(gap) >= everything.since]
        sweep = everything._replace(since=min(ends)) if ends else None
    due = gaps - (told or set())
    if sweep is not None:
        due |= {gap for gap in gaps if end_of(gap) >= sweep.since}
    dated = [gap._replace(as_of=everything.as_of) for gap in sorted(due, key=lambda gap: gap.since)]
    return [*dated, sweep] if sweep is not None else [*dated]
