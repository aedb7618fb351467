"""Durable queues and their deliveries.

A message is stored once, in the log, and each queue has a position in that log. A delivery is pending until an
acknowledgement or a drop settles it. Of that position only ``cursor`` and ``settled_ahead`` are stored, under the
queue's id ``sid``; start-up rebuilds the counts from the log.

Only the modules of core/log change a backlog's position and counts, which must agree with the segments' references. A
``Delivery`` is made for each message and subscriber, so it must stay cheap. The compiled class is not tracked by the
garbage collector, so a finished delivery must not stay in a reference cycle.
"""

from collections.abc import Iterator
from typing import Final, final

from mypy_extensions import i64, mypyc_attr

from gateway.broker.core.model.log_row import LogRow
from gateway.broker.core.model.message import Message, Segment
from gateway.broker.core.model.prior_messages import PriorMessages
from gateway.broker.core.model.record_format import Entry
from gateway.common.base.fifo import Fifo

# The states of an outgoing QoS 1 or 2 delivery. Code compares them, so their order matters.
WAITING: Final = 0
STAGED: Final = 1  # QoS 2: the packet id awaits its commit
SENT: Final = 2
RELEASING: Final = 3  # QoS 2: the received PUBREC awaits its commit
RELEASED: Final = 4  # QoS 2: PUBREL sent

NO_ENTRIES: Final[list[Entry]] = []  # shared; never changed
STALE_ENTRIES_MAX: Final = 64  # entries settled out of order before the list is compacted
AHEAD_MAX: Final = 4096  # offsets settled out of order before ``Backlog.settled_ahead`` is pruned
PRIORITY_SID_STEP: Final = (
    1_099_511_627_776  # a priority queue's sid is its session's sid + PRIORITY_SID_STEP * priority
)
QOS0_QUEUE: Final = 256  # added to the priority for its QoS 0 queue
UNSUBSCRIBED_QUEUE: Final = 512  # in place of a priority: the queue of the messages that wait for a subscription
# Likewise, the queue of the Sparkplug data that waits for a birth. Its stored number equals that of the QoS 0 queue
# of the priority 253.
BIRTH_QUEUE: Final = 509


class Owner:
    """A session or a shared group."""

    def __init__(self, sid: int) -> None:
        self.sid = sid
        self.backlog: Backlog | None = None  # set for a persistent session, and for a group with such a member


@mypyc_attr(acyclic=True, free_list_len=1)
@final
class Delivery:
    """One message for one session, either queued or in flight under a packet id."""

    def __init__(
        self, message: Message, qos: i64, retain: bool, identifiers: list[int] | None, backlog: Backlog | None
    ) -> None:
        self.message = message
        self.qos = qos
        self.retain = retain
        self.identifiers = identifiers
        self.backlog = backlog  # its durable queue, if any
        self.group: Owner | None = None  # the shared group it came through
        self.state: i64 = WAITING
        self.packet_id: i64 = 0
        self.sent_at: i64 = 0  # time of the last PUBLISH or PUBREL
        self.points: i64 = 0  # of line protocol in its last PUBLISH
        self.is_incomplete: bool = False  # its last PUBLISH lacked some of its values
        self.is_unheard: bool = False  # its last PUBACK or PUBREC said "no matching subscribers"
        self.is_inflight: bool = False  # listed in ``Backlog.inflight``
        self.uses_window_slot: bool = False  # holds a slot of the window of this connection

    def is_unsettled(self) -> bool:
        """Tell whether an inflight message still belongs to its queue: until PUBREC, or on an uplink until PUBCOMP."""
        return self.state <= SENT or self.is_inflight


