"""The rows of ``forebay sessions``."""

from typing import Final, Literal, NotRequired, TypedDict


class SubscriptionRow(TypedDict):
    filter: str
    qos: int
    no_local: NotRequired[bool]  # these three: only of a session
    retain_as_published: NotRequired[bool]
    identifier: NotRequired[int]
    members: NotRequired[list[str]]  # only of a shared subscription group


class PriorityRow(TypedDict):
    priority: int  # 0 is the default
    queue_messages: int
    queue_bytes: int
    dropped: int


class SessionFields(TypedDict):
    """The state and queue of a session. A shared subscription group has only the required keys."""

    user: NotRequired[str | None]
    version: str  # of MQTT
    persistent: bool
    expiry_s: int | Literal["never"]
    expires_in_ms: int | None  # None while it is connected, or if it never expires
    subscriptions: list[SubscriptionRow] | int  # a brief row has only their number
    queue_messages: int
    queue_bytes: int
    oldest_ms: int
    inflight: int
    window: int
    path: NotRequired[str | None]  # the client type
    awaiting_rel: int
    drain_rate: NotRequired[int | None]  # the limit, in messages/s
    drained_s: NotRequired[int | None]  # the measured rate
    eta_s: NotRequired[int | None]
    max_bytes: NotRequired[int | None]
    max_age_s: NotRequired[int | None]
    matched: NotRequired[int]
    acknowledged: NotRequired[int]
    published: NotRequired[int]  # by its client, since the gateway's start
    published_s: NotRequired[float]
    will_pending: NotRequired[bool]
    drops: dict[str, int]  # by reason
    priorities: NotRequired[list[PriorityRow]]


class SessionRow(SessionFields):
    client_id: str
    kind: Literal["session", "group"]
    user_unverified: NotRequired[bool]
    encrypted: NotRequired[bool]  # its connection
    connected: bool
    peer: str | None


class RefusedLogin(TypedDict):
    user: str
    host: str
    why: str
    code: NotRequired[str]  # one of those below


WRONG_PASSWORD: Final = "wrong_password"
TLS_FAILED: Final = "tls_failed"
NOT_ADMITTED: Final = "not_admitted"  # by a rule or a limit
TOO_LARGE: Final = "too_large"  # one of its messages, after it was admitted
BAD_PACKET: Final = "bad_packet"  # likewise


class SenderRow(TypedDict):
    """The part of a ``SessionRow`` that describes a client which takes no data."""

    client_id: str
    user: NotRequired[str | None]
    connected: bool
    peer: str | None


def subscriptions_of(row: SessionRow) -> list[SubscriptionRow]:
    """Return the listed subscriptions; a brief row lists none."""
    subscriptions = row["subscriptions"]
    return [] if isinstance(subscriptions, int) else subscriptions


class AbandonedRow(TypedDict):
    client_id: str
    queued: int


class QueueExtent(TypedDict):
    messages: int
    end: int  # they all have lower positions, and later messages do not


class EditProgress(TypedDict):
    done: bool
    messages: int
    expired: int
    error: str | None
