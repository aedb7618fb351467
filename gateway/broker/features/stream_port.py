"""The core's interface to services that read a stored queue and publish.

A stream is an internal session that never connects. Its service reads from any offset without consuming anything,
and releases messages separately. It can therefore keep several cursors, and rewind, with the backlog on disk.

The service calls ``open``, then ``read``, and ``finish`` once that read has ``arrived``. It sees only committed
messages. ``release`` cannot be undone, and the quota or an operator may drop messages at any time, which ``lost``
counts. ``now`` is monotonic ms.
"""

from typing import cast, final

from mypy_extensions import i64

from gateway.broker.core.log import outcomes, retention
from gateway.broker.core.log.deferred_write import may_defer
from gateway.broker.core.log.durable_queue import release_segment
from gateway.broker.core.log.quota_shares import admits_retained
from gateway.broker.core.log.readahead import count_damage, entries_for
from gateway.broker.core.log.scan import has_unreadable, next_batch, rows_by_segment, schedule_read
from gateway.broker.core.log.write_stall import no_room
from gateway.broker.core.model.backlog import Backlog
from gateway.broker.core.model.broker_state import Core, SegmentRead, SessionKind
from gateway.broker.core.model.log_row import target_of
from gateway.broker.core.model.message import PROVISIONAL, Message, Segment
from gateway.broker.core.model.outcomes import ACKNOWLEDGED
from gateway.broker.core.model.policy import Policy
from gateway.broker.core.model.session import Session
from gateway.broker.core.routing import fanout
from gateway.broker.core.routing.route_cache import route_of
from gateway.broker.core.session.internal import ensure_session, set_subscriptions
from gateway.broker.core.session.lifecycle import end_session
from gateway.broker.core.sparkplug.origin import stored_origin
from gateway.broker.core.status import report
from gateway.broker.features.uplink import queues
from gateway.common.base.destinations import dead_queue_of, stream_id, stream_name
from gateway.common.base.ingest_properties import is_late
from gateway.common.status.drop_reasons import REFUSED
from gateway.common.status.sessions import SessionRow
from gateway.mqtt.packets import Filter


@final
class Read:
    """A read of the messages after offset ``after``, up to ``upto``.

    ``row`` is the last stored row that it covers; it lets the next read start there.
    """

    def __init__(self, after: int, upto: int, row: int, reading: SegmentRead) -> None:
        self.after = after
        self.upto = upto
        self.row = row
        self.reading = reading
        self.messages: list[Message] = []
        self.segments: list[Segment] = []  # the segment of each message
        self.origins: dict[int, tuple[int, int]] = {}  # the origins of late messages, by offset
        self.more: bool = False  # further messages were committed already
        self.failed: bool = False  # repeat it, without a row

    @property
    def arrived(self) -> bool:
        return self.reading.rows is not None


@final
class StreamPolicy(Policy):
    def __init__(self, core: Core, session: Session, kind: StreamKind) -> None:
        super().__init__()
        self._core = core
        self._session = session
        self.reads_log = True
        self.outage_ms = 0  # a stream is never connected, so being offline is no outage
        self.stores_qos0 = kind.stores_qos0
        self.total = kind.total
        self.settings: tuple[list[str], int, int] | None = None  # filters, bytes and seconds, while it is configured

    def configure(self, filters: list[str], max_bytes: int, max_age_s: int, now: i64) -> None:
        self.settings = (filters, max_bytes, max_age_s)
        set_subscriptions(
            self._core,
            self._session,
            [Filter(text, qos=1, no_local=False, retain_as_published=False, retain_handling=2) for text in filters],
            now,
        )
        retention.set_limits(self._core, self._session, max_bytes, max_age_s)

    def priority(self, topic: bytes) -> int:
        return 0  # the service reads in the order of the log

    def on_removed(self, now: i64) -> None:
        if self.settings is not None:
            filters, max_bytes, max_age_s = self.settings
            _policy(ensure_session(self._core, self._session.client_id)).configure(filters, max_bytes, max_age_s, now)


@final
class StreamKind(SessionKind):
    """``total`` is what a released message counts as in the report: SENT if the receiver gets it at QoS 0."""

    def __init__(self, name: str, total: int = ACKNOWLEDGED, stores_qos0: bool = False) -> None:
        super().__init__(name)
        self.total = total
        self.stores_qos0 = stores_qos0

    def policy(self, core: Core, session: Session) -> Policy:
        return StreamPolicy(core, session, self)


def _policy(session: Session) -> StreamPolicy:
    return cast(StreamPolicy, session.policy)


