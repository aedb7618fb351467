"""Identify the caller of an API request: by bearer token, by password, or by the web UI's session."""

from typing import Final, final

from starlette.requests import Request

from gateway.broker_access.login_lockout import BusyError
from gateway.common.auth.tokens import LOGIN, OPERATOR, READ_ONLY, ROLES, Holder, Tokens
from gateway.common.installation import audit_log
from gateway.common.messages import parts_of
from gateway.common.util.hostname import is_host
from gateway.common.util.log import Log
from gateway.manage.gateway import Caller
from gateway.web.access import Access, Visitor, address_of, basic_credentials

CSRF_HEADER: Final = "x-csrf-token"
_CHALLENGE: Final = {"www-authenticate": 'Bearer realm="forebay"'}
_CODES: Final = {
    400: "malformed",
    401: "unauthorized",
    403: "forbidden",
    404: "not_found",
    409: "refused",
    411: "malformed",
    413: "too_large",
    422: "invalid_value",
    429: "busy",
    503: "no_broker",
}


class HttpError(Exception):
    """A request fails with this status; the message is one line for the user."""

    def __init__(self, status: int, message: str, headers: dict[str, str] | None = None) -> None:
        super().__init__(message)
        self.status = status
        self.headers = headers

    @property
    def code(self) -> str:
        """The code of the message, or else a general one for the status."""
        parts = parts_of(self)
        return _CODES.get(self.status, "failed") if parts is None else parts.code


@final
class Callers:
    """Identifies API callers. Its methods raise HttpError."""

    def __init__(self, access: Access, tokens: Tokens, log: Log) -> None:
        self._access = access
        self._tokens = tokens
        self._log = log
        for line in tokens.damage:
            log.warning(line)

    def by_token_or_session(self, request: Request) -> Caller:
        if CSRF_HEADER not in request.headers:
            return self.by_token(request)
        visitor = self._access.visitor(request)
        if not self._access.admits(request, visitor) or not self._access.is_own_form(
            visitor, request.headers[CSRF_HEADER]
        ):
            raise HttpError(401, "the session has ended: reload the page", _CHALLENGE)
        return self.of_visitor(request, visitor)

    def of_visitor(self, request: Request, visitor: Visitor) -> Caller:
        """Describe a visitor whom the web UI admits. A local browser without a login is an operator."""
        if not visitor.user:
            return Caller("a local browser", OPERATOR, address=address_of(request))
        return self._user(visitor.user, address_of(request))

    def by_token(self, request: Request) -> Caller:
        """Tokens have no lockout: they cannot be guessed, and behind a port forwarder all clients share an address."""
        _require_https(request, "token")
        address = address_of(request)
        kind, _, token = request.headers.get("authorization", "").partition(" ")
        self._tokens.refresh()
        holder = self._tokens.holder(token.strip()) if kind.lower() == "bearer" else None
        if holder is not None and (role := self._role_of(holder)):
            if holder.role == LOGIN:
                return self._user(holder.user, address)._replace(token=holder.name)
            return Caller(f"the token {holder.name}", role, address=address, token=holder.name, maker=holder.maker)
        self._log.noise("remote control", f"{address} requested remote control without a valid token", "warning")
        self._access.log.record(Caller("an unknown token", "", address=address), audit_log.LOGIN, audit_log.FAILED)
        raise HttpError(401, "the token is unknown or was revoked", _CHALLENGE)

    def _role_of(self, holder: Holder) -> str:
        """Return a token's present role, which is never above that of its user or maker; "" if it has ended."""
        if holder.role == LOGIN:
            return self._access.role_of(holder.user) if self._access.mark(holder.user) == holder.mark else ""
        if not holder.maker:
            return holder.role
        makers_role = self._access.role_of(holder.maker)
        if not makers_role or not self._access.mark(holder.maker):
            return ""
        return min(holder.role, makers_role, key=ROLES.index)

    async def by_password(self, request: Request) -> Caller:
        _require_https(request, "password")
        address, credentials = address_of(request), basic_credentials(request)
        if credentials is None:
            raise HttpError(401, "expected a user name and password (HTTP Basic)", _CHALLENGE)
        try:
            visitor = await self._access.login(address, *credentials, is_api=True)
        except BusyError as error:
            raise HttpError(429, str(error), {"retry-after": str(error.wait_s)}) from None
        if visitor is None:
            self._log.noise("remote control", f"{address} failed to log in to the management API", "warning")
            raise HttpError(401, "wrong user, password or setup code, or the user is no operator or admin", _CHALLENGE)
        return self._user(visitor.user, address)

    def _user(self, user: str, address: str) -> Caller:
        return Caller(f"the user {user}", self._access.role_of(user) or READ_ONLY, user, address)


def with_host(caller: Caller, request: Request) -> Caller:
    """Record the address by which the caller reached the gateway."""
    host = request.url.hostname or ""
    server = request.scope.get("server") or ("", 0)
    return caller._replace(host=host if is_host(host) else "", interface=str(server[0]))


def _require_https(request: Request, secret: str) -> None:
    if request.url.scheme != "https":
        raise HttpError(403, f"HTTPS is required to protect the {secret}")
