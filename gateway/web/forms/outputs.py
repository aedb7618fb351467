"""The forms for outputs, with the test of a database."""

import dataclasses
from typing import Final

from gateway.common.base.destinations import OUTPUT
from gateway.common.problems.remedies import remedy_for
from gateway.common.settings.groups.output import ANY_DATABASE, EXAMPLE_URLS, FIELDS, FOR_INFLUXDB, SECRETS, TYPES
from gateway.common.util.units import count
from gateway.manage.operations import outputs
from gateway.manage.operations.outputs import OutputTest
from gateway.web.forms import removal
from gateway.web.forms.fields import CHOICE, LINES, SECRET, SWITCH, Field, FieldError, filled
from gateway.web.forms.form import Content, Form, Job, Link, Note, Printed, uploads
from gateway.web.forms.key_fields import defaults_as_none, file_keys, key_fields, stored_secrets
from gateway.web.render import Values
from gateway.web.views.destinations import path_of

_TYPE: Final = Field(
    "type",
    "Kind of database",
    CHOICE,
    options=tuple((name, database.title) for name, database in TYPES.items()),
    required=True,
)
_TOKEN: Final = Field(  # every form has a hidden field named token
    "api_token",
    "API token",
    SECRET,
    "For InfluxDB 2 and 3, in place of a user.",
    section=FOR_INFLUXDB,
)
_FIELDS: Final = key_fields(
    FIELDS,
    Field("url", "Address", hint=f"Such as {EXAMPLE_URLS}", required=True),
    Field("topics", "Topics", LINES, "Enter # for all topics, or one filter on each line.", required=True),
    "database",
    "user",
    "password",
    _TOKEN,
)
_TEST: Final = (Link("Test the database", "test=", is_step=True),)


def _keys(values: Values) -> Values:
    return {"token" if name == _TOKEN.name else name: value for name, value in values.items()}


def _table(job: Job) -> Values:
    return filled(defaults_as_none(FIELDS, _keys(job.given)))


def _changes(job: Job) -> Values:
    """A token and a user replace each other, and a password goes with its user."""
    changes = _keys(job.changed)
    if changes.get("token") and "user" not in changes:
        changes["user"] = None
    if changes.get("user"):
        changes.setdefault("token", None)
    elif "user" in changes:
        changes["password"] = None
    return changes


async def _files(job: Job) -> Content:
    return Content(options=await uploads(job, file_keys(FIELDS)))


async def _output(job: Job) -> Content:
    shown = await job.run(outputs.show, name=job.name)
    values = {key: value for key, value in shown["settings"].items() if key not in SECRETS}
    return dataclasses.replace(await _files(job), notes=stored_secrets(shown["settings"]), values=values)


async def _test(job: Job) -> Content:
    if not job.given["url"]:
        raise FieldError("url", "fill this in first")
    if "name" in job.given:
        found = await job.run(outputs.try_, output=_table(job))
    else:
        found = await job.run(outputs.try_, name=job.name, output=_changes(job))
    return Content(_result_of(found))


def _result_of(test: OutputTest) -> list[Note]:
    if error := test["error"]:
        return [Note(error, bad=True), Note(f"Next: {remedy_for(test.get('error_code'))}.")]
    notes = [Note("The database accepts writes.")]
    if link := test.get("link"):
        notes.append(Note(f"The link is {link}."))
    if warning := test.get("warning"):
        notes.append(Note(warning[:1].upper() + warning[1:], bad=True))
    return notes


def _page_of(job: Job) -> str:
    return path_of(OUTPUT, job.name)


async def _added(job: Job, _: object) -> Content:
    return Content(links=[Link("See its state", _page_of(job))])


async def _tested(job: Job) -> Content:
    return Content(_result_of(await job.run(outputs.try_, name=job.name)), links=[Link("See its state", _page_of(job))])


async def _sql(job: Job) -> Content:
    sql = (await job.run(outputs.show, name=job.name))["sql"]
    if sql is None:
        return Content([Note(f"{job.name} is no PostgreSQL database.", bad=True)])
    return Content(printed=Printed("Run this as the database's administrator", "forebay.sql", sql))


async def _loses(job: Job) -> Content:
    row = await job.run(outputs.show, name=job.name)
    notes = [Note(f"Nothing more is written to {row['url']}. The rows that are there stay.")]
    if row["queued"]:
        notes.append(Note(f"{count(row['queued'])} queued messages are not stored yet.", bad=True))
    return Content(notes, values={removal.QUEUED.name: row["queued"] or 0})


FORMS: Final = (
    Form(
        path="/outputs/add",
        title="Add a database",
        lead=f"The gateway writes the values of these topics to {ANY_DATABASE}.",
        operation=outputs.add,
        load=_files,
        fields=(Field("name", "Name", hint="Such as history.", required=True), _TYPE, *_FIELDS),
        arguments=lambda job: {"output": _table(job)},
        preview=_test,
        steps=_TEST,
        button="Add the database",
        done="Destination {name} is added.",
        result=_added,
        ends_on=lambda job: _page_of(job) + "&added",
    ),
    Form(path="/outputs/test", title="Test of {name}", operation=outputs.try_, load=_tested),
    Form(
        path="/outputs/sql",
        title="SQL for {name}",
        lead="It creates the tables, and gives Forebay's login the rights that it needs.",
        operation=outputs.show,
        load=_sql,
    ),
    Form.changing("destination")(
        path="/outputs/edit",
        title="Change the database {name}",
        operation=outputs.set_,
        load=_output,
        fields=tuple(field for field in _FIELDS if field.name != "layout"),
        arguments=lambda job: {"name": job.name, "changes": _changes(job)},
        preview=_test,
        steps=_TEST,
    ),
    Form(
        path="/outputs/pause",
        title="Pause writing to {name}?",
        lead="It disconnects, as a restore of the database needs, and its messages are queued.",
        operation=outputs.pause,
        button="Pause",
        done="Destination {name} is paused.",
    ),
    Form(
        path="/outputs/resume",
        title="Resume writing to {name}?",
        lead="It stores its queue, and writes again what the database has lost.",
        operation=outputs.resume,
        button="Resume",
        done="Destination {name} is resumed.",
    ),
    Form.removing("destination")(
        path="/outputs/remove",
        operation=outputs.remove,
        load=_loses,
        fields=(Field("discard", "Delete its queued and refused messages", SWITCH), removal.QUEUED),
        check=removal.require_as_counted,
    ),
)
