"""Describe a destination from its client id: its kind, its name for people and its dead-letter queue.

Every destination is a session. The gateway's own have reserved client ids, which start with ``$``. Other code
does not build or take apart such ids; it calls the functions here. A new kind is one row of ``_RESERVED``.
"""

from typing import Final, NamedTuple, final

# Kinds. The report publishes these names.
SESSION: Final = "session"  # of a client, such as a collector
GROUP: Final = "group"  # a shared subscription
UPLINK: Final = "uplink"
SPARKPLUG_HOST: Final = "sparkplug_host"  # the queue of a replay, which sends at QoS 0
SERVICE: Final = "service"  # reads a queue and publishes the result on this gateway
ENGINE: Final = "engine"
DEAD_LETTERS: Final = "dead_letters"
# A DestinationId is an UPLINK, a SPARKPLUG_HOST, or one of these, whose queues are all of the kind SESSION.
COLLECTOR: Final = "collector"
OUTPUT: Final = "output"
SUBSCRIBER: Final = "subscriber"  # nobody has declared it, so its name is its client id

UPLINK_PREFIX: Final = "$uplink/"
STREAM_PREFIX: Final = "$sparkplug/"  # of the queues that services read by offset
REPLAY_PREFIX: Final = STREAM_PREFIX + "uplink/"  # of the replay to the host behind an uplink
DEAD_PREFIX: Final = "$dead/"
COLLECTOR_PREFIX: Final = "$collector/"  # before a collector's name, in the id of its dead-letter queue
SENDER_PREFIX: Final = "$sender/"  # likewise before the login of a device that has published as another machine
HOST_STREAM_ID: Final = STREAM_PREFIX + "host"  # the replay to the primary host that connects to this gateway
DECODED_ID: Final = STREAM_PREFIX + "decoded"
MAPPING_ID: Final = STREAM_PREFIX + "mapping"
# The rows of the state table with the log offset up to which these services have published their results.
POSITION_KEYS: Final = {DECODED_ID: "decoded position", MAPPING_ID: "mapping position"}
ENGINE_ID: Final = "$engine"
OUTPUT_PREFIX: Final = "output:"  # of an output's client id and user name; its kind is SESSION, as for any collector


@final
class DestinationId(NamedTuple):
    """Identifies a destination, which may have several queues. Destinations of different kinds may share a name."""

    kind: str
    name: str


@final
class _Reserved(NamedTuple):
    start: str  # a whole client id, or a prefix that ends with a slash and is followed by a name
    kind: str
    label: str  # the name follows it


_RESERVED: Final = (  # the first match counts
    _Reserved(UPLINK_PREFIX, UPLINK, "broker "),
    _Reserved(REPLAY_PREFIX, SPARKPLUG_HOST, "Sparkplug host behind broker "),
    _Reserved(HOST_STREAM_ID, SPARKPLUG_HOST, "Sparkplug host"),
    _Reserved(DECODED_ID, SERVICE, "decoded topics"),
    _Reserved(MAPPING_ID, SERVICE, "mappings"),
    _Reserved(STREAM_PREFIX, SERVICE, "service "),
    _Reserved(ENGINE_ID, ENGINE, "storage engine"),
    _Reserved(DEAD_PREFIX, DEAD_LETTERS, "refused messages of "),
    _Reserved("$share/", GROUP, "$share/"),
)


@final
class Description(NamedTuple):
    kind: str
    name: str  # as its owner gave it: "central" for $uplink/central. It is the client id if there is no other.
    label: str  # for a sentence or a table: "broker central"


def describe(client_id: str, declared_as: str = "") -> Description:
    """``declared_as`` is the name of the collector or primary host that the session serves, if the caller knows it."""
    reserved = _reserved_by(client_id)
    if reserved is None:
        if output := output_name(client_id):
            return Description(SESSION, output, "database " + output)
        name = declared_as or client_id
        return Description(SESSION, name, name)
    name = client_id[len(reserved.start) :]
    if reserved.kind == GROUP:
        return Description(GROUP, client_id, client_id)
    if reserved.kind == DEAD_LETTERS:
        return Description(DEAD_LETTERS, name, reserved.label + owner_of(client_id).label)
    if declared_as and not name:
        return Description(reserved.kind, declared_as, f"{reserved.label} {declared_as}")
    return Description(reserved.kind, name or client_id, reserved.label + name)


def misses_nothing_while_away(client_id: str) -> bool:
    """The session of the mappings ends with the last mapping, and then has nothing to read."""
    return client_id == MAPPING_ID


def owner_of(dead_queue: str) -> Description:
    """Describe the destination whose refused messages this queue keeps."""
    return describe(source_of(dead_queue).removeprefix(COLLECTOR_PREFIX).removeprefix(SENDER_PREFIX))


