"""The $SYS topics: Mosquitto's names, plus drop counts. They are retained in RAM only, and sent when they change.

The router calls ``SysTopics.tick`` on each tick, and again soon while it returns True. A step is limited so that it
does not stall the event loop, and sessions may end between steps. The topic names are released.
"""

from typing import Final, final

from mypy_extensions import i64

from gateway.broker.core.log.priority_queues import drops
from gateway.broker.core.model.broker_state import Core
from gateway.broker.core.model.message import Message
from gateway.broker.core.model.session import Session
from gateway.broker.core.routing.fanout import deliver_all
from gateway.broker.core.routing.route_cache import route_of
from gateway.broker.core.status.report import queued, queued_bytes

SYS: Final = "$SYS/broker/"
CLIENT_ID_CHARS_MAX: Final = 16_000  # a longer one may not fit into a topic
STEP_WORK: Final = 500  # in visits of a session
TOPIC_WORK: Final = 10  # publishing or clearing a topic counts as so many visits


@final
class Totals:
    """Of the sessions that a round has visited."""

    def __init__(self) -> None:
        self.sessions: int = 0
        self.connected: int = 0
        self.queued: int = 0
        self.queued_bytes: int = 0
        self.inflight: int = 0

    def add(self, session: Session) -> None:
        self.sessions += 1
        self.connected += 1 if session.connection is not None else 0
        self.queued += queued(session)
        self.queued_bytes += queued_bytes(session)
        self.inflight += len(session.inflight.by_id)


@final
class SysTopics:
    """Visits all sessions once in each interval. With many of them, such a round takes several short steps."""

    def __init__(self, core: Core, version: str) -> None:
        self._core = core
        self._version = version
        self._totals: Totals | None = None  # during a round
        self._unvisited: list[int] = []  # session ids, the next one last
        self._current: set[str] = set()  # the names of the sessions' topics that this round has found
        self._outdated: set[str] = set()  # and those that only the round before has found

    def tick(self, now: i64) -> bool:
        """Do a step if one is due, and tell whether another must follow."""
        core = self._core
        totals = self._totals
        if totals is None:
            if not core.limits.sys_interval_ms or now < core.sys_at:
                return False
            core.sys_at = now + core.limits.sys_interval_ms
            totals = Totals()
            self._totals = totals
            self._unvisited = list(core.by_sid)
            self._unvisited.reverse()
            self._outdated = self._current
            self._current = set()
        work: int = 0
        while self._unvisited and work < STEP_WORK:
            session = core.by_sid.get(self._unvisited.pop())
            if session is not None:
                totals.add(session)
                work += 1 + TOPIC_WORK * self._publish_drops(session, now)
        while self._outdated and work < STEP_WORK:
            _clear(core, self._outdated.pop(), now)
            work += TOPIC_WORK
        if self._unvisited or self._outdated:
            return True
        self._totals = None
        for name, value in _broker_values(core, totals, self._version, now).items():
            _publish(core, name, value, now)
        return False

    def _publish_drops(self, session: Session, now: i64) -> int:
        """Return the number of the session's topics."""
        core = self._core
        counts = drops(core, session) if session.has_several_queues() else core.counters.drops(session.sid)
        if not counts or len(session.client_id) > CLIENT_ID_CHARS_MAX:
            return 0
        for reason, count in counts.items():
            name = "sessions/" + _level(session.client_id) + "/dropped/" + reason
            self._current.add(name)
            self._outdated.discard(name)
            _publish(core, name, str(count), now)
        return len(counts)


def _publish(core: Core, name: str, value: str, now: i64) -> None:
    topic = SYS + name
    payload = value.encode()
    old = core.retained.get(topic)
    if old is None or old.payload != payload:
        message = Message(topic.encode(), payload, qos=0, retain=True)
        core.retained.set(topic, message, stored=False)
        deliver_all(core, route_of(core, topic), message, session=None, defer=False, now=now)


def _clear(core: Core, name: str, now: i64) -> None:
    topic = SYS + name
    if core.retained.get(topic) is not None:
        core.retained.remove(topic)
        deliver_all(
            core,
            route_of(core, topic),
            Message(topic.encode(), b"", qos=0, retain=True),
            session=None,
            defer=False,
            now=now,
        )


def _broker_values(core: Core, totals: Totals, version: str, now: i64) -> dict[str, str]:
    counters = core.counters
    counts = counters.snapshot()
    received = counts["received_qos0"] + counts["received_qos1"] + counts["received_qos2"]
    sent = counts["sent_qos0"] + counts["sent_qos1"] + counts["sent_qos2"]
    values = {
        "version": "forebay " + version,
        "uptime": f"{(now - core.started) // 1000} seconds",
        "clients/total": str(totals.sessions),
        "clients/connected": str(totals.connected),
        "clients/active": str(totals.connected),
        "clients/disconnected": str(totals.sessions - totals.connected),
        "clients/inactive": str(totals.sessions - totals.connected),
        "clients/maximum": str(core.admission.sessions_max),
        "clients/expired": str(core.admission.sessions_expired),
        "bytes/received": str(counts["bytes_received"]),
        "bytes/sent": str(counts["bytes_sent"]),
        "messages/received": str(counts["packets_received"]),
        "messages/sent": str(counts["packets_sent"]),
        "messages/stored": str(totals.queued + len(core.retained)),
        "messages/inflight": str(totals.inflight),
        "store/messages/count": str(totals.queued + len(core.retained)),
        "store/messages/bytes": str(totals.queued_bytes),
        "publish/messages/received": str(received),
        "publish/messages/sent": str(sent),
        "publish/messages/dropped": str(counters.dropped(0)),
        "publish/bytes/received": str(
            counts["received_bytes_qos0"] + counts["received_bytes_qos1"] + counts["received_bytes_qos2"]
        ),
        "publish/bytes/sent": str(counts["sent_bytes_qos0"] + counts["sent_bytes_qos1"] + counts["sent_bytes_qos2"]),
        "retained messages/count": str(len(core.retained)),
        "subscriptions/count": str(len(core.subscriptions)),
        "shared_subscriptions/count": str(len(core.groups)),
        "store/used_bytes": str(core.quota.without_history()),
        "store/error": core.health.error,
    }
    for reason, count in counters.drops(0).items():
        values["dropped/" + reason] = str(count)
    return values


def _level(client_id: str) -> str:
    """Escape a client id for use as one topic level."""
    return client_id.replace("/", "%2F").replace("+", "%2B").replace("#", "%23")
