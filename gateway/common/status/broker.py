"""The data of ``forebay status``, and the report that the web process polls."""

from collections.abc import Sequence
from typing import NotRequired, TypedDict

from gateway.common.status.engine import EngineStatus
from gateway.common.status.health import Health
from gateway.common.status.inputs import InputStatus
from gateway.common.status.line_gateways import LineRow
from gateway.common.status.outputs import OutputStatus
from gateway.common.status.process import ProcessStatus
from gateway.common.status.sessions import SessionRow
from gateway.common.status.sparkplug import DecodedStatus, MappingStatus, NodeTotals, QosStatus, ReplayRow
from gateway.common.status.store import LogStatus, StoreStatus
from gateway.common.status.uplinks import UplinkStatus

type LogLine = tuple[int, int, str, str]  # number, UTC ms, level, text; an array in JSON


class SessionTotals(TypedDict):
    total: int
    connected: int
    persistent: int


class QueueStatus(TypedDict):
    messages: int
    bytes: int
    oldest_ms: int


class DrainStatus(TypedDict):
    sessions: int
    messages_s: int
    eta_s: int | None


class DelayedStatus(TypedDict):
    messages: int
    bytes: int
    next_ms: int | None


class ClockStatus(TypedDict):
    gateway_ms: int
    synchronised: bool


class TrafficStatus(TypedDict):
    connections: int
    sessions: SessionTotals
    queue: QueueStatus
    inflight: int
    waiting_bytes: int  # in RAM, for slow clients
    drain: DrainStatus
    retained: int
    delayed: DelayedStatus
    subscriptions: int
    parked: int  # publishers that backpressure has paused
    counters: dict[str, int]
    drops: dict[str, int]  # by reason


class CoreStatus(TrafficStatus):
    store: LogStatus


class ServicesStatus(TypedDict):
    """The status of the services, one key each. A service without a field here has no part in the status."""

    uplinks: list[UplinkStatus]
    replays: list[ReplayRow]
    decoded: DecodedStatus | None
    mapping: MappingStatus | None
    engine: EngineStatus
    inputs: list[InputStatus]
    outputs: list[OutputStatus]
    lines: NotRequired[list[LineRow]]  # the admitted line gateways


class FirstLimit(TypedDict):
    """The limit that would be reached first if nothing were collected."""

    lasts_s: int
    setting: str
    destination: str | None  # its client id; None for the store's quota


class BrokerStatus(TrafficStatus, ProcessStatus, ServicesStatus):
    store: StoreStatus
    first_limit: NotRequired[FirstLimit | None]  # None while no queue gets traffic
    version: str
    compiled: bool
    sparkplug_qos: NotRequired[QosStatus]
    nodes_without_birth: NotRequired[list[str]]  # the first Sparkplug nodes whose data needs a birth that is missing
    uptime_s: int
    exact: bool  # False if the counters may be incomplete after an unclean shutdown
    clock: ClockStatus


class Status(BrokerStatus):
    health: NotRequired[Health]  # added outside the broker, by the operation


class StartCounters(TypedDict):
    """The counters at process start, so that differences stay correct after a crash lost counts."""

    counters: dict[str, int]
    drops: dict[str, int]
    sparkplug: NodeTotals


class CommitHistogram(TypedDict):
    bounds: Sequence[float]
    counts: list[int]  # the last one is above all bounds
    sum: float


class Report(TypedDict):
    status: Status
    before: StartCounters
    pid: int
    commit_ms: CommitHistogram
    sparkplug: NodeTotals
    sessions: list[SessionRow]  # brief rows, longest queue first
    log: Sequence[LogLine]
