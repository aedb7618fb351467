"""The first password creates the password file, and from then on every user name is checked."""

from collections.abc import Collection, Iterator
from contextlib import contextmanager
from typing import Final

from gateway.common.base.identity import quoted
from gateway.common.base.wording import first_few
from gateway.common.control import commands
from gateway.common.errors import NoBrokerError, RefusedError
from gateway.manage.gateway import Gateway

NAMED_MAX: Final = 10


@contextmanager
def warning_of_lockout(gateway: Gateway, added: Collection[str]) -> Iterator[None]:
    """Wrap the adding of users. If that creates the password file, name the clients that can no longer connect."""
    file = gateway.settings.passwords
    clients = [] if file.exists() or not added else _unverified_clients(gateway, added)
    yield
    if clients and file.exists():
        gateway.warn(
            "this is the first password, so user names are checked from now on, and these clients will be refused "
            f"when they next connect: {first_few(clients, NAMED_MAX)}; "
            "add each user with the password that its client sends: forebay user add NAME, "
            "and for a client that subscribes also --role application"
        )


def _unverified_clients(gateway: Gateway, added: Collection[str]) -> list[str]:
    try:
        rows = gateway.ask(commands.sessions)
    except NoBrokerError, RefusedError:
        return []
    return sorted(
        f"{quoted(row['client_id'])} (user {quoted(row['user'] or '')})"
        for row in rows
        if row.get("user_unverified") and row["user"] not in added
    )
