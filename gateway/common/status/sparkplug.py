"""The status of Sparkplug edge nodes, replays, decoded topics and mappings."""

from typing import Final, NotRequired, TypedDict


class NodeTotals(TypedDict):
    nodes: int
    online: int
    seq_gaps: int
    rebirths_asked: int
    rebirths_answered: int


class QosStatus(TypedDict):
    """How many Sparkplug nodes publish their data at QoS 1 or 2."""

    nodes: int
    at_qos1: int
    upgraded: int  # the gateway keeps them at QoS 1
    lowered: list[str]  # the first nodes that were at QoS 1, and now stay at QoS 0


class NodeCommand(TypedDict):
    metric: str
    datatype: str
    value: int | bool | str


class Measured(TypedDict):
    """The figures of a probe. None means that a figure was not measured."""

    outage_s: int | None
    made: int | None  # values that the node made during that outage
    lost: int | None  # of those
    dead_link_s: int | None  # until the node left a dead link
    dead_link_lost: int | None  # values that were lost meanwhile
    unnoticed_s: int | None  # for so long, the node did not notice a dead link
    historical: int  # ``NodeFacts.historical`` at the end of the probe


class OpenLoss(TypedDict):
    from_ms: int
    why: str


class LossWindowRow(OpenLoss):
    to_ms: int
    messages: int | None


class NodeFactsRow(TypedDict):
    """The fields of ``services.nodes.facts.NodeFacts``, which describes them."""

    node: str
    client_id: str
    mqtt_version: int | None
    make: str
    model: str
    firmware: str
    qos: dict[str, list[int]]
    since: dict[str, list[int]]
    clean: bool | None
    connects: int
    client_ids: int
    keep_alive_s: int | None
    will_qos: int | None
    bdseq_match: int
    bdseq_differ: int
    seq_gaps: int
    resends: int
    rebirths_asked: int
    rebirths_answered: int
    historical: int
    doubts: int
    upgrade_written: list[int]
    loss_windows: list[LossWindowRow]
    controls: list[str]
    qos_setting: NodeCommand | None
    raised: list[str]
    upgrade_attempts: int
    upgrade_restarts: int
    upgrade: NodeCommand | None
    accepts_qos0: bool
    chosen_profile: str
    measured: Measured | None


class NodeIdentity(TypedDict):
    """The fields of a ``NodeRow`` that the health needs."""

    node: str
    client_id: str
    rival_clients: list[str]


class NodeRow(NodeFactsRow):
    """A row of ``forebay sparkplug nodes``."""

    connected: bool
    born: bool
    without_birth: bool  # its data arrives on a connection that has had no NBIRTH; ``connected`` is then false
    in_doubt: bool
    rival_clients: list[str]  # the ids of two connected clients that both publish as this node, or none
    bd_seq: int | None
    next_seq: int | None
    missing: list[int]  # sequence numbers
    heard_ms: int | None
    late: int
    repeated: int
    unreadable: int
    rebirth: bool  # its birth has Node Control/Rebirth
    loss_open: OpenLoss | None
    devices: dict[str, dict[str, list[int]]]  # like ``qos``, for each device


WITHOUT_BIRTH: Final = (
    "It sends data without a node birth (NBIRTH). Metrics with names are stored as history, but values that do not "
    "change may not reach a new destination. Let its program publish its births after every connect."
)


def data_qos_levels(row: NodeRow) -> str:
    """List the QoS levels seen on a node's data messages."""
    counts = [row["qos"][kind] for kind in ("NDATA", "DDATA") if kind in row["qos"]]
    return ", ".join(str(level) for level in (0, 1, 2) if any(count[level] for count in counts)) or "-"


class DestinationFields(TypedDict):
    """The receiver of a replay: an uplink's remote broker, or a directly connected primary host."""

    uplink: str | None
    client_id: str | None
    primary_host: str | None
    stand_in: bool
    state: str
    error: str | None
    ignored_state: str | None  # why the host's last STATE was ignored
    renamed_topic: NotRequired[str | None]  # on which the remote broker has delivered that STATE, if it has changed it
    host_in_doubt: bool
    nodes_failing: int
    commands: int
    commands_dropped: int


class ReplayRow(DestinationFields):
    session: str
    history: str  # "live_first" or "in_order"
    nodes: int
    nodes_alive: int
    nodes_live: int
    nodes_behind: int
    backlog: int  # estimated messages
    seconds_left: int | None
    rate: int | None
    unlimited: bool
    history_age_s: int
    stalled_s: NotRequired[int]  # for so long, the host has been online and has got nothing of the backlog
    queued: int
    dropped: int
    sent_live: int
    sent_history: int
    unrepeated: int  # messages that the host may have missed
    refused: int
    dead_letters: int


class DecodedCounts(TypedDict):
    decoded: int
    published: int
    refused: int


class DecodedStatus(DecodedCounts):
    prefix: str
    format: str
    state: str
    error: str | None
    session: str
    queued: int
    dropped: int
    dead_letters: int


class MappingCounts(TypedDict):
    """Messages since the gateway started."""

    mapped: int
    refused: int  # in whole or in part


class MappingUse(MappingCounts):
    name: str
    nodes: int
    metrics: int
    last_refusal: str | None
    rejected_times: NotRequired[int]  # device times that gave way to the arrival time
    mixes_tags: NotRequired[str | None]  # the field that names them


class MappingStatus(MappingCounts):
    state: str
    error: str | None
    session: str
    queued: int  # not mapped yet
    dropped: int
    dead_letters: int
    awaits_clock: NotRequired[bool]  # that is the cause of the ``error``
    nodes_online: int
    mappings: list[MappingUse]


class NodeMessages(TypedDict):
    fresh: bool  # the first call, or messages are missing: ``said`` has the node's current births only
    number: int  # the ``after`` of the next call
    said: list[list[str]]  # the type, device and base64 payload of each message
