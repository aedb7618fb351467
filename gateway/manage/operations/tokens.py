"""API tokens."""

from typing import Any

from gateway.auth.tokens import ADMIN, FILE, READ_ONLY, Tokens
from gateway.manage.gateway import Gateway
from gateway.manage.operation import operation


@operation("GET", "/tokens", ADMIN)
def list_(gateway: Gateway) -> list[dict[str, Any]]:
    """List token names and roles. A token from a login also names its user."""
    return [
        {"name": one.name, "role": one.role, **({"user": one.user} if one.user else {})}
        for one in _tokens(gateway).holders()
    ]


@operation("POST", "/tokens", ADMIN)
def add(gateway: Gateway, name: str, role: str = READ_ONLY) -> dict[str, Any]:
    """Create a token and return it. It cannot be shown again."""
    token = _tokens(gateway).make(name, role)
    if not gateway.settings.http_listen_tls:
        gateway.warn("no HTTPS listener is configured: set http.listen_tls to use this token")
    return {"name": name, "role": role, "token": token}


@operation("DELETE", "/tokens", ADMIN)
def revoke(gateway: Gateway, name: str) -> dict[str, Any]:
    """Revoke a token with immediate effect."""
    _tokens(gateway).revoke(name)
    return {"name": name, "revoked": True}


def _tokens(gateway: Gateway) -> Tokens:
    tokens = Tokens(gateway.data_dir / FILE)
    for line in tokens.damage:
        gateway.warn(line)
    return tokens
