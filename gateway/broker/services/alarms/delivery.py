"""Judge collectors and other persistent subscribers by what reaches them. Times are monotonic ms."""

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from itertools import pairwise
from typing import Final, final

from gateway.broker.core.client.engine_reader import missing_filters
from gateway.broker.core.client.policy import reader_of
from gateway.broker.core.model.session import Session
from gateway.broker.core.outbound.drain_stats import has_backlog
from gateway.broker.services.alarms import faults
from gateway.broker.services.uplink.health import Health, Traffic
from gateway.common.base.destinations import dead_queue_of
from gateway.common.base.name_patterns import matches
from gateway.common.base.uplink_config import Activity
from gateway.common.base.wording import first_few
from gateway.common.problems import catalogue
from gateway.common.problems.problem import Found, Key
from gateway.common.settings.groups.collector import CollectorRule
from gateway.common.settings.table import Settings
from gateway.common.status.drop_reasons import CONGESTED, QOS0_OFFLINE
from gateway.common.util.units import span

PERIODS: Final = 3  # in which a backlog must have grown
HELD_MS: Final = 30_000  # for all of them, if a full window that cannot grow is the cause
NAMES_MAX: Final = 3
FRUITLESS_MAX: Final = 3  # the first may have ended right after its progress
REPUBLISH: Final = "forebay-republish-"  # it acknowledges a message only after its destination has read it


@final
class Trend:
    """The lowest backlog of each of the last periods. A burst or a batch does not raise them all."""

    def __init__(self, now: int, backlog: int) -> None:
        self._lows: list[int] = []
        self._low, self._since = backlog, now

    def grows(self, now: int, backlog: int, period_ms: int) -> bool:
        if now - self._since >= period_ms:
            self._lows = [*self._lows, self._low][-PERIODS:]
            self._low, self._since = backlog, now
        self._low = min(self._low, backlog)
        return len(self._lows) == PERIODS and all(a < b for a, b in pairwise([*self._lows, self._low]))


@final
class CollectorProgress:
    """A collector's connected time without progress, measured as for an uplink. Reconnecting does not restart it.
    After several connections without progress, the time between connections counts too: the collector may crash on its
    first message.
    """

    def __init__(self, now: int) -> None:
        self._health = Health(now)
        self._inflight: set[int] = set()  # log offsets, or negative packet ids of messages that have none
        self._acknowledged = 0  # a session's own count includes QoS 0, which proves nothing
        self._connected = False
        self._fruitless = 0  # connections that have ended since the last progress

    def sample(self, own: list[Session], now: int) -> Health:
        inflight = {
            delivery.message.offset or -packet_id
            for session in own
            for packet_id, delivery in session.inflight.by_id.items()
        }
        connected = any(session.connection is not None and not session.connection.subscribe_by for session in own)
        self._fruitless += self._connected and not connected
        self._connected = connected
        if connected:
            if self._inflight - inflight or not inflight:
                self._fruitless = 0
            self._acknowledged += len(self._inflight - inflight)
            self._inflight = inflight
        activity = Activity(delivered=self._acknowledged, waiting=bool(inflight), pongs=1)
        paused = not connected and self._fruitless < FRUITLESS_MAX
        if paused:  # it may have left right after the last sample, which is long ago if the gateway was suspended
            self._health.excuse_since_last_sample()
        self._health.observe(now, activity, Traffic() if connected else None, beat_missing=False, paused=paused)
        return self._health


