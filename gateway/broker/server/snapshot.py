"""Everything that the doctor's checks read: the core's facts, the settings and the status."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import TypedDict, final

from gateway.common.settings.groups.collector import CollectorRule
from gateway.common.status.alarms import WebhookStatus
from gateway.common.status.diagnostics import Client, Route, Session
from gateway.common.status.engine import EngineStatus, LocalEngine
from gateway.common.status.outputs import OutputStatus
from gateway.common.status.pair import PairStatus
from gateway.common.status.process import CertificateRow, SettingsFault
from gateway.common.status.sessions import RefusedLogin
from gateway.common.status.sparkplug import DecodedStatus, MappingStatus, ReplayRow
from gateway.common.status.store import StoreStatus
from gateway.common.status.uplinks import UplinkStatus


@final
@dataclass(frozen=True, slots=True, kw_only=True)
class Gateway:
    """Settings and state of the gateway itself; sizes in bytes."""

    durability: str = "fsync"
    store_used: int = 0
    store_max: int = 1 << 30
    store_free: int = 1 << 40
    store_min_free: int = 0
    store_error: str = ""
    read_only: str = ""  # why nothing can be written since the start
    safe_mode: str = ""  # what it is about, in a line; "" = it is not on
    synchronised: bool = True
    upgrade_qos: bool = False
    store_qos0: bool = False
    message_expiry_s: int = 0
    device_limit: int = 0
    device_ttl_s: int = 0
    session_expiry_s: int | None = None  # None = never
    max_session_expiry_s: int | None = None
    max_inflight: int = 32
    bridge: bool = True
    bridge_elide: bool = False
    push_back_s: float = 30
    keep_alive_percent: int = 150
    flush_evicted: int = 0
    flush_max: int = 10_000
    flash_left: float | None = None  # of its life, of 1; None = not known
    flash_years: float | None = None  # at the rate of the last days
    flash_day_bytes: int = 0
    flash_spares_low: bool = False
    message_bytes: float = 0  # of payload, on average
    lasting_rate: float | None = None  # messages/s that arrive, without bursts
    has_just_started: bool = False  # so that any rate may be that of a burst
    collectors: tuple[CollectorRule, ...] = ()


class NodeSnapshot(TypedDict):
    """A Sparkplug edge node and its delivery guarantee."""

    node: str
    client_id: str
    data_qos: int | None
    step: str
    answer: str  # what it loses if its link fails
    next_step: str
    is_measured: bool  # by a probe


@final
@dataclass(frozen=True, slots=True, kw_only=True)
class Snapshot:
    gateway: Gateway = field(default_factory=Gateway)
    clients: Mapping[str, Client] = field(default_factory=dict)
    sessions: Mapping[str, Session] = field(default_factory=dict)
    routes: tuple[Route, ...] = ()
    routes_left_out: int = 0
    revoked: Mapping[str, str] = field(default_factory=dict)  # persistent session -> its removed user
    unreadable: Mapping[str, Sequence[str]] = field(default_factory=dict)  # client id -> filters of its deny rules
    refused_logins: tuple[RefusedLogin, ...] = ()
    ignored: frozenset[str] = frozenset()  # the client ids that the report leaves out of its verdict
    nodes: tuple[NodeSnapshot, ...] = ()
    duplicate_nodes: dict[str, list[str]] = field(default_factory=dict)  # the two client ids of each such node
    certificates: tuple[CertificateRow, ...] = ()
    settings_faults: tuple[SettingsFault, ...] = ()
    store: StoreStatus | None = None
    uplinks: tuple[UplinkStatus, ...] = ()
    replays: tuple[ReplayRow, ...] = ()
    pair: PairStatus | None = None
    webhook: WebhookStatus | None = None
    decoded: DecodedStatus | None = None
    # The client id patterns and uplink sessions that get arrival times.
    timestamped: frozenset[str] = frozenset()
    paced: frozenset[str] = frozenset()  # the names of the collectors whose backlog follows the live traffic
    mapping: MappingStatus | None = None
    outputs: tuple[OutputStatus, ...] = ()
    unpartitioned_outputs: tuple[str, ...] = ()
    sampled_topics_at_limit: int = 0  # 0 while the value checks have room for more
    ties_guessed_topic: str = ""
    input_memory: str = ""  # why there is too little
    engine: EngineStatus = field(default_factory=lambda: LocalEngine(name="sqlite"))


@final
@dataclass(frozen=True, slots=True, kw_only=True)
class Ask:
    """The outage to plan for and the warning thresholds."""

    outage_s: int = 8 * 3600
    unacked_s: float = 60  # a message without its acknowledgement
    keep_alive_s: int = 120
    with_qos0: bool = True  # also check the undeclared sessions that subscribe only at QoS 0
    errors_only: bool = False  # for the health: the report has no flows, and only the findings that raise alarms
