"""The completeness report. Times are in UTC ms; see docs/reference/report.md."""

from typing import Final, NotRequired, TypedDict

from gateway.common.status.drop_reasons import drop_reason
from gateway.common.status.history import HistoryStatus

INCOMPLETE: Final = "incomplete"
UNKNOWN: Final = "unknown"
PENDING: Final = "pending"
SENT: Final = "sent"
COMPLETE: Final = "complete"
VERDICTS: Final = (INCOMPLETE, UNKNOWN, PENDING, SENT, COMPLETE)  # the first that applies is given
MEANINGS: Final = {
    INCOMPLETE: "messages are missing",
    UNKNOWN: "the records cannot show that the data is complete",
    PENDING: "queued messages wait to be delivered",
    SENT: "everything was sent, but some of it at QoS 0, which nothing confirms",
    COMPLETE: "every message was acknowledged",
}
INEXACT_TOTALS: Final = (
    "The gateway saves its message counts once a minute, so after a crash or power cut they can be too low. "
    "To see whether values are missing, look at the gaps."
)
DOUBLES_MEANING: Final = (
    "The gateway could not tell whether these values repeat earlier ones with the same time, so it has stored them as "
    "rows of their own. Nothing is missing, but a count or a sum may be too high."
)

# causes of gaps besides the drop reasons, and of interruptions; these names are stored
SEQ_GAP: Final = "seq_gap"
REJECTED: Final = "rejected"
UNREAD: Final = "unread"  # only in stored records
CRASH: Final = "crash"
RESTORE: Final = "restore"
NO_RECORDS: Final = "no_records"
NO_SESSION: Final = "no_session"
REMOVED: Final = "removed"
UNSUBSCRIBED: Final = "unsubscribed"
UNREPEATED: Final = "unrepeated"
TABLE_LOST: Final = "table_lost"
NO_SUBSCRIBER: Final = "no_subscriber"
CLOCK: Final = "clock"
MISDATED: Final = "misdated"
ENGINE: Final = "engine"
GATEWAY_DOWN: Final = "gateway_down"
CONNECTION: Final = "connection"
OFFLINE: Final = "offline"
UNREADABLE: Final = "unreadable"
SILENCE: Final = "silence"
PAUSED: Final = "paused"
NO_DESTINATION: Final = "no_destination"
UNCOLLECTED: Final = "uncollected"  # only in a database
AWAITED: Final = "awaited"  # likewise
INPUT_GAP: Final = "input_gap"
INPUT_OFFLINE: Final = "input_offline"
SERVER_RESTART: Final = "server_restart"
MISSED_POLLS: Final = "missed_polls"
INPUT_SHORTFALL: Final = "input_shortfall"  # a gap, although it is stored as an interruption
FAILING_TAGS: Final = "failing_tags"
POSSIBLE_DOUBLES: Final = "possible_doubles"  # neither a gap nor an interruption
INPUT_GAPS: Final = (INPUT_GAP, SERVER_RESTART)  # which an input records

