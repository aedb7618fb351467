"""Parse and build Sparkplug topics.

``spBv1.0/GROUP/TYPE/NODE[/DEVICE]`` and ``spBv1.0/STATE/HOST`` (3.0), ``STATE/HOST`` (2.2) [tck-id-topic-structure].
"""

from dataclasses import dataclass
from enum import StrEnum
from typing import Final, NamedTuple, final

NAMESPACE: Final = "spBv1.0"
STATE: Final = "STATE"
CERTIFICATES: Final = "$sparkplug/certificates/"
_TOPIC_BYTES_MAX: Final = 65535


class TopicError(ValueError):
    """The topic or id is not valid in Sparkplug B."""


class MessageType(StrEnum):
    """The message types of edge nodes, devices and commands. STATE has its own topic form."""

    NBIRTH = "NBIRTH"
    NDEATH = "NDEATH"
    NDATA = "NDATA"
    NCMD = "NCMD"
    DBIRTH = "DBIRTH"
    DDEATH = "DDEATH"
    DDATA = "DDATA"
    DCMD = "DCMD"


_TYPES: Final = {str(name): name for name in MessageType}
OF_DEVICES: Final = frozenset({MessageType.DBIRTH, MessageType.DDEATH, MessageType.DDATA, MessageType.DCMD})
COMMANDS: Final = frozenset({MessageType.NCMD, MessageType.DCMD})


class NodeId(NamedTuple):
    """The edge node descriptor, unique in an installation [tck-id-...-namespace-unique-edge-node-descriptor]."""

    group: str
    node: str

    def __str__(self) -> str:
        return f"{self.group}/{self.node}"


@final
@dataclass(frozen=True, slots=True)
class Topic:
    """A topic of an edge node; ``device`` is None for NBIRTH, NDATA, NDEATH and NCMD."""

    type: MessageType
    id: NodeId
    device: str | None = None

    def __str__(self) -> str:
        text = f"{NAMESPACE}/{self.id.group}/{self.type}/{self.id.node}"
        return text if self.device is None else f"{text}/{self.device}"


@final
@dataclass(frozen=True, slots=True)
class StateTopic:
    """A topic on which a host publishes whether it is online; ``legacy`` marks the Sparkplug 2.2 form."""

    host: str
    legacy: bool = False

    def __str__(self) -> str:
        return f"{STATE}/{self.host}" if self.legacy else f"{NAMESPACE}/{STATE}/{self.host}"


def check_id(what: str, value: str) -> str:
    """Validate an id for use in a topic, and return it [tck-id-topic-structure-namespace-valid-group-id].

    ``what`` names it in the error. Raises TopicError.
    """
    if not value:
        raise TopicError(f"{what} is empty")
    for char in "+/#\0":
        if char in value:
            raise TopicError(f"{what} {value!r} contains {char!r}")
    try:
        length = len(value.encode())
    except UnicodeEncodeError:
        raise TopicError(f"{what} {value!r} is not UTF-8") from None
    if length > _TOPIC_BYTES_MAX:
        raise TopicError(f"{what} has {length} bytes, too long for a topic")
    return value


def build(type: MessageType, id: NodeId, device: str | None = None) -> str:
    """Build a topic. Raises TopicError for an invalid id, or a missing or superfluous device id."""
    check_id("group id", id.group)
    check_id("edge node id", id.node)
    if device is not None:
        check_id("device id", device)
    if (device is None) == (type in OF_DEVICES):
        raise TopicError(f"{type} {'needs a' if device is None else 'takes no'} device id")
    return _fits(str(Topic(type, id, device)))


def topic_of(id: NodeId, kind: str, device: str | None) -> str:
    """Return a source's topic for "BIRTH", "DATA", "DEATH" or "CMD". The ids are not checked."""
    if device is None:
        return f"{NAMESPACE}/{id.group}/N{kind}/{id.node}"
    return f"{NAMESPACE}/{id.group}/D{kind}/{id.node}/{device}"


def build_state(host: str, *, legacy: bool = False) -> str:
    """The STATE topic of a host. Raises TopicError."""
    return _fits(str(StateTopic(check_id("host id", host), legacy)))


def parse(topic: str) -> Topic | StateTopic:
    """Parse a topic. Raises TopicError."""
    levels = topic.split("/")
    if levels[0] != NAMESPACE:
        if levels[0] == STATE and len(levels) == 2:
            return StateTopic(check_id("host id", levels[1]), legacy=True)
        raise TopicError(f"the namespace is {levels[0]!r}, not {NAMESPACE}")
    if len(levels) == 3 and levels[1] == STATE:
        return StateTopic(check_id("host id", levels[2]))
    if not 4 <= len(levels) <= 5:
        raise TopicError(f"{len(levels)} levels, not 4 or 5")
    type = _TYPES.get(levels[2])
    if type is None:
        raise TopicError(f"unknown message type {levels[2]!r}")
    device = levels[4] if len(levels) == 5 else None
    if (device is None) == (type in OF_DEVICES):
        raise TopicError(f"{type} {'needs a' if device is None else 'takes no'} device id")
    for what, value in zip(("group id", "edge node id", "device id"), (levels[1], *levels[3:]), strict=False):
        check_id(what, value)
    return Topic(type, NodeId(levels[1], levels[3]), device)


def parse_or_none(topic: str) -> Topic | StateTopic | None:
    try:
        return parse(topic)
    except TopicError:
        return None


def node_topic(topic: str) -> Topic | None:
    """Parse the topic of a node or device. Return None for any other topic."""
    found = parse_or_none(topic) if topic.startswith(NAMESPACE) else None
    return found if isinstance(found, Topic) else None


def _fits(topic: str) -> str:
    length = len(topic.encode())
    if length > _TOPIC_BYTES_MAX:
        raise TopicError(f"the topic has {length} bytes, more than {_TOPIC_BYTES_MAX}")
    return topic
