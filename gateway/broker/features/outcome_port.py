"""The core's interface to the recorder of the completeness report.

The recorder asks here which destinations (persistent sessions and shared groups) exist, what they subscribe to, and
when the messages in their queues arrived. It names them by ``sid``, their stored id, and they may have ended since.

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
from gateway.broker.core.log.outcomes import by_arrival, is_device
from gateway.broker.core.log.queue_age import age_of
from gateway.broker.core.model.backlog import PRIORITY_SID_STEP, Backlog
from gateway.broker.core.model.broker_state import Core
from gateway.broker.core.model.message import NO_TIME, UNDATED, Segment
from gateway.broker.core.model.outcomes import LATE_MS, MINUTE_MS, ArrivalRange
from gateway.broker.core.model.record_format import delayed_message
from gateway.broker.core.model.session import Session
from gateway.broker.core.model.unset_clock import Misdated
from gateway.broker.core.pressure.eviction import is_declared
from gateway.broker.core.routing.route_cache import route_of
from gateway.broker.features.conversion.possible_doubles import Doubles
from gateway.broker.features.conversion.state import conversion_of
from gateway.common.base.acl import Permissions, covers
from gateway.common.base.name_patterns import any_of, matches
from gateway.common.base.topics import SHARE, overlap

LIVE_MS: Final = 2000  # a message that has waited longer is backlog
BATCH_LIVE_MS: Final = 15_000  # LIVE_MS for a collector that acknowledges in batches
BATCH_WINDOW: Final = 1000  # the inflight window of such a collector
OUTPUT_LIVE_MS: Final = 2500  # the same for an output; InfluxDB 3 answers only once a second
ENGINE_READ_MS: Final = 1000  # duration of a read from an idle engine
REVOKED: Final = "revoked"


class Subscriber(NamedTuple):
    """A persistent session or group. ``filters`` has a text that changes with the ACL's restriction of each, or ""."""

    name: str
    user: str
    filters: dict[str, str]
    declared: bool  # by the settings
    qos: int  # the highest of its subscriptions; -1 = it has none
    rights: Permissions | None = None


class Queue(NamedTuple):
    """The queued messages of a destination, as ranges of arrival times: (first, last, count) in UTC ms."""

    connected: bool
    backlog: bool  # there is more than live traffic in flight
    waiting: list[ArrivalRange]
    handled: list[ArrivalRange]  # a stream keeps them, although its service is done with them


