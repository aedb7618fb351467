"""The form that undoes a change. Each Undo button sends it."""

from typing import Final

from gateway.manage.operations import changes
from gateway.web.callers import HttpError
from gateway.web.forms.fields import SWITCH, Field
from gateway.web.forms.form import Content, Form, Job, Note
from gateway.web.forms.resend_offers import as_note, resend_link
from gateway.web.forms.saved_notes import restart_notes
from gateway.web.render import Values

_DISCARD: Final = Field(
    "discard",
    "Allow it to delete queued messages",
    SWITCH,
    "This is needed only if the undo removes a destination, or lowers the limit of a queue.",
)


def _number(job: Job) -> int:
    if not (job.name.isascii() and job.name.isdecimal() and len(job.name) < 10):
        raise HttpError(404, "There is no such change.")
    return int(job.name)


async def _change(job: Job) -> Content:
    change = await job.run(changes.show, number=_number(job))
    return Content([Note(f"The change: {'; '.join(change['lines'])}")])


def _arguments(job: Job) -> Values:
    return {"number": _number(job), "discard": job.given["discard"]}


async def _undone(_: Job, undone: changes.Undone) -> Content:
    notes = restart_notes(undone["later"])
    if within_s := undone.get("confirm_within_s"):
        notes.append(Note(f"Open this site at its former address within {within_s} s; otherwise the undo reverts."))
    if resends := undone.get("resends", []):
        notes.append(as_note(changes.OWN_ROWS))
    return Content(notes, links=[resend_link(command) for command in resends])


FORMS: Final = (
    Form(
        path="/changes/undo",
        title="Undo change {name}?",
        listed_on="/changes",
        operation=changes.undo,
        load=_change,
        fields=(_DISCARD,),
        arguments=_arguments,
        button="Undo the change",
        done="Change {name} is undone.",
        result=_undone,
        ends_on=lambda job: "/changes",
    ),
)
