"""The forms for expected sources."""

import dataclasses
from typing import Final

from gateway.common.settings.groups.source import FIELDS, SILENCE
from gateway.common.util.working_hours import ALWAYS
from gateway.manage.operations import broker, device_question, resend, sources
from gateway.manage.operations.device_question import ONE, SEVERAL
from gateway.web.callers import HttpError
from gateway.web.forms import payloads
from gateway.web.forms.fields import CHOICE, Field, filled, group_of, spread
from gateway.web.forms.form import Content, Form, Job, Note, Table, link, row_named
from gateway.web.forms.key_fields import key_fields
from gateway.web.render import Values

_READING: Final = tuple(dataclasses.replace(field, when="") for field in payloads.READER)
_FIELDS: Final = (*key_fields(FIELDS), *_READING, *payloads.SAMPLE)


def _texts(row: Values) -> dict[str, str]:
    return {
        "topic": "" if row.get("is_device") else row["topic"] or "",  # the gateway then finds all its topics
        "node": row["node"] or "",
        "silence": SILENCE.show(row["silence_s"]).strip('"'),
    }


async def _suggestions(job: Job) -> Content:
    found = None if "name" in job.query else await job.peek(sources.list_, suggest=True)
    suggested = found["suggestions"] if found else []
    for row in suggested:
        if any(row[key] and row[key] == job.query.get(key) for key in ("topic", "node")):
            return Content(values={"name": row["name"]} | _texts(row))  # with a silence that fits its pauses
    rows = [
        (row["topic"] or row["node"], (link("Fill in", "/sources/add", row["name"], name=row["name"], **_texts(row)),))
        for row in suggested
    ]
    return Content(tables=[Table("Seen in the last 24 hours", ("Topic or node", "Actions"), rows)] if rows else [])


async def _source(job: Job) -> Content:
    row = row_named((await job.run(sources.list_))["sources"], job.name, "source")
    keys = row["settings"] | _texts(row)
    if row["working_hours"] != ALWAYS:
        keys["working_hours"] = row["working_hours"]
    return Content(values=keys | spread(payloads.VALUES, row["settings"].get("values")))


def _changes(job: Job) -> Values:
    changed = payloads.others(job.changed)
    keys = {key: FIELDS[key].cleared if value is None else value for key, value in changed.items()}
    if job.touched(payloads.VALUES):
        keys["values"] = group_of(job.given, payloads.VALUES)
    return {"name": job.name} | keys


def _arguments(job: Job) -> Values:
    options = group_of(job.given, payloads.VALUES)
    return filled(job.given) | ({"values": options} if options else {})


async def _preview(job: Job) -> Content:
    if job.given["node"]:
        return Content([Note("Sparkplug needs no options for reading, and has no preview here.")])
    return await payloads.values_preview(job, "topic")


async def _loses(job: Job) -> Content:
    await _source(job)
    return Content(
        [Note("Its silence then raises no alarm. Its messages are still taken, and the report keeps its past.")]
    )


async def _fix(job: Job) -> Content:
    """Show the reader's guesses on a topic, and fill in the options that settle them."""
    topic = job.query.get("topic", "")
    doubts = [doubt for doubt in (await job.run(broker.facts)).get("doubts", ()) if doubt["topic"] == topic]
    settled = [doubt for doubt in doubts if doubt["fix"]]
    if not settled:
        raise HttpError(404, f"The latest messages on {topic} need no fix.")
    notes = [Note(f"On {topic}, {doubt['text']}.") for doubt in settled]
    options = settled[0]["fix"]
    notes.append(Note(payloads.effects_of(options)))
    return Content(notes, values=spread(payloads.VALUES, {name: value for name, value in options.items() if value}))


def _fix_arguments(job: Job) -> Values:
    return {"topic": job.query.get("topic", ""), "values": group_of(job.given, payloads.VALUES)}


def _question(job: Job) -> Values:
    return {key: job.query.get(key, "") for key in ("topic", "field")}


async def _answers(job: Job) -> Content:
    found = await job.run(device_question.answers, **_question(job))
    notes = [Note(found["question"]), *(Note(caution, bad=True) for caution in found["cautions"])]
    return Content(notes, [payloads.table(SEVERAL, found["several"]), payloads.table(ONE, found["one"])])


async def _settled(_: Job, settled: device_question.Settled) -> Content:
    return Content([Note(line, bad=not settled["is_complete"]) for line in settled["lines"]])


FORMS: Final = (
    Form(
        path="/sources/devices",
        title="One device or several?",
        lead="The answer also corrects the rows that the history has, and deletes those under the former names.",
        operation=device_question.answer,
        load=_answers,
        fields=(
            Field(
                "devices",
                "Your answer",
                CHOICE,
                required=True,
                options=(("", "Choose one"), ("several", SEVERAL), ("one", ONE)),
            ),
        ),
        arguments=lambda job: _question(job) | job.given,
        button="Answer and correct the rows",
        result=_settled,
        progress=resend.progress,
        tables_first=True,
    ),
    Form(
        path="/sources/fix",
        title="Fix how a topic is read",
        lead="The fix applies to new and queued values, for every destination. Stored rows stay as they are.",
        operation=sources.fix,
        load=_fix,
        asks=False,
        arguments=_fix_arguments,
        fields=tuple(dataclasses.replace(field, section="The reading options", is_folded=True) for field in _READING),
        button="Apply the fix",
        done="The fix is applied.",
    ),
    Form(
        path="/sources/add",
        title="Expect a source",
        lead="The gateway raises an alarm if this machine falls silent, or if no destination collects it.",
        operation=sources.add,
        load=_suggestions,
        arguments=_arguments,
        preview=_preview,
        fields=(Field("name", "Name", hint="Its name in alarms and in the report.", required=True), *_FIELDS),
        button="Add the source",
        done="Source {name} is added.",
    ),
    Form.changing("source")(
        path="/sources/edit",
        operation=sources.set_,
        load=_source,
        fields=_FIELDS,
        arguments=_changes,
        preview=_preview,
    ),
    Form.removing("source")(
        path="/sources/remove",
        title="Stop expecting {name}?",
        operation=sources.remove,
        load=_loses,
    ),
)
