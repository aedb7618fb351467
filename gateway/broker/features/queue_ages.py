"""When the messages in the queues arrived, for the completeness report. A queue is named by its ``sid``.

An ``ArrivalRange`` is (first, last, count), with times in UTC ms; a first of 0 is unknown. A range may be too wide but
never too narrow, or the report would call a period complete while its messages wait. So the unreadable rows in
``backlog.gaps`` count as waiting since an unknown time. ``now`` is monotonic ms.
"""

from typing import Final, NamedTuple, final

from mypy_extensions import i64

from gateway.broker.core.client.engine_reader import EngineReader
from gateway.broker.core.client.engine_state import engine_of
from gateway.broker.core.client.policy import may_read_engine, reader_of
from gateway.broker.core.log.durable_queue import online
from gateway.broker.core.log.outcomes import by_arrival
from gateway.broker.core.log.queue_age import age_of
from gateway.broker.core.model.backlog import PRIORITY_SID_STEP, Backlog
from gateway.broker.core.model.broker_state import Core
from gateway.broker.core.model.message import NO_TIME, UNDATED, Segment
from gateway.broker.core.model.outcomes import LATE_MS, MINUTE_MS, ArrivalRange
from gateway.broker.core.model.record_format import delayed_message
from gateway.broker.core.model.session import Session
from gateway.broker.core.routing.route_cache import route_of
from gateway.common.base.topics import SHARE

LIVE_MS: Final = 2000  # a message that has waited longer is backlog
BATCH_LIVE_MS: Final = 15_000  # LIVE_MS for a collector that acknowledges in batches
BATCH_WINDOW: Final = 1000  # the inflight window of such a collector
OUTPUT_LIVE_MS: Final = 2500  # the same for an output; InfluxDB 3 answers only once a second
ENGINE_READ_MS: Final = 1000  # duration of a read from an idle engine


class Queue(NamedTuple):
    """The queued messages of a destination, as ranges of arrival times: (first, last, count) in UTC ms."""

    connected: bool
    backlog: bool  # there is more than live traffic in flight
    waiting: list[ArrivalRange]
    handled: list[ArrivalRange]  # a stream keeps them, although its service is done with them


