"""Record the behaviour of each Sparkplug node from its traffic, and persist it across restarts.

The core counts messages (``core/model/sparkplug_nodes.py``) and reports events. This module turns them into facts: the
node's identity, its connection settings and its loss windows. The windows of its absences are the unfilled
interruptions in the record of presence. Times are UTC ms.
"""

import json
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from typing import Final, cast, final

from gateway.broker.core.model.outcomes import JOIN_MS
from gateway.broker.core.model.presence import FILLED, RESTATED, Absence, Note
from gateway.broker.core.model.session import Connection, full_connection
from gateway.broker.core.model.sparkplug_nodes import (
    BORN,
    COMMAND,
    DIED,
    EARLY,
    LEFT,
    NBIRTH,
    TYPES,
    Event,
    Node,
    NodeTopic,
)
from gateway.broker.services.nodes.birth_facts import read_birth
from gateway.broker.services.nodes.facts import LossWindow, NodeFacts
from gateway.common.status.report import CONNECTION
from gateway.common.status.sparkplug import NodeFactsRow, NodeIdentity, NodeRow, OpenLoss
from gateway.common.util.periods import divided
from sparkplug import state
from sparkplug.scan import Scan

KEY: Final = "node "  # a row is "node GROUP/EDGE"
RESTART: Final = "restart"
HOST_OFFLINE: Final = "host_offline"
_STATE_PREFIXES: Final = ("spBv1.0/STATE/", "STATE/")
_JOINED_WINDOWS: Final = 4  # the latest, one of which a drop may extend
_CLIENT_IDS_MAX: Final = 100

type Counts = dict[str, dict[str, list[int]]]  # device ("" = the node) -> message type -> how many at QoS 0, 1, 2


@final
class Observed:
    """The observed state of one node.

    ``gap``: the start, end and size of a sequence gap that may still be filled.
    """

    def __init__(self, key: str) -> None:
        self.facts = NodeFacts(key)
        self.client: Connection | None = None
        self.connected = False
        self.why_away = ""  # RESTART or HOST_OFFLINE, which the record of presence does not tell apart from others
        self.gap: tuple[int, int, int] | None = None
        self.is_of_line = False  # it comes through an admitted line, which reports its absences and faults itself
        self.client_ids: set[str] = set()
        self.born_by: list[str] = []  # the last client ids that sent its NBIRTH, the latest last
        self.state_topics: list[str] = []  # that it subscribed to before its birth: those of its primary host
        # added to the core's counts, which begin at this start
        self.counts: Counts = {}
        self.resends = 0
        self.historical = 0
        self.total = -1  # messages when it was stored last

    def as_row(self) -> bytes:
        row = {
            "facts": self.facts.as_dict(),
            "counts": self.counts,
            "connected": self.connected,
            "away": None,  # 0.10.0 needs this key
            "why_away": self.why_away,
            "gap": self.gap,
            "born_by": self.born_by,
            "is_of_line": self.is_of_line,
        }
        return json.dumps(row, ensure_ascii=False, separators=(",", ":")).encode()


