"""Detect a remote broker that answers PINGREQ but does not acknowledge a message.

A PINGRESP proves that the remote broker has read everything sent before the PINGREQ, so a slow link is not mistaken for
a missing acknowledgement. Another Forebay withholds acknowledgements only under backpressure, which a reconnect would
not end.

``handshake.check`` calls ``is_overdue`` once a second, and closes the connection if it returns True. Every PINGREQ of
an uplink must go through ``ping``, because responses are matched by counting ``remote.pings`` and ``remote.pongs``.
"""

from typing import Final

from mypy_extensions import i64

from gateway.broker.core.model.backlog import RELEASED, SENT, Delivery
from gateway.broker.core.model.broker_state import Core
from gateway.broker.core.model.session import Connection, Session
from gateway.broker.features.uplink.isolation import blocked_text
from gateway.broker.features.uplink.peer import Remote, remote_of
from gateway.broker.features.uplink.state import uplinks_of

STUCK_MS: Final = 2000  # an uplink counts as stalled after failing this long without an acceptance
SLOWEST_BYTES_PER_MS: Final = 1  # assumed worst link speed, by which an isolated message extends the keep alive


def ping(core: Core, connection: Connection, remote: Remote, now: i64) -> None:
    remote.last_ping_at = now
    remote.pings += 1
    core.send(connection, b"\xc0\x00")


def oldest_unacknowledged(session: Session) -> Delivery | None:
    for delivery in session.inflight.by_id.values():
        if (delivery.state == SENT and delivery.uses_window_slot) or (
            delivery.state == RELEASED and delivery.is_inflight
        ):
            return delivery
    return None


def is_overdue(core: Core, session: Session, connection: Connection, remote: Remote, now: i64) -> bool:
    """Tell whether the oldest unacknowledged packet has timed out; runs once a second."""
    delivery = oldest_unacknowledged(session)
    progress = remote.progress
    if remote.keep_alive_ms:
        allowance: i64 = (
            delivery.message.size // SLOWEST_BYTES_PER_MS if delivery is not None and progress.was_sent_alone else 0
        )
        connection.keep_alive_ms = remote.keep_alive_ms * 3 // 2 + allowance
    packet_id: i64 = 0 if delivery is None else delivery.packet_id
    if packet_id != remote.oldest_id or connection.blocked:  # a connection that is not read shows no acknowledgements
        remote.oldest_id = packet_id
        remote.oldest_since = now
        remote.timeout_ping = 0
        remote.timeout_ping_answered_at = 0
    if delivery is None or not remote.ack_timeout_ms or remote.is_gateway or now == remote.oldest_since:
        return False
    # Send a PINGREQ behind the message, and note when it is answered.
    if not remote.timeout_ping:
        ping(core, connection, remote, now)
        remote.timeout_ping = remote.pings
    elif not remote.timeout_ping_answered_at and remote.pongs >= remote.timeout_ping:
        remote.timeout_ping_answered_at = now
    # The remote broker may just be slow, so the timeout doubles with each pause, up to three times.
    timeout: i64 = remote.ack_timeout_ms << min(progress.pause_count if not progress.paused_for_probe else 0, 3)
    if not remote.timeout_ping_answered_at or now - remote.oldest_since < timeout:
        return False
    return (now - remote.timeout_ping_answered_at) * 2 >= timeout


def stall_text(core: Core, session: Session, now: i64) -> str:
    """Return why an uplink's queue does not move, "" if it does or is empty."""
    progress = uplinks_of(core).progress_of(session)
    if (
        session.backlog_length()
        and progress.stuck_since
        and (progress.rejecting or now - progress.stuck_since >= STUCK_MS)
    ):
        return blocked_text(session, progress)
    connection = session.connection
    remote = remote_of(connection) if connection is not None else None
    if remote is not None and remote.oldest_id and 0 < remote.ack_timeout_ms <= now - remote.oldest_since:
        return f"no acknowledgement for {(now - remote.oldest_since) // 1000} s"
    return ""