@final
class OutcomePort:
    def __init__(self, core: Core) -> None:
        self._core = core
        self.state = core.outcomes
        self._patterns: list[str] = []  # the collectors' client ids
        self._any_pattern = any_of([])
        self._delayed: dict[int, tuple[bytes, int]] = {}  # by id: the topic, and the minute of arrival or -1

    def take_possible_doubles(self) -> dict[str, Doubles]:
        return conversion_of(self._core).exact_times.possible_doubles.take()

    def take_misdated(self) -> list[Misdated]:
        """Return the deliveries that steps of the clock have shown to be misdated since the last call."""
        unset = self._core.arrivals.unset
        found = unset.misdated
        unset.misdated = []
        return found

    def gets_values(self, sid: int) -> bool:
        """Tell whether payloads are read as values for a destination, by this gateway or by the next one."""
        session = self._core.by_sid.get(sid)
        if session is None:
            return False
        return session.policy.stamp().values is not None or conversion_of(self._core).exact_times.is_on(
            session.client_id
        )

    def sids(self) -> list[int]:
        core = self._core
        groups = [group.sid for group in core.group_by_sid.values() if group.backlog is not None]
        return [session.sid for session in core.by_sid.values() if session.backlog is not None] + groups

    def subscriber(self, sid: int) -> Subscriber | None:
        session = self._core.by_sid.get(sid)
        if session is not None and session.backlog is not None:
            own = [
                filter for filter in session.subscriptions if not filter.startswith(SHARE)
            ] + session.policy.declared_filters()
            filters = {filter: restriction(session.permissions, filter) for filter in own}
            qos = max([int(subscription.qos) for subscription in session.subscriptions.values()], default=-1)
            return Subscriber(
                session.client_id, session.user, filters, is_declared(self._core, session), qos, session.permissions
            )
        group = self._core.group_by_sid.get(sid)
        if group is not None and group.backlog is not None:
            return Subscriber(
                group.share, "", {group.filter: REVOKED if group.suspended() else ""}, declared=False, qos=2
            )
        return None

    def declared_topics(self, sid: int) -> list[str]:
        """Return the topics that the settings declare for a session, unless it is the primary host's."""
        session = self._core.by_sid.get(sid)
        if session is None or session.policy.primary_host:
            return []
        return [
            topic
            for collector in self._core.limits.declared
            if matches(session.client_id, collector.client_id)
            for topic in collector.filters
        ]

    def session(self, sid: int) -> Session | None:
        return self._core.by_sid.get(sid)

    def session_ids(self) -> list[int]:
        return list(self._core.by_sid)

    def device_limits(self, session: Session) -> tuple[int, int]:
        """Return the messages and the age in ms that a session's queue keeps as a DEVICE's; 0 = no limit."""
        if session.backlog is None:
            return 0, 0
        return int(session.limits.max_messages), int(session.limits.ttl_ms)

    def oldest_ms(self, session: Session, now: int) -> int:
        """Return the age of a session's oldest stored message."""
        return max([age_of(self._core, backlog, now) for backlog in session.backlogs()], default=0)

    def declared_collectors(self) -> list[str]:
        """Return the client id patterns of the declared collectors."""
        return [collector.client_id for collector in self._core.limits.declared]

    def devices(self) -> set[str]:
        """Return the client ids of the sessions whose user has the role device."""
        core = self._core
        if not core.limits.users.devices:
            return set()
        return {session.client_id for session in core.by_sid.values() if is_device(core, session)}

    def is_of_device(self, session: Session) -> bool:
        return is_device(self._core, session)

    def is_collector(self, name: str) -> bool:
        patterns = list(self._core.limits.collectors)
        if patterns != self._patterns:
            self._patterns, self._any_pattern = patterns, any_of(patterns)
        return len(patterns) > 0 and self._any_pattern.match(name) is not None

    def lacks_session(self, name: str) -> bool:
        """Tell whether a client id is that of a declared collector which has no persistent session."""
        sessions = self._core.sessions
        for pattern in self._core.limits.collectors:
            if matches(name, pattern):
                return not any(session.durable and matches(session.client_id, pattern) for session in sessions.values())
        return False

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
                backlog.count > 0 or len(backlog.gaps) > 0 or session.priority_queues is not None or core.has_engine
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
            if backlog.gaps or (backlog.count > 0 and backlog.first_pending_offset(core.log.next_offset) < end):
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

    def reads_engine(self, sid: int) -> bool:
        session = self._core.by_sid.get(sid)
        return session is not None and self._core.has_engine and may_read_engine(self._core, session)

    def last_tie_row(self) -> int:
        """Return a number that changes when a delivery's points depend on ties that were added to the open commit."""
        return conversion_of(self._core).checksum_ties.last_row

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

    def offset_ms(self) -> int:
        """Return UTC minus monotonic time, as used for arrival times."""
        return int(self._core.arrivals.offset_ms)

    def clock_state(self) -> int:
        return int(self._core.arrivals.state)

    def drops(self) -> dict[str, int]:
        return self._core.counters.drops(0)

    def quota_bytes(self) -> int:
        return self._core.limits.store_bytes_max

    def take_cleaned(self) -> dict[str, int]:
        """Return how many queued messages each client id has discarded with a clean start since the last call."""
        cleaned = self.state.cleaned
        self.state.cleaned = {}
        return cleaned

    def is_stopping(self) -> bool:
        return self._core.stopping

    def store_fails(self) -> bool:
        return self._core.health.error_since != 0

    def put_rows(self, rows: dict[str, bytes | None]) -> None:
        """Add rows of the state table to the open commit."""
        for key, data in rows.items():
            self._core.open_commit.put_state_row(key, data)

    def next_offset(self) -> int:
        return int(self._core.log.next_offset)

    def open_commit(self) -> int:
        return int(self._core.open_commit.number)

    def is_durable(self, commit: int) -> bool:
        return self._core.log.durable_commit >= commit

    def commit_now(self, now: int) -> None:
        self._core.open_commit.schedule(now)

    def commit_soon(self, now: int) -> None:
        self._core.commit_lazily(now)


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


def permitted(permissions: Permissions | None, filter: str) -> list[tuple[str, tuple[str, ...]]]:
    """Return the parts of a filter that the ACL allows, each with the filters that it denies there."""
    if permissions is None or permissions.may_read_all(filter):
        return [(filter, ())]
    denied = tuple(
        sorted([denial for denial in permissions.unreadable if permissions.decoded_prefix or overlap(denial, filter)])
    )
    if permissions.may_subscribe(filter, False):
        return [(filter, denied)]
    return [
        (allowed if covers(filter, allowed) else filter, denied)
        for allowed in permissions.readable
        if overlap(allowed, filter)
    ]


def restriction(permissions: Permissions | None, filter: str) -> str:
    """Return a text that changes with the ACL's limits on a filter: "" for none, or REVOKED for a removed user."""
    if permissions is None or permissions.may_read_all(filter):
        return ""
    if permissions.revoked:
        return REVOKED
    allowed = sorted([granted for granted in permissions.readable if overlap(granted, filter)])
    denied = sorted(
        [denial for denial in permissions.unreadable if permissions.decoded_prefix or overlap(denial, filter)]
    )
    return "\0".join(["+", *allowed, "-", *denied])