@final
@dataclass(eq=False)
class Observer:
    """Tracks the observed behaviour of all nodes, by "group/edge node". ``_retained`` returns the retained payload of a
    topic, and ``_rival_clients`` the clients that share a node's id.
    """

    _retained: Callable[[str], bytes] = lambda topic: b""
    _rival_clients: Callable[[Node], list[str]] = lambda node: []
    nodes: dict[str, Observed] = field(default_factory=dict)
    changed: set[str] = field(default_factory=set)
    on_gap: Callable[[str, int, int, int], None] = lambda node, from_ms, to_ms, missing: None
    _scan: Scan = field(default_factory=Scan)

    def load(self, rows: Iterable[tuple[str, bytes]]) -> list[str]:
        """Load the stored rows, and return a warning for each invalid one."""
        bad = []
        for key, data in rows:
            if not key.startswith(KEY):
                continue
            found = Observed(key[len(KEY) :])
            try:
                row = json.loads(data)
                found.facts = NodeFacts.from_dict(row["facts"])
                found.why_away = RESTART if row["connected"] else str(row.get("why_away", ""))
                if row.get("gap") is not None:  # nothing fills it any more
                    start, end, missing = (int(bound) for bound in row["gap"])
                    self._lost_in(found.facts, start, end, missing)
                    self.changed.add(found.facts.node)
                found.born_by = [str(client_id) for client_id in row.get("born_by", ())]
                found.is_of_line = bool(row.get("is_of_line"))
                counts = {device: dict(types) for device, types in row["counts"].items()}
            except ValueError, TypeError, KeyError, AttributeError:
                bad.append(f"ignoring invalid stored state of Sparkplug node {key[len(KEY) :]}")
                continue
            found.counts = counts
            found.resends, found.historical = found.facts.resends, found.facts.historical
            if found.facts.client_id:
                found.client_ids.add(found.facts.client_id)
            self.nodes[found.facts.node] = found
        return bad

    def of(self, key: str) -> Observed:
        found = self.nodes.get(key)
        if found is None:
            found = self.nodes[key] = Observed(key)
        return found

    def is_of_line(self, key: str) -> bool:
        return key in self.nodes and self.nodes[key].is_of_line

    def forget(self, key: str) -> None:
        """Forget a node that the core has evicted."""
        self.nodes.pop(key, None)
        self.changed.discard(key)

    def event(self, event: Event) -> None:
        """Handle a node event from the core."""
        if event.kind in (BORN, EARLY) and event.connection is not None:
            self.of(event.node.key).is_of_line = event.connection.stamping.takes_rules
        if event.kind == BORN:
            self._born(event)
        elif event.kind == LEFT:
            self._left(event)
        if event.kind in (DIED, LEFT):
            self._check_host(event)

    def _check_host(self, event: Event) -> None:
        """A node that stops because its primary host is offline may lose data, although it leaves in good order."""
        seen = self.of(event.node.key)
        if any(_says_offline(self._retained(topic)) for topic in seen.state_topics):
            seen.why_away = HOST_OFFLINE
            self.changed.add(event.node.key)

    def _born(self, event: Event) -> None:
        seen = self.of(event.node.key)
        facts = seen.facts
        fresh = event.connection is not None and event.connection is not seen.client
        if event.connection is not None and fresh:
            self._connected(seen, event.node, full_connection(event.connection), event.bd_seq)
        seen.connected = True
        seen.born_by = [*event.node.clients.former, event.node.clients.current]
        session = None if event.connection is None else full_connection(event.connection).session
        if session is not None:
            seen.state_topics = [name for name in session.subscriptions if name.startswith(_STATE_PREFIXES)]
        if facts.rebirths_answered < facts.rebirths_asked:
            facts.rebirths_answered = facts.rebirths_asked
        if event.source is not None and event.source.births:
            former_firmware = facts.firmware
            read_birth(facts, event.source.births[-1].payload)
            if former_firmware and facts.firmware != former_firmware:
                self._forget_evidence(event.node)
        if fresh:
            self.refresh(event.node).facts.note_raised()
            facts.mark()
        self.changed.add(event.node.key)

    def take_note(self, key: str, note: Note) -> None:
        """Add a node's interruption to its loss windows, or take the time that its buffer has filled out of them."""
        seen = self.nodes.get(key)
        if seen is None or note.cause == RESTATED:
            return
        if note.cause == FILLED:
            seen.facts.loss_windows = [rest for one in seen.facts.loss_windows for rest in _unfilled(one, note)]
            seen.total = -1  # so it is stored with the counters
            return
        if why := _why_lost(seen, note.cause):
            seen.facts.lost(LossWindow(note.first, note.last, why))
        seen.why_away = ""
        self.changed.add(key)

    def unbuffered(self, nodes: Iterable[Node]) -> list[str]:
        """Return those of the nodes that are connected, and are not known to keep their data while offline."""
        connected = [node for node in nodes if node.is_online() and not node.mapped and not self.is_of_line(node.key)]
        return [node.key for node in connected if not _has_buffer(self.refresh(node))]

    def _forget_evidence(self, node: Node) -> None:
        """Forget the probe, and the retransmitted and historical messages, because new firmware may have no buffer."""
        seen = self.refresh(node)
        seen.facts.measured = None
        seen.resends -= seen.facts.resends
        seen.historical -= seen.facts.historical
        self.refresh(node)

    def mark(self, node: Node) -> None:
        """Restart a node's per-QoS message counts."""
        self.refresh(node).facts.mark()

    def _connected(self, seen: Observed, node: Node, client: Connection, bd_seq: int) -> None:
        facts = seen.facts
        seen.client = client
        facts.connects += 1
        connect = client.connect
        if connect is None:
            return
        facts.client_id = client.session.client_id if client.session is not None else connect.client_id
        if len(seen.client_ids) < _CLIENT_IDS_MAX:
            seen.client_ids.add(facts.client_id)
        facts.client_ids = max(facts.client_ids, len(seen.client_ids))
        facts.mqtt_version = connect.version
        facts.keep_alive_s = connect.keep_alive
        expires = connect.properties is None or connect.properties.session_expiry_interval <= 0
        facts.clean = connect.clean_start and (connect.version < 5 or expires)
        facts.will_qos = None
        will = connect.will
        if will is not None and will.topic.decode() == f"spBv1.0/{node.group}/NDEATH/{node.edge}":
            facts.will_qos = will.qos
            if self._scan.read(will.payload, True) and self._scan.bd_seq == bd_seq and bd_seq >= 0:
                facts.bdseq_match += 1
            else:
                facts.bdseq_differ += 1

    def _left(self, event: Event) -> None:
        seen = self.of(event.node.key)
        seen.connected = False
        seen.client = None
        self.changed.add(event.node.key)

    def gap(self, node: Node, span: tuple[int, int, int] | None) -> None:
        """Record an open sequence gap, or None once it is filled. It is stored, so that a crash cannot hide it."""
        seen = self.of(node.key)
        if (seen.gap is None) is not (span is None):  # one that grows is not written again and again
            self.changed.add(node.key)
        seen.gap = span

    def hole(self, node: Node, from_ms: int, to_ms: int, missing: int) -> None:
        """Record a sequence gap that was not filled: ``missing`` messages, or that plus a multiple of 256."""
        self._lost_in(self.of(node.key).facts, from_ms, to_ms, missing)
        self.gap(node, None)
        self.changed.add(node.key)

    def _lost_in(self, facts: NodeFacts, from_ms: int, to_ms: int, missing: int) -> None:
        facts.seq_gaps += 1
        facts.lost(LossWindow(from_ms, to_ms, "seq_gap", missing))
        self.on_gap(facts.node, from_ms, to_ms, missing)

    def dropped(self, key: str, from_ms: int, to_ms: int, reason: str, messages: int) -> None:
        """Record that a queue has dropped messages of a node. A window that only grows is stored with the counters."""
        seen = self.nodes.get(key)
        if seen is None:
            return
        for window in seen.facts.loss_windows[-_JOINED_WINDOWS:]:
            if window.why == reason and window.from_ms - JOIN_MS <= to_ms and from_ms <= window.to_ms + JOIN_MS:
                window.from_ms, window.to_ms = min(window.from_ms, from_ms), max(window.to_ms, to_ms)
                window.messages = (window.messages or 0) + messages
                seen.total = -1
                return
        seen.facts.lost(LossWindow(from_ms, to_ms, reason, messages))
        self.changed.add(key)

    def asked(self, key: str) -> None:
        """Record that the node was asked for a rebirth."""
        self.of(key).facts.rebirths_asked += 1
        self.changed.add(key)

    def doubted(self, key: str) -> None:
        self.of(key).facts.doubts += 1
        self.changed.add(key)

    def upgraded(self, node: Node) -> None:
        """Record that a node has had time to apply an upgrade of its QoS."""
        facts = self.refresh(node).facts
        if not facts.data_qos():  # data at QoS 0 may have been on its way; a proof of success must stay
            facts.mark()
        facts.upgrade_written = facts.data_counts()
        self.changed.add(node.key)

    def refresh(self, node: Node) -> Observed:
        """Copy the core's message counters into the node's ``NodeFacts``."""
        seen = self.of(node.key)
        facts = seen.facts
        facts.qos = {}
        for _, kind, counts in _counted(seen, node.sources):
            total = facts.qos.setdefault(kind, [0, 0, 0])
            for qos in (0, 1, 2):
                total[qos] += counts[qos]
        facts.resends = seen.resends + sum(source.resent for source in node.sources)
        facts.historical = seen.historical + sum(source.historical for source in node.sources)
        return seen

    def row(self, node: Node) -> bytes:
        """Return the row to store for a node."""
        seen = self.refresh(node)
        stored = Observed(node.key)
        stored.facts, stored.connected, stored.gap = seen.facts, seen.connected, seen.gap
        stored.born_by, stored.why_away, stored.is_of_line = seen.born_by, seen.why_away, seen.is_of_line
        for device, kind, counts in _counted(seen, node.sources):
            stored.counts.setdefault(device, {})[kind] = counts
        seen.total = _total(node)
        return stored.as_row()

    def has_seen(self, node: Node) -> bool:
        """The core also makes a node when its topic is only looked up, as by a resend after it was retired."""
        return node.key in self.nodes or node.is_in_use() or _total(node) > 0

    def counted(self, node: Node) -> bool:
        """Return whether messages arrived since the node was last stored."""
        return self.has_seen(node) and self.of(node.key).total != _total(node)

    def identity(self, node: Node) -> NodeIdentity:
        client_id = self.of(node.key).facts.client_id
        return {"node": node.key, "client_id": client_id, "rival_clients": self._rival_clients(node)}

    def report(self, node: Node, absence: Absence | None = None) -> NodeRow:
        """Return a node's status report."""
        seen = self.refresh(node)
        devices: Counts = {}
        for device, kind, counts in _counted(seen, node.sources):
            if device:
                devices.setdefault(device, {})[kind] = counts
        away: OpenLoss | None = None
        if absence is not None and (why := _why_lost(seen, absence.cause)):
            away = {"from_ms": absence.since, "why": why}
        return {
            **cast(NodeFactsRow, seen.facts.as_dict()),
            "connected": node.connection is not None,
            "born": node.born,
            "without_birth": node.sends_without_birth(),
            "in_doubt": node.in_doubt,
            "rival_clients": self._rival_clients(node),
            "bd_seq": node.bd_seq if node.bd_seq >= 0 else None,
            "next_seq": node.expected_seq if node.expected_seq >= 0 else None,
            "missing": sorted(node.missing_seqs),
            "heard_ms": node.last_heard_utc or None,
            "late": sum(source.late for source in node.sources),
            "repeated": sum(source.repeated for source in node.sources),
            "unreadable": sum(source.unreadable for source in node.sources),
            "rebirth": any(source.rebirth for source in node.sources if source.kind == NBIRTH),
            "loss_open": away,
            "devices": devices,
        }


