"""The state of one network connection, as far as it is independent of the session.

The core appends packets to ``out`` and sets flags such as ``closing``; the driver does the I/O. Nothing here is stored
or survives a reconnect. Times are monotonic ms.

``passthrough_version`` caches whether the QoS 0 fast path may write to this connection, and that path checks nothing
else about it. So call ``update_passthrough`` after changing any field that it reads, as the ``set_`` methods do.
Reading can be paused for several reasons at once: each has its own bit in ``gate``, and reading resumes with the last
one's removal.
"""

from typing import Final, final

from mypy_extensions import i64, mypyc_attr

from gateway.broker.core.model.ack_hold import AckHold
from gateway.common.base.carried_decisions import KNOWS_LINES, SUPPORTS_DECISIONS, WANTS_DEFINITIONS, WANTS_HINTS
from gateway.common.base.fifo import Fifo
from gateway.common.base.identity import PASSWORD
from gateway.common.base.loop_prevention import ORIGIN
from gateway.common.base.stamp import NO_STAMP, OFF, REQUEST, Stamp
from gateway.common.base.token_bucket import Meter
from gateway.mqtt.decode import Decoder
from gateway.mqtt.outgoing import Outgoing
from gateway.mqtt.packets import V5, Connect, Packet, Publish

# why a PUBLISH is paused
WAIT_FOR_COMMIT: Final = 1  # until the next commit or loop iteration
WAIT_FOR_ROOM: Final = 2  # the store or a queue is full, or the disk fails
WAIT_FOR_RATE: Final = 3

# outbound paths
DIRECT: Final = 0  # the session ends with the connection
DEVICE: Final = 1  # a persistent session
APPLICATION: Final = 2  # a persistent session to which a [[client_type]] rule gives that type
BATCH_MAX: Final = 200  # PUBLISHes and PUBRELs of one batch of an APPLICATION
FILL_MAX: Final = 256  # queued messages that any other connection is sent in one go

# why a connection's packets are not being handled
CONNECTING: Final = 1  # between CONNECT and CONNACK
PUBLISHES_PAUSED: Final = 2  # see backpressure.py
OUTPUT_UNREAD: Final = 4  # the client does not read its responses
RESPONSES_PENDING: Final = 8
AWAITS_TURN: Final = 16  # other connections are served first
AWAITS_SPOOL: Final = 32  # its next input has to return from the disk

PENDING_MAX: Final = 2048  # responses of one connection that may wait for a commit

# how soon a packet has to be read
AWAITED: Final = 0  # someone may wait for it
PROMPT: Final = 1  # a Sparkplug node's QoS 0 message
BUFFERED: Final = 2  # such a message, which all receivers buffer


@final
class ReadGate:
    """The reasons why a connection is not being read."""

    def __init__(self) -> None:
        self.reasons: i64 = 0  # bit set
        self._pending: i64 = 0

    def close(self, reason: i64) -> None:
        self.reasons |= reason

    def open(self, reason: i64) -> bool:
        """Clear one reason; return True if reading resumes as a result."""
        last = self.reasons == reason
        self.reasons &= ~reason
        return last

    def has_deferred(self) -> bool:
        """Tell whether a response waits for a commit."""
        return self._pending > 0

    def response_deferred(self) -> None:
        self._pending += 1
        if self._pending > PENDING_MAX:
            self.close(RESPONSES_PENDING)

    def response_sent(self) -> bool:
        """Record that a pending response was sent; return True if reading resumes as a result."""
        self._pending -= 1
        return self._pending <= PENDING_MAX // 2 and self.open(RESPONSES_PENDING)


@final
class Pings:
    """A client's PINGREQs that were read, but not decoded yet (pings.py)."""

    def __init__(self) -> None:
        self.hold_ms: i64 = 0  # the longest that an answer waits for the client's earlier messages
        self.ahead_due_at: list[int] = []  # when each of those without an answer gets one
        self.answered_ahead: i64 = 0


