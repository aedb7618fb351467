"""The state of Sparkplug edge nodes, derived from their messages: topics, births and sequence numbers.

``core.sparkplug`` decides what each message means, and tells the ``Node``, whose fields change only through its
methods. It also queues an ``Event`` for the node service when something happens.
Only the births and the start of an unfinished late sequence are stored with it. Cached routes refer to a ``NodeTopic``,
so removing one must invalidate them.

A node may queue messages while it is offline, and send them late, after its next birth. So two sequences are tracked
for each node. Timestamps are by the node's clock, in ms; they and the sequence numbers are -1 while unknown.
"""

from bisect import bisect_right
from typing import Final, final

from mypy_extensions import i64

from gateway.broker.core.model.connection import BaseConnection
from gateway.broker.core.model.node_clients import NodeClients
from gateway.common.base.birth_limits import BIRTH_OVERDUE_MS, BUFFERED_MS, DEVICE_BIRTH_MS
from gateway.common.base.carried_decisions import digest_of
from gateway.common.base.ingest_properties import CURRENT, UNKNOWN, UNSEEN, UNSURE
from sparkplug.scan import Scan
from sparkplug.topic import node_topic

NAMESPACE: Final = "spBv1.0/"

# Kinds of message. Code compares them, so the order matters: births, data, deaths, commands.
NBIRTH: Final = 0
DBIRTH: Final = 1
NDATA: Final = 2
DDATA: Final = 3
NDEATH: Final = 4
DDEATH: Final = 5
COMMAND: Final = 6  # kinds from here on are sent by hosts
NCMD: Final = 6
DCMD: Final = 7

TYPES: Final = ("NBIRTH", "DBIRTH", "NDATA", "DDATA", "NDEATH", "DDEATH", "NCMD", "DCMD")
SEQ_COUNT: Final = 256  # Sparkplug's seq and bdSeq count modulo this
SOURCES_MAX: Final = 100_000  # topics; further ones are routed normally but not tracked
NODES_MAX: Final = 10_000
EARLIER_BIRTHS: Final = 4  # superseded births per source that stay stored for a backlog that arrives late
REQUESTS_MAX: Final = 4096  # commands of the primary host that may wait for the replay
REQUEST_BYTES_MAX: Final = 1024

# kinds of node events
BORN: Final = 0
DIED: Final = 1
STALE_DEATH: Final = 2  # an NDEATH of a session before this one
EARLY: Final = 3  # data before a birth; reported once until the next birth
GAP: Final = 4  # sequence numbers were skipped
FILLED: Final = 5  # the messages of a sequence gap arrived late
OLD_BIRTH: Final = 6  # a birth older than the current one
LEFT: Final = 7  # its connection is gone
FORGOTTEN: Final = 8  # retired, or evicted at the node limit
DOUBT: Final = 9  # the evidence for the current birth or sequence conflicts

EVICTION_DIVISOR: Final = 10  # a tenth of the nodes is evicted at a time
REFUSALS_PER_EVICTION: Final = 1000  # refused topics between two eviction attempts


TAP_MESSAGES_MAX: Final = 200
TAP_BYTES_MAX: Final = 1_048_576


@final
class Tap:
    """A node's latest messages, numbered from 1 and buffered while its values are being viewed."""

    def __init__(self) -> None:
        self.number: int = 0  # number of the last message
        self.messages: list[tuple[int, str, bytes]] = []  # (type, device, payload)
        self.bytes: i64 = 0

    def note(self, kind: int, device: str, payload: bytes) -> None:
        self.number += 1
        self.messages.append((kind, device, payload))
        self.bytes += len(payload)
        while len(self.messages) > TAP_MESSAGES_MAX or self.bytes > TAP_BYTES_MAX:
            _, _, evicted = self.messages.pop(0)
            self.bytes -= len(evicted)

    def after(self, number: int) -> list[tuple[int, str, bytes]] | None:
        """Return the messages after ``number``; None if some were already discarded."""
        wanted = self.number - number
        if wanted < 0 or wanted > len(self.messages):
            return None
        return self.messages[len(self.messages) - wanted :]

    def clear(self) -> None:
        self.messages = []
        self.bytes = 0


