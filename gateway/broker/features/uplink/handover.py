"""Close a working uplink connection gracefully once its replacement has a CONNACK and a PINGRESP.

The replacement connection is not read meanwhile. If both connections lead to the same broker, that broker has closed
the old one already, so the UNSUBSCRIBE sent here cannot affect their common session.

``handshake`` passes the replacement's packets to ``on_early``. For the old connection it calls ``is_done`` on each
PINGRESP and ``tick`` once a second, and closes it when either returns True.
"""

from typing import Final

from mypy_extensions import i64

from gateway.broker.core.model.broker_state import Core
from gateway.broker.core.model.connection import CONNECTING
from gateway.broker.core.model.session import Connection, Session
from gateway.broker.features.uplink import ack_timeout, subscriptions
from gateway.broker.features.uplink.peer import Leaving, Remote, remote_of
from gateway.broker.features.uplink.state import uplinks_of
from gateway.mqtt.packets import PINGRESP, Packet

SILENCE_MS: Final = 2000  # the old connection is closed after this time without a packet
LONGEST_MS: Final = 10_000  # that the old connection gets to finish
EARLY_MAX: Final = 32  # packets, which prove as much as the PINGRESP


def on_early(core: Core, connection: Connection, remote: Remote, packet: Packet, now: i64) -> None:
    """Buffer a packet that follows the replacement's CONNACK, and start the handover once that connection has proved to
    work.
    """
    remote.buffered_packets.append(packet)
    old = uplinks_of(core).connections.get(remote.login.uplink)
    if (
        sum(buffered.type == PINGRESP for buffered in remote.buffered_packets) >= remote.pings
        or len(remote.buffered_packets) >= EARLY_MAX
    ):
        connection.gate.close(CONNECTING)
        if old is not None and old.session is not None and (old_remote := remote_of(old)) is not None:
            begin(core, old, old.session, old_remote, remote, now)


def begin(core: Core, connection: Connection, session: Session, remote: Remote, successor: Remote, now: i64) -> None:
    """Stop sending messages, and unsubscribe from the filters named in the replacement connection's login."""
    keep_alive_ms: i64 = successor.login.keep_alive_s * 1000
    leaving = Leaving(now, now + min(LONGEST_MS, keep_alive_ms or LONGEST_MS))
    remote.leaving = leaving
    remote.window = 0
    connection.window = 0
    if successor.login.ends_filters:
        subscriptions.unsubscribe(core, connection, session, remote, successor.login.ends_filters)
    probe(core, connection, session, remote, leaving, now)


def probe(core: Core, connection: Connection, session: Session, remote: Remote, leaving: Leaving, now: i64) -> None:
    """Ping, to see whether a round trip passes without a message. One that begins with open handshakes cannot count."""
    ack_timeout.ping(core, connection, remote, now)
    leaving.ping = remote.pings
    leaving.received = remote.progress.received if is_idle(connection, session) else -1


def is_idle(connection: Connection, session: Session) -> bool:
    return not (
        session.inflight.used
        or session.awaiting_pubrel
        or connection.unacked
        or connection.pending_pubrecs
        or connection.paused is not None
    )


def is_done(connection: Connection, session: Session, remote: Remote, leaving: Leaving) -> bool:
    """Tell whether the remote broker's queue is empty, as shown by a round trip without any message."""
    quiet = remote.pongs >= leaving.ping and remote.progress.received == leaving.received
    leaving.done = quiet and not remote.unsubscribing and is_idle(connection, session)
    return leaving.done


def tick(core: Core, connection: Connection, session: Session, remote: Remote, leaving: Leaving, now: i64) -> bool:
    """Return True when the connection is to be closed."""
    if (
        now >= leaving.until
        or now - max(connection.last_packet_at, leaving.since) >= SILENCE_MS
        or is_done(connection, session, remote, leaving)
    ):
        return True
    if remote.pongs >= leaving.ping:
        probe(core, connection, session, remote, leaving, now)
    return False
