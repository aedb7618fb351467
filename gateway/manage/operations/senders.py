"""Allow a device to publish for other machines, as a hub or a replacement with a new login does."""

import time
from typing import Final, TypedDict

from gateway.common.auth.policy import Access
from gateway.common.auth.tokens import ADMIN, READ_ONLY
from gateway.common.base.acl import sender_rule
from gateway.common.control import commands
from gateway.common.errors import RefusedError, UsageError
from gateway.common.status.sources import ForeignSender
from gateway.manage.gateway import Gateway
from gateway.manage.operation import operation
from gateway.manage.operations.queues import EDIT_TIMEOUT_S

_POLL_S: Final = 0.1


class Allowed(TypedDict):
    name: str
    topics: list[str]  # the filters on which it may now publish
    delivered: int  # of its refused messages


@operation("GET", "/sources/refused", READ_ONLY, control="foreign_senders")
def refused(gateway: Gateway) -> list[ForeignSender]:
    """List the logins whose messages are kept because they were sent on another machine's topics."""
    return [row for row in gateway.ask(commands.foreign_senders) if row["messages"]]


@operation("POST", "/sources/allow", ADMIN, slow=True)
def allow(gateway: Gateway, name: str, topics: list[str] | None = None) -> Allowed:
    """Let the login `name` publish on the other machines' topics on which it was refused, and deliver what was kept.

    `topics` chooses among the filters that were refused. Each filter becomes an ACL rule.
    """
    sender = _sender(gateway, name)
    if sender is None:
        raise UsageError(f"{name}: no message of this login is kept for being on another machine's topics")
    for filter in topics or ():
        if filter not in sender["claims"]:
            raise UsageError(f"{filter}: expected one of {', '.join(sender['claims'])}")
    filters = topics or list(sender["claims"])
    access = Access(gateway.settings.access_file)
    with access.change():
        access.add_rules(sender_rule(name, filter) for filter in filters)
    gateway.reload_users()
    delivered = _await_delivery(gateway, name) - sender["delivered"]
    return {"name": name, "topics": filters, "delivered": delivered}


def _sender(gateway: Gateway, login: str) -> ForeignSender | None:
    return next((row for row in refused.function(gateway) if row["login"] == login), None)


def _await_delivery(gateway: Gateway, login: str) -> int:
    """Wait until the broker has delivered what is allowed, and return the sender's count of delivered messages."""
    deadline = time.monotonic() + EDIT_TIMEOUT_S
    while time.monotonic() < deadline:
        sender = next((row for row in gateway.ask(commands.foreign_senders) if row["login"] == login), None)
        if sender is None:
            raise RefusedError(f"{login}: is allowed, but its queue of refused messages was removed meanwhile")
        if not sender["is_delivering"]:
            return sender["delivered"]
        time.sleep(_POLL_S)
    raise RefusedError(f"{login}: is allowed, but its messages are still being delivered; check the disk")