@final
class LateSequence:
    """The sequence state of a node's late messages, which were created before its current birth
    (sparkplug/order.py).
    """

    def __init__(self) -> None:
        self.expected_seq: i64 = -1  # the next one, -1 = unknown
        self.resume_seq: i64 = -1  # seq with which the backlog may continue in a later session
        self.last_timestamp: i64 = -1  # timestamp of the last late message
        self.origin: i64 = UNSURE  # which births may define their metrics
        self.since_offset: i64 = 0  # the log offset at which the node last had no backlog
        self.stored_offset: i64 = -1  # ``since_offset`` as it is on disk, -1 = no row
        self.is_unseen_stored: bool = False  # the disk has the origin UNSEEN
        self.is_arriving: bool = False  # late messages have arrived since the birth
        self.may_be_live: bool = False  # it began with the birth's next seq, so it may be live
        self.may_have_current_birth: bool = False  # one of its births may not be late at all
        self._skew: i64 = 0
        self._steady_at: i64 = 0

    def restart_pace(self, time: i64, now: i64) -> None:
        self._skew = time - now
        self._steady_at = now

    def keeps_pace(self, time: i64, now: i64, jitter_ms: i64, for_ms: i64) -> bool:
        """Record the next timestamp, and tell whether timestamps have advanced in step with real time
        for ``for_ms``.
        """
        drift = time - now - self._skew
        if drift > jitter_ms or drift < -jitter_ms:
            self.restart_pace(time, now)
        return now - self._steady_at >= for_ms


