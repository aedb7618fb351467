"""Store Sparkplug births and publish them as certificates.

A birth defines the aliases for its node's messages, from its own log offset up to the next birth. A superseded birth is
therefore stored for as long as any queue has a message from that range.

Ingest calls ``store_birth``, the tick calls ``prune`` once a second, and start-up calls ``load_births``.
``source.births`` stays sorted by offset, the current one last. A birth's row in the state table and its ``cost`` in the
quota are added and removed together. The current birth is also retained under ``$sparkplug/certificates``.
"""

from collections.abc import Iterable
from itertools import pairwise
from typing import Final

from mypy_extensions import i64

from gateway.broker.core.log import quota_shares
from gateway.broker.core.log.durable_queue import all_backlogs
from gateway.broker.core.log.history_scope import filters_of, has_history
from gateway.broker.core.model import quota
from gateway.broker.core.model.backlog import PRIORITY_SID_STEP
from gateway.broker.core.model.broker_state import Core
from gateway.broker.core.model.message import Message
from gateway.broker.core.model.provenance import Provenance
from gateway.broker.core.model.record_format import Corrupt, RecordReader, u64
from gateway.broker.core.model.sparkplug_nodes import (
    EARLIER_BIRTHS,
    NBIRTH,
    Birth,
    KnownBirth,
    Node,
    NodeTopic,
    birth_offset,
)
from gateway.broker.core.routing.fanout import deliver_own
from gateway.broker.core.routing.history_intake import note_own_birth
from gateway.broker.core.routing.route_cache import route_of
from gateway.broker.core.sparkplug.order import is_resuming
from gateway.common.base.ingest_properties import CURRENT, EARLIER, UNSEEN
from gateway.common.base.topics import overlap
from gateway.common.status.drop_reasons import RETAINED_FULL
from sparkplug.aware import certificate

KEY: Final = "birth "  # a row is "birth ID TOPIC"
SUPERSEDED_BYTES_MAX: Final = 4_194_304  # RAM for the payloads of superseded births
BACKLOG_KEY: Final = "backlog "  # a row is "backlog GROUP/NODE", with ``LateSequence.since_offset``
UNSEEN_KEY: Final = "unseen birth "  # a row is "unseen birth GROUP/NODE", with the offset at which the sequence broke
LATE_KEY: Final = "late birth "  # a row is "late birth ID TOPIC"
COPIES_KEY: Final = "births of copies"  # the row has the offsets ``MetricNaming.copies_since`` and ``copies_until``
_COPIES_AHEAD: Final = 4096  # offsets by which ``copies_until`` is stored ahead, so that few copies write the row


def row_key(source: NodeTopic, birth: Birth) -> str:
    return f"{KEY}{birth.offset} {source.topic}"


def store_birth(core: Core, source: NodeTopic, payload: bytes, offset: i64, now: i64) -> None:
    """Store the current birth and retain its certificate. ``offset`` is its log offset, or the next log offset if the
    birth is not queued.

    [tck-id-conformance-mqtt-aware-store, tck-id-conformance-mqtt-aware-nbirth-mqtt-retain]
    """
    birth = Birth(offset, now + core.arrivals.offset_ms, payload)
    birth.cost = quota.row_cost(len(row_key(source, birth)) + 8 + len(payload))
    births = source.births
    if not births and birth.ingested_utc < source.node.first_births_until and source.node.birth_timestamp > 0:
        birth.ingested_utc = source.node.early_at  # so that it names the buffer before it
        note_own_birth(core, KnownBirth(source.topic, birth, False))
    if not make_room(core, source, birth.cost, now):
        core.counters.drop(0, RETAINED_FULL, 1)
        return
    core.quota.births.used += birth.cost
    if births and births[-1].offset == birth.offset:
        core.quota.births.used -= births[-1].cost
        births[-1] = birth
    else:
        if births:
            core.nodes.superseded_bytes += len(births[-1].payload)
        births.append(birth)
        if len(births) == 2:
            core.nodes.superseded.append(source)
    _write_birth(core, row_key(source, birth), birth, now)
    message = retain_certificate(core, source, payload)
    if message is not None:
        deliver_own(core, route_of(core, message.topic.decode()), message, None, now)


