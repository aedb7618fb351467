"""Decide how long a late message waits for its node's next birth, and find that birth.

All readers ask ``awaits_next_birth``, and then ``with_next_birth``. The gateway stores the births that follow a queued
message, so a later read of the record gives the same result. Times are UTC ms.
"""

from gateway.broker.core.model.sparkplug_nodes import Birth, Node
from gateway.broker.features.conversion.continuity import needs_birth
from gateway.common.base.birth_limits import BIRTH_WAIT_MS_MAX, DEVICE_BIRTH_MS
from sparkplug._cache.interpreter import DATA
from sparkplug._cache.stored_message import FIRST_BIRTH_MS, UNCERTAIN, FirstBirth, Origin, Record
from sparkplug.sequence import due
from sparkplug.topic import node_topic


def awaits_next_birth(node: Node | None, record: Record, now: int) -> bool:
    """Tell whether a birth may still arrive that decides how a record of this node is named."""
    topic = node_topic(record.topic) if record.origin in UNCERTAIN else None
    if topic is None or topic.type not in DATA:
        return False
    if node is None:  # a restart forgets a node that has had no birth
        return not due(record.received, FIRST_BIRTH_MS, now)
    device = topic.device or ""
    if node.mapped or _birth_after(node, device, record.offset) is not None:
        return False
    if not _was_born(node, device, record.offset):
        return _awaits_first_birth(node, record, now)
    if record.origin is not Origin.UNSEEN:
        return False
    node_birth = _birth_after(node, "", record.offset)
    if node_birth is not None:
        return not due(node_birth.ingested_utc, DEVICE_BIRTH_MS, now)
    return _is_within_limits(node, record, now)


def _awaits_first_birth(node: Node, record: Record, now: int) -> bool:
    if record.origin is Origin.UNSEEN and record.received >= node.early_at:  # it is of the last connection
        is_sending = node.awaits_first_births and node.sends_without_birth()
        if now < node.first_births_until or (is_sending and _is_within_limits(node, record, now)):
            return True
    # A node that never sends a birth delays the reader once for each connection.
    since = min(node.early_at, record.received) if node.reported_early_data else record.received
    return not due(since, FIRST_BIRTH_MS, now)


def _is_within_limits(node: Node, record: Record, now: int) -> bool:
    # A small step back of the clock must not end the wait, and a large one must not make it endless.
    return abs(now - record.received) < BIRTH_WAIT_MS_MAX and not node.is_birth_overdue(now)


def is_named_without_next_birth(node: Node | None, record: Record) -> bool:
    """Tell whether all metrics carry their names, and an earlier birth has their datatypes."""
    topic = node_topic(record.topic)
    if node is None or topic is None or not _was_born(node, topic.device or "", record.offset):
        return False
    return not needs_birth(record.payload, knows_datatypes=True)


def with_next_birth(node: Node | None, record: Record) -> Record:
    """Add ``unborn_until``, ``next_birth`` and ``first_births`` to a record that needs them, if they are known."""
    topic = node_topic(record.topic) if record.origin in UNCERTAIN else None
    if topic is None or node is None or node.mapped:
        return record
    if topic.type in DATA and not _was_born(node, topic.device or "", record.offset):
        return _with_first_births(node, topic.device, record)
    if topic.device and _is_unborn(node, topic.device, record.since):
        first = _birth_after(node, topic.device, record.since)
        record = record._replace(unborn_until=record.offset if first is None else min(first.offset, record.offset))
    if record.origin is not Origin.UNSEEN:
        return record
    birth = _birth_after(node, topic.device or "", record.offset)
    source = node.birth_sources.get(topic.device or "")
    if birth is None and source is not None and _birth_after(node, "", record.offset) is not None:
        birth = source.birth_at(record.offset)  # the node has returned without this device
    return record if birth is None else record._replace(next_birth=birth.payload)


def _with_first_births(node: Node, device: str | None, record: Record) -> Record:
    """With no earlier birth to contradict it, a source's first birth names the data that shortly precedes it."""
    found = []
    for name in ("", device) if device else ("",):
        if _was_born(node, name, record.offset):
            continue
        birth = _birth_after(node, name, record.offset)
        if birth is None or not birth.payload or birth.ingested_utc - record.received > FIRST_BIRTH_MS:
            return record
        found.append(FirstBirth(name or None, birth.offset, birth.payload))
    return record._replace(first_births=tuple(found), next_birth=found[-1].payload)


def _was_born(node: Node, device: str, offset: int) -> bool:
    source = node.birth_sources.get(device)
    return source is not None and source.birth_at(offset) is not None


def _is_unborn(node: Node, device: str, offset: int) -> bool:
    """Tell whether an NBIRTH had ended the device's last birth at this offset."""
    source = node.birth_sources.get(device)
    last = None if source is None else source.birth_at(offset)
    following = None if last is None else _birth_after(node, "", last.offset)
    return following is not None and following.offset <= offset


def _birth_after(node: Node, device: str, offset: int) -> Birth | None:
    source = node.birth_sources.get(device)
    return None if source is None else source.birth_after(offset)