_DESCRIPTIONS: Final = {
    SEQ_GAP: "the node's sequence numbers show that messages did not reach the gateway",
    REJECTED: "the gateway refused a message for its topic name or size",
    UNREAD: "a sender at QoS 0 closed its connection before the busy gateway had read all its messages",
    CRASH: (
        "a crash may have cost the last second of QoS 0 messages, or the last minute of a source without a destination"
    ),
    RESTORE: "the gateway's own data was replaced by an older copy, such as a backup",
    NO_RECORDS: "there are no records of this period",
    NO_SESSION: "the destination had no persistent session",
    REMOVED: "the destination had been removed from the settings",
    UNSUBSCRIBED: "the destination had unsubscribed from one of its topics, or the host did not subscribe to a node",
    UNREPEATED: "the host kept asking for rebirths, and may have missed messages",
    TABLE_LOST: "the database has lost rows, as after a restore or a failover",
    NO_SUBSCRIBER: "the remote broker accepted the messages, but its subscribers had not returned after the outage",
    CLOCK: "the clock was wrong, so the records of this period have other times",
    MISDATED: "values were delivered before the gateway's clock was set, and have wrong times",
    ENGINE: "the engine has lost unread messages, or was given up while messages waited",
    GATEWAY_DOWN: "the gateway was not running",
    CONNECTION: "the source's connection was lost",
    OFFLINE: "the source went offline",
    UNREADABLE: "the source's messages could not be read as values",
    SILENCE: "the source sent nothing for longer than it may",
    PAUSED: "a planned pause",
    NO_DESTINATION: "no destination collected the source",
    INPUT_GAP: "the gateway took the source's values too late, and not all of them could be kept until then",
    INPUT_OFFLINE: "the source is offline, and the gateway has yet to learn which values the OPC UA server has kept",
    SERVER_RESTART: "the OPC UA server was switched off or restarted",
    FAILING_TAGS: "some tags of the source could not be read",
    INPUT_SHORTFALL: "the source delivered too few good values",
    MISSED_POLLS: "the PLC was polled less often than it should be",
}

Totals = TypedDict(
    "Totals",
    {
        "from": int,
        "received": int,
        "acknowledged": int,
        "sent": int,
        "queued": int,
        "dead_lettered": int,
        "dropped": int,
    },
)


# What shows that a destination has a message
PROOF_STORED: Final = "stored"  # its database has committed the values
PROOF_UNVERIFIED: Final = "unverified"  # the same, but the gateway could not tell if the database lost them
PROOF_ACKNOWLEDGED: Final = "acknowledged"
PROOF_SENT: Final = "sent"  # at QoS 0, which nothing confirms
ONLY_ACCEPTED: Final = "the remote broker has accepted the messages, which does not mean that anything has stored them"


class DestinationRow(Totals):
    name: str
    kind: str
    proof: str
    proof_note: str | None  # why the proof of an output or an uplink is not PROOF_STORED
    session_forgotten_at: NotRequired[list[int]]  # when an uplink found that its remote broker had lost its session
    to: int
    ended: bool
    ignored: bool  # it does not count for the verdict
    connected: bool
    backlog: bool
    verdict: str
    hours: list[Totals]


class SourceRow(TypedDict):
    source: str  # a topic, a filter or GROUP/NODE
    declared: str | None  # the name of its [[source]]
    common_name: NotRequired[str]  # of a declared source's machine, as the list of sources has it
    title: NotRequired[str]  # its label, or the name that a rename has given it
    messages: int
    estimated: bool  # the period begins or ends within a run of its messages
    last_seen: int | None
    collected: bool  # by a destination of this report


class Acknowledgement(TypedDict):
    by: str
    at: int
    note: str


