"""The first step of a planned stop: finish the open handshakes, so that nothing is sent twice after the restart.

The gateway ignores new QoS 1 and 2 messages, which their publishers keep for the next connection. It acknowledges those
that it has taken. It sends nothing new from the queues that outlast the stop, and waits for the receivers' answers.

The driver calls ``begin``, and then ``is_done`` until that is true or its own time is up. ``now`` is monotonic ms.
"""

from typing import Final

from mypy_extensions import i64

from gateway.broker.core.log.deferred_write import commit_all
from gateway.broker.core.model.backlog import SENT
from gateway.broker.core.model.broker_state import Core
from gateway.broker.core.model.session import Connection, Session

ANSWER_MS: Final = 2000  # a peer that is silent for so long is not waited for


def begin(core: Core, now: i64) -> None:
    core.is_winding_down = True
    for session in core.sessions.values():  # also those of offline clients, whose CONNECT may be on its way
        if session.durable or len(session.groups) > 0:
            session.inflight.shut()
    for connection in core.connections:
        if connection.session is None:
            continue
        if _awaits_acknowledgements(connection):
            connection.must_linger = True
        if connection.flush.waiting:
            connection.last_packet_at = now  # the time for its answer begins with this write
            core.schedule_write(connection)


def is_done(core: Core, now: i64) -> bool:
    """Hurry the commit that acknowledgements wait for, and tell whether the connections can be closed."""
    commit_all(core)
    core.open_commit.make_urgent()
    for connection in core.connections:
        session = connection.session
        if session is None or connection.closing:
            continue
        if connection.has_waiting_input() or connection.read_ahead_bytes > 0:
            return False
        if connection.is_input:  # it publishes until its process ends, and repeats nothing after that
            continue
        if _awaits_acknowledgements(connection) and not core.health.error_since:
            return False
        if _may_still_answer(connection, session, now):
            return False
    return True


def _awaits_acknowledgements(connection: Connection) -> bool:
    """Tell whether the peer waits for an answer that waits for a commit."""
    return bool(connection.pending_pubacks) or bool(connection.pending_pubrecs) or connection.gate.has_deferred()


def _may_still_answer(connection: Connection, session: Session, now: i64) -> bool:
    """Tell whether the peer owes an answer, and has not been silent for too long."""
    owes_answer = bool(session.awaiting_pubrel)
    asked_at = connection.last_packet_at
    if session.inflight.is_shut:
        for delivery in session.inflight.by_id.values():
            if delivery.uses_window_slot or delivery.state != SENT:
                owes_answer = True
                asked_at = max(asked_at, delivery.sent_at)
    return owes_answer and now - asked_at < ANSWER_MS
