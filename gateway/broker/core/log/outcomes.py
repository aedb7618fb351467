"""Note for the completeness report which messages were delivered and which were lost.

The core calls the function that is named after an event, such as ``acknowledged`` or ``dropped``, and the report's
recorder collects the notes from ``core.outcomes``. The notes do not change any queue. A message counts under its UTC
arrival time, for the session or group (``sid % PRIORITY_SID_STEP``) and not for one of its priority queues.

A crash must not hide a loss. So the loss of a queued message sets ``outcomes.urgent``, which puts the notes into the
same commit as the queue's cursor. Where no commit follows, as at QoS 0, ``note_crash_risk`` makes the next start report
a possible gap.

A note is never removed, only cancelled by another: REQUEUED cancels DEAD (a dead letter), and CONFIRMED cancels
UNCONFIRMED (dropped after it was sent). The time NOW stands for the period since the last collection.
"""

from typing import Final

from mypy_extensions import i64

from gateway.broker.core.model.backlog import PRIORITY_SID_STEP, Delivery
from gateway.broker.core.model.broker_state import Core
from gateway.broker.core.model.message import NO_TIME, SYNCHRONISED, UNDATED, Message, Segment
from gateway.broker.core.model.outcomes import (
    AT_RISK_MAX,
    CLEANED_MAX,
    CONFIRMED,
    DEAD,
    DEAD_LETTERED,
    DELIVERED,
    DROPPED,
    HOUR_MS,
    LATE_MS,
    LOST,
    MINUTE_MS,
    NOW,
    REFUSED_MAX,
    REQUEUED,
    SENT,
    UNCERTAIN,
    ArrivalRange,
    Backdated,
    Ended,
)
from gateway.broker.core.model.session import Route, Session, Target, targets_of
from gateway.common.base.commands import is_command
from gateway.common.base.limits import users_of
from gateway.common.status.drop_reasons import CONGESTED, EVICTED, QOS0_OFFLINE, REFUSED, SESSION_END

RHYTHM_MS_MAX: Final = 900_000  # a device that connects only to publish counts as switched off after this silence


def is_destination(core: Core, sid: int) -> bool:
    session = core.by_sid.get(sid)
    if session is not None:
        return session.backlog is not None
    group = core.group_by_sid.get(sid)
    return group is not None and group.backlog is not None


def is_device(core: Core, session: Session | None) -> bool:
    """Tell whether a session is a device's. A machine that is off misses QoS 0 messages, and that is no gap."""
    return (
        session is not None
        and session.user in users_of(core.limits, session.realm).devices
        and not session.policy.declared
    )


def arrival_of(core: Core, message: Message, sid: int) -> i64:
    """Return the time under which a message is counted: its arrival, or the present if that is unknown."""
    if message.clock_state == SYNCHRONISED:
        return message.arrived_utc
    utc_ms, clock = core.arrivals.time_of(message, sid)
    return core.checked_at + core.arrivals.offset_ms if clock == UNDATED else utc_ms


def arrived(core: Core, route: Route, now: i64, at_qos0: bool = False) -> None:
    """Count a message for its source."""
    tally = route.tally
    if now - tally.last > tally.pause:
        tally = core.outcomes.traffic.after_pause(tally, route.name, now)
        route.tally = tally
    tally.count += 1
    tally.last = now
    tally.at_qos0 = at_qos0


def acknowledged(core: Core, session: Session, delivery: Delivery) -> None:
    """Count an acknowledged delivery. This runs for each one, so the usual case avoids calls."""
    outcomes = core.outcomes
    backlog = delivery.backlog
    if delivery.is_incomplete:
        incomplete(core, session, delivery)
    if not outcomes.on or backlog is None:
        return
    if backlog.sid:
        message = delivery.message
        tally = outcomes.tallies.get(backlog.sid) or outcomes.tally(backlog.sid % PRIORITY_SID_STEP)
        utc_ms = message.arrived_utc if message.clock_state == SYNCHRONISED else arrival_of(core, message, 0)
        if tally.start <= utc_ms < tally.start + HOUR_MS:
            tally.acknowledged += 1
        else:
            tally.acknowledge(utc_ms)
    elif session.backlog is not None:  # evicted while inflight
        utc_ms = arrival_of(core, delivery.message, 0)
        outcomes.tally(session.sid).add(utc_ms, DROPPED, -1)
        outcomes.tally(session.sid).acknowledge(utc_ms)
        outcomes.add_loss(session.sid, EVICTED, CONFIRMED, delivery.message.topic, utc_ms, utc_ms, 1)
        outcomes.urgent = True


