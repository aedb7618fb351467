"""Schedule rebirth requests: wait briefly for missing messages, then send one request within the rate limit.

A rebirth restores current values, not history, so the gap is recorded first.
"""

from collections.abc import Callable, Mapping
from typing import Final, final

from gateway.broker.core.model.sparkplug_nodes import (
    BORN,
    DIED,
    DOUBT,
    EARLY,
    FILLED,
    FORGOTTEN,
    GAP,
    LEFT,
    NBIRTH,
    Event,
    Node,
)
from gateway.broker.features.bridge_port import BridgePort
from gateway.broker.services.nodes.compressed_payloads import MARK, inflated
from gateway.broker.services.nodes.observer import Observer
from gateway.common.base.identity import quoted
from sparkplug._metrics.metric_table import REBIRTH
from sparkplug.commands import encode_command
from sparkplug.datatypes import DataType
from sparkplug.model import Metric, PayloadError
from sparkplug.rebirth import Rebirths
from sparkplug.scan import Scan

_BURST: Final = 10  # requests at once
_MINUTE_MS: Final = 60_000
_DOUBT_MS: Final = 30_000  # between two requests to a node whose every birth raises a doubt
_ANSWER_MS: Final = 60_000  # a birth within this time after a request is its answer
_UNDEFINED_MAX: Final = 20_000  # remembered for all nodes
_IN_DOUBT: Final = (
    "Sparkplug node {}: its messages may be live or a backlog, so they count as history until a rebirth or its "
    "sequence decides; values whose names are uncertain become dead letters"
)


@final
class _Gap:
    """A sequence gap that late messages may still fill."""

    def __init__(self, node: Node, due: int, from_ms: int, to_ms: int) -> None:
        self.node = node
        self.due = due  # gateway ms
        self.from_ms = from_ms
        self.to_ms = to_ms
        self.missing = 0


