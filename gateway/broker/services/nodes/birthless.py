"""Name the nodes that send data without an NBIRTH. Some libraries reconnect without a new birth, or never send one."""

from collections.abc import Iterable
from typing import Final

from gateway.broker.core.model.sparkplug_nodes import Node
from gateway.common.base.birth_limits import BIRTH_MISSED_MS, BIRTH_WAIT_MS_MAX
from gateway.common.base.ingest_properties import UNSEEN

NAMED_MAX: Final = 20  # nodes that the health names
RETURN_MS: Final = 300_000  # after the gateway's start, for a node to connect and send again


def owing_births(nodes: Iterable[Node], utc_ms: int) -> list[str]:
    """Name the first nodes whose data needs a birth, and which are not busy sending a buffer."""
    found = []
    for node in nodes:
        if node.needs_birth and utc_ms - node.buffer_heard_utc >= BIRTH_MISSED_MS:
            data_waits = node.late_sequence.origin == UNSEEN and utc_ms - node.unborn_heard_utc < BIRTH_WAIT_MS_MAX
            if data_waits or node.sends_without_birth():
                found.append(node.key)
    return sorted(found)[:NAMED_MAX]


def still_owes_births(node: Node | None, uptime_ms: int) -> bool:
    """Judge a node that the health has named. Neither its reconnection nor the gateway's restart is a recovery."""
    if node is not None and node.sends_without_birth():
        return True
    is_born = node is not None and node.born and node.connection is not None
    return not is_born and uptime_ms < RETURN_MS
