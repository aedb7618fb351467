"""Encode the messages that an uplink sends, with topic mapping, loop prevention and the remote broker's limits.

For a first transmission, the uplink's policy calls ``accepts`` and then ``write``, whose fast path relies on those
checks and on ``remote.outgoing_topic``. A retransmission calls only ``write``. So a new limit belongs in both
``drop_reason`` and ``write``, and must turn off the shortcut in ``accepts``.
"""

from mypy_extensions import i64

from gateway.broker.core.model.backlog import Delivery
from gateway.broker.core.model.broker_state import Core
from gateway.broker.core.model.message import Message
from gateway.broker.core.model.session import Connection, Session
from gateway.broker.features.uplink.peer import Remote
from gateway.broker.features.uplink.state import uplinks_of
from gateway.common.base.carried_decisions import ends_in
from gateway.common.base.commands import is_command
from gateway.common.base.loop_prevention import add_hop, hops
from gateway.common.base.stamp import is_sparkplug
from gateway.common.base.topics import matches
from gateway.common.status.drop_reasons import LOOP, NO_RULE, TOO_LARGE
from gateway.mqtt.encode import encode_publish, publish_properties
from gateway.mqtt.packets import V5


def accepts(connection: Connection, remote: Remote, delivery: Delivery, now: i64) -> bool:
    """Tell whether the remote broker can take a message. Leave its remote topic in ``remote.outgoing_topic`` for
    ``write``.
    """
    remote.outgoing_topic = remote.remote_topic(delivery.message.topic)
    if remote.outgoing_topic and connection.max_packet == 0 and remote.max_payload == 0 and is_plain(delivery):
        return True
    return not drop_reason(connection, remote, delivery, now) and not is_unwanted(connection, delivery.message)


def is_unwanted(connection: Connection, message: Message) -> bool:
    """Tell whether the gateway has made a message itself, which this remote broker would take for a machine's."""
    if len(ends_in(message.props)) == 0 or connection.stamping.sends_rules:
        return False
    return connection.stamping.stamp.values is None or is_sparkplug(message.topic)


def write(connection: Connection, remote: Remote, delivery: Delivery, dup: bool, now: i64) -> bool:
    """Append the PUBLISH to the connection's output; return False if the remote broker cannot take it."""
    message = delivery.message
    if delivery.qos == 1 and not dup and is_plain(delivery):  # accepts() has checked it
        connection.out.write_publish(
            remote.outgoing_topic, delivery.packet_id, remote.hop_property_block, message.payload
        )
        return True
    topic = remote.remote_topic(message.topic)
    if not topic or 0 < remote.max_payload < len(message.payload) or is_unwanted(connection, message):
        return False
    if message.props and connection.version == V5 and hops(message.props) >= remote.hops_max:
        return False
    props = (
        add_hop(message.forwarded_properties(), remote.hop_properties)
        if connection.version == V5 and not is_plain(delivery)
        else remote.hop_properties
    )
    retain = delivery.retain and remote.retains and not is_command(message.topic)  # the remote would hold it for ever
    frame = encode_publish(
        connection.version,
        topic,
        message.payload,
        delivery.qos,
        retain,
        dup,
        delivery.packet_id,
        props,
        message.expiry_s(now),
    )
    if connection.max_packet and len(frame) > connection.max_packet:
        return False
    connection.out.write(frame)
    return True


def may_resend(core: Core, session: Session, topic: str, message: Message) -> bool:
    """Tell whether a retained message may be resent: it is outbound only, was already forwarded, and is
    not a command.
    """
    uplinks = uplinks_of(core)
    uplink = uplinks.of(session)
    if uplink is None or any(matches(rule.here, topic) for rule in uplink.in_rules()):
        return False
    if is_command(message.topic) or message.topic in uplinks.progress_of(session).rejected_retained:
        return False
    return message.offset == 0 or all(
        backlog.count == 0 or message.offset < backlog.first_pending_offset(core.log.next_offset)
        for backlog in session.backlogs()
    )


def is_plain(delivery: Delivery) -> bool:
    """Tell whether the delivery has no properties and no RETAIN flag."""
    message = delivery.message
    return not delivery.retain and message.expires_at == 0 and not message.props and not message.is_sparkplug


def drop_reason(connection: Connection, remote: Remote, delivery: Delivery, now: i64) -> str:
    """Return the drop reason if the message cannot be forwarded, else ""."""
    message = delivery.message
    topic = remote.remote_topic(message.topic)
    if not topic:
        return NO_RULE
    if message.props and connection.version == V5 and hops(message.props) >= remote.hops_max:
        return LOOP
    if 0 < remote.max_payload < len(message.payload):
        return TOO_LARGE
    if connection.max_packet:
        size: i64 = 2 + len(topic) + len(message.payload) + (2 if delivery.qos else 0)
        if connection.version == V5:
            props = (
                remote.hop_properties
                if is_plain(delivery)
                else add_hop(message.forwarded_properties(), remote.hop_properties)
            )
            size += len(
                remote.hop_property_block
                if is_plain(delivery)
                else publish_properties(props, message.expiry_s(now), 0, None)
            )
        # The fixed header is one byte and the size as a variable byte integer.
        header_size: i64 = 2 if size < 128 else (3 if size < 16_384 else (4 if size < 2_097_152 else 5))
        if header_size + size > connection.max_packet:
            return TOO_LARGE
    return ""