def store_late_birth(core: Core, source: NodeTopic, payload: bytes, offset: i64, now: i64) -> None:
    """Store a queued birth that is not the current one. It names the backlog that follows it.

    Without room, it is stored without its payload, so that an earlier birth does not name that backlog.
    """
    if not payload:
        return
    birth = Birth(offset, now + core.arrivals.offset_ms, payload)
    key = _late_key(source, birth)
    birth.cost = quota.row_cost(len(key) + 8 + len(payload))
    _delete_superseded(core, birth.cost, EARLIER_BIRTHS + 1, now)
    if not core.quota.births.allows(quota_shares.share_bytes(core, quota.BIRTHS), birth.cost, replaces=False):
        last = source.late_births[-1] if source.late_births else None
        if last is not None and not last.payload and last.offset > source.node.late_sequence.since_offset:
            return  # one is enough for each backlog
        birth.payload = b""
        birth.cost = quota.row_cost(len(key) + 8)
    _add_late_birth(core, source, birth)
    _write_birth(core, key, birth, now)


def _write_birth(core: Core, key: str, birth: Birth, now: i64) -> None:
    """Write a birth's row, also while the disk is behind: without it, a restart would name later data wrongly.

    The log does not advance for the QoS 0 births of that time, so they replace each other and need no further RAM.
    """
    size = 0 if key in core.open_commit.state_rows else len(birth.payload)
    core.open_commit.put_state_row(key, u64(birth.ingested_utc) + birth.payload, size)
    core.commit_by(now + core.limits.qos0_delay_ms)


def _late_key(source: NodeTopic, birth: Birth) -> str:
    return f"{LATE_KEY}{birth.offset} {source.topic}"


def _add_late_birth(core: Core, source: NodeTopic, birth: Birth) -> None:
    if not source.late_births:
        core.nodes.with_late_births.append(source)
    source.late_births.append(birth)
    core.quota.births.used += birth.cost


def delete_late_births(core: Core, below: i64, needed_for_backlog: int, now: i64) -> None:
    """Delete the late births below an offset, except the last few of a node whose backlog may still be queued."""
    for source in core.nodes.with_late_births:
        births = source.late_births
        spared = needed_for_backlog if source.node.last_late_offset >= below or is_resuming(source.node, now) else 0
        while len(births) > spared and births[spared].offset < below:
            _delete_late_birth(core, source, now)
    core.nodes.with_late_births = [source for source in core.nodes.with_late_births if source.late_births]


def _empty_late_births(core: Core, now: i64) -> None:
    """Free the payloads of all late births. Their rows stay, so that no other birth names their backlogs."""
    for source in core.nodes.with_late_births:
        for birth in source.late_births:
            if birth.payload:
                key = _late_key(source, birth)
                core.converter.forget_birth(birth)
                core.quota.births.used -= birth.cost
                birth.payload = b""
                birth.cost = quota.row_cost(len(key) + 8)
                core.quota.births.used += birth.cost
                _write_birth(core, key, birth, now)


def _delete_late_birth(core: Core, source: NodeTopic, now: i64) -> None:
    birth = source.late_births.pop(0)
    core.converter.forget_birth(birth)
    core.quota.births.used -= birth.cost
    core.open_commit.put_state_row(_late_key(source, birth), None)
    core.commit_lazily(now)


def keep_births_for_copy(core: Core, provenance: Provenance) -> None:
    """Keep the births of a Sparkplug message while the copy that is about to be queued may need them."""
    nodes = core.nodes
    since: int = provenance.offset
    offset: int = core.log.next_offset
    if provenance.late and provenance.origin != CURRENT:
        since = max(provenance.since, 1)
    if nodes.copies_since and nodes.copies_since <= since and offset <= nodes.copies_until:
        return
    nodes.copies_since = min(nodes.copies_since or since, since)
    nodes.copies_until = offset + _COPIES_AHEAD
    core.open_commit.put_state_row(COPIES_KEY, u64(nodes.copies_since) + u64(nodes.copies_until))


def _needed_by_copies(core: Core, lowest_queued: i64, now: i64) -> i64:
    """Return the lowest offset whose births a queued message may need."""
    nodes = core.nodes
    if not nodes.copies_since:
        return lowest_queued
    lowest: int = lowest_queued
    if lowest <= nodes.copies_until and lowest_queued < core.log.next_offset:
        return min(lowest, nodes.copies_since)
    nodes.copies_since = 0
    core.open_commit.put_state_row(COPIES_KEY, None)
    core.commit_lazily(now)
    return lowest_queued


