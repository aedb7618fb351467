"""Answer each PINGREQ once, and never send a PINGRESP without one.

A PINGRESP is the only acknowledgement of QoS 0 messages, so it waits until the client's earlier messages are durable.
It waits for ``connection.pings.hold_ms`` at most, or the client would give up. That time begins when the PINGREQ is
read, which can be long before it is decoded: the driver reads a flood ahead, and reports the pings that it finds.
"""

from typing import Final

from mypy_extensions import i64

from gateway.broker.core.log.deferred_write import commit_all, is_uncommitted
from gateway.broker.core.model.broker_state import Core
from gateway.broker.core.model.commit import SEND, Commit, Waiter
from gateway.broker.core.model.session import Connection

PINGRESP_FRAME: Final = b"\xd0\x00"
AHEAD_MAX: Final = 16  # of a connection's pings that wait for an early answer; further ones wait until they are decoded


def found_ahead(connection: Connection, count: int, now: i64) -> None:
    """Note PINGREQs that wait behind messages."""
    pings = connection.pings
    for _ in range(min(count, AHEAD_MAX - len(pings.ahead_due_at))):
        pings.ahead_due_at.append(int(now + pings.hold_ms))


def answer_ahead(core: Core, connection: Connection, now: i64) -> None:
    """Answer the PINGREQs that have waited behind messages for as long as they may."""
    pings = connection.pings
    while pings.ahead_due_at and pings.ahead_due_at[0] <= now and not connection.closing:
        del pings.ahead_due_at[0]
        pings.answered_ahead += 1
        core.send(connection, PINGRESP_FRAME)


def on_pingreq(core: Core, connection: Connection, now: i64) -> None:
    pings = connection.pings
    if pings.answered_ahead:
        pings.answered_ahead -= 1
        return
    due_at: int = int(now + pings.hold_ms)
    if pings.ahead_due_at:
        due_at = pings.ahead_due_at.pop(0)
    commit = _awaited_commit(core, connection)
    if commit is None:
        core.send(connection, PINGRESP_FRAME)
    else:
        commit.add_waiter(Waiter(SEND, connection, None, due_at, PINGRESP_FRAME))
        connection.gate.response_deferred()


def _awaited_commit(core: Core, connection: Connection) -> Commit | None:
    """Return the commit that makes the client's QoS 0 messages durable; None if they are, or if the disk fails."""
    commit_number = connection.qos0_commit
    committing = core.committing
    if is_uncommitted(core, connection.qos0_offset):
        commit_all(core)
        commit_number = core.open_commit.number
    elif committing is not None and committing.messages and committing.messages[0].offset <= connection.qos0_offset:
        commit_number = max(commit_number, committing.number)  # a deferred write lands in a later commit
    if commit_number <= core.log.durable_commit or core.health.error_since:
        return None
    if committing is not None and committing.number == commit_number:
        return committing
    open_commit = core.open_commit
    if open_commit.urgent or open_commit.due_at or open_commit.lazy_at:
        open_commit.make_urgent()
        return open_commit
    return None


def release_pingresps(core: Core, now: i64) -> None:
    """Send the PINGRESPs that have waited for the disk for as long as they may, or all of them if the disk fails."""
    for commit in (core.committing, core.open_commit):
        if commit is None:
            continue
        others: list[Waiter] = []
        for waiter in commit.waiters:
            connection = waiter.connection
            is_due = core.health.error_since != 0 or waiter.value <= now
            if connection is None or waiter.data != PINGRESP_FRAME or not is_due:
                others.append(waiter)
                continue
            core.response_sent(connection)
            if not connection.closed and not connection.closing:
                core.send(connection, PINGRESP_FRAME)
        commit.keep_waiters(others)