MeasuredRow = TypedDict("MeasuredRow", {"source": str, "from": int, "to": int})
GapRow = TypedDict(
    "GapRow",
    {
        "destination": str | None,
        "source": str,
        "from": int,
        "to": int,
        "cause": str,
        "messages": int | None,
        "dead_lettered": bool,
        "merged": bool,
        "open": bool,
        "acknowledged": Acknowledgement | None,
        "id": NotRequired[str],
        "machines": NotRequired[list[str]],  # the names of those behind its source; none if it concerns all
        "common_names": NotRequired[list[str]],  # of those, as the list of sources has them
        "labels": NotRequired[dict[str, str]],  # of those machines that have one, by name
        "event": NotRequired[str],  # the same for all gaps and interruptions that one event has caused
        "client_id": NotRequired[str],  # the sender of a refused message,
        "detail": NotRequired[str],  # and why it was refused
        "measured": NotRequired[list[MeasuredRow]],  # the times of lost values that are dated long before their arrival
        "clock_error_ms": NotRequired[int],  # of misdated values; negative if they are too early
        "restored_after_ms": NotRequired[int],  # a restore has brought back misdated values that are so much older
    },
)
# The part of a gap that a resend has delivered. ``by`` and ``at`` are those of the latest such resend.
FilledRow = TypedDict(
    "FilledRow",
    {"destination": str, "source": str, "from": int, "to": int, "cause": str, "messages": int, "by": str, "at": int},
)
InterruptionRow = TypedDict(
    "InterruptionRow",
    {
        "source": str,
        "from": int,
        "to": int,
        "cause": str,
        "ongoing": bool,
        "planned": NotRequired[bool],  # it is a pause, or lies within one
        # It concerns only this device of a Sparkplug node, or only the names with this prefix on a topic.
        # "" stands for the names of such a topic that have no device's prefix.
        "device": NotRequired[str],
        "filled": NotRequired[bool],  # the source has supplied the values of that time from its buffer
        "confirmed": NotRequired[bool],  # at its end, the source has stated all its values again
        "measured": NotRequired[list[MeasuredRow]],  # as for a gap
        "machines": NotRequired[list[str]],
        "common_names": NotRequired[list[str]],  # of those, as the list of sources has them
        "labels": NotRequired[dict[str, str]],
        "event": NotRequired[str],
    },
)
DoublesRow = TypedDict(
    "DoublesRow",
    {
        "labels": NotRequired[dict[str, str]],  # as for a gap
        "source": str,
        "from": int,
        "to": int,
        "values": int,
        "machines": NotRequired[list[str]],
        "common_names": NotRequired[list[str]],  # of those, as the list of sources has them
        "event": NotRequired[str],
    },
)
UncollectedRow = TypedDict("UncollectedRow", {"source": str, "from": int, "to": int})
Report = TypedDict(
    "Report",
    {
        "verdict": str,
        "from": int,
        "to": int,
        "running": bool,
        "merged_before": int | None,
        "totals_exact": bool,
        "recorded_from": int | None,
        "destinations": list[DestinationRow],
        "gaps": list[GapRow],
        "interruptions": list[InterruptionRow],
        "possible_doubles": NotRequired[list[DoublesRow]],
        "labels": NotRequired[dict[str, str]],  # by the name of a destination: the one that its owner gave it
        "sources": NotRequired[list[SourceRow]],
        "source_messages": NotRequired[int],
        "filled": NotRequired[list[FilledRow]],
        "uncollected": NotRequired[list[UncollectedRow]],
        "history": NotRequired[HistoryStatus],
    },
)


def describe(cause: str) -> str:
    """Return a short text for the cause of a gap or an interruption."""
    return _DESCRIPTIONS.get(cause) or drop_reason(cause).description


def sender_note(gap: GapRow) -> str:
    """Say who has sent a refused message and what was wrong with it, or return ""."""
    return f"the client {gap['client_id']} was refused: {gap.get('detail', '')}" if "client_id" in gap else ""


def names_in(row: GapRow | InterruptionRow | DoublesRow) -> list[str]:
    """Return the machines of a row, or else its source."""
    return row.get("machines") or [row["source"]]


def titles_in(row: GapRow | InterruptionRow | DoublesRow) -> list[str]:
    """Like ``names_in``, but a label or else the common name takes the place of a name."""
    labels = row.get("labels", {})
    common = dict(zip(row.get("machines", ()), row.get("common_names", ()), strict=False))
    return [labels.get(name) or common.get(name, name) for name in names_in(row)]


def sources_to_show(found: Report) -> list[SourceRow]:
    """Return each source once. A PLC that is also declared has one row as an input, and one for its declaration."""
    first_rows: dict[str, SourceRow] = {}
    for row in found.get("sources", []):
        first_rows.setdefault(row["source"], row)
    return list(first_rows.values())


def ongoing_note(found: Report) -> str:
    """Return the caveat that belongs beside the verdict while sources are interrupted, or ""."""
    ongoing = [row for row in found["interruptions"] if row["ongoing"] and not row.get("planned")]
    count = len({name for row in ongoing for name in names_in(row)})
    if not count:
        return ""
    sources = "1 source is" if count == 1 else f"{count} sources are"
    return f"{sources} still interrupted, so values may be missing whatever the verdict: see the interruptions below."
