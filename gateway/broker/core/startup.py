"""Restore the core from a store snapshot: sessions, groups, queues, wills and retained messages.

The snapshot has no messages, only the counts of each log row by queue. Rows for which that is not enough go into
``core.rows_to_read_at_start``: damaged ones, those that a queue has partly settled, and those with inflight messages.
The driver reads them between ``load`` and ``finish``.

The order in ``load`` matters. Sessions come first, since all else refers to them. Cursors precede the segments, which
count only what a queue has not settled: offsets after its ``cursor`` that are not in ``settled_ahead``. Wills are
published only when the subscriptions and the log are complete. Every stored offset goes to ``core.log.skip_to``, so
that none is used twice. Damaged state raises an alarm, and does not stop the start.
"""

from bisect import bisect_left, bisect_right

from mypy_extensions import i64

from gateway.broker.core.inbound.delayed import load_delayed
from gateway.broker.core.log import arrival, drops, gaps, prior_messages, priority_queues
from gateway.broker.core.log.durable_queue import (
    add_pending,
    all_backlogs,
    await_reload,
    by_sid,
    new_delivery,
    open_restored,
    restore_cursor,
    restore_released,
)
from gateway.broker.core.log.priority_queues import enable_priorities, find, restored
from gateway.broker.core.log.segments import RECORD_BYTES, absorb, can_merge, retire, row_of
from gateway.broker.core.model.backlog import (
    BIRTH_QUEUE,
    PRIORITY_SID_STEP,
    QOS0_QUEUE,
    RELEASED,
    SENT,
    Backlog,
    Gap,
    placeholder,
)
from gateway.broker.core.model.broker_state import SEGMENT_EXPIRED, SESSION_END, WILL, Core, StoredInflight
from gateway.broker.core.model.log_row import LogRow, target_of
from gateway.broker.core.model.message import PROVISIONAL, UNSYNCHRONISED, Segment
from gateway.broker.core.model.record_format import (
    Corrupt,
    RecordReader,
    SessionState,
    read_message,
    unpack_segment_targets,
    unpack_state,
    unpack_will,
    will_publisher,
)
from gateway.broker.core.model.session import Session, session_of
from gateway.broker.core.outbound import retained_delivery
from gateway.broker.core.outbound.permissions import apply_all
from gateway.broker.core.pressure import full_store
from gateway.broker.core.session import stored_state
from gateway.broker.core.session.lifecycle import end_session
from gateway.broker.core.session.subscribe import end_group, new_group, withdraw
from gateway.broker.core.session.wills import publish_will
from gateway.broker.core.sparkplug.births import load_births
from gateway.broker.core.sparkplug.ingest import IDS_KEY
from gateway.common.base.limits import NEVER
from gateway.common.base.store_batch import ReadRow, Snapshot
from gateway.common.base.topics import Subscription, split_share
from gateway.common.status.drop_reasons import DAMAGED


def load(core: Core, snapshot: Snapshot, now: int, era: str = "") -> None:
    """Restore everything that needs no log records; finish() does the rest."""
    core.alarms.extend(snapshot.damage)
    core.counters.load(snapshot.counters)
    ids = snapshot.meta.get(IDS_KEY)
    if isinstance(ids, int):
        core.log.skip_to(ids)
    load_sessions(core, snapshot)
    core.first_new_sid = core.next_sid
    stored_state.restore_counters(core, snapshot)
    load_states(core, snapshot)
    stored_state.restore(core, snapshot, now)
    for kind in core.kinds:
        kind.restore(core, snapshot)
    load_subscriptions(core, snapshot)
    load_segments(core, snapshot)
    priority_queues.load(core, snapshot, now)
    arrival.load(core, snapshot, era, now)
    load_retained(core, snapshot, now)
    for session in core.by_sid.values():
        load_deadline(core, session, now)
    load_births(core, snapshot.bridge, now)
    core.converter.restore(snapshot, now)
    retained_delivery.resume(core, snapshot.subscriptions)
    full_store.load(core, snapshot.meta, now)
    load_wills(core, snapshot, now)
    load_delayed(core, snapshot.delayed, now)


