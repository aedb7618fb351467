"""Authenticate clients: bans, certificates and anonymous access inline, passwords on worker threads.

A generated password is checked inline too. So after a restart, its device waits neither for a worker process nor for
the slow hashes of other clients.
"""

import asyncio
import hashlib
import os
from collections import deque
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import Final, NamedTuple, final

from gateway.broker.core.model.publishers import Presented
from gateway.broker.core.model.session import Connection
from gateway.broker.features.source_port import SourcePort
from gateway.broker.net.connection import MqttProtocol, Turn
from gateway.broker.net.flapping import Flapping
from gateway.broker.net.throttle import Failures, host_of
from gateway.broker.net.tls import serial_of, user_of, validity_of
from gateway.common.auth.certificates import WARN_S
from gateway.common.base.identity import CERTIFICATE, PASSWORD, UNVERIFIED, VOUCHED
from gateway.mqtt.packets import Connect
from gateway.mqtt.reasons import BANNED, CONNECTION_RATE_EXCEEDED, NOT_AUTHORIZED

THREADS: Final = max(1, min(2, len(os.sched_getaffinity(0)) - 1))  # leave one core to the event loop
WAITING_MAX: Final = 4096
KNOWN_MAX: Final = 10_000  # cached logins: after a power cut all clients reconnect at once
REVOKED: Final = "its certificate is revoked"


def _never(username: str, password: bytes) -> bool:
    return False


class Logins(NamedTuple):
    """The authentication settings of one realm (listeners with their own users); see ``Admission``."""

    verify: Callable[[str, bytes], bool] | None
    certificate_user: str
    verify_at_once: Callable[[str, bytes], bool] = _never


