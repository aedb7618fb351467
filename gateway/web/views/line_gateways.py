"""Template values for the lines of a central gateway on its Overview."""

from collections.abc import Sequence
from typing import Final, NamedTuple

from gateway.common.status.health import ATTENTION, FAILING, OK
from gateway.common.status.line_gateways import AWAITED, CONNECTED, SILENT, LineRow
from gateway.common.util.units import count
from gateway.manage.wording.line_text import condition_of, remarks_on, state_of
from gateway.web.render import Values

EXPLAINED_MAX: Final = 3  # lines whose problems are spelt out; the others have them as a tooltip
_MARKS: Final = {FAILING: "bad", SILENT: "warn", ATTENTION: "warn", AWAITED: "idle", OK: "good", CONNECTED: "good"}
_WORST_FIRST: Final = list(_MARKS)


class Line(NamedTuple):
    name: str
    state: str  # one of ``_MARKS``
    mark: str
    condition: str
    version: str
    queued: str
    remarks: str


def panel(rows: Sequence[LineRow]) -> Values | None:
    """Lines with trouble come first, and the others keep the order of their names."""
    if not rows:
        return None
    lines = sorted((_line(row) for row in rows), key=_rank)
    explained = [line for line in lines if line.remarks][:EXPLAINED_MAX]
    states = [line.state for line in lines]
    return {
        "explained": explained,
        "others": [line for line in lines if line not in explained],
        "legend": [(mark, state, states.count(state)) for state, mark in _MARKS.items() if state in states],
        "total": len(lines),
    }


def reported_trouble(rows: Sequence[LineRow]) -> str:
    """Return a sentence on the lines whose own health is not ok, or ""."""
    number = sum(state_of(row) in (FAILING, ATTENTION) for row in rows)
    if number == 1:
        return "One line reports a problem of its own."
    return f"{count(number)} lines report problems of their own." if number else ""


def _rank(line: Line) -> int:
    return _WORST_FIRST.index(OK if line.state == CONNECTED else line.state)


def _line(row: LineRow) -> Line:
    summary, state = row["summary"], state_of(row)
    queued = summary["queued"] if summary and row["state"] == CONNECTED else 0
    return Line(
        name=row["name"],
        state=state,
        mark=_MARKS[state],
        condition=condition_of(row),
        version=summary["version"] if summary else "",
        queued=f"{count(queued)} queued" if queued else "",
        remarks="; ".join(remarks_on(row)),
    )
