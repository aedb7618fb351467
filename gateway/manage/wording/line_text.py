"""The words for an admitted line, in ``status`` and on the Overview."""

from typing import Final

from gateway.common.status.health import ATTENTION, OK
from gateway.common.status.line_gateways import CONNECTED, FACTS_MISSING, FACTS_TOO_LARGE, SILENT, LineRow
from gateway.common.util.units import span

_FACTS_FAULTS: Final = {
    FACTS_MISSING: "some of its machines and gaps have not arrived; check mqtt.max_packet_size on this gateway",
    FACTS_TOO_LARGE: "its machines and gaps exceed what this gateway keeps for one line",
}


def state_of(row: LineRow) -> str:
    """Return the health of a connected line, or else why its health is unknown."""
    if row.get("shared_by"):  # the summary may be that of either uplink
        return ATTENTION
    state = row["summary"]["health"] if row["state"] == CONNECTED and row["summary"] else row["state"]
    return ATTENTION if "facts_fault" in row and state in (OK, CONNECTED) else state


def condition_of(row: LineRow) -> str:
    if row["state"] == SILENT and row["last_seen_s"] is not None:
        return f"{SILENT} for {span(1000 * row['last_seen_s'])}"
    return state_of(row)


def remarks_on(row: LineRow) -> list[str]:
    """Return the problems of a connected line, and whether it has another name than the one that it has here."""
    if client_ids := row.get("shared_by"):
        return [f"several gateways share this login ({', '.join(client_ids)}): admit each line under its own name"]
    summary, remarks = row["summary"], []
    if fault := row.get("facts_fault"):
        remarks.append(f'its "complete up to" stands still: {_FACTS_FAULTS[fault]}')
    if summary is None or row["state"] != CONNECTED:
        return remarks
    remarks += summary["problems"]
    if (more := summary["problem_count"] - len(summary["problems"])) > 0:
        remarks.append(f"and {more} more")
    if summary["name"] not in ("", row["name"]):
        remarks.append(f"its own name is {summary['name']}")
    return remarks
