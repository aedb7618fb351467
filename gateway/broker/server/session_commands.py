"""The control commands for sessions and their queues. They raise CommandError."""

from collections.abc import Iterator, Sequence
from contextlib import nullcontext
from typing import Any

from gateway.broker.core.queue_edit import NO_QUEUE, PRESENT
from gateway.broker.features.dead_letter_port import DeadLetterPort
from gateway.broker.features.source_port import SourcePort
from gateway.broker.net.control import CommandError
from gateway.broker.services.base import Context, Request
from gateway.common.base.commands import is_from_host
from gateway.common.base.destinations import sender_of_queue
from gateway.common.base.name_patterns import matches
from gateway.common.control import commands
from gateway.common.control.results import SessionsByRole
from gateway.common.settings.groups.collector import CollectorRule
from gateway.common.status.sessions import AbandonedRow, EditProgress, QueueExtent, SenderRow, SessionRow


def client_id_of(request: Request) -> str:
    client_id = request.get("client_id")
    if not isinstance(client_id, str):
        raise CommandError(f"{request['cmd']} needs a client_id")
    return client_id


def show(context: Context, request: Request) -> SessionRow:
    turn, client_id = context.turn, client_id_of(request)
    session = turn.router.session(client_id, turn.now())
    if session is None:
        raise CommandError(f"no session for {client_id}")
    return session


def by_role(context: Context, collectors: Sequence[CollectorRule]) -> SessionsByRole:
    """List the ``senders`` briefly, and then all other sessions and groups in full, as ``receivers``.

    ``refused`` has the users who cannot log in.
    """
    turn, senders = context.turn, set[str]()
    users, client_ids = {rule.name for rule in collectors}, {rule.client_id for rule in collectors}

    def brief() -> Iterator[SenderRow]:
        for session in turn.router.all_sessions():
            is_collector = session.user in users or session.client_id in client_ids
            is_internal = session.client_id.startswith("$")
            reads_no_data = all(map(is_from_host, session.subscriptions))  # only commands and STATE, if anything
            if reads_no_data and not is_collector and not is_internal:
                senders.add(session.client_id)
                yield {
                    "client_id": session.client_id,
                    "user": session.user or None,
                    "connected": session.connection is not None,
                    "peer": None if session.connection is None else session.connection.peer,
                }

    refused = iter(turn.router.refused_logins(turn.now()))
    return {"senders": brief(), "receivers": turn.router.sessions(turn.now(), senders), "refused": refused}


def remove(context: Context, request: Request) -> bool:
    turn, client_id = context.turn, client_id_of(request)
    recorder = context.recorder if request.get("drained") else None
    with nullcontext() if recorder is None else recorder.removing_drained(client_id):
        if not turn.router.remove_session(client_id, turn.now()):
            raise CommandError(f"no session for {client_id}")
    turn.touch()
    return True


def abandoned(context: Context, request: Request) -> Iterator[AbandonedRow]:
    """List the undeclared sessions that match the pattern ``client_id``, and were offline for ``older_than_ms``.

    Unless it is a ``dry_run``, remove each as it is listed; one with queued messages only with ``force``.
    """
    turn, pattern, offline_ms = context.turn, client_id_of(request), request.get("older_than_ms")
    if type(offline_ms) is not int or offline_ms < 0:
        raise CommandError("abandoned needs older_than_ms as a whole number")

    def rows() -> Iterator[AbandonedRow]:
        for session in turn.router.all_sessions():
            if matches(session.client_id, pattern) and turn.router.port(SourcePort).is_abandoned(
                session, offline_ms, turn.now()
            ):
                queued = session.backlog_length()
                if not request.get("dry_run") and (request.get("force") or not queued):
                    turn.router.remove_session(session.client_id, turn.now())
                    turn.touch()
                yield {"client_id": session.client_id, "queued": queued}

    return rows()


def reassign(context: Context, request: Request) -> bool:
    """Give a session to another user."""
    turn, client_id, user = context.turn, client_id_of(request), request.get("user")
    if not isinstance(user, str) or not user.isprintable() or len(user.encode()) > 65_535:
        raise CommandError('reassign needs a user: a user name, or "" for none')
    if refusal := turn.router.reassign(client_id, user, turn.now()):
        raise CommandError(refusal)
    turn.touch()
    return True


def discard(context: Context, request: Request) -> int:
    """Drop all queued messages of an offline session, and return their number."""
    turn, client_id = context.turn, client_id_of(request)
    dropped = turn.router.discard(client_id, turn.now())
    if dropped == NO_QUEUE:
        raise CommandError(f"no session for {client_id} with a queue on disk")
    if dropped == PRESENT:
        raise CommandError(
            f"{client_id} is connected: pause or stop it first, because inflight messages cannot be recalled"
        )
    context.log.warning(f"the queue of {client_id} was dropped: {dropped} messages")
    turn.touch()
    return dropped


def extent(context: Context, request: Request) -> QueueExtent:
    return {"messages": show(context, request)["queue_messages"], "end": context.turn.router.queue_editor.present_end()}


def start_edit(context: Context, request: Request) -> EditProgress:
    """Start ``queue_drop`` or ``queue_requeue`` for the messages at ``positions``, which are log offsets."""
    turn, client_id = context.turn, client_id_of(request)
    name = request["cmd"]
    start = turn.router.queue_editor.drop if name == commands.queue_drop else turn.router.port(DeadLetterPort).requeue
    positions: Any = request.get("positions")
    valid = isinstance(positions, list) and all(
        type(position) is int and 0 < position < 2**62 for position in positions
    )
    end = request.get("end", 0)
    if type(end) is not int or not 0 <= end < 2**62:
        raise CommandError(f"{name} needs a whole number as its end")
    needs_positions = name == commands.queue_drop and not end and not sender_of_queue(client_id)
    if not valid and (positions is not None or needs_positions):
        raise CommandError(f"{name} needs positions: a list of positive whole numbers")
    if refusal := start(client_id, positions, turn.now(), end):
        raise CommandError(refusal)
    what = "all messages" if positions is None else f"{len(positions)} positions"
    what += f" before position {end}" if end else ""
    context.log.warning(f"{name.replace('_', ' ')} on {client_id}: {what}")
    turn.touch()
    return edit_progress(context, request)


def edit_progress(context: Context, request: Request) -> EditProgress:
    client_id, edit = client_id_of(request), context.turn.router.queue_editor.edit
    if edit is None or edit.session.client_id != client_id:
        raise CommandError(f"the queue of {client_id} is not being changed")
    return {"done": edit.is_done(), "messages": edit.count, "expired": edit.expired, "error": edit.error or None}
