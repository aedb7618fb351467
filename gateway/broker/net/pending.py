"""Limit the MQTT connections per address that have not sent CONNECT yet."""

import socket
from typing import final

from gateway.broker.net.connection import MqttProtocol
from gateway.broker.net.throttle import network_of


@final
class PendingConnections:
    """Counts connections that await CONNECT. ``limit`` is per address; 0 = unlimited. Call ``sweep`` periodically to
    drop stale entries.
    """

    def __init__(self) -> None:
        self.limit = 0
        self._waiting: dict[str, list[tuple[socket.socket, MqttProtocol]]] = {}

    def add(self, host: str, sock: socket.socket, connection: MqttProtocol) -> None:
        if self.limit:
            self._waiting.setdefault(network_of(host), []).append((sock, connection))

    def is_full(self, host: str) -> bool:
        address = network_of(host)
        return 0 < self.limit <= len(self._waiting.get(address, ())) and self._count(address) >= self.limit

    def sweep(self) -> None:
        for address in list(self._waiting):
            self._count(address)

    def _count(self, address: str) -> int:
        """Forget an address's connections that are closed or have sent CONNECT, and count the others."""
        left = [
            (sock, connection)
            for sock, connection in self._waiting.pop(address)
            if sock.fileno() >= 0 and not connection.has_sent_connect()
        ]
        if left:
            self._waiting[address] = left
        return len(left)