@final
class Node:
    """An edge node, with the state to tell sequence gaps from late and duplicate messages. Payload times are in ms."""

    def __init__(self, group: str, edge: str) -> None:
        self.group = group
        self.edge = edge
        self.key = group + "/" + edge
        self.birth_topic = f"spBv1.0/{group}/NBIRTH/{edge}"
        self.connection: BaseConnection | None = None  # the open connection that sent the birth
        self.left_after: i64 = 0  # monotonic ms of the last packet on the connection that has ended
        self.unborn_connection: BaseConnection | None = None  # the connection that sent data without a birth
        self.clients = NodeClients()
        self.born: bool = False
        self.is_born_in_this_run: bool = False  # of the gateway
        self.epoch: i64 = 0  # number of accepted births
        self.expected_seq: i64 = -1  # the next sequence number, -1 = any
        self.advances_seq: bool = False  # data has advanced the sequence since the birth
        self.constant_seq: i64 = -1  # the seq of all its data, if it does not count
        self.bd_seq: i64 = -1
        self.dead_bd_seq: i64 = -1  # bdSeq of the last death
        self.will_bd_seq: i64 = -1  # bdSeq in the will of the birth's connection
        self.wills_match: bool = False  # that connection's first birth had the will's bdSeq
        self.born_at: i64 = 0  # monotonic ms
        self.reconnected: bool = False  # the birth was the first on a connection that followed another
        self.born_dup: bool = False  # the birth was itself a retransmission
        self.birth_timestamp: i64 = -1  # lowered when the node's clock is set back
        self.newest_timestamp: i64 = -1  # timestamp of the last live message
        self.dated_at: i64 = 0  # when live data last brought a timestamp, in monotonic ms; 0 = not since the birth
        self.previous_timestamp: i64 = -1  # ``newest_timestamp`` at the end of the previous connection
        self.peak_timestamp: i64 = -1  # the highest of these since a connection had live data
        self.skew: i64 = 0  # the node's clock minus monotonic time
        self.clock_hints: bytes = b""  # that correct the times of its last live message
        self.in_sequence: bool = False  # its last data continued the birth
        self.late_sequence = LateSequence()  # the node's own backlog, not a queue of the gateway
        self.in_doubt: bool = False  # DOUBT was reported, and nothing has resolved it yet
        self.rebirth_requested: bool = False  # a rebirth was requested since the last birth
        self.last_late_offset: i64 = -1  # offset of the last message that may need earlier births
        self.last_unseen_offset: i64 = -1  # and of the last one that also needs the next birth
        self.gap_offset: i64 = 0  # the last offset before the open gap
        self.last_heard_utc: i64 = 0  # UTC ms of the last message that was in order
        self.reported_early_data: bool = False  # EARLY was reported since the last birth
        self.early_at: i64 = 0  # UTC ms of the first message of ``unborn_connection``
        self.unborn_heard_utc: i64 = 0  # and of its last message
        self.buffer_heard_utc: i64 = 0  # and of its last message from a buffer, or else ``early_at``
        self.buffer_skew: i64 = 0  # like ``skew``, but raised by the messages of ``unborn_connection`` that were ahead
        self.awaits_first_births: bool = False  # ``unborn_connection`` has sent QoS 1 data of a source without a birth
        self.first_births_until: i64 = 0  # UTC ms; that connection has sent its NBIRTH, and DBIRTHs may follow
        self.needs_birth: bool = False  # since the last birth, it has sent aliases on a connection without a birth
        self.missing_seqs: set[int] = set()  # sequence numbers that a gap left out
        self.hashes: list[int] | None = None  # hashes of QoS 1 and 2 payloads, by sequence number
        self.hash_epochs: list[int] = []  # the ``epoch`` of each of those hashes; -1 = none
        self.sources: list[NodeTopic] = []
        self.birth_sources: dict[str, NodeTopic] = {}  # by device; "" is the node's own
        self.tap: Tap | None = None
        self.outdated: bool = False  # the primary host has earlier births of it
        self.mapped: bool = False  # the gateway itself publishes for it, until a client does
        self.will: bytes = b""  # the NDEATH of a mapped node that is online
        self.mappings: list[tuple[str, str]] = []  # ``Limits.mappings`` when its last mapped session began

    def births_at(self, device: str, offset: int) -> list[tuple[NodeTopic, Birth]]:
        """Return the NBIRTH that was current at a log offset, and the device's DBIRTH if one had followed it."""
        found: list[tuple[NodeTopic, Birth]] = []
        since = 0
        for name in ["", device] if device else [""]:
            source = self.birth_sources.get(name)
            birth = None if source is None else source.birth_at(offset)
            if source is not None and birth is not None and birth.offset >= since:
                found.append((source, birth))
                since = birth.offset
        return found

    def births_until(self, device: str, offset: int) -> list[tuple[NodeTopic, Birth]]:
        """Return the births from ``births_at`` and the last few stored births before them, in order of arrival."""
        found = self.births_at(device, offset)
        for name in ["", device] if device else [""]:
            source = self.birth_sources.get(name)
            if source is not None:
                index = bisect_right(source.births, offset, key=birth_offset)
                for birth in source.births[max(index - EARLIER_BIRTHS - 1, 0) : index]:
                    if birth.payload and (source, birth) not in found:
                        found.append((source, birth))
        found.sort(key=_arrival)
        return found

    def sends_without_birth(self) -> bool:
        """Tell whether the node's data arrives on an open connection that has had no NBIRTH."""
        unborn = self.unborn_connection
        return self.connection is None and unborn is not None and not unborn.closed

    def has_birth(self, device: str) -> bool:
        source = self.birth_sources.get(device)
        return source is not None and len(source.births) > 0

    def is_birth_overdue(self, utc_ms: int) -> bool:
        """Tell whether it is connected without a birth, and has sent nothing from a buffer for too long."""
        return self.sends_without_birth() and utc_ms - self.buffer_heard_utc >= BIRTH_OVERDUE_MS

    def is_online(self) -> bool:
        return (self.born and self.connection is not None) or self.sends_without_birth()

    def is_in_use(self) -> bool:
        """Tell whether the node is connected or has a birth, which protects it from eviction."""
        unborn = self.unborn_connection
        if self.born or self.mapped or self.connection is not None or (unborn is not None and not unborn.closed):
            return True
        return any(source.births for source in self.sources)

    def reset_duplicates(self) -> None:
        """Reset duplicate detection."""
        self.hashes = None

    # Births and deaths

    def remember_clock(self) -> None:
        """Keep how far its clock had come on the connection that has ended."""
        self.previous_timestamp = max(self.newest_timestamp, self.birth_timestamp)
        if self.in_sequence or self.previous_timestamp > self.peak_timestamp:
            self.peak_timestamp = self.previous_timestamp

    def note_will(self, will_bd_seq: i64, bd_seq: i64) -> None:
        """Compare a new connection's will with its first birth."""
        self.will_bd_seq = will_bd_seq
        self.wills_match = will_bd_seq == bd_seq

    def accept_birth(
        self,
        connection: BaseConnection | None,
        same_connection: bool,
        dup: bool,
        bd_seq: i64,
        seq: i64,
        timestamp: i64,
        now: i64,
    ) -> None:
        self.connection = connection
        self.born = self.is_born_in_this_run = True
        self.born_at = now
        self.born_dup = dup
        self.reconnected = not same_connection and self.previous_timestamp > 0
        self.epoch += 1
        self.bd_seq = bd_seq
        self.dead_bd_seq = -1
        self.birth_timestamp = self.newest_timestamp = timestamp
        self.dated_at = 0
        self.skew = timestamp - now
        self.expected_seq = -1 if seq < 0 else (seq + 1) % SEQ_COUNT
        self.reported_early_data = self.in_sequence = self.rebirth_requested = self.advances_seq = False

    def restore_birth(self, scan: Scan, arrived_at: i64, now: i64) -> None:
        """Take the NBIRTH that was current at the last stop."""
        self.born = True
        self.bd_seq = scan.bd_seq
        self.birth_timestamp = self.previous_timestamp = scan.timestamp
        self.born_at = now
        self.skew = scan.timestamp - arrived_at
        self.wills_match = True

    def forget_birth(self) -> None:
        self.born = False
        self.in_sequence = True

    def note_death(self, bd_seq: i64) -> None:
        self.born = False
        self.dead_bd_seq = bd_seq

    def note_disconnect(self, last_packet_at: i64) -> None:
        self.left_after = last_packet_at
        self.connection = None

    def note_rebirth_request(self) -> None:
        self.rebirth_requested = True

    def note_births_at_host(self, outdated: bool) -> None:
        self.outdated = outdated

    # Data before its births

    def note_data_without_birth(self, connection: BaseConnection | None, scan: Scan, now: i64, utc_offset: i64) -> bool:
        """Return True only for the first such message since the last birth."""
        self.unborn_heard_utc = now + utc_offset
        skew = self.skew if self.birth_timestamp > 0 else utc_offset
        if not self.reported_early_data or self.unborn_connection is not connection:
            self.unborn_connection = connection
            self.early_at = self.buffer_heard_utc = self.unborn_heard_utc
            self.buffer_skew = skew
            self.awaits_first_births = False
            self.first_births_until = 0
        # If the node's clock was set forward, its buffer does not look old. But only a buffer keeps gaining time.
        has_gained = scan.timestamp > 0 and scan.timestamp - now - BUFFERED_MS > self.buffer_skew
        if has_gained:
            self.buffer_skew = scan.timestamp - now
        if scan.historical or has_gained or 0 < scan.timestamp < now + skew - BUFFERED_MS:
            self.buffer_heard_utc = self.unborn_heard_utc
        is_first = not self.reported_early_data
        self.reported_early_data = True
        return is_first

    def note_peak(self, timestamp: i64) -> None:
        self.peak_timestamp = max(self.peak_timestamp, timestamp)

    def await_first_births(self) -> None:
        self.awaits_first_births = True

    def note_need_of_birth(self, has_aliases: bool) -> None:
        self.needs_birth = has_aliases

    def end_buffer(self, connection: BaseConnection | None, utc_ms: i64) -> None:
        """End the data without a birth. First births name all of it only if they are from its connection, in time."""
        if self.awaits_first_births and self.unborn_connection is connection and not self.is_birth_overdue(utc_ms):
            self.first_births_until = utc_ms + DEVICE_BIRTH_MS
        elif self.connection is not connection:
            self.first_births_until = 0
        self.unborn_connection = None
        self.needs_birth = self.awaits_first_births = False

    # The sequence

    def expect_after(self, seq: i64) -> None:
        self.expected_seq = (seq + 1) % SEQ_COUNT

    def skip_to(self, seq: i64) -> None:
        self.expected_seq = seq

    def expect_any_seq(self) -> None:
        self.expected_seq = -1
        self.missing_seqs = set()

    def continue_sequence(self) -> None:
        """Note data with the expected number, which also shows that the late sequence is not the live one."""
        self.advances_seq = self.advances_seq or self.in_sequence
        if self.advances_seq:
            self.constant_seq = -1
        self.in_sequence = True
        self.in_doubt = self.late_sequence.may_be_live = self.late_sequence.may_have_current_birth = False
        if self.late_sequence.origin == CURRENT:
            self.late_sequence.origin = UNSURE

    def resume_after_gap(self) -> None:
        self.in_sequence = True
        self.in_doubt = False

    def take_late_for_live(self, seq: i64) -> None:
        """What looked like a backlog has turned out to be the live sequence."""
        self.expected_seq = seq
        self.in_doubt = self.late_sequence.is_arriving = self.late_sequence.may_be_live = False
        self.late_sequence.expected_seq = -1
        self.in_sequence = True
        self.previous_timestamp = self.peak_timestamp = -1

    def begin_backlog(self) -> None:
        self.late_sequence.is_arriving = True
        self.in_sequence = False

    def note_late(self, offset: i64, origin: i64) -> None:
        """Remember up to which offset messages need earlier births, or the next birth."""
        if origin != CURRENT:
            self.last_late_offset = offset
        if origin == UNSEEN:
            self.last_unseen_offset = offset

    def restore_unseen(self, last_offset: i64) -> None:
        """Any stored message may still need the next birth."""
        self.late_sequence.is_unseen_stored = True
        self.last_unseen_offset = last_offset

    def begin_doubt(self) -> None:
        self.in_doubt = True

    def end_doubt(self) -> None:
        self.in_doubt = False

    def note_constant_seq(self, seq: i64) -> None:
        self.constant_seq = seq

    def open_gap(self, seq: i64, last_offset: i64) -> int:
        """Count the numbers before ``seq`` as missing, except those that its other connections have used."""
        if not self.missing_seqs:
            self.gap_offset = last_offset
        missing = 0
        skipped_seq = self.expected_seq
        while skipped_seq != seq:
            left_out: int = skipped_seq
            if left_out in self.clients.side_seqs:
                self.clients.side_seqs.remove(left_out)
            else:
                self.missing_seqs.add(left_out)
                missing += 1
            skipped_seq = (skipped_seq + 1) % SEQ_COUNT
        return missing

    def fill_gap(self, seq: int) -> None:
        self.missing_seqs.remove(seq)

    def close_gap(self) -> None:
        self.missing_seqs = set()

    def stop_awaiting_gap(self) -> None:
        if self.clients.side_connections:  # their next use of these numbers would pass as filling this gap
            self.missing_seqs.clear()

    def is_duplicate(self, connection: BaseConnection | None, source: NodeTopic, content_hash: int, seq: i64) -> bool:
        """Detect a duplicate by topic, sequence number and payload, which includes its timestamp.

        Sequence numbers wrap around, so a message with the expected number is not a duplicate.
        """
        hashes = self.hashes
        if hashes is None:
            hashes = [0] * SEQ_COUNT
            self.hashes = hashes
            self.hash_epochs = [-1] * SEQ_COUNT
        payload_hash = content_hash ^ source.salt
        index: int = seq
        epoch: int = self.epoch
        in_order = seq == self.expected_seq and self.hash_epochs[index] == epoch
        if hashes[index] == payload_hash and self.hash_epochs[index] >= 0 and not in_order:
            if self.connection is not connection or self.hash_epochs[index] != epoch:
                source.resent += 1
            return True
        hashes[index] = payload_hash
        self.hash_epochs[index] = epoch + 1 if source.kind == NBIRTH else epoch
        return False

    # Its clock

    def follow_clock(self, timestamp: i64, now: i64) -> None:
        """Take the timestamp of a live message, even if the clock has moved backwards."""
        self.skew = timestamp - now if timestamp < self.newest_timestamp else max(self.skew, timestamp - now)
        self.newest_timestamp = timestamp
        self.dated_at = now
        self.birth_timestamp = min(self.birth_timestamp, timestamp)

    def note_heard(self, utc_ms: i64) -> None:
        self.last_heard_utc = utc_ms

    def note_clock_hints(self, hints: bytes) -> None:
        self.clock_hints = hints

    # A node for which the gateway publishes

    def claim_for_mapping(self) -> None:
        self.mapped = True
        self.born = False

    def restore_as_mapped(self) -> None:
        self.claim_for_mapping()
        self.birth_timestamp = self.previous_timestamp = -1

    def begin_mapped_session(self, bd_seq: i64, will: bytes, mappings: list[tuple[str, str]]) -> None:
        self.bd_seq = bd_seq
        self.will = will
        self.mappings = mappings

    def accept_mapped_birth(self, connection: BaseConnection | None) -> None:
        self.connection = connection
        self.born = self.is_born_in_this_run = self.in_sequence = True
        self.rebirth_requested = False
        self.expected_seq = 0

    def note_mapped_death(self) -> None:
        self.born = False
        self.connection = None
        self.expected_seq = -1

    def yield_to_client(self) -> None:
        self.mapped = self.born = False

    # Its page

    def open_tap(self) -> Tap:
        if self.tap is None:
            self.tap = Tap()
        return self.tap

    def close_tap(self) -> None:
        self.tap = None


