"""Count a dropped message, for status and the metrics, and tell the completeness report.

Sparkplug commands are not data, so their drops are no gaps in the report.

These functions only count: the caller removes the message from its queue, and calls one of them once for each drop. The
counters take the id (``sid``) of the queue, or 0 for a message that reached none. The report takes the id of the
queue's session, which is ``sid % PRIORITY_SID_STEP``. A LOST message is a certain gap, and an UNCERTAIN one a possible
gap. The time NOW stands for the period since the report last collected its notes.
"""

from mypy_extensions import i64

from gateway.broker.core.log import hearing, outcomes
from gateway.broker.core.log.outcomes import arrival_of, note_crash_risk
from gateway.broker.core.model.backlog import PRIORITY_SID_STEP, Backlog
from gateway.broker.core.model.broker_state import Core
from gateway.broker.core.model.message import NO_TIME, UNDATED, Message, Segment
from gateway.broker.core.model.outcomes import LOST, NOW, REJECTIONS_MAX, UNCERTAIN, Absence, Rejected
from gateway.broker.core.model.session import Connection, Session
from gateway.broker.core.model.traffic import unknown_topic_of
from gateway.common.base.commands import is_command
from gateway.common.status.drop_reasons import QOS0_OFFLINE
from gateway.common.status.report import REJECTED


def drop_message(core: Core, sid: int, reason: str, message: Message, kind: int = LOST, queued: bool = True) -> None:
    """Count the drop of one message by the queue, session or group ``sid``. ``queued``: it was in a durable queue."""
    core.counters.drop(sid, reason, 1)
    if core.outcomes.on and not is_command(message.topic):
        outcomes.dropped(core, sid % PRIORITY_SID_STEP, reason, message, kind, queued)


def misses_qos0(core: Core, session: Session) -> bool:
    """Tell whether ``drop_for_offline`` applies to a session. Any other session is offered the message."""
    return (
        session.connection is None
        and not session.policy.stores_qos0
        and session.priority_queues is None
        and not core.limits.mqueue_store_qos0_persistent
        and not core.limits.upgrade_qos
    )


def drop_for_offline(core: Core, sids: list[int], message: Message) -> None:
    """Count a QoS 0 message that these offline sessions miss. The caller raises their ``routed_count``.

    Forgotten sessions can be many, and each may match every message. So the report's notes are kept once for the whole
    set of sessions, and given to each session when the report collects them.
    """
    absence = _absence_of(core, sids)
    core.counters.drop_each(absence.counts, QOS0_OFFLINE)
    if not absence.destinations or is_command(message.topic):
        return
    if not absence.topics:
        for sid in absence.destinations:
            note_crash_risk(core, sid)
    utc_ms = arrival_of(core, message, 0)
    is_dated = message.clock_state != NO_TIME and message.clock_state != UNDATED
    noted_at: i64 = utc_ms if is_dated else NOW
    core.outcomes.add_missed(absence, message.topic, utc_ms, noted_at)


def _absence_of(core: Core, sids: list[int]) -> Absence:
    key = tuple(sids)
    absence = core.outcomes.absences.get(key)
    if absence is None:
        counts = [core.counters.drop_count(sid, QOS0_OFFLINE) for sid in sids]
        absence = Absence(counts, [sid for sid in sids if _has_gaps(core, sid)])
        core.outcomes.add_absence(key, absence)
    return absence


def _has_gaps(core: Core, sid: int) -> bool:
    is_destination = core.outcomes.on and outcomes.is_destination(core, sid)
    return is_destination and not outcomes.is_device(core, core.by_sid.get(sid))


def drop_unread(core: Core, backlog: Backlog, reason: str, segments: list[Segment], count: int) -> None:
    """Count the drop of messages of which only the segments are known, or not even those."""
    core.counters.drop(backlog.sid, reason, count)
    if core.outcomes.on and count:
        outcomes.dropped_unread(core, backlog.sid % PRIORITY_SID_STEP, reason, segments, count)


def drop_incoming(core: Core, reason: str, topic: bytes, repeatable: bool = False) -> None:
    """Count and note the drop of a message before any queue. ``repeatable``: its publisher may send it again."""
    core.counters.drop(0, reason, 1)
    if core.outcomes.on and not is_command(topic):
        core.outcomes.add_loss(0, reason, UNCERTAIN if repeatable else LOST, topic, NOW, NOW, 1)
        note_crash_risk(core, 0)


def reject_incoming(core: Core, connection: Connection, client_id: str, topic: str, why: str) -> None:
    """Note a gap for a PUBLISH that was refused for its topic or size. Its publisher may repeat it.

    If its ``topic`` is not known, the gap is that of the publisher's other topics, or else that of its client id.
    """
    notes = core.outcomes
    if not notes.on:
        return
    topics = [topic] if topic else hearing.sources_of(core, connection) or [unknown_topic_of(client_id)]
    for name in topics:
        notes.add_loss(0, REJECTED, UNCERTAIN, name.encode(), NOW, NOW, 1)
    if len(notes.rejected) < REJECTIONS_MAX:
        notes.rejected.append(Rejected(client_id, why, topics))
    note_crash_risk(core, 0)


def drop_delayed(core: Core, reason: str, message: Message) -> None:
    """Count and note the drop of a stored message that was not yet published."""
    core.counters.drop(0, reason, 1)
    if core.outcomes.on and not is_command(message.topic):
        utc_ms = arrival_of(core, message, 0)
        core.outcomes.add_loss(0, reason, LOST, message.topic, utc_ms, utc_ms, 1)
        core.outcomes.urgent = True


def is_unrecorded(core: Core) -> bool:
    """Tell whether a crash now could hide a drop, so that an acknowledgement for it must wait for the commit."""
    return core.log.durable_commit < core.outcomes.at_risk_commit and not core.health.error_since
