"""The Sparkplug bridge: handles the core's node events, stores each node's observed state, and requests rebirths."""

import base64
from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Final, cast, final

from gateway.broker.core.model.presence import Absence, Note
from gateway.broker.core.model.sparkplug_nodes import BORN, DBIRTH, FORGOTTEN, NBIRTH, TYPES, Node
from gateway.broker.features.bridge_port import BridgePort
from gateway.broker.report.recorder import Recorder
from gateway.broker.report.records import RecordedStep
from gateway.broker.services.nodes.birthless import owing_births
from gateway.broker.services.nodes.host_state import KEY as HOST_KEY
from gateway.broker.services.nodes.host_state import HostState
from gateway.broker.services.nodes.observer import KEY, RESTART, Observer
from gateway.broker.services.nodes.qos_upgrades import BridgeError, QosUpgrades
from gateway.broker.services.nodes.rebirths import RebirthScheduler, can_rebirth
from gateway.common.settings.groups.source_parts import node_filter
from gateway.common.settings.table import Settings
from gateway.common.status.sparkplug import Measured, NodeCommand, NodeIdentity, NodeMessages, NodeRow, NodeTotals

COUNTERS_MS: Final = 30_000  # interval at which the nodes' counters are stored
LOOKING_MS: Final = 30_000  # how long a node's messages are kept after a request for its values
NAME_MAX: Final = 100  # of a profile
ROUND_MAX: Final = 200  # nodes whose counters one tick may store


