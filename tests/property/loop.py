"""An in-memory event loop around a router, with sockets, commits and reads under the test's control."""

import random

from gateway.broker.core.model.record_format import RecordReader, read_message
from gateway.broker.core.model.session import Connection
from gateway.broker.core.router import Router
from gateway.broker.features.builtin import FEATURES
from gateway.common.base.limits import Limits
from gateway.common.base.store_batch import Batch
from gateway.mqtt.errors import PacketError
from gateway.mqtt.packets import Packet, Publish
from tests.property.peers import Link, Receiver, Sender
from tests.support.core.memory import DictStore, entries
from tests.support.mqtt import wire_format as mqtt


class Loop:
    """The in-memory event loop. Commits and reads complete at once, unless the random test delays or fails them
    (``holding``, ``reading_late``, ``failing``).
    """

    def __init__(self, limits: Limits, seed: int) -> None:
        self.rng = random.Random(seed)
        self.limits = limits
        self.store = DictStore()
        self.now = 10_000_000
        self.links: dict[Connection, Link] = {}
        self.submitted: Batch | None = None
        self.reads: list[tuple[int, list[int]]] = []
        self.holding = False
        self.reading_late = False
        self.failing = False
        self.order: dict[int, int] = {}  # copy -> place in the order of the broker
        self.paused: dict[Connection, list[Publish]] = {}  # the backpressure buffers, as last seen
        self.stored: set[int] = set()  # copies that were ever on disk
        self.router = Router(limits, None, self.now, seed, FEATURES)

    def received(self, link: Link, p: mqtt.Packet) -> None:
        raise NotImplementedError

    def gone(self, peer: Receiver | Sender) -> None:
        raise NotImplementedError

    def pump(self) -> None:
        n = 0
        while self._turn():
            n += 1
            assert n < 5000, "the loop does not come to rest"

    def _turn(self) -> bool:
        router = self.router
        moved = False
        for client in router.take_auth():
            router.on_authenticated(client, True, self.now)
            moved = True
        self._note_taken()
        for client in router.take_sends():
            self._write(client)
            moved = True
        self.reads += router.take_reads()
        if self.reads and not self.reading_late:
            self._answer_read()
            moved = True
        if self.submitted is None:
            self.submitted = router.take_batch(self.now)
            moved = moved or self.submitted is not None
        if self.submitted is not None and self.failing:
            number, self.submitted = self.submitted.number, None
            router.on_commit_failed(number, "no space", self.now)
        elif self.submitted is not None and not self.holding:
            self._commit()
            moved = True
        self._note_taken()
        self.paused = {c: self.paused[c] for c in router.core.paused_connections}  # in the order of the retries
        resumed = router.take_resumed(self.now)
        moved = self._note_taken() or moved
        for client in resumed:
            link = self.links.get(client)
            if link is not None:
                self._decode(link)
            moved = True
        return moved

    def _answer_read(self) -> None:
        token, ids = self.reads.pop(0)
        rows = dict(self.store.read_now(ids))
        self.router.on_segments(token, [(id, rows.get(id, b"")) for id in ids], self.now)

    def _write(self, client: Connection) -> None:
        data = client.take()
        link = self.links.get(client)
        if link is None:
            return
        link.unsent += data
        if link.stalled and not client.closing:
            self.router.on_writable(client, len(link.unsent), self.now)
            return
        link.inbox += link.unsent
        link.unsent.clear()
        for packet in link.packets():
            if not link.closed:
                self.received(link, packet)
        if link.closed:
            return
        if client.closing:
            self.cut(link)
        else:
            self.router.on_writable(client, 0, self.now)

    def _commit(self) -> None:
        batch, self.submitted = self.submitted, None
        assert batch is not None
        self._apply(batch)
        self.router.on_committed(batch.number, self.now)
        self.router.on_store_usage(self.store.used_bytes(), self.now)

    def _apply(self, batch: Batch) -> None:
        self.store.apply(batch)
        if batch.segment_id:
            for e in [e for records in (batch.records, *(row[3] for row in batch.more_rows)) for e in entries(records)]:
                self.stored.add(copy_of(e.message.payload))
        for row in batch.retained.values():
            if row is not None:
                self.stored.add(copy_of(read_message(RecordReader(row)).payload))

    def _decode(self, link: Link) -> None:
        client = link.client
        try:
            while not client.blocked and not client.closing:
                packet = client.decoder.next()
                if packet is None:
                    return
                self.router.on_packet(client, packet, self.now)
                self._note_taken()
                if client.paused is not None:
                    self.paused[client] = list(client.paused.packets)
                elif not client.closing:
                    self._processed(packet)
        except PacketError as error:
            raise AssertionError(f"the broker takes a good packet for a bad one: {error.text}") from error

    def _note_taken(self) -> bool:
        """Record the PUBLISHes that have left a backpressure buffer. Return whether there were any."""
        before = len(self.order)
        for client, packets in list(self.paused.items()):
            if client.paused is None:
                del self.paused[client]
            else:
                self.paused[client] = list(client.paused.packets)
            for packet in packets:
                if packet not in self.paused.get(client, ()):
                    self._processed(packet)
        return len(self.order) > before

    def _processed(self, packet: Packet | None) -> None:
        if isinstance(packet, Publish):
            self.order[copy_of(packet.payload)] = len(self.order)

    def send(self, link: Link, data: bytes) -> None:
        link.client.decoder.feed(data)
        self._decode(link)

    def cut(self, link: Link) -> None:
        """Drop the connection on both sides."""
        if link.closed:
            return
        link.closed = True
        self.links.pop(link.client, None)
        link.peer.link = None
        if link.connected:
            link.peer.offline_at = self.now
        self.gone(link.peer)
        self.router.on_closed(link.client, self.now)
        self._note_taken()


def copy_of(payload: bytes) -> int:
    return int(payload.split(b".")[1])
