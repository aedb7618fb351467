"""Distinguish a remote session that the uplink has used from an empty one left by an unanswered CONNECT.

Both give Session Present 1, but only the first has subscriptions. So the uplink publishes a heartbeat before it
subscribes, and any message that arrives proves that the session was used.

After the CONNACK, ``handshake`` calls ``begin`` if ``is_needed``, and then ``tick`` once a second. It appends each
packet to ``remote.buffered_packets`` before it asks ``is_over`` and ``is_proven``. A session without proof counts as
new, which can repeat QoS 2 messages but loses none.
"""

from typing import Final

from mypy_extensions import i64

from gateway.broker.core.model.broker_state import Core
from gateway.broker.core.model.session import Connection, Session
from gateway.broker.features.uplink import ack_timeout, remote_session, side_traffic
from gateway.broker.features.uplink.peer import Remote
from gateway.mqtt.packets import PINGRESP, PUBLISH, PUBREL, Connack

PAYLOAD: Final = b"probe"
FAILURES_MAX: Final = 3  # probing stops after the remote has closed this many in a row; it may forbid the heartbeat
# Silence is nearly always an outage. But if the heartbeat itself makes a remote hang, the uplink must still connect.
ABANDONED_MAX: Final = 100
ROUTING_MS: Final = 500  # some brokers answer a PINGREQ before they have routed the message ahead of it
PINGS: Final = 2  # the session is empty if this many pings are answered without a message


def is_needed(core: Core, session: Session, remote: Remote) -> bool:
    """Tell whether the probe can identify an uncertain remote session. A bridge connection does not get its own
    messages back.
    """
    login = remote.login
    sessions = remote_session.sessions_of(core, session, login)
    address = remote_session.address_of(login)
    if not login.beat_topic or login.bridge:
        return False
    if sessions.failed_probes >= FAILURES_MAX or sessions.abandoned_probes >= ABANDONED_MAX:
        return False
    in_doubt = address in sessions.possibly_empty and address in sessions.open_ids and address not in sessions.ambiguous
    return in_doubt and any(rule.qos == 2 for rule in remote.rules)


def begin(core: Core, connection: Connection, remote: Remote, connack: Connack, now: i64) -> None:
    remote.connack_awaiting_probe = connack
    side_traffic.send_heartbeat(core, connection, remote, PAYLOAD)
    ack_timeout.ping(core, connection, remote, now)


def tick(core: Core, connection: Connection, remote: Remote, now: i64) -> None:
    if remote.buffered_packets and remote.pings < PINGS and now - remote.last_ping_at >= ROUTING_MS:
        ack_timeout.ping(core, connection, remote, now)


def is_proven(remote: Remote) -> bool:
    return remote.buffered_packets[-1].type in (PUBLISH, PUBREL)


def is_over(remote: Remote) -> bool:
    return remote.buffered_packets[-1].type != PINGRESP or len(remote.buffered_packets) >= PINGS