@final
class Bridge:
    """Tracks Sparkplug nodes and requests rebirths.

    All methods run on the event loop; ``now`` is monotonic time in ms.
    """

    def __init__(self, port: BridgePort, rows: Iterable[tuple[str, bytes]], recorder: Recorder | None = None) -> None:
        found = [(key, data) for key, data in rows if key.startswith((KEY, HOST_KEY))]
        self.observer = Observer(port.retained, port.rival_clients)
        self._recorder = recorder
        if recorder is not None:
            self.observer.on_gap, recorder.on_node_loss = recorder.sequence_gap, self.observer.dropped
            recorder.on_step = self._clock_stepped
            recorder.presences.listeners.append(self._take_note)
        self.notes = self.observer.load(found)
        self._keys: dict[str, str] = {}  # of the nodes by their sources; a replacement has that of the former node
        for key, seen in self.observer.nodes.items():
            port.restore_clients(key, seen.born_by)
            if recorder is not None and seen.why_away == RESTART and seen.facts.connects and not seen.is_of_line:
                recorder.presences.expect(port.source_of(key), recorder.previous_end)
        self._port = port
        self._host = HostState(port, dict(found).get(HOST_KEY, b"").decode(errors="replace"))
        self._rebirths = RebirthScheduler(port, self.observer)
        self.upgrades = QosUpgrades(port, self.observer)
        self._counters_at = 0
        self._round: list[Node] = []  # nodes whose counters are still to be stored
        self._looked_at: dict[str, tuple[Node, int]] = {}  # nodes whose values are requested, with the expiry time

    def _take_note(self, note: Note) -> None:
        if note.device is None and note.source in self._keys:
            self.observer.take_note(self._keys[note.source], note)

    def _clock_stepped(self, step: RecordedStep) -> None:
        """Move the times at which open sequence gaps begin, so that they end by the same clock."""
        for node in self._port.nodes():
            node.note_heard(node.last_heard_utc and step.time(node.last_heard_utc))
        self._rebirths.move_gaps(step.time)

    def configure(self, settings: Settings, now: int) -> None:
        self._keys = {self._port.source_of(key): key for key in self.observer.nodes}
        self._host.configure(settings.bridge_host_id, now)
        self._rebirths.configure(settings.bridge_reorder_timeout, settings.bridge_rebirths_per_minute)

    def run(self, now: int) -> None:
        """Handle the core's node events and store the changes. Called after each event-loop iteration."""
        for event in self._port.take_events():
            if event.kind == FORGOTTEN:
                self.observer.forget(event.node.key)
                self._port.state_port.keep(KEY + event.node.key, None, now)
                self.upgrades.forget(event.node.key)
                self._keys = {source: key for source, key in self._keys.items() if key != event.node.key}
            else:
                self._keys[self._port.source_of(event.node.key)] = event.node.key
            is_new_connection = event.kind == BORN and event.connection is not self.observer.of(event.node.key).client
            self.observer.event(event)
            if is_new_connection:
                self.upgrades.connected(event.node, now)
            is_mapped_birth = event.kind == BORN and event.node.mapped  # its plain topics have the presence
            if self._recorder is not None and (event.kind == FORGOTTEN or is_mapped_birth):
                self._recorder.presences.retire(node_filter(event.node.key).__eq__)
            self._rebirths.event(event, now)
        if self.observer.changed:
            self._store(now)

    def tick(self, now: int) -> None:
        """Run the timers. Called about once a second."""
        self._host.tick(now)
        for (key, label), offset in self._port.take_undefined().items():
            self.want_definitions(key, {label: offset})
        self._rebirths.tick(now)
        for key in [key for key, (_, until) in self._looked_at.items() if now >= until]:
            self._looked_at.pop(key)[0].close_tap()
        self.upgrades.tick(now)
        if now >= self._counters_at:
            self._counters_at = now + COUNTERS_MS
            self._round = self._port.nodes()
        if self._round:
            self._note_counters(self._round[:ROUND_MAX])
            del self._round[:ROUND_MAX]
        self.run(now)

    def leave(self, now: int) -> None:
        """Prepare for shutdown, before the connections close."""
        self._host.stop(now)
        if self._recorder is not None:
            self._recorder.nodes_cut_off(self.observer.unbuffered(self._port.nodes()))

    def stop(self, now: int) -> None:
        """Store the final state, before the last commit."""
        self._note_counters(self._port.nodes())
        self.run(now)

    def _note_counters(self, nodes: Iterable[Node]) -> None:
        for node in nodes:
            if self.observer.counted(node):
                self.observer.changed.add(node.key)

    def _store(self, now: int) -> None:
        for key in list(self.observer.changed):
            node = self._port.node(key)
            if node is None:  # known from before, and silent since
                self._port.state_port.keep(KEY + key, self.observer.of(key).as_row(), now)
            else:
                self._port.state_port.keep(KEY + key, self.observer.row(node), now)
            self.upgrades.review(self.observer.of(key).facts)
        self.observer.changed.clear()

    def nodes(self, wanted: Callable[[str], bool] = bool) -> Iterator[NodeRow]:
        """Yield the report of each wanted node, by name. The iteration may span many event-loop iterations."""
        absences: dict[str | None, Absence] = {}
        if self._recorder is not None:
            self._recorder.collect()
            of_whole_sources = (one for one in self._recorder.presences.absences() if one.device is None)
            absences = {self._keys.get(one.source): one for one in of_whole_sources}
        found = self._all_nodes()
        return (self._row(found[key], absences.get(key)) for key in sorted(filter(wanted, found)))

    def _row(self, node: Node, absence: Absence | None) -> NodeRow:
        row = self.observer.report(node, absence)
        if row["born"] and not row["rebirth"]:
            row["rebirth"] = can_rebirth(node)  # its birth may be compressed
        return row

    def identities(self) -> Iterator[NodeIdentity]:
        """Like ``nodes``, but yield only the client ids of each."""
        if self._recorder is not None:
            self._recorder.collect()
        return map(self.observer.identity, self._all_nodes().values())

    def online(self) -> dict[str, bool]:
        """Tell for each node whether it is connected, and has sent its birth or sends data without one."""
        return {key: node.is_online() for key, node in self._all_nodes().items()}

    def owing_births(self, now: int) -> list[str]:
        own = (node for node in self._port.nodes() if not self.observer.is_of_line(node.key))
        return owing_births(own, self._port.state_port.utc_ms(now))

    def _all_nodes(self) -> dict[str, Node]:
        found = {node.key: node for node in self._port.nodes() if node.sources and self.observer.has_seen(node)}
        silent = [key for key in self.observer.nodes if key not in found]
        for key in silent:
            group, _, edge = key.partition("/")
            found[key] = Node(group, edge)
        return found

    def totals(self) -> NodeTotals:
        """Return the counters summed over all nodes. They persist across restarts."""
        facts = [seen.facts for seen in self.observer.nodes.values()]
        return {
            "nodes": len(facts),
            "online": sum(node.is_online() for node in self._port.nodes()),
            "seq_gaps": sum(fact.seq_gaps for fact in facts),
            "rebirths_asked": sum(fact.rebirths_asked for fact in facts),
            "rebirths_answered": sum(fact.rebirths_answered for fact in facts),
        }

    def values(self, key: str, after: int, now: int) -> NodeMessages:
        """Return a node's messages since message ``after``, in order, as ``said``. Raises BridgeError.

        A ``Tap`` collects them while somebody keeps asking. If it cannot continue from ``after``, the answer is
        ``fresh``, and has the births instead.
        """
        node = self._known(key)
        self._looked_at[key] = node, now + LOOKING_MS
        tap = node.open_tap()
        messages = tap.after(after) if after else None
        fresh = messages is None
        if messages is None:
            tap.clear()
            tap.number += 1  # so that the next request does not count as a first one
            births = [
                other_source
                for other_source in node.sources
                if other_source.kind in (NBIRTH, DBIRTH) and other_source.births and other_source.births[-1].payload
            ]
            births.sort(key=lambda source: source.kind)
            messages = [(source.kind, source.device, source.births[-1].payload) for source in births]
        return {
            "fresh": fresh,
            "number": tap.number,
            "said": [[TYPES[kind], device, base64.b64encode(data).decode()] for kind, device, data in messages],
        }

    def _known(self, key: str) -> Node:
        node = self._port.node(key)
        if node is None:
            raise BridgeError(f"{key} is not a known node: forebay sparkplug nodes lists the nodes")
        return node

    def want_birth(self, key: str) -> None:
        """Ask a node for a rebirth when its backoff and the rate limit allow it."""
        node = self._port.node(key)
        if node is not None:
            self._rebirths.want(node)

    def want_definitions(self, key: str, undefined: Mapping[str, int]) -> None:
        """Ask a node for one rebirth, because its data had metrics that its births lack."""
        node = self._port.node(key)
        if node is not None:
            self._rebirths.want_definitions(node, undefined)

    def rebirth(self, key: str, now: int) -> None:
        """Request a rebirth for an operator, ignoring the rate limit. Raises BridgeError."""
        node = self._known(key)
        if not can_rebirth(node):
            raise BridgeError(
                f"{key} has no Node Control/Rebirth in its birth, so it does not support rebirth requests"
            )
        if not self._rebirths.ask(key, now):
            raise BridgeError(f"{key} is not connected, or not subscribed to commands")
        self.run(now)

    def write(self, key: str, name: object, datatype: object, value: object, now: int) -> None:
        """Write the command that switches a node to QoS 1, now and whenever the node needs it. Raises BridgeError."""
        command = cast(NodeCommand, {"metric": name, "datatype": datatype, "value": value})  # writing checks it
        self.upgrades.agree(self._known(key), command, now)
        self.run(now)

    def note(self, key: str, request: Mapping[str, object], now: int) -> None:
        """Store what the owner has decided or measured: ``withdraw``, ``profile`` or ``measured``.

        Raises BridgeError.
        """
        is_only_stored = self._port.node(key) is None and key in self.observer.nodes
        facts = (self.observer.of(key) if is_only_stored else self.observer.refresh(self._known(key))).facts
        if "measured" in request:
            facts.measured = _measured(request["measured"], facts.historical)
        if "profile" in request:
            facts.chosen_profile = str(request["profile"])[:NAME_MAX]
        if request.get("withdraw"):
            self.upgrades.withdraw(facts)
        self.observer.changed.add(key)
        self.run(now)


def _measured(given: object, historical: int) -> Measured:
    """Check a probe's figures, and add how many historical messages the node has sent so far. Raises BridgeError."""
    names = Measured.__annotations__.keys() - {"historical"}
    if not isinstance(given, dict) or not all(type(given.get(name)) in (int, type(None)) for name in names):
        raise BridgeError(f"measured: expected whole numbers or null for {', '.join(sorted(names))}")
    return cast(Measured, {name: given.get(name) for name in sorted(names)} | {"historical": historical})
