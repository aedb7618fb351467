"""Invariants of the core's counters, recomputed from the store and the open commits."""

from gateway.broker.core.log.durable_queue import all_backlogs
from gateway.broker.core.log.group_commit import pending_targets, sid_of
from gateway.broker.core.log.priority_queues import drops, in_memory
from gateway.broker.core.model.backlog import RELEASING, STAGED, Backlog, Delivery
from gateway.broker.core.model.broker_state import Core
from gateway.broker.core.model.log_row import target_of
from gateway.broker.core.model.record_format import Entry
from gateway.broker.features.uplink.state import uplinks_of
from tests.support.core.memory import DictStore, entries

Place = tuple[int, int, int]  # position, segment, size


def log_of(core: Core, store: DictStore) -> dict[int, list[Place]]:
    """Return the log's messages for each session number (sid), whether acknowledged or not."""
    found: dict[int, list[Place]] = {}
    for id, segment in core.log.segments.items():
        for part in range(id, segment.last_row_id + 1):
            if part in store.segments:
                for e in entries(store.segments[part][2]):
                    for sid in [stored.sid for stored in e.targets] + reached_back(core, e):
                        found.setdefault(sid, []).append((int(e.message.offset), id, int(e.message.size)))
    waiting = [*core.open_commit.messages, *core.log.deferred]
    if (
        core.committing is not None
        and core.committing.segment is not None
        and core.committing.segment.id not in store.segments
    ):
        waiting += core.committing.messages
    for m in waiting:
        id = m.segment.id if m.segment is not None else 0
        for t in pending_targets(m):
            found.setdefault(sid_of(t), []).append((int(m.offset), id, int(m.size)))
    return found


def reached_back(core: Core, e: Entry) -> list[int]:
    """Return the sessions that were created after a message but started at the earliest offset."""
    found = []
    for b in core.periodic.reading_prior_messages:
        h = b.prior_messages
        if h is not None and not h.counting and target_of(e.targets, b.sid) is None and h.target(e.message, b.sid):
            found.append(b.sid)
    return found


def audit(core: Core, store: DictStore) -> None:
    log = log_of(core, store)
    pending: dict[int, int] = {}
    for b in all_backlogs(core):
        audit_backlog(core, b, log.get(b.sid, []))
        for id, n in b.pending_by_segment.items():
            pending[id] = pending.get(id, 0) + n
    for id, segment in core.log.segments.items():
        assert segment.references == pending.get(id, 0), (
            f"segment {id} pends {segment.references}, owed {pending.get(id, 0)}"
        )
        assert segment.references or not segment.committed, f"segment {id} is kept for nobody"
    audit_sessions(core)
    assert len(core.timers) <= 64 + 4 * (len(core.by_sid) + len(core.log.segments))


def audit_backlog(core: Core, b: Backlog, places: list[Place]) -> None:
    who = f"queue {b.sid}"
    in_ram = {int(d.message.offset) for d in b.loaded_deliveries if d.state < RELEASING}
    flying = {int(d.message.offset): d for d in b.inflight}
    assert len(flying) == len(b.inflight), f"{who}: twice in flight"
    mine = set(flying) | in_ram | set(b.restored)
    assert not set(flying) & in_ram, f"{who}: in flight and waiting"
    assert len([d for d in b.loaded_deliveries if d.state < RELEASING]) == len(in_ram), f"{who}: twice in RAM"
    seqs = [int(d.message.offset) for d in b.loaded_deliveries]
    assert seqs == sorted(seqs), f"{who}: out of order {seqs}"
    assert not mine & b.settled_ahead, f"{who}: settled but still there: {mine & b.settled_ahead}"
    assert b.loaded_bytes == sum(int(d.message.size) for d in b.loaded_deliveries), f"{who}: bytes in RAM"
    for seq in in_ram:
        assert seq <= b.loaded_offset, f"{who}: {seq} in RAM behind the window's end {b.loaded_offset}"
    count = 0
    size = 0
    owed: dict[int, int] = {}
    placed = {seq for seq, _, _ in places}
    for seq, id, n in places:
        if seq in mine or (not b.is_fully_loaded and seq > b.loaded_offset and seq not in b.settled_ahead):
            assert seq > b.cursor, f"{who}: {seq} is before the cursor {b.cursor}"
            count += 1
            size += n
            if id:
                owed[id] = owed.get(id, 0) + 1
    for seq, d in flying.items():
        segment = d.message.segment
        if seq not in placed and (segment is None or segment.id not in core.log.segments):  # given up with its commit
            count += 1
            size += int(d.message.size)
            if segment is not None:
                owed[segment.id] = owed.get(segment.id, 0) + 1
    assert b.count == count, f"{who}: counts {b.count}, the log says {count}"
    assert b.bytes == size, f"{who}: {b.bytes} bytes, the log says {size}"
    assert b.pending_by_segment == owed, f"{who}: owed {b.pending_by_segment}, the log says {owed}"
    assert list(b.pending_by_segment) == sorted(b.pending_by_segment), (
        f"{who}: segments out of order {list(b.pending_by_segment)}"
    )
    assert len(b.settled_ahead) <= len(places) + 64, f"{who}: {len(b.settled_ahead)} positions ahead"
    if b.is_fully_loaded and not b.read_token:
        assert not b.restored


