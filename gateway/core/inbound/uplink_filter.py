"""The uplinks' hook in the publish path: routing loops, oversized messages, late commands and heartbeats."""

from mypy_extensions import i64

from gateway.core.base.commands import is_command
from gateway.core.base.identity import quoted
from gateway.core.base.loop_prevention import is_from
from gateway.core.inbound.publisher_acks import acknowledge, repeat_pubrec
from gateway.core.inbound.remote_commands import is_fresh
from gateway.core.model.broker_state import Core
from gateway.core.model.session import Channel, Session
from gateway.core.model.uplink.peer import Remote
from gateway.core.outbound.client_policy import replayed_by_uplink
from gateway.core.outbound.uplink_nack import too_large
from gateway.mqtt.packets import Publish
from gateway.status.drop_reasons import EXPIRED, LOOP


def consumes(core: Core, c: Channel, s: Session, topic: bytes, p: Publish, now: i64) -> bool:
    """Handle a PUBLISH that must not be routed; return False for any other."""
    remote = c.remote
    if remote is not None:
        remote.progress.received += 1
        if topic != remote.heartbeat_topic:
            remote.received_at = now
    if not p.cut and (not p.props or not is_from(p.props, core.uplinks.mark)):
        if remote is None:
            return False
        if core.limits.withheld and replayed_by_uplink(core, s, remote.local(topic.decode(errors="replace"))):
            if p.qos:  # an echo of the Sparkplug replay, or a message that the replay receives itself
                acknowledge(core, c, s, p, False, 0)
            return True
        if remote.takes_commands and drops_command(core, c, s, remote, topic, p, now):
            return True
        if p.qos or topic != remote.heartbeat_topic:
            return False
        core.ledger.received_qos0 += 1
        core.ledger.received_bytes_qos0 += len(p.frame) - p.body
        remote.unconfirmed = False
        core.uplinks.heartbeat_returned(remote.login, p.payload)
        return True
    if p.qos == 2 and p.packet_id in s.awaiting:
        repeat_pubrec(core, c, s, p.packet_id)
        return True
    if p.cut and remote is not None:
        too_large(core, remote, p)
    else:
        core.ledger.drop(0, LOOP, 1)
    if p.qos:
        acknowledge(core, c, s, p, False, 0)
    return True


def drops_command(core: Core, c: Channel, s: Session, remote: Remote, topic: bytes, p: Publish, now: i64) -> bool:
    """Acknowledge and count a command that is late or of unknown age."""
    if not core.limits.command_expiry_ms or (b"/NCMD/" not in topic and b"/DCMD/" not in topic):
        return False
    name = remote.local(topic.decode(errors="replace"))
    if not is_command(name.encode()) or is_fresh(core, c, remote, p, now) or (p.qos == 2 and p.packet_id in s.awaiting):
        return False
    core.ledger.drop(0, EXPIRED, 1)
    why = "it was retained" if p.retain else "it may have waited at the remote broker or on the link"
    core.log_lines.append(f"{s.client_id}: dropped a command on {quoted(name)}: {why}")
    if p.qos:
        acknowledge(core, c, s, p, False, 0)
    return True