@final
class Paused:
    """A connection's PUBLISHes that are buffered under backpressure, in order (backpressure.py)."""

    def __init__(self) -> None:
        self.packets: Fifo[Publish] = Fifo()
        self.times: Fifo[int] = Fifo()  # monotonic ms at which each was read
        self.bytes: i64 = 0
        self.cause: i64 = 0  # why the first one waits; 0 while it is being tried
        self.last_progress_at: i64 = 0  # monotonic ms at which one was last taken
        self.due: i64 = 0  # monotonic ms at which the rate limit has room
        self.keeps_reading: bool = False  # the connection is read meanwhile
        self.shedding: bool = False  # the buffer is full, and further ones are discarded
        # a QoS 1 or 2 PUBLISH was discarded; only a reconnect makes the client resend it
        self.needs_reconnect: bool = False
        self.has_qos2_duplicate: bool = False  # a QoS 2 retransmission is among them
        self.disconnect: Packet | None = None  # a DISCONNECT that waits behind them


@mypyc_attr(acyclic=True)
class PendingAck:
    """An acknowledgement to a publisher that waits for a commit or for earlier acknowledgements."""

    def __init__(self, connection: BaseConnection, type: int, packet_id: int) -> None:
        self.connection = connection
        self.type = type
        self.packet_id = packet_id
        self.done: bool = False
        self.reason: int = 0


@final
class TopicAliases:
    """A connection's topic aliases, in both directions."""

    def __init__(self) -> None:
        self.incoming: dict[int, bytes] = {}
        self.outgoing: dict[bytes, int] = {}
        self.outgoing_max: i64 = 0  # the peer's Topic Alias Maximum


@final
class Stamping:
    """How a connection sends and receives arrival times."""

    def __init__(self) -> None:
        self.stamp: Stamp = NO_STAMP  # the form that the settings ask for
        self.requested: bool = False  # the peer has asked for user properties with the time
        self.enabled: bool = False  # outgoing PUBLISHes carry the time, for either reason
        self.trusted: bool = False  # incoming PUBLISHes keep the time that they carry
        # common/base/carried_decisions.py
        self._peer_supports_decisions: bool = False
        self.sends_decisions: bool = False  # the peer is a gateway that trusts this one
        self.sends_definitions: bool = False  # it is that, or a collector that asks for the names of late data
        self.sends_hints: bool = False  # the peer is a client that reads the payloads as values
        self.is_from_gateway: bool = False  # the peer is a gateway, which has connected with one of its uplinks
        self.peer_knows_lines: bool = (
            False  # it says so in its CONNECT, or in a CONNACK if it has admitted this gateway
        )
        self.state_topics: list[str] = []  # of its heartbeat and its status
        # of the message that is arriving from a gateway
        self.waited_ms: int = 0  # in its queue, if it is not admitted
        self.shares_source: bool = False  # another admitted line has sent for the same Sparkplug node too
        self.births_sent: dict[str, int] = {}  # by topic: the digest of the last birth that the peer has got
        # for a receiver of values (conversion/plain_values.py)
        self.conversions: dict[object, object] = {}  # by message: its Conversion, if begun and not sent yet
        self.work: int = 0  # conversion work done in the millisecond ``worked_at``
        self.worked_at: i64 = 0

    @property
    def takes_decisions(self) -> bool:
        """Whether incoming PUBLISHes keep what the gateway that sends them has decided."""
        return self.trusted and self._peer_supports_decisions

    @property
    def is_admitted_line(self) -> bool:
        return self.is_from_gateway and self.trusted

    @property
    def takes_rules(self) -> bool:
        """Whether the peer is an admitted line that decides how its messages are read."""
        return self.is_from_gateway and self.takes_decisions and self.peer_knows_lines

    @property
    def sends_rules(self) -> bool:
        """Whether the peer is a central gateway that has admitted this one, and reads its messages by its rules."""
        return self.sends_decisions and self.peer_knows_lines and not self.is_from_gateway

    def read_requests(self, user_properties: list[tuple[str, str]]) -> None:
        """Take the user properties of the peer's CONNECT or CONNACK."""
        self.requested = REQUEST in user_properties
        self._peer_supports_decisions = SUPPORTS_DECISIONS in user_properties
        self.is_from_gateway = ORIGIN in dict(user_properties)
        self.peer_knows_lines = KNOWS_LINES in user_properties
        self.sends_decisions = self.requested and self._peer_supports_decisions
        self.sends_hints = self.requested and WANTS_HINTS in user_properties
        self.sends_definitions = self.sends_decisions or (self.requested and WANTS_DEFINITIONS in user_properties)


