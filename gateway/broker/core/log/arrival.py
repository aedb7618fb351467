"""Arrival times of queued messages: correct them when the clock is stepped, and pass them on to copies.

A time from an unsynchronised clock is PROVISIONAL. ``observe`` watches the wall clock, and records each step as a
correction for a range of log offsets; stored messages are never rewritten.

A message that a queue may have sent keeps its time for that queue, because a historian recognises a duplicate by it. So
senders must get the time from ``time_for_sending``, which records how far the queue has sent. After a crash, a queue
that was sending is assumed to have sent everything. ``now`` is monotonic ms.
"""

from typing import Final

from mypy_extensions import i64

from gateway.broker.core.log import history_scope
from gateway.broker.core.log.durable_queue import all_backlogs, by_sid, online
from gateway.broker.core.model.arrival_clock import (
    CLOCK_STATES,
    CORRECTIONS_MAX,
    ENTRIES_MAX,
    META_KEY,
    STEP_MS,
    ClockStep,
    Correction,
)
from gateway.broker.core.model.backlog import PRIORITY_SID_STEP, Backlog
from gateway.broker.core.model.broker_state import Core
from gateway.broker.core.model.message import PROVISIONAL, SYNCHRONISED, UNDATED, UNSYNCHRONISED, Message
from gateway.broker.core.model.unset_clock import UNSET_KEY, WAIT_MS
from gateway.common.base.stamp import CLOCK_KEY, RECEIVED_KEY
from gateway.common.base.store_batch import Snapshot
from gateway.mqtt.user_properties import value_of

SENT_COUNTER: Final = "arrival.sent"  # a queue's counter row: the last offset that it has sent with a provisional time
SENDING: Final = -1  # value of that row while the queue is sending: any offset may have been sent
SINCE_COUNTER: Final = "arrival.waiting_since"  # a queue's counter row: ``Backlog.waiting_since``
BEHIND_MS: Final = 60_000  # a clock that starts so far before the end of the last run is wrong


def time_for_sending(core: Core, backlog: Backlog | None, message: Message) -> tuple[i64, i64]:
    """Return the time and clock state with which a queue sends a message. The queue's time for it is then final."""
    if backlog is None or backlog.external:
        return core.arrivals.time_of(message, 0)
    utc_ms, clock = core.arrivals.time_of(message, backlog.sid)
    if clock == PROVISIONAL and not backlog.ended:
        backlog.provisional_sent_offset = max(backlog.provisional_sent_offset, message.offset)
        if backlog.sid not in core.arrivals.sending:
            core.arrivals.sending[backlog.sid] = True
            core.open_commit.put_counter(backlog.sid, SENT_COUNTER, SENDING)
            if message.segment is not None:  # otherwise the row reaches the disk no later than the message
                core.open_commit.schedule(core.started)  # a time in the past: commit at once
    return utc_ms, clock


def inherit_arrival(core: Core, copy: Message, message: Message) -> Message:
    """Give a copy, which gets a log offset of its own, the arrival time of the original. Return the copy."""
    arrivals = core.arrivals
    utc_ms, clock = (
        arrivals.current_time(message)
        if message.clock_state == PROVISIONAL and message.arrived_at
        else arrivals.time_of(message, 0)
    )
    copy.arrived_at = message.arrived_at
    copy.arrived_utc = utc_ms
    copy.clock_state = clock
    return copy


def time_of_retained(core: Core, message: Message) -> tuple[i64, i64]:
    """Return the time and clock state for a repeat of a retained message, which may be from an earlier run."""
    utc_ms, clock = core.arrivals.time_of(message, 0)
    if clock == PROVISIONAL and not message.arrived_at:  # no step of this run's clock applies to that time
        return utc_ms, UNSYNCHRONISED
    return utc_ms, clock


def date_copy(core: Core, backlog: Backlog, copy: Message, original: Message, engine: Backlog | None = None) -> None:
    """Give a resent copy the time with which this queue has sent the original, so that it replaces the same rows.

    If the original went through NATS or Kafka, the queue ``engine`` has sent it.
    """
    sender = backlog if engine is None else engine
    if original.clock_state == PROVISIONAL and backlog.sid % PRIORITY_SID_STEP in core.arrivals.unset.correcting:
        _forget_sent_times(core, sender.sid, original.offset)
    copy.arrived_utc, copy.clock_state = core.arrivals.time_of(original, sender.sid)
    if copy.clock_state == PROVISIONAL and original.offset <= sender.provisional_sent_offset:
        copy.clock_state = UNSYNCHRONISED  # the destination has this time, so no step of the clock may change it


