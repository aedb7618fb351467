"""The republisher's records of its sources: their births and their unsent messages."""

from collections import deque
from collections.abc import Hashable, Iterable
from dataclasses import dataclass
from enum import Enum, auto
from typing import final

from sparkplug._republish.birth_history import BirthHistory
from sparkplug._republish.device_values import DeviceValues
from sparkplug._republish.sequences import Sequences
from sparkplug.actions import Action
from sparkplug.model import Metric, PropertySet
from sparkplug.topic import NodeId


@final
@dataclass(frozen=True, slots=True)
class ToSource:
    """A command to publish at the source broker, at QoS 0 and not retained."""

    topic: str
    payload: bytes


type Output = Action | ToSource


@final
@dataclass(frozen=True, slots=True)
class StoredBirth:
    """A birth to persist. ``current`` is set for a source's current birth; ``alive`` then tells whether the source is
    online.
    """

    topic: str
    data: bytes
    current: bool
    alive: bool


@final
@dataclass(frozen=True, slots=True, eq=False)
class StoredData:
    """A data message to persist, because it was acknowledged while it waited for a birth. It is its own key."""

    topic: str
    data: bytes
    received: int | None


class Kind(Enum):
    DATA = auto()
    BIRTH = auto()
    DEATH = auto()


@final
class Node:
    """A source edge node."""

    __slots__ = ("alive", "asked_at", "bd_seq", "epochs", "id", "sequences")

    def __init__(self, id: NodeId) -> None:
        self.id = id
        self.epochs = BirthHistory()
        self.sequences = Sequences()
        self.alive = False
        self.bd_seq: int | None = None
        self.asked_at: int | None = None  # for a rebirth that has not come


@final
class Target:
    """The republished device for a source node (``device`` None) or a source device."""

    __slots__ = (
        "alive",
        "announced",
        "barriers",
        "device",
        "doubt_since",
        "id",
        "latest",
        "name",
        "queue",
        "restate",
        "unheard",
    )

    def __init__(self, name: str, id: NodeId, device: str | None, latest: DeviceValues) -> None:
        self.name = name
        self.id = id
        self.device = device
        self.latest = latest  # the source's birth, with the newest values
        self.announced: DeviceValues | None = None  # that of our last birth; ``latest`` unless a birth is queued
        self.alive = False  # at the source, as far as its messages were read
        self.queue: deque[QueuedPart] = deque()
        self.barriers = 0  # births and deaths in the queue
        self.restate: set[str] = set()  # the metrics whose newest values went out as history only
        self.unheard = False  # it counts as dead only because the gateway was lost
        self.doubt_since: int | None = None  # its node was born again, it was not


@final
@dataclass(slots=True, eq=False)
class QueuedPart:
    """The part of a source message that is to be published for one device. Data with ``birth`` has the values of
    that birth, which are history once a later value has replaced them.
    """

    kind: Kind
    target: Target
    key: Hashable | None
    metrics: list[Metric]
    birth: DeviceValues | None = None

    def untold(self) -> list[Metric]:
        """Return the values that the device's own birth does not have."""
        if self.birth is None or self.birth is not self.target.announced:
            return self.metrics
        return [metric for metric in self.metrics if metric.name in self.birth.updated]


def shape(metrics: Iterable[Metric]) -> dict[str | None, tuple[int, PropertySet | None]]:
    """Return the fields that distinguish one birth from another, ignoring values."""
    return {metric.name: (metric.datatype, metric.properties) for metric in metrics}
