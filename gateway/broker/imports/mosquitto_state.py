"""Copy the sessions, queues and retained messages of a parsed mosquitto.db into the core."""

import heapq
from collections import Counter, deque
from collections.abc import Callable
from typing import Final, final

from gateway.broker.core.model.message import Message
from gateway.broker.core.model.session import Session
from gateway.broker.features.import_port import ImportPort, Recipient
from gateway.broker.features.kinds import KINDS
from gateway.broker.imports import mosquitto_db
from gateway.broker.imports.table import ImportFileError
from gateway.common.base.acl import DEFAULT_REALM, UNKNOWN_REALM, reads_at_least
from gateway.common.base.commands import is_command
from gateway.common.base.destinations import UPLINK, kind_of, uplink_id
from gateway.common.base.identity import CERTIFICATE, PASSWORD, UNVERIFIED
from gateway.common.base.limits import NEVER, Limits, users_of
from gateway.common.settings.table import Settings
from gateway.common.status.drop_reasons import EXPIRED

COMMIT_BYTES: Final = 1 << 20  # an import commits whenever this much is pending
_LOCAL: Final = "local."  # precedes a bridge's remote client id in the id of its own session


def sessions_of(database: mosquitto_db.Database, settings: Settings) -> dict[str, mosquitto_db.Session]:
    """Return the database's sessions by their client ids on this gateway. Raises ImportFileError."""
    for name in database.sessions:
        if any(kind.name and kind.owns(name) for kind in KINDS):
            raise ImportFileError(f"the client id {name!r} is reserved for the gateway")
    bridges = {_LOCAL + row.client_id: uplink_id(row.name) for row in settings.uplink if row.client_id}
    return {bridges.get(name, name): given for name, given in database.sessions.items()}


