"""The completeness report: whether each destination has all messages of a period, and which are missing."""

import dataclasses
import json
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import Final

from gateway.broker.net.control_path import LINE_BYTES_MAX
from gateway.broker.report import summary
from gateway.broker.report.closures import ClosedGap
from gateway.broker.report.query import UnknownDestinationError
from gateway.broker.report.summary import summarize
from gateway.broker.report.traffic_summary import with_sources
from gateway.broker.services.outputs.record import ROW_PREFIX, unpack_record
from gateway.broker.store.db.connection import StoreError
from gateway.common.auth.tokens import OPERATOR, READ_ONLY
from gateway.common.base.destinations import output_name, uplink_name
from gateway.common.control import commands
from gateway.common.errors import NoBrokerError, RefusedError, UsageError
from gateway.common.messages import message
from gateway.common.status.outputs import Assurance
from gateway.common.status.report import (
    INCOMPLETE,
    INEXACT_TOTALS,
    PROOF_STORED,
    DestinationRow,
    GapRow,
    Report,
    sender_note,
)
from gateway.common.util.safe_csv import TimeText, csv_line, utc_text
from gateway.manage.delivery.csv_times import times_in
from gateway.manage.delivery.destination_names import label_of
from gateway.manage.delivery.gap_ids import gap_id
from gateway.manage.delivery.line_facts import line_interruptions, read_lines
from gateway.manage.delivery.stored_report import (
    add_events,
    query_of,
    read_stored,
    read_while_stopped,
)
from gateway.manage.gateway import Gateway, current_settings
from gateway.manage.machines.source_lookup import read_machines, read_records, traffic_rows
from gateway.manage.operation import Download, operation

NOTE_CHARS_MAX: Final = 500
_GAPS_PER_REQUEST: Final = 1024
_COMMIT_S: Final = 15


@operation("GET", "/report", READ_ONLY)
def report(
    gateway: Gateway,
    since: str = "7d",
    until: str = "",
    destination: str = "",
    source: str = "",
    strict: bool = False,
    hours: bool = False,
) -> Report:
    """Tell whether the data of a period is complete, and list its gaps and interruptions.

    `since` and `until` are durations before now (7d), ISO 8601 times or UTC milliseconds. `hours` adds hourly totals.
    """
    stored = read_stored(gateway)
    query = query_of(gateway, stored, since, until, destination, source, strict, hours)
    lines = read_lines(gateway)
    if named := [line for line in lines if line["name"] == source]:
        lines, query = named, dataclasses.replace(query, topics=tuple(named[0]["sources"]))
    with _known(destination):
        found = summarize(stored, query)
    of_lines = list(line_interruptions(lines, query, stored.now))
    found["interruptions"] = sorted([*found["interruptions"], *of_lines], key=lambda row: row["from"])
    if strict and not all(row["planned"] for row in of_lines):
        found["verdict"] = INCOMPLETE
    for gap in found["gaps"]:
        gap["id"] = gap_id(gap)
    add_events(gateway, found)
    if found["running"]:
        with suppress(NoBrokerError, RefusedError):  # it has just stopped
            found["history"] = gateway.ask(commands.history)
    _qualify_proofs(gateway, found)
    _note_forgotten_sessions(gateway, found)
    settings = current_settings(gateway)
    found["labels"] = {row["name"]: label_of(row["name"], settings) for row in found["destinations"]}
    side_topics = read_machines(gateway).side_topics if query.topics else ()
    counts = traffic_rows(gateway)
    found = with_sources(found, counts, stored.rows, query.last, query.source, settings, query.topics, side_topics)
    records = read_records(gateway) if settings.source or settings.input else None
    for row in found["sources"]:
        if records is not None and (record := records.named(row["declared"] or "")):
            row["common_name"] = record.name
            if record.title not in (row["declared"], record.input):
                row["title"] = record.title
    return found


def _qualify_proofs(gateway: Gateway, found: Report) -> None:
    """Give each output the proof that the last check of its database has found."""
    outputs = [row for row in found["destinations"] if row["proof"] == PROOF_STORED]
    known: dict[str, Assurance | None] = {}
    with suppress(NoBrokerError, StoreError):  # it has just stopped or started
        if outputs and found["running"]:
            known = {row["name"]: row.get("assurance") for row in gateway.ask(commands.status)["outputs"]}
        elif outputs:
            for key, data in read_while_stopped(gateway, ROW_PREFIX).bridge:
                if (record := unpack_record(data)) is not None:
                    known[key.removeprefix(ROW_PREFIX)] = record.assurance
    for row in outputs:
        if (assurance := known.get(output_name(row["name"]))) and assurance["proof_note"]:
            row["proof"], row["proof_note"] = assurance["proof"], assurance["proof_note"]


def _note_forgotten_sessions(gateway: Gateway, found: Report) -> None:
    rows = {uplink_name(row["name"]): row for row in found["destinations"] if uplink_name(row["name"])}
    with suppress(NoBrokerError, RefusedError):  # it has just stopped
        for uplink in gateway.ask(commands.uplinks) if rows and found["running"] else ():
            times = [at for at in uplink.get("session_forgotten_at", ()) if found["from"] <= at <= found["to"]]
            if times and uplink["name"] in rows:
                rows[uplink["name"]]["session_forgotten_at"] = times


