"""Keep an uplink's whole backlog until the remote broker's subscribers have had time to return.

A broker that restarts may forget its sessions, and the gateway may reconnect before the subscribers do. So the backlog
waits one step if the broker has forgotten the uplink's own session, and a further step whenever a message is unheard
although its topic had subscribers (see ``audience``). That message returns to the queue, and is the probe after the
step. When the time is up, the backlog is sent anyway, and its unheard messages are a possible gap.
"""

from typing import Final

from mypy_extensions import i64

from gateway.broker.core.log.durable_queue import requeue
from gateway.broker.core.log.outcomes import arrival_of
from gateway.broker.core.model.backlog import Delivery
from gateway.broker.core.model.broker_state import Core
from gateway.broker.core.model.message import ROW_TIME
from gateway.broker.core.model.outcomes import LATE_MS, UNCERTAIN
from gateway.broker.core.model.session import Session
from gateway.broker.core.outbound.rejection import remove_inflight
from gateway.broker.features.uplink import audience_rows
from gateway.broker.features.uplink.audience import Audience, Wait
from gateway.broker.features.uplink.peer import Remote
from gateway.broker.features.uplink.progress import UplinkProgress
from gateway.broker.features.uplink.remote_session import address_of
from gateway.common.base.uplink_config import Uplink
from gateway.common.status.report import NO_SUBSCRIBER
from gateway.mqtt.packets import V5

STEP_MS: Final = 30_000


def connected(core: Core, session: Session, uplink: Uplink, remote: Remote, now: i64) -> None:
    """Begin to watch for the subscribers. An outage whose backlog is not sent yet gets no new time."""
    progress = remote.progress
    audience_rows.restore_unheard(session, progress)
    if remote.login.visits:
        return
    if remote.is_gateway:  # it keeps its sessions on disk
        progress.wait = None
        return
    audiences = progress.audiences
    utc_ms: i64 = now + core.arrivals.offset_ms
    has_session = remote.catch_up.has_session
    is_forgotten = audiences.note_session(address_of(remote.login), has_session, remote.catch_up.keeps_session, utc_ms)
    if progress.wait is None:  # the gateway may have restarted during the step
        is_forgotten = is_forgotten or audiences.was_forgotten_within(STEP_MS, utc_ms)
    elif progress.wait.has_caught_up:
        _end(progress)
    remote.catch_up.reads_answers = uplink.needs_subscribers and remote.login.version == V5
    is_awaited = audiences.begin(uplink.out_rules(), remote.catch_up.reads_answers, has_session)
    if audiences.is_unsaved:
        audience_rows.save(core, now)
    if not is_forgotten and not is_awaited and progress.wait is None:
        return
    wait = progress.wait or Wait(uplink.subscriber_wait_ms)
    progress.wait = wait
    wait.is_probing = wait.left_ms > 0 or now < wait.step_ends_at
    wait.is_holding = now < wait.step_ends_at
    wait.backlog_end = core.log.next_offset
    if is_forgotten and uplink.out_rules():
        _step(core, session, wait, "the remote broker has forgotten the session", now)


def _step(core: Core, session: Session, wait: Wait, cause: str, now: i64) -> None:
    """Hold the backlog for a step from now, as far as the time lasts."""
    begins_at: i64 = max(wait.step_ends_at, now)
    added_ms: i64 = min(now + STEP_MS - begins_at, wait.left_ms)
    if added_ms <= 0:
        return
    wait.left_ms -= added_ms
    wait.step_ends_at = begins_at + added_ms
    wait.is_holding = True
    wait.has_caught_up = False
    wait.has_command = False
    wait.is_probing = True
    core.alarms.append(f"{session.client_id}: {cause}: the backlog waits {(wait.step_ends_at - now) // 1000} s")


def is_holding(progress: UplinkProgress) -> bool:
    return progress.wait is not None and progress.wait.is_holding


def give_up(core: Core, session: Session, wait: Wait, cause: str) -> None:
    wait.left_ms = 0
    wait.step_ends_at = 0
    wait.is_holding = False
    wait.is_probing = False
    core.alarms.append(f"{session.client_id}: the backlog waits no longer for subscribers, because of {cause}")


def awaits_probe(session: Session, progress: UplinkProgress, wait: Wait, delivery: Delivery) -> bool:
    """Tell whether a message must wait for the answer to the message before it."""
    return wait.is_probing and session.inflight.used > 0 and progress.audiences.awaits(delivery.message.topic)


