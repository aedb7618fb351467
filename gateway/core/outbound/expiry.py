"""Decide whether a delivery with a deadline has expired."""

from mypy_extensions import i64

from gateway.core.base.commands import is_command
from gateway.core.model.backlog import Delivery
from gateway.core.model.broker_state import Core


def has_expired(core: Core, d: Delivery, now: i64) -> bool:
    """Tell whether a message has expired; call it only for messages with a deadline. A command also expires if it is
    from before the session, or of unknown age.
    """
    m = d.message
    if m.deadline < now:
        return True
    b = d.backlog
    if b is None or m.segment is None:  # it was not read from the log
        return False
    history = b.history
    return (m.seq < core.log.era_start or (history is not None and m.seq < history.end)) and is_command(m.topic)


def is_late_command(core: Core, d: Delivery, now: i64) -> bool:
    """Tell whether an inflight message is an expired command, which must not be retransmitted. Other messages are
    retransmitted even after their deadline.
    """
    m = d.message
    return m.deadline != 0 and core.limits.command_expiry_ms != 0 and is_command(m.topic) and has_expired(core, d, now)
