"""The core without sockets or disk, for micro-benchmarks. Commits complete at once."""

from typing import final

from gateway.broker.core.model.session import Connection
from gateway.broker.core.router import Router
from gateway.broker.features.builtin import FEATURES
from gateway.common.base.limits import Limits
from gateway.common.base.store_batch import Batch
from gateway.mqtt.encode import encode, encode_publish
from gateway.mqtt.packets import V311, Connect, Disconnect, Filter, Subscribe


@final
class Rig:
    """A broker core with MQTT 3.1.1 clients. Output is sent only by ``take``, and stored only by ``commit``."""

    def __init__(self, limits: Limits) -> None:
        self.now = 1_000_000
        self.router = Router(limits, None, self.now, 1, FEATURES)
        self.clients: dict[str, Connection] = {}

    def connect(self, name: str, persistent: bool) -> Connection:
        """Open a connection and discard its CONNACK."""
        router = self.router
        client = router.open(self, name, self.now)
        self.clients[name] = client
        self.feed(name, encode(Connect(V311, name, not persistent, 0), V311))
        for waiting in router.take_auth():
            router.on_authenticated(waiting, True, self.now)
        self.commit()
        self.take()
        assert client.connected
        return client

    def subscriber(self, name: str, filter: str, qos: int, persistent: bool) -> Connection:
        client = self.connect(name, persistent)
        self.feed(name, encode(Subscribe(1, [Filter(filter, qos)]), V311))
        self.commit()
        self.take()
        return client

    def publisher(self, name: str, topic: bytes, qos: int, payload: bytes, count: int) -> bytes:
        """Connect, and return ``count`` encoded PUBLISH packets."""
        self.connect(name, False)
        return b"".join(
            encode_publish(V311, topic, payload, qos, False, False, i + 1 if qos else 0, b"") for i in range(count)
        )

    def leave(self, name: str) -> None:
        """Send DISCONNECT and close the connection."""
        self.feed(name, encode(Disconnect(0), V311))
        self.router.on_closed(self.clients.pop(name), self.now)

    def feed(self, name: str, data: bytes) -> None:
        """Pass a client's bytes to the core, packet by packet."""
        client = self.clients[name]
        decoder = client.decoder
        decoder.feed(data)
        while not client.blocked and not client.closing:
            packet = decoder.next()
            if packet is None:
                break
            self.router.on_packet(client, packet, self.now)

    def take(self) -> dict[str, bytes]:
        """Return the core's output for each client. A long output takes several writes."""
        output: dict[str, bytes] = {}
        while clients := self.router.take_sends():
            for client in clients:
                output[client.peer] = output.get(client.peer, b"") + client.take()
                self.router.on_writable(client, 0, self.now)
        return output

    def commit(self) -> Batch | None:
        """Take the pending batch and report it as committed."""
        batch = self.router.take_batch(self.now)
        if batch is not None:
            self.router.on_committed(batch.number, self.now)
            self.take()
        return batch