def _says_offline(payload: bytes) -> bool:
    host_state = state.decode_or_none(payload, legacy=True)
    return host_state is not None and not host_state.online


def _counted(seen: Observed, sources: Iterable[NodeTopic]) -> list[tuple[str, str, list[int]]]:
    """Return (device, message type, counts by QoS), including the counts from before this start."""
    found: Counts = {device: {kind: list(n) for kind, n in types.items()} for device, types in seen.counts.items()}
    for source in sources:
        if source.kind >= COMMAND or not source.qos0 + source.qos1 + source.qos2:
            continue
        counts = found.setdefault(source.device, {}).setdefault(TYPES[source.kind], [0, 0, 0])
        for qos, n in enumerate((source.qos0, source.qos1, source.qos2)):
            counts[qos] += n
    return [(device, kind, counts) for device, types in found.items() for kind, counts in types.items()]


def _has_buffer(seen: Observed) -> bool:
    """Tell whether the node keeps its data while it is offline, or another gateway does so for it."""
    record = None if seen.client is None else seen.client.client_record
    return (record is not None and record.is_gateway) or seen.facts.keeps_data()


def _why_lost(seen: Observed, cause: str) -> str:
    """Return the cause of the loss window for an interruption, or "" if the node has left in good order."""
    return seen.why_away or (CONNECTION if cause == CONNECTION else "")


def _unfilled(window: LossWindow, filled: Note) -> list[LossWindow]:
    if window.why not in (CONNECTION, RESTART, HOST_OFFLINE):
        return [window]
    _inside, outside = divided((window.from_ms, window.to_ms), [(filled.first, filled.last)])
    return [LossWindow(first, last, window.why) for first, last in outside]


def _total(node: Node) -> int:
    return sum(source.qos0 + source.qos1 + source.qos2 for source in node.sources)
