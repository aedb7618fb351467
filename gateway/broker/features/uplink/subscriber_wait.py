"""Keep an uplink's backlog until the remote broker's subscribers are back.

A broker that restarts may forget its sessions, and the gateway may reconnect before the subscribers do. So after each
connection, the messages of a rule that had subscribers go out one at a time, until one is heard (see ``audience``). An
unheard message is held, and so are the later messages of its topic, which keeps their order. Every RETRY_MS they return
to the queue for another round. When the time is up, the backlog is sent anyway, and the report gets a possible gap.

A held delivery stays inflight in its backlog without a packet id, which keeps it on disk. ``release`` must precede the
end of the connection.
"""

import json
from typing import Final

from mypy_extensions import i64

from gateway.broker.core.log.durable_queue import pop, recall, requeue_all
from gateway.broker.core.log.outcomes import arrival_of
from gateway.broker.core.model.backlog import Backlog, Delivery
from gateway.broker.core.model.broker_state import Core
from gateway.broker.core.model.message import ROW_TIME
from gateway.broker.core.model.outcomes import LATE_MS, UNCERTAIN
from gateway.broker.core.model.policy import PASS, SET_ASIDE, WAIT
from gateway.broker.core.model.session import Session
from gateway.broker.core.outbound.rejection import remove_inflight
from gateway.broker.core.outbound.scheduler import send_queued
from gateway.broker.features.uplink.audience import Audience, Wait
from gateway.broker.features.uplink.peer import Remote
from gateway.broker.features.uplink.progress import Progress
from gateway.broker.features.uplink.state import uplinks_of
from gateway.common.base.commands import is_from_host
from gateway.common.base.stamp import is_sparkplug
from gateway.common.base.uplink_config import Uplink
from gateway.common.status.report import NO_SUBSCRIBER
from gateway.mqtt.packets import V5

META_KEY: Final = "uplink.audiences"  # older versions ignore this row
UNHEARD_KEY: Final = "uplink.unheard"  # and this one
RETRY_MS: Final = 2000
HELD_MAX: Final = 200  # then the whole queue waits for the next round
HELD_BYTES_MAX: Final = 1_048_576


def connected(core: Core, session: Session, uplink: Uplink, remote: Remote, now: i64) -> None:
    """Await the subscribers that the rules had. A wait that an earlier connection has begun gets no new time."""
    progress = remote.progress
    for packet_id, offset in progress.unheard_before_start.items():
        delivery = session.inflight.by_id.get(packet_id)
        if delivery is not None and int(delivery.message.offset) == offset:
            delivery.is_unheard = True
    progress.unheard_before_start = {}
    if remote.login.visits:
        return
    # MQTT 3.1.1 has no reason codes, and another Forebay keeps its sessions on disk.
    remote.catch_up.subscriber_wait_ms = (
        uplink.subscriber_wait_ms if remote.login.version == V5 and not remote.is_gateway else 0
    )
    progress.audiences.use(uplink.out_rules())
    for audience in progress.audiences.by_filter.values():
        audience.is_awaited = remote.catch_up.subscriber_wait_ms != 0 and len(audience.heard) > 0
        audience.unconfirmed = set(audience.heard) if audience.is_awaited else set()
    if not progress.audiences.is_any_awaited():
        progress.wait = None
        return
    wait = progress.wait
    if wait is None or not wait.has_begun:
        wait = Wait(remote.catch_up.subscriber_wait_ms)
        progress.wait = wait
    wait.ticked_at = now
    wait.backlog_end = core.log.next_offset


def _awaited_audience(progress: Progress, topic: bytes) -> Audience | None:
    """Return the audience for which a message waits. A command or a host's STATE is never held or repeated."""
    audience = progress.audiences.of(topic)
    if audience is None or not audience.is_awaited or not audience.expects(topic) or is_from_host(topic.decode()):
        return None
    return audience


def screen(session: Session, progress: Progress, backlog: Backlog, delivery: Delivery) -> i64:
    """Decide about the first message of a queue; the result is that of ``Policy.screen``."""
    wait = progress.wait
    if wait is None or wait.left_ms == 0 or delivery.qos == 0:
        return PASS
    audience = _awaited_audience(progress, delivery.message.topic)
    if audience is None:
        return PASS
    if session.inflight.used or len(wait.held) >= HELD_MAX or wait.held_bytes >= HELD_BYTES_MAX:
        return WAIT
    if delivery.message.topic not in wait.held_topics and audience.filter not in wait.held_rules:
        return PASS
    backlog.inflight.add(pop(backlog))
    wait.hold(delivery)
    return SET_ASIDE


