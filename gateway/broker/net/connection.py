"""The asyncio protocol of one connection: feeds packets to the core, and writes once per event-loop iteration.
While reads are few, it writes straight after each one, which saves the event loop a callback.

The core steers a connection by flags of its ``Connection``: ``blocked`` stops decoding, ``closing`` closes
after the last write, and ``aborted`` at once. A connection whose ``urgency`` stays BUFFERED (Sparkplug at QoS 0,
which all receivers buffer) is read in batches by a timer, instead of by the event loop.

Packets are handled as they are read, until the turn's budget is spent. After that, a connection with input waits in a
fair queue. It is served one slice at a time, in this and the following turns.

A client that waits for its turn or for a commit is read ahead (``read_ahead.py``). While ``_ahead`` is set, all its
input goes there, and the decoder is fed from there. Output to it waits until its socket is empty: the client may have
closed, and any packet would then make it discard the input that it has yet to send.
"""

import asyncio
import os
import socket
import time
from collections.abc import Callable
from contextlib import suppress
from typing import Final, NamedTuple, final

from gateway.broker.core.model.connection import AWAITED, BUFFERED, OUTPUT_UNREAD
from gateway.broker.core.model.session import Connection
from gateway.broker.core.router import Router
from gateway.broker.core.session import probe
from gateway.broker.features.uplink.port import UplinkPort
from gateway.broker.net.batched_reads import BatchedReads
from gateway.broker.net.read_ahead import ReadAhead, Space
from gateway.broker.net.ticker import Ticker
from gateway.broker.net.turn_budget import TurnBudget
from gateway.broker.net.unread import unread_bytes, unread_input
from gateway.common.base.fair_queue import FairQueue, Share
from gateway.common.base.fifo import Fifo
from gateway.common.base.uplink_config import Login
from gateway.mqtt.errors import PacketError
from gateway.mqtt.packets import PUBACK, PUBCOMP, PUBLISH
from gateway.mqtt.pings import PingFinder

CLOSE_MS: Final = 5_000  # how long a peer may take to read its last bytes
LINGER_MS: Final = 1_000  # how long it may take to close its side after that
WRITE_BYTES: Final = 65_536  # of a large piece, given to the transport at a time
BATCH_READ_BYTES: Final = 65_536
FLOOD_BYTES: Final = 8192  # a connection with so much input is a flood; it pays this much for each of its slices
FIRST_WEIGHT: Final = 256  # inputs and acknowledgements get the share of so many floods
BATCH_AFTER: Final = 8  # buffered messages in a row, after which a connection's reads are batched
BATCH_BYTES: Final = 16_384  # a connection that sends this much at a time gains nothing from that
# Nor does one that sends more often than this. Nagle's algorithm would also hold its next message until the read.
BATCH_GAP_MS: Final = 40
INLINE_RUNS_PER_MS: Final = 4  # with more reads than this, it is cheaper to let them share one run


def _acknowledge_promptly(transport: asyncio.Transport) -> None:
    """Suspend delayed TCP acknowledgements. With Nagle's algorithm, a collector holds its later PUBACKs until the first
    one is acknowledged.
    """
    sock = transport.get_extra_info("socket")
    if sock is not None:
        with suppress(OSError):  # closed, or not TCP
            sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_QUICKACK, 1)


@final
class Clock:
    """Monotonic time. Compiled, because every iteration reads it, often with cold CPU caches."""

    def __init__(self) -> None:
        self.offset_ms: int = 0
        self._read: Callable[[int], int] = time.clock_gettime_ns
        self._which: int = time.CLOCK_BOOTTIME

    def now(self) -> int:
        """Return the milliseconds since boot plus the offset."""
        return self._read(self._which) // 1_000_000 + self.offset_ms


