"""Export a period of the history, with the queued messages. The caller's ACL applies."""

import json
import re
from collections.abc import Iterator
from contextlib import suppress
from itertools import chain, islice
from typing import Final

from gateway.broker.core.model.history_coverage import HistoryHole
from gateway.broker.core.model.message import Message
from gateway.broker.core.model.sparkplug_nodes import KnownBirth
from gateway.broker.features.conversion.rules_in_force import RulesOf
from gateway.broker.history.index import NUMBER_MAX
from gateway.broker.history.own_times import OwnTimes
from gateway.broker.history.reader import Reading, Selection
from gateway.broker.history.stored_message import StoredMessage
from gateway.broker.store.admin.queue_reader import QueueError, Waiting
from gateway.broker.store.db.connection import DATABASE
from gateway.broker_access import history_flush
from gateway.broker_access.stored_revisions import stored_revisions
from gateway.common.auth.tokens import OPERATOR
from gateway.common.base.carried_decisions import ends_in
from gateway.common.base.topics import check_filter
from gateway.common.control import commands
from gateway.common.errors import NoBrokerError, RefusedError, UsageError, reraised
from gateway.common.status.history import CAUSES, RETAINED_LOG
from gateway.common.util.safe_csv import TimeText, utc_text
from gateway.common.util.times import parse_time, utc_ms
from gateway.manage.delivery.csv_times import times_in
from gateway.manage.delivery.queued_rows import queued_row
from gateway.manage.gateway import Gateway
from gateway.manage.machines.source_lookup import is_known
from gateway.manage.machines.topic_selection import topic_selection
from gateway.manage.operation import Download, operation
from gateway.manage.operations.queues import in_chunks, json_line
from gateway.manage.spreadsheet import size_check
from gateway.manage.wording import history_text
lazy from gateway.connectors.collect.csv_rows import lines_of, with_gateway
lazy from gateway.connectors.collect.value_table import Entry
lazy from gateway.manage.delivery.period_values import PeriodValues

_NOTE: Final = re.compile(rb'(the history has a hole from [^"\r\n]*?)[",}\r]*$', re.MULTILINE)


@operation("GET", "/history/export", OPERATOR, audited=True, slow=True)
def export(
    gateway: Gateway,
    since: str,
    until: str = "",
    topic: str = "#",
    source: str = "",
    format: str = "jsonl",
    zone: str = "",
    refuse_empty: bool = False,
) -> Download:
    """Download the stored messages of a period that the caller may read, whether they were delivered or are queued.

    `since` and `until` are durations before now (7d), ISO 8601 times or UTC milliseconds. `topic` is a filter, and
    `source` a source's name, GROUP/NODE or a prefix. `format` is `jsonl`, or `csv` with one row for each value.
    The period selects by the values' times, as in a database, and ends just before `until`, unless that is given in
    milliseconds. `jsonl` has each whole message with such a value.

    `zone` is the zone of a CSV file's times, such as Europe/Berlin or UTC+01:00. The default is UTC. With
    `refuse_empty`, a selection without any value is an error.
    """
    if format not in ("jsonl", "csv"):
        raise UsageError(f"format {format}: expected jsonl or csv")
    selection, time_text = selection_of(gateway, since, until, topic, source), times_in(zone)
    is_running = _write_waiting(gateway, selection.since, selection.until)
    rules_of = stored_revisions(gateway.data_dir, gateway.settings, gateway.warn).as_stored()
    reading = _reading(gateway, selection, rules_of)
    messages = _messages(gateway, reading, is_running)
    values = _values_in(selection, rules_of)
    if format == "csv":
        has_lines = bool(gateway.settings.timestamp_trusted_users)
        lines = values.csv_lines(messages, has_lines, time_text)
        header, notes = [next(lines)], _csv_notes(reading, has_lines, time_text)
    else:
        lines = (json_line(one[0]) for one in messages if not ends_in(one[0].message.props) and values.has_any(one))
        header, notes = [], _json_notes(reading) if gateway.caller.address else iter(())
    first = list(islice(lines, 1))
    if refuse_empty and not first:
        raise RefusedError(_why_empty(gateway, selection, reading, source))
    chunks = in_chunks(chain(header, first, lines, notes))
    return Download(f"history.{format}", chain([next(chunks)], chunks))  # a missing store fails here, not mid-stream


def _why_empty(gateway: Gateway, selection: Selection, reading: Reading, source: str) -> str:
    nothing = "the gateway has no values of this period, machine and topic filter, so there is nothing to export"
    with suppress(RefusedError):  # it has no readable records
        if source and not is_known(gateway, source):
            nothing += f"; no known machine or topic has the name {source}"
    with suppress(NoBrokerError, RefusedError):
        begins = gateway.ask(commands.history)["since"]
        if begins is None:
            return f"{nothing}; it keeps no history"
        if selection.since < begins:
            return f"{nothing}; its history begins at {utc_text(begins)}"
    return "; ".join([nothing, *map(_text_of, reading.missing()[:1])])