@final
class NodeTopic:
    """A topic of a node or device, with its message counters."""

    def __init__(self, node: Node, kind: int, topic: str, device: str) -> None:
        self.node = node
        self.kind = kind
        self.topic = topic
        self.device = device  # "" for the node's own
        self.salt: int = hash(topic)
        self.births: list[Birth] = []  # the births on this topic that are still needed, the newest last
        self.late_births: list[Birth] = []  # likewise, those that arrived late and name only a backlog
        self.born_by: str = ""  # the client id of the last birth on this topic; "" = unknown
        self.born_in: i64 = -1  # the node's epoch at that birth
        self.qos0: i64 = 0
        self.qos1: i64 = 0
        self.qos2: i64 = 0
        self.late: i64 = 0  # these five count messages, like the three above
        self.repeated: i64 = 0
        self.resent: i64 = 0  # duplicates on a later connection
        self.historical: i64 = 0
        self.unreadable: i64 = 0
        self.rebirth: bool = False  # the NBIRTH has the metric Node Control/Rebirth

    def birth_at(self, offset: int) -> Birth | None:
        """Return the birth that was current at a log offset."""
        births = self.births
        if births and births[-1].offset <= offset:
            return births[-1]
        index = bisect_right(births, offset, key=birth_offset)
        return births[index - 1] if index else None

    def birth_after(self, offset: int) -> Birth | None:
        index = bisect_right(self.births, offset, key=birth_offset)
        return self.births[index] if index < len(self.births) else None

    def count(self, qos: i64) -> None:
        if qos == 0:
            self.qos0 += 1
        elif qos == 1:
            self.qos1 += 1
        else:
            self.qos2 += 1


