"""Attach an outbound connection to the router, like a client's."""

from gateway.core.base.uplink_config import Login
from gateway.net.connection import Connection, Turn


def attach(turn: Turn, login: Login, peer: str) -> Connection:
    """Return a protocol whose connection_made() sends CONNECT. Raises KeyError for an unknown uplink.

    The CONNACK and the disconnect arrive through UplinkPort.take_events. ``peer`` appears in ``forebay sessions``.
    """
    return Connection(turn, peer, False, login)
