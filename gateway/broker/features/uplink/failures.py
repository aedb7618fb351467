"""Handle an uplink's failures: error codes and lost connections.

The uplink's policy calls ``refused`` and ``connection_ended``. A failure is charged to a message only if it can be no
other's: the acknowledgement names it, it was sent alone, or a later one was accepted. Otherwise repeated failures set
``progress.isolating``, which sends one message at a time. Only ``isolation`` decides on dead letters.

A failure is PERMANENT, TEMPORARY or THROTTLED by its reason code, CLOSED if the connection ended, or SILENT if no
acknowledgement came; 0 means that the gateway closed for its own reasons. The uplink service chooses its next attempt
by ``remote.blamed`` and ``remote.unprovoked``.
"""

from mypy_extensions import i64

from gateway.broker.core.log.write_stall import disk_behind
from gateway.broker.core.model.backlog import SENT, Delivery
from gateway.broker.core.model.broker_state import Core
from gateway.broker.core.model.session import Connection, Session
from gateway.broker.core.outbound.rejection import remove_inflight
from gateway.broker.core.outbound.scheduler import send_queued
from gateway.broker.features.uplink import adaptive_rate, isolation
from gateway.broker.features.uplink.isolation import PAUSE_MS
from gateway.broker.features.uplink.peer import Remote
from gateway.broker.features.uplink.progress import CLOSED, PERMANENT, SILENT, THROTTLED, UplinkProgress
from gateway.broker.features.uplink.state import uplinks_of
from gateway.broker.features.uplink.verdict import WHY_CLOSED, WHY_SILENT, kind_of_ack, why_of


def refused(
    core: Core, session: Session, connection: Connection, remote: Remote, delivery: Delivery, reason: int, now: i64
) -> None:
    """Handle a failing PUBACK or PUBREC."""
    progress = remote.progress
    backlog = delivery.backlog
    assert backlog is not None  # an uplink has no queue in memory
    remove_inflight(core, session, delivery)
    kind = kind_of_ack(reason)
    count_refusal(core, session, progress, delivery, kind, reason)
    if delivery.is_inflight:
        suspect = isolation.add_suspect(progress, delivery)
        suspect.was_refused_by_ack = True
        isolation.failed(core, session, remote, suspect, kind, why_of(reason), now)
    elif backlog.sid == 0:  # evicted while inflight
        session.routed_count -= 1
    if core.dead_letters.new and disk_behind(core):  # dead letters wait in RAM for the disk
        progress.isolating = True
        progress.paused_until = max(progress.paused_until, now + PAUSE_MS)
    if isolation.is_full(progress):
        progress.isolating = True
    if progress.isolating:
        isolation.advance(core, session, connection, remote, now)
    else:
        send_queued(core, session, now)


def count_refusal(
    core: Core, session: Session, progress: UplinkProgress, delivery: Delivery, kind: int, code: int
) -> None:
    """Count a refusal. A permanent one counts once per message, however often the isolation retries that message."""
    offset: int = delivery.message.offset
    if kind != PERMANENT or (offset not in progress.suspects and offset not in progress.rejoined):
        uplinks_of(core).count(session, code)


def connection_ended(core: Core, session: Session, connection: Connection, remote: Remote, now: i64) -> None:
    """Check whether the inflight messages could have caused the disconnect; call before the inflight
    window is cleared.
    """
    progress = remote.progress
    kind = remote.failure or (CLOSED if connection.closed else 0)
    if remote.login.uplink in uplinks_of(core).standby:  # the broker ends it for its replacement
        kind = 0
    closed_by_remote = kind == CLOSED and connection.closed and not remote.on_trial
    remote.failure = kind
    if progress.suspects and progress.stuck_since:
        progress.isolating = True  # the next connection begins with the oldest suspect
    was_sent_alone = progress.was_sent_alone
    progress.was_sent_alone = False
    sent = [
        delivery
        for delivery in session.inflight.by_id.values()
        if delivery.uses_window_slot and delivery.state == SENT and delivery.is_inflight
    ]
    if closed_by_remote:
        includes_suspect = any(int(delivery.message.offset) in progress.suspects for delivery in sent)
        remote.unprovoked = not sent or (progress.accepted > remote.accepted_before and not includes_suspect)
    if not kind or not sent or remote.on_trial:  # a status message or heartbeat on trial takes the blame
        progress.paused_until = 0
        return
    why = why_of(remote.disconnect_code) if remote.disconnect_code else (WHY_SILENT if kind == SILENT else WHY_CLOSED)
    if kind == THROTTLED or (kind == SILENT and len(sent) > 1):
        adaptive_rate.lower(session, progress.rate, now)
    overtaken = [delivery for delivery in sent if kind == SILENT and isolation.is_overtaken(session, remote, delivery)]
    if overtaken or (was_sent_alone and len(sent) == 1):
        if remote.disconnect_code:
            count_refusal(core, session, progress, sent[0], kind, remote.disconnect_code)
        session.inflight.disconnected()
        for delivery in overtaken or sent:
            suspect = isolation.add_suspect(progress, delivery)
            suspect.was_refused_by_ack = False
            suspect.proofs += 1 if overtaken else 0
            isolation.failed(core, session, remote, suspect, kind, why, now)
        remote.blamed = not (progress.paused_until and progress.rejecting)
        return
    oldest_offset = sent[0].message.offset
    # one lost connection proves nothing
    if (
        kind != CLOSED
        or progress.isolating
        or (progress.oldest_at_disconnect and oldest_offset <= progress.oldest_at_disconnect)
    ):
        progress.isolating = True
        progress.left_to_send_alone = max(progress.left_to_send_alone, 1 if kind in (THROTTLED, SILENT) else len(sent))
        isolation.note_failure(progress, why, now)
        remote.blamed = kind != THROTTLED
    progress.oldest_at_disconnect = oldest_offset
