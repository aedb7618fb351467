"""The form for the disk quota, and for the messages that are kept for a resend."""

import tomllib
from typing import Final

from gateway.manage.operations import config
from gateway.manage.settings_edit import Saved
from gateway.web.forms.fields import CHOICE, SWITCH, Field
from gateway.web.forms.form import Content, Form, Job, Note
from gateway.web.render import Values

KEEP: Final = "application_log.keep_bytes"
PATH: Final = "/settings/storage"
DISCARD: Final = Field("discard", "Delete the messages that no longer fit", SWITCH, is_saved=False)
_SETTINGS: Final = (
    Field("store.max_bytes", "Disk space for queues", hint="Such as 4GiB.", required=True),
    Field(
        "store.when_full", "When it is full", CHOICE,
        options=(("drop_oldest", "Delete the oldest messages"), ("block", "Make the devices wait")),
    ),
    Field(
        KEEP, "Keep delivered messages",
        hint="Such as 500MiB, or 0. Only kept messages can be resent. Every message is then written, which adds wear.",
    ),
    Field("application_log.keep_age", "Keep them at most", hint="Such as 7d, or unlimited."),
)  # fmt: skip


async def running(job: Job) -> Values:
    """Return the values that the broker runs with."""
    shown = await job.run(config.running)
    return {field.name: tomllib.loads(f"value = {shown[field.name]}")["value"] for field in _SETTINGS}


async def _load(job: Job) -> Content:
    return Content(values=await running(job))


def _changes(job: Job) -> Values:
    return {"set": job.changed, "discard": job.given["discard"]}


async def _saved(_: Job, saved: Saved) -> Content:
    later = [Note(f"A restart is needed for {', '.join(saved['later'])}.")] if saved.get("later") else []
    return Content(later + [Note(f"The broker could not apply it: {saved['fault']}", bad=True)] * bool(saved["fault"]))


FORMS: Final = (
    Form(
        path=PATH,
        title="Storage",
        lead="How much the gateway buffers in an outage, and what it keeps for a resend.",
        back="/settings",
        operation=config.change,
        edits=True,
        load=_load,
        fields=(*_SETTINGS, DISCARD),
        arguments=_changes,
        button="Save the changes",
        done="The storage settings are changed.",
        result=_saved,
    ),
)
