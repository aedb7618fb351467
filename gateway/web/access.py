"""Web UI authentication: logged-in users, and local browsers until the gateway has an admin.

The session cookie is signed with a key in the data directory, so it survives restarts. CSRF tokens derive from it.
"""

import asyncio
import base64
import contextlib
import hmac
import secrets
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Final, NamedTuple, final

from itsdangerous import BadData, Signer, URLSafeTimedSerializer
from starlette.requests import Request
from starlette.responses import Response

from gateway.appliance.provisioning import setup_code
from gateway.broker.net.binding import is_loopback
from gateway.broker_access.login_lockout import FAILURES_S, BusyError, LoginLockout
from gateway.common.auth import policy
from gateway.common.auth.passwords import AuthError, Passwords
from gateway.common.auth.policy import ADMIN, STORED_VIEWER
from gateway.common.auth.tokens import READ_ONLY
from gateway.common.base.acl import APPLICATION, OPERATOR
from gateway.common.errors import os_errors_as
from gateway.common.installation.audit_log import FAILED, LOCKED_OUT, LOGIN, LOGOUT, OK, UNKNOWN_USER
from gateway.common.util.files import FileVersion, file_version, replace
from gateway.common.util.times import utc_ms
from gateway.manage.gateway import Caller
from gateway.web.access_log import AccessLog
from gateway.web.logouts import Logouts

COOKIE: Final = "forebay"
LOGIN_S: Final = 12 * 3600
VIEWER_LOGIN_S: Final = 90 * 86_400  # nobody logs in at a screen on the wall twice a day
HASHES_WAITING_MAX: Final = 8
READERS: Final = (APPLICATION, OPERATOR)  # an application may read every topic: metrics tell it nothing more


class KeyFileError(Exception):
    """The key file cannot be used. The message is one line that names the file."""


class Visitor(NamedTuple):
    """A web UI visitor. ``user`` is empty before login; ``session`` is a random ID."""

    user: str
    session: str
    fresh: bool  # has no cookie yet


def read_key(path: Path, renew: bool = False) -> bytes:
    """Read the cookie signing key, or create it readable only by its owner. Raises KeyFileError.

    A new key, as with ``renew``, ends all logins.
    """
    with os_errors_as(KeyFileError, path):
        if renew or not path.exists() or path.stat().st_size == 0:  # an empty file has no key to lose
            replace(path, secrets.token_bytes(32))
        key = path.read_bytes()
    if len(key) < 32:
        raise KeyFileError(f"{path}: expected 32 random bytes; delete the file to generate a new key")
    return key


@final
class Roles:
    """The user roles from one file, which is reloaded when it changes."""

    def __init__(self, access: policy.Access) -> None:
        self._access = access
        self._read_at: FileVersion = None

    def operates(self, user: str) -> bool:
        """Tell whether the user may see the pages and use their forms."""
        return self._role(user) == OPERATOR

    def may_log_in(self, user: str) -> bool:
        return self._role(user) in (OPERATOR, STORED_VIEWER)

    def management_role(self, user: str) -> str:
        """Return admin, operator, read-only for a viewer, or ""."""
        if self._role(user) == STORED_VIEWER:
            return READ_ONLY
        return self._access.role_of(user) if self.operates(user) else ""

    def reads(self, user: str) -> bool:
        """Tell whether the user may read the metrics."""
        return self._role(user) in READERS

    def admins(self) -> set[str]:
        self._refresh()
        return self._access.admins

    def is_banned(self, user: str) -> bool:
        self._refresh()
        return self._access.is_user_banned(user)

    def _role(self, user: str) -> str:
        self._refresh()
        return self._access.roles.get(user, "")

    def _refresh(self) -> None:
        at = file_version(self._access.path)
        if at != self._read_at:
            self._read_at = at
            with contextlib.suppress(policy.AccessError):
                self._access.reload()


