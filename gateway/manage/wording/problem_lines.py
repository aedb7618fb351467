"""The short lines of ``common/problems/lines.py``, for the health and the list of sources."""

from collections.abc import Iterable

from gateway.common.base.destinations import OUTPUT, DestinationId
from gateway.common.problems.lines import Line, Machine, lines_of
from gateway.common.problems.states import PAUSED
from gateway.common.status.broker import Status
from gateway.common.status.health import Reason
from gateway.common.status.sources import SourceSummary, title_of
from gateway.manage.wording.subjects import subjects_of


def problem_lines(
    reasons: Iterable[Reason], sources: Iterable[SourceSummary], status: Status | None = None
) -> list[Line]:
    """``status`` tells since when databases and PLCs are down."""
    outputs = status.get("outputs", []) if status else []
    inputs = status.get("inputs", []) if status else []
    of_outputs = {DestinationId(OUTPUT, row["name"]): since for row in outputs if (since := row.get("down_since"))}
    of_inputs = {row["name"]: row.get("down_since") for row in inputs}
    machines = [
        Machine(
            name=source["name"],
            title=title_of(source),
            group=source.get("group", ""),
            subjects=frozenset(subjects_of(source)),
            reasons=source.get("reasons", ()),
            off_since=of_inputs.get(source["input"] or "") or source["last_seen"],
            is_paused=source["state"] == PAUSED,
        )
        for source in sources
    ]
    return lines_of(reasons, machines, of_outputs)
