"""Find the birth that followed a late message, or the offset from which its backlog may date."""

from bisect import bisect_right
from collections.abc import Callable

from gateway.core.model.sparkplug_nodes import Birth, Node, birth_id
from sparkplug._cache.stored_message import UNCERTAIN, Origin, Record
from sparkplug.sequence import due
from sparkplug.topic import node_topic


def with_next_birth(node_of: Callable[[str], Node | None], record: Record, wait_ms: int, now: int) -> Record | None:
    """Add ``unborn_until`` and ``next_birth`` to a record that needs them; return None while that birth may still
    arrive. ``now`` is UTC.

    The gateway stores the births that follow a queued message, so a later read of the record gives the same result.
    """
    topic = node_topic(record.topic) if record.origin in UNCERTAIN else None
    node = None if topic is None else node_of(str(topic.id))
    if topic is None or node is None or node.mapped:
        return record
    if topic.device and _is_unborn(node, topic.device, record.since):
        first = _birth_after(node, topic.device, record.since)
        record = record._replace(unborn_until=record.offset if first is None else min(first.id, record.offset))
    if record.origin is not Origin.UNSEEN:
        return record
    birth = _birth_after(node, topic.device or "", record.offset)
    if birth is None:
        if not due(record.received, wait_ms, now):
            return None
        source = node.birth_sources.get(topic.device or "")
        if source is not None and _birth_after(node, "", record.offset) is not None:
            birth = source.birth_at(record.offset)  # the node has returned without this device
    return record if birth is None else record._replace(next_birth=birth.payload)


def _is_unborn(node: Node, device: str, offset: int) -> bool:
    """Tell whether an NBIRTH had ended the device's last birth at this offset."""
    source = node.birth_sources.get(device)
    last = None if source is None else source.birth_at(offset)
    following = None if last is None else _birth_after(node, "", last.id)
    return following is not None and following.id <= offset


def _birth_after(node: Node, device: str, offset: int) -> Birth | None:
    source = node.birth_sources.get(device)
    births = [] if source is None else source.births
    at = bisect_right(births, offset, key=birth_id)
    return births[at] if at < len(births) else None