def is_heartbeat(session: Session, topic: bytes) -> bool:
    """Tell whether a delivery only returns a line gateway's heartbeat, which it takes at QoS 0 by its exact topic."""
    connection = session.connection
    if connection is None or connection.client_record is None or not connection.client_record.is_gateway:
        return False
    subscription = session.subscriptions.get(topic.decode())
    return subscription is not None and subscription.qos == 0 and topic in connection.routes


def sent(core: Core, session: Session, delivery: Delivery) -> None:
    """Note a delivery at QoS 0."""
    owner = delivery.group or session
    topic = delivery.message.topic
    if core.outcomes.on and owner.backlog is not None and not is_command(topic) and not is_heartbeat(session, topic):
        sent_at(core, owner.sid, arrival_of(core, delivery.message, 0))


def incomplete(core: Core, session: Session, delivery: Delivery) -> None:
    """Note a gap for a message that is delivered, but without some of its values.

    At QoS 1 and 2 this waits for the acknowledgement, since a message that is in flight at a crash is sent again.
    """
    owner = delivery.group or session
    if core.outcomes.on and owner.backlog is not None:
        utc_ms = arrival_of(core, delivery.message, 0)
        core.outcomes.add_loss(owner.sid, REFUSED, LOST, delivery.message.topic, utc_ms, utc_ms, 1)
        note_crash_risk(core, owner.sid)
        core.outcomes.urgent = True  # the gap of a crash does not reach back to the arrival of a backlog


def forwarded(core: Core, session: Session, topic: bytes, now: i64) -> None:
    """Note that a QoS 0 frame was passed on as it arrived."""
    if core.outcomes.on and not is_heartbeat(session, topic):
        sent_at(core, session.sid, now + core.arrivals.offset_ms)


def sent_at(core: Core, sid: int, utc_ms: i64) -> None:
    core.outcomes.tally(sid).add(utc_ms, SENT, 1)
    if sid not in core.outcomes.at_risk and not is_device(core, core.by_sid.get(sid)):
        note_crash_risk(core, sid)


def note_crash_risk(core: Core, sid: int) -> None:
    """Store that a crash can lose messages of this destination without a trace; with 0, of any."""
    outcomes = core.outcomes
    if sid not in outcomes.at_risk and len(outcomes.at_risk) <= AT_RISK_MAX:
        outcomes.at_risk[sid] = True
        outcomes.at_risk_commit = core.open_commit.number
        outcomes.urgent = True
        core.open_commit.schedule(core.started)  # a time in the past: commit at once


def note_targets_at_risk(core: Core, targets: list[Target]) -> None:
    """Note that a QoS 0 message, which no publisher repeats, waits for its commit."""
    if core.outcomes.on and targets is not core.outcomes.at_risk_targets:
        core.outcomes.at_risk_targets = targets
        for target in targets:
            if target.backlog is not None:
                note_crash_risk(core, target.backlog.sid % PRIORITY_SID_STEP)