@final
class QueueInflight:
    """A durable queue's inflight deliveries in send order. Removal is lazy, as most are settled in order."""

    def __init__(self) -> None:
        self._items: Fifo[Delivery] = Fifo()
        self._count: i64 = 0
        self.highest: i64 = 0  # upper bound of the inflight offsets

    def __len__(self) -> int:
        return self._count

    def __bool__(self) -> bool:
        return self._count > 0

    def __iter__(self) -> Iterator[Delivery]:
        return iter([delivery for delivery in self._items if delivery.is_inflight])

    def add(self, delivery: Delivery) -> None:
        delivery.is_inflight = True
        self._count += 1
        self.highest = max(self.highest, delivery.message.offset)
        self._items.append(delivery)

    def settle(self, delivery: Delivery) -> bool:
        """Remove a delivery; return True if it was the first."""
        items = self._items
        first = items.head() is delivery
        delivery.is_inflight = False
        self._count -= 1
        if first:
            items.popleft()
            while items and not items.head().is_inflight:
                items.popleft()
        elif len(items) > 2 * self._count + STALE_ENTRIES_MAX:
            self._items = Fifo([item for item in items if item.is_inflight])
        return first

    def give_back(self, delivery: Delivery) -> None:
        """Remove a delivery at once, so that it can be added again."""
        if delivery.is_inflight:
            delivery.is_inflight = False
            self._count -= 1
            items = self._items
            items.remove(delivery)
            while items and not items.head().is_inflight:
                items.popleft()

    def has(self, offset: i64) -> bool:
        if offset > self.highest:
            return False
        return any(delivery.is_inflight and delivery.message.offset == offset for delivery in self._items)

    def offsets(self) -> set[int]:
        found: set[int] = set()
        for delivery in self._items:
            if delivery.is_inflight:
                found.add(delivery.message.offset)
        return found

    def lowest(self, end: i64) -> i64:
        """Return the lowest inflight offset, at most ``end``."""
        low = end
        for delivery in self._items:
            if delivery.is_inflight:
                low = min(low, delivery.message.offset)
        return low

    def clear(self) -> None:
        for delivery in self._items:
            delivery.is_inflight = False
        self._items.clear()
        self._count = 0


@final
class Gap:
    """Rows of the log that a queue has skipped because the disk could not read them (see read_errors.py)."""

    def __init__(self, after: int, last: int, settled: set[int], count: int) -> None:
        self.rows: dict[int, Segment] = {}  # by stored id; each pins its segment
        self.after = after  # the queue needs their messages above this offset
        self.last = last  # and up to this offset
        self.settled = settled  # offsets in that range that the queue does not need
        self.count = count  # number of messages that the queue needs from these rows
        self.corrupt: bool = False  # at least one row is corrupt
        self.recovered: list[int] = []  # rows that stay until their ``copies`` are on disk
        self.copies: list[Message] = []


