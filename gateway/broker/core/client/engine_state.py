"""The state of an engine: an external log (NATS or Kafka) that replaces the local store for APPLICATION-type clients.

The core does not call the engine. It appends to ``events`` and ``settled``, and the driver collects them while ``busy``
is true, so any new kind of pending work must show there. Messages reach the engine through the queue of the internal
session ``writer``.
"""

from typing import Final, NamedTuple, final

from gateway.broker.core.model.broker_state import Core
from gateway.broker.core.model.session import Connection, Session
from gateway.common.base.topics import matches

# kinds of events
KNOWN: Final = "known"  # an offline APPLICATION session exists at start-up, with these filters
OPENED: Final = "opened"  # the client connected; ``fresh``: with Clean Start
FILTERS: Final = "filters"  # its filters changed
CLOSED: Final = "closed"  # its connection has ended
ENDED: Final = "ended"  # its session ended; ``fresh``: on all gateways


@final
class EngineEvent:
    """A change to the session of an APPLICATION-type client, reported to the engine in order."""

    def __init__(self, kind: str, client_id: str, filters: list[str], fresh: bool) -> None:
        self.kind = kind
        self.client_id = client_id
        self.filters = filters
        self.fresh = fresh


class Arrived(NamedTuple):
    """A message from the engine for one APPLICATION-type client; ``deadline`` is in monotonic ms, 0 = never."""

    position: int
    topic: bytes
    payload: bytes
    qos: int
    retain: bool
    props: bytes
    deadline: int


@final
class EngineState:
    """What the engine's port and the policies of its readers share. It is used while ``Core.has_engine`` is set."""

    def __init__(self) -> None:
        self.capture: list[str] = []  # the topic filters whose messages go to the engine
        self.writer: Session | None = None
        self.connection: Connection | None = None  # the writer's connection, while the engine takes messages
        self.is_cursor_stored: bool = False  # the writer's cursor was stored
        self.live_rate: int = 0  # messages that went to the writer in the last second
        self.routed_at_check: int = 0  # the writer's count at the end of that second
        self.events: list[EngineEvent] = []
        self.settled: list[tuple[str, int]] = []  # client id and engine position of acknowledged or dropped ones

    def captures(self, topic: str) -> bool:
        """Tell whether APPLICATION-type clients get this topic from the engine."""
        return any(matches(filter, topic) for filter in self.capture)

    def add_event(self, kind: str, client_id: str, filters: list[str], fresh: bool = False) -> None:
        """Queue an event; consecutive FILTERS events of one client are coalesced."""
        events = self.events
        if kind == FILTERS and events and events[-1].kind == FILTERS and events[-1].client_id == client_id:
            events.pop()
        events.append(EngineEvent(kind, client_id, filters, fresh))

    def busy(self) -> bool:
        """Whether the driver has pending work."""
        connection = self.connection
        return (
            self.is_cursor_stored
            or bool(self.events)
            or bool(self.settled)
            or (connection is not None and (connection.out.size > 0 or connection.closing))
        )


def engine_of(core: Core) -> EngineState:
    return core.state(EngineState)
