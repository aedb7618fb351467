"""API tokens."""

from typing import NotRequired, TypedDict

from gateway.common.auth.tokens import ADMIN, FILE, READ_ONLY, Holder, Tokens
from gateway.manage.gateway import Gateway
from gateway.manage.operation import operation


class TokenRow(TypedDict):
    name: str
    role: str
    user: NotRequired[str]  # only for the token of a login
    maker: NotRequired[str]  # only for another token that a user has made


class NewToken(TokenRow):
    token: str


class Revoked(TypedDict):
    name: str
    revoked: bool


@operation("GET", "/tokens", ADMIN)
def list_(gateway: Gateway) -> list[TokenRow]:
    """List token names and roles. A token from a login also names its user, and another token its maker."""
    return [_row(holder) for holder in _tokens(gateway).holders()]


@operation("POST", "/tokens", ADMIN)
def add(gateway: Gateway, name: str, role: str = READ_ONLY) -> NewToken:
    """Create a token and return it. It cannot be shown again, and never has more rights than the user who makes it."""
    token = _tokens(gateway).make(name, role, gateway.caller.user or gateway.caller.maker)
    if not gateway.settings.http_listen_tls:
        gateway.warn("no HTTPS listener is configured: set http.listen_tls to use this token")
    return {"name": name, "role": role, "token": token}


@operation("DELETE", "/tokens", ADMIN)
def revoke(gateway: Gateway, name: str) -> Revoked:
    """Revoke a token with immediate effect."""
    _tokens(gateway).revoke(name)
    return {"name": name, "revoked": True}


def _row(holder: Holder) -> TokenRow:
    row = TokenRow(name=holder.name, role=holder.role)
    if holder.user:
        row["user"] = holder.user
    if holder.maker:
        row["maker"] = holder.maker
    return row


def _tokens(gateway: Gateway) -> Tokens:
    tokens = Tokens(gateway.data_dir / FILE)
    for line in tokens.damage:
        gateway.warn(line)
    return tokens
