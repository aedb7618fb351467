"""Let a client's new connection wait while its previous connection still has messages that were not handled.

A device that has sent its buffer may close and connect again before the gateway has read all of it. A takeover would
discard the rest, and put the new messages before the old ones. So the previous connection goes before all floods until
it has caught up or has ended, for WAIT_MS at most. If the previous connection then only has input left that was read
ahead, the new connection is refused, and its client tries again.
"""

from typing import Final

from mypy_extensions import i64

from gateway.broker.core.model.broker_state import Core, Takeover
from gateway.broker.core.model.session import Connection
from gateway.broker.core.session.lifecycle import turn_away
from gateway.mqtt.reasons import SERVER_BUSY

WAIT_MS: Final = 20_000  # longer than a pause of an SD card, and shorter than most clients wait for a CONNACK


def postpones(core: Core, connection: Connection, now: i64) -> bool:
    """Let an authenticated connection wait, if it has to. ``take_due`` returns it later."""
    connect = connection.connect
    session = None if connect is None else core.sessions.get(connect.client_id)
    previous = None if session is None else session.connection
    if previous is None or not _has_messages_left(previous):
        return False
    core.admission.takeovers.append(Takeover(previous, connection, now + WAIT_MS))
    previous.is_taken_over = True
    return True


def _has_messages_left(connection: Connection) -> bool:
    return not connection.closing and (connection.has_waiting_input() or connection.is_behind)


def _has_finished_sending(connection: Connection, now: i64) -> bool:
    """Tell a connection with a long rest from one whose client still sends, and which would never catch up."""
    has_rest = not connection.closing and connection.read_ahead_bytes > 0
    return has_rest and now - connection.read_ahead_at >= WAIT_MS // 2


def take_due(core: Core, now: i64) -> list[Connection]:
    """Return the connections whose wait has ended."""
    due: list[Connection] = []
    waiting: list[Takeover] = []
    for takeover in core.admission.takeovers:
        if now < takeover.deadline and _has_messages_left(takeover.previous):
            waiting.append(takeover)
        elif _has_finished_sending(takeover.previous, now):
            takeover.previous.is_taken_over = False
            turn_away(core, takeover.connection, SERVER_BUSY, "its previous connection still has messages")
        else:
            takeover.previous.is_taken_over = False
            due.append(takeover.connection)
    core.admission.takeovers = waiting
    return due


def refuse_all(core: Core) -> None:
    """Make the waiting connections log in again, since their passwords may have changed."""
    for takeover in core.admission.takeovers:
        takeover.previous.is_taken_over = False
        turn_away(core, takeover.connection, SERVER_BUSY, "the settings have changed during its login")
    core.admission.takeovers = []
