"""Isolate poison messages on an uplink.

A message that fails becomes a suspect and is set aside, while the others are sent. Once another message is accepted,
the suspect is retried and classified (verdict.py). Messages are sent one at a time only while a failure cannot
be attributed to a message, or no message is accepted. The uplink then pauses and drops nothing, and the oldest suspect
is sent first to keep the order.

A suspect gains a proof each time that another message is accepted after it has failed; untried messages are sent as
probes for that. ``failures`` calls ``failed``, the uplink's policy calls ``accepted``, and ``tick`` runs once a second.
While ``progress.isolating``, ``connection.window`` is 0 or 1, so only ``advance`` keeps the queue moving: it must
follow every event that frees the window. A suspect stays inflight in its backlog, which keeps it on disk.
"""

from typing import Final

from mypy_extensions import i64

from gateway.broker.core.log.durable_queue import forget_inflight, recall, requeue
from gateway.broker.core.model.backlog import SENT, Delivery
from gateway.broker.core.model.broker_state import Core
from gateway.broker.core.model.session import Connection, Session
from gateway.broker.core.outbound.rejection import dead_letter
from gateway.broker.core.outbound.scheduler import send_queued
from gateway.broker.core.outbound.send import drop, expire_inflight, has_expired, is_late_command, start_inflight, write
from gateway.broker.features.uplink import adaptive_rate
from gateway.broker.features.uplink.peer import Remote
from gateway.broker.features.uplink.progress import (
    CLOSED,
    PERMANENT,
    SILENT,
    TEMPORARY,
    THROTTLED,
    Suspect,
    UplinkProgress,
)
from gateway.broker.features.uplink.verdict import (
    CHEAP_PROBES,
    EXTRA_PROOFS_MAX,
    PROBES,
    TOPICS_MAX,
    TRIES,
    describe,
    is_backpressure,
    is_poison,
    is_poison_tail,
)
from gateway.common.base.backoff import backoff
from gateway.common.base.identity import quoted
from gateway.common.status.drop_reasons import EXPIRED, REFUSED, TOO_LARGE

PAUSE_MS: Final = 1000  # initial backoff; doubles until a message is accepted
PAUSE_MS_MAX: Final = 30_000
SUSPECTS_MAX: Final = 1000  # suspects are held in RAM
SUSPECT_BYTES_MAX: Final = 4_194_304
SUSPECTS_MIN: Final = 16  # this many suspects are allowed whatever their size
SUBACK_MS: Final = 5000  # within this time, an unanswered SUBSCRIBE could be what ends the connection
RETRY_AFTER: Final = 32  # accepted messages between two retries of a temporary refusal, or the next tick
ACCEPTS_PER_EXTRA_PROOF: Final = 200  # ``extra_proofs`` falls by one after this many accepted messages


def add_suspect(progress: UplinkProgress, delivery: Delivery) -> Suspect:
    """Return the suspect for a failed delivery, with its earlier failures if it has any."""
    offset: int = delivery.message.offset
    suspect = progress.suspects.get(offset)
    if suspect is None:
        suspect = progress.rejoined.pop(offset, None) or Suspect(delivery)
        progress.suspects[offset] = suspect
        progress.suspect_bytes += delivery.message.size
    suspect.delivery = delivery
    return suspect


def failed(core: Core, session: Session, remote: Remote, suspect: Suspect, kind: int, why: str, now: i64) -> None:
    """Handle a failure that is known to concern this message, which no longer occupies the window."""
    progress = remote.progress
    progress.was_sent_alone = False
    note_failure(progress, why, now)
    suspect.kind = kind
    suspect.why = why
    suspect.failures += 1
    suspect.awaits_proof = True
    suspect.is_retry_due = False
    to_topic = session.policy.dead_topic != ""
    if not is_backpressure(remote, suspect) and is_poison(progress, suspect, has_probe(session, progress), to_topic):
        dead_letter_suspect(core, session, progress, suspect)
    elif suspect is oldest_suspect(progress):
        suspect.is_retry_due = suspect.failures < TRIES[kind]
        if suspect.is_retry_due and progress.isolating and kind in (TEMPORARY, THROTTLED):
            progress.paused_until = now + PAUSE_MS
    elif progress.isolating or suspect.failures == 1:
        # the link may be at fault, so nothing passes it yet
        suspect.is_retry_due = kind == CLOSED and suspect.failures < TRIES[kind]
        count_failed_probe(core, session, progress, suspect, now)


