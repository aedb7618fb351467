"""MQTT sessions."""

from typing import Any, cast

from gateway.auth.tokens import OPERATOR, READ_ONLY
from gateway.manage.gateway import Gateway
from gateway.manage.operation import operation
from gateway.status.sessions import SessionRow


@operation("GET", "/sessions", READ_ONLY, control="sessions")
def list_(gateway: Gateway) -> list[SessionRow]:
    """List the sessions and shared subscription groups."""
    return cast(list[SessionRow], gateway.ask("sessions"))


@operation("GET", "/session", READ_ONLY, control="session")
def show(gateway: Gateway, client_id: str) -> SessionRow:
    """Return one session with its subscriptions."""
    return cast(SessionRow, gateway.ask("session", client_id=client_id))


@operation("DELETE", "/session", OPERATOR, control="remove")
def remove(gateway: Gateway, client_id: str) -> Any:
    """Delete a session with its subscriptions and queue, and disconnect its client."""
    return gateway.ask("remove", client_id=client_id)


@operation("POST", "/session/owner", OPERATOR, control="reassign")
def reassign(gateway: Gateway, client_id: str, user: str) -> Any:
    """Give a session and its queue to another user, or to none."""
    return gateway.ask("reassign", client_id=client_id, user=user)