def destination_of(client_id: str) -> DestinationId:
    """Return the destination of a queue, as far as its id tells. The gateway's own Sparkplug host then has no name,
    and a collector's session is a SUBSCRIBER; ``Settings.destination_of`` knows both.
    """
    if kind_of(client_id) == DEAD_LETTERS:
        source = source_of(client_id)
        user = collector_user(source)
        return destination_of_user(user) if user else destination_of(source)
    if client_id == HOST_STREAM_ID:
        return DestinationId(SPARKPLUG_HOST, "")
    if uplink := uplink_of_queue(client_id):
        return DestinationId(UPLINK, uplink)
    if output := output_name(client_id):
        return DestinationId(OUTPUT, output)
    return DestinationId(SUBSCRIBER, client_id)


def destination_of_user(user: str) -> DestinationId:
    """Return the output or collector that logs in with this name."""
    output = output_name(user)
    return DestinationId(OUTPUT, output) if output else DestinationId(COLLECTOR, user)


def _reserved_by(client_id: str) -> _Reserved | None:
    if not client_id.startswith("$"):
        return None
    for reserved in _RESERVED:
        if client_id == reserved.start or (reserved.start.endswith("/") and client_id.startswith(reserved.start)):
            return reserved
    return None


def kind_of(client_id: str) -> str:
    reserved = _reserved_by(client_id)
    return SESSION if reserved is None else reserved.kind


def is_stream(client_id: str) -> bool:
    """Tell whether a service of this gateway reads the queue, so that nothing connects under this id."""
    return kind_of(client_id) in (SPARKPLUG_HOST, SERVICE)


def is_replay(client_id: str) -> bool:
    """Tell whether a session holds the Sparkplug messages for a host, which gets them at QoS 0."""
    return kind_of(client_id) == SPARKPLUG_HOST


def uplink_id(name: str) -> str:
    return UPLINK_PREFIX + name


def uplink_name(client_id: str) -> str:
    """Return the name of the uplink that has this session, or "" for any other session."""
    return client_id[len(UPLINK_PREFIX) :] if client_id.startswith(UPLINK_PREFIX) else ""


def output_id(name: str) -> str:
    return OUTPUT_PREFIX + name


def output_name(client_id: str) -> str:
    """Return the name of the output that has this session or user, or "" for any other."""
    return client_id[len(OUTPUT_PREFIX) :] if client_id.startswith(OUTPUT_PREFIX) else ""


def replay_id(uplink: str) -> str:
    """Return the queue of the Sparkplug host behind an uplink, or for "" that of the gateway's own primary host."""
    return REPLAY_PREFIX + uplink if uplink else HOST_STREAM_ID


def stream_id(name: str) -> str:
    return STREAM_PREFIX + name


def stream_name(client_id: str) -> str:
    return client_id.removeprefix(STREAM_PREFIX)


def collector_source(user: str) -> str:
    """Return what stands for a collector as the source of dead letters, since its client id can change."""
    return COLLECTOR_PREFIX + user


def collector_user(source: str) -> str:
    """The inverse of collector_source(); "" for any other source."""
    return source[len(COLLECTOR_PREFIX) :] if source.startswith(COLLECTOR_PREFIX) else ""


def uplink_of_queue(client_id: str) -> str:
    """The inverse of queues_of_uplink(); "" for any other session."""
    return client_id[len(REPLAY_PREFIX) :] if client_id.startswith(REPLAY_PREFIX) else uplink_name(client_id)


def queues_of_uplink(name: str) -> list[str]:
    """Return the sessions that an uplink can have: its own, and that of its Sparkplug replay."""
    return [UPLINK_PREFIX + name, REPLAY_PREFIX + name]


def dead_queue_of(client_id: str) -> str:
    """Return the client id of the dead-letter queue of an internal session, or of the collector of this name."""
    if not client_id.startswith("$"):
        return DEAD_PREFIX + COLLECTOR_PREFIX + client_id
    return DEAD_PREFIX + client_id.removeprefix(UPLINK_PREFIX)


def refused_queue_of_sender(login: str) -> str:
    """Return the client id of the queue that keeps what a login has published on the topics of other machines."""
    return DEAD_PREFIX + SENDER_PREFIX + login


def sender_of_queue(client_id: str) -> str:
    """The inverse of refused_queue_of_sender(); "" for any other session."""
    prefix = DEAD_PREFIX + SENDER_PREFIX
    return client_id[len(prefix) :] if client_id.startswith(prefix) else ""


def source_of(dead_queue: str) -> str:
    """Return the session that a dead-letter queue belongs to; the inverse of dead_queue_of(). Uplink names cannot start
    with $, whereas the names of other internal sessions do.
    """
    name = dead_queue.removeprefix(DEAD_PREFIX)
    return name if name.startswith("$") else UPLINK_PREFIX + name