def _forget_sent_times(core: Core, sid: int, offset: int) -> None:
    """Apply a message's corrections to this queue too. That lasts, or the next resend would bring wrong rows back."""
    for correction in list(core.arrivals.corrections):
        if correction.first <= offset < correction.end and sid in correction.sent:
            del correction.sent[sid]
            save(core)


def note_undated_sent(core: Core, queue_sid: int, utc_ms: int) -> None:
    """Note that a destination has got a value that is dated by the unsynchronised clock."""
    arrivals = core.arrivals
    arrived: int = utc_ms - int(arrivals.offset_ms)
    if arrivals.state != PROVISIONAL or arrived < arrivals.since:
        return
    unset = arrivals.unset
    sid = queue_sid % PRIORITY_SID_STEP
    unset.last_sent[sid] = max(arrived, unset.last_sent.get(sid, arrived))
    if sid not in unset.first_sent or arrived < unset.first_sent[sid]:
        for ended in [other for other in unset.first_sent if by_sid(core, other) is None and other != sid]:
            del unset.first_sent[ended]
            del unset.last_sent[ended]
        unset.first_sent[sid] = arrived
        core.open_commit.put_meta(UNSET_KEY, unset.pack())


def waiting_since(core: Core, backlog: Backlog, message: Message, now: i64) -> i64:
    """Return when a message of this queue was first queued, in monotonic ms. Only its arrival time dates a copy."""
    segment = message.segment
    written: i64 = now if segment is None else segment.first_commit_at
    if not backlog.waiting_since:
        return written
    arrived: i64 = core.arrivals.time_of(message, 0)[0] - core.arrivals.offset_ms
    return max(backlog.waiting_since, min(arrived, written))


def set_waiting_since(core: Core, backlog: Backlog, since: i64) -> None:
    """Store the age of a queue of copies, whose segments are younger than its messages."""
    if backlog.waiting_since != since:
        backlog.waiting_since = since
        core.open_commit.put_counter(backlog.sid, SINCE_COUNTER, int(since))


def set_time(message: Message, utc_ms: int, clock: str) -> None:
    """Give a message a time that no step of this gateway's clock changes. ``clock`` is a name, or "" for no time."""
    message.arrived_utc = utc_ms
    message.clock_state = CLOCK_STATES.get(clock, UNDATED)


def claimed_time(props: bytes) -> int:
    """Return the arrival time in a sender's user properties, or -1 if they have no valid one."""
    digits = value_of(props, RECEIVED_KEY)
    return int(digits) if 0 < len(digits) <= 13 and digits.isdigit() else -1


def adopt_time(message: Message) -> None:
    """Take the arrival time from the user properties of a trusted sender, if it has a valid one."""
    utc_ms = claimed_time(message.props)
    if utc_ms >= 0:
        message.arrived_utc = utc_ms
        message.clock_state = CLOCK_STATES.get(value_of(message.props, CLOCK_KEY).decode(), UNSYNCHRONISED)


def observe(core: Core, utc_ms: i64, exact: bool, now: i64) -> None:
    """Take a reading of the wall clock, about once a second. ``exact`` says that the clock is synchronised."""
    arrivals = core.arrivals
    step_ms: i64 = utc_ms - now - arrivals.offset_ms
    end: int = core.log.next_offset
    if arrivals.sending:
        save_sent_offsets(core)
    _follow_time_source(core, exact, now)
    if arrivals.state == SYNCHRONISED:
        arrivals.offset_ms = utc_ms - now
        if exact:
            return
        arrivals.first = end
        arrivals.since = int(now)
    elif exact or step_ms > STEP_MS or step_ms < -STEP_MS:
        former_offset_ms: int = arrivals.offset_ms
        step = ClockStep(arrivals.since + former_offset_ms, core.utc_at(now), int(step_ms))
        core.log.history.coverage.follow(step)
        history_scope.follow(core, step)
        arrivals.offset_ms = utc_ms - now
        arrivals.unset.follow(int(step_ms), exact, int(arrivals.offset_ms))
        if arrivals.first < end:
            sent = {
                backlog.sid: int(backlog.provisional_sent_offset)
                for backlog in all_backlogs(core)
                if backlog.provisional_sent_offset >= arrivals.first
            }
            arrivals.corrections.append(Correction(arrivals.first, end, step_ms, exact, sent))
            core.open_commit.schedule(now)
    else:
        return
    arrivals.state = SYNCHRONISED if exact else PROVISIONAL
    save(core)