@final
class StateCopy:
    """Copies a mosquitto database into the core. ``now`` is monotonic time in ms, ``utc_s`` the same moment in UTC.
    ``commit`` writes the core's changes.

    ``port`` is the core's interface for imports. Call ``check``, then ``run``. In the methods, ``given`` is mosquitto's
    session, ``s`` the core's, and ``number`` the id of a message in the database.
    """

    def __init__(
        self,
        database: mosquitto_db.Database,
        port: ImportPort,
        settings: Settings,
        limits: Limits,
        now: int,
        utc_s: int,
        commit: Callable[[], None],
    ) -> None:
        self.skipped: Counter[str] = Counter()  # by description
        self.warnings: list[str] = []
        self._database = database
        self._port = port
        self._settings = settings
        self._limits = limits
        self._now, self._utc_s = now, utc_s
        self._commit = commit
        self._sources = sessions_of(database, settings)
        self._created: list[tuple[Session, mosquitto_db.Session]] = []

    def check(self, first_sid: int) -> None:
        """Raise ImportFileError if the import would replace a queue that is older than the session ``first_sid``."""
        for name in self._sources:
            if count := self._port.queued_before(name, first_sid):
                raise ImportFileError(
                    f"the session {name!r} already exists here, with {count} queued messages; collect them first, "
                    "or use an empty data_dir"
                )

    def run(self) -> None:
        """Copy everything. The last changes, which cannot be repeated safely, are left uncommitted."""
        for name in self._sources:
            self._port.remove(name)
        self._commit()
        for name, given in self._sources.items():
            self._session(name, given)
        self._commit()
        self._queues()
        for number in self._database.retained:
            message = self._message(number, "retained messages")
            if message is not None and message.payload and not self._port.retain(message):
                self.skipped["retained messages that are reserved or over a limit"] += 1
            self._commit_if_large()
        self._commit()
        for session, given in self._created:
            self._unreleased(session, given)

    def _session(self, name: str, given: mosquitto_db.Session) -> None:
        is_uplink = kind_of(name) == UPLINK
        expiry_s = left_s = NEVER if is_uplink else given.expiry_s
        if not is_uplink and given.expiry_s in (0, NEVER):
            expiry_s = left_s = self._limits.session_expiry_s
        elif not is_uplink and given.expires:
            left_s = given.expires - self._utc_s
        if left_s <= 0:
            self.skipped["expired sessions"] += 1
            self.skipped["queued messages of expired sessions"] += len(given.queue)
            return
        session = self._port.create(name, expiry_s, left_s, given.last_packet_id)
        self._created.append((session, given))
        for packet_id in given.released:
            self._port.release(session, packet_id)
        if is_uplink:
            return  # its rules are its subscriptions
        self._port.set_owner(session, given.user or "", *self._login(name, given))
        for wanted, identifier in given.subscriptions:
            if not self._port.subscribe(session, wanted, identifier):
                self.warnings.append(f"{name}: the ACL or a limit refuses its subscription to {wanted.filter}")
        if given.user is None and self._limits.acl is not None:
            self.warnings.append(f"{name}: its user is not recorded; set it with forebay sessions reassign")
        if name.startswith(_LOCAL) and given.queue:
            self.warnings.append(f"{name}: looks like the session of a bridge, but no uplink has its client id")

    def _login(self, name: str, given: mosquitto_db.Session) -> tuple[int, int]:
        """Return how the session's user is verified, and its authentication realm.

        mosquitto does not record the listener of an offline client. Of the realms that could have filled the queue,
        take the one with the narrowest ACL, because the client can resume its session in any wider realm.
        """
        if given.user is None:
            return UNVERIFIED, UNKNOWN_REALM
        logins = self._possible_logins(given.user, given.port)
        if len(logins) == 1:
            return logins[0]
        rights = {login: self._port.rights(name, given.user, *login) for login in logins}
        topics = {self._database.messages[queued.message].topic.decode() for queued in given.queue}
        fitting = [
            login for login, allowed in rights.items() if allowed is None or not any(map(allowed.withholds, topics))
        ] or logins
        chosen = fitting[0]
        for login in fitting:
            if not reads_at_least(rights[login], rights[chosen]):
                chosen = login
        if not all(reads_at_least(rights[chosen], rights[login]) for login in fitting):
            self.warnings.append(f"{name}: its listener is not recorded: the stricter ACL applies until it connects")
        return chosen

    def _possible_logins(self, user: str, port: int) -> list[tuple[int, int]]:
        """List the (proof, realm) pairs with which the user could have connected. ``port`` is 0 if it is unknown."""
        settings = self._settings
        realm_at = {address: row.id for row in settings.realm for address in row.listeners}
        realms = [DEFAULT_REALM, *(row.id for row in settings.realm)]
        if port:
            realms = [realm for (_, at), realm in realm_at.items() if at == port] or [DEFAULT_REALM]
        elif not user and settings.allow_anonymous == "false" and settings.listeners_anonymous:
            realms = [realm_at.get(address, DEFAULT_REALM) for address in settings.listeners_anonymous]
        realms = list(dict.fromkeys(realms))
        trusting = [row.id for row in settings.realm if user and row.check_passwords is False and row.id in realms]
        proofs = [(users_of(self._limits, realm).proof_for(user), realm) for realm in realms if realm not in trusting]
        for wanted in (PASSWORD, CERTIFICATE):
            if verified := [login for login in proofs if login[0] == wanted]:
                return verified
        return [(UNVERIFIED, realm) for realm in trusting or realms]

    def _queues(self) -> None:
        """Merge the queues by message id.

        Each queue keeps its order, and a message in several queues is stored once.
        """
        queues = [deque(given.queue) for _, given in self._created]
        heads = [(queue[0].message, index) for index, queue in enumerate(queues) if queue]
        heapq.heapify(heads)
        while heads:
            number, indexes = heads[0][0], []
            while heads and heads[0][0] == number:
                _, index = heapq.heappop(heads)
                indexes.append(index)
            recipients = []
            for index in indexes:
                queued = queues[index].popleft()
                recipients.append(
                    Recipient(self._created[index][0], queued.qos, queued.retain, queued.identifiers, queued.packet_id)
                )
                if queues[index]:
                    heapq.heappush(heads, (queues[index][0].message, index))
            self._enqueue(number, recipients)
            self._commit_if_large()

    def _enqueue(self, number: int, recipients: list[Recipient]) -> None:
        qos, retain = max(recipient.qos for recipient in recipients), any(recipient.retain for recipient in recipients)
        if (message := self._message(number, "queued messages", qos, retain, len(recipients))) is not None:
            self._port.enqueue(message, recipients)
            return
        for recipient in recipients:
            self._port.drop(recipient.session, EXPIRED)
            if recipient.packet_id:
                self._port.release(recipient.session, recipient.packet_id)

    def _unreleased(self, session: Session, given: mosquitto_db.Session) -> None:
        """Import and publish the QoS 2 messages that await PUBREL, since mosquitto forwards them at the PUBREL but
        Forebay does so earlier.
        """
        for packet_id, number in given.received.items():
            self._port.await_release(session, packet_id)
            message = self._message(number, "incoming messages", 2, self._database.messages[number].retain)
            if message is not None and not self._port.publish(message, session):
                self.skipped["incoming messages with a reserved topic"] += 1

    def _message(self, number: int, kind: str, qos: int = -1, retain: bool = True, copies: int = 1) -> Message | None:
        """Convert a message; count it and return None if it must not be delivered any more."""
        stored = self._database.messages[number]
        if is_command(stored.topic):
            self.skipped[f"{kind} with Sparkplug commands of unknown age"] += copies
            return None
        if 0 < stored.expires <= self._utc_s:
            self.skipped[f"expired {kind}"] += copies
            return None
        deadline = self._now + 1000 * min(stored.expires - self._utc_s, NEVER) if stored.expires else 0
        return Message(
            stored.topic, bytes(stored.payload), stored.qos if qos < 0 else qos, retain, stored.props, deadline
        )

    def _commit_if_large(self) -> None:
        if self._port.pending_bytes() >= COMMIT_BYTES:
            self._commit()
