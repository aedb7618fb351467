"""The fields and the preview for reading payloads as values, which collectors, uplinks and mappings share."""

import dataclasses
import json
import urllib.parse
from collections.abc import Iterable
from typing import Final

from gateway.common.base.stamp import ISO8601, JSON_VALUES, NO_STAMP, OFF, PAYLOAD, PROPERTY, UNIX_MS
from gateway.common.base.topics import without_share
from gateway.common.settings.groups.values import KEYS, Given
from gateway.common.settings.kinds import Boolean
from gateway.common.util.units import count
from gateway.manage.operations import topics
from gateway.manage.operations.topics import TopicSample
from gateway.values.model import GOOD, QUALITY_NAMES
from gateway.web.forms.fields import BLOCK, CHOICE, SWITCH, TEXT, Field, FieldError, folded, group_of, spread
from gateway.web.forms.form import Content, Job, Link, Note, Printed, Table
from gateway.web.render import Values
from gateway.web.views.times import clock_of

VALUES: Final = "values"
WAIT_S: Final = 4  # for a live message
SHOWN_CHARS_MAX: Final = 300
_APPLY: Final = "apply?"  # begins the step of a button that applies options
_LABELS: Final = {
    "arrival_time": "Ignore the device's clock",
    "own_times": "Keep the device's times",
    "time_zone": "Device time zone",
    "decimal_comma": "Decimal comma",
    "name_field": "Name field",
    "value_field": "Value field",
    "time_field": "Device time field",
    "quality_field": "Quality field",
    "unit_field": "Unit field",
    "good_quality": "Good quality",
    "quoted_numbers": "Numbers in quotes",
    "quoted_json": "JSON in quotes",
    "no_value": "Marker for no value",
    "device_field": "Device field",
    "date_order": "Date order",
    "split_text": "Split text",
    "columns": "Columns",
}

FORMAT: Final = (
    Field(
        "payloads",
        "Payloads",
        CHOICE,
        "Without a time, the values of an outage are dated by their delivery.",
        VALUES,
        (
            (VALUES, "Named values with their times"),
            (PAYLOAD, "JSON with the arrival time added"),
            (PROPERTY, "As published, with the arrival time as an MQTT 5 property"),
            (OFF, "As published, without a time"),
        ),
        aka=("values", "decoded", "timestamp", "timestamp_property"),
    ),
    Field("timestamp_field", "Time field", preset=NO_STAMP.field, when=f"payloads={PAYLOAD}"),
    Field(
        "timestamp_format",
        "Time format",
        CHOICE,
        preset=NO_STAMP.format,
        options=((UNIX_MS, "UTC milliseconds"), (ISO8601, "ISO 8601")),
        when=f"payloads={PAYLOAD}",
    ),
)
UNCHANGED_FIRST: Final = (dataclasses.replace(FORMAT[0], preset=OFF), *FORMAT[1:])  # other subscribers may rely on them
READER: Final = tuple(
    Field(
        f"values.{name}",
        _LABELS[name],
        SWITCH if isinstance(key.kind, Boolean) else TEXT,
        key.help,
        section="If values are read wrongly",
        when=f"payloads={VALUES}",
        aka=(f"value_options.{name}",),
    )
    for name, key in KEYS.items()
)
SAMPLE: Final = folded(
    "Preview a message of your own",
    Field("sample.topic", "Sample topic", is_saved=False),
    Field("sample.payload", "Sample payload", BLOCK, is_saved=False),
)


def loaded(row: Values) -> Values:
    """Return the values of the fields for a row with the keys `values` and `timestamp`."""
    return {"payloads": VALUES if row.get("values") else row.get("timestamp", OFF)} | spread(VALUES, row.get("values"))


def others(values: Values) -> Values:
    """Return the values of the fields that are keys as they are: all but the groups and the choice of payloads."""
    return {key: value for key, value in values.items() if "." not in key and key != "payloads"}


def reader(job: Job) -> Given:
    """Return the key `values`."""
    return job.given["payloads"] == VALUES and (group_of(job.given, VALUES) or True)


def place(job: Job) -> str:
    """Return the key `timestamp`."""
    return OFF if job.given["payloads"] == VALUES else str(job.given["payloads"] or OFF)