@final
class Access:
    """Authenticates web UI visitors. ``roles`` provides user permissions; ``clock`` returns monotonic seconds."""

    def __init__(
        self,
        passwords: Passwords,
        roles: Roles,
        key: bytes,
        always: bool,
        clock: Callable[[], float],
        log: AccessLog,
        logouts: Logouts,
    ) -> None:
        self.log = log
        self._passwords = passwords
        self._roles = roles
        self._always = always
        self._lockout = LoginLockout(clock)
        self._cookies = URLSafeTimedSerializer(key, salt="visitor")
        self._forms = Signer(key, salt="form")
        self._pool = ThreadPoolExecutor(1, "login")
        self._waiting = 0
        self._logouts = logouts
        self._read_at: FileVersion = None

    def visitor(self, request: Request) -> Visitor:
        """Identify the visitor by cookie, or start a new session."""
        try:
            fields, signed = self._cookies.loads(request.cookies.get(COOKIE, ""), VIEWER_LOGIN_S, return_timestamp=True)
            user, session, mark = fields
        except BadData, ValueError, TypeError:
            return Visitor("", secrets.token_urlsafe(16), True)
        if utc_ms() / 1000 - signed.timestamp() > self._login_s(user):  # by the present role
            return Visitor("", secrets.token_urlsafe(16), True)
        if session in self._logouts or (user and (not mark or mark != self.mark(user))):
            return Visitor("", secrets.token_urlsafe(16), True)
        return Visitor(user, session, False)

    def admits(self, request: Request, visitor: Visitor) -> bool:
        """Whether this visitor may use the page."""
        if visitor.user:
            return self._roles.may_log_in(visitor.user)
        return self.trusts_locally(request) and not self._has_admin()

    def trusts_locally(self, request: Request) -> bool:
        """Tell whether the request is local, and the settings do not demand a login for every request."""
        return not self._always and is_local(request)

    def _has_admin(self) -> bool:
        """Tell whether a person can log in as an admin. The setup code is nobody's login."""
        self._refresh()
        return any(self._passwords.mark(name) for name in self._roles.admins() if name != setup_code.USER)

    def remember(self, response: Response, visitor: Visitor, secure: bool) -> None:
        """Set the session cookie."""
        value = self._cookies.dumps([visitor.user, visitor.session, self.mark(visitor.user)])
        lasts_s = self._login_s(visitor.user)
        response.set_cookie(COOKIE, value, max_age=lasts_s, httponly=True, samesite="strict", secure=secure, path="/")

    def _login_s(self, user: str) -> int:
        return VIEWER_LOGIN_S if user and self.role_of(user) == READ_ONLY else LOGIN_S

    def only_views(self, visitor: Visitor) -> bool:
        """Tell whether an admitted visitor is confined to the pages of a viewer."""
        return bool(visitor.user) and not self._roles.operates(visitor.user)

    def form_token(self, visitor: Visitor) -> str:
        """Return the visitor's CSRF token."""
        return self._forms.get_signature(visitor.session.encode()).decode()

    def is_own_form(self, visitor: Visitor, token: str) -> bool:
        return not visitor.fresh and hmac.compare_digest(self.form_token(visitor).encode(), token.encode())

    async def login(self, address: str, user: str, password: str, is_api: bool = False) -> Visitor | None:
        """Check the credentials and return the logged-in visitor, or None. Raises BusyError before hashing."""
        may = self._roles.operates if is_api else self._roles.may_log_in  # a viewer gets no token
        if not await self.knows(address, user, password, may):
            return None
        self._lockout.right(address, user)
        self.log.record(self._author(user, address), LOGIN, OK)
        return self.new_session(user)

    def new_session(self, user: str) -> Visitor:
        """Start a session for a user who has been authenticated."""
        return Visitor(user, secrets.token_urlsafe(16), True)

    async def knows(self, address: str, user: str, password: str, may: Callable[[str], bool]) -> bool:
        """Check the credentials and the permission ``may``. Raises BusyError before hashing."""
        try:
            self._lockout.check(address)
        except BusyError:
            self.log.record(self._author(user, address), LOGIN, LOCKED_OUT)
            raise
        if self._waiting >= HASHES_WAITING_MAX:
            raise BusyError(1)
        # count the attempt in advance, so that parallel guesses are throttled too
        self._lockout.wrong(address, user)
        self._waiting += 1
        try:
            mark = self.mark(user)
            loop = asyncio.get_running_loop()
            right = await loop.run_in_executor(self._pool, self._passwords.verify, user, password.encode())
        finally:
            self._waiting -= 1
        if not (right and mark and mark == self.mark(user) and may(user)):  # it may have changed meanwhile
            self.log.record(self._author(user, address), LOGIN, FAILED)
            if self._lockout.wait_s(address):
                details = f"no login from this address for {FAILURES_S:.0f} s"
                self.log.record(self._author(user, address), "lockout", LOCKED_OUT, details)
            return False
        self._lockout.undo(address, user)
        return True

    def _author(self, user: str, address: str) -> Caller:
        """Describe for the audit log whoever has typed this user name."""
        self._refresh()
        name = f"the user {user}" if user in self._passwords.names() else UNKNOWN_USER
        return Caller(name, self.role_of(user), address=address)

    async def basic(self, request: Request) -> bool:
        """Check HTTP Basic credentials for access to the metrics. Raises BusyError."""
        credentials = basic_credentials(request)
        return credentials is not None and await self.knows(address_of(request), *credentials, self._roles.reads)

    def role_of(self, user: str) -> str:
        """Return a user's management role: admin, operator, read-only or ""."""
        return self._roles.management_role(user)

    async def logout(self, visitor: Visitor, address: str) -> None:
        """Invalidate the session, including copies of its cookie."""
        if not visitor.user:  # anybody could push the real logouts out of the list
            return
        self.log.record(self._author(visitor.user, address), LOGOUT, OK)
        await self._logouts.add(visitor.user, visitor.session)

    def has_users(self) -> bool:
        """Tell whether any admin or operator can log in."""
        self._refresh()
        return any(self._roles.operates(name) for name in self._passwords.names())

    def close(self) -> None:
        self._pool.shutdown(wait=False, cancel_futures=True)
        self.log.close()

    def mark(self, user: str) -> str:
        """Return the password's fingerprint, so that a password change ends existing logins. It is "" for a user who
        may not log in at all.
        """
        self._refresh()
        is_shut_out = not user or self._is_spent_code(user) or self._roles.is_banned(user)
        return "" if is_shut_out else self._passwords.mark(user)

    def _is_spent_code(self, user: str) -> bool:
        """Tell whether this is the setup code's user and the code is no longer valid, because another admin exists
        (even one added by hand).
        """
        if user != setup_code.USER or self.role_of(user) != ADMIN:
            return False
        return any(name != user and self.role_of(name) == ADMIN for name in self._passwords.names())

    def _refresh(self) -> None:
        """Reload the password file if it changed."""
        at = file_version(self._passwords.path)
        if at != self._read_at:
            self._read_at = at
            with contextlib.suppress(AuthError):
                self._passwords.reload()


def basic_credentials(request: Request) -> tuple[str, str] | None:
    """Return the user and password of HTTP Basic authentication, if any."""
    kind, _, encoded = request.headers.get("authorization", "").partition(" ")
    if kind.lower() != "basic":
        return None
    try:
        user, _, password = base64.b64decode(encoded, validate=True).decode().partition(":")
    except ValueError:
        return None
    return user, password


def is_local(request: Request) -> bool:
    """Return whether the request comes directly from a local browser over a loopback listener.

    Excludes proxied requests, and DNS rebinding, which the Host header reveals.
    """
    server = request.scope.get("server") or ("", 0)
    if not is_loopback(address_of(request)) or not is_loopback(str(server[0])):
        return False
    if any(name in request.headers for name in ("forwarded", "via", "x-forwarded-for", "x-real-ip")):
        return False
    host = request.headers.get("host", "")
    name = host[1 : host.find("]")] if host.startswith("[") else host.partition(":")[0]
    return is_loopback(name)


def address_of(request: Request) -> str:
    return request.client.host if request.client is not None else ""
