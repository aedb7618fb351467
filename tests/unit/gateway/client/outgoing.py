"""The client's sending side, with its connection and outbox in memory."""

import asyncio
from collections.abc import Sequence

from gateway.client.outbound import Sending
from gateway.client.outbox import Change
from gateway.client.types import Peer

PEER = Peer()


class Ids:
    def __init__(self) -> None:
        self.used: set[int] = set()

    def next_id(self) -> int:
        free = next(number for number in range(1, 65536) if number not in self.used)
        self.used.add(free)
        return free

    def free_id(self, id: int) -> None:
        self.used.discard(id)

    def use(self, id: int) -> None:
        self.used.add(id)


class Written:
    def __init__(self) -> None:
        self.packets: list[str] = []

    def put(self, data: bytes) -> None:
        self.packets.append(data.hex())

    def taken(self) -> list[str]:
        taken, self.packets = self.packets, []
        return taken


class Kept:
    """An in-memory outbox whose writes the test can delay."""

    def __init__(self, rows: Sequence[tuple[int, bytes, bool]] = ()) -> None:
        self.rows = list(rows)
        self.changes: list[Change] = []
        self.error: OSError | None = None
        self.closed = False

    def load(self) -> list[tuple[int, bytes, bool]]:
        return self.rows

    def apply(self, changes: Sequence[Change]) -> None:
        if self.error is not None:
            raise self.error
        self.changes += changes

    def close(self) -> None:
        self.closed = True


class Outgoing:
    def __init__(self, limit: int = 100, outbox: Kept | None = None, version: int = 5) -> None:
        self.ids = Ids()
        self.sending = Sending(version, self.ids, limit, outbox)
        self.wire = Written()

    def connect(self, peer: Peer = PEER, present: bool = False) -> None:
        self.wire = Written()
        self.sending.connected(self.wire, peer, present)

    async def send(self, qos: int = 1, payload: bytes = b"x", retain: bool = False) -> asyncio.Future[int]:
        return await self.sending.publish("t", payload, qos, retain, None)


async def turns(count: int = 5) -> None:
    for _ in range(count):
        await asyncio.sleep(0)