@final
class Turn:
    """The work at the end of each event-loop iteration, shared by all connections.

    ``now`` returns monotonic ms. ``after(now)`` runs after the writes (disk, authentication, log). ``fault`` receives
    exceptions caused by bugs; the connection is then aborted.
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
        self.ticker: Ticker | None = None  # without one, ``after`` looks after the router's deadlines
        self.batched: BatchedReads | None = None
        self.inline_runs_per_ms: int = 0  # runs that may follow a read directly, instead of being scheduled
        self.open_connections: int = 0
        self.high_water_bytes: int = 65_536
        self.budget = TurnBudget(router, now)
        self.waiting: FairQueue[MqttProtocol] = FairQueue()  # connections whose input is past the budget
        self.read_ahead = Space()
        self.withholding: dict[MqttProtocol, int] = {}  # output waits for the end of the input, until this time
        self.lingering: dict[MqttProtocol, int] = {}  # closing; aborted at this time
        self._call_soon = call_soon
        self._scheduled: bool = False
        self._time: int = 0
        self._fresh: bool = False
        self._inline_at: int = 0  # the millisecond of the last inline run
        self._inline_runs: int = 0  # in that millisecond
        self._run: Callable[[], None] = self.run

    def time(self) -> int:
        """Return this iteration's cached time; reading the clock costs more than most packets."""
        if not self._fresh:
            self._time = self.now()
            self._fresh = True
        return self._time

    def touch(self) -> None:
        """Schedule run() once, after this iteration's reads."""
        if not self._scheduled:
            self._scheduled = True
            self._call_soon(self._run)

    def has_room(self) -> bool:
        """Tell whether a connection may be served without waiting in the queue."""
        return not self.budget.is_spent and self.waiting.is_empty()

    def catch_up(self) -> None:
        """Handle the data that waits in batched sockets. Call before an event that must not overtake it."""
        batched = self.batched
        if batched is not None:
            batched.catch_up()

    def after_read(self, now: int, may_inline: bool) -> None:
        """Like touch(), but skip the run if the packets have left nothing to do.

        ``may_inline``: the event loop made the read, so no other work of the broker is in progress.
        """
        if self._scheduled:
            return
        self._follow_deadlines()
        if self.router.is_settled(now):
            self._fresh = False
        elif may_inline and self._take_inline_run(now):
            try:
                self._work(now)
            except Exception:  # the event loop logs it and closes this connection; spare the others
                self.inline_runs_per_ms = 0
                raise
        else:
            self.touch()

    def _take_inline_run(self, now: int) -> bool:
        if now != self._inline_at:
            self._inline_at = now
            self._inline_runs = 0
        self._inline_runs += 1
        return self._inline_runs <= self.inline_runs_per_ms

    def _follow_deadlines(self) -> None:
        ticker = self.ticker
        if ticker is not None:
            ticker.follow()

    def flush(self, now: int) -> None:
        for client in self.router.take_sends():
            link = client.link
            assert isinstance(link, MqttProtocol)
            link.send(now)

    def run(self) -> None:
        """End an iteration of the event loop."""
        self._scheduled = False
        now = self.time()
        self.budget.renew()
        while not self.waiting.is_empty() and not self.budget.is_spent:
            self.budget.begin_slice()
            self.waiting.take_next().take_turn(now)
            self.touch()  # which renews the budget
        if self.read_ahead.held and self.read_ahead.release_held():
            self.touch()  # those may have nothing to read, and leave the room to the next
        self._work(now)

    def _work(self, now: int) -> None:
        """Write the router's output, resume paused connections, then call ``after``."""
        self._fresh = False
        self.flush(now)
        for client in self.router.take_resumed(now):
            link = client.link
            assert isinstance(link, MqttProtocol)
            link.resume(now)
        self._follow_deadlines()
        if self.router.busy(now):
            self.after(now)
        if self.router.needs_iteration():
            self.touch()

    def sweep(self, now: int) -> None:
        """Retry the spool and withheld output. Close the lingering connections that are flushed or overdue."""
        self.read_ahead.retry()
        for connection in self.withholding:
            connection.retry_output()
        for connection, deadline in list(self.lingering.items()):
            if deadline <= now:
                connection.abort()
            elif deadline - now <= CLOSE_MS - LINGER_MS:
                connection.close_if_flushed()


class TlsSocket(NamedTuple):
    """What lies below a TLS connection: the transport of its socket, and a function that decrypts records read from
    that socket and passes their content to ``data_received``.
    """

    transport: asyncio.Transport
    feed: Callable[[bytes], None]