def _follow_time_source(core: Core, exact: bool, now: i64) -> None:
    """Remember whether the next boot can expect synchronisation, and end a wait that has lasted too long."""
    unset = core.arrivals.unset
    if exact and not unset.has_source:
        unset.has_source = True
    elif not exact and unset.waits_until and now >= unset.waits_until:
        unset.has_source = False
        unset.waits_until = 0
        core.log_lines.append("the clock is still not set: values without a time of their own are dated by it anyway")
    else:
        return
    core.open_commit.put_meta(UNSET_KEY, unset.pack())


def save_sent_offsets(core: Core) -> None:
    """Store how far the queues that are now offline have sent provisional times."""
    for sid in list(core.arrivals.sending):
        backlog = by_sid(core, sid)
        if backlog is None or core.stopping or not online(backlog):
            del core.arrivals.sending[sid]
            if backlog is not None:
                core.open_commit.put_counter(sid, SENT_COUNTER, int(backlog.provisional_sent_offset))


def save(core: Core) -> None:
    """Put the clock's state into the open commit, within its limits. Corrections outlast the log, for the history."""
    arrivals = core.arrivals
    log = core.log
    end: int = log.next_offset
    unwritten = [int(message.offset) for message in (*log.deferred, *core.open_commit.messages)]
    oldest = min(
        [end, *unwritten, *[segment.first_offset for segment in (*log.segments.values(), *log.retained.values())]]
    )
    if len(arrivals.corrections) > CORRECTIONS_MAX:
        _forget_one(arrivals.corrections)
    arrivals.boots = [(boot_end, offset_ms) for boot_end, offset_ms in arrivals.boots if boot_end > oldest][
        -ENTRIES_MAX:
    ]
    core.open_commit.put_meta(META_KEY, arrivals.pack())
    core.open_commit.put_meta(UNSET_KEY, arrivals.unset.pack())


def _forget_one(corrections: list[Correction]) -> None:
    """Remove the smallest of the oldest steps. Its messages keep that error, and are marked as unsynchronised."""
    sizes = [abs(other.step_ms) for other in corrections[:ENTRIES_MAX]]
    smallest = corrections.pop(sizes.index(min(sizes)))
    for correction in corrections:
        if correction.first == smallest.first:
            correction.exact = False


def load(core: Core, snapshot: Snapshot, era: str, now: i64) -> None:
    """Restore the clock after the log, and before any message is published.

    ``era`` identifies the system boot and the database file.
    """
    arrivals = core.arrivals
    utc_ms: i64 = now + core.arrivals.offset_ms
    end: int = core.log.next_offset  # the offsets of messages that were never written are used again
    arrivals.load(snapshot.meta)
    arrivals.unset.load(snapshot.meta, now)
    arrivals.first = min(arrivals.first, end)
    for correction in arrivals.corrections:
        correction.end = min(correction.end, end)
    for sid, name, value in snapshot.counters:
        backlog = by_sid(core, sid) if name in (SENT_COUNTER, SINCE_COUNTER) else None
        if backlog is not None and name == SINCE_COUNTER:
            backlog.waiting_since = value
        elif backlog is not None:
            backlog.provisional_sent_offset = end - 1 if value == SENDING else min(value, end - 1)
            if value == SENDING:
                core.open_commit.put_counter(sid, SENT_COUNTER, end - 1)
    is_new_boot = not era or era != arrivals.era
    if era.split()[-1:] != arrivals.era.split()[-1:]:  # another database file, which may come from another machine
        arrivals.unset.has_source = False
    if is_new_boot:
        arrivals.unset.reset()
        if "clock.wall_ms" in snapshot.meta:
            arrivals.boots.append((end, int(arrivals.offset_ms)))
        arrivals.state = SYNCHRONISED  # nothing of an earlier boot can be corrected
        arrivals.era = era
    observe(core, utc_ms, core.nodes.utc_exact, now)
    last_run_ms = snapshot.meta.get("clock.wall_ms")
    is_behind = isinstance(last_run_ms, int) and utc_ms < last_run_ms - BEHIND_MS
    # A machine that never reports synchronisation, such as many a container, must not wait at every start.
    if arrivals.state == PROVISIONAL and (is_behind or (is_new_boot and arrivals.unset.has_source)):
        arrivals.unset.waits_until = now + WAIT_MS
        core.log_lines.append(
            f"the clock is not set: values without a time of their own wait for it, at most {WAIT_MS // 1000} s"
        )
    save(core)


def set_utc(core: Core, utc_ms: int, exact: bool, now: int) -> None:
    """Take the wall-clock time, and whether it is synchronised."""
    core.nodes.utc_exact = exact
    observe(core, utc_ms, exact, now)
