"""Refusals on an uplink: MQTT 5 error codes from the remote, and oversized messages from it.

After a temporary error, the message is retried first, following a pause. All other errors are permanent.
"""

from typing import Final

from mypy_extensions import i64

from gateway.core.base.counters import REFUSED, TOO_LARGE
from gateway.core.log.durable_queue import requeue
from gateway.core.log.write_stall import disk_behind
from gateway.core.model.broker_state import Core
from gateway.core.model.inflight import SENT
from gateway.core.model.session import Client, Delivery, Session
from gateway.core.model.uplink_peer import Remote
from gateway.core.outbound.scheduler import pump
from gateway.core.outbound.uplink_send import dead_letter
from gateway.mqtt.packets import Publish
from gateway.mqtt.reasons import (
    IMPLEMENTATION_SPECIFIC_ERROR,
    PACKET_IDENTIFIER_IN_USE,
    PACKET_TOO_LARGE,
    PAYLOAD_FORMAT_INVALID,
    QUOTA_EXCEEDED,
    RETAIN_NOT_SUPPORTED,
    TOPIC_NAME_INVALID,
    UNSPECIFIED_ERROR,
    reason_name,
)

NOT_NOW: Final = frozenset({UNSPECIFIED_ERROR, IMPLEMENTATION_SPECIFIC_ERROR, PACKET_IDENTIFIER_IN_USE, QUOTA_EXCEEDED})
# DISCONNECT codes that blame a message
BAD_MESSAGE: Final = frozenset({TOPIC_NAME_INVALID, PACKET_TOO_LARGE, PAYLOAD_FORMAT_INVALID, RETAIN_NOT_SUPPORTED})
PAUSE_MS: Final = 1000  # initial backoff; doubles until a message is accepted
PAUSE_MS_MAX: Final = 60_000


def refused(core: Core, s: Session, d: Delivery, reason: int, now: i64) -> None:
    """Retry or dead-letter an inflight delivery that the remote refused."""
    c = s.client
    b = d.backlog
    assert b is not None  # an uplink has no queue in memory
    remove_inflight(core, s, d)
    core.uplinks.count(s, reason)
    remote = c.remote if c is not None else None
    if reason in NOT_NOW:
        requeue(core, b, d)
        if c is not None and remote is not None:
            pause(core, s, c, remote, reason, now)
        return
    dead_letter(core, s, d, REFUSED, f"0x{reason:02X}")
    if c is not None and remote is not None and disk_behind(core):
        pause(core, s, c, remote, reason, now)
    pump(core, s, now)


def isolate_poison(core: Core, s: Session, code: int) -> None:
    """Isolate a poison message after the remote disconnected because of one.

    The next connection sends one message at a time, without status or heartbeats. A message that causes another
    disconnect there is dead-lettered.
    """
    if code not in BAD_MESSAGE:
        return
    inflight = [d for d in s.inflight.by_id.values() if d.counted and d.state == SENT]
    alone = core.uplinks.isolating.pop(s.client_id, None) is not None and len(inflight) == 1
    if inflight and not alone:
        core.uplinks.isolating[s.client_id] = s.settled + len(inflight)
    elif inflight:
        core.uplinks.count(s, code)
        remove_inflight(core, s, inflight[0])
        dead_letter(core, s, inflight[0], REFUSED, f"0x{code:02X}")


def too_large(core: Core, remote: Remote, p: Publish) -> None:
    """Drop an oversized message from a 3.1.1 remote, which would retransmit it forever if it were refused."""
    core.ledger.drop(0, TOO_LARGE, 1)
    name = remote.login.uplink
    count = core.uplinks.too_large.get(name, 0) + 1
    core.uplinks.too_large[name] = count
    if str(count).rstrip("0") == "1":  # the 1st, 10th, 100th, ...
        core.alarms.append(
            f"uplink {name}: a message to {p.topic.decode(errors='replace')} of {p.body} bytes is larger than "
            f"mqtt.max_packet_size ({core.limits.max_packet_bytes}): dropped ({count} so far on this uplink)"
        )


def remove_inflight(core: Core, s: Session, d: Delivery) -> None:
    """Free the delivery's packet id and slot without settling it."""
    s.inflight.remove(d)
    if d.qos == 2:
        core.dirty_session(s)
        core.commit.urgent = True


def pause(core: Core, s: Session, c: Client, remote: Remote, reason: int, now: i64) -> None:
    """Stop sending, with exponential backoff; inflight messages stay inflight."""
    if remote.until:
        return
    if s.settled == remote.progress and remote.pause_ms:
        remote.pause_ms = min(2 * remote.pause_ms, PAUSE_MS_MAX)
    else:
        remote.pause_ms = PAUSE_MS
    remote.progress = s.settled
    remote.until = now + remote.pause_ms
    c.window = 0
    core.log_lines.append(f"{s.client_id}: temporarily refused ({reason_name(reason)}): retry in {remote.pause_ms} ms")


def resume(core: Core, s: Session, c: Client, remote: Remote, now: i64) -> None:
    remote.until = 0
    c.window = remote.window
    pump(core, s, now)
