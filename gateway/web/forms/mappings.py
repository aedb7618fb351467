"""The forms for mappings."""

from typing import Final

from gateway.common.settings.groups.mapping import FIELDS, LIMITS_SECTION, TYPES
from gateway.manage.operations import mappings
from gateway.web.forms import coverage, payloads
from gateway.web.forms.fields import CHOICE, Field, FieldKind, filled
from gateway.web.forms.form import Content, Form, Job, Note, link, row_named
from gateway.web.forms.key_fields import defaults_as_none, key_fields
from gateway.web.forms.payloads import VALUES
from gateway.web.render import Values


def _types(text: str) -> dict[str, str]:
    pairs = [line.rpartition("=") for line in text.splitlines() if line.strip()]
    if not all(name.strip() and word.strip() in TYPES for name, _, word in pairs):
        raise ValueError(f"NAME = TYPE on each line, with one of {', '.join(TYPES)}")
    return {name.strip(): word.strip() for name, _, word in pairs}


_TYPES: Final = FieldKind("area", _types, lambda types: "\n".join(f"{name} = {word}" for name, word in types.items()))
_FIELDS: Final = key_fields(
    FIELDS,
    "topic",
    "group",
    "node",
    "device",
    "metric",
    Field(
        "payloads",
        "Payloads",
        CHOICE,
        preset=VALUES,
        aka=("values",),
        options=((VALUES, "Named values with their times"), ("off", "Each JSON field is a metric")),
    ),
    *payloads.READER,
    *payloads.SAMPLE,
    Field("types", "Fixed datatypes", _TYPES, "One per line, such as speed = Double", section=LIMITS_SECTION),
    "time_field",
)


def _table(job: Job) -> Values:
    return payloads.others(filled(job.given)) | {"name": job.name or "preview", "values": payloads.reader(job)}


def _changes(job: Job) -> Values:
    reader = {"values": payloads.reader(job) or None} if job.touched("payloads", VALUES) else {}
    return {"name": job.name, "mapping": defaults_as_none(FIELDS, payloads.others(job.changed)) | reader}


async def _mapping(job: Job) -> Content:
    row = row_named((await job.run(mappings.list_))["mappings"], job.name, "mapping")
    return Content(values=row | payloads.loaded(row))


async def _preview(job: Job) -> Content:
    found = await payloads.sample(job, "topic")
    if found is None:
        return payloads.no_message()
    if not job.given["group"] or not job.given["node"]:
        return Content(
            [payloads.described(found), Note("Fill in the group id and the edge node id to see its metrics.")]
        )
    mapped = await job.run(mappings.try_, topic=found["topic"], payload=found["payload"], mapping=_table(job))
    notes = [payloads.described(found)]
    if found["doubts"] and job.given["payloads"] == payloads.VALUES:
        notes += payloads.notes_of(found)
    if mapped["dead_letter"]:
        notes.append(Note(f"It would be refused: {mapped['dead_letter']}", bad=True))
    title = "Metrics of " + "/".join(filter(None, (mapped["group"], mapped["node"], mapped["device"])))
    return Content(
        notes, [payloads.table(title, mapped["metrics"])] if mapped["metrics"] else [], values=payloads.applied(job)
    )


async def _added(job: Job, _: object) -> Content:
    collect = link("Add a program", "/collectors/add", topics="spBv1.0/#")
    note = Note("A destination gets these nodes if it takes Sparkplug topics.", link=collect)
    return Content([*await coverage.unmatched(job, "topic"), note])


async def _changed(job: Job, _: object) -> Content:
    return Content(await coverage.unmatched(job, "topic"))


async def _loses(job: Job) -> Content:
    topic = (await _mapping(job)).values["topic"]
    text = f"The edge nodes that it makes of {topic} die, and their metrics are forgotten. Its refused messages stay."
    return Content([Note(text, bad=True)])


async def _exists(job: Job) -> Content:
    await _mapping(job)
    return Content()


async def _forgotten(job: Job, done: mappings.ForgottenMetrics) -> Content:
    return Content([Note(f"Metrics forgotten: {done['forgotten']}.")])


FORMS: Final = (
    Form(
        path="/mappings/add",
        title="Add a mapping",
        lead="Present plain MQTT topics as Sparkplug edge nodes, for a host such as Ignition.",
        operation=mappings.add,
        fields=(Field("name", "Name", required=True), *_FIELDS),
        arguments=lambda job: {"mapping": _table(job)},
        preview=_preview,
        button="Add the mapping",
        done="Mapping {name} is added.",
        result=_added,
    ),
    Form.changing("mapping")(
        path="/mappings/edit",
        operation=mappings.set_,
        load=_mapping,
        fields=_FIELDS,
        arguments=_changes,
        preview=_preview,
        result=_changed,
    ),
    Form(
        path="/mappings/forget",
        title="Forget stale metrics of {name}",
        lead="This makes room for new metrics. Hosts get new births, and a metric returns with its next value.",
        operation=mappings.forget,
        load=_exists,
        fields=(
            Field(
                "older_than",
                "Without a value for",
                hint="Such as 12h or 7d.",
                preset=mappings.STALE_AFTER,
                required=True,
            ),
            Field("source", "Only this node or device", hint="GROUP/NODE or GROUP/NODE/DEVICE."),
        ),
        button="Forget the metrics",
        done="Mapping {name} has no stale metrics now.",
        result=_forgotten,
    ),
    Form.removing("mapping")(
        path="/mappings/remove",
        operation=mappings.remove,
        load=_loses,
    ),
)