@final
class StreamPort:
    def __init__(self, core: Core) -> None:
        self._core = core

    def open(self, name: str, filters: list[str], max_bytes: int, max_age_s: int, now: int) -> bool:
        """Create or update a stream; return True if it is new."""
        core = self._core
        new = stream_id(name) not in core.sessions
        core.has_streams = True
        _policy(ensure_session(core, stream_id(name))).configure(filters, max_bytes, max_age_s, now)
        return new

    def rename(self, old: str, new: str, now: int) -> None:
        """Move a stream and its dead letters to an unused name. Open it again afterwards."""
        queues.rename(self._core, stream_id(old), stream_id(new), now)
        queues.rename(self._core, dead_queue_of(stream_id(old)), dead_queue_of(stream_id(new)), now)

    def names(self) -> list[str]:
        """List the streams, including those that are no longer configured."""
        return [stream_name(name) for name, session in self._core.sessions.items() if session.policy.reads_log]

    def exists(self, name: str) -> bool:
        return stream_id(name) in self._core.sessions

    def takes(self, name: str, topic: str) -> bool:
        """Tell whether a stream subscribes to a topic."""
        session = self._core.sessions.get(stream_id(name))
        return session is not None and any(
            subscription.sid == session.sid for subscription in self._core.subscriptions.match(topic)
        )

    def lost(self, name: str) -> int:
        """Count the messages that the quota, a limit or an operator has dropped from the stream; -1 = no stream."""
        session = self._core.sessions.get(stream_id(name))
        if session is None:
            return -1
        return sum([count for reason, count in self._core.counters.drops(session.sid).items() if reason != REFUSED])

    def queued(self, name: str) -> int:
        session = self._core.sessions.get(stream_id(name))
        return 0 if session is None else session.backlog_length()

    def awaits_clock(self) -> bool:
        """Tell whether the clock is unsynchronised, so that the times of new messages may yet be corrected."""
        return self._core.arrivals.state == PROVISIONAL

    def retire(self, name: str, now: int) -> bool:
        """Stop a stream that is no longer configured. If it is empty, delete it and return True."""
        core = self._core
        session = core.sessions.get(stream_id(name))
        if session is None:
            return True
        _policy(session).settings = None
        if not session.backlog_length():
            end_session(core, session, now)
            return True
        set_subscriptions(core, session, [], now)
        remove = f"forebay sessions remove '{session.client_id}'"
        core.alarms.append(
            f"{session.client_id} is no longer configured: {session.backlog_length()} messages remain queued ({remove})"
        )
        return False

    def start(self, name: str) -> int:
        """Return the offset up to which messages are released or dropped."""
        backlog = self._backlog(name)
        end: int = self._core.log.next_offset
        return end - 1 if backlog is None else int(backlog.first_pending_offset(end)) - 1

    def end(self) -> int:
        """Return the last offset that was assigned in the log."""
        return int(self._core.log.next_offset) - 1

    def read(self, name: str, after: int, row: int, most_bytes: int) -> Read | None:
        """Start reading the committed messages after an offset; None if there are none. ``row`` may be 0."""
        core = self._core
        backlog = self._backlog(name)
        if backlog is None:
            return None
        core.outcomes.read_to[backlog.sid] = after
        ahead = self._after(backlog, after)
        segments = next_batch(ahead, most_bytes)
        if not segments or segments[-1].last_row_id <= row:
            return None
        reading = SegmentRead(backlog, segments, None, row + 1)
        schedule_read(core, reading)
        read = Read(after, max([segment.last_offset for segment in segments]), segments[-1].last_row_id, reading)
        read.more = len(ahead) > len(segments) and ahead[len(segments)].committed
        return read

    def finish(self, read: Read, now: int) -> None:
        """Decode a read that has arrived. Damaged messages are counted as lost."""
        core = self._core
        reading = read.reading
        backlog = reading.backlog
        assert backlog is not None and read.arrived
        for segment, rows in rows_by_segment(core, reading, None):
            before = len(read.messages)
            for row_id, row in rows.items():
                for entry in entries_for(backlog, row_id, row):
                    offset: int = entry.message.offset
                    if offset > read.after and _has(backlog, offset):
                        read.messages.append(entry.message)
                        read.segments.append(segment)
                        if is_late(entry.message.ingest_flags):
                            read.origins[offset] = stored_origin(target_of(entry.targets, backlog.sid))
            outcomes.note_read(core, backlog.sid, segment, read.messages[before:])
            damaged = any(row.damaged for row in rows.values())
            if has_unreadable(rows) or (damaged and (segment.id not in rows or segment.last_row_id not in rows)):
                read.failed = True
                return
            count_damage(core, backlog, segment, rows, now)

    def claim(self, name: str, offset: int) -> bool:
        """Note that the service now handles a message that it has read. Return False if it was dropped meanwhile."""
        backlog = self._backlog(name)
        if backlog is None or not _has(backlog, offset):
            return False
        self._core.outcomes.read_to[backlog.sid] = offset
        return True

    def release(self, name: str, offset: int, now: int) -> None:
        """Acknowledge the messages up to an offset, in whole segments."""
        core = self._core
        session = core.sessions.get(stream_id(name))
        backlog = None if session is None else session.backlog
        if session is None or backlog is None:
            return
        done: list[Segment] = []
        for segment_id in backlog.pending_by_segment:
            segment = core.log.segments.get(segment_id)
            if segment is None or not segment.committed or segment.last_offset > offset:
                break
            done.append(segment)
        for segment in done:
            session.delivered_count += backlog.pending_by_segment[segment.id]
            outcomes.released(core, session, segment, backlog.pending_by_segment[segment.id], _policy(session).total)
            release_segment(core, backlog, segment, now)

    def refused(self, name: str, topic: str = "", utc_ms: int = 0, is_dead_letter: bool = False) -> None:
        """Count a message that the service could not forward. It is released together with the forwarded messages."""
        session = self._core.sessions.get(stream_id(name))
        if session is not None:
            outcomes.drop_taken(
                self._core, session, REFUSED, topic.encode(), utc_ms, is_dead_letter, _policy(session).total
            )
            session.delivered_count -= 1

    def row(self, name: str, now: int) -> SessionRow | None:
        """Return the stream's row of ``forebay sessions``."""
        session = self._core.sessions.get(stream_id(name))
        return None if session is None else report.session_row(self._core, session, now)

    def hurry(self, now: int) -> None:
        """Request a commit at once. Unlike an urgent commit, it happens even if only the state table changed."""
        self._core.commit_by(now)

    def is_stored(self, key: str) -> bool:
        """Tell whether the last change of a row of the state table is on disk."""
        committing = self._core.committing
        return key not in self._core.open_commit.state_rows and (committing is None or key not in committing.state_rows)

    def last_commit(self) -> int:
        """Return the number of the commit that has the newest message."""
        core = self._core
        if core.open_commit.messages:
            return core.open_commit.number
        return core.log.durable_commit if core.committing is None else core.committing.number

    def committed(self) -> int:
        """Return the number of the last commit on disk."""
        return self._core.log.durable_commit

    def has_room(self) -> bool:
        """Tell whether the store can take a service's own messages."""
        return not no_room(self._core)

    def levels_max(self) -> int:
        return self._core.limits.max_topic_levels

    def publish(self, topic: str, payload: bytes, retain: bool, now: int) -> Message:
        """Publish at QoS 1, even on a topic closed to clients. The message has an offset if a durable queue took it."""
        core = self._core
        route = route_of(core, topic)
        expiry_ms: int = core.limits.message_expiry_s * 1000
        message = Message(route.topic, payload, 1, retain, b"", now + expiry_ms if expiry_ms else 0)
        message.cannot_refuse = True
        if core.limits.shares_commits:
            message.commit_due_at = core.qos0_due(now)
        if route.reading_options is not None:
            core.arrivals.date(message, now)
            core.converter.decide(None, route, message, False, now)
        if retain:
            fanout.store_retained(core, route, message)
            core.commit_lazily(now)
        defer = message.commit_due_at != 0 and not retain and may_defer(core, route.durable_targets)
        fanout.deliver_all(core, route, message, session=None, defer=defer, now=now)
        return message

    def publish_latest(self, topic: str, payload: bytes, now: int) -> None:
        """Publish at QoS 1, and retain the message only in RAM. This is for values that come again after a restart."""
        core = self._core
        route = route_of(core, topic)
        message = Message(route.topic, payload, 1, True)
        core.arrivals.date(message, now)
        message.cannot_refuse = True
        message.commit_due_at = core.qos0_due(now)
        core.converter.decide(None, route, message, False, now)
        if admits_retained(core, topic, message.size):
            core.retained.set(topic, message)
        else:
            self.forget_latest(topic)
        fanout.deliver_own(core, route, message, None, now)

    def forget_latest(self, topic: str) -> None:
        if self._core.retained.get(topic) is not None:
            self._core.retained.remove(topic)

    def clear_retained(self, filter: str) -> None:
        for topic, _ in self._core.retained.match(filter):
            self._core.retained.remove(topic)
            self._core.open_commit.put_retained(topic, None)

    def take_news(self) -> bool:
        """Tell whether a commit or a read has completed since the last call."""
        must_wake = self._core.must_wake_services
        self._core.must_wake_services = False
        return must_wake

    def _backlog(self, name: str) -> Backlog | None:
        session = self._core.sessions.get(stream_id(name))
        return None if session is None else session.backlog

    def _after(self, backlog: Backlog, offset: int) -> list[Segment]:
        """Return the queue's segments that end after an offset. It searches from the end, where a live cursor is."""
        found: list[Segment] = []
        for segment_id in reversed(backlog.pending_by_segment):
            segment = self._core.log.segments.get(segment_id)
            if segment is None:
                continue
            if segment.committed and segment.last_offset <= offset:
                break
            found.append(segment)
        found.reverse()
        return found


def _has(backlog: Backlog, offset: int) -> bool:
    """Tell whether a stream has neither released nor dropped the message at an offset."""
    return offset > backlog.loaded_offset and offset not in backlog.settled_ahead
