"""What the gateway knows about its sources. Times are UTC ms."""

from typing import Final, NotRequired, TypedDict

from gateway.common.status.alarms import AlarmRow
from gateway.common.status.health import NamedDestination, Reason
from gateway.common.status.report import GapRow, InterruptionRow

# The kinds of source. The first three were added by an operator.
DEVICE: Final = "device"
INPUT: Final = "input"
EXPECTED: Final = "expected"
CLIENT: Final = "client"
NODE: Final = "node"
TOPICS: Final = "topics"
ADDED: Final = (DEVICE, INPUT, EXPECTED)
# To whom a topic is assigned on which a second login has sent
TO_SENDER: Final = "sender"
TO_OWNER: Final = "owner"
TO_BOTH: Final = "both"


class RefusalRow(TypedDict):
    host: str
    client_id: str  # empty if it was refused before its CONNECT
    user: str
    why: str
    code: NotRequired[str]  # see RefusedLogin
    count: int
    last: int


class ClientRow(TypedDict):
    client_id: str
    user: str
    host: str
    connected: bool
    since: int  # its last CONNECT; 0 = before the gateway's start
    left: NotRequired[int]  # its last disconnect; 0 = it is connected, or left before the start
    messages: int  # published since the gateway's start
    rate: float  # messages/s
    topics: list[str]  # some of them; none for a source that was added


class SourceFacts(TypedDict):
    """The broker's answer to ``source_facts``."""

    known: list[tuple[str, str]]  # the stored rows; see ``known_sources``
    clients: list[ClientRow]
    refusals: list[RefusalRow]
    certificates: dict[str, int]  # by user: the end of the one that it has presented, in UTC seconds
    uncollected: list[str]  # topics of the added sources
    of_lines: list[str]  # the collected topics and nodes that only admitted lines send
    nodes: dict[str, bool]  # whether each Sparkplug node is online
    alarms: list[AlarmRow]  # the problems of the health
    inputs: dict[str, str]  # the state of each input's connection
    cut_off: list[str]  # the topics and nodes that are interrupted, or have such a device
    heard: NotRequired[list[str]]  # likewise, those that are not; 0.10.0 lacks it


class PauseRow(TypedDict):
    until: int
    stops_polling: bool
    is_for_all: bool  # it is the pause of all machines


class SourceSummary(TypedDict):
    name: str
    common_name: NotRequired[str]  # which its alarms and its rows in the report have too
    label: str  # what people call it, or ""
    group: str  # such as its line or hall, or ""
    pause: PauseRow | None  # the one in force
    kind: str
    state: str
    level: str  # ok, attention or failing
    cause: str | None
    next_step: str | None
    reasons: list[Reason]  # all its problems; the first gives the state, the cause and the next step
    login: str | None
    has_account: bool  # its login has the role device, and is not only the name in a certificate
    input: str | None
    declaration: str | None  # the name of its [[source]]
    topics: list[str]  # filters; a Sparkplug node is spBv1.0/GROUP/+/NODE/#
    uncollected: list[str]  # those of a device or an input that no destination takes, or that one has lost
    clients: list[ClientRow]  # the busiest first
    client_name: NotRequired[str]  # of the client that a declared source is; its alarms may have that subject
    own_clients: NotRequired[list[str]]  # of a login that machines share: the ids of those that are the device itself
    machines: NotRequired[list[str]]  # of such a login that is no machine itself: the names of those machines
    rate: float | None  # messages/s
    messages: int  # on its topics, in the last 24 hours
    last_seen: int | None
    certificate_expires: int | None
    refusals: list[RefusalRow]  # of the last 24 hours, the latest first


def title_of(source: SourceSummary) -> str:
    """Return what people call a machine."""
    return source.get("label") or source["name"]


class StoppedField(TypedDict):
    """A field that was in every message of a topic, and is in none of the last."""

    topic: str
    name: str  # as it is stored
    address: str  # as the device has called it
    last_seen: int  # the last sampled message that had it
    new_fields: list[str]  # that have appeared since, one of which may be its new name
    source: NotRequired[str]


class ClockError(TypedDict):
    ahead_ms: int  # the device's time less the gateway's
    is_corrected: bool  # otherwise the gateway's own clock is unconfirmed


class SourceDetails(SourceSummary):
    clock: ClockError | None
    stopped_fields: list[StoppedField]
    destinations: list[str]  # labels, such as "database history"
    delivers_to: list[NamedDestination]  # the same destinations, for programs
    gaps: list[GapRow]  # of the last seven days
    interruptions: list[InterruptionRow]


class SourceOverview(TypedDict):
    sources: list[SourceSummary]  # the busiest first
    pause: NotRequired[PauseRow | None]  # of all machines
    refusals: list[RefusalRow]


class OwnedTopic(TypedDict):
    topic: str  # a Sparkplug node is spBv1.0/GROUP/+/NODE/#
    machine: str  # its label, or its common name
    names: list[str]  # all of that machine's, such as its login and the name of its [[source]]
    is_distinct: bool  # it is added, or under another machine's table; so it is no new device that is being declared


class CurrentMessage(TypedDict):
    """A retained message, a sample or a birth."""

    topic: str
    payload: str  # Base64
    offset: int
    arrived: int


class Removals(TypedDict):
    """What the broker removes with a source."""

    sessions: int
    queued: int  # messages in them
    retained: int
    nodes: list[str]  # whose births are deleted
    waiting: list[str]  # queues that still need those births; nothing was removed then


class Visit(TypedDict):
    """A login has sent on a topic of another machine, and its messages were passed on."""

    login: str
    topic: str  # a Sparkplug node is spBv1.0/GROUP/+/NODE/#
    owner: str  # that machine's login
    is_allowed: bool  # as a hub


class ForeignSender(TypedDict):
    """A login that has published on the topics of other machines."""

    login: str
    messages: int  # that are kept
    claims: dict[str, str]  # the machine of each filter on which those were sent
    delivered: int  # since the gateway's start
    is_delivering: bool
