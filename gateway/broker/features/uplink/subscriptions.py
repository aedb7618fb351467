"""Subscribe and unsubscribe an uplink at the remote broker.

Each new connection subscribes again, to the remote filter (``rule.there``) of every inbound rule. A packet that is sent
must be entered in ``remote.pending_subscribes`` or ``remote.unsubscribing``, against which ``handshake`` checks the
answer. Its id must not be one that a PUBLISH uses.
"""

from typing import Final

from gateway.broker.core.model.broker_state import Core
from gateway.broker.core.model.retained_replay import RetainedReplay
from gateway.broker.core.model.session import Connection, Session
from gateway.broker.features.uplink.copies import identifier_of, overlapping
from gateway.broker.features.uplink.peer import Remote
from gateway.broker.features.uplink.state import uplinks_of
from gateway.common.base.uplink_config import DENIED, Event, Uplink
from gateway.mqtt.encode import encode
from gateway.mqtt.packets import V5, Filter, Properties, Subscribe, Unsubscribe
from gateway.mqtt.reasons import PACKET_TOO_LARGE

FILTERS_MAX: Final = 8  # filters per packet: the lowest limit of the presets, which no CONNACK announces


def filters_of(uplink: Uplink, version: int, session_present: bool) -> list[Filter]:
    """Return the filters of the "in" rules. A new remote session gets retained messages again."""
    if version != V5:
        return [Filter(rule.there, min(rule.qos, uplink.max_qos)) for rule in uplink.in_rules()]
    retain_handling = 1 if session_present else 0
    return [
        Filter(
            rule.there,
            min(rule.qos, uplink.max_qos),
            no_local=True,
            retain_as_published=True,
            retain_handling=retain_handling,
        )
        for rule in uplink.in_rules()
    ]


def heartbeat_filter(topic: str, version: int) -> Filter:
    return Filter(topic, qos=0, no_local=False, retain_as_published=False, retain_handling=2 if version == V5 else 0)


def subscribe_rules(core: Core, connection: Connection, session: Session, remote: Remote, heartbeat: bool) -> None:
    """Subscribe to the filters of the "in" rules and, with ``heartbeat``, to the heartbeat topic."""
    was_subscribed = remote.session_present or (connection.connected and remote.is_handing_over_filters())
    # A visit only collects what the remote session has queued.
    filters = (
        []
        if remote.login.visits
        else filters_of(uplinks_of(core).configured[session.sid], connection.version, was_subscribed)
    )
    if filters and not (was_subscribed and connection.version == V5):
        connection.retained_replay = RetainedReplay(connection.last_packet_at)
    if remote.has_identifiers:
        shared = overlapping([one.filter for one in filters])
        for one in filters:
            if one.filter in shared:
                subscribe(core, connection, session, remote, [one], identifier_of(one.filter))
        filters = [one for one in filters if one.filter not in shared]
    if heartbeat and remote.login.beat_topic:
        filters.append(heartbeat_filter(remote.login.beat_topic, connection.version))
    if filters:
        subscribe(core, connection, session, remote, filters)


def subscribe_heartbeat(core: Core, connection: Connection, session: Session, remote: Remote) -> None:
    subscribe(core, connection, session, remote, [heartbeat_filter(remote.login.beat_topic, connection.version)])


def subscribe(
    core: Core, connection: Connection, session: Session, remote: Remote, filters: list[Filter], identifier: int = 0
) -> None:
    """Send SUBSCRIBE, split to fit the remote broker's Maximum Packet Size. An ``identifier`` is for one filter."""
    if len(filters) > FILTERS_MAX:
        for start in range(0, len(filters), FILTERS_MAX):
            subscribe(core, connection, session, remote, filters[start : start + FILTERS_MAX])
        return
    packet_id = free_id(session, remote)
    properties = Properties()
    properties.subscription_identifiers = [identifier] if identifier else []
    data = encode(Subscribe(packet_id, filters, properties), connection.version)
    if connection.max_packet == 0 or len(data) <= connection.max_packet:
        remote.pending_subscribes[packet_id] = [topic_filter.filter for topic_filter in filters]
        core.send(connection, data)
    elif len(filters) == 1:
        uplinks_of(core).events.append(Event(remote.login, DENIED, PACKET_TOO_LARGE, filters[0].filter))
    else:
        half = len(filters) // 2
        subscribe(core, connection, session, remote, filters[:half])
        subscribe(core, connection, session, remote, filters[half:])


def unsubscribe(core: Core, connection: Connection, session: Session, remote: Remote, filters: list[str]) -> None:
    """Send UNSUBSCRIBE, split to fit the Maximum Packet Size. A FORGOTTEN event follows the last UNSUBACK."""
    if len(filters) > FILTERS_MAX:
        for start in range(0, len(filters), FILTERS_MAX):
            unsubscribe(core, connection, session, remote, filters[start : start + FILTERS_MAX])
        return
    packet_id = free_id(session, remote)
    data = encode(Unsubscribe(packet_id, filters), connection.version)
    if connection.max_packet == 0 or len(data) <= connection.max_packet:
        remote.unsubscribing[packet_id] = True
        core.send(connection, data)
    elif len(filters) > 1:
        half = len(filters) // 2
        unsubscribe(core, connection, session, remote, filters[:half])
        unsubscribe(core, connection, session, remote, filters[half:])


def free_id(session: Session, remote: Remote) -> int:
    """Return a free packet id far from those that PUBLISHes will use next."""
    packet_id: int = (session.packet_ids.counter + 32_768) % 65_535 + 1
    while (
        packet_id in session.inflight.by_id
        or packet_id in remote.pending_subscribes
        or packet_id in remote.unsubscribing
    ):
        packet_id = packet_id % 65_535 + 1
    return packet_id
