"""Failed and hanging commits: retry them, and refuse the clients that have waited too long."""

from typing import Final

from mypy_extensions import i64

from gateway.core.base.counters import DISK
from gateway.core.inbound import delayed
from gateway.core.inbound.publisher_acks import release_acks, release_pongs
from gateway.core.log.durable_queue import drop_entry
from gateway.core.log.group_commit import left
from gateway.core.log.write_stall import RETRY_MS, carries, put_off, worked
from gateway.core.model.broker_state import CONNACKED, Commit, Core
from gateway.core.model.inflight import STAGED
from gateway.core.model.message import PendingAck
from gateway.core.model.session import Session
from gateway.core.outbound.scheduler import pump
from gateway.core.outbound.send import drop
from gateway.core.outbound.shared_subscriptions import pump_groups
from gateway.core.pressure import compaction
from gateway.core.session.lifecycle import disconnect, turn_away
from gateway.core.sparkplug.ingest import forget_repeats
from gateway.mqtt.packets import V5
from gateway.mqtt.reasons import QUOTA_EXCEEDED, SERVER_UNAVAILABLE

HANG_MS: Final = 5000  # a commit takes less on any working disk
COMPACTION_RETRY_MS: Final = 1000


def check_disk(core: Core, now: i64) -> None:
    """Give up on publishes that have waited too long for a failing disk."""
    if core.health.stall_at and core.flying is None:
        worked(core, False)
    if core.health.error_since:
        for commit in (core.flying, core.commit):
            if commit is not None and commit.acks and not commit.waits_since:
                commit.waits_since = now
        if core.in_trouble(now):
            core.retry = True
            abandon_late(core, now)
            shut_out(core, now)


def check_hang(core: Core, now: i64) -> None:
    """A commit that neither ends nor fails, as on a card that is gone: what it promises waits, pings do not."""
    flying = core.flying
    if flying is not None and flying.submitted and not flying.hangs and now - flying.since >= HANG_MS:
        flying.hangs = True
        core.alarms.append("the disk does not answer")
    if core.health.error_since or (flying is not None and flying.hangs):
        release_pongs(core)


def failed(core: Core, text: str, now: i64) -> None:
    """The commit did not get to the disk: it is tried again; publishers wait."""
    flying = core.flying
    assert flying is not None
    if not core.health.error_since:
        core.alarms.append(f"the store fails: {text}")
    core.health.failed(text, now)
    if flying.compacted:
        compaction.undo(core, flying)
        core.quota.retry_at = now + COMPACTION_RETRY_MS
    flying.submitted = False
    flying.hangs = False
    if not flying.waits_since:
        flying.waits_since = now
    if carries(flying):
        put_off(core, flying, now)  # the rest is tried at once
    else:
        flying.retry_at = now + RETRY_MS
    if core.in_trouble(now):
        abandon_late(core, now)


def abandon_late(core: Core, now: i64) -> None:
    """Not what the store has in hand: it may get to the disk yet."""
    commit = core.commit
    if commit.acks and commit.waits_since and now - commit.waits_since >= core.limits.error_hold_ms:
        abandon(core, commit, now)


def shut_out(core: Core, now: i64) -> None:
    """Not even who comes gets to the disk: clients whose CONNACK waits for it are told, and may try elsewhere."""
    flying = core.flying
    if flying is None or not flying.retry_at or carries(flying):
        return
    if not flying.waits_since or now - flying.waits_since < core.limits.error_hold_ms:
        return
    for commit in (flying, core.commit):
        waiting = [w for w in commit.waiters if w.kind == CONNACKED]
        if waiting:
            commit.waiters = [w for w in commit.waiters if w.kind != CONNACKED]
            for w in waiting:
                assert w.client is not None
                turn_away(core, w.client, SERVER_UNAVAILABLE)


def abandon(core: Core, commit: Commit, now: i64) -> None:
    """Held for too long: these publishes are refused (v5) or their connections closed (3.1.1), counted as ``disk``."""
    core.alarms.append(f"{len(commit.acks)} publishes could not be stored: given back to their publishers")
    acks = [a for a in commit.acks if not a.done]
    commit.acks = []
    refused: set[int] = set()
    stay = [m for m in commit.messages if m.promised and m.missing]
    for m in commit.messages:
        if not m.missing or m.promised:
            continue
        refused.add(m.seq)
        m.abandoned = True
        m.answers = False  # it is refused below, not done
        for t in left(m):
            b = t.backlog
            if b is not None:
                drop_entry(core, b, m, DISK, now)
    staged = [s for s in core.by_sid.values() if s.inflight.staged and unstage(core, s, refused, now)]
    commit.messages = stay
    commit.bytes = sum([m.size + 32 for m in stay])
    commit.waits_since = 0
    for s in core.by_sid.values():
        forget_incoming(core, s, commit.number)
    for a in acks:
        refuse(core, a, now)
    forget_repeats(core)
    delayed.give_back(core, commit)
    for s in staged:
        pump(core, s, now)
        pump_groups(core, s, now)


def forget_incoming(core: Core, s: Session, number: int) -> None:
    """The QoS 2 publishes of this commit are refused, also those of a connection that is gone."""
    ids = [packet_id for packet_id, held in s.awaiting.items() if held == number]
    for packet_id in ids:
        del s.awaiting[packet_id]
    if ids:
        core.dirty_session(s)


def unstage(core: Core, s: Session, refused: set[int], now: i64) -> bool:
    """Take back QoS 2 deliveries of what is refused; those of messages on disk wait. True when some were."""
    gone = [d for d in s.inflight.by_id.values() if d.state == STAGED and d.message.seq in refused]
    for d in gone:
        s.inflight.remove(d)
        drop(core, s, d, DISK, now)
    return len(gone) > 0


def refuse(core: Core, a: PendingAck, now: i64) -> None:
    c = a.client
    if c.version == V5:
        a.reason = QUOTA_EXCEEDED
        a.done = True
        if not c.closed and not c.closing:
            release_acks(core, c)
    else:
        disconnect(core, c, QUOTA_EXCEEDED, now)
