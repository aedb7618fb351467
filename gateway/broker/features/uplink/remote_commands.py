"""Establish the age of a Sparkplug command that arrives over an uplink.

The remote broker may have queued the command during an outage, or a stalled link may have delayed it. Once the remote
broker's backlog has ended, a PINGRESP proves that all later packets were sent after the PINGREQ. Without that proof,
only the command's own timestamp can show that it is fresh.

``incoming`` drops a command unless ``is_fresh``. ``handshake`` calls ``begin_freshness_ping`` once a second, and
``on_pingresp`` after it has counted the response. They advance ``remote.fresh_at``, the monotonic time after which all
that arrives was sent; it is 0 while the backlog may still be arriving.
"""

from typing import Final

from mypy_extensions import i64

from gateway.broker.core.model.broker_state import Core
from gateway.broker.core.model.session import Connection
from gateway.broker.features.uplink.peer import Remote
from gateway.mqtt.packets import Publish

QUIET_MS: Final = 200  # after this time without a message, a PINGREQ tests for the end of the backlog
PROOF_MS_MIN: Final = 2500  # PINGREQs are sent by a timer of one second
AHEAD_MS: Final = 2000  # tolerated skew of the host's clock


def is_fresh(core: Core, connection: Connection, remote: Remote, packet: Publish, now: i64) -> bool:
    """Tell whether a command was issued within ``bridge.command_expiry``."""
    expiry: i64 = core.limits.command_expiry_ms
    if packet.retain:
        return False
    if remote.fresh_at != 0 and now - remote.fresh_at <= max(expiry, PROOF_MS_MIN):
        return True
    scan = core.nodes.scan
    if not scan.read(packet.payload, names=False) or scan.timestamp <= 0:
        return False
    earliest: i64 = max(connection.opened_at, now - expiry) + core.arrivals.offset_ms
    return earliest <= scan.timestamp <= now + core.arrivals.offset_ms + AHEAD_MS


def begin_freshness_ping(core: Core, connection: Connection, remote: Remote, now: i64) -> bool:
    """Tell whether a PINGREQ is due; the caller must then send it."""
    expiry: i64 = core.limits.command_expiry_ms
    if not remote.takes_commands or expiry == 0 or remote.freshness_ping != 0:
        return False
    if remote.fresh_at == 0:
        if (
            connection.unacked
            or connection.pending_pubrecs
            or connection.paused is not None
            or now - max(remote.received_at, connection.opened_at) < QUIET_MS
        ):
            return False
    elif now - remote.fresh_at < expiry // 3:
        return False
    remote.freshness_ping = remote.pings + 1
    remote.freshness_ping_at = now
    return True


def on_pingresp(remote: Remote) -> None:
    """Handle a PINGRESP. A ping round trip during which no message arrived shows that the remote broker's backlog has
    ended.
    """
    if remote.freshness_ping != 0 and remote.pongs >= remote.freshness_ping:
        remote.freshness_ping = 0
        if remote.fresh_at != 0 or remote.received_at < remote.freshness_ping_at:
            remote.fresh_at = remote.freshness_ping_at
