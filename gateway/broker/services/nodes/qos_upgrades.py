"""Keep nodes at QoS 1: write the command to which the owner has agreed, and repeat it when a device has forgotten it.

Most devices keep a written value only until they restart. The command is repeated when the first birth of a connection
shows another value, or when data arrives at QoS 0. A device may restart because of the command, so it is written at
most ATTEMPTS_MAX times without an effect. After that, the node counts as lowered, which is a problem of the health.

At a much later connection, only the commands that seem to have restarted the device still count.
"""

from contextlib import suppress
from typing import Final, final

from gateway.broker.core.model.sparkplug_nodes import NBIRTH, Node
from gateway.broker.features.bridge_port import BridgePort
from gateway.broker.services.nodes.compressed_payloads import inflated
from gateway.broker.services.nodes.facts import ATTEMPTS_MAX, NodeFacts
from gateway.broker.services.nodes.observer import Observer
from gateway.common.errors import reraised
from gateway.common.status.sparkplug import NodeCommand, QosStatus
from sparkplug.commands import encode_command
from sparkplug.datatypes import DataType
from sparkplug.model import Metric, PayloadError
from sparkplug.payload import decode

SWITCH_MS: Final = 1000  # time that a device gets to apply a new QoS
CHECK_MS: Final = 3000  # between two looks at the upgraded nodes
RETRY_MS: Final = 10_000  # between two commands to one node
RESTART_MS: Final = 60_000  # a connection that follows a command sooner may be its effect
LATER_MS: Final = 600_000  # a connection that follows a command so late is not its effect, however slow the restart
LOWERED_MAX: Final = 100  # nodes that the status names


class BridgeError(Exception):
    """A request cannot be carried out. The message is one line."""


@final
class QosUpgrades:
    """``now`` is monotonic time in ms. The agreements are part of the nodes' stored facts."""

    def __init__(self, port: BridgePort, observer: Observer) -> None:
        self._port = port
        self._observer = observer
        self._agreed: set[str] = set()
        self._at_qos1: set[str] = set()
        self._lowered: set[str] = set()
        self._written_at: dict[str, int] = {}
        self._awaiting_connection: set[str] = set()  # the nodes that have not connected since their last command
        self._switching: dict[Node, int] = {}  # time until which a node's data may predate a command
        self._check_at = 0
        for seen in observer.nodes.values():
            self.review(seen.facts)

    def status(self) -> QosStatus:
        return {
            "nodes": len(self._observer.nodes),
            "at_qos1": len(self._at_qos1),
            "upgraded": len(self._agreed),
            "lowered": sorted(self._lowered)[:LOWERED_MAX],
        }

    def review(self, facts: NodeFacts) -> None:
        """Update the status from a node's facts."""
        is_retrying = facts.upgrade is not None and facts.upgrade_attempts <= ATTEMPTS_MAX
        _include(self._agreed, facts.node, facts.upgrade is not None)
        _include(self._at_qos1, facts.node, bool(facts.data_qos()))
        is_own = not self._observer.is_of_line(facts.node)
        _include(self._lowered, facts.node, facts.has_fallen() and is_own and not is_retrying)

    def forget(self, key: str) -> None:
        for keys in (self._agreed, self._at_qos1, self._lowered, self._awaiting_connection):
            keys.discard(key)
        self._written_at.pop(key, None)

    def agree(self, node: Node, command: NodeCommand, now: int) -> None:
        """Write the command for the owner, and remember it. Raises BridgeError."""
        self._write(node, command, now)
        facts = self._observer.of(node.key).facts
        facts.upgrade, facts.upgrade_attempts, facts.accepts_qos0 = command, 1, False
        facts.upgrade_restarts = 0
        self._changed(facts)

    def withdraw(self, facts: NodeFacts) -> None:
        """Write to a node no more, and accept its data at QoS 0."""
        facts.upgrade, facts.upgrade_attempts, facts.accepts_qos0 = None, 0, True
        self._changed(facts)

    def connected(self, node: Node, now: int) -> None:
        """Handle the first birth of a connection. A node that reports only changes may send no data for long."""
        facts = self._observer.of(node.key).facts
        command = facts.upgrade
        if command is None:
            return
        self._count_connection(node, facts, now)
        if facts.upgrade_attempts >= ATTEMPTS_MAX or self._was_written(node, RESTART_MS, now):
            return
        with suppress(PayloadError):
            born = _born_metric(node, command["metric"])
            if born is not None and born.value != command["value"]:
                self._repeat(node, facts, command, now)

    def _count_connection(self, node: Node, facts: NodeFacts, now: int) -> None:
        is_first_since_command = node.key in self._awaiting_connection
        self._awaiting_connection.discard(node.key)
        if not facts.upgrade_attempts:
            return
        is_much_later = not self._was_written(node, LATER_MS, now)
        if is_first_since_command:
            facts.upgrade_restarts = 0 if is_much_later else facts.upgrade_restarts + 1
        if is_much_later and facts.upgrade_restarts < ATTEMPTS_MAX:
            facts.upgrade_attempts = facts.upgrade_restarts
        self._changed(facts)

    def tick(self, now: int) -> None:
        for node in [node for node, until in self._switching.items() if now >= until]:
            del self._switching[node]
            self._observer.upgraded(node)
        if now < self._check_at:
            return
        self._check_at = now + CHECK_MS
        for key in list(self._agreed):
            agreed = self._port.node(key)
            if agreed is not None and agreed.connection is not None and agreed not in self._switching:
                self._check(agreed, now)

    def _check(self, node: Node, now: int) -> None:
        facts = self._observer.refresh(node).facts
        qos = facts.recent_qos()
        if qos and facts.upgrade_attempts:
            facts.upgrade_attempts = facts.upgrade_restarts = 0
            facts.note_raised(messages_min=1)
            self._observer.changed.add(node.key)
        elif qos == 0 and facts.upgrade is not None and facts.upgrade_attempts <= ATTEMPTS_MAX:
            if not (facts.upgrade_attempts and self._was_written(node, RETRY_MS, now)):
                self._repeat(node, facts, facts.upgrade, now)
        self.review(facts)

    def _was_written(self, node: Node, within_ms: int, now: int) -> bool:
        return node.key in self._written_at and now - self._written_at[node.key] < within_ms

    def _repeat(self, node: Node, facts: NodeFacts, command: NodeCommand, now: int) -> None:
        """Make the next attempt, or give up. A command that cannot be sent is a failed attempt."""
        facts.upgrade_attempts += 1
        self._written_at[node.key] = now
        if facts.upgrade_attempts <= ATTEMPTS_MAX:
            try:
                self._write(node, command, now)
            except BridgeError as error:
                self._port.warn(node.key, f"cannot repeat the QoS upgrade: {error}")
        self._changed(facts)

    def _write(self, node: Node, command: NodeCommand, now: int) -> None:
        topic = f"spBv1.0/{node.group}/NCMD/{node.edge}"
        if node.late_sequence.may_have_current_birth:
            raise BridgeError(f"{node.key}: its current birth is in doubt; run forebay sparkplug rebirth first")
        utc = self._port.state_port.utc_ms(now)
        payload = write_command(node, command["metric"], command["datatype"], command["value"], utc)
        if not self._port.listens(node, topic):
            raise BridgeError(f"{node.key} is not connected, or not subscribed to commands")
        self._port.publish(topic, payload, 0, False, now)
        if (unprefixed := _without_prefix(node, command, utc)) is not None:
            self._port.publish(topic, unprefixed, 0, False, now)
        self._observer.mark(node)
        self._written_at[node.key] = now
        if node.key in self._awaiting_connection:  # the command before did not restart it
            self._observer.of(node.key).facts.upgrade_restarts = 0
        self._awaiting_connection.add(node.key)
        self._switching[node] = now + SWITCH_MS

    def _changed(self, facts: NodeFacts) -> None:
        self._observer.changed.add(facts.node)
        self.review(facts)


