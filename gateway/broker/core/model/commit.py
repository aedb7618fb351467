"""The contents of a commit: the changes that the store writes in one transaction, and the actions that wait for it.

Modules add changes to ``core.open_commit`` through these methods; only core/log closes and splits a commit. Adding a
change does not make the commit due: call ``make_urgent`` or ``schedule``. After the write, the ``acks`` are sent, then
the ``staged`` messages, and then the ``waiters`` run in order.

A new kind of row must also be copied to the store's batch in ``group_commit.pack``. An urgent commit that is ``idle``
is not written, so whatever must be written at once has to show in ``idle``.
"""

from typing import Final, final

from mypy_extensions import i64

from gateway.broker.core.model.backlog import Backlog
from gateway.broker.core.model.connection import PendingAck
from gateway.broker.core.model.message import Message, Segment
from gateway.broker.core.model.record_format import TargetSet
from gateway.broker.core.model.session import Connection, Session
from gateway.common.base.store_batch import CounterRow, FullRow, SessionRow, SubscriptionRow

# actions that wait for a commit
SEND: Final = 0  # bytes to a client
SEND_CONNACK: Final = 1  # send the CONNACK
STAGED_SEND: Final = 2  # first transmission of a QoS 2 delivery
SEND_PUBREL: Final = 3  # PUBREL of a QoS 2 delivery
PACKET_IDS_RESERVED: Final = 4  # packet ids up to ``value`` may be used
SEND_RETAINED: Final = 5  # retained messages for the new subscriptions of a session
COUNT_PRIOR: Final = 6  # start counting the messages that precede a new session
RETAINED_QUEUED: Final = 7  # the retained messages for the filter in ``data`` are in the session's queue
COPIED: Final = 8  # the copies of the messages that a session has set aside are on disk

MESSAGE_OVERHEAD: Final = 32  # bytes that a message counts beyond its size

# What compaction has removed from a segment: (segment, messages, bytes, bytes on disk)
type Shrinkage = tuple[Segment, int, int, int]


@final
class Waiter:
    """An action that runs after a commit. ``data`` is a packet or a filter.

    ``value`` is a packet id, the limit of the packet ids, or the time at which a PINGRESP stops waiting.
    """

    def __init__(
        self, kind: int, connection: Connection | None, session: Session | None, value: int, data: bytes
    ) -> None:
        self.kind = kind
        self.connection = connection
        self.session = session
        self.value = value
        self.data = data