def count_failed_probe(core: Core, session: Session, progress: UplinkProgress, suspect: Suspect, now: i64) -> None:
    """Pause once too many probes have failed. Each of the first pauses doubles how many that takes."""
    kind = suspect.kind
    progress.failed_probes += 1
    probes = CHEAP_PROBES if suspect.was_refused_by_ack else PROBES[kind]
    doublings = min(progress.pause_count, 5 if kind == PERMANENT else 1)
    if progress.failed_probes < probes << doublings:
        return
    if kind == THROTTLED and suspect.was_refused_by_ack and not progress.isolating:
        adaptive_rate.lower(session, progress.rate, now)
    for other in progress.suspects.values():
        if other.kind == THROTTLED:  # the quota is not theirs alone
            other.proofs = 0
    pause(core, session, progress, lacks_probe=False, now=now)


def note_failure(progress: UplinkProgress, why: str, now: i64) -> None:
    progress.failure_reason = why
    if not progress.stuck_since:
        progress.stuck_since = now


def oldest_suspect(progress: UplinkProgress) -> Suspect:
    return next(iter(progress.suspects.values()))


def is_full(progress: UplinkProgress) -> bool:
    count = len(progress.suspects)
    return count >= SUSPECTS_MAX or (count >= SUSPECTS_MIN and progress.suspect_bytes >= SUSPECT_BYTES_MAX)


def has_probe(session: Session, progress: UplinkProgress) -> bool:
    """Tell whether the queue has an untried message, and there is room for another suspect."""
    if is_full(progress):
        return False
    if any(backlog.count > len(backlog.inflight) for backlog in session.backlogs()):
        return True
    return any(
        delivery.state <= SENT and int(delivery.message.offset) not in progress.suspects
        for delivery in session.inflight.by_id.values()
    )


def release(progress: UplinkProgress, suspect: Suspect) -> None:
    del progress.suspects[suspect.delivery.message.offset]
    progress.suspect_bytes -= suspect.delivery.message.size


def prune(progress: UplinkProgress) -> None:
    """Forget the suspects that were evicted, purged or dropped."""
    for suspect in [suspect for suspect in progress.suspects.values() if not suspect.delivery.is_inflight]:
        release(progress, suspect)


def has_packet_id(session: Session, delivery: Delivery) -> bool:
    return session.inflight.by_id.get(delivery.packet_id) is delivery


def dead_letter_suspect(core: Core, session: Session, progress: UplinkProgress, suspect: Suspect) -> None:
    """Move a poison message to the dead letters."""
    delivery = suspect.delivery
    release(progress, suspect)
    if has_packet_id(session, delivery) and suspect.kind == SILENT:
        forget_inflight(core, session, delivery)  # the remote may have stored a QoS 2 packet id
    elif has_packet_id(session, delivery):
        session.inflight.remove(delivery)
        core.dirty_session(session)
    if delivery.retain and len(progress.rejected_retained) < SUSPECTS_MAX:
        progress.rejected_retained.add(delivery.message.topic)
    progress.dead_lettered_in_a_row += 1
    progress.dead_lettered += 1
    progress.early_disconnects = 0
    progress.stuck_since = 0
    progress.rejecting = False
    progress.pause_count = 0
    progress.left_to_send_alone = max(progress.left_to_send_alone - 1, 0)
    if suspect.kind == THROTTLED:
        adaptive_rate.lift(session, progress.rate)
    if progress.suspects and oldest_suspect(progress).proofs:
        oldest_suspect(progress).is_retry_due = True
    dead_letter(core, session, delivery, REFUSED, suspect.why)


def pause(core: Core, session: Session, progress: UplinkProgress, lacks_probe: bool, now: i64) -> None:
    """Stop sending, with exponential backoff; raise the alarm if several messages fail and none is accepted."""
    progress.isolating = True
    if progress.paused_until:
        return
    pause_ms: i64 = int(backoff(PAUSE_MS, PAUSE_MS_MAX, progress.pause_count))
    progress.paused_until = now + pause_ms
    progress.paused_for_probe = lacks_probe
    progress.pause_count += 1
    progress.failed_probes = 0
    head = oldest_suspect(progress)
    head.is_retry_due = True
    lasting = progress.pause_count > 1 or head.kind == SILENT
    judged_soon = lacks_probe and (head.proofs > 0 or is_poison_tail(progress, head))
    if len(progress.suspects) > 1 and lasting and not judged_soon and not progress.rejecting:
        progress.rejecting = True
        core.alarms.append(f"{session.client_id}: {blocked_text(session, progress)}")
    core.log_lines.append(
        f"{session.client_id}: a message was not accepted ({describe(progress.failure_reason)}): retry in {pause_ms} ms"
    )


