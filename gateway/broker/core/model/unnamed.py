"""A Sparkplug message whose metrics have yet to be named, and the result of naming them.

Data messages usually carry aliases, which only the node's birth message defines. The interpreter
(services/nodes/interpreter.py) takes an ``Unnamed`` with the births that may apply, and returns a ``Named``.
"""

from bisect import insort
from typing import final

from gateway.broker.core.model.message import Message
from gateway.broker.core.model.sparkplug_nodes import KnownBirth, Node, Nodes, birth_offset
from gateway.broker.core.model.unset_clock import ERROR_MIN_MS
from gateway.common.base.carried_decisions import definitions_in
from gateway.common.base.ingest_properties import had_exact_clock, is_late
from gateway.common.base.stamp import sparkplug_prefix


@final
class Unnamed:
    """A Sparkplug message for the interpreter. For a copy, the fields from ``offset`` to ``since`` are those of its
    original. ``origin`` tells which births may define a ``late`` message, from the log offset ``since`` on.
    """

    def __init__(self, topic: str, payload: bytes, node: Node | None = None) -> None:
        self.topic = topic
        self.payload = payload
        self.node = node  # for the core, which looks up the births there
        self.offset: int = 0
        self.received: int = 0  # UTC ms
        self.late: bool = False
        self.origin: int = 0
        self.since: int = 0
        self.classified: bool = True  # otherwise only its timestamp can tell which birth applies
        self.births: list[KnownBirth] = []
        self.definitions: bytes | None = None  # the part of a birth that it carries itself; no other birth then applies


def received_at(message: Message, arrived: int) -> int:
    """Return the UTC ms that dates a payload without a timestamp: that of its ingest, unless the clock was wrong then.

    ``arrived`` has the corrections of the clock, or is 0.
    """
    ingested: int = message.ingested_utc
    if arrived and not had_exact_clock(message.ingest_flags) and abs(arrived - ingested) >= ERROR_MIN_MS:
        return arrived
    return ingested or arrived


def bare_topic(message: Message) -> str:
    """Return the topic without its prefix, if the message is Sparkplug that was named under one."""
    topic = message.topic.decode("utf-8", "replace")
    prefix = sparkplug_prefix(topic) if len(message.props) > 0 else ""
    return topic[len(prefix) :] if prefix and definitions_in(message.props) is not None else topic


def unnamed_of(message: Message, arrived: int, births: list[KnownBirth]) -> Unnamed:
    """Describe a message for the interpreter. A copy gets the offset and the classification of its original."""
    unnamed = Unnamed(bare_topic(message), message.payload)
    provenance = message.provenance
    unnamed.births = births
    unnamed.received = received_at(message, arrived)
    unnamed.offset = message.offset
    unnamed.late = is_late(message.ingest_flags)
    if message.props:
        unnamed.definitions = definitions_in(message.props)
    if not message.is_sparkplug or (message.is_copy and provenance is None):
        unnamed.classified = False  # such as a retained message or a moved dead letter
        unnamed.late = True
    elif provenance is not None:
        unnamed.offset = provenance.offset or message.offset
        unnamed.late = provenance.late
        unnamed.origin = provenance.origin
        unnamed.since = provenance.since
    return unnamed


def node_with(births: list[KnownBirth]) -> Node | None:
    """Return a node outside any broker that has these births, which are all of one node and its devices."""
    nodes = Nodes()
    node: Node | None = None
    for known in births:
        source = nodes.source_of(known.topic)
        if source is not None:
            insort(source.late_births if known.late else source.births, known.birth, key=birth_offset)
            node = source.node
    return node


@final
class Named:
    """The interpreter's result: metrics with the fields of decoded topics, and why any are missing."""

    def __init__(self, rows: list[dict[str, object]], fault: str) -> None:
        self.rows = rows
        self.fault = fault