def selection_of(gateway: Gateway, since: str, until: str, topic: str, source: str) -> Selection:
    """Check the arguments of an export. Raises UsageError or QueueError."""
    first, last = parse_period(since, until)
    if not check_filter(topic, 0):
        raise UsageError(f"topic {topic}: expected a topic filter")
    if not (gateway.data_dir / DATABASE).is_file():
        raise QueueError(f"{gateway.data_dir / DATABASE}: there is no database")
    if not until:  # a device's clock may be ahead
        last = NUMBER_MAX
    elif not until.isdecimal():  # the next shift begins at that time
        last -= 1
    return Selection(first, last, topic_selection(gateway, topic, source), by_own_time=True)


def _values_in(selection: Selection, rules_of: RulesOf) -> PeriodValues:
    return PeriodValues(selection.since, selection.until, rules_of)


def require_room_in_workbook(gateway: Gateway, selection: Selection) -> None:
    """Raises TooLargeError."""
    rules_of = stored_revisions(gateway.data_dir, gateway.settings, lambda warning: None).as_stored()
    values = _values_in(selection, rules_of)
    messages = ((one.message.topic, len(one.message.payload), one) for one in _reading(gateway, selection, rules_of))
    size_check.require_room(messages, lambda stored: values.count((_waiting(stored), stored.births)))


def parse_period(since: str, until: str) -> tuple[int, int]:
    now = utc_ms()
    with reraised(ValueError, as_=UsageError):
        first, last = parse_time(since, now), parse_time(until or "now", now)
    if first > last:
        raise UsageError("the period ends before it begins, or begins in the future")
    return first, last


def _write_waiting(gateway: Gateway, first: int, last: int) -> bool:
    """Have the broker write what waits in RAM, and warn of what the period may lack. Return whether it is running."""
    if warning := history_flush.flush(gateway.ask):
        gateway.warn(warning)
    try:
        history = gateway.ask(commands.history)
    except NoBrokerError, RefusedError:
        return False
    if stopped_by := history["stopped_by"]:
        gateway.warn(f"the history has stopped, because {CAUSES.get(stopped_by, stopped_by)}")
    if history["state"] != RETAINED_LOG and history["since"] is None:
        gateway.warn(f"only queued messages are exported; history: {history_text.lines(history)[0]}")
    elif history["since"] is not None and first < history["since"]:
        gateway.warn(f"the history begins at {utc_text(history['since'])}")
    for hole in history["holes"]:
        if hole["from"] <= last and hole["to"] >= first:
            gateway.warn(f"the history has a hole from {utc_text(hole['from'])} to {utc_text(hole['to'])}")
    return True


def _reading(gateway: Gateway, selection: Selection, rules_of: RulesOf) -> Reading:
    return Reading(gateway.data_dir, selection, OwnTimes(rules_of=rules_of), with_queues=True)


def _messages(gateway: Gateway, reading: Reading, is_running: bool) -> Iterator[tuple[Waiting, list[KnownBirth]]]:
    shown_percent = 0
    for stored in reading:
        if reading.percent != shown_percent:
            gateway.progress(shown_percent := reading.percent, "")
        yield _waiting(stored), stored.births
    if not is_running:
        reading.note_crash()
    untold = reading.unread() if is_running or gateway.settings.application_log_keep_bytes else reading.missing()
    for line in (*reading.warnings, *map(_text_of, untold)):
        gateway.warn(line)


def _waiting(stored: StoredMessage) -> Waiting:
    original = stored.message
    return Waiting(original, original.qos, 0, original.expires_at, stored.arrived, stored.clock)


def _csv_notes(reading: Reading, names_gateways: bool, time_text: TimeText) -> Iterator[bytes]:
    """End a table with a row for each missing part, since a browser shows no warning with a download."""
    for hole in reading.missing() if reading.manifest.is_on else reading.unread():
        lines = lines_of(Entry("", b"", hole.first), [{"note": _text_of(hole, time_text)}], time_text)
        yield from with_gateway(lines, "") if names_gateways else lines


def _json_notes(reading: Reading) -> Iterator[bytes]:
    """End a download with a line for each part that could not be read. It has the fields of an empty message."""
    for hole in reading.unread():
        empty = queued_row(Waiting(Message(b"", b"", 0, False), 0, 0, 0))
        yield json.dumps({**empty, "note": _text_of(hole)}).encode() + b"\n"


def notes_in(ending: bytes) -> list[str]:
    """Return the notes in the last bytes of an export, in either format."""
    return [note.decode(errors="replace") for note in _NOTE.findall(ending)]


def _text_of(hole: HistoryHole, time_text: TimeText = utc_text) -> str:
    cause = CAUSES.get(hole.cause, hole.cause)
    return f"the history has a hole from {time_text(hole.first)} to {time_text(hole.last)}: {cause}"
