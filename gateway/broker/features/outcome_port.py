"""The core's interface to the recorder of the completeness report.

The recorder asks here which destinations (persistent sessions and shared groups) exist, and what they subscribe to. It
names them by ``sid``, their stored id, and they may have ended since. ``queues`` tells what waits for them.
"""

from typing import Final, NamedTuple, final

from gateway.broker.core.client.policy import may_read_engine
from gateway.broker.core.log import hearing
from gateway.broker.core.log.outcomes import is_device
from gateway.broker.core.log.quota_shares import steady_quota
from gateway.broker.core.model.broker_state import Core
from gateway.broker.core.model.presence import Carrier
from gateway.broker.core.model.session import Session
from gateway.broker.core.model.unset_clock import Misdated
from gateway.broker.core.pressure.eviction import is_declared
from gateway.broker.features.conversion.lags import Lag
from gateway.broker.features.conversion.possible_doubles import Doubles
from gateway.broker.features.conversion.state import conversion_of
from gateway.broker.features.queue_ages import QueueAges
from gateway.broker.features.state_port import StatePort
from gateway.common.base.acl import Permissions, covers
from gateway.common.base.name_patterns import any_of, matches
from gateway.common.base.topics import SHARE, overlap

REVOKED: Final = "revoked"


class Subscriber(NamedTuple):
    """A persistent session or group. ``filters`` has a text that changes with the ACL's restriction of each, or ""."""

    name: str
    user: str
    filters: dict[str, str]
    declared: bool  # by the settings
    qos: int  # the highest of its subscriptions; -1 = it has none
    rights: Permissions | None = None


@final
class OutcomePort:
    def __init__(self, core: Core) -> None:
        self._core = core
        self.state_port = core.port(StatePort)
        self.state = core.outcomes
        self.presences = core.presences
        self._patterns: list[str] = []  # the collectors' client ids
        self._any_pattern = any_of([])
        self.queues = QueueAges(core)

    def take_possible_doubles(self) -> dict[str, Doubles]:
        return conversion_of(self._core).exact_times.possible_doubles.take()

    def take_lags(self) -> list[Lag]:
        return conversion_of(self._core).exact_times.lags.take()

    def stored_source(self, topic: str) -> str:
        return hearing.stored_source(self._core, topic)[0]

    def new_carrier(self, now: int) -> Carrier:
        return Carrier(None, now, self._core.arrivals)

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

    def reads_engine(self, sid: int) -> bool:
        session = self._core.by_sid.get(sid)
        return session is not None and self._core.has_engine and may_read_engine(self._core, session)

    def last_tie_row(self) -> int:
        """Return a number that changes when a delivery's points depend on ties that were added to the open commit."""
        return conversion_of(self._core).checksum_ties.last_row

    def offset_ms(self) -> int:
        """Return UTC minus monotonic time, as used for arrival times."""
        return int(self._core.arrivals.offset_ms)

    def clock_state(self) -> int:
        return int(self._core.arrivals.state)

    def drops(self) -> dict[str, int]:
        return self._core.counters.drops(0)

    def quota_bytes(self) -> int:
        return steady_quota(self._core)

    def take_cleaned(self) -> dict[str, int]:
        """Return how many queued messages each client id has discarded with a clean start since the last call."""
        cleaned = self.state.cleaned
        self.state.cleaned = {}
        return cleaned

    def is_stopping(self) -> bool:
        return self._core.stopping

    def store_fails(self) -> bool:
        return self._core.health.error_since != 0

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