@final
class QueueAges:
    def __init__(self, core: Core) -> None:
        self._core = core
        self._delayed: dict[int, tuple[bytes, int]] = {}  # by id: the topic, and the minute of arrival or -1

    def oldest_ms(self, session: Session, now: int) -> int:
        """Return the age of a session's oldest stored message."""
        return max([age_of(self._core, backlog, now) for backlog in session.backlogs()], default=0)

    def busiest(self, most: int, now: int) -> tuple[list[int], list[ArrivalRange]]:
        """Return up to ``most`` sids with a queue, internal ones and groups first, and one range for the others."""
        core = self._core
        groups = [
            group.sid for group in core.group_by_sid.values() if group.backlog is not None and group.backlog.count > 0
        ]
        first: list[int] = []
        rest: list[int] = []
        for session in core.by_sid.values():
            backlog = session.backlog
            if backlog is not None and (
                backlog.count > 0 or len(backlog.gaps) > 0 or session.has_several_queues() or core.has_engine
            ):
                (first if session.policy.declared else rest).append(session.sid)
        sids = first + groups + rest
        if len(sids) <= most:
            return sids, []
        utc_ms: int = now + core.arrivals.offset_ms
        oldest = min(core.log.segments, default=0)
        return sids[:most], [(self._range(core.log.segments.get(oldest), utc_ms)[0], utc_ms, 0)]

    def paused(self, now: int) -> list[ArrivalRange]:
        """Return the range of the messages that backpressure has held for long, if there are any."""
        times = [
            connection.paused.times.head()
            for connection in self._core.paused_connections
            if connection.paused is not None and connection.paused.times
        ]
        oldest = min(times, default=now)
        offset_ms: int = self._core.arrivals.offset_ms
        return [(oldest + offset_ms, now + offset_ms, 0)] if now - oldest > LIVE_MS else []

    def delayed(self, now: int) -> dict[int, list[ArrivalRange]]:
        """Return the ranges of the delayed messages that each sid would get if they were due."""
        core = self._core
        known: dict[int, tuple[bytes, int]] = {}
        counts: dict[tuple[bytes, int], int] = {}
        for id, packed in core.delayed.rows.items():
            delayed = self._delayed.get(id)
            if delayed is None:
                message = delayed_message(packed)
                delayed = (
                    message.topic,
                    -1
                    if message.clock_state == NO_TIME or message.clock_state == UNDATED
                    else int(message.arrived_utc) // MINUTE_MS,
                )
            known[id] = delayed
            counts[delayed] = counts.get(delayed, 0) + 1
        self._delayed = known
        utc_ms: int = now + core.arrivals.offset_ms
        found: dict[int, list[ArrivalRange]] = {}
        for (topic, minute), count in counts.items():
            first = minute * MINUTE_MS
            for target in route_of(core, topic.decode()).durable_targets:
                if target.backlog is not None:
                    ranges = found.setdefault(target.backlog.sid % PRIORITY_SID_STEP, [])
                    ranges.append((0, utc_ms, count) if minute < 0 else (first, first + MINUTE_MS - 1, count))
        return found

    def has_delivered(self, sid: int, end: int) -> bool:
        """Tell whether a queue has no message below an offset."""
        core = self._core
        for backlog in self._backlogs(sid):
            if backlog.may_have_messages_before(end, core.log.next_offset):
                return False
        return True

    def _backlogs(self, sid: int) -> list[Backlog]:
        """Return the durable queues of a session, or the one of a shared group."""
        session = self._core.by_sid.get(sid)
        if session is not None:
            return session.backlogs()
        group = self._core.group_by_sid.get(sid)
        if group is None or group.backlog is None:
            return []
        return [group.backlog]

    def is_empty(self, sid: int) -> bool:
        session = self._core.by_sid.get(sid)
        if session is not None:
            return session.backlog_length() == 0
        group = self._core.group_by_sid.get(sid)
        return group is None or group.backlog is None or group.backlog.count == 0

    def queue(self, sid: int, handled_to: int, ends_only: bool, now: int) -> Queue:
        """Describe a queue. ``handled_to`` is an offset, and ``ends_only`` makes each part one range."""
        core = self._core
        session = core.by_sid.get(sid)
        backlogs = self._backlogs(sid)
        utc_ms: int = now + core.arrivals.offset_ms
        connected = len(backlogs) > 0 and online(backlogs[0])
        acks_in_batches = (
            session is not None
            and session.connection is not None
            and not session.policy.connects_out
            and session.connection.window >= BATCH_WINDOW
        )
        live_since: i64 = now - (BATCH_LIVE_MS if acks_in_batches else LIVE_MS)
        if session is not None and session.policy.is_output:
            live_since = now - OUTPUT_LIVE_MS
        waiting: list[ArrivalRange] = []
        handled: list[ArrivalRange] = []
        has_backlog = False
        for backlog in backlogs:
            if ends_only and not handled_to and backlog.pending_by_segment:
                first = self._range(core.log.segments.get(next(iter(backlog.pending_by_segment))), utc_ms)[0]
                waiting.append((first, utc_ms, int(backlog.count)))
            else:
                has_backlog = (
                    self._add_segments(backlog, handled_to, live_since, utc_ms, waiting, handled) or has_backlog
                )
            if backlog.gaps:
                waiting.append((0, utc_ms, max(backlog.unreadable(), 1)))
            if sid not in core.outcomes.read_to:
                has_backlog = (
                    len(backlog.gaps) > 0
                    or (backlog.count > 0 and not (connected and _is_live(backlog, live_since)))
                    or has_backlog
                )
        if (
            session is not None
            and core.has_engine
            and (reader_of(session) is not None or may_read_engine(core, session))
        ):
            reader = reader_of(session)
            if not connected or (reader is not None and _engine_has_backlog(core, session, reader, live_since)):
                count = 0 if reader is None else int(reader.pending_count)  # only the engine knows the rest
                waiting.append((0, utc_ms, count))
                has_backlog = True
        return Queue(connected, has_backlog, waiting, handled)

    def _add_segments(
        self,
        backlog: Backlog,
        handled_to: int,
        since: i64,
        utc_ms: int,
        waiting: list[ArrivalRange],
        handled: list[ArrivalRange],
    ) -> bool:
        """Add a queue's messages to the lists. Return whether any that waits was committed before ``since``."""
        has_old_messages = False
        unwritten: int = backlog.count
        for id, pending in backlog.pending_by_segment.items():
            segment = self._core.log.segments.get(id)
            if segment is None or not segment.last_commit_at:
                ranges = [(0, utc_ms, pending)]
            else:
                ranges = by_arrival(self._core, backlog.sid, segment, pending)
            unwritten -= pending
            if segment is not None and segment.last_offset <= handled_to:
                handled.extend(ranges)
            else:
                waiting.extend(ranges)
                has_old_messages = has_old_messages or segment is None or segment.last_commit_at < since
        if unwritten > 0:
            waiting.append((utc_ms - LATE_MS, utc_ms, unwritten))
        return has_old_messages

    def _range(self, segment: Segment | None, utc_ms: int) -> tuple[int, int]:
        if segment is None or not segment.last_commit_at:
            return 0, utc_ms
        first, last = self._core.arrivals.range_of(segment)
        return int(first) - LATE_MS, int(last)


def _is_live(backlog: Backlog, since: i64) -> bool:
    """Tell whether the oldest message of a queue has entered it after ``since``."""
    for delivery in backlog.inflight:
        return _queued_at(delivery.message.arrived_at, delivery.message.is_copy, delivery.message.segment) >= since
    if not backlog.loaded_deliveries:
        return False
    message = backlog.loaded_deliveries.head().message
    return _queued_at(message.arrived_at, message.is_copy, message.segment) >= since


def _engine_has_backlog(core: Core, session: Session, reader: EngineReader, since: i64) -> bool:
    """Tell whether a connected application has not acknowledged all that the engine had for it at ``since``."""
    if reader.pending_count > session.inflight.used:
        return True
    if any(
        delivery.backlog is reader.backlog and 0 < delivery.sent_at < since
        for delivery in session.inflight.by_id.values()
    ):
        return True
    reads = (
        engine_of(core).connection is not None
        and reader.caught_up_at != 0
        and reader.caught_up_at >= since - ENGINE_READ_MS
    )
    return not reads and any(not filter.startswith(SHARE) for filter in session.subscriptions)


def _queued_at(arrived: i64, copy: bool, segment: Segment | None) -> i64:
    return arrived if arrived or copy or segment is None else segment.first_commit_at
