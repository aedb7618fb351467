"""Decide about a login that publishes on other machines' topics: allow it as a hub, or say whose topics they are."""

import time
from typing import Final, TypedDict

from gateway.broker.machines.sources import ANY
from gateway.common.auth.policy import Access
from gateway.common.auth.tokens import ADMIN, READ_ONLY
from gateway.common.base.acl import ANONYMOUS, DEVICE, sender_rule
from gateway.common.control import commands
from gateway.common.errors import RefusedError, UsageError
from gateway.common.messages import invalid
from gateway.common.status.sources import TO_BOTH, TO_OWNER, TO_SENDER, ForeignSender
from gateway.manage.gateway import Gateway
from gateway.manage.machines.source_lookup import read_records, read_visits
from gateway.manage.operation import operation
from gateway.manage.operations.queues import EDIT_TIMEOUT_S
from gateway.manage.operations.report import await_commit
from gateway.manage.operations.users import login_of

_POLL_S: Final = 0.1


class Allowed(TypedDict):
    name: str
    topics: list[str]  # the filters on which it may now publish
    delivered: int  # of its refused messages


class Assigned(TypedDict):
    name: str
    topics: list[str]
    to: str


@operation("GET", "/sources/refused", READ_ONLY, control="foreign_senders")
def refused(gateway: Gateway) -> list[ForeignSender]:
    """List the logins whose messages are kept because they were sent on another machine's topics."""
    return [row for row in gateway.ask(commands.foreign_senders) if row["messages"]]


@operation("GET", "/sources/assign", ADMIN)
def visited(gateway: Gateway, name: str) -> dict[str, str]:
    """Return the machine of each topic on which the login `name` is a second sender."""
    own = [visit for visit in read_visits(gateway) if visit["login"] == name and not visit["is_allowed"]]
    records = read_records(gateway)
    return {visit["topic"]: records.title_of_login(visit["owner"]) for visit in own}


@operation("POST", "/sources/assign", ADMIN)
def assign(gateway: Gateway, name: str, to: str, topics: list[str] | None = None) -> Assigned:
    """Say whose topics those are on which the login `name` is a second sender. `topics` may be any known ones instead.

    `to` is `sender` to move them to that login with all their rows, `owner` to leave them where they are, or `both` to
    tell their senders apart by login.
    """
    if to not in (TO_SENDER, TO_OWNER, TO_BOTH):
        raise UsageError(invalid("to", to, f"{TO_SENDER}, {TO_OWNER} or {TO_BOTH}"))
    login = login_of(gateway, name)
    chosen = topics or list(visited.function(gateway, login))
    if not chosen:
        raise UsageError(f"{name}: this login is no second sender on another machine's topic")
    known = {sent.topic for sent in read_records(gateway).sent_within(ANY) if sent.login}
    for topic in chosen:
        if topic not in known:
            raise UsageError(f"{topic}: expected a topic on which a device has sent")
    await_commit(gateway, gateway.ask(commands.source_assign, user=login, topics=chosen, to=to))
    return {"name": name, "topics": chosen, "to": to}


@operation("POST", "/sources/allow", ADMIN, slow=True)
def allow(gateway: Gateway, name: str, topics: list[str] | None = None) -> Allowed:
    """Let the login `name` publish for the other machines on whose topics it has sent, and deliver what was kept.

    `topics` chooses among those filters. Each filter becomes an ACL rule.
    """
    sender, access = _sender(gateway, name), Access(gateway.settings.access_file)
    wanted = [*(sender["claims"] if sender else ()), *visited.function(gateway, name)]
    if not wanted:
        raise UsageError(f"{name}: no message of this login is kept for being on another machine's topics")
    if sender is None and name != ANONYMOUS and access.roles.get(name) != DEVICE:
        raise UsageError(f"{name}: only a login with the role device can be allowed as a hub")
    for filter in topics or ():
        if filter not in wanted:
            raise UsageError(f"{filter}: expected one of {', '.join(wanted)}")
    filters = topics or list(dict.fromkeys(wanted))
    with access.change():
        access.add_rules(sender_rule(name, filter) for filter in filters)
    gateway.reload_users()
    delivered = _await_delivery(gateway, name) - sender["delivered"] if sender else 0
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