def must_repeat(progress: Progress, delivery: Delivery) -> bool:
    """Tell whether an unheard message is kept for subscribers that may still return."""
    wait = progress.wait
    if wait is None or wait.left_ms == 0 or not delivery.is_inflight:
        return False
    return _awaited_audience(progress, delivery.message.topic) is not None


def take_back(core: Core, session: Session, progress: Progress, delivery: Delivery, now: i64) -> None:
    """Hold a message for which ``must_repeat`` is true, once its handshake has ended."""
    wait = progress.wait
    backlog = delivery.backlog
    topic = delivery.message.topic
    audience = progress.audiences.of(topic)
    assert wait is not None
    assert backlog is not None
    assert audience is not None
    if not wait.has_begun:
        core.alarms.append(
            f"{session.client_id}: the remote broker has no subscriber for {audience.filter} any more: "
            f"the backlog waits for up to {wait.left_ms // 1000} s"
        )
    remove_inflight(core, session, delivery)
    recall(backlog, delivery)
    backlog.inflight.add(delivery)
    delivery.retain = False  # the broker has retained it, and may have a newer value by the time of the repeat
    if not wait.held:
        wait.retry_at = now + RETRY_MS
    wait.hold(delivery)
    # The first round shows whether any topic has a subscriber. After that, one topic that is known to have had some is
    # enough, which keeps the order across topics too. Sparkplug always depends on that order.
    if is_sparkplug(topic) or (not wait.is_first_round and audience.has_heard(topic)):
        wait.held_rules.add(audience.filter)


def note_answer(core: Core, session: Session, progress: Progress, delivery: Delivery) -> None:
    """Learn from a successful PUBACK or PUBREC, and report what the subscribers have missed."""
    topic = delivery.message.topic
    audience = progress.audiences.of(topic)
    if audience is None:
        return
    wait = progress.wait
    if delivery.qos == 2 and wait is not None and wait.left_ms:
        _save_unheard(core)
    if not delivery.is_unheard:
        if audience.is_awaited or audience.first_missed:
            _returned(core, session, progress, audience)
    elif wait is not None and audience.is_awaited:
        if wait.left_ms == 0 and _awaited_audience(progress, topic) is not None:
            audience.note_missed(arrival_of(core, delivery.message, 0))
            _report_missed(core, session, audience, delivery)
        return
    elif audience.is_unconfirmed(topic) and not is_from_host(topic.decode()):
        _report_missed(core, session, audience, delivery)  # another topic's subscriber has ended the wait
        return
    elif audience.first_missed:
        # Reported only if a subscriber returns. A gap that grew for ever could not be acknowledged.
        audience.note_missed(arrival_of(core, delivery.message, 0))
    if audience.learn(topic, not delivery.is_unheard):
        progress.audiences.is_unsaved = True


def _returned(core: Core, session: Session, progress: Progress, audience: Audience) -> None:
    if audience.first_missed:
        _report_gap(core, session, audience, audience.first_missed, audience.last_missed)
    audience.returned()
    release(core, session, progress)
    if not progress.audiences.is_any_awaited():
        progress.wait = None


def _report_missed(core: Core, session: Session, audience: Audience, delivery: Delivery) -> None:
    utc_ms = arrival_of(core, delivery.message, 0)
    is_estimated = delivery.message.clock_state == ROW_TIME  # an old store knows only the time of the commit
    _report_gap(core, session, audience, utc_ms - LATE_MS if is_estimated else utc_ms, utc_ms)


def _report_gap(core: Core, session: Session, audience: Audience, first: i64, last: i64) -> None:
    if core.outcomes.on:
        core.outcomes.add_loss(session.sid, NO_SUBSCRIBER, UNCERTAIN, audience.filter.encode(), first, last, 0)
        core.outcomes.urgent = True


def release(core: Core, session: Session, progress: Progress) -> None:
    """Return the held messages to their places in the queue."""
    wait = progress.wait
    if wait is not None and wait.held:
        held = wait.end_round()
        for backlog in session.backlogs():
            requeue_all(core, backlog, [delivery for delivery in held if delivery.backlog is backlog])


