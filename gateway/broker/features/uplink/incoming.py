"""Screen what an uplink receives: routing loops, oversized messages, copies, late commands and heartbeats.

The uplink's policy calls ``consumes`` for each PUBLISH before it is routed. A dropped message must still be
acknowledged, which ``discard`` does, or the remote broker would send it again. Topics arrive in their remote form.
"""

from mypy_extensions import i64

from gateway.broker.core.inbound.admission import discard, drops_loop
from gateway.broker.core.inbound.publisher_acks import count_received
from gateway.broker.core.log import drops
from gateway.broker.core.model.broker_state import Core
from gateway.broker.core.model.session import Connection, Session
from gateway.broker.features.uplink.peer import Remote
from gateway.broker.features.uplink.remote_commands import is_fresh
from gateway.broker.features.uplink.state import uplinks_of
from gateway.common.base.commands import is_command
from gateway.common.base.identity import quoted
from gateway.common.base.topics import matches
from gateway.common.status.drop_reasons import EXPIRED, TOO_LARGE
from gateway.mqtt.packets import Publish


def consumes(
    core: Core, connection: Connection, session: Session, remote: Remote, topic: bytes, packet: Publish, now: i64
) -> bool:
    """Handle a PUBLISH that must not be routed; return False for any other."""
    remote.progress.received += 1
    if topic != remote.heartbeat_topic:
        remote.received_at = now
    if packet.cut:  # the decoder has skipped its oversized payload
        if discard(core, session, packet):
            too_large(core, remote, packet)
        return True
    if packet.props and drops_loop(core, session, packet):
        return True
    if core.limits.withheld and is_replayed(core, session, remote.local_topic(topic.decode(errors="replace"))):
        discard(core, session, packet)  # an echo of the Sparkplug replay, or a message that the replay receives itself
        return True
    is_open_qos2 = packet.qos == 2 and packet.packet_id in session.awaiting_pubrel
    copies = remote.progress.copies
    if copies.filters and not is_open_qos2 and copies.is_copy(topic, packet, now):
        discard(core, session, packet)
        return True
    if remote.takes_commands and drops_command(core, connection, session, remote, topic, packet, now):
        return True
    if packet.qos or topic != remote.heartbeat_topic:
        return False
    count_received(core, packet)
    remote.side_traffic_unconfirmed = False
    uplinks_of(core).heartbeat_returned(remote.login, packet.payload)
    return True


def is_replayed(core: Core, session: Session, topic: str) -> bool:
    """Tell whether an uplink's Sparkplug mode excludes a topic from its forwarding rules, in both directions."""
    if not any(matches(filter, topic) for filter in core.limits.withheld.get(session.client_id, ())):
        return False
    uplink = uplinks_of(core).of(session)
    return uplink is None or not any(matches(rule.filter, topic) for rule in uplink.node_rules)


def drops_command(
    core: Core, connection: Connection, session: Session, remote: Remote, topic: bytes, packet: Publish, now: i64
) -> bool:
    """Acknowledge and count a command that is late or of unknown age."""
    if not core.limits.command_expiry_ms or (topic.find(b"/NCMD/") < 0 and topic.find(b"/DCMD/") < 0):
        return False
    name = remote.local_topic(topic.decode(errors="replace"))
    if (
        not is_command(name.encode())
        or is_fresh(core, connection, remote, packet, now)
        or (packet.qos == 2 and packet.packet_id in session.awaiting_pubrel)
    ):
        return False
    core.counters.drop(0, EXPIRED, 1)
    why = "it was retained" if packet.retain else "it may have waited at the remote broker or on the link"
    core.log_lines.append(f"{session.client_id}: dropped a command on {quoted(name)}: {why}")
    discard(core, session, packet)
    return True


def too_large(core: Core, remote: Remote, packet: Publish) -> None:
    """Drop an oversized message from a remote MQTT 3.1.1 broker, which would retransmit it forever if it
    were refused.
    """
    drops.drop_incoming(core, TOO_LARGE, remote.local_topic(packet.topic.decode(errors="replace")).encode())
    name = remote.login.uplink
    uplinks = uplinks_of(core)
    count = uplinks.too_large.get(name, 0) + 1
    uplinks.too_large[name] = count
    if str(count).rstrip("0") == "1":  # the 1st, 10th, 100th, ...
        core.alarms.append(
            f"uplink {name}: a message to {packet.topic.decode(errors='replace')} "
            f"of {packet.body} bytes is larger than "
            f"mqtt.max_packet_size ({core.limits.max_packet_bytes}): dropped ({count} so far on this uplink)"
        )
