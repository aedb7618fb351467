"""One network connection: bytes in, packets to the core; bytes of the core out, together for a loop turn."""

import asyncio
import time
from collections.abc import Callable
from typing import Final, final

from gateway.core.base.fifo import Fifo
from gateway.core.base.uplink_config import Login
from gateway.core.model.session import Client
from gateway.core.router import Router
from gateway.core.session import probe
from gateway.mqtt.errors import PacketError

CLOSE_MS: Final = 5_000  # how long a peer may take to read its last bytes
LINGER_MS: Final = 1_000  # how long it may take to close its side once they are on their way
WRITE_BYTES: Final = 65_536  # of a large piece, given to the transport at a time
READ_BYTES_MAX: Final = 262_144  # of one connection in a turn: uvloop would read eight megabytes before others


@final
class Clock:
    """Gateway time, compiled: each turn asks for it, and after a sleep the interpreter's code is in no cache."""

    def __init__(self) -> None:
        self.offset_ms: int = 0
        self._read: Callable[[int], int] = time.clock_gettime_ns
        self._which: int = time.CLOCK_BOOTTIME

    def now(self) -> int:
        """Milliseconds since the machine started, and the offset."""
        return self._read(self._which) // 1_000_000 + self.offset_ms


@final
class Turn:
    """What all connections of one event loop share, and what happens once at the end of a loop turn.

    ``now`` gives the gateway time in milliseconds. ``after(now)`` runs behind
    the writes of each turn (disk, authentication, log). ``fault`` is told of an
    exception that only a defect can cause; the connection is aborted.
    """

    def __init__(
        self,
        router: Router,
        now: Callable[[], int],
        call_soon: Callable[[Callable[[], None]], object],
        after: Callable[[int], None],
        fault: Callable[[str, Exception], None],
    ) -> None:
        self.router = router
        self.now = now
        self.after = after
        self.fault = fault
        self.open_connections: int = 0
        self.high_water_bytes: int = 65_536
        self.number: int = 0  # of turns
        self.resting: list[Connection] = []  # read their share of this turn
        self.lingering: dict[Connection, int] = {}  # said their last word; aborted at that gateway time
        self._call_soon = call_soon
        self._scheduled: bool = False
        self._time: int = 0
        self._fresh: bool = False
        self._run: Callable[[], None] = self.run

    def time(self) -> int:
        """Gateway ms of this loop turn: asking the clock costs more than most packets."""
        if not self._fresh:
            self._time = self.now()
            self._fresh = True
        return self._time

    def touch(self) -> None:
        """The router was called: run its output once when this turn's reads are through."""
        if not self._scheduled:
            self._scheduled = True
            self._call_soon(self._run)

    def flush(self, now: int) -> None:
        for client in self.router.take_sends():
            link = client.link
            assert isinstance(link, Connection)
            link.send(now)

    def run(self) -> None:
        """Write what the router has for the sockets, let push-backed connections go on, then ``after``."""
        self._scheduled = False
        self.number += 1
        now = self.time()
        self._fresh = False
        self.flush(now)
        for client in self.router.take_resumed(now):
            link = client.link
            assert isinstance(link, Connection)
            link.resume(now)
        resting = self.resting
        if resting:
            self.resting = []
            for connection in resting:
                connection.read_on()
        if self.router.busy(now):
            self.after(now)
        if self.router.has_sends():
            self.touch()

    def sweep(self, now: int) -> None:
        """Close the connections that were given their last bytes; abort those that do not take them."""
        for connection, deadline in list(self.lingering.items()):
            if deadline <= now:
                connection.abort()
            elif deadline - now <= CLOSE_MS - LINGER_MS:
                connection.close_if_flushed()