@final
class MqttProtocol:
    """A duck-typed asyncio.Protocol.

    ``anonymous``: the listener admits clients without a user name. ``login`` is set for an outbound uplink connection.
    """

    def __init__(self, turn: Turn, peer: str, anonymous: bool, login: Login | None = None) -> None:
        self.turn = turn
        self.peer = peer
        self.anonymous = anonymous
        self.realm: int = 0  # of its listener
        self.is_encrypted: bool = False
        self.anonymous_realm: int = 0  # takes its place for a client without a login
        self.descriptor: int = -1  # of an open socket without WebSocket, which can be read directly
        self._tls: TlsSocket | None = None
        self._may_batch: bool = True
        self._streak: int = 0  # buffered messages in a row
        self._read_at: int = 0
        self._batched: int = -1  # the descriptor, while its reads are batched
        self._login = login
        self._client: Connection | None = None  # None before connection_made() and once closing
        self._transport: asyncio.Transport | None = None
        self._paused: bool = False
        self._ahead: ReadAhead | None = None
        self._ping_finder: PingFinder | None = None  # has seen all input so far, while ``_ahead`` is set
        self._cut_off: Connection | None = None  # ended under backpressure: what it had sent is still to be counted
        self._written: int = 0  # bytes of the first of the client's unwritten pieces
        self._unwritten: int = 0  # bytes of the rest
        self._share = Share()
        self._is_ending: bool = False  # the peer has ended the connection, so reading no longer pauses
        self._is_lost: bool = False  # the socket is closed; the core learns that once the input has been handled

    def connection_made(self, transport: asyncio.Transport) -> None:
        turn = self.turn
        turn.open_connections += 1
        self._transport = transport
        transport.set_write_buffer_limits(turn.high_water_bytes, turn.high_water_bytes // 2)
        login = self._login
        if login is None:
            self._client = turn.router.open(self, self.peer, turn.now())
        else:
            self._client = turn.router.port(UplinkPort).dial(self, self.peer, login, turn.now())
        turn.touch()

    def attach_tls(self, descriptor: int, tls: TlsSocket) -> None:
        self.descriptor, self._tls = descriptor, tls

    def release_socket(self) -> None:
        """Stop reading the socket directly. TLS calls this, since it closes the socket before ``connection_lost``."""
        self._batch(False)
        self.descriptor, self._tls, self._streak = -1, None, 0

    def data_received(self, data: bytes) -> None:
        if self._batched >= 0:  # decrypted from a batched read
            self._received(data, may_inline=False)
            return
        self.turn.catch_up()
        # An uplink gets its first bytes while its service is still attaching it.
        self._received(data, may_inline=self._login is None)

    def _received(self, data: bytes, may_inline: bool) -> None:
        """Handle data or let it wait for its turn, then decide how the connection is read next."""
        client = self._client
        if client is None:
            if self._ahead is not None:
                self._ahead.append(data)
            elif self._cut_off is not None:
                self.turn.router.on_unread(self._cut_off, data)
            return  # a closing connection is read only to detect EOF
        turn = self.turn
        if client.congested:
            self._report_unsent()  # the congestion may have ended
        now = turn.time()
        turn.router.received(len(data))
        if self._ahead is not None:
            self._keep_for_later(client, self._ahead, data, now)
            return
        client.decoder.feed(data)
        if self._batched >= 0 or turn.has_room():  # nothing may overtake a batched read
            self._feed_core(client, now)
        else:
            self._await_turn(client, now)
        if client.closing and len(data) >= FLOOD_BYTES:
            self._pause(True)  # or the event loop would read megabytes before the connection is closed
        turn.after_read(now, may_inline)
        if len(data) >= BATCH_BYTES or now - self._read_at < BATCH_GAP_MS or client.watch is not None:
            self._streak = 0
        self._read_at = now
        self._batch(self._streak >= BATCH_AFTER and self._is_handled_at_once() and not client.closing)

    def _is_handled_at_once(self) -> bool:
        return not self._paused and self._ahead is None

    def _follow_gate(self, client: Connection, now: int) -> None:
        """Read the socket, read it ahead or leave it, whichever the state of the client asks for."""
        reads_ahead = client.has_waiting_input() and client.connected and self._login is None
        if reads_ahead and self._ahead is None:
            self._batch(False)
            self._ahead, self._ping_finder = ReadAhead(self.turn.read_ahead, self), PingFinder()
            self._find_pings(client, client.decoder.undecoded(), now)
        must_pause = client.blocked and not reads_ahead
        if self._ahead is not None and self in self.turn.read_ahead.held:
            must_pause = True
        if must_pause != self._paused:
            self._pause(must_pause)

    def _keep_for_later(self, client: Connection, ahead: ReadAhead, data: bytes, now: int) -> None:
        turn = self.turn
        ahead.append(data)
        client.read_ahead_bytes = ahead.size
        client.read_ahead_at = now
        self._find_pings(client, data, now)
        if not turn.read_ahead.has_room():
            turn.read_ahead.held[self] = None
            self._pause(True)
        elif self in turn.withholding:
            turn.router.schedule_send(client)
        turn.touch()

    def _find_pings(self, client: Connection, data: bytes, now: int) -> None:
        finder = self._ping_finder
        count = 0 if finder is None else finder.count(data)
        if count:
            self.turn.router.on_pings_ahead(client, count, now)

    def _refill(self, client: Connection, ahead: ReadAhead) -> int:
        """Feed the decoder from what was read ahead, and return the number of bytes."""
        data = ahead.take()
        client.read_ahead_bytes = ahead.size
        if data:
            client.decoder.feed(data)
        elif ahead.size:
            self.turn.router.on_awaits_spool(client)
        else:
            self._end_read_ahead()
        return len(data)

    def _end_read_ahead(self) -> None:
        self._ahead, self._ping_finder = None, None
        self.turn.read_ahead.held.pop(self, None)
        if self in self.turn.withholding:
            self.retry_output()

    def _discard_read_ahead(self) -> None:
        """Count the messages that were read ahead on a connection which has ended, as far as they are in memory."""
        ahead, cut_off = self._ahead, self._cut_off
        if ahead is None:
            return
        if cut_off is None:
            ahead.clear()
        else:
            while data := ahead.take():
                self.turn.router.on_unread(cut_off, data)
        if ahead.size == 0:
            self._end_read_ahead()
        self.turn.read_ahead.held.pop(self, None)
        self._pause(ahead.size > 0)
        self.turn.touch()

    def on_room(self) -> None:
        if self._client is not None:
            self._follow_gate(self._client, self.turn.now())
        self.turn.touch()

    def on_loaded(self) -> None:
        if self._client is None:
            self._discard_read_ahead()
        else:
            self.turn.router.on_spool_loaded(self._client)
            self.turn.touch()

    def on_unreadable(self) -> None:
        client = self._client
        if client is not None:
            self.turn.router.on_spool_unreadable(client, self.turn.now())
            client.cut_off = False  # what follows the hole cannot be decoded
        self._cut_off = None
        self._discard_read_ahead()

    def retry_output(self) -> None:
        if self._client is not None:
            self.turn.router.schedule_send(self._client)
            self.turn.touch()

    def _withholds_output(self, client: Connection, transport: asyncio.Transport, now: int) -> bool:
        """Tell whether output has to wait, because the client may have closed with more input on its way."""
        turn = self.turn
        may_wait = not client.closing and not client.congested and not self._unwritten
        if may_wait and 0 < client.out.size < turn.high_water_bytes and self._has_unread_flood(client, transport):
            if now < turn.withholding.setdefault(self, now + client.pings.hold_ms):
                return True
        turn.withholding.pop(self, 0)
        return False

    def _has_unread_flood(self, client: Connection, transport: asyncio.Transport) -> bool:
        if client.unhandled_bytes() < FLOOD_BYTES:
            return False
        sock = transport.get_extra_info("socket")
        return sock is not None and unread_bytes(sock.fileno()) > 0

    def _note_urgency(self, client: Connection, publish: bool) -> None:
        self._streak = self._streak + 1 if client.urgency == BUFFERED else 0
        if publish and client.urgency == AWAITED:
            self._may_batch = False  # it may send such a message again

    def _batch(self, wanted: bool) -> None:
        """Move the socket from the event loop to the batched reads, or back."""
        batched, transport = self.turn.batched, self._transport
        if batched is None or transport is None or wanted == (self._batched >= 0):
            return
        tls = self._tls
        if not wanted:
            batched.remove(self._batched)
            self._batched, self._streak = -1, 0
            if tls is not None and not tls.transport.is_closing():
                tls.transport.resume_reading()
            self._pause(self._paused)
        elif not transport.is_closing():
            batched.add(self.descriptor, self._read_batched)
            self._batched = self.descriptor
            if tls is None:
                transport.pause_reading()
            else:
                tls.transport.pause_reading()  # pausing the TLS transport would stop the decryption too

    def _read_batched(self, ended: bool) -> None:
        """Read once. An ``ended`` connection is read to its end and closed now, or its successor would seem to take
        it over.
        """
        descriptor = self._batched
        while self._is_handled_at_once() and self._client is not None:
            try:
                data = os.read(descriptor, BATCH_READ_BYTES)
            except BlockingIOError:
                return
            except OSError:
                data = b""
            if not data:
                self._end()
                self.abort()
                return
            if self._tls is None:
                self._received(data, may_inline=False)
            else:
                self._tls.feed(data)
            if not ended:
                return

    def _end(self) -> None:
        self._batch(False)
        client = self._client
        if client is not None:
            self._release(client, self.turn.now())

    def _release(self, client: Connection, now: int) -> None:
        self._client = None
        self.turn.withholding.pop(self, 0)
        self.turn.router.on_closed(client, now)
        self._cut_off = client if client.cut_off else None
        self._discard_read_ahead()

    def eof_received(self) -> bool:
        return False  # nobody half-closes MQTT: let the transport close

    def connection_lost(self, exc: Exception | None) -> None:
        turn = self.turn
        turn.catch_up()
        if isinstance(exc, ConnectionError) and self.descriptor >= 0:
            self._read_after_reset()
        elif self._batched >= 0:  # as when the gateway has ended the connection
            self._read_batched(True)
        self._batch(False)
        self._transport = None
        self._is_lost = True
        self._end_if_handled()
        turn.open_connections -= 1
        turn.lingering.pop(self, 0)
        turn.touch()

    def _end_if_handled(self) -> None:
        """End a lost connection, unless its last messages still wait. They precede its will."""
        client = self._client
        if client is None:
            return
        has_read_ahead = self._ahead is not None and not client.gate.reasons & OUTPUT_UNREAD
        if client.closing or not (client.has_waiting_input() or has_read_ahead):
            self._end()

    def read_to_end(self) -> None:
        """Take all remaining input, even if it has to wait. TLS calls this at the end of its socket."""
        self._pause(False)
        self._is_ending = True

    def _read_after_reset(self) -> None:
        """Handle the peer's last messages and its DISCONNECT, which a transport leaves unread when a write fails."""
        self._batch(False)
        self._transport = None  # nothing more can be sent
        if data := unread_input(self.descriptor):
            self._received(data, may_inline=False)

    def pause_writing(self) -> None:
        self._report_unsent()

    def resume_writing(self) -> None:
        if self._unwritten and self._client is not None:
            self.turn.router.schedule_send(self._client)
        self._report_unsent()
        self.turn.touch()

    def send(self, now: int) -> None:
        """Write pending output, and close the connection if the core asks for it."""
        client = self._client
        transport = self._transport
        if client is None:
            return
        if transport is None:  # only its input is left
            client.take()
            self._end_if_handled()
            return
        try:
            router = self.turn.router
            size: int = client.out.size
            if client.aborted:
                transport.abort()
                return
            if (self._ahead is not None or self.turn.withholding) and self._withholds_output(client, transport, now):
                return
            if client.out.shares or self._unwritten:
                self._write_pieces(client, transport)
            elif size:
                transport.write(client.take())
            router.sent(size)
            if client.flush.is_ack_awaited:
                client.flush.is_ack_awaited = False
                _acknowledge_promptly(transport)
            if client.closing:
                self._finish(client, transport, size > 0 or client.cut_off or client.must_linger, now)
            else:
                congested = client.congested
                router.on_writable(client, transport.get_write_buffer_size() + self._unwritten, now)
                if (congested and not client.congested) or client.is_write_scheduled:
                    self.turn.touch()  # queued messages may follow
                if client.blocked or self._paused:
                    self._follow_gate(client, now)
        except Exception as e:
            self.turn.fault(self.peer, e)
            transport.abort()

    def _write_pieces(self, client: Connection, transport: asyncio.Transport) -> None:
        """Write only as much as the socket accepts: a transport may copy, and large payloads are shared between
        clients.
        """
        pieces: Fifo[bytes] = client.unwritten or Fifo()
        client.unwritten = pieces
        client.flush.waiting = 0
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
        """Continue decoding once reading is allowed again."""
        client = self._client
        if client is None:
            return
        if self.turn.has_room() or client.unhandled_bytes() == 0:
            self._feed_core(client, now)
        else:
            self._await_turn(client, now)
        self.turn.touch()

    def take_turn(self, now: int) -> None:
        client = self._client
        if client is not None:
            self.turn.router.on_turn(client, now)
            self._feed_core(client, now)

    def _await_turn(self, client: Connection, now: int) -> None:
        """Join the queue of connections with input. A blocked connection is resumed by the core instead."""
        if client.blocked or client.closing:
            if client.blocked:
                self._follow_gate(client, now)
            return
        waiting_bytes: int = client.unhandled_bytes()
        cost = min(waiting_bytes, FLOOD_BYTES)
        if client.goes_first or PUBACK <= client.decoder.next_type() <= PUBCOMP:
            cost = cost // FIRST_WEIGHT + 1
        client.is_flooding = waiting_bytes >= FLOOD_BYTES and not client.goes_first
        self.turn.router.on_awaits_turn(client, now)
        self.turn.waiting.join(self, self._share, cost)
        self.turn.touch()
        self._follow_gate(client, now)

    def close_if_flushed(self) -> None:
        """Close unless bytes still wait to be sent."""
        transport = self._transport
        if transport is not None and transport.get_write_buffer_size() == 0:
            transport.close()

    def abort(self) -> None:
        """Close at once; unsent bytes are thrown away."""
        if self._batched >= 0:
            self.turn.catch_up()  # TLS decrypts nothing after the abort
        transport = self._transport
        if transport is not None:
            transport.abort()

    def has_sent_connect(self) -> bool:
        return self._client is not None and self._client.connect is not None

    def certificate(self) -> object:
        """Return the client certificate in the format of ``ssl``; falsy if there is none."""
        transport = self._transport
        return None if transport is None else transport.get_extra_info("peercert")

    def replace_transport(self, transport: asyncio.Transport) -> asyncio.Transport | None:
        """Swap the transport; return the old one, or None if the connection has ended."""
        self.release_socket()
        before = self._transport
        if before is not None:
            self._transport = transport
        return before

    def _feed_core(self, client: Connection, now: int) -> None:
        """Handle packets until none is left, the core blocks the connection, or it has to wait for its next turn."""
        turn = self.turn
        router, budget, decoder = turn.router, turn.budget, client.decoder
        undecoded_bytes = decoder.buffered
        client.is_flooding = client.unhandled_bytes() >= FLOOD_BYTES and not client.goes_first
        try:
            while not client.blocked and not client.closing:
                if budget.is_slice_over():
                    budget.spend_bytes(undecoded_bytes - decoder.buffered)
                    undecoded_bytes = decoder.buffered
                    budget.begin_slice()
                    turn.touch()  # which renews the budget
                    if client.unhandled_bytes() > 0 and not turn.has_room():
                        self._await_turn(client, now)
                        break
                packet = decoder.next()
                if packet is None:
                    ahead = self._ahead
                    if ahead is None:
                        break
                    undecoded_bytes += self._refill(client, ahead)
                    continue
                if client.watch is not None:
                    probe.packet(client, packet, now)
                client.urgency = AWAITED
                router.on_packet(client, packet, now)
                if self._may_batch and self.descriptor >= 0:
                    self._note_urgency(client, packet.type == PUBLISH)
                if router.must_flush():
                    self.turn.flush(now)
        except PacketError as bad:
            router.on_bad_packet(client, bad.reason, bad.text, now)
        except Exception as e:  # not ``bad``: mypyc allows one type per name
            self.turn.fault(self.peer, e)
            self.abort()
        budget.spend_bytes(undecoded_bytes - decoder.buffered)
        if self._is_lost:
            self._end_if_handled()
        elif (client.blocked or self._paused) and self._client is not None:
            self._follow_gate(client, now)

    def _pause(self, pause: bool) -> None:
        self._paused = pause
        if self._batched >= 0:
            self._batch(False)
            return
        transport = self._transport
        if transport is None or transport.is_closing() or self._is_ending:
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

    def _finish(self, client: Connection, transport: asyncio.Transport, last_word: bool, now: int) -> None:
        """Flush, then close.

        Closing with unread input sends a TCP reset, which could lose a final CONNACK or DISCONNECT. In that case, shut
        down only the sending side and discard input until the peer closes.
        """
        turn = self.turn
        self._batch(False)
        turn.lingering[self] = now + CLOSE_MS
        self._release(client, now)
        if last_word and transport.can_write_eof() and not transport.is_closing():
            try:
                transport.write_eof()
                self._pause(self._ahead is not None)
            except OSError:  # the peer closed first
                transport.abort()
        else:
            transport.close()
        turn.touch()
