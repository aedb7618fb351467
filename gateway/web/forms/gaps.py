"""The forms that deal with a gap in the report: resend and acknowledge."""

import contextlib
from typing import Final

from gateway.common.base.destinations import DEAD_LETTERS, ENGINE, SERVICE
from gateway.common.status.history import OFF, UNUSED
from gateway.common.status.report import NO_SUBSCRIBER, TABLE_LOST, GapRow, describe
from gateway.common.status.resend import ALL_SOURCES, Resend
from gateway.common.util.times import parse_time, utc_ms
from gateway.common.util.units import count
from gateway.manage.delivery.gap_ids import gap_kind, is_named
from gateway.manage.delivery.report_events import machines_text
from gateway.manage.operations import history, report, resend
from gateway.manage.wording.history_text import hole_cause, list_texts, names_text
from gateway.web.callers import HttpError
from gateway.web.forms import storage
from gateway.web.forms.fields import CHOICE, END_TIME, HIDDEN_WORDS, SWITCH, TIME, Field
from gateway.web.forms.form import Content, Form, Job, Note, Table, link
from gateway.web.forms.resend_offers import REREAD
from gateway.web.render import Values
from gateway.web.views.names import named
from gateway.web.views.timeline import grouped
from gateway.web.views.timeline import period as typed_period
from gateway.web.views.times import clock_of

_SELECTION: Final = ("since", "until", "destination", "source")
_GAPS_MAX: Final = 5000  # whose ids fit into one posted form
_CHECKED_MAX: Final = 20  # destinations whose risks the form lists
_BEGINNING: Final = f"{0:011d}"  # of all time, in UTC ms
_KEEP_FIRST: Final = "The gateway keeps no history, so there is nothing to resend."
_ONLY_BY_CHOICE: Final = (
    "By default, the rows are written as they were last written. "
    "The table applies only if you choose today's reading options and tags."
)
_OTHER_PERIODS: Final = (
    "Outside the period below, today's tags would change further rows. "
    "Before you widen the period, check that they do not store a value twice."
)
_DIFFERENCE_COLUMNS: Final = (
    "Destination",
    "Source",
    "Period",
    "Overwrites the rows of",
    "Leaves the old rows of",
    "Adds rows of",
    "Stores twice",
)
_ORIGINAL: Final = "original"
_TODAY: Final = "today"
_READING: Final = Field(
    "reading",
    "Write the rows",
    CHOICE,
    "This matters only if reading options or tags have changed since. Later repairs keep your choice.",
    preset=_ORIGINAL,
    options=((_ORIGINAL, "As they were last written"), (_TODAY, "With today's reading options and tags")),
)
_SWITCHES: Final = (
    Field("force", "Also send to a device", SWITCH, "It may take the copies as new commands.", section="Devices"),
    Field(
        "correct_times",
        "Correct the times from before the clock was set",
        SWITCH,
        "Delete the misdated rows first, or they are doubled.",
        section="Wrong clock",
    ),
)


def _gaps(title: str, gaps: list[GapRow]) -> Table:
    rows = [
        (
            named(gap["destination"] or "any"),
            machines_text([gap]),
            clock_of(gap["from"]),
            clock_of(gap["to"]),
            "unknown" if gap["messages"] is None else count(gap["messages"]),
            describe(gap["cause"]),
        )
        for gap in gaps
    ]
    return Table(title, ("Destination", "Source", "From", "To", "Messages", "Cause"), rows)


def _selection(job: Job) -> Values:
    return {key: job.query[key] for key in _SELECTION if job.query.get(key)}


async def _open_gaps(job: Job) -> Content:
    gaps = [gap for gap in (await job.run(report.report, **_selection(job)))["gaps"] if gap["open"]]
    if kind := job.query.get("kind"):
        gaps = [gap for gap in gaps if is_named(gap, [kind])]
    gaps = gaps[:_GAPS_MAX]
    if not gaps:
        raise HttpError(404, "This period has no gap that is still open.")
    return Content(
        tables=[_gaps("Gaps to acknowledge", gaps)], values={"gaps": [gap["id"] for gap in gaps], "rows": gaps}
    )


async def _acknowledged(job: Job, _: int) -> Content:
    seen = set(job.given["gaps"])
    closed = [gap for gap in job.start.values["rows"] if gap["id"] in seen]
    number = len(grouped(closed))  # as the report's page counts them; the operation counts each source
    notes = [Note(f"Gaps acknowledged: {number}. They stay in the report, and no longer count against health.")]
    if len(closed) < len(job.start.values["rows"]):
        rest = link("Show them", "/report/acknowledge", **_selection(job), kind=job.query.get("kind", ""))
        notes.append(Note("Gaps that have opened or grown since you loaded the page stay open.", True, rest))
    return Content(notes, [_gaps("Acknowledged gaps", closed)] if closed else [])