def dropped(core: Core, owner: int, reason: str, message: Message, kind: int, queued: bool) -> None:
    """Note the drop of one message. ``queued``: it was in a durable queue. For a stream, ``judge`` decides the kind."""
    outcomes = core.outcomes
    if reason != SESSION_END and not is_destination(core, owner):
        return
    if reason in (QOS0_OFFLINE, CONGESTED) and is_device(core, core.by_sid.get(owner)):
        return
    utc_ms = arrival_of(core, message, 0)
    judge = outcomes.judge
    if message.abandoned:
        kind = UNCERTAIN  # its publisher was refused, and may repeat it
    elif judge is not None and queued and owner in outcomes.read_to:
        kind = judge(owner, message.topic, message.offset, utc_ms, reason)
        _forget_backdated(core, owner, message, utc_ms)
    if queued:
        outcomes.urgent = True
    else:
        note_crash_risk(core, owner)
    if kind == DELIVERED:
        return
    if kind != UNCERTAIN:
        outcomes.tally(owner).add(utc_ms, DEAD_LETTERED if kind == DEAD else DROPPED, 1)
    if message.clock_state == NO_TIME or message.clock_state == UNDATED:
        outcomes.add_loss(owner, reason, kind, message.topic, 0 if queued else NOW, NOW, 1)
    else:
        outcomes.add_loss(owner, reason, kind, message.topic, utc_ms, utc_ms, 1)


def dropped_unread(core: Core, sid: int, reason: str, segments: list[Segment], count: int) -> None:
    """Note the drop of ``count`` messages, dated by the commits of their segments if all of those are known."""
    outcomes = core.outcomes
    ranges = [core.arrivals.range_of(segment) for segment in segments if segment.last_commit_at]
    first: i64 = 0
    last: i64 = NOW
    if ranges and len(ranges) == len(segments):
        first = min([start for start, _ in ranges]) - LATE_MS
        last = max([end for _, end in ranges])
    outcomes.tally(sid).add(core.checked_at + core.arrivals.offset_ms if last == NOW else last, DROPPED, count)
    outcomes.add_loss(sid, reason, LOST, b"", first, last, count)
    outcomes.urgent = True


def drop_taken(
    core: Core, session: Session, reason: str, topic: bytes, utc_ms: int, is_dead_letter: bool, total: int
) -> None:
    """Count and note a message that a service could not forward, although it counts in the given ``total``."""
    core.counters.drop(session.sid, reason, 1)
    outcomes = core.outcomes
    if outcomes.on and not is_command(topic):
        at: i64 = utc_ms or core.checked_at + core.arrivals.offset_ms
        outcomes.tally(session.sid).add(at, total, -1)
        outcomes.tally(session.sid).add(at, DEAD_LETTERED if is_dead_letter else DROPPED, 1)
        outcomes.add_loss(session.sid, reason, DEAD if is_dead_letter else LOST, topic, utc_ms or NOW, utc_ms or NOW, 1)
        outcomes.urgent = True


def released(core: Core, session: Session, segment: Segment, messages: int, total: int) -> None:
    """Note that a service is done with its messages in a segment."""
    if core.outcomes.on:
        for _, last, count in by_arrival(core, session.sid, segment, messages):
            core.outcomes.tally(session.sid).add(last, total, count)


def by_arrival(core: Core, sid: int, segment: Segment, remaining: int) -> list[ArrivalRange]:
    """Divide a queue's ``remaining`` messages in a segment into ranges of arrival times."""
    first, last = core.arrivals.range_of(segment)
    found: list[ArrivalRange] = []
    known = None if segment.backdated is None else segment.backdated.get(sid)
    if known is not None:
        for minute, count in known.minutes.items():
            start: int = minute * MINUTE_MS + int(first) - known.committed
            own = min(count, remaining)
            if own > 0:
                found.append((start, start + MINUTE_MS - 1, own))
                remaining -= own
    if remaining > 0:
        found.append((int(first) - LATE_MS, int(last), remaining))
    return found


def note_read(core: Core, sid: int, segment: Segment, messages: list[Message]) -> None:
    """Note the arrival times that are far from their segment's commit. A service may read the same messages again."""
    if not core.outcomes.on:
        return
    first, last = core.arrivals.range_of(segment)
    known = None if segment.backdated is None else segment.backdated.get(sid)
    first_noted = 0 if known is None else known.first  # the offsets that an earlier read has counted
    last_noted = 0 if known is None else known.last
    for message in messages:
        utc_ms = arrival_of(core, message, 0)
        if (
            first - LATE_MS <= utc_ms <= last + LATE_MS
            or message.clock_state == NO_TIME
            or message.clock_state == UNDATED
        ):
            continue
        offset: int = message.offset
        if first_noted <= offset <= last_noted:
            continue
        if known is None:
            known = Backdated(int(first), offset)
            segment.backdated = {**(segment.backdated or {}), sid: known}
        known.first = min(known.first, offset)
        known.last = max(known.last, offset)
        minute = _minute_of(known, first, utc_ms)
        known.minutes[minute] = known.minutes.get(minute, 0) + 1