@final
class Backlog:
    """A durable queue: a cursor on the log, with a window of it in RAM.

    ``inflight`` has the inflight deliveries and ``loaded_deliveries`` the next ones, up to the offset
    ``loaded_offset``. While ``is_fully_loaded``, the window reaches the end of the log and new messages join it
    directly.
    """

    def __init__(self, sid: int, cursor: int, owner: Owner | None = None, shared: bool = False) -> None:
        self.sid = sid
        self.cursor: i64 = cursor  # all offsets up to it are settled; it is advanced lazily
        self.loaded_offset: i64 = cursor
        self.last_read_row_id: int = 0  # stored id of the last row that was read
        self.segment: Segment | None = None  # the last one read
        self.settled_ahead: set[int] = set()  # the settled offsets beyond ``cursor``
        self.settled_ahead_max: int = AHEAD_MAX
        self.pending_by_segment: dict[int, int] = {}  # segment id -> deliveries not settled
        self.inflight = QueueInflight()
        self.restored: dict[int, Delivery] = {}  # inflight before a restart, to be retransmitted in order
        self.loaded_deliveries: Fifo[Delivery] = Fifo()
        self.loaded_bytes: i64 = 0
        self.is_fully_loaded: bool = True
        self.ordered: bool = True  # ``inflight`` is in log order and before all else
        self.read_token: int = 0  # token of the pending read
        self.fetched_rows: dict[int, LogRow] = {}  # rows that were read but are not in the window yet
        self.fetched_bytes: i64 = 0  # serialized size of ``fetched_rows``
        self.last_fetched_row_id: int = 0  # id of the last of them
        self.gaps: dict[int, Gap] = {}  # by stored id; their messages are not in ``count``
        self.current_row: LogRow | None = None  # the row that is being decoded into the window
        self.current_entries: list[Entry] = NO_ENTRIES  # its records for this queue
        self.next_record_index: i64 = 0  # index of the next one
        self.prior_messages: PriorMessages | None = None  # set until the session has read the messages that preceded it
        self.provisional_sent_offset: i64 = 0  # the last offset that it may have sent with a provisional time
        self.waiting_since: i64 = 0  # of a queue of copies: when its oldest message was first queued, in monotonic ms
        self.ended: bool = False  # it was deleted, but deliveries and reads may still refer to it
        self.count: i64 = 0  # unsettled messages, including inflight ones
        self.bytes: i64 = 0
        self.dirty: bool = False  # its cursor row is listed in the open commit
        self.external: bool = False  # the placeholder for deliveries from an external log
        self.owner = owner
        self.group = owner if shared else None

    def at_end(self) -> bool:
        """Return ``is_fully_loaded`` through a call, so that mypy does not narrow it across a refill."""
        return self.is_fully_loaded

    def is_counting_prior(self) -> bool:
        """Tell whether the counts still lack messages from before the session's first SUBSCRIBE."""
        prior = self.prior_messages
        return prior is not None and prior.counting

    def rewind(self) -> None:
        """Discard the fetched rows that are not in the window yet."""
        self.fetched_rows.clear()
        self.fetched_bytes = 0
        self.last_fetched_row_id = 0
        self.leave_row()

    def leave_row(self) -> None:
        self.current_row = None
        self.current_entries = NO_ENTRIES

    def unreadable(self) -> int:
        """Count the messages in the queue's gaps."""
        return sum([gap.count for gap in set(self.gaps.values())]) if self.gaps else 0

    def first_unsent_offset(self, end: i64) -> i64:
        """Return the first unsent offset, or ``end``."""
        if self.loaded_deliveries:
            return self.loaded_deliveries.head().message.offset
        return end if self.is_fully_loaded else self.loaded_offset + 1

    def may_have_messages_before(self, end: i64, next_offset: i64) -> bool:
        """The offsets in unreadable rows are unknown, so those rows count too."""
        return len(self.gaps) > 0 or (self.count > 0 and self.first_pending_offset(next_offset) < end)

    def first_pending_offset(self, end: i64) -> i64:
        """Return the first unsettled offset, or ``end``."""
        low: i64 = end if self.is_fully_loaded else self.loaded_offset + 1
        if self.loaded_deliveries:
            low = min(low, self.loaded_deliveries.head().message.offset)
        return self.inflight.lowest(low)


@final
class PriorityQueue:
    """A session's queues for one priority, on disk or in memory: one for QoS 0, and one for QoS 1 and 2."""

    def __init__(self, priority: int, weight: i64) -> None:
        self.priority = priority
        self.weight = weight  # sort key
        self.credit: i64 = 0  # messages left in this round
        self.backlog: Backlog | None = None
        self.qos0_backlog: Backlog | None = None
        self.qos12: Fifo[Delivery] = Fifo()
        self.qos0: Fifo[Delivery] = Fifo()


def placeholder(reader: Owner | None = None) -> Backlog:
    """Make a queue outside the log: for a session's deliveries from an external log, or for evicted ones."""
    backlog = Backlog(0 if reader is None else reader.sid, 0, reader)
    backlog.ended = True
    backlog.external = reader is not None
    return backlog


def with_content(delivery: Delivery, payload: bytes, props: bytes) -> Delivery:
    """Return a copy of a delivery with another payload and properties. It has the same packet id, but no queue."""
    message = delivery.message
    made = Delivery(
        Message(message.topic, payload, message.qos, message.retain, props, message.expires_at),
        delivery.qos,
        delivery.retain,
        delivery.identifiers,
        None,
    )
    made.message.is_for_one_receiver = True
    made.packet_id = delivery.packet_id
    return made