def must_repeat(progress: UplinkProgress, delivery: Delivery) -> bool:
    """Tell whether an unheard message is kept for subscribers that may still return."""
    wait = progress.wait
    if wait is None or (wait.left_ms == 0 and not wait.is_holding) or not delivery.is_inflight:
        return False
    return progress.audiences.awaits(delivery.message.topic)


def take_back(core: Core, session: Session, progress: UplinkProgress, delivery: Delivery, now: i64) -> None:
    """Return a message for which ``must_repeat`` is true to its place in the queue, once its handshake has ended."""
    wait = progress.wait
    backlog = delivery.backlog
    audience = progress.audiences.of(delivery.message.topic)
    assert wait is not None
    assert backlog is not None
    assert audience is not None
    if delivery.retain:  # the broker has retained it, and may have a newer value by the time of the repeat
        wait.retained.add(int(delivery.message.offset))
    remove_inflight(core, session, delivery)
    requeue(core, backlog, delivery)
    if not wait.is_holding:
        _step(core, session, wait, f"the remote broker has no subscriber for {audience.filter} any more", now)


def note_answer(core: Core, session: Session, progress: UplinkProgress, delivery: Delivery) -> None:
    """Learn from a successful PUBACK or PUBREC, and report what the subscribers have missed."""
    topic = delivery.message.topic
    audience = progress.audiences.of(topic)
    if audience is None:
        return
    wait = progress.wait
    if wait is not None and delivery.qos == 2 and (wait.left_ms > 0 or wait.is_holding):
        audience_rows.save_unheard(core)
    if wait is not None and progress.audiences.awaits(topic):
        if not delivery.is_unheard:
            wait.is_probing = wait.is_holding
        elif not must_repeat(progress, delivery):
            wait.is_probing = False
            utc_ms = arrival_of(core, delivery.message, 0)
            audience.note_missed(topic, utc_ms)
            is_estimated = delivery.message.clock_state == ROW_TIME  # an old store knows only the time of the commit
            _report_gap(core, session, audience, utc_ms - LATE_MS if is_estimated else utc_ms, utc_ms)
    if audience.has_missed(topic):
        if delivery.is_unheard:
            # After the backlog, this is reported only if the subscriber returns. A gap that grew for ever could not
            # be acknowledged.
            audience.note_missed(topic, arrival_of(core, delivery.message, 0))
        else:
            _report_gap(core, session, audience, audience.first_missed, audience.last_missed)
            audience.note_returned(topic)
    is_in_doubt = wait is not None and delivery.is_unheard and audience.expects(topic)
    if not is_in_doubt and audience.learn(topic, not delivery.is_unheard):
        progress.audiences.is_unsaved = True


def _report_gap(core: Core, session: Session, audience: Audience, first: i64, last: i64) -> None:
    if core.outcomes.on:
        core.outcomes.add_loss(session.sid, NO_SUBSCRIBER, UNCERTAIN, audience.filter.encode(), first, last, 0)
        core.outcomes.urgent = True


def tick(core: Core, session: Session, remote: Remote, now: i64) -> None:
    """End a step, and end the watch once the backlog is sent; runs once a second while connected."""
    progress = remote.progress
    if progress.audiences.is_unsaved:
        audience_rows.save(core, now)
    wait = progress.wait
    if wait is None:
        return
    if wait.is_holding and now >= wait.step_ends_at:
        wait.is_holding = False
        wait.left_ms = max(wait.left_ms - (now - wait.step_ends_at), 0)
    end = wait.backlog_end
    wait.backlog_end = core.log.next_offset
    is_sent = all(backlog.count == 0 or backlog.first_pending_offset(end) >= end for backlog in session.backlogs())
    wait.has_caught_up = is_sent and not wait.is_holding
    # The first message of a topic may come only after the backlog.
    if wait.has_caught_up and now - remote.connack_at >= max(wait.limit_ms, STEP_MS):
        _end(progress)


def _end(progress: UplinkProgress) -> None:
    progress.wait = None
    progress.audiences.end()


def seconds_left(session: Session, progress: UplinkProgress, now: i64) -> int | None:
    """Return for how much longer the backlog may be held, or None if no message is held."""
    wait = progress.wait
    if wait is None or not wait.is_holding or session.backlog_length() == 0:
        return None
    return int((max(wait.step_ends_at - now, 1) + wait.left_ms + 999) // 1000)
