"""What becomes of the queued messages of a destination or an account that is removed."""

from typing import Final

from gateway.broker.services.backlog.sampler import held_up
from gateway.common.status.sessions import SessionRow
from gateway.common.util.units import count
from gateway.manage.operations import sessions
from gateway.web.callers import HttpError
from gateway.web.forms.fields import SEEN, SWITCH, Field
from gateway.web.forms.form import Content, Job, Note, link
from gateway.web.queue_growth import growth_fault
from gateway.web.render import Values

END: Final = Field(
    "end_sessions",
    "Also delete its queue",
    SWITCH,
    "A queue that stays gets no new messages, and counts against the health until you delete it.",
)
QUEUED: Final = Field("queued", "Queued messages", SEEN)


async def require_as_counted(job: Job) -> None:
    """Refuse to delete a queue that has outgrown the number on the visitor's page."""
    if job.given.get(END.name) or job.given.get("discard"):
        if fault := growth_fault(job.seen.get(QUEUED.name), job.start.values.get(QUEUED.name, 0)):
            raise HttpError(409, fault)


async def _sessions(job: Job) -> list[SessionRow] | None:
    rows = await job.peek(sessions.list_)
    return None if rows is None else [row for row in rows if row.get("user") == job.name]


async def asked(job: Job, *notes: Note) -> Content:
    """Add to the notes what its sessions hold. ``END`` is preset if no message waits in them."""
    own = await _sessions(job)
    if own is None:
        return Content([*notes, Note("The broker does not answer, so its queued messages are unknown.", bad=True)])
    more = []
    if connected := sum(row["connected"] for row in own):
        more.append(Note(f"Clients that are disconnected at once: {connected}.", bad=True))
    if queued := sum(row["queue_messages"] + (held_up(row) if row["connected"] else row["inflight"]) for row in own):
        more.append(Note(f"It has not collected {count(queued)} queued messages.", bad=True))
    if not any(row["persistent"] for row in own):
        return Content([*notes, *more], without=[END.name])
    return Content([*notes, *more], values={END.name: not queued, QUEUED.name: queued})


def arguments(job: Job) -> Values:
    return {"name": job.name}


async def finished(job: Job, _: object) -> Content:
    """End its sessions, or else offer to."""
    notes = []
    for row in [row for row in await _sessions(job) or [] if row["persistent"]]:
        id = row["client_id"]
        if not job.given.get(END.name):
            end = link("Delete the queue", "/session/end", id, id=id)
            notes.append(Note(f"Its queue {id} still takes disk space.", link=end))
            continue
        await job.run(sessions.remove, client_id=id)
        if queued := row["queue_messages"] + row["inflight"]:
            text = f"{count(queued)} queued messages were deleted. They count as a gap until you acknowledge it."
            notes.append(Note(text, link=link("Show the gaps", "/report#gaps")))
    return Content(notes)