@final
class Birth:
    """A birth message, which applies to its node's messages from the log offset ``offset`` up to the next birth.

    The payload of a superseded birth may be empty, since the RAM for superseded payloads is limited.

    ``ingested_utc`` is its arrival. A source's first birth names the data from shortly before that time on, so after a
    buffer on its own connection, it has the time at which that buffer began to arrive.
    """

    def __init__(self, offset: int, ingested_utc: int, payload: bytes) -> None:
        self.offset = offset
        self.ingested_utc = ingested_utc  # ms
        self.cost: int = 0  # disk space of its row
        self.may_reread_at: i64 = 0  # monotonic ms; limits how often arriving data has it parsed
        self.payload = payload
        self._digest: int = 0

    def digest(self) -> int:
        """Return the number by which other gateways know this birth. It must have its payload."""
        if not self._digest:
            self._digest = digest_of(self.payload)
        return self._digest


@final
class KnownBirth:
    """A birth that may name a message, identified by topic and offset. A ``late`` one was never in force."""

    def __init__(self, topic: str, birth: Birth, late: bool) -> None:
        self.topic = topic
        self.birth = birth
        self.late = late

    @property
    def of_node(self) -> bool:
        return self.topic.split("/")[2] == "NBIRTH"


@final
class Event:
    """A node event for the Sparkplug bridge; ``at`` is in UTC ms."""

    def __init__(self, kind: int, node: Node, source: NodeTopic | None, index: int) -> None:
        self.kind = kind
        self.node = node
        self.source = source
        self.at = index
        self.bd_seq: int = -1  # BORN
        self.repeats_dead_bd_seq: bool = False  # BORN
        self.missing_messages: int = 0  # GAP
        self.is_clean_disconnect: bool = False  # LEFT
        self.live_was_taken_for_late: bool = False  # DOUBT
        self.connection: BaseConnection | None = node.connection
        self.last_heard_utc: int = node.last_heard_utc  # ``Node.last_heard_utc`` before this event


