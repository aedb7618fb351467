"""The facts as points. Labels and groups are fields, so a change of them starts no new series."""

from collections.abc import Mapping
from typing import Any, Final

from gateway.common.base.line_protocol import escaped, quoted
from gateway.common.status.facts import Complete, Gap, Sweep
from gateway.connectors.outputs.database import NamedSource

MACHINES: Final = "forebay_machines"
GAPS: Final = "forebay_gaps"
COMPLETE: Final = "forebay_complete"
COMPLETE_STEP_MS: Final = 60_000  # within which the points of one writer replace each other
_NS_PER_MS: Final = 1_000_000


def machine_line(tags: str, named: NamedSource, now_ns: int) -> str:
    fields = f"machine={quoted(named.machine)},label={quoted(named.label)},machine_group={quoted(named.group)}"
    return f"{MACHINES}{tags},topic={escaped(named.source)} {fields} {now_ns}\n"


def gap_line(tags: str, gap: Gap) -> str:
    """A point is dated at the gap's beginning. Its nanoseconds tell apart the gaps that begin together."""
    texts = {name: getattr(gap, name) for name in ("kind", "machine", "topic", "source_pattern", "cause")}
    numbers = {"until": gap.until or 0, "messages": gap.messages or 0, "as_of": gap.as_of}
    flags = {"ongoing": gap.until is None, "filled": gap.is_filled, "planned": gap.is_planned, "withdrawn": False}
    fields = [f"{name}={quoted(text)}" for name, text in texts.items()]
    fields += [f"{name}={number}i" for name, number in numbers.items()]
    fields += [f"{name}={str(flag).lower()}" for name, flag in flags.items()]
    return (
        f"{GAPS}{tags},writer={escaped(gap.writer)} {','.join(fields)} {gap.since * _NS_PER_MS + gap.id % _NS_PER_MS}\n"
    )


def outdated_gaps(conditions: list[str], sweep: Sweep, is_own: bool) -> str:
    """Return the query for the gaps that a sweep concerns. ``conditions`` select the gateway and the writer."""
    is_outdated = f"as_of {'!=' if is_own else '<'} {sweep.as_of}"
    concerned = [*conditions, "withdrawn = false", is_outdated, f'("until" >= {sweep.since} OR ongoing = true)']
    return f"SELECT as_of, ongoing FROM {GAPS} WHERE {' AND '.join(concerned)}"


def swept_line(tags: str, sweep: Sweep, stored: Mapping[str, Any]) -> str:
    """A login that may only write cannot delete a point, so the gap is marked."""
    is_from_lost_records = stored["ongoing"] and stored["as_of"] < sweep.records_from
    fields = f"ongoing=false,until={sweep.records_from - 1}i" if is_from_lost_records else "withdrawn=true"
    return f"{GAPS}{tags},writer={escaped(sweep.writer)} {fields} {stored['time']}\n"


def lasting_gaps(conditions: list[str]) -> str:
    return f"SELECT as_of, writer FROM {GAPS} WHERE {' AND '.join([*conditions, 'ongoing = true'])}"


def ended_line(tags: str, stored: Mapping[str, Any], until: int) -> str:
    return f"{GAPS}{tags},writer={escaped(stored['writer'])} ongoing=false,until={until}i {stored['time']}\n"


def complete_line(tags: str, complete: Complete, can_replace: bool) -> str:
    utc_ms = complete.as_of // COMPLETE_STEP_MS * COMPLETE_STEP_MS if can_replace else complete.as_of
    fields = f"as_of={complete.as_of}i" + (f",complete_until={complete.until}i" if complete.until else "")
    return f"{COMPLETE}{tags},writer={escaped(complete.writer)} {fields} {utc_ms * _NS_PER_MS}\n"


def stored_complete(conditions: list[str], complete: Complete) -> str:
    is_recent = f"time >= {(complete.as_of - COMPLETE_STEP_MS) * _NS_PER_MS}"
    return f"SELECT as_of FROM {COMPLETE} WHERE {' AND '.join(conditions)} AND {is_recent} AND as_of = {complete.as_of}"
