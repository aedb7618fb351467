"""What the devices, the receivers and the campaign itself know, without asking the gateway."""

from dataclasses import dataclass, field
from typing import Final, NamedTuple

from tests.campaigns.drill.plant.clock import Moment

FIRST_ID: Final = 1_000_000  # no other number in a payload is as large
SPARKPLUG: Final = "spBv1.0/"
MAPPING: Final = "$sparkplug/mapping"
FLUSH: Final = "flush"  # the topic of the empty message with which a node asks whether its values have arrived
ENGINE: Final = "$engine"


class Key(NamedTuple):
    """A mapped value travels twice under its id: on its plain topic, and as a metric."""

    id: int
    source: str  # a topic, or GROUP/NODE


@dataclass(eq=False)
class Value:
    """A message that arrived from ``first`` to ``last``, if at all. Births and deaths have the id 0."""

    id: int
    topic: str
    first: Moment
    last: Moment
    phase: int
    taken: bool = False  # the gateway has acknowledged it, or read it at QoS 0, or seen the sequence number after it
    origin: str = ""  # the plain topic from which it is mapped
    series: tuple[str, str] | None = None  # the source and the name that its row must have

    @property
    def source(self) -> str:
        return source_of(self.topic)

    @property
    def key(self) -> Key:
        return Key(self.id, self.source)


@dataclass
class Inbox:
    """What has reached the receiver behind a destination."""

    destination: str
    filters: tuple[str, ...]
    confirms: bool = True  # it acknowledges what it gets
    reads_engine: bool = False
    got: set[Key] = field(default_factory=set)
    unconfirmed: set[Key] = field(default_factory=set)  # of those, the ones that the gateway may not know it has


@dataclass
class Incident:
    """A reason for a gap without a count. ``last`` is None while it goes on; an empty destination is any."""

    cause: str
    first: Moment
    last: Moment | None = None
    destination: str = ""


@dataclass
class Facts:
    values: list[Value] = field(default_factory=list)
    inboxes: list[Inbox] = field(default_factory=list)
    incidents: list[Incident] = field(default_factory=list)
    causes: set[str] = field(default_factory=set)  # of the counted gaps that the mishaps so far can explain
    ended: set[str] = field(default_factory=set)  # destinations whose session may have ended
    at_qos0: set[str] = field(default_factory=set)  # the sources that have published at QoS 0
    slack_ms: int = 0  # by which the steps of the clock may have widened a range
    exact_totals: bool = True  # no crash, restore or damage has cost any
    starts: list[Moment] = field(default_factory=list)  # of the gateway
    damaged_at: int = 0  # the true time of the first bad page
    phase: int = 0
    now_ms: int = 0  # by the gateway's clock


def source_of(topic: str) -> str:
    levels = topic.split("/")
    return f"{levels[1]}/{levels[3]}" if topic.startswith(SPARKPLUG) else topic