def store_backlog(core: Core, node: Node, now: i64) -> None:
    """Store the log offset from which a node's backlog might be unfinished, so that a restart does not resolve the
    backlog's aliases with the last birth.
    """
    late_sequence = node.late_sequence
    since: i64 = -1
    if not node.in_sequence and (node.reconnected or late_sequence.is_arriving or late_sequence.stored_offset >= 0):
        since = late_sequence.since_offset
    if since != late_sequence.stored_offset:
        late_sequence.stored_offset = since
        core.open_commit.put_state_row(BACKLOG_KEY + node.key, None if since < 0 else u64(since))
        core.commit_lazily(now)
    is_unseen = since >= 0 and late_sequence.origin == UNSEEN
    if is_unseen != late_sequence.is_unseen_stored:  # the rest of that backlog must wait for the next birth too
        late_sequence.is_unseen_stored = is_unseen
        core.open_commit.put_state_row(UNSEEN_KEY + node.key, u64(core.log.next_offset) if is_unseen else None)
        core.commit_lazily(now)


def make_room(core: Core, source: NodeTopic, cost: i64, now: i64) -> bool:
    """Delete superseded births to make room for a current one; queues that need them have their own
    copies in the log.
    """
    usage = core.quota.births
    max_bytes = quota_shares.share_bytes(core, quota.BIRTHS)
    _delete_superseded(core, cost, 1, now)
    if not usage.allows(max_bytes, cost, replaces=False):
        _empty_late_births(core, now)
    if not usage.allows(max_bytes, cost, replaces=False):  # or a forgotten queue's markers could displace live births
        delete_late_births(core, core.log.next_offset, 0, now)
    replaces = len(source.births) > 0
    if replaces and not usage.allows(max_bytes, cost, replaces=False):
        forget_source(core, source, now)
    return usage.allows(max_bytes, cost, replaces) or quota_shares.refuse(core, "stored Sparkplug births", quota.BIRTHS)


def _delete_superseded(core: Core, cost: i64, spared: int, now: i64) -> None:
    """Make room for ``cost`` bytes, but leave each source its last ``spared`` births."""
    max_bytes = quota_shares.share_bytes(core, quota.BIRTHS)
    superseded = core.nodes.superseded
    while superseded and not core.quota.births.allows(max_bytes, cost, replaces=False):
        largest = max(superseded, key=_birth_count)  # another source's only earlier birth may name a whole backlog
        if len(largest.births) <= spared:
            return
        delete_oldest(core, largest, now)
        if len(largest.births) == 1:
            superseded.remove(largest)


def _birth_count(source: NodeTopic) -> int:
    return len(source.births)


def delete_oldest(core: Core, source: NodeTopic, now: i64) -> None:
    birth = source.births.pop(0)
    if source.births:
        core.nodes.superseded_bytes -= len(birth.payload)
    core.converter.forget_birth(birth)
    core.quota.births.used -= birth.cost
    core.open_commit.put_state_row(row_key(source, birth), None)
    core.commit_lazily(now)


def forget_source(core: Core, source: NodeTopic, now: i64) -> None:
    topic = certificate(source.topic, source.births[-1].payload) if source.births else None
    if topic is not None:
        core.retained.remove(topic)
    while source.births:
        delete_oldest(core, source, now)


def forget_node(core: Core, node: Node, now: i64) -> None:
    """Delete all births of a node."""
    for source in node.sources:
        forget_source(core, source, now)
        while source.late_births:
            _delete_late_birth(core, source, now)
    core.nodes.superseded = [source for source in core.nodes.superseded if source.node is not node]
    node.forget_birth()
    store_backlog(core, node, now)


def retain_certificate(core: Core, source: NodeTopic, payload: bytes) -> Message | None:
    """Retain the certificate in RAM; it is rebuilt from the stored birth at start-up."""
    topic = certificate(source.topic, payload)
    if topic is None:
        return None
    message = Message(topic.encode(), payload, qos=1, retain=True)
    core.retained.set(topic, message, stored=False)
    return message