@final
class Connection:
    """The protocol object that the event loop drives (the methods of asyncio.Protocol, duck-typed).

    ``anonymous`` tells whether its listener admits a client without a user name. With ``login`` it was dialled from
    here, for an uplink.
    """

    def __init__(self, turn: Turn, peer: str, anonymous: bool, login: Login | None = None) -> None:
        self.turn = turn
        self.peer = peer
        self.anonymous = anonymous
        self._login = login
        self._client: Client | None = None  # None before the start and after the last word
        self._transport: asyncio.Transport | None = None
        self._paused: bool = False
        self._cut_off: Client | None = None  # ended under backpressure: what it had sent is still to be counted
        self._written: int = 0  # bytes of the first of the client's unwritten pieces
        self._unwritten: int = 0  # bytes of the rest
        self._turn_number: int = 0  # of the last read
        self._turn_bytes: int = 0  # read in it

    def connection_made(self, transport: asyncio.Transport) -> None:
        turn = self.turn
        turn.open_connections += 1
        self._transport = transport
        transport.set_write_buffer_limits(turn.high_water_bytes, turn.high_water_bytes // 2)
        login = self._login
        if login is None:
            self._client = turn.router.open(self, self.peer, turn.now())
        else:
            self._client = turn.router.uplinks.dial(self, self.peer, login, turn.now())
        turn.touch()

    def data_received(self, data: bytes) -> None:
        client = self._client
        if client is None:
            if self._cut_off is not None:
                self.turn.router.on_unread(self._cut_off, data)
            return  # after the last word the peer is read only to see it close
        turn = self.turn
        if client.congested:
            self._report_unsent()  # what it acknowledges may find room by now
        client.decoder.feed(data)
        now = turn.time()
        self._feed_core(client, now)
        turn.touch()
        turn.router.received(len(data))
        if turn.number != self._turn_number:
            self._turn_number = turn.number
            self._turn_bytes = 0
        self._turn_bytes += len(data)
        if self._turn_bytes >= READ_BYTES_MAX and not self._paused and self._client is not None:
            self._pause(True)
            turn.resting.append(self)

    def eof_received(self) -> bool:
        return False  # nobody half-closes MQTT: let the transport close

    def connection_lost(self, exc: Exception | None) -> None:
        turn = self.turn
        turn.open_connections -= 1
        turn.lingering.pop(self, 0)
        self._transport = None
        client = self._client
        if client is not None:
            self._client = None
            turn.router.on_closed(client, turn.now())
        turn.touch()

    def pause_writing(self) -> None:
        self._report_unsent()

    def resume_writing(self) -> None:
        if self._unwritten and self._client is not None:
            self.turn.router.core.touch(self._client)
        self._report_unsent()
        self.turn.touch()

    def send(self, now: int) -> None:
        """Write what waits for this connection; close it when the core has said its last word."""
        client = self._client
        transport = self._transport
        if client is None or transport is None:
            return
        try:
            router = self.turn.router
            size: int = client.out.size
            if client.aborted:
                transport.abort()
                return
            if client.out.shares or self._unwritten:
                self._write_pieces(client, transport)
            elif size:
                transport.write(client.take())
            router.sent(size)
            if client.closing:
                self._finish(client, transport, size > 0 or client.cut_off, now)
            else:
                congested = client.congested
                router.on_writable(client, transport.get_write_buffer_size() + self._unwritten, now)
                if (congested and not client.congested) or client.in_sends:
                    self.turn.touch()  # what had to wait may follow
                if client.blocked != self._paused:
                    self._pause(client.blocked)
        except Exception as e:
            self.turn.fault(self.peer, e)
            transport.abort()

    def _write_pieces(self, client: Client, transport: asyncio.Transport) -> None:
        """Write only as the socket takes it: a transport may copy, and large payloads are shared between clients."""
        pieces: Fifo[bytes] = client.unwritten or Fifo()
        client.unwritten = pieces
        client.waiting = 0
        self._unwritten += client.out.size
        for taken in client.out.take_pieces():
            pieces.append(taken)
        while pieces and not transport.is_closing():
            if not client.closing and transport.get_write_buffer_size() > self.turn.high_water_bytes:
                break
            piece = pieces.head()
            start = self._written
            end = min(len(piece), start + WRITE_BYTES)
            self._written = end
            self._unwritten -= end - start
            if end == len(piece):
                pieces.popleft()
                self._written = 0
            transport.write(memoryview(piece)[start:end])

    def resume(self, now: int) -> None:
        """The core takes packets of this connection again."""
        client = self._client
        if client is not None:
            self._feed_core(client, now)
            self.turn.touch()

    def read_on(self) -> None:
        """A new turn has begun."""
        client = self._client
        if client is not None and self._paused and not client.blocked:
            self._pause(False)

    def close_if_flushed(self) -> None:
        """Close unless bytes still wait to be sent."""
        transport = self._transport
        if transport is not None and transport.get_write_buffer_size() == 0:
            transport.close()

    def abort(self) -> None:
        """Close at once; unsent bytes are thrown away."""
        transport = self._transport
        if transport is not None:
            transport.abort()

    def certificate(self) -> object:
        """The client's certificate as ``ssl`` tells it, a false value where it gave none."""
        transport = self._transport
        return None if transport is None else transport.get_extra_info("peercert")

    def replace_transport(self, transport: asyncio.Transport) -> asyncio.Transport | None:
        """Write to this one alone from now on; gives back the one before, None when the connection has ended."""
        before = self._transport
        if before is not None:
            self._transport = transport
        return before

    def _feed_core(self, client: Client, now: int) -> None:
        router = self.turn.router
        decoder = client.decoder
        try:
            while not client.blocked and not client.closing:
                packet = decoder.next()
                if packet is None:
                    break
                if client.watch is not None:
                    probe.packet(client, packet, now)
                router.on_packet(client, packet, now)
                if router.must_flush():
                    self.turn.flush(now)
        except PacketError as bad:
            router.on_bad_packet(client, bad.reason, bad.text, now)
        except Exception as e:  # a name of its own: compiled, one name has one type
            self.turn.fault(self.peer, e)
            self.abort()
        if client.blocked != self._paused and self._client is not None:
            self._pause(client.blocked)

    def _pause(self, pause: bool) -> None:
        self._paused = pause
        transport = self._transport
        if transport is None or transport.is_closing():
            return
        if pause:
            transport.pause_reading()
        else:
            transport.resume_reading()

    def _report_unsent(self) -> None:
        client = self._client
        transport = self._transport
        if client is not None and transport is not None:
            self.turn.router.on_writable(client, transport.get_write_buffer_size() + self._unwritten, self.turn.now())

    def _finish(self, client: Client, transport: asyncio.Transport, last_word: bool, now: int) -> None:
        """Flush, then close.

        A last word (CONNACK or DISCONNECT with a reason) would be lost with a
        plain close when the peer is still sending: unread bytes turn the close
        into a reset. So only the sending side is shut, and the peer is read,
        and thrown away, until it closes too.
        """
        turn = self.turn
        self._client = None
        self._cut_off = client if client.cut_off else None
        turn.lingering[self] = now + CLOSE_MS
        turn.router.on_closed(client, now)
        if last_word and transport.can_write_eof() and not transport.is_closing():
            try:
                transport.write_eof()
                self._pause(False)
            except OSError:  # the peer was quicker
                transport.abort()
        else:
            transport.close()
        turn.touch()