async def _destinations(job: Job) -> Content:
    rows = (await job.run(report.report))["destinations"]
    names = [row["name"] for row in rows if not row["ended"] and row["kind"] not in (SERVICE, ENGINE, DEAD_LETTERS)]
    notes = []
    if (await job.run(history.show))["state"] in (OFF, UNUSED):
        notes.append(Note(_KEEP_FIRST, True, link("Keep a history from now on", storage.PATH)))
    is_kept = not notes
    tables = []
    if is_kept:
        checked = list(dict.fromkeys(names))[:_CHECKED_MAX]
        if job.query.get(REREAD):
            notes.append(Note(f"With today's tags, only the messages of {', '.join(_reread(job))} are resent."))
        notes += await _cautions(job, checked)
        preview = await _differences(job, checked)
        notes += preview.notes
        tables = list(preview.tables)
    if source := job.query.get("source", "").strip():
        notes.append(Note(f"A resend has the messages of all machines, and not only those of {source}."))
    return Content(
        notes,
        tables,
        values={**_asked_period(job), "kept": is_kept},
        options={
            "to": (
                ("", "Choose one"),
                *((name, named(name)) for name in dict.fromkeys(names)),
            )
        },
    )


def _asked_period(job: Job) -> Values:
    """Return the period of the link, or the one that is typed into the fields of the report."""
    if "from" not in job.query:
        return {"since": job.query.get("since") or "1h", "until": job.query.get("until") or None}
    try:
        return typed_period("", job.query["from"], "", job.query.get("until", ""))
    except ValueError as error:
        raise HttpError(422, str(error)) from None


def _reread(job: Job) -> list[str]:
    return job.query.get(REREAD, "").splitlines() or [ALL_SOURCES]


async def _cautions(job: Job, destinations: list[str]) -> list[Note]:
    notes = [
        Note(f"A resend is running: {state['percent']} % read, {count(state['messages'])} messages queued.")
        for state in await job.peek(resend.progress) or []
    ]
    for name in destinations:
        risks = await job.peek(resend.risks, destination=name, since="0") or []
        notes += [Note(f"Caution: {risk}.") for risk in risks]
    return notes


async def _differences(job: Job, destinations: list[str]) -> Content:
    """Show what the second way of writing does, for each period that was read by other rules."""
    rows, notes = [], []
    first, last = _linked_period(job)
    for name in destinations:
        for found in await job.peek(resend.preview, destination=name, since=_BEGINNING, reread=_reread(job)) or []:
            if found["to"] < first or found["from"] > last:
                whole = link("Show all periods", "/resend", to=name, reading=_TODAY, reread=job.query.get(REREAD, ""))
                notes = [Note(_OTHER_PERIODS, link=whole)]
                continue
            until = clock_of(found["to"])
            period = f"{clock_of(found['from'])} to {until}" if found["from"] else f"until {until}"
            lists = [*list_texts(found), names_text(found, found.get("doubled", []))]
            rows.append((named(name), found["source"] or "all", period, *(text or "none" for text in lists)))
    if not rows:
        return Content(notes)
    table = Table("What today's reading options and tags would change", _DIFFERENCE_COLUMNS, rows)
    return Content(notes if job.query.get(REREAD) else [Note(_ONLY_BY_CHOICE), *notes], [table])


def _linked_period(job: Job) -> tuple[int, int]:
    """Return the period that the link gives, in UTC ms. Without such a link, any period may be typed."""
    now = utc_ms()
    if job.query.get("since") or "from" in job.query:
        period = _asked_period(job)
        with contextlib.suppress(ValueError):  # the field shows that error
            return parse_time(str(period["since"]), now), parse_time(str(period.get("until") or now), now)
    return 0, now


def _period(job: Job) -> Values:
    """A time that the link gave keeps its milliseconds, and one that was typed stands for its whole second."""
    if not job.start.values["kept"]:
        raise HttpError(409, _KEEP_FIRST)
    times = {
        key: job.query[key] if key not in job.changed and job.query.get(key, "").isdigit() else f"{ms + extra:011d}"
        for key, extra in (("since", 0), ("until", 999))
        if (ms := job.given[key]) is not None
    }
    return {
        "destination": job.given["to"],
        "force": job.given["force"],
        "correct_times": job.given["correct_times"],
        "reread": _reread(job) if job.given["reading"] == _TODAY else None,
    } | times