def _needed_by_history(core: Core) -> i64:
    """Return the lowest offset of a message that has yet to get its births for the history."""
    history = core.log.history
    if history.on and history.unmoved:
        return history.unmoved[0][0]
    return history.waiting.head().message.offset if history.waiting else core.log.next_offset


def _oldest_in_log(core: Core) -> i64:
    """Return the lowest offset that a resend or a new session may still read."""
    log = core.log
    lowest_needed: i64 = log.next_offset
    for segment in log.retained.values():
        lowest_needed = min(lowest_needed, segment.first_offset)
    for segment in log.segments.values():  # a resend may have pinned these
        if segment.committed:
            lowest_needed = min(lowest_needed, segment.first_offset)
    return lowest_needed


def _may_need_births(core: Core, queue_id: int) -> bool:
    """Tell whether a queue may hold Sparkplug data. A small forgotten one of other topics must not keep the births."""
    session = core.by_sid.get(queue_id % PRIORITY_SID_STEP)
    if session is None or session.connection is not None:
        return True
    policy = session.policy
    if not policy.has_client_type or policy.gets_values or has_history(core, session):
        return True
    return any(overlap(filter, "spBv1.0/#") for filter in filters_of(session))


def prune(core: Core, now: i64) -> None:
    """Delete the superseded births that no queued message refers to."""
    if not core.nodes.superseded and not core.nodes.with_late_births and not core.nodes.copies_since:
        return
    lowest_needed: i64 = core.log.next_offset
    for queue in all_backlogs(core):
        first_pending: i64 = queue.first_pending_offset(core.log.next_offset)
        for row_id, gap in queue.gaps.items():  # skipped after a read error, and still retried
            first_pending = min(first_pending, gap.rows[row_id].first_offset)
        if first_pending < lowest_needed and _may_need_births(core, queue.sid):
            lowest_needed = first_pending
    lowest_needed = _needed_by_copies(core, lowest_needed, now)
    lowest_needed = min(lowest_needed, _needed_by_history(core))
    if core.limits.log_keep_bytes:
        lowest_needed = min(lowest_needed, _oldest_in_log(core))
    delete_late_births(core, lowest_needed, EARLIER_BIRTHS, now)
    still_superseded: list[NodeTopic] = []
    for source in core.nodes.superseded:
        births = source.births
        node = source.node
        # A late backlog that is still to come may need the last few births. One that is queued keeps all since its
        # beginning, so that each reader names it alike. If it waits for a birth, timestamps can point to any of them.
        has_queued_late_data = node.last_late_offset >= lowest_needed
        expects_late_data = is_resuming(node, now)
        needed_after: i64 = node.late_sequence.since_offset
        if node.last_unseen_offset >= lowest_needed:
            needed_after = 0
        while len(births) > 1 and births[1].offset <= lowest_needed:
            keeps_births = has_queued_late_data or (expects_late_data and len(births) <= EARLIER_BIRTHS + 1)
            if keeps_births and births[1].offset > needed_after:
                break
            delete_oldest(core, source, now)
        if len(births) > 1:
            still_superseded.append(source)
    core.nodes.superseded = still_superseded
    if core.nodes.superseded_bytes > SUPERSEDED_BYTES_MAX:
        limit_payloads(core)


def limit_payloads(core: Core) -> None:
    """Free the payloads of superseded births beyond the limit, except those that apply at the head of a queue."""
    end: i64 = core.log.next_offset
    heads = {
        (int(backlog.first_pending_offset(end)), int(backlog.first_unsent_offset(end)))
        for backlog in all_backlogs(core)
        if backlog.count
    }
    total = 0
    for source in core.nodes.superseded:
        for birth, successor in pairwise(source.births):
            size = len(birth.payload)
            if size and total + size > SUPERSEDED_BYTES_MAX and not in_force(birth.offset, successor.offset, heads):
                core.converter.forget_birth(birth)
                birth.payload = b""
            total += len(birth.payload)
    core.nodes.superseded_bytes = total


def in_force(since: int, until: int, heads: set[tuple[int, int]]) -> bool:
    """Tell whether a birth that applies from ``since`` to ``until`` names a queue's inflight or next message.

    ``heads`` has the first unsettled and the first unsent offset of each queue.
    """
    return any(since <= unsent and lowest < until for lowest, unsent in heads)