def _forget_backdated(core: Core, sid: int, message: Message, utc_ms: i64) -> None:
    segment = message.segment
    if segment is None or segment.backdated is None:
        return
    known = segment.backdated.get(sid)
    if known is not None and known.first <= int(message.offset) <= known.last:
        minute = _minute_of(known, core.arrivals.range_of(segment)[0], utc_ms)
        if minute in known.minutes:
            known.minutes[minute] -= 1


def _minute_of(known: Backdated, committed: i64, utc_ms: i64) -> int:
    return (int(utc_ms - committed) + known.committed) // MINUTE_MS


def requeued(core: Core, session: Session, message: Message) -> None:
    """Note that a dead letter is in its queue again."""
    outcomes = core.outcomes
    if outcomes.on and message.clock_state != UNDATED:
        utc_ms = arrival_of(core, message, 0)
        outcomes.tally(session.sid).add(utc_ms, DEAD_LETTERED, -1)
        outcomes.add_loss(session.sid, "", REQUEUED, message.topic, utc_ms, utc_ms, 1)
        outcomes.urgent = True


def note_backdated(core: Core, message: Message) -> None:
    """Note that the time of its segment does not tell when a queued message has arrived."""
    outcomes = core.outcomes
    start: int = message.arrived_utc - message.arrived_utc % HOUR_MS
    for target in targets_of(message):
        if target.backlog is not None:
            sid = target.backlog.sid % PRIORITY_SID_STEP
            known_start, known_end = outcomes.backdated.get(sid, (start + HOUR_MS, start))
            if start < known_start or start >= known_end:
                outcomes.backdated[sid] = (min(start, known_start), max(start + HOUR_MS, known_end))
                outcomes.urgent = True


def subscribed(core: Core, sid: int) -> None:
    """Note a change of subscriptions."""
    if core.outcomes.on:
        core.outcomes.changed[sid] = True
        core.outcomes.urgent = True


def withdrawn(core: Core, sid: int, filter: str) -> None:
    """Note that a change of the ACL has ended a subscription."""
    if core.outcomes.on:
        core.outcomes.withdrawn.append((sid, filter))
        core.outcomes.urgent = True


def refused(core: Core, sid: int, filter: str) -> None:
    """Note that the ACL has refused a subscription."""
    if core.outcomes.on and len(core.outcomes.refused) < REFUSED_MAX:
        core.outcomes.refused.append((sid, filter))
        subscribed(core, sid)


def ended(core: Core, sid: int, name: str, filters: list[str], now: i64) -> None:
    if core.outcomes.on:
        core.outcomes.ended.append(Ended(sid, name, filters, now + core.arrivals.offset_ms))
        core.outcomes.urgent = True


def cleaned(core: Core, session: Session) -> None:
    """Note that a clean start discards the backlog of a session that has asked for reliable delivery."""
    known = core.outcomes.cleaned
    if len(known) < CLEANED_MAX and any(subscription.qos > 0 for subscription in session.subscriptions.values()):
        known[session.client_id] = known.get(session.client_id, 0) + int(session.backlog_length())


def note_stop(core: Core, now: i64) -> None:
    """Note the sources that are sending at QoS 0: they are connected, or their usual pause has not passed."""
    traffic = core.outcomes.traffic
    sending = [route.tally for connection in core.connections for route in connection.routes.values()]
    sending += [
        tally for tally in traffic.tallies.values() if now - tally.last < min(2 * tally.longest_pause, RHYTHM_MS_MAX)
    ]
    traffic.cut_off += [source.name for source in sending if source.at_qos0 and source.name]
