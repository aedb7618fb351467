"""Name the metrics of Sparkplug messages whose topics have a prefix, such as line-1/spBv1.0/plant/NDATA/press.

The gateway tracks no such node, and is no host to it. It only remembers the last births of each sender and prefix. At
its arrival, each message gets the definitions that name it, so it needs no birth later.
"""

from gateway.broker.core.model.broker_state import Core
from gateway.broker.core.model.message import Message
from gateway.broker.core.model.session import Connection
from gateway.broker.core.model.sparkplug_nodes import DBIRTH, DDATA, birth_topic, parse
from gateway.broker.core.model.unnamed import Unnamed
from gateway.common.base.carried_decisions import birth_in, classification_in, definitions_in, with_definitions
from gateway.common.base.stamp import sparkplug_prefix


def name_metrics(core: Core, connection: Connection | None, topic: str, sent_props: bytes, message: Message) -> None:
    """Do nothing for any other topic. ``sent_props`` may have what a trusted gateway has decided."""
    prefix = sparkplug_prefix(topic)
    if not prefix or definitions_in(message.props) is not None:
        return
    bare = topic[len(prefix) :]
    found = parse(bare)
    definitions = b""  # a death, a command or STATE has no values
    if found is not None and found[0] <= DDATA:
        session = None if connection is None else connection.session
        sender = f"{'' if session is None else session.client_id} {prefix}"
        carried = sent_props if connection is not None and connection.stamping.takes_decisions else b""
        definitions = _definitions(core, Unnamed(bare, message.payload), found[0] <= DBIRTH, sender, carried)
    message.add_property(with_definitions(b"", definitions))


def _definitions(core: Core, message: Unnamed, is_birth: bool, sender: str, carried: bytes) -> bytes:
    decided, given, birth = classification_in(carried), definitions_in(carried), birth_in(carried)
    if birth is not None:
        core.forwarded_births.follow(Unnamed(birth_topic(message.topic), birth), sender)
    if given is not None:
        return given
    message.late = is_birth and decided is not None and decided.late  # so that it does not come into force
    core.forwarded_births.follow(message, sender)
    if decided is not None and not is_birth:
        if not any(known.birth.digest() == decided.birth_digest for known in message.births):
            return b""
    return core.converter.definitions_for(message)
