"""The actions and events that the state machines return.

A state machine takes an event and returns a list of these; it has no callbacks. ``Publish``, ``Subscribe`` and
``Disconnect`` must be performed on the connection in order. The others are for the application.
"""

from dataclasses import dataclass, field
from typing import final

from sparkplug.model import Metric, Payload
from sparkplug.topic import NodeId


@final
@dataclass(frozen=True, slots=True)
class Publish:
    topic: str
    payload: bytes
    qos: int
    retain: bool


@final
@dataclass(frozen=True, slots=True)
class Connect:
    """Connect to the server with the given index, using a clean session (5.0: session expiry 0) and this will."""

    will: Publish
    server: int = 0


@final
@dataclass(frozen=True, slots=True)
class Subscribe:
    """Subscribe to these filters, each with its QoS."""

    filters: tuple[tuple[str, int], ...]


@final
@dataclass(frozen=True, slots=True)
class Disconnect:
    """Close the connection. With ``with_will``, an MQTT 5.0 client sends reason 0x04, so that the server publishes the
    will [tck-id-payloads-ndeath-will-message-publisher-disconnect-mqtt50].
    """

    with_will: bool = False


@final
@dataclass(frozen=True, slots=True)
class Command:
    """A host's request to set a metric of the node (``device`` None) or of a device to this value."""

    device: str | None
    name: str
    value: object


@final
@dataclass(frozen=True, slots=True)
class Online:
    """A node (``device`` None) or a device was born; ``at`` is UTC ms."""

    id: NodeId
    device: str | None
    at: int


@final
@dataclass(frozen=True, slots=True)
class Offline:
    """A node (``device`` None) or a device is gone and its metrics are stale, since ``at`` (UTC ms)."""

    id: NodeId
    device: str | None
    at: int


@final
@dataclass(frozen=True, slots=True)
class Data:
    """Named values of a node (``device`` None) or a device, including the values in births.

    ``late`` means that the values predate the current birth, so they are historical whatever their flags.
    """

    id: NodeId
    device: str | None
    payload: Payload
    late: bool
    metrics: list[Metric] = field(default_factory=list)  # those whose name is known


@final
@dataclass(frozen=True, slots=True)
class Missing:
    """A sequence gap of a node. The number of missing messages is ``count``, possibly plus a multiple of 256."""

    id: NodeId
    count: int


@final
@dataclass(frozen=True, slots=True)
class Refused:
    """A message that was rejected in whole or in part, with the reason."""

    topic: str
    reason: str
    data: bytes = field(default=b"", compare=False)  # a payload with the values that are not forwarded, if any


Action = Publish | Subscribe | Disconnect | Command | Online | Offline | Data | Missing | Refused