async def _not_stored(job: Job, found: Resend) -> list[Note]:
    status = await job.peek(history.show) if found["not_stored"] else None
    notes = []
    for period in found["not_stored"]:
        times = f"{clock_of(period['from'])} to {clock_of(period['to'])}"
        cause = hole_cause(period, status["holes"] if status else [], found)
        notes.append(
            Note(f"Messages may be missing from {times}: {cause}." if cause else f"Not stored: {times}.", True)
        )
    return notes


async def _left_to_acknowledge(job: Job, found: Resend) -> list[Note]:
    """No resend closes the gap of a lost table or an absent subscriber, since the number of its rows is unknown."""
    selection = {"destination": job.given["to"], "since": f"{found['from']:011d}", "until": f"{found['to']:011d}"}
    reported = await job.peek(report.report, **selection)
    gaps = reported["gaps"] if reported else []
    lost = [gap for gap in gaps if gap["open"] and gap["cause"] in (TABLE_LOST, NO_SUBSCRIBER)]
    if not lost:
        return []
    close = link("Acknowledge the gap", "/report/acknowledge", **selection, kind=gap_kind(lost[0]))
    return [Note("The gap stays open until you have checked that the rows are back.", link=close)]


async def _resent(job: Job, found: Resend) -> Content:
    period = f"from {clock_of(found['from'])} to {clock_of(found['to'])}"
    notes = [Note(f"{count(found['messages'])} messages are queued again for {named(job.given['to'])}, {period}.")]
    sent_unnamed = found.get("unnamed_as_gaps", 0)
    left_out = (
        (found["pending"], "are still in its queue", False),
        (found["own"], "may have come from the destination itself", False),
        (found["commands"], "are Sparkplug commands", False),
        (found["expired"], "have passed their message expiry", True),
        (found["unnamed"] - sent_unnamed, "have Sparkplug values that no stored birth names", True),
        (found["unlogged"], "were sent at QoS 0, and may not have been kept", True),
    )
    notes += [Note(f"Left out: {count(number)} that {why}.", bad) for number, why, bad in left_out if number]
    if sent_unnamed:
        notes.append(
            Note(f"Still a gap: {count(sent_unnamed)} that have Sparkplug values that no stored birth names.", True)
        )
    notes += await _not_stored(job, found)
    if kept_since := found.get("kept_since"):
        notes.append(Note(f"Values from before {clock_of(kept_since)} may be missing: Forebay did not keep them all."))
    if found["fills"]:
        notes.append(
            Note("The gaps that they fill close once they are delivered. The report then lists them as filled.")
        )
    if found["stopped_at"] is None:
        notes += await _left_to_acknowledge(job, found)
    else:
        rest = link("Resend the rest", "/resend", to=job.given["to"], since=found["stopped_at"], until=found["to"])
        again = "".join(  # a link cannot set a switch
            f' For the rest, tick "{field.label}" again.' for field in _SWITCHES if job.given[field.name]
        )
        if job.given["reading"] == _TODAY:
            again += " For the rest, choose today's reading options and tags again."
        notes.append(Note(f"The resend has stopped: {found['error']}.{again}", True, rest))
    return Content(notes, [_gaps("Gaps that the history may not fill", found["gaps"])] if found["gaps"] else [])


FORMS: Final = (
    Form(
        path="/resend",
        title="Resend a period",
        lead="Send a period of the history again to one destination, with the original times.",
        operation=resend.resend,
        load=_destinations,
        fields=(
            Field("to", "Destination", CHOICE, required=True),
            Field("since", "From", TIME, required=True),
            Field("until", "Until", END_TIME, "Empty for now."),
            _READING,
            *_SWITCHES,
        ),
        arguments=_period,
        button="Resend",
        result=_resent,
        progress=resend.progress,
        tables_first=True,
    ),
    Form(
        path="/report/acknowledge",
        title="Acknowledge gaps",
        lead="Record that somebody has seen this loss. That brings no message back.",
        operation=report.acknowledge,
        load=_open_gaps,
        fields=(
            Field("note", "What happened", hint="The report keeps this note with your name.", required=True),
            Field("gaps", "Gaps", HIDDEN_WORDS),
        ),
        arguments=lambda job: _selection(job) | job.given,
        button="Acknowledge",
        result=_acknowledged,
    ),
)
