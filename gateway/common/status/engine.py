"""The status of the engine that keeps the application log."""

from typing import Literal, TypedDict, final


class EngineLog(TypedDict, total=False):
    """The statistics of an external log engine; empty until the engine has responded."""

    messages: int
    replicas: int
    replicas_behind: list[str]
    fallen_off: int  # messages that were deleted unread
    warnings: list[str]  # risky settings and failed cleanups
    # NATS
    streams_lost: int  # times that the server returned without the stream
    created: str  # when the stream was created
    server: str
    bytes: int
    sync: str
    # Kafka
    servers: int
    topics: int
    min_insync_replicas: int | None
    refused: dict[str, str]  # why writes fail, by application


class ApplicationRow(TypedDict):
    client_id: str
    connected: bool
    reads: bool
    lag: int | None
    error: str | None


@final
class LocalEngine(TypedDict):
    name: Literal["sqlite"]


@final
class ExternalEngine(TypedDict):
    name: str
    state: str
    since_s: int
    error: str | None
    waiting: int  # messages that are queued locally
    waiting_bytes: int
    in_flight: int
    log: EngineLog
    dead_letters: int
    applications: list[ApplicationRow]


type EngineStatus = LocalEngine | ExternalEngine  # ``"state" in engine`` tells them apart
