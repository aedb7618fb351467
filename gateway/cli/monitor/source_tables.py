"""The tables of ``forebay source list`` and ``forebay source show``."""

from collections.abc import Iterator, Mapping, Sequence
from typing import Final

from rich.console import RenderableType

from gateway.broker.machines.sources import topics_text
from gateway.cli.common.target import for_target
from gateway.cli.common.terminal import table, time_of
from gateway.common.problems.states import PAUSED
from gateway.common.status.sources import PauseRow, RefusalRow, SourceSummary
from gateway.common.util.units import rate
from gateway.common.util.working_hours import ALWAYS
from gateway.manage.delivery.report_events import by_event, cause_text
from gateway.manage.doctor.stopped_fields import what_stopped
from gateway.manage.operations.sources import ShownSource, clock_text

LINES_MAX: Final = 10  # of one kind; --json has all


def source_table(sources: Sequence[SourceSummary], silences: Mapping[str | None, str]) -> RenderableType:
    headings = ["name", "topic or node", "silence", "state", "per s", "in 24 h", "last seen"]
    has_groups = any(source["group"] for source in sources)
    rows = [
        (
            f"{source['label']} ({source['name']})" if source["label"] else source["name"],
            topics_text(source["topics"], 1),
            silences.get(source["declaration"], "-"),
            _state(source),
            "-" if source["rate"] is None else rate(source["rate"]),
            source["messages"],
            _time(source["last_seen"]),
            *([source["group"]] if has_groups else []),
        )
        for source in sources
    ]
    return table([*headings, "group"] if has_groups else headings, rows, right=("per s", "in 24 h"))


def _state(source: SourceSummary) -> str:
    pause = source["pause"]
    if pause is None or pause["is_for_all"]:
        return source["state"]
    return pause_text(pause) if source["state"] == PAUSED else f"{source['state']}, {pause_text(pause)}"


def pause_text(pause: PauseRow) -> str:
    return f"paused until {_time(pause['until'])}" + (", without polling" if pause["stops_polling"] else "")


def refusal_table(refusals: list[RefusalRow]) -> RenderableType:
    rows = [
        (row["host"], row["user"], row["client_id"], row["why"], row["count"], _time(row["last"])) for row in refusals
    ]
    return table(("refused", "user", "client id", "why", "times", "last"), rows[:LINES_MAX], right=("times",))


def detail_rows(source: ShownSource) -> Iterator[tuple[str, str]]:
    yield "source", f"{source['name']} ({source['kind']})"
    if source["label"]:
        yield "label", source["label"]
    if source["group"]:
        yield "group", source["group"]
    yield "state", source["state"]
    if pause := source["pause"]:
        yield "pause", pause_text(pause) + (", with all machines" if pause["is_for_all"] else "")
    if source["working_hours"] != ALWAYS:
        yield "working hours", source["working_hours"]
    if cause := source["cause"]:
        yield "cause", cause
        yield "next step", for_target(source["next_step"] or "")
    if source["login"]:
        yield ("input", source["input"]) if source["input"] else ("login", source["login"])
    yield "messages", f"{source['messages']} in 24 hours, the last: {_time(source['last_seen'])}"
    for client in source["clients"][:LINES_MAX]:
        state = f"from {client['host']}, {rate(client['rate'])}/s" if client["connected"] else "offline"
        yield "client", f"{client['client_id']} {state}"
    yield "topics", topics_text(source["topics"], LINES_MAX) or "none yet"
    if source["uncollected"]:
        yield "not collected", topics_text(source["uncollected"], LINES_MAX)
    if clock := clock_text(source.get("clock")):
        yield "clock", clock
    for field in source["stopped_fields"][:LINES_MAX]:
        yield "stopped", what_stopped(field)
    yield "destinations", ", ".join(source["destinations"]) or "none"
    if source["certificate_expires"]:
        yield "certificate", f"valid until {_time(source['certificate_expires'])}"
    for event in by_event(source["gaps"])[-LINES_MAX:]:
        first, last = min(gap["from"] for gap in event), max(gap["to"] for gap in event)
        yield "gap", f"{_time(first)} to {_time(last)}: {cause_text(event)}"
    for row in source["refusals"][:LINES_MAX]:
        yield "refused", f"{_time(row['last'])} from {row['host']}: {row['why']}"


def _time(utc_ms: int | None) -> str:
    return "never" if utc_ms is None else f"{time_of(utc_ms)[:19]}Z"
