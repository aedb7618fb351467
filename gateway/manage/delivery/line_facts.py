"""What the admitted lines have told a central gateway. Only a running broker knows it."""

import re
from collections.abc import Iterator
from contextlib import suppress

from gateway.broker.machines.sources import selected_by
from gateway.broker.report.query import NO_END, Query
from gateway.common.control import commands
from gateway.common.control.results import ToldByLine
from gateway.common.errors import NoBrokerError
from gateway.common.status.facts import Fact, Gap, Sweep, unpack
from gateway.common.status.report import AWAITED, CONNECTION, UNCOLLECTED, InterruptionRow
from gateway.manage.gateway import Gateway, current_settings


def read_lines(gateway: Gateway) -> list[ToldByLine]:
    with suppress(NoBrokerError):
        if current_settings(gateway).timestamp_trusted_users:
            return gateway.ask(commands.line_facts)
    return []


def facts_of(line: ToldByLine) -> Iterator[Fact]:
    for message in line["messages"]:
        with suppress(ValueError):
            yield from unpack(message.encode())


def line_interruptions(lines: list[ToldByLine], query: Query, now: int) -> Iterator[InterruptionRow]:
    """Yield the periods that the lines lack, each under the name of its line. A silent line lacks all since then."""
    for line in lines:
        name, is_whole = line["name"], query.source in ("", line["name"])
        chosen = [sent for sent in line["sources"] if any(selected_by(sent, wanted) for wanted in query.source_names)]
        gaps = [gap for gap in _open_gaps(line) if is_whole or any(re.match(gap.source_pattern, one) for one in chosen)]
        periods = {(gap.since, gap.until or NO_END, gap.cause, gap.machine, gap.is_planned) for gap in gaps}
        if line["silent_since"] is not None and (is_whole or chosen):
            periods.add((line["silent_since"], NO_END, CONNECTION, "", False))
        for since, until, cause, machine, is_planned in sorted(periods):
            if since <= query.last and until >= query.first:
                yield {
                    "source": f"{name}: {machine}" if machine else name,
                    "from": since,
                    "to": now if until == NO_END else until,
                    "cause": cause,
                    "ongoing": until == NO_END,
                    "planned": is_planned,
                }


def _open_gaps(line: ToldByLine) -> list[Gap]:
    gaps: dict[tuple[str, int, int], Gap] = {}
    for fact in facts_of(line):
        if isinstance(fact, Gap):
            gaps[fact.writer, fact.since, fact.id] = fact
        elif isinstance(fact, Sweep):
            for key, gap in list(gaps.items()):
                if gap.writer == fact.writer and gap.as_of != fact.as_of and (gap.until or NO_END) >= fact.since:
                    del gaps[key]
    return [gap for gap in gaps.values() if not gap.is_filled and gap.cause not in (AWAITED, UNCOLLECTED)]