@final
class Flush:
    """When a connection's buffered PUBLISHes are written to the socket (flush_policy.py)."""

    def __init__(self) -> None:
        self.path: i64 = DIRECT
        self.coalesces: bool = False  # a PUBLISH may wait for a later write
        self.buffers_qos0: bool = False  # an upgraded QoS 0 message may wait until its ``flush_by``
        self.publishes_per_write: i64 = 0  # PUBLISHes coalesced per write, 0 = write in every loop iteration
        self.waiting: i64 = 0  # unflushed PUBLISHes
        self.until: i64 = 0  # when the first of them is due; 0 = not in ``Core.buffering``
        self.last_was_qos0: bool = False  # the last message was published at QoS 0, so nobody waited for it
        self.is_ack_awaited: bool = False  # a PUBLISH whose publisher waits has followed one of QoS 0
        self.is_output: bool = False  # each write to it becomes a transaction of a database
        self.in_batch: bool = False
        self.batch: i64 = 0  # packets batched in this loop iteration
        self.more: bool = False  # the batch is full: continue after the write

    def end_batch(self) -> None:
        self.in_batch = False
        self.more = self.more or self.batch >= BATCH_MAX


class BaseConnection:
    """The part of ``session.Connection`` that does not refer to sessions. ``link`` belongs to the driver."""

    def __init__(self, link: object, peer: str, max_packet_bytes: int, now: int) -> None:
        self.link = link
        self.peer = peer
        self.opened_at: i64 = now
        self.closing: bool = False
        self.closed: bool = False
        self.aborted: bool = False  # close without waiting for the unsent bytes
        self.must_linger: bool = False  # the peer may still be sending, and a reset could cost it acknowledgements
        # the handshake
        self.version: int = 0
        self.connect: Connect | None = None
        self.auth_method: int = PASSWORD  # how the driver verified the user name of the CONNECT
        self.realm: int = 0  # the listener's authentication realm
        self.connect_number: i64 = 0  # sequence number of the CONNECT
        self.connected: bool = False  # CONNACK was sent
        self.keep_alive_ms: i64 = 0
        self.max_packet: i64 = 0  # the peer's Maximum Packet Size, 0 = none
        self.is_topic_browser: bool = False  # the peer is the topic browser, whose messages do not count as delivered
        self.hop_properties: bytes = b""  # this gateway's origin properties, if the peer is another gateway's uplink
        self.aliases = TopicAliases()
        self.stamping = Stamping()
        # input
        self.decoder = Decoder(max_packet_bytes)
        self.last_packet_at: i64 = now  # time of the last packet
        self.gate = ReadGate()
        self.paused: Paused | None = None  # set under backpressure
        self.read_at: i64 = 0  # arrival time of the buffered PUBLISH that is being processed, 0 = none
        self.urgency: i64 = AWAITED  # of the last packet; the driver resets it before each one
        self.cut_off: bool = False  # the connection ended under backpressure, so further input counts as dropped
        self.is_flooding: bool = False  # more input waits than one slice can handle (floods.py)
        self.is_input: bool = False  # the client is a process of the gateway that reads PLCs
        self.is_taken_over: bool = False  # another connection waits for its session (takeover.py)
        self.is_behind: bool = False  # its messages have to wait for the gateway again and again
        self.behind_since: i64 = 0
        self.waited_at: i64 = 0  # the last time
        self.burst_ends_at: i64 = 0  # the client's count of messages up to which it is taken to send its buffer
        self.read_ahead_bytes: i64 = 0  # input that the driver keeps for the decoder
        self.read_ahead_at: i64 = 0  # when the last of it arrived
        self.pings = Pings()
        self.routed_since_pause: i64 = 0  # deliveries caused since the last pause
        self.rate_limit: Meter | None = None  # publish rate limit
        self.was_rate_limited: bool = False  # the rate limit was hit before
        # acknowledgements to the publisher
        self.pending_pubacks: Fifo[PendingAck] = Fifo()  # PUBACK, in the order of the PUBLISHes
        self.pending_pubrecs: Fifo[PendingAck] = Fifo()  # PUBREC
        self.unacked: i64 = 0  # inbound QoS 1 without a PUBACK yet
        self.ack_hold: AckHold | None = None  # made for its first PUBACK that could be held
        self.qos0_offset: i64 = 0  # log offset of the last QoS 0 message whose write may be deferred
        self.qos0_commit: i64 = 0  # number of the commit with the last persisted QoS 0 message
        self.has_acks_to_send: bool = False  # listed in ``Core.acks_to_send``
        # output
        self.out = Outgoing()
        self.unwritten: Fifo[bytes] | None = None  # large pieces that the driver has not given to the socket yet
        self.unsent_bytes: i64 = 0  # bytes that the driver could not write yet
        self.is_write_scheduled: bool = False  # listed in ``Core.scheduled_writes``
        self.flush = Flush()
        self.congested: bool = False
        self.qos0_queued: bool = False  # QoS 0 is queued and must not be overtaken
        self.sends_unmodified: bool = True  # PUBLISHes need no size check, alias or topic mapping
        self.passthrough_version: i64 = 0  # 4 or 5: frames of this version may be appended as they are
        self.window: i64 = 0  # the inflight window
        self.full_window: i64 = 0  # the normal size while ``window`` is narrowed or shut, else 0
        self.subscribe_by: i64 = 0  # deliveries wait for the first SUBACK or this time, 0 = they do not wait

    @property
    def blocked(self) -> bool:
        """Whether the driver must stop decoding packets."""
        return self.gate.reasons != 0

    @property
    def goes_first(self) -> bool:
        """Whether its input is handled before that of floods."""
        return self.is_input or self.is_taken_over

    def unhandled_bytes(self) -> i64:
        return self.decoder.buffered + self.read_ahead_bytes

    def has_waiting_input(self) -> bool:
        """Tell whether input waits that the gateway will soon handle, at its next turn or after a commit."""
        if self.gate.reasons & (AWAITS_TURN | AWAITS_SPOOL):
            return True
        paused = self.paused
        return paused is not None and paused.cause == WAIT_FOR_COMMIT and not paused.keeps_reading

    @property
    def peer_is_gateway(self) -> bool:
        """Whether the client is the uplink of another Forebay gateway."""
        return len(self.hop_properties) > 0

    def take(self) -> bytes:
        """Remove and return the buffered output, for the driver to write."""
        self.flush.waiting = 0
        return self.out.take()

    def note_acknowledged(self, now: i64) -> None:
        """Record that a PUBACK to this publisher no longer waits for a commit or a receiver."""
        hold = self.ack_hold
        if hold is not None:
            hold.acknowledged_at = now

    def must_pause_sending(self) -> bool:
        """Tell whether sending on this connection must pause. The result can change after every send."""
        return self.congested or self.closing or self.flush.batch >= BATCH_MAX

    def close(self) -> None:
        """Mark the connection for closing. The caller schedules a write, at which the driver closes the socket."""
        self.closing = True
        self.passthrough_version = 0

    def set_congested(self, congested: bool) -> None:
        self.congested = congested
        self.update_passthrough()

    def set_qos0_queued(self, queued: bool) -> None:
        self.qos0_queued = queued
        self.update_passthrough()

    def set_stamping(self, stamp: Stamp, trusted: bool) -> None:
        self.stamping.stamp = stamp
        self.stamping.trusted = trusted
        self.stamping.enabled = self.stamping.requested or stamp.place != OFF
        self.update_passthrough()

    def update_passthrough(self) -> None:
        """Decide whether a publisher's QoS 0 frames may be copied to this connection unchanged."""
        is_backed_up = self.congested or self.qos0_queued
        if not self.connected or self.closing or is_backed_up or not self.sends_unmodified or self.stamping.enabled:
            self.passthrough_version = 0
        else:
            self.passthrough_version = V5 if self.version == V5 else 4

    def narrow_window(self, size: i64) -> None:
        """Limit the inflight window to ``size`` until ``restore_window``."""
        self.full_window = max(self.full_window, self.window)
        self.window = min(self.window, size)

    def restore_window(self) -> None:
        """Undo ``narrow_window``. Call it only while ``full_window`` is set, or the window becomes 0."""
        self.window = self.full_window
        self.full_window = 0
