"""Classify Sparkplug messages as live, late or duplicate, and detect sequence gaps.

The payload is only scanned, for its sequence number, timestamp and bdSeq. Collectors get the result as user properties.
"""

from typing import Final

from mypy_extensions import i64

from gateway.core.base.counters import EXPIRED
from gateway.core.base.ingest_properties import PREFIX, tail_of
from gateway.core.model.broker_state import Core
from gateway.core.model.message import Message
from gateway.core.model.session import Client, Route
from gateway.core.model.sparkplug_nodes import (
    BORN,
    COMMAND,
    DBIRTH,
    DIED,
    EARLY,
    FILLED,
    GAP,
    LEFT,
    NBIRTH,
    NCMD,
    NDEATH,
    OLD_BIRTH,
    REQUEST_BYTES_MAX,
    REQUESTS_MAX,
    STALE_DEATH,
    Event,
    Node,
    Source,
)
from gateway.mqtt.user_properties import without_prefix

LIVE: Final = 0
LATE: Final = 1
REPEATED: Final = 2

IDS_KEY: Final = "ingest.ids"  # meta key: ids below it may have been used
ID_BLOCK: Final = 65_536
SEQ: Final = 256
AHEAD_MS: Final = 60_000  # tolerated skew of a node's clock


def reserve(core: Core) -> None:
    """Persist ingest ids in blocks before use, so that a crash never reuses one."""
    if core.nodes.ids_wanted - core.log.next_seq < ID_BLOCK // 2:
        core.nodes.ids_wanted = core.log.next_seq + ID_BLOCK
        wanted: int = core.nodes.ids_wanted
        core.commit.meta[IDS_KEY] = wanted
        core.commit.ids_end = wanted
        core.commit.urgent = True


def for_collectors(core: Core, m: Message, late: i64, now: i64) -> Message:
    """Copy a message for collectors: at least QoS 1, sent only after its commit, with its log offset as ingest id."""
    reserve(core)
    core.nodes.ingested = True
    qos: int = m.qos
    made = Message(m.topic, m.payload, qos if qos else 1, m.retain, without_prefix(m.props, PREFIX), m.deadline)
    made.received = now + core.nodes.utc_offset_ms
    made.tail = tail_of(m.qos, late, core.nodes.utc_exact)
    made.waits = True
    return made


def classify(core: Core, c: Client | None, source: Source, payload: bytes, qos: i64, now: i64) -> i64:
    """Record a node's message (not a command); return LIVE, LATE or REPEATED (not to be delivered).

    ``c`` is None for a will. Call it once, after the message has passed backpressure.
    """
    node = source.node
    kind = source.kind
    source.count(qos)
    scan = core.nodes.scan
    if not scan.read(payload, kind == NBIRTH or kind == NDEATH) or (kind <= DBIRTH and not payload):
        source.unreadable += 1
        if kind > DBIRTH:
            return LIVE
        source.late += 1  # an unreadable birth does not replace the current one
        return LATE
    if kind == NDEATH:
        return on_death(core, source, now)
    if scan.historical:
        source.historical += 1
    if qos and scan.seq >= 0 and scan.timestamp > 0 and is_duplicate(node, c, source, payload, scan.seq):
        source.repeated += 1
        return REPEATED
    if kind == NBIRTH:
        verdict = on_birth(core, c, source, now)
    else:
        verdict = on_data(core, c, source, now)
    if verdict == LATE:
        source.late += 1
    else:
        node.heard = now + core.nodes.utc_offset_ms
        tap = node.tap
        if tap is not None:
            tap.note(source.kind, source.device, payload)
    return verdict


def is_duplicate(node: Node, c: Client | None, source: Source, payload: bytes, seq: i64) -> bool:
    """Detect a duplicate by topic, sequence number and payload, which includes its timestamp.

    Sequence numbers wrap around, so a message with the expected number is not a duplicate.
    """
    hashes = node.hashes
    if hashes is None:
        hashes = [0] * SEQ
        node.hashes = hashes
        node.epochs = [-1] * SEQ
    found = hash(payload) ^ source.salt
    at: int = seq
    epoch: int = node.epoch
    in_order = seq == node.expected and node.epochs[at] == epoch
    if hashes[at] == found and node.epochs[at] >= 0 and not in_order:
        if node.client is not c or node.epochs[at] != epoch:
            source.resent += 1
        return True
    hashes[at] = found
    node.epochs[at] = epoch + 1 if source.kind == NBIRTH else epoch
    return False


def emit(core: Core, kind: int, node: Node, source: Source | None, now: i64, a: i64, b: i64) -> None:
    at: int = now + core.nodes.utc_offset_ms
    first: int = a
    second: int = b
    core.nodes.events.append(Event(kind, node, source, at, first, second))