@final
class Admission:
    """Handles the router's authentication requests.

    ``verify(username, password)`` blocks. It is None if there are no users, and then all clients count as anonymous.
    ``verify_at_once`` accepts only the passwords that need no slow hash.
    ``banned(host, client id, user)`` takes "" for unknown values. ``certificate_user`` is the setting
    tls.certificate_user. ``failures`` throttles failed logins, and the optional ``flapping`` bans flapping clients.
    ``realms`` replaces ``verify`` and ``certificate_user`` on the listeners of a realm. ``revoked`` has the serial
    numbers that the gateway's own CA has revoked.
    """

    def __init__(self, turn: Turn) -> None:
        self.verify: Callable[[str, bytes], bool] | None = None
        self.verify_at_once: Callable[[str, bytes], bool] = _never
        self.banned: Callable[[str, str, str], bool] = _nobody
        self.certificate_user = "cn"
        self.realms: dict[int, Logins] = {}
        self.revoked: set[int] = set()
        self.failures = Failures(0)
        self.flapping: Flapping | None = None
        self._turn = turn
        self._loop = asyncio.get_running_loop()
        self._pool = ThreadPoolExecutor(THREADS, "auth")
        self._waiting: deque[Connection] = deque()
        self._working = 0
        self._is_due = False  # the next waiting login is scheduled
        self._closed = False
        self._secret = os.urandom(32)  # makes the login cache useless outside this process
        self._known: dict[bytes, None] = {}
        self._generation = 0  # counts changes of the users

    def run(self) -> None:
        """Handle pending requests. Call after each event-loop iteration that used the router."""
        for client in self._turn.router.take_auth():
            link = client.link
            assert isinstance(link, MqttProtocol)
            if self._closed:
                link.abort()
            else:
                self._decide(client, link)
        self._next_login()

    def forget(self) -> None:
        """Clear the login cache after users have changed."""
        self._known.clear()
        self._generation += 1

    def close(self) -> None:
        self._closed = True
        self._waiting.clear()
        self._pool.shutdown(wait=False, cancel_futures=True)

    def logins(self, client: Connection) -> Logins:
        return self.realms.get(client.realm) or Logins(self.verify, self.certificate_user, self.verify_at_once)

    def has_revoked_certificate(self, client: Connection) -> bool:
        link = client.link
        certificate = link.certificate() if self.revoked and isinstance(link, MqttProtocol) else None
        return bool(certificate) and serial_of(certificate) in self.revoked

    def _decide(self, client: Connection, link: MqttProtocol) -> None:
        connect = client.connect
        assert connect is not None
        client.auth_method = UNVERIFIED
        client.realm, client.is_encrypted = link.realm, link.is_encrypted
        logins = self.logins(client)
        connect.username = connect.username or None  # some clients cannot omit it
        certificate = link.certificate() if logins.certificate_user != "off" else None
        if certificate:
            name = user_of(certificate, logins.certificate_user)
            if not name:
                self._refuse(client, NOT_AUTHORIZED, "its certificate contains no user name")
                return
            connect.username, client.auth_method = name, CERTIFICATE
        if self.has_revoked_certificate(client):
            self._refuse(client, NOT_AUTHORIZED, REVOKED)
        elif self.banned(host_of(client.peer), connect.client_id, connect.username or ""):
            self._refuse(client, BANNED, "it is banned")
        elif self.flapping is not None and self.flapping.is_banned(connect.client_id, self._turn.now()):
            self._refuse(client, BANNED, "it reconnects too often")
        elif certificate:
            self._note_certificate(connect.username or "", client.peer, certificate)
            self._answer(client, True)
        elif client.peer == VOUCHED and connect.username is not None:  # the control socket's caller vouches for it
            client.auth_method = PASSWORD
            self._answer(client, True)
        elif connect.username is None or logins.verify is None:
            client.realm = link.anonymous_realm
            self._answer(client, link.anonymous)
        elif self._answer_without_hash(client, connect):
            pass
        elif logins.verify_at_once(connect.username, connect.password or b""):
            self._accept_password(client, connect)
        elif len(self._waiting) >= WAITING_MAX:
            link.abort()  # no reason code fits; the client may reconnect
        else:
            self._waiting.append(client)

    def _note_certificate(self, user: str, peer: str, certificate: object) -> None:
        """Remember when it expires. One that is short-lived is renewed by a program, and would warn all the time."""
        publishers = self._turn.router.port(SourcePort).publishers
        not_before, not_after = validity_of(certificate)
        if not_after - not_before > 2 * WARN_S:
            publishers.note_certificate(user, Presented(not_after, peer.rpartition(":")[0]))
        else:
            publishers.certificates.pop(user, None)

    def _answer_without_hash(self, client: Connection, connect: Connect) -> bool:
        """Answer the logins that need no password hashing, because they are cached or throttled."""
        if self._digest(client.realm, connect) in self._known:
            client.auth_method = PASSWORD
            self._answer(client, True)
            return True
        if self.failures.is_spent(host_of(client.peer), connect.username or "", self._turn.now()):
            self._refuse(client, CONNECTION_RATE_EXCEEDED, "too many failed logins from this address")
            return True
        return False

    def _next_login(self) -> None:
        """Handle one waiting login per event-loop iteration, since a thousand logins may become ready at once."""
        if self._waiting and self._working < THREADS and not self._is_due:
            self._is_due = True
            self._loop.call_soon(self._work)

    def _work(self) -> None:
        self._is_due = False
        if self._waiting:
            self._begin(self._waiting.popleft())
        self._next_login()

    def _begin(self, client: Connection) -> None:
        connect, verify = client.connect, self.logins(client).verify
        if client.closing or client.closed:
            return
        assert connect is not None
        if verify is None:  # the password file was deleted meanwhile
            self._answer(client, False)
            return
        if self._answer_without_hash(client, connect):
            return  # cached or throttled while it waited
        self._working += 1
        self._pool.submit(
            self._verify, verify, self._generation, client, connect.username or "", connect.password or b""
        )

    def _verify(
        self, verify: Callable[[str, bytes], bool], generation: int, client: Connection, username: str, password: bytes
    ) -> None:
        """Verify a password. Runs on a worker thread."""
        ok = False
        try:
            ok = verify(username, password)
        finally:
            self._loop.call_soon_threadsafe(self._verified, client, ok, generation)

    def _verified(self, client: Connection, ok: bool, generation: int) -> None:
        self._working -= 1
        connect = client.connect
        assert connect is not None
        if not ok:
            self.failures.spend(host_of(client.peer), connect.username or "", self._turn.now())
            self._answer(client, False)
        elif generation != self._generation:  # the user may be gone, or have another password
            if not self._closed:
                self._waiting.appendleft(client)
        else:
            self._accept_password(client, connect)
        self._next_login()

    def _accept_password(self, client: Connection, connect: Connect) -> None:
        client.auth_method = PASSWORD
        if len(self._known) >= KNOWN_MAX:
            del self._known[next(iter(self._known))]
        self._known[self._digest(client.realm, connect)] = None
        self._answer(client, True)

    def _digest(self, realm: int, connect: Connect) -> bytes:
        made = hashlib.blake2b(
            f"{realm}:{connect.username or ''}".encode(errors="surrogatepass"), key=self._secret, digest_size=32
        )
        made.update(b"\0" + (connect.password or b""))  # a user name holds no zero [MQTT-1.5.4-2]
        return made.digest()

    def _refuse(self, client: Connection, reason: int, why: str) -> None:
        self._turn.router.disconnect(client, reason, self._turn.now(), why)
        self._turn.touch()

    def _answer(self, client: Connection, ok: bool) -> None:
        self._turn.catch_up()  # it may take over a connection that has sent more since the CONNECT
        if ok and self.flapping is not None and not client.closed and not client.closing:
            if self._ban_if_flapping(self.flapping, client):
                return
        self._turn.router.on_authenticated(client, ok, self._turn.now())
        self._turn.touch()

    def _ban_if_flapping(self, flapping: Flapping, client: Connection) -> bool:
        """Return whether this connection triggers a flapping ban.

        Only authenticated connections count; otherwise anyone could get another client banned.
        """
        connect, now = client.connect, self._turn.now()
        assert connect is not None
        name = connect.client_id
        ban = flapping.came(name, client.peer, now) if name else None
        if ban is None:
            return False
        count, window_ms, ban_ms = flapping.rule
        alarm = (
            f"{name} has connected more than {count} times within {window_ms / 1000:g} s, the last time from "
            f"{' and '.join(ban.addresses)}: banned for {ban_ms / 1000:g} s (forebay user unban --client-id {name})"
        )
        self._turn.router.on_banned(name, alarm, now)
        self._refuse(client, BANNED, "it reconnects too often")
        return True


def _nobody(host: str, client_id: str, username: str) -> bool:
    return False
