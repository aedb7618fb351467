"""Shared helpers of the core's unit tests: an in-memory broker and its clients."""

from typing import Any

from gateway.broker.core.model.backlog import Backlog
from gateway.broker.core.model.broker_state import Core
from gateway.broker.core.model.retained import Retained
from gateway.broker.core.model.session import Session
from gateway.common.base.counters import Ledger
from gateway.common.base.topics import Trie
from tests.conformance.client import Client
from tests.support.core.memory import MemoryBroker


def broker(**limits: Any) -> MemoryBroker:
    """Return a broker that never delivers before the commit, so each message goes through the log. ``limits`` are set
    by field name.
    """
    made = MemoryBroker({})
    made.limits.commit_window_ms = 0
    for name, value in limits.items():
        assert hasattr(made.limits, name), name
        setattr(made.limits, name, value)
    return made


def connect(
    b: MemoryBroker, name: str, version: int = 5, clean: bool = False, expiry: int | None = 1000, **options: Any
) -> Client:
    client = Client(b.open(), version)
    if version == 5:
        options["expiry"] = expiry
    client.send_connect(name, clean=clean, **options)
    client.connack = client.expect("CONNACK", reason=0)
    return client


def core_of(b: MemoryBroker) -> Core:
    return b.router.core


def session_of(b: MemoryBroker, name: str) -> Session:
    return b.router.core.sessions[name]


def backlog_of(b: MemoryBroker, name: str) -> Backlog:
    found = session_of(b, name).backlog
    assert found is not None
    return found


def fill(b: MemoryBroker, topic: str, count: int, qos: int = 1, start: int = 0) -> None:
    """Publish ``count`` messages with their numbers as payloads, completing each QoS handshake."""
    publisher = connect(b, "filler", clean=True, expiry=0)
    for number in range(start, start + count):
        publisher.put(topic, str(number).encode(), qos)
    publisher.disconnect()


def pretend_usage(b: MemoryBroker, size: int) -> None:
    """Make the store report the given log size in bytes, until the next commit."""
    b.router.core.quota.log_bytes = size
    b.router.on_store_usage(size, b.now)


def trie_nodes(trie: Trie) -> int:
    """Count the trie's nodes by walking all of them, including the root and those without wildcards."""
    count = len(trie._exact)
    open_nodes = [trie._root]
    while open_nodes:
        node = open_nodes.pop()
        count += 1
        open_nodes.extend(node.children.values())
        if node.plus is not None:
            open_nodes.append(node.plus)
    return count


def retained_levels(retained: Retained) -> int:
    levels = [retained._root]
    for level in levels:
        levels.extend(level.children.values())
    return len(levels)


def unaccounted(ledger: Ledger, sid: int, matched: int, acknowledged: int, held: int) -> int:
    """Count a session's messages that are neither acknowledged, inflight or queued (``held``), nor dropped."""
    return matched - acknowledged - held - ledger.dropped(sid)