def load_births(core: Core, rows: Iterable[tuple[str, bytes]], now: i64) -> None:
    """Restore births, certificates and node state. If the Sparkplug bridge is off, delete them, since they would go
    stale.
    """
    backlogs: dict[str, bytes] = {}
    unseen: dict[str, bytes] = {}
    for key, data in rows:
        if key.startswith(UNSEEN_KEY):
            unseen[key] = data
        if key.startswith(BACKLOG_KEY):
            backlogs[key] = data
        if key == COPIES_KEY and len(data) == 16:
            core.nodes.copies_since = int.from_bytes(data[:8], "big")
            core.nodes.copies_until = int.from_bytes(data[8:], "big")
        late = key.startswith(LATE_KEY)
        if not late and not key.startswith(KEY):
            continue
        if not core.limits.bridge:
            core.open_commit.put_state_row(key, None)
            core.commit_lazily(now)
            continue
        _load_birth(core, key, data, late, now)
    for source in core.nodes.with_late_births:
        source.late_births.sort(key=birth_offset)
        source.node.note_late(core.log.next_offset - 1, EARLIER)
    load_backlogs(core, backlogs, now)
    for source in core.nodes.sources.values():
        births = source.births
        if not births:
            continue
        births.sort(key=birth_offset)
        if len(births) > 1:
            core.nodes.superseded.append(source)
            core.nodes.superseded_bytes += sum([len(birth.payload) for birth in births[:-1]])
        payload = births[-1].payload
        retain_certificate(core, source, payload)
        scan = core.nodes.scan
        if source.kind == NBIRTH and scan.read(payload, names=True):
            node = source.node
            node.restore_birth(scan, births[-1].ingested_utc - core.arrivals.offset_ms, now)
            node.note_late(core.log.next_offset - 1, EARLIER)
            node.late_sequence.since_offset = (
                core.log.next_offset - 1 if node.late_sequence.stored_offset < 0 else node.late_sequence.stored_offset
            )
            source.rebirth = scan.rebirth
    for key, data in unseen.items():
        _load_unseen(core, key, data, now)


def _load_unseen(core: Core, key: str, data: bytes, now: i64) -> None:
    """The row may be outdated, so it counts only if no NBIRTH has followed."""
    node = core.nodes.by_key.get(key[len(UNSEEN_KEY) :])
    source = None if node is None else node.birth_sources.get("")
    if source is None or source.birth_after(int.from_bytes(data, "big")) is not None:
        core.open_commit.put_state_row(key, None)
        core.commit_lazily(now)
    else:
        source.node.late_sequence.origin = UNSEEN
        source.node.restore_unseen(core.log.next_offset - 1)


def _load_birth(core: Core, key: str, data: bytes, late: bool, now: i64) -> None:
    offset_text, _, topic = key[len(LATE_KEY if late else KEY) :].partition(" ")
    source = core.nodes.source_of(topic)
    try:
        reader = RecordReader(data)
        ingested_utc = reader.u64()
    except Corrupt:
        source = None
    if source is None or not offset_text.isdecimal():
        core.alarms.append(f"stored birth {key!r} is damaged: skipped")
        core.open_commit.put_state_row(key, None)
        core.commit_lazily(now)
        return
    birth = Birth(int(offset_text), ingested_utc, reader.take(reader.end - reader.at))
    birth.cost = quota.row_cost(len(key) + len(data))
    core.log.skip_to(birth.offset)
    if late:
        _add_late_birth(core, source, birth)
    else:
        core.quota.births.used += birth.cost
        source.births.append(birth)


def load_backlogs(core: Core, rows: dict[str, bytes], now: i64) -> None:
    for key, data in rows.items():
        node = core.nodes.by_key.get(key[len(BACKLOG_KEY) :])
        if node is None or len(data) != 8:
            core.open_commit.put_state_row(key, None)
            core.commit_lazily(now)
        else:
            node.late_sequence.stored_offset = RecordReader(data).u64()


def forget_births(core: Core, now: i64) -> None:
    """Delete all births when the Sparkplug bridge is switched off."""
    for source in core.nodes.sources.values():
        forget_source(core, source, now)
    delete_late_births(core, core.log.next_offset, 0, now)
    for node in core.nodes.by_key.values():
        node.forget_birth()
        node.expect_any_seq()
        store_backlog(core, node, now)
    core.nodes.superseded = []