def on_death(core: Core, source: Source, now: i64) -> i64:
    """Handle NDEATH; ignore one of another session [tck-id-operational-behavior-edge-node-birth-sequence-wait]."""
    node = source.node
    bd_seq = core.nodes.scan.bd_seq
    if node.born and bd_seq >= 0 and node.bd_seq >= 0 and bd_seq != node.bd_seq:
        source.late += 1
        emit(core, STALE_DEATH, node, source, now, bd_seq, node.bd_seq)
        return LATE
    if node.born:
        emit(core, DIED, node, source, now, bd_seq, node.bd_seq)
    node.born = False
    node.dead_bd_seq = bd_seq
    node.expected = -1
    node.missing = set()
    return LIVE


def was_ahead(core: Core, node: Node, now: i64) -> bool:
    """Tell whether the birth is dated in the future, which means that the node's clock was set back since."""
    return core.nodes.utc_exact and node.birth_time > now + core.nodes.utc_offset_ms + AHEAD_MS


def on_birth(core: Core, c: Client | None, source: Source, now: i64) -> i64:
    node = source.node
    scan = core.nodes.scan
    time = scan.timestamp
    same = c is not None and node.client is c
    if same and node.born and 0 < time < node.birth_time and not was_ahead(core, node, now):
        emit(core, OLD_BIRTH, node, source, now, time, node.birth_time)
        return LATE
    doubtful = not node.born and scan.bd_seq >= 0 and scan.bd_seq == node.dead_bd_seq
    if c is not None and not same:
        old = node.client
        if old is not None and node in old.nodes:
            old.nodes.remove(node)
        c.nodes.append(node)
    node.client = c
    node.speaker = None
    node.born = True
    node.epoch += 1
    node.bd_seq = scan.bd_seq
    node.dead_bd_seq = -1
    node.birth_time = time
    node.newest = time
    node.expected = -1 if scan.seq < 0 else (scan.seq + 1) % SEQ
    node.missing = set()
    node.early = False
    source.rebirth = scan.rebirth
    emit(core, BORN, node, source, now, 1 if doubtful else 0, scan.bd_seq)
    return LIVE


def on_data(core: Core, c: Client | None, source: Source, now: i64) -> i64:
    """Classify any message other than NBIRTH and NDEATH."""
    node = source.node
    scan = core.nodes.scan
    if not node.born or node.client is None:
        if not node.early:
            node.early = True
            node.speaker = c
            emit(core, EARLY, node, source, now, scan.seq, 0)
        return LATE
    time = scan.timestamp
    seq = scan.seq
    expected = node.expected
    if seq < 0 or expected < 0:
        if seq >= 0:
            node.expected = (seq + 1) % SEQ
        return LATE if scan.historical or 0 < time < node.birth_time else LIVE
    if seq == expected:
        node.expected = (seq + 1) % SEQ
        if time > node.newest:
            node.newest = time
        return LATE if scan.historical else LIVE
    ahead = (seq - expected + SEQ) % SEQ
    if scan.historical or 0 < time < node.birth_time or (ahead >= SEQ // 2 and 0 < time < node.newest):
        if source.kind == DBIRTH:
            emit(core, OLD_BIRTH, node, source, now, time, node.birth_time)
        found: int = seq
        if found in node.missing:
            node.missing.remove(found)
            if not node.missing:
                emit(core, FILLED, node, source, now, 0, 0)
        return LATE
    emit(core, GAP, node, source, now, expected, seq)
    at = expected
    while at != seq:
        left_out: int = at
        node.missing.add(left_out)
        at = (at + 1) % SEQ
    node.expected = (seq + 1) % SEQ
    if time > node.newest:
        node.newest = time
    return LIVE


def connection_ended(core: Core, c: Client, clean: bool, now: i64) -> None:
    """Detach the connection's nodes, which now need a new birth."""
    for node in c.nodes:
        emit(core, LEFT, node, None, now, 1 if clean else 0, 0)
        node.client = None
    c.nodes = []


def reset_duplicates(core: Core) -> None:
    """Reset duplicate detection after publishes were refused, so that their retransmissions are accepted."""
    for node in core.nodes.by_key.values():
        node.forget()


def admits_command(core: Core, source: Source, payload: bytes) -> bool:
    """Show the replay a command of the primary host, which may be a rebirth request.

    Return False, and count it as expired, if the host has made it for earlier births of the node.
    """
    requests = core.nodes.host_requests
    if source.kind == NCMD and len(payload) <= REQUEST_BYTES_MAX and len(requests) < REQUESTS_MAX:
        requests.append((source.topic, payload))
        core.nodes.news = True
    if source.kind < COMMAND or not source.node.outdated:
        return True
    core.nodes.host_commands_dropped += 1
    core.ledger.drop(0, EXPIRED, 1)
    return False


def command_deadline(core: Core, route: Route, deadline: i64, now: i64) -> i64:
    """Cap the expiry of NCMD and DCMD, since a late command can do harm."""
    source = route.source
    if source is None or source.kind < COMMAND or not core.limits.command_expiry_ms:
        return deadline
    last = now + core.limits.command_expiry_ms
    return min(deadline, last) if deadline else last
