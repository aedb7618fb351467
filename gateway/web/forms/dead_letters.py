"""The pages that show, requeue and delete the messages that a destination has rejected."""

import asyncio
import json
from typing import Final

from gateway.broker.core.dead_letters import WHY
from gateway.common.base.destinations import DEAD_LETTERS, kind_of, owner_of, sender_of_queue
from gateway.common.util.units import count
from gateway.manage.delivery.message_rows import QueuedRow
from gateway.manage.operations import queues, sessions
from gateway.web.callers import HttpError
from gateway.web.forms.fields import SEEN, Field
from gateway.web.forms.form import Cell, Content, Form, Job, Link, Note, Table, link, row_named
from gateway.web.forms.payloads import SHOWN_CHARS_MAX
from gateway.web.render import Values
from gateway.web.views.times import clock_of

PATH: Final = "/dead-letters"
SHOWN_MAX: Final = 50
_REASONS: Final = (WHY.decode(), "uplink-refused")  # user properties
_END: Final = Field("end", "End of the counted messages", SEEN)


async def _queues(job: Job) -> list[Values]:
    return [row for row in await job.run(sessions.list_) if kind_of(row["client_id"]) == DEAD_LETTERS]


def _owner(id: str) -> str:
    return owner_of(id).label


def _actions(id: str, subject: str, **position: int) -> tuple[Link, ...]:
    every = "" if position else " all"
    delete = link(f"Delete{every}", f"{PATH}/delete" if position else f"{PATH}/delete-all", subject, id=id, **position)
    if login := sender_of_queue(id):
        return link("Allow the sender", "/sources/allow", subject, name=login), delete
    return link(f"Resend{every}", f"{PATH}/requeue", subject, id=id, **position), delete


def _row(id: str, message: QueuedRow) -> list[Cell]:
    properties = dict(message.get("properties", {}).get("user_properties", []))
    arrived = message.get("arrived")
    return [
        message["topic"][:SHOWN_CHARS_MAX],
        message.get("payload", f"{message['bytes']} bytes of binary data")[:SHOWN_CHARS_MAX],
        next((properties[key] for key in _REASONS if key in properties), ""),
        clock_of(arrived) if arrived else "",
        _actions(id, f"message {message['position']}", position=message["position"]),
    ]


async def _messages(job: Job, id: str) -> Content:
    total = row_named(await _queues(job), id, "queue of refused messages", "client_id")["queue_messages"]
    if not total:
        return Content([Note(f"There are no refused messages of {_owner(id)}.")])
    actions = list(_actions(id, ""))
    if not job.caller.has(queues.export.role):
        return Content(
            [Note(f"There are {count(total)} refused messages of {_owner(id)}. Only an admin can read them.")],
            links=actions,
        )
    chunks = (await job.run(queues.export, client_id=id, count=SHOWN_MAX)).chunks
    rows = await asyncio.to_thread(
        lambda: [_row(id, json.loads(line)) for chunk in chunks for line in chunk.splitlines()]
    )
    title = f"{_owner(id)}: " + (
        f"the oldest {len(rows)} of {count(total)}" if total > len(rows) else f"{total} messages"
    )
    table = Table(title, ("Topic", "Payload", "Reason", "Arrived", "Actions"), rows)
    return Content(tables=[table], links=[*actions, link("Download as CSV", "/session/queue.csv", id=id)])


async def _overview(job: Job) -> Content:
    if id := job.query.get("id"):
        return await _messages(job, id)
    rows = [
        (owner, count(row["queue_messages"]), (link("Inspect", PATH, owner, id=id), *_actions(id, f"of {owner}")))
        for row in await _queues(job)
        if row["queue_messages"] and (id := row["client_id"]) and (owner := _owner(id))
    ]
    return (
        Content(tables=[Table("Queues", ("Destination or sender", "Messages", "Actions"), rows)])
        if rows
        else Content([Note("There are none.")])
    )


def _chosen(job: Job) -> Values:
    position = job.query.get("position")
    if position is not None and not (position.isascii() and position.isdigit() and len(position) < 19):
        raise HttpError(422, "The link names no message: open the list again.")
    return {"client_id": job.query.get("id", "")} | ({} if position is None else {"positions": [int(position)]})


async def _concerned(job: Job, fate: str, bad: bool = False, can_choose: bool = True) -> Content:
    row = row_named(await _queues(job), _chosen(job)["client_id"], "queue of refused messages", "client_id")
    owner = _owner(row["client_id"])
    if can_choose and "position" in job.query:
        return Content([Note(f"One message of {owner} will be {fate}.", bad)])
    counted = await job.run(queues.extent, client_id=row["client_id"])
    text = f"All {count(counted['messages'])} messages of {owner} will be {fate}. Later ones stay."
    return Content([Note(text, bad)], values={_END.name: counted["end"]})


def _counted(job: Job) -> Values:
    """Limit the operation to the messages that the visitor's page has counted."""
    if job.seen[_END.name] is None:
        raise HttpError(422, "The form does not say which messages it has counted: open it again.")
    return {"client_id": job.query["id"], "end": job.seen[_END.name]}


async def _done(verb: str, messages: int) -> Content:
    return Content([Note(f"Messages {verb}: {count(messages)}.")], links=[link("Refused messages", PATH)])


FORMS: Final = (
    Form(
        path=PATH,
        title="Refused messages",
        lead="The gateway keeps what a destination has refused. Correct the cause, then resend them.",
        operation=sessions.list_,
        load=_overview,
    ),
    Form(
        path=f"{PATH}/requeue",
        title="Resend refused messages",
        operation=queues.requeue,
        load=lambda job: _concerned(job, "moved to the end of the destination's queue"),
        fields=(_END,),
        arguments=lambda job: _chosen(job) if "position" in job.query else _counted(job),
        button="Resend",
        result=lambda _, messages: _done("queued again", messages),
    ),
    Form(
        path=f"{PATH}/delete",
        title="Delete a refused message?",
        operation=queues.drop_messages,
        load=lambda job: _concerned(job, "lost for good", bad=True),
        arguments=_chosen,
        destroys=True,
        button="Delete",
        result=lambda _, messages: _done("deleted", messages),
    ),
    Form(
        path=f"{PATH}/delete-all",
        title="Delete all refused messages?",
        operation=queues.drop,
        load=lambda job: _concerned(job, "lost for good", bad=True, can_choose=False),
        fields=(_END,),
        arguments=_counted,
        destroys=True,
        button="Delete all",
        result=lambda _, messages: _done("deleted", messages),
    ),
)