@final
class Commit:
    """The changes collected for one transaction."""

    def __init__(self, number: int) -> None:
        self.number = number
        self.segment: Segment | None = None  # made when the commit is closed
        self.messages: list[Message] = []
        self.records: list[bytes] = []
        self.target_sets: dict[bytes, TargetSet] = {}
        self.row_starts: list[int] = []  # indexes of the messages that begin the segment's further rows
        self.history_freed: i64 = 0  # the part of ``freed_bytes`` that was history
        self.bytes: i64 = 0
        self.acks: list[PendingAck] = []
        self.waiters: list[Waiter] = []
        self.staged: list[Message] = []  # messages that may be sent only after this commit
        self.ids_end: int = 0  # reserves the ingest ids below it
        self.sessions: dict[int, SessionRow] = {}
        self.deleted_sids: list[int] = []  # the sids of deleted sessions, groups and queues
        self.dirty_sessions: list[Session] = []
        self.dirty_backlogs: list[Backlog] = []
        self.cursors: dict[int, bytes] = {}
        self.subscriptions: dict[tuple[int, str], SubscriptionRow] = {}  # by sid and filter
        self.unsubscribed: dict[tuple[int, str], bool] = {}
        self.retained: dict[str, bytes | None] = {}
        self.state_rows: dict[str, bytes | None] = {}
        self.wills: dict[str, bytes | None] = {}
        self.delayed: dict[int, bytes | None] = {}
        self.deleted_row_ids: list[int] = []  # the ids of the log rows to delete
        self.compacted: list[FullRow] = []
        self.shrunk: list[Shrinkage] = []
        self.freed_bytes: i64 = 0  # bytes of the log that it gives up
        self.counts_drops: bool = False  # a PUBACK waits for its drop counts
        self.measure: bool = False  # the store must measure its size after this commit
        self.counters: list[CounterRow] = []
        self.meta: dict[str, int | str] = {}
        self.waits_since: i64 = 0  # when acknowledgements began to wait for a failing store
        self.retry_at: i64 = 0
        self.submitted: bool = False  # the store is writing it
        self.submitted_at: i64 = 0  # time of the last submission
        self.hangs: bool = False  # submitted long ago, without a result
        self.includes_messages: bool = True  # False if its messages were postponed
        self.urgent: bool = False
        self.checkpoints: list[tuple[Session, int]] = []  # with the ``Checkpoint.advanced`` that this commit stores
        self.due_at: i64 = 0  # when its QoS 0 messages or held PUBACKs make it urgent, 0 = never
        self.lazy_at: i64 = 0  # its deadline when it is not urgent, 0 = none

    def idle(self) -> bool:
        """Tell whether the commit has neither messages nor pending responses that depend on it."""
        if self.segment is not None or self.waiters or self.wills or self.delayed or self.sessions or self.deleted_sids:
            return False
        return not self.ids_end and all(ack.done for ack in self.acks)

    # when it is due

    def make_urgent(self) -> None:
        """Make the commit due at once, unless it turns out to be ``idle``."""
        self.urgent = True

    def make_urgent_at(self, at: i64) -> None:
        self.due_at = at

    def schedule(self, at: i64) -> None:
        """Make the commit due at this time, regardless of its contents."""
        self.lazy_at = at

    # what waits for it

    def add_ack(self, ack: PendingAck) -> None:
        self.acks.append(ack)

    def add_waiter(self, waiter: Waiter) -> None:
        self.waiters.append(waiter)

    def keep_waiters(self, waiters: list[Waiter]) -> None:
        """Keep only the given waiting actions. The caller has already responded to the others."""
        self.waiters = waiters

    def stage(self, message: Message) -> None:
        self.staged.append(message)

    # rows: None deletes one, and ``size`` counts towards the limit of uncommitted bytes

    def put_retained(self, topic: str, data: bytes | None, size: i64 = 0) -> None:
        self.retained[topic] = data
        self.bytes += size

    def put_delayed(self, id: int, data: bytes | None, size: i64 = 0) -> None:
        self.delayed[id] = data
        self.bytes += size

    def put_state_row(self, key: str, data: bytes | None, size: i64 = 0) -> None:
        self.state_rows[key] = data
        self.bytes += size

    def put_will(self, client_id: str, data: bytes | None) -> None:
        self.wills[client_id] = data

    def put_meta(self, key: str, value: int | str) -> None:
        self.meta[key] = value

    def put_counter(self, sid: int, name: str, value: int) -> None:
        self.counters.append((sid, name, value))

    def put_session(self, row: SessionRow) -> None:
        self.sessions[row[0]] = row

    def remove_session(self, sid: int, queue_sids: list[int]) -> None:
        """Delete a session or shared group, with the rows of its priority queues."""
        self.sessions.pop(sid, None)
        for key in [key for key in self.subscriptions if key[0] == sid]:
            del self.subscriptions[key]
        self.deleted_sids.extend([sid, *queue_sids])

    def put_subscription(self, sid: int, filter: str, options: int, identifier: int) -> None:
        self.unsubscribed.pop((sid, filter), False)
        self.subscriptions[sid, filter] = (sid, filter, options, identifier)

    def remove_subscription(self, sid: int, filter: str) -> None:
        self.subscriptions.pop((sid, filter), None)
        self.unsubscribed[sid, filter] = True

    def save_session(self, session: Session) -> None:
        self.dirty_sessions.append(session)

    def save_cursor(self, backlog: Backlog) -> None:
        self.dirty_backlogs.append(backlog)

    def reserve_ids(self, end: int) -> None:
        self.ids_end = end

    # compaction

    def rewrite_row(self, row: FullRow, shrunk: Shrinkage) -> None:
        self.compacted.append(row)
        self.shrunk.append(shrunk)

    def delete_row(self, id: int) -> None:
        self.deleted_row_ids.append(id)

    def count_freed(self, size: i64) -> None:
        self.freed_bytes += size

    def cancel_rewrites(self) -> None:
        self.compacted = []
        self.shrunk = []

    # failures of the store

    def note_hang(self) -> None:
        self.hangs = True

    def note_wait(self, now: i64) -> None:
        """Record when the commit's acknowledgements started waiting, unless that is already recorded."""
        if not self.waits_since:
            self.waits_since = now

    def note_failure(self, now: i64) -> None:
        self.submitted = False
        self.hangs = False
        self.note_wait(now)

    def retry(self, at: i64) -> None:
        self.retry_at = at

    def take_acks(self) -> list[PendingAck]:
        """Remove the commit's acknowledgements, and return those that are still pending."""
        acks = [ack for ack in self.acks if not ack.done]
        self.acks = []
        return acks

    def keep_messages(self, messages: list[Message]) -> None:
        """Keep only these messages. The caller has refused the others."""
        self.messages = messages
        self.bytes = sum([message.size + MESSAGE_OVERHEAD for message in messages])
        self.waits_since = 0
