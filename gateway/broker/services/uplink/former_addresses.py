"""Track former sessions: remote sessions that were still subscribed when their address or client id was removed from an
uplink's settings.

Each session is reconnected only with its original credentials, so that its broker never sees newer credentials. No
credentials are stored: after a restart, the current credentials must match a stored fingerprint.
"""

import hashlib
from collections.abc import Callable
from typing import Final, NamedTuple, final

from gateway.broker.services.uplink.saved_state import SavedState, UsedSession
from gateway.common.base.uplink_config import OUT, Login
from gateway.common.settings.groups.uplink import UplinkRow
from gateway.common.settings.uplink_kinds import Remote

KEPT_MAX: Final = 16
VISITS_MAX: Final = 200  # in vain, before a session is given up
SHARED: Final = "shared"  # in place of a fingerprint: a visit might take another client's messages


class DialTarget(NamedTuple):
    """An address with the settings to connect with."""

    row: UplinkRow
    remote: Remote
    client_id: str


def place_of(remote: Remote) -> str:
    return f"{remote.host}:{remote.port}"


@final
class FormerSessions:
    """Tracks an uplink's former remote sessions, and the filters that each session might be subscribed to. The caller
    persists ``saved``.
    """

    def __init__(self, row: UplinkRow, client_id: str, saved: SavedState, warn: Callable[[str], None]) -> None:
        self._saved, self._warn = saved, warn
        self._row, self._client_id = row, client_id
        self._targets: dict[tuple[str, str], DialTarget] = {}  # of this process's connections, by place and client id
        self.use(row, client_id)
        recorded = {self._key(session.place, session.client_id) for session in saved.used(row.name)}
        for key in set(saved.remotes(row.name)) - recorded - set(map(place_of, row.addresses)):
            if saved.asked(row.name, key) & incoming(row):
                warn(f"the session at the removed address {key} may still queue messages: delete it there")

    def use(self, row: UplinkRow, client_id: str) -> None:
        """Record the uplink's current settings."""
        self._row, self._client_id = row, client_id
        self._saved.set_client_id(row.name, client_id)

    def _key(self, place: str, client_id: str) -> str:
        return place if client_id == self._client_id else f"{place} {client_id}"

    def asked(self, place: str, client_id: str) -> set[str]:
        return self._saved.asked(self._row.name, self._key(place, client_id))

    def ask(self, place: str, client_id: str, filters: set[str]) -> None:
        self._saved.ask(self._row.name, self._key(place, client_id), filters)

    def is_former(self, place: str, client_id: str) -> bool:
        return client_id != self._client_id or place not in map(place_of, self._row.addresses)

    def note(self, target: DialTarget, login: Login) -> None:
        """Record a session with the current settings, before it subscribes."""
        remote, key = target.remote, (login.remote, login.client_id)
        filters = sorted(incoming(target.row) | (self.asked(*key) - {login.beat_topic}))
        path = remote.path.partition("?")[0]  # the query may hold a secret
        fingerprint = SHARED if login.contested else _fingerprint(target, login)
        new = UsedSession(remote.scheme, remote.host, remote.port, path, login.client_id, fingerprint, filters)
        others = [session for session in self._subscribed() if (session.place, session.client_id) != key]
        self._keep([*others[-KEPT_MAX:], new] if filters else others)
        self._targets[key] = target

    def _keep(self, sessions: list[UsedSession]) -> None:
        self._saved.set_used(self._row.name, sessions)
        keys = {(session.place, session.client_id) for session in sessions}
        self._targets = {key: target for key, target in self._targets.items() if key in keys}

    def _subscribed(self) -> list[UsedSession]:
        used = self._saved.used(self._row.name)
        return [session for session in used if self.asked(session.place, session.client_id) & set(session.filters)]

    def left(self) -> list[UsedSession]:
        """Return the former sessions that still queue incoming messages."""
        return [session for session in self._subscribed() if self.is_former(session.place, session.client_id)]

    def visit(self, session: UsedSession) -> DialTarget:
        """Count an attempt to connect to a former session, and return its settings."""
        counted = session._replace(visits=session.visits + 1)
        self._keep([counted if other == session else other for other in self._subscribed()])
        same = [remote for remote in self._row.addresses if place_of(remote) == session.place]
        remote = same[0] if same else Remote(session.scheme, session.host, session.port, session.path)
        return self._targets.get((session.place, session.client_id), DialTarget(self._row, remote, session.client_id))

    def admits(self, target: DialTarget, login: Login) -> bool:
        """Tell whether this login may be used. If not, abandon the former session with a warning."""
        for session in self.left():
            if (session.place, session.client_id) == (login.remote, login.client_id):
                if advice := _obstacle(session, _fingerprint(target, login)):
                    self._warn(f"{self._describe(session)} may still queue messages: {advice}")
                    self.ask(session.place, session.client_id, set())
                    return False
        return True

    def notes(self) -> list[str]:
        return [f"{self._describe(session)} is still subscribed" for session in self.left()]

    def _describe(self, session: UsedSession) -> str:
        if session.client_id == self._client_id:
            return f"the session at the removed address {session.place}"
        return f"the session of the former client id {session.client_id} at {session.place}"


def _obstacle(session: UsedSession, fingerprint: str) -> str:
    if session.fingerprint == SHARED:
        return "delete it there, unless another client uses it"
    if session.fingerprint != fingerprint:
        return "delete it there, since the credentials have changed"
    return "delete it there, since it cannot be reached" if session.visits > VISITS_MAX else ""


def _fingerprint(target: DialTarget, login: Login) -> str:
    """Hash the credentials sent to a broker and how the broker is verified. The digest is too short to identify a
    password.
    """
    row = target.row
    parts = (
        login.client_id,
        login.username,
        login.password,
        str(target.remote),
        str(row.cert),
        str(row.ca),
        row.server_name,
        row.insecure,
        row.verify_name,
    )
    return hashlib.sha256(repr(parts).encode()).hexdigest()[:6]


def incoming(row: UplinkRow) -> set[str]:
    """Return the remote filters of the "in" rules."""
    return {rule.there for rule in row.rules if rule.direction != OUT}
