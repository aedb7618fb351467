"""The form for the disk quota, and for the messages that are kept for a resend."""

import contextlib
import shutil
from typing import Final, cast

from gateway.common.settings.table import TABLE
from gateway.common.util.units import size
from gateway.manage.editing.settings_edit import Saved
from gateway.manage.operations import broker, config
from gateway.manage.toml_text import from_toml
from gateway.web.forms.fields import CHOICE, SWITCH, Field, FieldError
from gateway.web.forms.form import Content, Form, Job
from gateway.web.forms.saved_notes import notes_of
from gateway.web.render import Values

LIMIT: Final = "store.max_bytes"
KEEP: Final = "application_log.keep_bytes"
KEEP_AGE: Final = "application_log.keep_age"
HISTORY: Final = "application_log.history"
PATH: Final = "/settings/storage"
DISCARD: Final = Field("discard", "Delete the messages that no longer fit", SWITCH, is_saved=False)
_SETTINGS: Final = (
    Field(
        LIMIT,
        "Disk space for queues",
        hint="auto, or a size such as 4GiB.",
        required=True,
    ),
    Field(
        "store.when_full",
        "When it is full",
        CHOICE,
        options=(("drop_oldest", "Delete the oldest messages"), ("block", "Make the devices wait")),
    ),
    Field(HISTORY, "History for a resend", hint="auto, on, off, or a limit such as 2GiB. It gives way to queues."),
    Field(
        KEEP,
        "Keep delivered messages",
        hint="Such as 500MiB, in place of the history. Every message is then written, which adds wear.",
    ),
    Field(KEEP_AGE, "Keep them at most", hint="Such as 7d, or unlimited."),
)


async def _load(job: Job) -> Content:
    """Show the values that the broker runs with."""
    shown = await job.run(config.running)
    return Content(values={field.name: from_toml(shown[field.name]) for field in _SETTINGS})


async def require_room(job: Job, field: str, limit: object) -> None:
    """Refuse a disk limit that could never apply."""
    with contextlib.suppress(ValueError, OSError):  # the operation says what it expects
        disk_bytes = shutil.disk_usage((await job.last_valid_settings()).data_dir).total
        if cast(int, TABLE[LIMIT].kind.parse(limit)) > disk_bytes:
            raise FieldError(field, f"the whole disk has only {size(disk_bytes)}: expected less, or auto")


async def _check(job: Job) -> None:
    if LIMIT in job.changed:
        await require_room(job, LIMIT, job.changed[LIMIT])
    await _require_consent(job)


async def _require_consent(job: Job) -> None:
    """Refuse a limit that deletes kept messages, which may be the only copy of what a destination has missed."""
    if job.given[DISCARD.name]:
        return
    store = (await job.run(broker.status))["store"]
    delivered_bytes = store["kept_bytes"] + store["history"]["bytes"]
    for name in (HISTORY, KEEP, KEEP_AGE):
        if delivered_bytes and name in job.changed and _may_delete(job, name, delivered_bytes):
            risk = f"{size(delivered_bytes)} is kept for a resend, and this may delete from it"
            raise FieldError(name, f'{risk}; "{DISCARD.label}" allows it')


def _may_delete(job: Job, name: str, delivered_bytes: int) -> bool:
    entry = TABLE[name]
    try:
        old = cast(int, entry.kind.parse(job.start.values[name] or entry.default))
        new = cast(int, entry.kind.parse(job.changed[name] or entry.default))
    except ValueError:  # the operation says what it expects
        return False
    if name == KEEP_AGE:  # 0 = no limit
        return new > 0 and (not old or new < old)
    return 0 <= new < delivered_bytes


def _changes(job: Job) -> Values:
    return {"set": job.changed, "discard": job.given["discard"]}


async def _saved(_: Job, saved: Saved) -> Content:
    return Content(notes_of(saved))


FORMS: Final = (
    Form(
        path=PATH,
        title="Storage",
        lead="How much the gateway can queue in an outage, and what it keeps for a resend.",
        operation=config.change,
        edits=True,
        load=_load,
        fields=(*_SETTINGS, DISCARD),
        check=_check,
        arguments=_changes,
        button="Save the changes",
        done="The storage settings are changed.",
        result=_saved,
    ),
)
