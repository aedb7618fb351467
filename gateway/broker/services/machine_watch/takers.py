"""Know which sources the destinations take, without visiting every session at each check."""

from collections import Counter
from collections.abc import Iterable, Iterator
from typing import Final, final

from gateway.broker.core.model.session import Session
from gateway.broker.features.outcome_port import permitted
from gateway.broker.report.coverage import Coverage, as_declared
from gateway.broker.report.state import Taken
from gateway.common.base.commands import is_from_host
from gateway.common.base.destinations import DEAD_LETTERS, SERVICE, describe, kind_of
from gateway.common.base.topics import split_share
from gateway.common.settings.table import Settings

ANSWERS_MAX: Final = 20_000
MANY_SUBSCRIPTIONS: Final = 100


@final
class Takers:
    def __init__(self) -> None:
        self._by_sid: dict[int, frozenset[Taken]] = {}
        self._visited: dict[int, tuple[object, ...]] = {}  # by sid: what a session with many subscriptions last had
        self._counts: Counter[Taken] = Counter()  # how many sessions have each subscription
        self._taken: frozenset[Taken] | None = None  # those from which ``_coverage`` was built; None = build it again
        self._coverage: Coverage | None = None
        self._answers: dict[str, bool] = {}
        self._declared: dict[str, frozenset[Taken]] = {}  # by client id, like the next two
        self._coverages: dict[str, Coverage] = {}
        self._labels: dict[str, str] = {}
        self._destinations: dict[str, frozenset[str]] = {}  # the answers of ``destinations_of``

    def reconfigured(self) -> None:
        self._taken, self._visited = None, {}
        self._declared, self._coverages, self._destinations = {}, {}, {}

    def update(self, settings: Settings, sessions: Iterable[Session], gone: Iterable[int]) -> None:
        """Visit these ``sessions``, and forget those with the ids in ``gone``. The others count as before."""
        has_changed = self._taken is None
        for sid in gone:
            self._visited.pop(sid, None)
            if before := self._by_sid.pop(sid, None):
                self._counts.subtract(before)
                has_changed = True
        for session in filter(self._may_have_changed, sessions):
            taken = frozenset(as_declared(session.client_id, _taken_by(session), settings) if session.durable else ())
            if taken != (before := self._by_sid.get(session.sid, frozenset())):
                self._by_sid[session.sid] = taken
                self._counts.subtract(before)
                self._counts.update(taken)
                has_changed = True
        if not has_changed:
            return
        self._counts = +self._counts
        if self._counts.keys() != self._taken:
            self._taken = frozenset(self._counts)
            self._coverage, self._answers = Coverage(self._taken, settings), {}

    def _may_have_changed(self, session: Session) -> bool:
        """A SCADA system can have a subscription for each tag. Comparing them costs far less than reading them."""
        if len(session.subscriptions) < MANY_SUBSCRIPTIONS:
            self._visited.pop(session.sid, None)
            return True
        declared = session.policy.declared, session.policy.declared_filters()
        state = (session.client_id, session.durable, session.permissions, declared, [*session.subscriptions.values()])
        before, self._visited[session.sid] = self._visited.get(session.sid), state
        return state != before

    def update_declared(self, settings: Settings, sessions: list[Session]) -> None:
        """Take the sessions of all declared destinations, after ``update`` has visited them."""
        declared = {session.client_id: taken for session in sessions if (taken := self._by_sid.get(session.sid))}
        if declared != self._declared:
            self._declared, self._destinations = declared, {}
            self._coverages = {client_id: Coverage(taken, settings) for client_id, taken in declared.items()}
            self._labels = {
                session.client_id: describe(session.client_id, "" if session.policy.internal else session.user).label
                for session in sessions
            }

    def label_of(self, client_id: str) -> str:
        return self._labels.get(client_id, client_id)

    def destinations_of(self, source: str) -> frozenset[str]:
        """Return the client ids of the declared destinations that take any of a source's data."""
        if source not in self._destinations:
            if len(self._destinations) >= ANSWERS_MAX:
                self._destinations.clear()
            self._destinations[source] = frozenset(
                client_id for client_id, coverage in self._coverages.items() if coverage.takes(source)
            )
        return self._destinations[source]

    def has_any(self) -> bool:
        """Tell whether anything but commands is taken."""
        return any(map(_is_data, self._counts))

    def sids(self) -> Iterator[int]:
        """Yield the sessions that take anything but commands."""
        return (sid for sid, taken in self._by_sid.items() if any(map(_is_data, taken)))

    def unanswered(self, sources: Iterable[str]) -> list[str]:
        """Return the sources for which ``takes`` must work out its answer."""
        return [source for source in sources if source not in self._answers]

    def takes(self, source: str) -> bool:
        """Tell whether a destination takes any of a source's data."""
        if source not in self._answers:
            if len(self._answers) >= ANSWERS_MAX:
                self._answers.clear()
            self._answers[source] = self._coverage is not None and self._coverage.takes(source)
        return self._answers[source]


def _is_data(taken: Taken) -> bool:
    return not taken.filter.startswith("$") and not is_from_host(taken.filter)


def _taken_by(session: Session) -> Iterator[Taken]:
    kept = session.policy.declared_filters()  # queued also without a subscription
    filters = [*session.subscriptions, *kept]
    expects_every_message = session.policy.declared or kept or any(sub.qos for sub in session.subscriptions.values())
    if not expects_every_message or kind_of(session.client_id) in (SERVICE, DEAD_LETTERS):
        return
    for _, filter in map(split_share, filters):
        yield from (Taken(*part) for part in permitted(session.permissions, filter))