@final
class DeliveryWatch:
    """``drops_of`` returns the drop counts of a session id. Undeclared sessions share one alarm of each kind."""

    def __init__(self, drops_of: Callable[[int], Mapping[str, int]], sessions: Iterable[Session]) -> None:
        self._drops_of = drops_of
        self._lost = self._qos0_drops(sessions)  # by session id: its QoS 0 drops at the last check
        self._progress: dict[str, CollectorProgress] = {}  # by collector
        self._trends: dict[int, Trend] = {}  # by session id
        self._doubts: set[Key] = set()  # true at the last check; a connecting client needs a moment to subscribe

    def check(
        self,
        settings: Settings,
        sessions: Sequence[Session],
        declared: Mapping[str, list[Session]],
        active: Collection[Key],
        now: int,
        cleaned: Mapping[str, int] | None = None,
    ) -> list[Found]:
        """Return the problems of these ``sessions``. ``declared`` has those of each collector, and ``cleaned`` the
        messages that client ids have discarded with a clean start.
        """
        lost = self._qos0_drops(sessions)
        losing = {sid for sid, count in lost.items() if count > self._lost.get(sid, 0)}
        self._lost |= lost
        known = {session.sid for own in declared.values() for session in own}
        others = [
            session
            for session in sessions
            if session.durable and session.sid not in known and not session.policy.internal
        ]
        after_ms = 1000 * settings.alarms_offline_after
        watched = [session for session in sessions if session.sid in known] + others
        behind = self._falling_behind(watched if after_ms else [], known, after_ms, now)
        self._progress = {name: self._progress.get(name) or CollectorProgress(now) for name in declared}
        found: list[Found] = []
        doubts: list[Found] = []
        for row in settings.output:  # which say themselves why they stall
            found += [_behind(row.collector, session) for session in declared[row.client_id] if session.sid in behind]
        for rule in settings.collector:
            own = declared[rule.name]
            doubts += _unsubscribed(rule, own, now)
            found += [*_skipped(rule, own), *_undated(rule, own)]
            stalled = list(self._stalled(rule, own, active, after_ms, now))
            found += stalled or [_behind(rule, session) for session in own if session.sid in behind][-1:]
        found += [doubt for doubt in doubts if doubt.key in self._doubts or doubt.key in active]
        self._doubts = {doubt.key for doubt in doubts}
        found += _dead_letters(sessions)
        found += _cleaned(settings, cleaned or {})
        found += _undeclared(settings, others, behind, losing)
        return found

    def forget(self, ended: Iterable[int]) -> None:
        for sid in ended:
            self._lost.pop(sid, None)

    def _qos0_drops(self, sessions: Iterable[Session]) -> dict[int, int]:
        counts = ((session.sid, self._drops_of(session.sid)) for session in sessions if session.durable)
        return {sid: drops.get(QOS0_OFFLINE, 0) + drops.get(CONGESTED, 0) for sid, drops in counts if drops}

    def _falling_behind(self, sessions: list[Session], growing: set[int], after_ms: int, now: int) -> set[int]:
        """``growing`` has the sessions whose window can still adapt."""
        busy = [
            session
            for session in sessions
            if session.connection is not None and has_backlog(session) and not _lacks_subscription(session, now)
        ]
        self._trends = {
            session.sid: self._trends.get(session.sid) or Trend(now, session.backlog_length()) for session in busy
        }
        found = set()
        for session in busy:
            within_ms = min(after_ms, HELD_MS) if _is_held(session) and session.sid not in growing else after_ms
            if self._trends[session.sid].grows(now, session.backlog_length(), within_ms // PERIODS):
                found.add(session.sid)
        return found

    def _stalled(
        self, rule: CollectorRule, own: list[Session], active: Collection[Key], after_ms: int, now: int
    ) -> Iterator[Found]:
        health, key = self._progress[rule.name].sample(own, now), Key(catalogue.COLLECTOR_STALLED.alarm, rule.name)
        if after_ms and (health.stuck_ms >= after_ms or (key in active and not health.has_progressed)):
            cause = "its database may be down or reject the values"
            if hint := rule.traits.stall_hint:
                cause += f"; {hint}"
            stuck_ms = max(health.stuck_ms, after_ms)
            yield catalogue.COLLECTOR_STALLED.found(rule.name, duration=span(stuck_ms), cause=cause).lasting(stuck_ms)


def _is_held(session: Session) -> bool:
    """Tell whether the session's inflight window is full."""
    return session.connection is not None and session.inflight.used >= session.connection.window


def _lacks_subscription(session: Session, now: int) -> bool:
    """Tell whether nothing is sent because the queue waits for a subscription, which has its own alarm."""
    return not len(session.inflight) and session.policy.unsubscribed_messages(now) > 0


def _unsubscribed(rule: CollectorRule, own: list[Session], now: int) -> Iterator[Found]:
    if count := sum(session.policy.unsubscribed_messages(now) for session in own):
        topics = _some(rule.topics)
        yield catalogue.MESSAGES_WAITING.found(rule.name, count=count, topics=topics, fix=f"subscribe it to {topics}")
    elif missing := sorted({filter for session in own for filter in _awaited_by_engine(session)}):
        yield catalogue.ENGINE_AWAITS_SUBSCRIPTION.found(rule.name, topics=_some(missing))


def _awaited_by_engine(session: Session) -> list[str]:
    """Return the filters to which a connected reader of NATS or Kafka has yet to subscribe."""
    if session.connection is None or reader_of(session) is None:
        return []
    return missing_filters(session)


def _skipped(rule: CollectorRule, own: list[Session]) -> Iterator[Found]:
    if count := sum(session.policy.skipped_messages() for session in own):
        yield catalogue.COLLECTOR_SKIPS.found(rule.name, count=count)


def _undated(rule: CollectorRule, own: list[Session]) -> Iterator[Found]:
    if rule.must_choose_times() and (count := sum(session.policy.late_undated_messages() for session in own)):
        yield catalogue.COLLECTOR_UNDATED.found(rule.name, count=count)


def _dead_letters(sessions: Sequence[Session]) -> Iterator[Found]:
    of_collectors = dead_queue_of("")
    for session in sessions:
        if session.client_id.startswith(of_collectors) and (count := session.backlog_length()):
            yield faults.of_dead_letters(session.client_id, count)


def _behind(rule: CollectorRule, session: Session) -> Found:
    if not _is_held(session) and session.limits.drain_rate:
        cause = f"more than its drain rate of {session.limits.drain_rate} messages/s arrive"
    else:
        cause = "it stores more slowly than messages arrive, or its own or the gateway's max_inflight is too low"
    return catalogue.COLLECTOR_BEHIND.found(rule.name, queued=session.backlog_length(), cause=cause)


def _undeclared(settings: Settings, others: list[Session], behind: set[int], losing: set[int]) -> Iterator[Found]:
    full = [session for session in others if session.sid in behind and _is_held(session)]
    if waiting := [session.client_id for session in full if session.client_id.startswith(REPUBLISH)]:
        yield catalogue.REPUBLISH_BEHIND.found(names=_some(waiting))
    if held := [session for session in full if session.client_id not in waiting]:
        window = max(session.connection.window for session in held if session.connection is not None)
        wider = min(max(1000, 4 * window), 65_535)
        yield catalogue.SUBSCRIBER_BEHIND.found(
            names=_some([session.client_id for session in held]), window=window, wider=wider
        )
    names = [session.client_id for session in others if session.sid in losing and _wants_delivery(session)]
    if names and not settings.mqtt_upgrade_qos:
        yield catalogue.SUBSCRIBER_LOSES_QOS0.found(names=_some(names))


def _cleaned(settings: Settings, cleaned: Mapping[str, int]) -> Iterator[Found]:
    names = [name for name in cleaned if not any(matches(name, rule.client_id) for rule in settings.collector)]
    if names:
        count = sum(cleaned[name] for name in names)
        yield catalogue.SUBSCRIBER_DISCARDS_QUEUE.found(names=_some(names), count=count)


def _wants_delivery(session: Session) -> bool:
    return any(sub.qos for sub in session.subscriptions.values())


def _some(names: Sequence[str]) -> str:
    return first_few([name[:200] for name in names], NAMES_MAX)
