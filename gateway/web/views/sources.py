"""The rows of the sources, and the words for their facts."""

from typing import Final, NamedTuple

from gateway.broker.machines.sources import node_of, topics_text
from gateway.common.settings.groups.input import InputRow
from gateway.common.status.inputs import InputStatus
from gateway.common.status.sources import (
    ADDED,
    CLIENT,
    DEVICE,
    INPUT,
    NODE,
    TOPICS,
    PauseRow,
    RefusalRow,
    SourceSummary,
)
from gateway.common.util.units import count, span
from gateway.manage.machines.source_directory import LISTED_MS, REPLACED
from gateway.web.views import advice
from gateway.web.views.machines import NOT_RUNNING, mark_of
from gateway.web.views.rows import WARN, Row, link, per_second
from gateway.web.views.times import minute_of

SHOWN_MAX: Final = 8  # entries of each list on a source's page
_KINDS: Final = {DEVICE: "MQTT device", INPUT: "PLC", CLIENT: "MQTT client"}


class Entry(NamedTuple):
    text: str
    detail: str


def kind_of(source: SourceSummary) -> str:
    is_node = bool(source["topics"] and node_of(source["topics"][0]))
    return _KINDS.get(source["kind"], "Sparkplug node" if is_node else "MQTT")


def row_of(source: SourceSummary, now: int) -> Row:
    age = None if source["last_seen"] is None else max(now - source["last_seen"], 0)
    connected = [client for client in source["clients"] if client["connected"]]
    details = [] if source["kind"] in (NODE, TOPICS) else [topics_text(source["topics"], 1)]
    if connected:
        client_id = "" if connected[0]["client_id"] == source["name"] else f"{connected[0]['client_id']} "
        details.append(f"{client_id}from {connected[0]['host']}")
    if len(connected) > 1:
        details.append(f"and {len(connected) - 1} more clients")
    pause = source["pause"]
    return Row(
        source["name"] or "(no name)",
        kind_of(source),
        source["state"],
        mark_of(source),
        ", ".join(filter(None, details)),
        per_second(source["rate"]),
        "" if age is None else ago(age),
        link("/source", name=source["name"]),
        error=advice.first_sentence(source["reasons"]),
        key=_key(source) or "",
        label=source["label"],
        facts=(("paused", f"until {minute_of(pause['until'])}"),) if pause and not pause["is_for_all"] else (),
    )


def title_of(source: SourceSummary) -> str:
    return f"{source['label']} ({source['name']})" if source["label"] else source["name"]


def pause_text(pause: PauseRow | None) -> str:
    if pause is None:
        return ""
    text = (
        f"{'All machines are' if pause['is_for_all'] else 'This machine is'} paused until {minute_of(pause['until'])}"
    )
    return text + (", and polling is stopped" if pause["stops_polling"] else "")


def is_current(source: SourceSummary, now: int) -> bool:
    """Tell whether the overview shows a source. Nodes that left long ago would crowd out the busy ones."""
    if source["kind"] in ADDED:
        return bool(source["topics"])
    return source["state"] != REPLACED and now - (source["last_seen"] or 0) < LISTED_MS


def with_input(row: Row, declared: InputRow, status: InputStatus | None) -> Row:
    """Add the address and the figures of an input."""
    row = row._replace(detail=str(declared.address))
    if status is None:
        return row._replace(state=NOT_RUNNING, level=WARN)
    facts = [*row.facts, ("topic", status["topic"]), ("tags", count(status["tags"]))]
    facts += [
        ("deadband", deadband_text(declared)),
        ("topics of tags", declared.tag_topics and f"{declared.tag_topics}/TAG"),
    ]
    if status["cover"]:
        facts.append(("the PLC keeps values for", span(1000 * status["cover"]["seconds"])))
    return row._replace(facts=tuple(fact for fact in facts if fact[1]))


def deadband_text(declared: InputRow) -> str:
    """Say where a deadband applies, or return ""."""
    own = [f"{tag.name}: {tag.deadband} {tag.unit}".rstrip() for tag in declared.tags if tag.deadband]
    parts = own[:SHOWN_MAX] + ([f"{count(len(own) - SHOWN_MAX)} more tags"] if own[SHOWN_MAX:] else [])
    if declared.deadband is not None and len(own) < len(declared.tags):
        parts.insert(0, f"{declared.deadband:g} for all tags{' except' if own else ''}")
    return ", ".join(parts).replace("except, ", "except ", 1)


def ago(age_ms: int) -> str:
    return "just now" if age_ms < 10_000 else f"{age_ms // 1000} s ago" if age_ms < 60_000 else f"{span(age_ms)} ago"


def refusal_entry(refusal: RefusalRow, now: int) -> Entry:
    who = [f"{label} {name}" for label, name in (("user", refusal["user"]), ("client", refusal["client_id"])) if name]
    times = "once," if refusal["count"] == 1 else f"{count(refusal['count'])} times, last"
    why = refusal["why"]
    return Entry(
        why[:1].upper() + why[1:],
        f"{', '.join([*who, 'from ' + refusal['host']])}: {times} {ago(max(now - refusal['last'], 0))}",
    )


def _key(source: SourceSummary) -> str | None:
    """Return the name by which the forms of its kind know it."""
    if source["kind"] == DEVICE:
        return source["login"] if source["has_account"] else None
    return source["input"] or source["declaration"]