def _include(keys: set[str], key: str, is_included: bool) -> None:
    if is_included:
        keys.add(key)
    else:
        keys.discard(key)


def _last_birth(node: Node) -> bytes | None:
    return next((source.births[-1].payload for source in node.sources if source.kind == NBIRTH and source.births), None)


def _born_metric(node: Node, name: str) -> Metric | None:
    """Find a metric in the node's NBIRTH. Raises PayloadError."""
    return next((metric for metric in decode(inflated(_last_birth(node) or b"")).metrics if metric.name == name), None)


def _without_prefix(node: Node, command: NodeCommand, utc_ms: int) -> bytes | None:
    """mqtt-spb-wrapper announces its commands as CMD/NAME, but obeys only NAME. Build that second command, unless
    the birth has another metric of that name.
    """
    name = command["metric"].removeprefix("CMD/")
    if name == command["metric"] or _last_birth(node) is None or _born_metric(node, name) is not None:
        return None
    born = _born_metric(node, command["metric"])
    metric = Metric(name, None, utc_ms, DataType[command["datatype"]], command["value"])
    return encode_command([metric], utc_ms, [born] if born else [])


def write_command(node: Node, name: object, datatype: object, value: object, utc_ms: int) -> bytes:
    """Build an NCMD payload: by alias if the birth gave the metric one, else by name
    [tck-id-payloads-alias-data-cmd-requirement].

    Raises BridgeError, also when the birth has no such metric.
    """
    if not isinstance(name, str) or not isinstance(value, (int, bool, str)):
        raise BridgeError("expected the name of a metric and a number, boolean or string")
    if not isinstance(datatype, str) or datatype not in DataType.__members__:
        raise BridgeError(f"{datatype} is not a datatype: expected a name such as Int32")
    metric = Metric(name, None, utc_ms, DataType[datatype], value)
    with reraised(PayloadError, as_=BridgeError, about=node.key):
        if _last_birth(node) is None:
            return encode_command([metric], utc_ms)
        born = _born_metric(node, name)
        if born is None:
            raise BridgeError(f"{node.key} has no metric {name} in its birth")
        if born.alias is not None:
            metric.name, metric.alias = None, born.alias
        return encode_command([metric], utc_ms, [born])