def load_sessions(core: Core, snapshot: Snapshot) -> None:
    for sid, client_id, kind, expiry_s, expires_at in snapshot.sessions:
        core.next_sid = max(core.next_sid, sid + 1)
        if kind == 1:  # a shared group
            try:
                _, plain_filter = split_share(client_id)
            except ValueError:
                core.alarms.append(f"stored group {client_id!r} is not a shared subscription: skipped")
                continue
            group = new_group(core, sid, client_id, plain_filter)
            group.backlog = Backlog(sid, 0, group, shared=True)
        else:
            session = core.add_session(sid, client_id)
            session.backlog = Backlog(sid, 0, session)
            enable_priorities(core, session)
            session.expiry_s = expiry_s
            session.expires_at = expires_at
    # A sid of PRIORITY_SID_STEP or more is that of a priority queue. Create those that have counters, so that their
    # drops count.
    for sid, _, _ in snapshot.counters:
        owner = core.by_sid.get(sid % PRIORITY_SID_STEP)
        if sid // PRIORITY_SID_STEP == BIRTH_QUEUE:
            restored(core, sid)
        elif owner is not None and sid >= PRIORITY_SID_STEP:
            find(core, owner, sid // PRIORITY_SID_STEP % QOS0_QUEUE)


def load_states(core: Core, snapshot: Snapshot) -> None:
    for sid, data in snapshot.cursors.items():
        backlog = by_sid(core, sid) or restored(core, sid)
        if backlog is None:
            continue
        try:
            state = unpack_state(data)
        except Corrupt:
            core.alarms.append(f"stored state of session {sid} is damaged: its messages in the log will be redelivered")
            continue
        restore_cursor(backlog, state.cursor, state.settled_ahead)
        core.log.skip_to(max([state.cursor, *state.settled_ahead]) + 1)
        session = session_of(backlog)
        if session is not None and session.backlog is backlog:
            load_state(core, session, state)


def load_state(core: Core, session: Session, state: SessionState) -> None:
    session.packet_ids.start_at(state.id_end)
    session.user = state.user
    session.auth_method = state.auth_method
    session.policy.apply()
    backlog = session.backlog
    if backlog is not None and state.prior_messages_end >= 0:
        filters = [
            Subscription.from_row(session.sid, filter, options, identifier)
            for filter, options, identifier in state.filters
        ]
        prior_messages.prepare(core, backlog, state.prior_messages_end, filters, session.permissions)
    for packet_id in state.awaiting_pubrel:
        session.awaiting_pubrel.add(packet_id, 0)
    for packet_id, queue_sid, offset in state.sent:
        core.inflight_to_restore.append(StoredInflight(session, packet_id, queue_sid, offset, qos=2))
        core.log.skip_to(offset + 1)
    for packet_id in state.released:
        restore_released(session, packet_id)


def load_subscriptions(core: Core, snapshot: Snapshot) -> None:
    for sid, filter, options, identifier in snapshot.subscriptions:
        session = core.by_sid.get(sid)
        if session is None:
            continue
        subscription = Subscription.from_row(sid, filter, options, identifier)
        session.subscriptions[filter] = subscription
        try:
            share, plain_filter = split_share(filter)
        except ValueError:
            continue
        if not share:
            core.subscriptions.add(subscription)
            continue
        group = core.groups.get(filter)
        if group is None:
            group = new_group(core, core.next_sid, filter, plain_filter)
            core.next_sid += 1
            group.backlog = Backlog(group.sid, 0, group, shared=True)
            core.open_commit.put_session((group.sid, filter, 1, 0, 0))
        group.members.append(session)
        group.options[sid] = subscription
        session.groups.append(group)


def load_segments(core: Core, snapshot: Snapshot) -> None:
    """Index the log, and count each queue's messages in it."""
    inflight_offsets = sorted([stored.offset for stored in core.inflight_to_restore])
    stored_gaps = gaps.stored(core, snapshot.meta)
    sizes = iter(snapshot.stored)
    merged: dict[int, Segment] = {}
    for row_id, last_offset, data in snapshot.segments:
        size = next(sizes, 0)
        # A span is a summary that stands for several rows: the id of the last, and the time of the first.
        span = snapshot.spans.get(row_id)
        row_segment = Segment(row_id)
        row_segment.last_row_id = row_id if span is None else span[0]
        row_segment.last_offset = last_offset
        row_segment.committed = True
        core.log.skip_segment(row_segment.last_row_id)
        core.log.skip_to(last_offset + 1)
        try:
            row_segment.first_offset, row_segment.last_commit_at, row_segment.expires_at, target_sets = (
                unpack_segment_targets(data)
            )
        except Corrupt:
            row_segment.damaged = True
            add_segment(core, row_segment)
            core.rows_to_read_at_start[row_id] = row_segment
            load_gaps(core, stored_gaps, row_id, row_segment, 0)
            core.partial_rows.update(
                {
                    (backlog, row_id): 0
                    for backlog in all_backlogs(core)
                    if backlog.cursor < last_offset and row_id not in backlog.gaps
                }
            )
            continue
        row_segment.first_commit_at = row_segment.last_commit_at if span is None else span[1]
        row_segment.messages = sum([stored.messages for stored in target_sets])
        row_segment.bytes = (
            len(data) + sum([stored.bytes for stored in target_sets]) + row_segment.messages * RECORD_BYTES
        )
        row_segment.disk_bytes = size or row_segment.bytes
        core.quota.log_bytes += row_segment.disk_bytes
        rows = range(row_id, row_segment.last_row_id + 1)
        segment = add_segment(core, row_segment)
        if segment is not row_segment:
            merged[segment.id] = segment
        core.quota.compaction_candidates[segment.id] = segment
        if stored_gaps:
            load_gaps(core, stored_gaps, row_id, segment, last_offset)
        for stored in target_sets:
            for target in stored.targets:
                core.next_sid = max(core.next_sid, target.sid % PRIORITY_SID_STEP + 1)
                target_backlog = by_sid(core, target.sid) or restored(core, target.sid)
                if target_backlog is None or target_backlog.cursor >= last_offset or row_id in target_backlog.gaps:
                    continue
                first_offset = row_segment.first_offset
                if target_backlog.cursor < first_offset and not [
                    settled for settled in target_backlog.settled_ahead if first_offset <= settled <= last_offset
                ]:
                    add_pending(target_backlog, segment, stored.messages, stored.bytes)
                else:  # never a span
                    core.partial_rows[target_backlog, row_id] = (
                        core.partial_rows.get((target_backlog, row_id), 0) + stored.messages
                    )
                    core.rows_to_read_at_start[row_id] = segment
        if inflight_offsets and bisect_left(inflight_offsets, row_segment.first_offset) < bisect_right(
            inflight_offsets, last_offset
        ):
            core.rows_to_read_at_start.update(dict.fromkeys(rows, segment))
    for segment in merged.values():
        core.log.summarize(segment)
    count_lost_gaps(core, stored_gaps)
    for segment in core.log.segments.values():
        if segment.expires_at:
            core.add_timer(segment.expires_at, SEGMENT_EXPIRED, segment.id)


def load_gaps(core: Core, stored: dict[int, dict[int, Gap]], row_id: int, segment: Segment, last_offset: int) -> None:
    """Attach this row to the gaps that refer to it, unless another Forebay version has deleted the row and reused its
    id.
    """
    for sid, gap in stored.get(row_id, {}).items():
        backlog = by_sid(core, sid)
        if backlog is not None and last_offset <= gap.last:
            gaps.add_row(core, backlog, gap, row_id, segment)


def count_lost_gaps(core: Core, stored: dict[int, dict[int, Gap]]) -> None:
    for row_id, by_queue in stored.items():
        for sid, gap in by_queue.items():
            gap.corrupt = gap.corrupt or row_id not in gap.rows
            if not gap.rows and gap.count:
                drops.drop_unread(core, by_sid(core, sid) or placeholder(), DAMAGED, [], gap.count)
                core.alarms.append(f"{gap.count} messages are lost: an unreadable range of the log is damaged or gone")
                gap.count = 0
    if stored:
        gaps.save(core, core.started)


def add_segment(core: Core, row_segment: Segment) -> Segment:
    """Index a stored row, merging it into the previous segment if possible."""
    before = core.log.newest
    if before is not None and can_merge(core, before, row_segment):
        absorb(before, row_segment)
        return before
    core.log.load(row_segment)
    return row_segment


def load_retained(core: Core, snapshot: Snapshot, now: int) -> None:
    for topic, data in snapshot.retained:
        try:
            message = read_message(RecordReader(data))
        except Corrupt:
            core.alarms.append(f"retained message of {topic} is damaged: skipped")
            continue
        if message.clock_state == PROVISIONAL:  # without a log offset, nothing tells which boot it is from
            message.clock_state = UNSYNCHRONISED
        if message.expires_at and message.expires_at <= now:
            core.open_commit.put_retained(topic, None)
            core.commit_lazily(now)
        else:
            core.retained.set(topic, message)


def load_deadline(core: Core, session: Session, now: i64) -> None:
    """Schedule session expiry; a session that was connected at shutdown gets its full interval."""
    if session.expiry_s == NEVER:
        session.expires_at = 0
        return
    if session.expires_at == 0:
        session.expires_at = now + session.expiry_s * 1000
        core.store_session(session, session.expires_at)
        core.commit_lazily(now)
    core.add_timer(session.expires_at, SESSION_END, session.sid)


def load_wills(core: Core, snapshot: Snapshot, now: int) -> None:
    """Schedule, after their delay, the wills of clients that were connected when the broker stopped."""
    for client_id, data in snapshot.wills:
        core.count_will(client_id, data)
        try:
            will, due_at = unpack_will(data)
            publisher = will_publisher(data)
        except Corrupt:
            core.alarms.append(f"stored will of {client_id} is damaged: skipped")
            core.store_will(client_id, None)
            continue
        session = core.sessions.get(client_id)
        if session is None or (will.delay == 0 and not due_at):
            publish_will(core, client_id, will, session, now, publisher)
            continue
        session.will = will
        session.will_at = due_at if due_at else now + will.delay * 1000
        core.add_timer(session.will_at, WILL, session.sid)


def finish(core: Core, rows: list[ReadRow], now: int) -> None:
    """Use the requested records to complete the queue counts and restore inflight deliveries."""
    data = dict(rows)
    rows_by_id = {
        row_id: row_of(core, segment, row_id, data.get(row_id, b""), None)
        for row_id, segment in core.rows_to_read_at_start.items()
    }
    for row_id, row in rows_by_id.items():
        if row.all() is None and row.damaged:
            row.segment.damaged = True
            core.alarms.append(f"segment {row_id} of the log is damaged")
    for (backlog, row_id), total in core.partial_rows.items():
        count_partial_row(core, backlog, row_id, rows_by_id[row_id], total)
    if core.read_errors.backlogs_with_gaps:
        gaps.save(core, now)
    for stored in core.inflight_to_restore:
        restore_sent(core, stored, rows_by_id)
        is_record_lost = stored.packet_id not in stored.session.inflight.by_id
        if stored.qos == 2 and is_record_lost:
            restore_released(stored.session, stored.packet_id)
    for backlog in all_backlogs(core):
        open_restored(backlog)
    for session in core.by_sid.values():
        own = session.backlogs()
        # released, or of a group
        elsewhere = [delivery for delivery in session.inflight.by_id.values() if delivery.backlog not in own]
        session.routed_count = (
            sum([backlog.count + backlog.unreadable() for backlog in own])
            + len(elsewhere)
            + sum(priority_queues.drops(core, session).values())
        )
    prior_messages.resume(core, now)
    for segment in [settled for settled in core.log.segments.values() if settled.references == 0]:
        retire(core, segment, now)
    core.partial_rows = {}
    core.inflight_to_restore = []
    core.rows_to_read_at_start = {}
    apply_all(core)
    withdraw(core, now)
    stored_state.drop_orphans(core, now)
    for ended in [session for session in core.by_sid.values() if session.expiry_s == 0]:
        end_session(core, ended, now)
    for group in [group for group in core.groups.values() if not group.members]:
        end_group(core, group, now)


def count_partial_row(core: Core, backlog: Backlog, row_id: int, row: LogRow, total: int) -> None:
    """Count the messages that a queue still needs from a row that has ``total`` messages for it (0 = unknown)."""
    segment = row.segment
    own = [entry.message for entry in row.intact() if target_of(entry.targets, backlog.sid) is not None]
    for message in own:
        if message.offset > backlog.cursor and message.offset not in backlog.settled_ahead:
            add_pending(backlog, segment, 1, message.size)
    # at most: some may have been settled
    missing: int = min(total - len(own), segment.last_offset - int(backlog.cursor))
    if row.unreadable:
        prior_messages.rewind_to_cursor(backlog)
        gaps.add_row(core, backlog, gaps.begin(backlog, segment, missing), row_id, segment)
    elif row.damaged and missing > 0:
        drops.drop_unread(core, backlog, DAMAGED, [segment], missing)


def restore_sent(core: Core, stored: StoredInflight, rows_by_id: dict[int, LogRow]) -> None:
    """Make a message inflight again, if one of the rows has its record."""
    session, queue_sid, offset = stored.session, stored.queue_sid, stored.offset
    backlog = by_sid(core, queue_sid)
    if backlog is None:
        return
    for row_id, row in rows_by_id.items():
        found = [] if row_id in backlog.gaps else row.intact()
        if not found or not found[0].message.offset <= offset <= found[-1].message.offset:
            continue
        matching = [entry for entry in found if entry.message.offset == offset]
        target = target_of(matching[0].targets, queue_sid) if matching else None
        if target is None and matching and backlog.prior_messages is not None:
            target = backlog.prior_messages.target(matching[0].message, queue_sid)
            if target is not None:
                add_pending(
                    backlog, core.rows_to_read_at_start[row_id], 1, matching[0].message.size
                )  # it will not be counted
        if target is None:
            continue
        entry = matching[0]
        delivery = new_delivery(
            core, entry.message, target.qos, target.retain_as_published, target.identifiers, backlog
        )
        delivery.qos = stored.qos
        delivery.packet_id = stored.packet_id
        awaits_pubcomp = stored.qos == 2 and stored.packet_id in session.inflight.by_id  # an uplink keeps it until then
        delivery.state = RELEASED if awaits_pubcomp else SENT
        session.inflight.add(delivery)
        if backlog.owner is session and delivery.state == SENT:
            await_reload(backlog, delivery)
        else:
            backlog.inflight.add(delivery)
