"""Observed events of MQTT clients and servers, as plain records. ``at`` is the time of observation in UTC ms.

``client`` identifies a client, by its client id or any other stable name; ``server`` likewise.
"""

from dataclasses import dataclass
from typing import final

from sparkplug.actions import Publish
from sparkplug.topic import NodeId


@final
@dataclass(frozen=True, slots=True)
class Connected:
    """A CONNECT that was accepted. ``version`` is the protocol level, and ``expiry_s`` the session expiry (5.0)."""

    client: str
    at: int
    version: int
    clean: bool
    will: Publish | None
    expiry_s: int = 0
    server: str = ""


@final
@dataclass(frozen=True, slots=True)
class Published:
    """A PUBLISH from a client."""

    client: str
    at: int
    message: Publish
    server: str = ""


@final
@dataclass(frozen=True, slots=True)
class Subscribed:
    """A SUBSCRIBE from a client: filters with their QoS."""

    client: str
    at: int
    filters: tuple[tuple[str, int], ...]
    server: str = ""


@final
@dataclass(frozen=True, slots=True)
class Disconnected:
    """A closed connection.

    ``reason`` is the reason code of the client's DISCONNECT, or None if the client sent none.
    """

    client: str
    at: int
    reason: int | None
    server: str = ""


@final
@dataclass(frozen=True, slots=True)
class Delivered:
    """A PUBLISH to a client."""

    client: str
    at: int
    message: Publish
    server: str = ""


@final
@dataclass(frozen=True, slots=True)
class Marked:
    """A host application marked a node (``device`` None) or device offline and its metrics stale, as of ``since``."""

    client: str
    at: int
    id: NodeId
    device: str | None
    since: int
    stale: bool


Observation = Connected | Published | Subscribed | Disconnected | Delivered | Marked
