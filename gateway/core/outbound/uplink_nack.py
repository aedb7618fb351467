"""Handle an uplink's failures: error codes, lost connections, and oversized messages from the remote broker."""

from mypy_extensions import i64

from gateway.core.log import outcomes
from gateway.core.log.write_stall import disk_behind
from gateway.core.model.broker_state import Core
from gateway.core.model.inflight import SENT
from gateway.core.model.session import Channel, Delivery, Session
from gateway.core.model.uplink.peer import Remote
from gateway.core.model.uplink.progress import CLOSED, PERMANENT, SILENT, THROTTLED, Progress
from gateway.core.outbound import uplink_isolation, uplink_rate
from gateway.core.outbound.scheduler import pump
from gateway.core.outbound.uplink_isolation import PAUSE_MS
from gateway.core.outbound.uplink_verdict import WHY_CLOSED, WHY_SILENT, kind_of_ack, why_of
from gateway.mqtt.packets import Publish
from gateway.status.drop_reasons import TOO_LARGE


def refused(core: Core, s: Session, c: Channel, remote: Remote, d: Delivery, reason: int, now: i64) -> None:
    """Handle a failing PUBACK or PUBREC."""
    p = remote.progress
    b = d.backlog
    assert b is not None  # an uplink has no queue in memory
    remove_inflight(core, s, d)
    kind = kind_of_ack(reason)
    count_refusal(core, s, p, d, kind, reason)
    if d.held:
        x = uplink_isolation.suspect(p, d)
        x.answered = True
        uplink_isolation.failed(core, s, remote, x, kind, why_of(reason), now)
    elif b.sid == 0:  # evicted while inflight
        s.matched -= 1
    if core.uplinks.dead and disk_behind(core):  # dead letters wait in RAM for the disk
        p.isolating = True
        p.until = max(p.until, now + PAUSE_MS)
    if uplink_isolation.is_full(p):
        p.isolating = True
    if p.isolating:
        uplink_isolation.advance(core, s, c, remote, now)
    else:
        pump(core, s, now)


def count_refusal(core: Core, s: Session, p: Progress, d: Delivery, kind: int, code: int) -> None:
    """Count a permanent refusal once per message, however often poison-message isolation retries the message."""
    offset: int = d.message.seq
    if kind != PERMANENT or (offset not in p.suspects and offset not in p.rejoined):
        core.uplinks.count(s, code)


def connection_ended(core: Core, s: Session, c: Channel, remote: Remote, now: i64) -> None:
    """Check whether the inflight messages could have caused the disconnect; call before the inflight
    window is cleared.
    """
    p = remote.progress
    kind = remote.failure or (CLOSED if c.closed else 0)
    if remote.login.uplink in core.uplinks.standby:  # the broker ends it for its replacement
        kind = 0
    by_remote = kind == CLOSED and c.closed and not remote.on_trial
    remote.failure = kind
    if p.suspects and p.stuck_since:
        p.isolating = True  # the next connection begins with the oldest suspect
    single = p.single
    p.single = False
    sent = [d for d in s.inflight.by_id.values() if d.counted and d.state == SENT and d.held]
    if by_remote:
        known = any(int(d.message.seq) in p.suspects for d in sent)
        remote.unprovoked = not sent or (p.accepted > remote.accepted_before and not known)
    if not kind or not sent or remote.on_trial:
        p.until = 0
        return
    why = why_of(remote.code) if remote.code else (WHY_SILENT if kind == SILENT else WHY_CLOSED)
    if kind == THROTTLED or (kind == SILENT and len(sent) > 1):
        uplink_rate.lower(s, p.rate, now)
    overtaken = [d for d in sent if kind == SILENT and uplink_isolation.is_overtaken(s, remote, d)]
    if overtaken or (single and len(sent) == 1):
        if remote.code:
            count_refusal(core, s, p, sent[0], kind, remote.code)
        s.inflight.disconnected()
        for d in overtaken or sent:
            x = uplink_isolation.suspect(p, d)
            x.answered = False
            x.proofs += 1 if overtaken else 0
            uplink_isolation.failed(core, s, remote, x, kind, why, now)
        remote.blamed = not (p.until and p.rejecting)
        return
    oldest = sent[0].message.seq
    if kind != CLOSED or p.isolating or (p.end_offset and oldest <= p.end_offset):  # one lost connection proves nothing
        p.isolating = True
        p.unchecked = max(p.unchecked, 1 if kind in (THROTTLED, SILENT) else len(sent))
        uplink_isolation.note_failure(p, why, now)
        remote.blamed = kind != THROTTLED
    p.end_offset = oldest


def too_large(core: Core, remote: Remote, p: Publish) -> None:
    """Drop an oversized message from a remote MQTT 3.1.1 broker, which would retransmit it forever if it
    were refused.
    """
    outcomes.drop_incoming(core, TOO_LARGE, remote.local(p.topic.decode(errors="replace")).encode())
    name = remote.login.uplink
    count = core.uplinks.too_large.get(name, 0) + 1
    core.uplinks.too_large[name] = count
    if str(count).rstrip("0") == "1":  # the 1st, 10th, 100th, ...
        core.alarms.append(
            f"uplink {name}: a message to {p.topic.decode(errors='replace')} of {p.body} bytes is larger than "
            f"mqtt.max_packet_size ({core.limits.max_packet_bytes}): dropped ({count} so far on this uplink)"
        )


def remove_inflight(core: Core, s: Session, d: Delivery) -> None:
    """Free the delivery's packet id and slot without removing it from its queue."""
    s.inflight.remove(d)
    if d.qos == 2:
        core.dirty_session(s)
        core.commit.hurry()