def parse(topic: str) -> tuple[int, str, str, str] | None:
    """Kind, group, edge node and device of a Sparkplug topic; None for any other [tck-id-topic-structure]."""
    found = node_topic(topic)
    if found is None:
        return None
    return TYPES.index(str(found.type)), found.id.group, found.id.node, found.device or ""


def birth_offset(birth: Birth) -> int:
    return birth.offset


def _arrival(found: tuple[NodeTopic, Birth]) -> tuple[int, int]:
    source, birth = found
    return birth.offset, source.kind


def last_heard(node: Node) -> int:
    return node.last_heard_utc


@final
class Nodes:
    """All tracked nodes. At the limits, only nodes with neither a birth nor a connection are evicted."""

    def __init__(self) -> None:
        self.by_key: dict[str, Node] = {}
        self.sources: dict[str, NodeTopic] = {}
        self.full: bool = False
        self._reported_full: bool = False
        self._refused: int = REFUSALS_PER_EVICTION
        self.superseded: list[NodeTopic] = []  # birth topics that still have earlier births
        self.with_late_births: list[NodeTopic] = []
        self.superseded_bytes: int = 0  # upper bound of the superseded births' payloads in RAM
        # Copies up to the log offset ``copies_until`` need the births from the offset ``copies_since``; 0 = none.
        self.copies_since: int = 0
        self.copies_until: int = 0
        self.events: list[Event] = []
        # By node and label: the last log offset of a metric that the births lack, until the node service collects it.
        self.undefined: dict[tuple[str, str], int] = {}
        self.scan = Scan()  # the fields of the payload that is being classified
        self.will_scan = Scan()  # for another payload, such as a will, so that ``scan`` stays intact
        # Origin of the message that was just classified; ``origin_offset`` is the offset that it refers to.
        self.origin: i64 = UNKNOWN
        self.origin_offset: i64 = 0
        self.hints: bytes = b""  # that correct the times of that message
        # the primary host that is connected to this gateway
        self.host: BaseConnection | None = None
        self.host_bypass: bool = False  # the host gets the nodes' messages as they are published
        self.host_commands_dropped: int = 0
        self.host_states: dict[str, bytes] = {}
        self.stray_state: bytes = b""  # the last STATE, if no host was connected then
        self.host_requests: list[tuple[str, bytes]] = []
        self.foreign_states: dict[str, bytes] = {}  # by topic: a client's last STATE for a host behind an uplink
        # ingest ids, which are log offsets
        self.reserved_offset: i64 = 0  # the end of the block of ids that was last reserved
        self.utc_exact: bool = False  # the wall clock is synchronised

    def take_full(self) -> bool:
        """Return True if the limits have been reached since the last call."""
        full = self.full and not self._reported_full
        self._reported_full = self.full
        return full

    def is_eviction_due(self, topic: str) -> bool:
        """Tell whether this topic exceeds the limits and an eviction attempt is due."""
        if len(self.sources) < SOURCES_MAX and len(self.by_key) < NODES_MAX:
            return False
        if not topic.startswith(NAMESPACE) or topic in self.sources:
            return False
        self._refused += 1
        return self._refused > REFUSALS_PER_EVICTION

    def remove(self, node: Node) -> None:
        del self.by_key[node.key]
        for source in node.sources:
            del self.sources[source.topic]

    def make_room(self) -> list[Node]:
        """Evict the longest-silent nodes.

        The caller must invalidate cached routes, and queue a FORGOTTEN event for each, which deletes its stored facts.
        """
        self._refused = 0
        silent = [node for node in self.by_key.values() if not node.is_in_use()]
        silent.sort(key=last_heard)
        evicted = silent[: NODES_MAX // EVICTION_DIVISOR]
        for node in evicted:
            self.remove(node)
        if evicted:
            self.full = False
            self._refused = REFUSALS_PER_EVICTION
        return evicted

    def source_of(self, topic: str) -> NodeTopic | None:
        """Get or create the source of a Sparkplug topic; None for other topics and beyond the limits."""
        if not topic.startswith(NAMESPACE):
            return None
        known = self.sources.get(topic)
        if known is not None:
            return known
        found = parse(topic)
        if found is None:
            return None
        kind, group, edge, device = found
        key = group + "/" + edge
        node = self.by_key.get(key)
        if len(self.sources) >= SOURCES_MAX or (node is None and len(self.by_key) >= NODES_MAX):
            self.full = True
            return None
        if node is None:
            node = Node(group, edge)
            self.by_key[key] = node
        source = NodeTopic(node, kind, topic, device)
        node.sources.append(source)
        if kind <= DBIRTH:
            node.birth_sources[device] = source
        self.sources[topic] = source
        return source


def birth_topic(topic: str) -> str:
    """Return the topic of the births that define the messages on a node's or a device's topic."""
    levels = topic.split("/")
    levels[2] = "DBIRTH" if len(levels) > 4 else "NBIRTH"
    return "/".join(levels)
