"""The state of the inputs, which read tags from PLCs and publish them. Times are in UTC ms."""

from typing import Final, NotRequired, TypedDict

STARTING: Final = "starting"
CONNECTED: Final = "connected"
DISCONNECTED: Final = "disconnected"
BLOCKED: Final = "blocked"  # the broker does not take its messages
NOT_POLLED: Final = "paused"  # a pause has stopped its polling
INPUT_DOWN: Final = (DISCONNECTED, BLOCKED)
UNCERTAIN_VALUES: Final = "uncertain_values"  # the shortfall of a stopped machine behind an OPC UA server
CPU_STOPPED: Final = "cpu_stopped"  # a cause of a shortfall
GATEWAY_OVERLOADED: Final = "slow_gateway"  # another: the input's process is too busy

FOLDER: Final = "inputs"  # in the data folder: each input's socket and saved session
CLOCKS_SUFFIX: Final = ".clocks"  # of the file with the offsets of an input's clocks
NOTES_SUFFIX: Final = ".notes"  # of the file with what an input remembers about its tags
FAILED_SHOWN: Final = 5  # entries of ``Progress.failures``


class Cover(TypedDict):
    """What an OPC UA server has granted."""

    seconds: int  # of downtime that loses nothing
    queue: int  # values per tag
    lifetime_s: int  # of the session or the subscription, whichever ends first


class Shortfall(TypedDict):
    """A lasting lack of good values."""

    percent: int  # the good ones among those ordered, lately
    cause: str  # a code
    text: str
    remedy: str
    lasted_s: int


class Delivery(TypedDict):
    """How well an input reads its PLC. The counts begin with its process."""

    ordered: int  # values, without those of failing tags and of outages
    good: int
    interval_ms: int | None  # achieved by the last polls or notifications
    requests_per_poll: float | None
    requests: int
    timeouts: int
    damaged_frames: int
    foreign_frames: int  # answers that fit no request of the input
    stray_bytes: int  # that belong to no answer
    pause_ms: int  # learnt for an RTU line
    connection_type: str  # that an S7 CPU has accepted
    is_judged: bool  # the process has run long enough to tell whether there is a shortfall
    shortfall: Shortfall | None


class Progress(TypedDict):
    """What an input's process reports."""

    state: str
    error: str | None
    error_code: NotRequired[str]  # failures.OWN_PROCESS, if the broker has noted the error
    waited_ms: NotRequired[int]  # for the PLC, in the poll that has ended with the error
    unsent_since: NotRequired[int]  # the time of the oldest poll that waits in the process, and would end with it
    is_outage_filled: NotRequired[bool]  # the PLC has supplied all values of the time before this connection
    values: int  # published since the process started
    failed_tags: int  # that cannot be read
    failures: list[str]  # the first of them, with the reasons
    cover: Cover | None
    clock_ahead_s: int  # the PLC's time minus the gateway's, if its times are corrected by that, or it is disputed
    is_clock_disputed: NotRequired[bool]  # the gateway's own clock is unconfirmed, so the values are uncertain instead
    certificate_expires_in_s: NotRequired[int | None]  # of the OPC UA server, if the input depends on it
    delivery: NotRequired[Delivery]  # from the process's first report on


class InputStatus(Progress):
    name: str
    address: str
    topic: str
    tags: int
    values_per_s: NotRequired[float]  # that its intervals ask for
    pid: int | None
    down_since: int | None
    down_s: int  # of the present outage; 0 = there is none
    gaps: int  # periods in which it may have missed values, recorded since the broker started


class TagValue(TypedDict):
    name: str
    address: str
    read_as: str  # the table, the register and the type that the address resolves to; "" for OPC UA
    value: object
    unit: str
    quality: int  # 192 = good, 0 = bad
    time: int | None
    error: str


class Node(TypedDict):
    name: str  # its path below the browsed node
    address: str
    is_variable: bool
    unit: NotRequired[str]  # known only from browsing all levels


class PollFigures(TypedDict):
    """What a test of a polled PLC has taken."""

    duration_ms: int
    exceeds_interval: bool
    requests: int
    timeouts: int
    damaged_frames: int
    achieved_interval_ms: int | None  # if the input is running


class Probe(TypedDict):
    """The result of a test or of browsing."""

    error: str | None
    form_error: NotRequired[str]  # for the web form: the error without the command line's options, if it names some
    untrusted: NotRequired[str]  # the fingerprint of a server's certificate that the input does not trust
    values: NotRequired[list[TagValue]]
    poll: NotRequired[PollFigures]
    nodes: NotRequired[list[Node]]


def failed_tags_text(row: InputStatus) -> str:
    more = "; and more" if row["failed_tags"] > len(row["failures"]) else ""
    return f"{row['failed_tags']} of {row['tags']} tags ({'; '.join(row['failures'])}{more})"


def shortfall_of(row: Progress) -> Shortfall | None:
    return row["delivery"]["shortfall"] if "delivery" in row else None


def shortfall_text(shortfall: Shortfall) -> str:
    return f"delivers {shortfall['percent']}% of its values: {shortfall['text']}"


def input_text(row: InputStatus) -> str:
    """Describe an input's state on one line."""
    failing = f"cannot read {failed_tags_text(row)}" if row["failed_tags"] else ""
    shortfall = shortfall_of(row)
    lacking = shortfall_text(shortfall) if shortfall else ""
    return ", ".join(filter(None, (row["state"], row["error"], f"{row['values']} values published", failing, lacking)))