@final
class RebirthScheduler:
    """Schedules rebirth requests. ``reorder_ms``: how long a message may be missing. At most ``per_minute`` requests
    for all nodes; 0 = none.
    """

    def __init__(self, port: BridgePort, observer: Observer) -> None:
        self.reorder_ms = 2000
        self._port = port
        self._observer = observer
        self._per_minute = 0
        self._rebirths: Rebirths[str] = Rebirths()
        self._holes: dict[str, _Gap] = {}
        # By node in doubt: when to ask for a rebirth, and whether to ask even if the doubt has ended by then.
        self._doubts: dict[Node, tuple[int, bool]] = {}
        self._doubted: dict[str, int] = {}  # when they were last asked for that reason
        self._answering: dict[str, int] = {}  # when they were asked; a death may be part of the answer, a birth ends it
        self._undefined: dict[str, set[int]] = {}  # hashes of the undefined metrics for which they were asked
        self._undefined_count = 0
        self._early: dict[str, int] = {}  # nodes whose data came without a birth -> gateway ms when they are asked

    def configure(self, reorder_ms: int, per_minute: int) -> None:
        self.reorder_ms = reorder_ms
        if per_minute != self._per_minute:
            self._per_minute = per_minute
            every_ms = max(1, _MINUTE_MS // per_minute) if per_minute else _MINUTE_MS
            self._rebirths = Rebirths(_BURST, every_ms)

    def event(self, event: Event, now: int) -> None:
        """Handle a node event; ``now`` is monotonic time in ms."""
        key, kind = event.node.key, event.kind
        if kind == GAP:
            hole = self._holes.get(key)
            if hole is None:
                hole = _Gap(event.node, now + self.reorder_ms, event.last_heard_utc or event.at, event.at)
                self._holes[key] = hole
            hole.to_ms = event.at
            hole.missing += event.missing_messages
            self._observer.gap(event.node, (hole.from_ms, hole.to_ms, hole.missing))
        elif kind == FILLED:
            self._holes.pop(key, None)
            self._observer.gap(event.node, None)
        elif kind == EARLY:
            self._early[key] = now + self.reorder_ms
        elif kind == DOUBT:
            due = max(now + self.reorder_ms, self._doubted.get(key, -_MINUTE_MS) + _DOUBT_MS)
            due, anyway = self._doubts.get(event.node, (due, False))
            self._doubts[event.node] = due, anyway or event.live_was_taken_for_late
        elif kind == FORGOTTEN:
            self._doubted.pop(key, None)
            self._early.pop(key, None)
            self._holes.pop(key, None)
            self._rebirths.done(key)
            self._answering.pop(key, None)
            self._forget_undefined(key)
        elif kind in (BORN, DIED, LEFT):
            self._doubts.pop(event.node, None)
            self._early.pop(key, None)
            self._close(key)
            self._rebirths.done(key)
            if kind == BORN:
                self._born(key, event.repeats_dead_bd_seq, now)

    def _born(self, key: str, repeats_bd_seq: bool, now: int) -> None:
        asked_at = self._answering.pop(key, None)
        if asked_at is not None and now - asked_at <= _ANSWER_MS:
            return
        self._forget_undefined(key)  # the node may have restarted, and add the same metrics again
        if repeats_bd_seq:
            self._rebirths.want(key)  # the birth may be one of before the death: only a fresh one is believed

    def _forget_undefined(self, key: str) -> None:
        self._undefined_count -= len(self._undefined.pop(key, ()))

    def _close(self, key: str) -> Node | None:
        """Close a gap that will no longer be filled."""
        hole = self._holes.pop(key, None)
        if hole is None:
            return None
        left = len(hole.node.missing_seqs)
        self._observer.hole(hole.node, hole.from_ms, hole.to_ms, min(hole.missing, left) if left else hole.missing)
        hole.node.stop_awaiting_gap()
        return hole.node

    def move_gaps(self, moved: Callable[[int], int]) -> None:
        """Change the times of the open gaps after a step of the clock."""
        for key, hole in self._holes.items():
            hole.from_ms, hole.to_ms = moved(hole.from_ms), moved(hole.to_ms)
            self._observer.gap(hole.node, (hole.from_ms, hole.to_ms, hole.missing))
            self._observer.changed.add(key)

    def want(self, node: Node) -> None:
        """Schedule a rebirth request for this node."""
        self._rebirths.want(node.key)

    def want_definitions(self, node: Node, undefined: Mapping[str, int]) -> None:
        """Schedule one request for metrics that the births lack, each given with the offset of its message.

        Every reader reports them, for every message. A node whose answer lacks them too is not asked again.
        """
        source = node.birth_sources.get("")
        born = source.births[-1].offset if source is not None and source.births else 0
        new = {hash(label) for label, offset in undefined.items() if offset >= born}
        new -= self._undefined.get(node.key, set())
        if not new:
            return
        self._rebirths.want(node.key)
        self._undefined.setdefault(node.key, set()).update(new)
        self._undefined_count += len(new)
        if self._undefined_count > _UNDEFINED_MAX:
            self._forget_undefined(max(self._undefined, key=lambda key: len(self._undefined[key])))

    def tick(self, now: int) -> None:
        for key in [key for key, hole in self._holes.items() if hole.due <= now]:
            if self._close(key) is not None:
                self._rebirths.want(key)
        for key in [key for key, due in self._early.items() if due <= now]:
            if self._listens(key):  # a node that sends its buffer first may subscribe only afterwards
                del self._early[key]
                self._rebirths.want(key)
        for node in [node for node, (due, _) in self._doubts.items() if due <= now]:
            _due, ask_anyway = self._doubts.pop(node)
            if ask_anyway or node.in_doubt:
                self._doubted[node.key] = now
                self._port.warn(node.key, _IN_DOUBT.format(quoted(node.key)))
                self._observer.doubted(node.key)
                self._rebirths.want(node.key)
        if not self._per_minute:
            self._rebirths.clear()
            return
        for key in self._rebirths.grant(now):
            self.ask(key, now)

    def ask(self, key: str, now: int) -> bool:
        """Send the rebirth request now. Return False if the node is offline, is not subscribed, or has no rebirth
        metric.

        Some libraries disconnect on a request that they do not know.
        """
        node = self._port.node(key)
        if node is None:
            return False
        if not can_rebirth(node) or not self._listens(key):
            self._rebirths.done(key)
            if node.reported_early_data and can_rebirth(node):
                self._early[key] = now + self.reorder_ms
            return False
        utc_ms = self._port.state_port.utc_ms(now)
        payload = encode_command([Metric(REBIRTH, None, utc_ms, DataType.Boolean, True)], utc_ms)
        self._port.publish(_command_topic(node), payload, 0, False, now)
        node.note_rebirth_request()
        self._answering[key] = now
        self._observer.asked(key)
        return True

    def _listens(self, key: str) -> bool:
        node = self._port.node(key)
        return node is not None and self._port.listens(node, _command_topic(node))


def _command_topic(node: Node) -> str:
    return f"spBv1.0/{node.group}/NCMD/{node.edge}"


def can_rebirth(node: Node) -> bool:
    """Tell whether the node's birth has the rebirth metric, without which it ignores requests."""
    births = [source for source in node.sources if source.kind == NBIRTH and source.births]
    return not births or any(source.rebirth or _has_compressed_rebirth(source.births[-1].payload) for source in births)


def _has_compressed_rebirth(birth: bytes) -> bool:
    scan = Scan()
    try:
        return MARK in birth and scan.read(inflated(birth), True) and scan.rebirth
    except PayloadError:
        return False
