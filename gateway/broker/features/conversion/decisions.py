"""Send what was decided about a message along with it, so that a second gateway or a collector gives the same values.

common/base/carried_decisions.py describes the properties, and core/sparkplug/forwarded.py is the receiving side.
Live Sparkplug data only identifies its birth, since the receiver usually has it. Any other data carries the definitions
that the interpreter has chosen for it. Payloads never change.
"""

from typing import Final

from gateway.broker.core.model.backlog import Delivery
from gateway.broker.core.model.broker_state import Core
from gateway.broker.core.model.message import Message
from gateway.broker.core.model.session import Connection, Session
from gateway.broker.core.model.sparkplug_nodes import DBIRTH, DDATA, NDATA, Birth, NodeTopic, birth_topic
from gateway.broker.core.model.unnamed import Unnamed
from gateway.broker.features.conversion.sparkplug_births import (
    add_births,
    birth_in_force,
    describe,
    follows_current_birth,
    is_hidden,
    note_birth,
)
from gateway.broker.features.conversion.state import conversion_of
from gateway.common.base.carried_decisions import (
    Classification,
    encode_birth,
    encode_classification,
    encode_hints,
    encode_original,
    encode_ties,
    hints_in,
    ties_in,
    with_definitions,
)
from gateway.common.base.hints import NONE_NEEDED

_SPARE_BYTES: Final = 2048  # of a packet, for its header and the gateway's other properties


def identity_properties(message: Message) -> bytes:
    """Return what decides the keys of a message's rows."""
    original = message.original()
    if not original.offset and not original.retained:
        return b""
    return encode_original(original) + encode_ties(ties_in(message.props))


def hint_properties(core: Core, connection: Connection, message: Message) -> bytes:
    """Return the hints for a gateway, or for a client. A client decides them itself unless it gets the property."""
    hints = hints_in(message.props)
    if not hints and connection.stamping.sends_hints:
        topic = message.topic.decode()
        source = core.nodes.sources.get(topic)
        if source is not None:  # only the copy for the queues has its own
            hints = source.node.clock_hints
        elif conversion_of(core).watch.follows(topic):
            hints = NONE_NEEDED
    return encode_hints(hints)


def sparkplug_properties(core: Core, connection: Connection, delivery: Delivery, arrived: int) -> bytes:
    """Return the properties for a node's message that is being sent."""
    message = delivery.message
    session = connection.session
    to_gateway = connection.stamping.sends_decisions
    props = identity_properties(message) if to_gateway else b""
    props += encode_hints(hints_in(message.props))
    source = core.nodes.source_of(message.topic.decode())
    unnamed = describe(core, message, arrived)
    if session is None or source is None or not unnamed.classified:
        return props
    birth: Birth | None = None
    if source.kind <= DBIRTH and not unnamed.late and to_gateway:
        passing = Birth(unnamed.offset, unnamed.received, unnamed.payload)
        note_birth(core, session, source, passing)
        connection.stamping.births_sent[source.topic] = passing.digest()
    elif source.kind == NDATA or source.kind == DDATA:
        if not message.is_copy:
            birth = _certain_birth(core, session, source, unnamed)
        if birth is None:
            props = with_definitions(props, _definitions(core, connection, unnamed))
        elif to_gateway and delivery.qos:
            props += _unsent_birth(core, connection, source, birth, message.size)
    if not to_gateway:
        return props
    digest = 0 if birth is None else birth.digest()
    return props + encode_classification(Classification(unnamed.late, unnamed.origin, unnamed.received, digest))


def _certain_birth(core: Core, session: Session, source: NodeTopic, message: Unnamed) -> Birth | None:
    birth_source = source.node.birth_sources.get(source.device)
    if birth_source is None or message.definitions is not None or not follows_current_birth(message):
        return None
    return birth_in_force(core, session, birth_source, message.offset)


def _definitions(core: Core, connection: Connection, message: Unnamed) -> bytes:
    excerpt = conversion_of(core).naming.excerpt
    if excerpt is None or not _may_read_births(connection, message.topic):
        return b""
    carried = message.definitions
    if carried is not None:
        return carried
    add_births(core, connection.session, message)
    return excerpt(message)


def _unsent_birth(core: Core, connection: Connection, source: NodeTopic, birth: Birth, message_size: int) -> bytes:
    """Return the birth as a property, once for each connection: the receiver may have restarted, or never had it."""
    topic = source.node.birth_sources[source.device].topic
    if connection.stamping.births_sent.get(topic) == birth.digest():
        return b""
    connection.stamping.births_sent[topic] = birth.digest()
    if not _may_read_births(connection, source.topic):
        return b""
    encoded = encode_birth(birth.payload)
    limit: int = connection.max_packet or core.limits.max_packet_bytes
    return b"" if 0 < limit < message_size + len(encoded) + _SPARE_BYTES else encoded


def _may_read_births(connection: Connection, topic: str) -> bool:
    """Tell whether the ACL, or an uplink's rules, let the peer have the births of a message's source."""
    if connection.policy.maps_topics:
        return connection.policy.forwards(birth_topic(topic).encode())
    return not is_hidden(connection.session, topic)
