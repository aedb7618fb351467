"""The rows of ``forebay uplink list``."""

from typing import Final, NotRequired, TypedDict, overload

from gateway.common.status.sessions import SessionFields, SessionRow
from gateway.common.status.sparkplug import ReplayRow

AWAITS_SUBSCRIBERS: Final = "awaiting subscribers"  # a destination's state; the uplink's own stays as it is
UPLINK_UP: Final = ("connected", "forwarding")  # the states of a working uplink


class DeliveryFields(TypedDict):
    """The delivery status that the core reports for an uplink, in addition to its session."""

    remote: str | None
    session_present: bool | None
    pause_ms: int
    blocked: str | None  # why the queue does not move
    blocked_code: NotRequired[str | None]  # the cause of ``blocked``, from ``failures``
    rejecting: bool
    suspects: int
    throttled_rate: int | None
    mqtt_version: str | None  # of the current connection
    remote_is_gateway: bool  # the last connection was to another Forebay
    catch_up_rate: int | None  # messages/s that a backlog gets on top of the live traffic; None = not paced
    pace_lifted_by: str | None  # the limit for which this connection has sent faster than that
    subscriber_wait_s: int | None  # for how much longer the backlog may wait for the remote broker's subscribers
    session_forgotten_at: NotRequired[list[int]]  # the last UTC times at which the remote broker had lost the session
    heard_filters: NotRequired[list[str]]  # of the rules that have a subscriber at the remote broker, by its answers
    refused: dict[str, int]  # by reason code
    possible_duplicates: int
    too_large: int
    dead_topic: str | None
    dead_session: str | None
    dead_letters: int


class UplinkSession(SessionRow, DeliveryFields):
    """The core's status row for an uplink."""


class OrphanSession(SessionRow):
    """The core's status row for a former uplink that still has a backlog."""

    orphaned_messages: int
    orphaned_history: int  # those of its Sparkplug replay


class UplinkFields(SessionFields, DeliveryFields):
    """The part of an uplink's row that comes from the core."""

    orphaned_messages: NotRequired[int]
    orphaned_history: NotRequired[int]


class UplinkStatus(UplinkFields):
    name: str
    state: str
    since_s: int
    no_progress_s: int | None  # None for an orphaned backlog
    has_progressed: bool
    address: str | None  # of the current connection
    addresses: list[str]
    error: str | None
    last_error: str | None
    error_code: NotRequired[str | None]  # the cause of ``error``, or else of ``last_error``, from ``failures``
    warnings: list[str]
    takeovers: str | None
    remote_session_expiry_s: int | None
    remote_client_id: str
    denied: dict[str, int]  # the reason code of each refused subscription
    rate_s: float


class ListedUplink(UplinkStatus):
    """A row of the ``uplinks`` command."""

    sparkplug: ReplayRow | None


@overload
def without_client(row: UplinkSession | None) -> UplinkFields: ...
@overload
def without_client(row: OrphanSession) -> SessionFields: ...
def without_client(row: SessionRow | None) -> object:
    """Return the core's row without the keys that describe a local client."""
    local = SessionRow.__annotations__.keys() - SessionFields.__annotations__.keys()
    return {} if row is None else {key: value for key, value in row.items() if key not in local}


def uplink_state(row: UplinkStatus) -> str:
    """Return the state for people. An uplink that waits for its next attempt is offline, like any other destination."""
    if row["state"] in UPLINK_UP and row.get("subscriber_wait_s"):
        return AWAITS_SUBSCRIBERS
    return "offline" if row["state"] == "waiting" else row["state"]


def wait_text(row: UplinkStatus) -> str:
    """Say that the backlog waits for the remote broker's subscribers, or return ""."""
    seconds = row.get("subscriber_wait_s")
    return f"waits up to {seconds} s for the remote broker's subscribers to return" if seconds else ""