def blocked_text(session: Session, progress: UplinkProgress) -> str:
    why = describe(progress.failure_reason)
    if progress.rejecting:
        return (
            f"the remote broker rejects every message ({why}): paused, {session.backlog_length()} messages stay queued"
        )
    if not progress.suspects:
        return f"the remote broker is not accepting messages ({why})"
    suspect = oldest_suspect(progress)
    message = suspect.delivery.message
    topic = quoted(message.topic.decode())
    return f"the message at position {message.offset} on {topic} is not accepted ({describe(suspect.why)})"


def send_number(session: Session, delivery: Delivery) -> i64:
    """Return an inflight message's position in the send order, derived from its packet id."""
    return session.packet_ids.counter - (session.packet_ids.counter - delivery.packet_id) % 65_535


def is_overtaken(session: Session, remote: Remote, delivery: Delivery) -> bool:
    """Tell whether the remote broker accepted a message that was sent after this one on this connection."""
    offset: int = delivery.message.offset
    suspect = remote.progress.rejoined.get(offset) or remote.progress.suspects.get(offset)
    if suspect is not None and remote.last_accepted_number <= suspect.resent_after:
        return False
    return remote.last_accepted_number > max(send_number(session, delivery), 0)


def accepted(core: Core, session: Session, connection: Connection, remote: Remote, delivery: Delivery) -> None:
    """Record a successful PUBACK or PUBREC. Call advance() once the delivery has left the window."""
    progress = remote.progress
    progress.accepted += 1
    remote.last_accepted_number = send_number(session, delivery)
    if delivery.message.size > progress.largest_accepted:
        progress.largest_accepted = delivery.message.size
    if len(progress.accepted_topics) < TOPICS_MAX:
        progress.accepted_topics.add(hash(delivery.message.topic))
    progress.rate.count += 1
    progress.dead_lettered_in_a_row = 0
    if progress.extra_proofs and progress.accepted % ACCEPTS_PER_EXTRA_PROOF == 0:
        progress.extra_proofs -= 1
    if progress.rejoin_at_accepted and progress.accepted >= progress.rejoin_at_accepted:
        rejoin(core, session, progress, include_temporary=True)
    offset: int = delivery.message.offset
    accepted_suspect = progress.rejoined.pop(offset, None) if progress.rejoined else None
    if progress.suspects and offset in progress.suspects:
        accepted_suspect = progress.suspects[offset]
        release(progress, accepted_suspect)
    if accepted_suspect is not None and accepted_suspect.kind != PERMANENT and not progress.rejecting:
        progress.extra_proofs = min(progress.extra_proofs + 2 * accepted_suspect.failures, EXTRA_PROOFS_MAX)
    if progress.isolating or progress.stuck_since:
        resume_after_failure(core, session, connection, progress)


def resume_after_failure(core: Core, session: Session, connection: Connection, progress: UplinkProgress) -> None:
    """An accepted message shows that the link works, which counts against the suspects. Retry them."""
    if progress.rejecting:
        core.alarms.append(f"{session.client_id}: the remote broker accepts messages again")
    if progress.was_sent_alone:
        progress.left_to_send_alone = max(progress.left_to_send_alone - 1, 0)
    progress.was_sent_alone = False
    progress.rejecting = False
    progress.stuck_since = 0
    progress.failed_probes = 0
    progress.pause_count = 0
    for suspect in progress.suspects.values():
        # Silence may be backpressure, unless the message is overtaken.
        if suspect.awaits_proof and suspect.kind != SILENT:
            suspect.proofs += 1
        suspect.awaits_proof = False
        suspect.is_retry_due = True
    rejoin(core, session, progress, progress.isolating)
    if progress.isolating:
        connection.window = 0


def rejoin(core: Core, session: Session, progress: UplinkProgress, include_temporary: bool) -> None:
    """Return suspects to the normal queue if they cannot cause a disconnect and another message was accepted after they
    failed.
    """
    prune(progress)
    if include_temporary:
        progress.rejoin_at_accepted = 0
    for suspect in list(progress.suspects.values()):
        delivery = suspect.delivery
        backlog = delivery.backlog
        may_disconnect = not suspect.was_refused_by_ack and suspect.kind != SILENT
        if backlog is None or may_disconnect or suspect.awaits_proof or delivery.uses_window_slot:
            continue
        if suspect.kind in (TEMPORARY, THROTTLED) and not include_temporary:
            progress.rejoin_at_accepted = progress.rejoin_at_accepted or progress.accepted + RETRY_AFTER
            continue
        release(progress, suspect)
        if len(progress.rejoined) >= 2 * SUSPECTS_MAX:  # left by messages that were dropped
            del progress.rejoined[next(iter(progress.rejoined))]
        progress.rejoined[delivery.message.offset] = suspect
        if has_packet_id(session, delivery):
            suspect.resent_after = session.packet_ids.counter
            session.inflight.schedule_resend(delivery.packet_id)
        else:
            requeue(core, backlog, delivery)