def tick(core: Core, session: Session, remote: Remote, is_queue_at_risk: bool, now: i64) -> None:
    """Count the time of the wait, begin the next round, and end the watch; runs once a second while connected."""
    progress = remote.progress
    if progress.audiences.is_unsaved:
        save(core, now)
    wait = progress.wait
    if wait is None:
        if now - remote.connack_at >= remote.catch_up.subscriber_wait_ms:
            for audience in progress.audiences.by_filter.values():
                audience.unconfirmed.clear()
        return
    may_still_wait = wait.left_ms > 0 and now - remote.connack_at < remote.catch_up.subscriber_wait_ms
    if wait.held or may_still_wait:
        wait.backlog_end = core.log.next_offset
    if wait.held:
        wait.left_ms = 0 if is_queue_at_risk else max(wait.left_ms - (now - wait.ticked_at), 0)
        if wait.left_ms == 0:
            core.alarms.append(f"{session.client_id}: no subscriber has returned: the backlog is sent anyway")
        if wait.left_ms == 0 or (now >= wait.retry_at and not _is_trying(session, progress)):
            release(core, session, progress)
            send_queued(core, session, now)
    elif not may_still_wait and _is_sent(session, wait):
        for audience in progress.audiences.by_filter.values():
            audience.stop_awaiting()
        progress.wait = None
        progress.audiences.is_unsaved = wait.has_begun
    wait.ticked_at = now


def _is_trying(session: Session, progress: Progress) -> bool:
    """Tell whether the present round still awaits an answer."""
    return any(
        delivery.uses_window_slot and _awaited_audience(progress, delivery.message.topic) is not None
        for delivery in session.inflight.by_id.values()
    )


def _is_sent(session: Session, wait: Wait) -> bool:
    """Tell whether all messages of the outage have left the queue."""
    end = wait.backlog_end
    return all(backlog.count == 0 or backlog.first_pending_offset(end) >= end for backlog in session.backlogs())


def seconds_left(progress: Progress) -> int | None:
    """Return for how much longer messages may be held, or None if none is."""
    wait = progress.wait
    return int((wait.left_ms + 999) // 1000) if wait is not None and wait.held else None


def save(core: Core, now: i64) -> None:
    """Store the audiences of all uplinks, since one power cut can restart both the gateway and the remote broker."""
    rows: list[list[object]] = []
    for client_id, progress in uplinks_of(core).progress.items():
        progress.audiences.is_unsaved = False
        session = core.sessions.get(client_id)
        for audience in progress.audiences.by_filter.values():
            if session is not None and audience.heard:
                heard, unheard = sorted(audience.heard), sorted(audience.unheard)
                rows.append([session.sid, audience.filter, heard, unheard, audience.was_last_heard])
    core.open_commit.put_meta(META_KEY, json.dumps(rows, separators=(",", ":")))
    core.commit_lazily(now)


def _save_unheard(core: Core) -> None:
    """Store which open QoS 2 handshakes were unheard, in the commit before their PUBREL. A PUBCOMP does not say it."""
    rows = [
        [sid, int(delivery.packet_id), int(delivery.message.offset)]
        for sid in uplinks_of(core).configured
        for delivery in core.by_sid[sid].inflight.by_id.values()
        if delivery.qos == 2 and delivery.is_unheard
    ]
    core.open_commit.put_meta(UNHEARD_KEY, json.dumps(rows, separators=(",", ":")))


def load(core: Core, meta: dict[str, int | str]) -> None:
    try:
        for sid, packet_id, offset in json.loads(str(meta.get(UNHEARD_KEY, "[]"))):
            owner = core.by_sid.get(int(sid))
            if owner is not None:
                uplinks_of(core).progress_of(owner).unheard_before_start[int(packet_id)] = int(offset)
        for row in json.loads(str(meta.get(META_KEY, "[]"))):
            sid, filter, heard, unheard, was_last_heard = row[:5]
            audience = Audience(str(filter))
            audience.heard = {int(key) for key in heard}
            audience.unheard = {int(key) for key in unheard}
            audience.was_last_heard = bool(was_last_heard)
            session = core.by_sid.get(int(sid))
            if session is not None:
                uplinks_of(core).progress_of(session).audiences.by_filter[audience.filter] = audience
    except (ValueError, TypeError, LookupError):
        core.alarms.append("the stored state of the uplinks' subscribers is damaged: no backlog waits for them now")