async def sample(job: Job, field: str, **form: str) -> TopicSample | None:
    """Return the visitor's own message, or else a live one on the topics of a field."""
    for name, text in applied(job).items():
        job.given[name] = isinstance(KEYS[name.removeprefix(f"{VALUES}.")].kind, Boolean) or text
    options = group_of(job.given, VALUES) or None
    if payload := job.given["sample.payload"]:
        if not job.given["sample.topic"]:
            raise FieldError("sample.topic", "a sample needs its topic")
        arguments: Values = {"filters": [job.given["sample.topic"]], "payload": payload}
    elif given := job.given[field]:
        arguments = {"filters": [given] if isinstance(given, str) else list(map(unshared, given)), "seconds": WAIT_S}
    else:
        raise FieldError(field, "fill this in to see a preview")
    found: TopicSample | None = await job.run(topics.sample, value_options=options, **arguments, **form)
    return found


def unshared(filter: str) -> str:
    try:
        return without_share(filter)
    except ValueError:
        return filter


async def preview(job: Job, field: str, form_of_values: str = JSON_VALUES) -> Content:
    """Show the payload that a destination would get, and the values in it if it gets values."""
    if job.given["payloads"] == VALUES:
        found = await sample(job, field, form=form_of_values)
    else:
        stamp = {key: job.given[key] for key in ("timestamp_field", "timestamp_format") if job.given[key]}
        found = await sample(job, field, form=place(job), **stamp)
    if found is None:
        return no_message()
    content = _values(job, found) if job.given["payloads"] == VALUES else Content([described(found)])
    if (sent := found.get("outgoing")) is None:
        return content
    title = f"The destination gets these {count(sent['bytes'])} bytes{' (in hexadecimal)' if sent['binary'] else ''}"
    cut = " ..." if sent["bytes"] > topics.OUTGOING_BYTES else ""
    return dataclasses.replace(content, printed=Printed(title, "", sent["payload"] + cut))


async def values_preview(job: Job, field: str) -> Content:
    found = await sample(job, field)
    return no_message() if found is None else _values(job, found)


def _values(job: Job, found: TopicSample) -> Content:
    tables = [table("Values", found["metrics"])] if found["metrics"] else []
    return Content([described(found), *notes_of(found)], tables, values=applied(job))


def applied(job: Job) -> Values:
    """Return the texts of the fields that the button of a doubt has filled in."""
    if not job.step.startswith(_APPLY):
        return {}
    options = urllib.parse.parse_qsl(job.step.removeprefix(_APPLY))
    return {f"{VALUES}.{name}": text for name, text in options if name in KEYS}


def notes_of(found: TopicSample) -> list[Note]:
    """Return the reader's doubts, each with a button that applies its options, or else why a message was not read."""
    return [_doubt_note(doubt) for doubt in found["doubts"]] or [
        Note(text, bad=not found["metrics"]) for text in found["notes"]
    ]


def _doubt_note(doubt: Values) -> Note:
    text = doubt["text"][0].upper() + doubt["text"][1:] + "."
    known = {name: "on" if value is True else value for name, value in doubt["options"].items() if value}
    for name, value in doubt["options"].items():
        if not value:
            text += f' Fill in "{_LABELS[name]}" to settle that.'
    if not known:
        return Note(text)
    choices = [_LABELS[name] if doubt["options"][name] is True else f"{_LABELS[name]} {known[name]}" for name in known]
    return Note(text, link=Link(f"Apply: {', '.join(choices)}", _APPLY + urllib.parse.urlencode(known), is_step=True))


def effects_of(options: Values) -> str:
    """Say what a fix sets, what the user must add, and which series get new names."""
    known = [_LABELS[name] + ("" if value is True else f": {value}") for name, value in options.items() if value]
    text = f"The fix sets {'; '.join(known)}." if known else ""
    for name in (name for name, value in options.items() if not value):
        text += f' Fill in "{_LABELS[name]}" under the reading options.'
    if "device_field" in options or "name_field" in options:
        text += " Each device then gets series with new names, so adjust the queries that use today's names."
    return text.strip()


def no_message() -> Content:
    return Content([Note(f"No message arrived on these topics in {WAIT_S} s. Try again, or preview one of your own.")])


def described(found: TopicSample) -> Note:
    payload = _cut(found["payload"]) if "\ufffd" not in found["payload"] and "\0" not in found["payload"] else "binary"
    return Note(f"Message on {found['topic']}: {payload}")


def table(title: str, metrics: Iterable[Values]) -> Table:
    rows = [
        (
            _cut(metric["name"]),
            _cut(json.dumps(metric["value"], ensure_ascii=False)),
            metric.get("unit") or "",
            str(QUALITY_NAMES.get(metric.get("quality", GOOD), metric.get("quality") or "")),
            clock_of(metric["timestamp"] or 0),
        )
        for metric in metrics
    ]
    return Table(title, ("Name", "Value", "Unit", "Quality", "Time"), rows)


def _cut(text: str) -> str:
    return text if len(text) <= SHOWN_CHARS_MAX else f"{text[:SHOWN_CHARS_MAX]}..."