def attached(session: Session, progress: UplinkProgress) -> None:
    """Keep the suspects out of the retransmission that follows a CONNACK."""
    prune(progress)
    withheld = {
        int(suspect.delivery.packet_id)
        for suspect in progress.suspects.values()
        if has_packet_id(session, suspect.delivery)
    }
    if withheld:
        session.inflight.cancel_resend(withheld)


def tick(core: Core, session: Session, connection: Connection, remote: Remote, now: i64) -> None:
    """End an expired pause, and retry the suspects after which no other message was sent."""
    progress = remote.progress
    prune(progress)
    if progress.paused_until and (
        now >= progress.paused_until or (progress.paused_for_probe and has_probe(session, progress))
    ):
        progress.paused_until = 0
    if not progress.suspects and session.backlog_length() == 0:
        progress.left_to_send_alone = 0
        progress.stuck_since = 0
        progress.rejecting = False
    if progress.rejoin_at_accepted:
        rejoin(core, session, progress, include_temporary=True)
        send_queued(core, session, now)
    if progress.suspects and now - progress.stuck_since >= PAUSE_MS and not has_probe(session, progress):
        progress.isolating = True
    advance(core, session, connection, remote, now)


def advance(core: Core, session: Session, connection: Connection, remote: Remote, now: i64) -> None:
    """Send the next message during poison-message isolation, or end the isolation."""
    progress = remote.progress
    if not progress.isolating or connection.closing or not remote.window:
        return
    connection.window = 0
    if session.inflight.used or session.inflight.staged:
        return
    progress.was_sent_alone = False
    awaits_suback = bool(remote.pending_subscribes) and now - connection.opened_at < SUBACK_MS
    if progress.paused_until or remote.on_trial or awaits_suback:
        return
    prune(progress)
    has_untried = has_probe(session, progress)
    if not progress.suspects and (progress.left_to_send_alone == 0 or not has_untried):
        progress.isolating = False
        progress.left_to_send_alone = 0
        connection.window = remote.window
        send_queued(core, session, now)
        return
    suspect = next_suspect(progress, has_untried)
    if suspect is not None:
        retry(core, session, connection, progress, suspect, now)
    elif has_untried:
        progress.was_sent_alone = True
        connection.window = 1
        send_queued(core, session, now)
    else:
        pause(core, session, progress, lacks_probe=True, now=now)


def next_suspect(progress: UplinkProgress, has_untried: bool) -> Suspect | None:
    """Pick a suspect that is due for a retry. If there are no untried messages, each round retries one suspect, in
    rotation.
    """
    for suspect in progress.suspects.values():
        if suspect.is_retry_due:
            return suspect
    if has_untried or progress.failed_probes > 1 or len(progress.suspects) < 2:
        return None
    others = list(progress.suspects.values())[1:]
    if progress.failed_probes:
        # Some brokers close the connection just after a refusal, which fails the probe whatever it is.
        others = [suspect for suspect in others if suspect.kind == CLOSED and oldest_suspect(progress).kind != CLOSED]
    least_tried: Suspect | None = None
    for suspect in others:
        if least_tried is None or suspect.failures < least_tried.failures:
            least_tried = suspect
    return least_tried


def retry(
    core: Core, session: Session, connection: Connection, progress: UplinkProgress, suspect: Suspect, now: i64
) -> None:
    """Resend a suspect as the only inflight message. It keeps its packet id if the remote broker might know that id."""
    delivery = suspect.delivery
    backlog = delivery.backlog
    assert backlog is not None
    if has_packet_id(session, delivery) and is_late_command(core, delivery, now):
        expire_inflight(core, session, delivery, now)
    elif has_packet_id(session, delivery):
        delivery.sent_at = now
        suspect.resent_after = session.packet_ids.counter
        if write(core, connection, delivery, dup=True, now=now):
            session.inflight.occupy(delivery)
        else:
            session.inflight.remove(delivery)
            drop(core, session, delivery, TOO_LARGE, now)
    elif delivery.message.expires_at and has_expired(core, delivery, now):
        drop(core, session, delivery, EXPIRED, now)
    else:
        recall(backlog, delivery)
        if not start_inflight(core, session, connection, delivery, now):
            backlog.inflight.add(delivery)  # no packet id yet; the next tick tries again
            return
    progress.was_sent_alone = delivery.uses_window_slot
    if not delivery.uses_window_slot:
        release(progress, suspect)