@operation("POST", "/report/acknowledge", OPERATOR)
def acknowledge(
    gateway: Gateway,
    note: str,
    since: str = "7d",
    until: str = "",
    destination: str = "",
    source: str = "",
    gaps: list[str] | None = None,
) -> int:
    """Mark the open gaps of a report as seen, so that they no longer count against health. Return their number.

    `gaps` limits that to the gaps with these ids. The id of a gap changes when it grows.
    """
    check_note(note)
    stored, ids = read_stored(gateway), set(gaps or ())
    query = query_of(gateway, stored, since, until, destination, source)
    with _known(destination):
        entries = summary.to_acknowledge(stored, query, lambda gap: gaps is None or gap_id(gap) in ids)
    close_gaps(gateway, entries, note=note)
    return len(entries)


def check_note(note: str) -> None:
    if not note.strip() or len(note) > NOTE_CHARS_MAX or not note.isprintable():
        raise UsageError(
            message(
                "invalid_value",
                "expected one line of 1 to {most} characters that says what has happened",
                about="note",
                lead="note: ",
                most=NOTE_CHARS_MAX,
            )
        )


def close_gaps(gateway: Gateway, gaps: list[ClosedGap], note: str = "", filled: bool = False) -> None:
    user, commit, at = gateway.caller.user or gateway.caller.name, 0, 0
    while at < len(gaps):
        count = _GAPS_PER_REQUEST
        while count > 1 and len(json.dumps(gaps[at : at + count])) > LINE_BYTES_MAX * 3 // 4:
            count //= 2
        commit = gateway.ask(commands.close_gaps, gaps=gaps[at : at + count], user=user, note=note, filled=filled)
        at += count
    await_commit(gateway, commit)


def await_commit(gateway: Gateway, commit: int, seconds: float = _COMMIT_S) -> None:
    deadline = time.monotonic() + seconds
    while commit and not gateway.ask(commands.is_saved, id=commit):
        if time.monotonic() > deadline:
            raise RefusedError(
                message(
                    "not_saved", "the change is not on disk yet", advice=": forebay status shows the state of the disk"
                )
            )
        time.sleep(0.02)


@contextmanager
def _known(destination: str) -> Iterator[None]:
    try:
        yield
    except UnknownDestinationError:
        raise RefusedError(
            message(
                "not_found", "{name} is not a known destination", advice=": forebay report lists them", name=destination
            )
        ) from None


@operation("GET", "/report/csv", READ_ONLY)
def csv(
    gateway: Gateway,
    since: str = "7d",
    until: str = "",
    destination: str = "",
    source: str = "",
    strict: bool = False,
    zone: str = "",
) -> Download:
    """Download the report as CSV: a row for the verdict, and for each destination, gap, interruption and source.

    `zone` is the zone of its times, such as Europe/Berlin or UTC+01:00. The default is UTC.
    """
    found = report.function(gateway, since, until, destination, source, strict)
    return Download("report.csv", iter([b"".join(csv_lines(found, times_in(zone)))]))


def forgotten_note(times: list[int]) -> str:
    """Describe ``DestinationRow.session_forgotten_at``, which is no gap."""
    if not times:
        return ""
    count = "once" if len(times) == 1 else f"{len(times)} times"
    return (
        f"the remote broker has forgotten its sessions {count}, last at {utc_text(times[-1])}; "
        "a subscriber that returned after the uplink's wait has missed messages"
    )


def _destination_note(row: DestinationRow) -> str:
    return "ignored" if row.get("ignored") else forgotten_note(row.get("session_forgotten_at", []))


def csv_lines(found: Report, time_text: TimeText = utc_text) -> Iterator[bytes]:
    totals = ("received", "acknowledged", "sent", "queued", "dead_lettered", "dropped")
    columns = ("type", "destination", "source", "from", "to", "cause", "messages", "verdict", *totals, "note")
    yield csv_line(columns)
    rows: list[dict[str, object]] = [
        {"type": "report", **found, "note": "" if found["totals_exact"] else INEXACT_TOTALS}
    ]
    rows += [
        {"type": "destination", "destination": row["name"], **row, "note": _destination_note(row)}
        for row in found["destinations"]
    ]
    rows += [
        {"type": "gap", **row, "note": _gap_note(row, time_text)}
        | {"dead_lettered": row["messages"] if row["dead_lettered"] else None}
        for row in found["gaps"]
    ]
    rows += [
        {"type": "filled", **row, "note": f"resent by {row['by']} at {time_text(row['at'])}"}
        for row in found.get("filled", ())
    ]
    rows += [
        {"type": "interruption", **row, "note": ("ongoing" if row["ongoing"] else "")} for row in found["interruptions"]
    ]
    rows += [
        {"type": "possible_doubles", **row, "note": f"values: {row['values']}"}
        for row in found.get("possible_doubles", ())
    ]
    rows += [
        {"type": "source", **row, "to": row["last_seen"], "note": ("estimated" if row["estimated"] else "")}
        for row in found.get("sources", ())
    ]
    rows += [{"type": "uncollected", **row} for row in found.get("uncollected", ())]
    for row in rows:
        cells = [(name, cell if isinstance(cell := row.get(name), str | int) else None) for name in columns]
        yield csv_line(
            time_text(cell) if name in ("from", "to") and isinstance(cell, int) else cell for name, cell in cells
        )


def _gap_note(gap: GapRow, time_text: TimeText) -> str:
    seen = gap.get("acknowledged")
    notes = [
        ("merged" if gap["merged"] else ""),
        sender_note(gap),
        f"acknowledged by {seen['by']} at {time_text(seen['at'])}: {seen['note']}" if seen else "",
    ]
    return "; ".join(filter(None, notes))
