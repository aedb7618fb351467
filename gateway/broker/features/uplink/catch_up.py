"""Decide when an uplink sends its next queued message: by its window, its subscribers and its pace.

The uplink's policy calls ``screen`` before each message, and ``handshake`` calls ``connected`` and ``tick``. Neither
the pace nor the wait may cost the gateway a message, so they give way when the queue is close to any of its limits.
"""

from typing import Final

from mypy_extensions import i64

from gateway.broker.core.log.queue_age import age_of
from gateway.broker.core.log.retention import backlog_bytes
from gateway.broker.core.model.backlog import Delivery
from gateway.broker.core.model.broker_state import Core
from gateway.broker.core.model.message import Message
from gateway.broker.core.model.pace import STEP_MS
from gateway.broker.core.model.policy import PASS, WAIT
from gateway.broker.core.model.session import Session
from gateway.broker.core.outbound.scheduler import send_queued
from gateway.broker.core.pressure.eviction import victims
from gateway.broker.features.uplink import subscriber_wait
from gateway.broker.features.uplink.audience import Wait
from gateway.broker.features.uplink.expiries import SLOT_MS, SLOTS_AHEAD
from gateway.broker.features.uplink.peer import Remote
from gateway.broker.features.uplink.progress import UplinkProgress
from gateway.common.base.commands import is_command
from gateway.common.base.uplink_config import Uplink

INFLIGHT_BYTES_MAX: Final = 2_097_152  # of an automatic window, as far as it is wider than that of a client
# A resend stops below these shares, so that it stays paced.
QUEUE_PERCENT: Final = 91
STORE_PERCENT: Final = 95
AGE_MARGIN_MS: Final = 300_000  # before ``max_age``, but at most half of it


def connected(core: Core, session: Session, uplink: Uplink, remote: Remote, now: i64) -> None:
    # Another Forebay queues on disk, and pushes back.
    remote.catch_up.is_paced = uplink.is_paced and not remote.is_gateway
    remote.progress.leads_to_gateway = remote.is_gateway
    remote.progress.pace.connected(len(session.inflight), now)
    _note_eviction(core, session, remote)
    subscriber_wait.connected(core, session, uplink, remote, now)


def is_window_full(core: Core, session: Session, remote: Remote, message: Message) -> bool:
    """Keep an automatic window from filling the RAM with large messages."""
    used = session.inflight.used
    return (
        remote.catch_up.has_auto_window
        and used * message.size > INFLIGHT_BYTES_MAX
        and used >= core.limits.max_inflight
    )


def screen(core: Core, session: Session, remote: Remote, delivery: Delivery, now: i64) -> i64:
    """Decide about the first message of a queue; the result is that of ``Policy.screen``."""
    progress = remote.progress
    if is_window_full(core, session, remote, delivery.message):
        return WAIT
    if progress.wait is not None and _awaits_subscribers(core, session, remote, progress.wait, delivery, now):
        return WAIT
    if not remote.catch_up.is_paced or progress.pace.allows(now):
        return PASS
    limit = _close_limit(core, session, remote, now) or _close_expiry(progress, delivery.message, now)
    if not limit:
        core.periodic.resume_at[session] = now + STEP_MS
        core.wake(now + STEP_MS)
        return WAIT
    if not remote.catch_up.pace_lifted_by:
        remote.catch_up.pace_lifted_by = limit
        core.alarms.append(f"{session.client_id}: part of the backlog is sent at full speed, because of {limit}")
    return PASS


def _awaits_subscribers(core: Core, session: Session, remote: Remote, wait: Wait, delivery: Delivery, now: i64) -> bool:
    if wait.is_holding:
        if is_command(delivery.message.topic):  # with nothing ahead of it, it need not end the wait
            wait.has_command = False
            return False
        limit = _close_limit(core, session, remote, now) or _close_expiry(remote.progress, delivery.message, now)
        if not limit and not wait.has_command:
            return True
        subscriber_wait.give_up(core, session, wait, limit or "a command that would expire")
    if wait.retained and int(delivery.message.offset) in wait.retained:
        delivery.retain = False
    return subscriber_wait.awaits_probe(session, remote.progress, wait, delivery)


def _close_limit(core: Core, session: Session, remote: Remote, now: i64) -> str:
    """Name the limit that is about to drop messages of the queue, or return ""."""
    limits = session.limits
    max_bytes: i64 = limits.max_bytes or limits.full_bytes
    if max_bytes and backlog_bytes(session) > max_bytes * QUEUE_PERCENT // 100:
        return "the queue limit (max_bytes)"
    if limits.max_age_ms:
        oldest_ms: i64 = max([age_of(core, backlog, now) for backlog in session.backlogs()])
        if limits.max_age_ms - oldest_ms < min(limits.max_age_ms // 2, AGE_MARGIN_MS):
            return "the age limit (max_age)"
    if _is_store_tight(core) and not remote.catch_up.is_spared_by_eviction:
        return "the gateway's disk limit"
    return ""


def _close_expiry(progress: UplinkProgress, message: Message, now: i64) -> str:
    expires_soon = 0 < message.expires_at < now + SLOTS_AHEAD * SLOT_MS
    if expires_soon or message.offset <= progress.expiries.last_due_offset(now):
        return "messages that would expire"
    return ""


def _is_store_tight(core: Core) -> bool:
    quota: i64 = core.limits.store_bytes_max
    return quota != 0 and core.quota.fill(quota) > quota // 100 * STORE_PERCENT


def _note_eviction(core: Core, session: Session, remote: Remote) -> None:
    """A forgotten session can keep the store full for ever. That is no reason to hurry a queue within its share."""
    remote.catch_up.is_spared_by_eviction = core.quota.evicting and not (
        session.backlog_length() > len(session.inflight) and any(session in owner.members for owner in victims(core))
    )


def tick(core: Core, session: Session, remote: Remote, now: i64) -> None:
    """Runs once a second while the uplink is connected."""
    progress = remote.progress
    is_waiting = subscriber_wait.is_holding(progress)
    if remote.catch_up.is_paced or is_waiting:
        _note_eviction(core, session, remote)
    if remote.catch_up.is_paced:
        is_stuck = remote.catch_up.was_busy_at_tick and session.delivered_count == remote.catch_up.delivered_at_tick
        remote.catch_up.was_busy_at_tick = session.backlog_length() > 0
        remote.catch_up.delivered_at_tick = session.delivered_count
        progress.pace.tick(max(session.backlog_length() - len(session.inflight), 0), not (is_stuck or is_waiting))
    if session.backlog_length() == 0:
        progress.expiries.clear()
    subscriber_wait.tick(core, session, remote, now)
    if is_waiting:  # the step may have ended, or a limit may have come close
        send_queued(core, session, now)