def audit_sessions(core: Core) -> None:
    unsent = sum(int(c.unsent_bytes) for c in core.connections)
    assert core.memory.queued_bytes == unsent + sum(int(s.queue.bytes) for s in core.by_sid.values())
    for s in core.by_sid.values():
        counted = [d for d in s.inflight.by_id.values() if d.uses_window_slot]
        assert s.inflight.used == len(counted), f"{s.client_id}: {s.inflight.used} slots, {len(counted)} in use"
        assert s.inflight.staged == len([d for d in s.inflight.by_id.values() if d.state == STAGED]), s.client_id
        assert len(set(s.inflight.resend)) == len(s.inflight.resend), f"{s.client_id}: to be sent again twice"
        waiting = in_memory(s)
        assert s.queue.prioritized == sum(len(r.qos12) + len(r.qos0) for r in s.priority_queues or []), (
            f"{s.client_id}: {s.queue.prioritized} ranked"
        )
        assert s.queue.bytes == sum(int(d.message.size) for d in waiting), s.client_id
        here = len(s.inflight) + len(waiting)
        dying = [one for one in [*core.dead_letters.new, *core.dead_letters.copying] if one.session is s]
        progress = uplinks_of(core).progress.get(s.client_id)
        suspects = [x.delivery for x in progress.suspects.values()] if progress else []
        here += len([d for d in suspects if d.is_inflight and s.inflight.by_id.get(d.packet_id) is not d])
        for b in s.backlogs():
            here += int(b.count) - len(b.inflight)
            here += len([one for one in dying if one.delivery.backlog is b and one.delivery.is_inflight])
            here -= len([d for d in s.inflight.by_id.values() if d.backlog is b and not_started(d)])
        lost = int(s.routed_count) - int(s.delivered_count) - here - sum(drops(core, s).values())
        assert lost == 0, f"{s.client_id}: {lost} messages are nowhere"


def not_started(d: Delivery) -> bool:
    """Return the messages that were in flight before a crash and are still queued."""
    return d.state < RELEASING and not d.is_inflight


def audit_idle(core: Core, store: DictStore) -> None:
    """Check that no state is left once everything is delivered and committed."""
    assert not core.log.segments, f"segments kept for nobody: {list(core.log.segments)}"
    assert not store.segments, f"segments on disk for nobody: {list(store.segments)}"
    assert not core.log.deferred
    assert not core.paused_connections
    for s in core.by_sid.values():
        assert not s.inflight, f"{s.client_id}: in flight {list(s.inflight.by_id)}"
        assert not in_memory(s), s.client_id
        assert not s.awaiting_pubrel, s.client_id
    for b in all_backlogs(core):
        assert b.count == 0
        assert not b.inflight
        assert not b.restored
        assert not b.loaded_deliveries
