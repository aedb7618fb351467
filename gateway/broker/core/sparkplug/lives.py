"""Note each birth and death that is in order, so that a series is good only while its source lives.

A death is dated by the node's clock, at its last sign of life. Whatever the node has buffered since then lies after it.
"""

from typing import Final

from mypy_extensions import i64

from gateway.broker.core.model.broker_state import Core
from gateway.broker.core.model.node_lives import Life
from gateway.broker.core.model.session import Connection
from gateway.broker.core.model.sparkplug_nodes import DBIRTH, DDEATH, NDEATH, Birth, KnownBirth, Node, NodeTopic

_PROMPT_MS: Final = 250  # a connection is taken to have lived for so long after its last packet


def note(core: Core, connection: Connection | None, source: NodeTopic, payload: bytes, now: i64) -> None:
    """Take a client's live message, whose fields are in ``core.nodes.scan``. ``connection`` is None for a will."""
    if source.kind <= DBIRTH:
        _note_birth(core, source, payload, now)
    elif source.kind >= NDEATH:
        _note_death(core, connection, source, now)


def _note_birth(core: Core, source: NodeTopic, payload: bytes, now: i64) -> None:
    utc_ms = core.utc_at(now)
    births = current_births(source.node, "") if source.kind == DBIRTH else []
    births.append(KnownBirth(source.topic, Birth(core.log.next_offset, utc_ms, payload), False))
    life = Life(source.topic, True, births, utc_ms, core.converter.node_time(source.node, core.nodes.scan.timestamp))
    life.hints = source.node.clock_hints
    core.lives.add(life)


def _note_death(core: Core, connection: Connection | None, source: NodeTopic, now: i64) -> None:
    node = source.node
    if not node.is_born_in_this_run or core.stopping:
        return  # the gateway's own restart has cut the node off, and it gets some time to return
    has_left = connection is None and node.connection is None
    alive_at: i64 = min(now, node.left_after + _PROMPT_MS) if has_left else now
    node_ms: i64 = max(node.newest_timestamp, 0)
    if source.kind == DDEATH and core.nodes.scan.timestamp > 0:
        node_ms = max(node_ms, core.nodes.scan.timestamp)
    elif node_ms > 0 and not is_relayed(connection):
        node_ms += max(alive_at - (node.dated_at or node.born_at), 0)
    births = current_births(node, source.device if source.kind == DDEATH else None)
    core.lives.add(
        death_of(core, node, source.topic, births, core.utc_at(alive_at), core.converter.node_time(node, node_ms))
    )


def note_mapped(core: Core, source: NodeTopic, payload: bytes, now: i64) -> None:
    """Note a birth or a death that the gateway has made for a mapped node."""
    core.nodes.scan.read(payload, names=False)
    if source.kind <= DBIRTH:
        _note_birth(core, source, payload, now)
    elif source.node.is_born_in_this_run and not core.stopping:
        births = current_births(source.node, source.device if source.kind == DDEATH else None)
        core.lives.add(
            death_of(core, source.node, source.topic, births, core.utc_at(now), max(core.nodes.scan.timestamp, 0))
        )


def death_of(core: Core, node: Node, topic: str, births: list[KnownBirth], utc_ms: int, node_ms: int) -> Life:
    """The last rows are noted now, since the node may be back and sending by the time that its series are ended."""
    death = Life(topic, False, births, utc_ms, node_ms)
    death.hints = node.clock_hints
    death.last_rows = {birth.topic: core.converter.last_row_time(birth.topic) for birth in births}
    return death


def current_births(node: Node, device: str | None) -> list[KnownBirth]:
    """Return the last birth of the node, and that of this device. None stands for all its devices."""
    return [
        KnownBirth(source.topic, source.births[-1], False)
        for name, source in node.birth_sources.items()
        if source.births and (device is None or name == "" or name == device)
    ]


def is_relayed(connection: Connection | None) -> bool:
    """A message that another broker forwards may have waited there, so its arrival says nothing."""
    return connection is not None and (connection.peer_is_broker or connection.policy.connects_out)
