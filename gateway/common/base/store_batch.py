"""The data exchanged with the store: one commit's batch, and the start-up snapshot.

A "sid" is the stored id of a session or shared group. A segment is a part of the message log: its ``records`` are the
messages, and its ``targets`` count them for each queue. Rows are plain tuples, which are fastest in compiled code.
"""

from collections.abc import Iterable, Sequence
from typing import Final, final

FROM_BACKUP: Final = "report.from_backup"  # in meta: 1 in a backup, until its first start

# (sid, client id or "$share/group/filter", kind 0 session 1 shared group, session expiry in s, deadline in ms or 0)
type SessionRow = tuple[int, str, int, int, int]
# (sid, filter, subscription options as one byte, subscription identifier or 0)
type SubscriptionRow = tuple[int, str, int, int]
# (segment_id, segment_last, targets)
SegmentRow = tuple[int, int, bytes]
# A row of the message log with its messages: (id, last log offset, targets, records)
type FullRow = tuple[int, int, bytes, bytes]
# (sid, or 0 for a counter of the whole broker; name; absolute value)
type CounterRow = tuple[int, str, int]
# The result of reading one stored segment: (segment_id, records). Records are None after an I/O error (try later),
# b"" when the row is missing or corrupt, and PARTIAL followed by the intact records when only some are corrupt.
type ReadRow = tuple[int, bytes | None]
PARTIAL: Final = b"\xff"
# A session's counter row of this name is 1 from the loss of some of its rows until its client has been told.
DAMAGE_COUNTER: Final = "session.incomplete"
ORPHAN_PREFIX: Final = "$damaged/"  # client id of the placeholder for a session whose own id is lost


@final
class Batch:
    """The rows of one atomic commit. ``number`` increases by one per batch; blobs are opaque to the store."""

    def __init__(self, number: int) -> None:
        self.number = number
        # the log segment's id (0 = no messages) and last offset
        self.segment_id: int = 0
        self.segment_last: int = 0
        self.targets: bytes = b""  # message counts per queue; read at start-up without the records
        self.records: bytes = b""
        self.more_rows: list[FullRow] = []  # the further rows of a large segment
        self.dead_segments: list[int] = []  # ids of the rows to delete
        self.compacted: list[FullRow] = []  # delete, then insert
        self.freed: int = 0  # bytes that the dead and compacted segments give up, roughly
        self.measure: bool = False  # the store's size must be up to date when this commit is reported
        self.outage: bool = False  # the batch has messages for an offline subscriber
        self.cause: tuple[str, str] = ("", "")  # why it is needed, and for which client id
        self.awaited: bool = False  # an acknowledgement waits for it
        self.sessions: list[SessionRow] = []  # insert or replace
        self.gone: list[int] = []  # sids: delete session, cursor and subscriptions (before the inserts of this batch)
        self.cursors: dict[int, bytes] = {}  # sid -> packed state, insert or replace
        self.subscriptions: list[SubscriptionRow] = []  # insert or replace
        self.unsubscribed: list[tuple[int, str]] = []  # (sid, filter): delete (before the inserts)
        self.retained: dict[str, bytes | None] = {}  # topic -> packed message, None = delete
        self.wills: dict[str, bytes | None] = {}  # client id -> packed will, None = delete
        self.bridge: dict[str, bytes | None] = {}  # Sparkplug node state by key, None = delete
        self.delayed: dict[int, bytes | None] = {}  # id -> serialized delayed message, None = delete
        self.counters: list[CounterRow] = []  # insert or replace
        self.meta: dict[str, int | str] = {}  # insert or replace
        self.spans: list[tuple[int, int]] = []  # ranges of segment ids that the next start may load as one
        self.stored: int = 0  # set by the store: the bytes of the segment on disk

    def changes_state(self) -> bool:
        """Tell whether the batch changes anything besides the log and retained messages."""
        if self.sessions or self.gone or self.cursors or self.subscriptions or self.unsubscribed:
            return True
        return bool(self.wills) or bool(self.bridge) or bool(self.delayed) or bool(self.counters) or bool(self.meta)


@final
class Snapshot:
    """All stored state except the log's records, as read at start-up."""

    def __init__(self) -> None:
        self.sessions: list[SessionRow] = []
        self.cursors: dict[int, bytes] = {}
        self.subscriptions: list[SubscriptionRow] = []
        self.retained: list[tuple[str, bytes]] = []
        self.wills: list[tuple[str, bytes]] = []
        self.bridge: Iterable[tuple[str, bytes]] = []  # these rows may be large, so the store reads them one by one
        self.delayed: list[tuple[int, bytes]] = []
        self.counters: list[CounterRow] = []
        self.meta: dict[str, int | str] = {}
        self.segments: Sequence[SegmentRow] = []  # oldest first
        self.stored: Sequence[int] = []  # the bytes of each on disk; empty = unknown
        # Entries of ``segments`` that stand for several rows: id -> (id of the last row, time of the first)
        self.spans: dict[int, tuple[int, int]] = {}
        self.damage: list[str] = []  # one line for each thing set aside or lost
