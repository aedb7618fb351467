"""The forms that copy a machine: one for a PLC, and one for a machine that publishes."""

import dataclasses
from typing import Final

from gateway.broker.machines.sources import topics_text
from gateway.manage.operations import copies, inputs, sources
from gateway.web.forms.fields import SECRET, Field, folded
from gateway.web.forms.form import Content, Form, Job, Note, link

_NAMES: Final = (
    Field("to", "Name of the copy", hint="Letters, digits and . _ -, such as oven-2.", required=True, aka=("name",)),
    Field("label", "Label", hint="What people call it, such as Härteofen 2."),
)


async def _plc(job: Job) -> Content:
    row = await job.run(inputs.show, name=job.name)
    return Content([Note(f"{job.name} is read at {row['address']}, and has {row['tags']} tags.")])


async def _device(job: Job) -> Content:
    topics = (await job.run(sources.show, name=job.name))["topics"]
    return Content([Note(f"{job.name} publishes on {topics_text(topics, 3)}.")] if topics else [])


async def _copied(job: Job, copied: copies.Copied) -> Content:
    note = Note(f"Its values come on {copied['topic']}, and are kept only if a destination takes them.")
    lacks_login = (await job.run(sources.show, name=copied["original"]))["has_account"] and not (
        await job.run(sources.show, name=copied["name"])
    )["has_account"]
    return Content([note], links=[link("Add its login", "/devices/add", name=copied["name"])] if lacks_login else [])


_COPY: Final = Form(
    path="/sources/copy",
    title="Copy {name}",
    lead="Add an identical machine, with the same options, working hours and tags.",
    operation=copies.copy,
    load=_device,
    fields=(
        *_NAMES,
        Field("topic", "Topic filter", hint="Such as line4/press2/#. One topic is enough: its others follow likewise."),
        Field("node", "Sparkplug node", hint="In place of a topic filter: GROUP/NODE"),
    ),
    asks=False,
    button="Add the copy",
    done="The copy of {name} is added.",
    result=_copied,
)
FORMS: Final = (
    _COPY,
    dataclasses.replace(
        _COPY,
        path="/inputs/copy",
        load=_plc,
        fields=(
            *_NAMES,
            Field("address", "Address", hint="That of the new PLC, such as 10.0.0.16.", required=True),
            *folded(
                "More options",
                Field("topic", "Topic", hint="Empty for the original's topic, with the new name in it."),
                Field("password", "Password", SECRET, "For an OPC UA user. A password is never copied."),
            ),
        ),
    ),
)
