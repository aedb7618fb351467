"""Notify a running broker of changed users, roles, rules or bans."""

from gateway.manage.control import ask
from gateway.manage.errors import NoBrokerError
from gateway.settings.table import Settings


def tell_broker(settings: Settings) -> None:
    """Reload access control in the broker, if it is running. Raises RefusedError."""
    try:
        ask(settings.control_socket, {"cmd": "reload_users"})
    except NoBrokerError:
        pass  # its next start reads what was written
