"""The doctor's input. The core builds these records, and the response to the ``doctor`` command has their fields."""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from typing import NamedTuple, final

from gateway.common.status.sessions import RefusedLogin


@final
@dataclass(frozen=True, kw_only=True)
class Client:
    """A client id that connected since the gateway's start."""

    client_id: str
    peer: str = ""
    user: str = ""
    version: str = "3.1.1"
    connected: bool = True
    since_ms: int = 0  # since it connected or disconnected
    assigned: bool = False
    is_gateway: bool = False  # it has announced itself as the uplink of another Forebay gateway
    times_trusted: bool = False
    clean: bool = False
    keep_alive_s: int = 60
    expiry_s: int | None = None  # as the client requested it
    max_packet: int | None = None
    connects: int = 1
    quarrels: int = 0  # session takeovers
    rival: str = ""
    silences: int = 0  # keep alive timeouts
    rejections: int = 0  # recent disconnects for the same invalid packet
    rejection: str = ""
    asked: Mapping[str, int] = field(default_factory=dict)  # filters, with the answer of the SUBACK
    asked_more: bool = False  # it requested more filters than are listed
    publishes: bool = False
    topics_more: bool = False
    all_denied: bool = False  # on each of its topics outside $
    largest: int = 0  # the size of its largest message, in bytes
    message_expiry_s: int | None = None

    @property
    def host(self) -> str:
        return self.peer.rpartition(":")[0]

    @property
    def is_v5(self) -> bool:
        return self.version == "5.0"

    @property
    def ends_with_connection(self) -> bool:
        """Whether the client requested a non-persistent session."""
        return not self.expiry_s if self.is_v5 else self.clean


@final
@dataclass(frozen=True, kw_only=True)
class Session:
    """A session or a shared subscription group."""

    client_id: str
    kind: str = "session"
    connected: bool = True
    persistent: bool = True
    application: bool = False
    expiry_s: int | None = None  # None = never
    granted_s: int = 0  # by a rule of min_session_expiry
    subscriptions: Mapping[str, int] = field(default_factory=dict)  # filter -> QoS
    members: tuple[str, ...] = ()
    inflight: int = 0
    window: int = 0
    unacked_ms: int = 0
    stuck_ends: int = 0  # connections that ended with the same oldest unacknowledged message
    stuck_position: int = 0
    stuck_topic: str = ""
    queued: int = 0
    queued_bytes: int = 0
    rate: float | None = None  # messages/s
    max_bytes: int | None = None
    max_age_s: int | None = None
    drain_rate: int = 0  # messages/s; 0 = unlimited
    drops: Mapping[str, int] = field(default_factory=dict)
    queues_qos0: bool | None = None  # because of its declaration; None = not reported
    keeps_queue: bool = False
    unsubscribed: int = 0  # messages that wait for a subscription


@final
@dataclass(frozen=True, kw_only=True)
class Route:
    """A topic that a client published to, and its subscribers."""

    publisher: str
    topic: str
    qos: tuple[int, ...]
    targets: Mapping[str, int]  # subscriber -> subscription QoS
    sparkplug: bool = False
    closed: bool = False
    expiry_s: int | None = None  # the shortest message expiry; -1 = it has none, None = not reported


class CoreFacts(NamedTuple):
    """The iterators can be consumed over many event-loop iterations."""

    clients: Iterator[Client]
    sessions: Iterator[Session]
    routes: Iterator[Route]
    routes_left_out: int
    revoked: Iterator[tuple[str, str]]  # a persistent session and its removed user
    flush_evicted: int
    refused_logins: list[RefusedLogin]
