"""MQTT sessions."""

from typing import Annotated, Any, TypedDict

from gateway.common.auth.tokens import OPERATOR, READ_ONLY
from gateway.common.base.destinations import output_id
from gateway.common.base.name_patterns import matches
from gateway.common.control import commands
from gateway.common.errors import NoBrokerError, RefusedError
from gateway.common.settings.table import SettingsError, load
from gateway.common.status.sessions import AbandonedRow, SessionRow
from gateway.manage.gateway import Gateway
from gateway.manage.operation import Range, operation
lazy from gateway.broker.store.admin.queue_reader import QueueError, queue_names
lazy from gateway.manage.machines.source_lookup import look_up
lazy from gateway.manage.operations.report import await_commit


class Pruned(TypedDict):
    removed: list[AbandonedRow]
    kept: list[AbandonedRow]  # for their queued messages


@operation("GET", "/sessions", READ_ONLY, control="sessions")
def list_(gateway: Gateway) -> list[SessionRow]:
    """List the sessions and shared subscription groups."""
    return gateway.ask(commands.sessions)


@operation("GET", "/session", READ_ONLY, control="session")
def show(gateway: Gateway, client_id: str) -> SessionRow:
    """Return one session with its subscriptions."""
    return gateway.ask(commands.session, client_id=session_named(gateway, client_id))


@operation("DELETE", "/session", OPERATOR, control="remove")
def remove(gateway: Gateway, client_id: str) -> Any:
    """Delete a session with its subscriptions and queue, and disconnect its client."""
    return gateway.ask(commands.remove, client_id=session_named(gateway, client_id))


@operation("POST", "/sessions/prune", OPERATOR, slow=True)
def prune(
    gateway: Gateway,
    offline_s: Annotated[int, Range(0, 315_360_000)] = 86_400,
    pattern: str = "*",
    discard: bool = False,
    dry_run: bool = False,
) -> Pruned:
    """Delete the sessions that have been offline for so long since the gateway's start, and whose client ids match.

    Those of declared destinations stay. One with queued messages is deleted only with `discard`.
    """
    rows = gateway.ask(
        commands.abandoned, client_id=pattern, older_than_ms=1000 * offline_s, force=discard, dry_run=dry_run
    )
    return {
        "removed": [row for row in rows if discard or not row["queued"]],
        "kept": [row for row in rows if not discard and row["queued"]],
    }


@operation("POST", "/session/owner", OPERATOR, control="reassign")
def reassign(gateway: Gateway, client_id: str, user: str) -> Any:
    """Give a session and its queue to another user, or to none."""
    return gateway.ask(commands.reassign, client_id=session_named(gateway, client_id), user=user)


@operation("POST", "/session/ignore", OPERATOR)
def ignore(gateway: Gateway, client_id: str, ignored: bool = True) -> bool:
    """Take an undeclared session out of the report's verdict and of health, also for the past; or put it back."""
    await_commit(gateway, gateway.ask(commands.ignore, client_id=session_named(gateway, client_id), ignored=ignored))
    return ignored


def session_named(gateway: Gateway, name: str) -> str:
    """Return the session id that a name stands for: itself, or that of the collector, output or source so named.

    Raises RefusedError if the collector has several sessions.
    """
    try:
        rules = load(gateway.sources).all_collectors
        rule = next((rule for rule in rules if rule.name in (name, output_id(name))), None)
    except SettingsError:  # sessions can be managed without valid settings
        return name
    if rule is None:
        return _session_of_source(gateway, name)
    if {name, output_id(name)} <= {other.name for other in rules}:
        gateway.warn(f"a program and a database are both called {name}; for the database, write {output_id(name)}")
    try:
        rows = list_.function(gateway)
        names = [row["client_id"] for row in rows]
        candidates = [
            row["client_id"] for row in rows if row["persistent"] and row.get("user") in (rule.name, None, "")
        ]
    except NoBrokerError:
        try:
            names = candidates = queue_names(gateway.data_dir / "forebay.db")
        except QueueError:
            return name
    # A failover collector uses the session of the main one, whose id is the pattern itself until a client claims it.
    own = [
        candidate for candidate in candidates if not candidate.startswith("$") and matches(candidate, rule.client_id)
    ]
    if name in names or not own:
        return name
    if len(own) > 1:
        raise RefusedError(
            f"the collector {name} has {len(own)} sessions: expected one of {', '.join(sorted(own)[:10])}"
        )
    return own[0]


def _session_of_source(gateway: Gateway, name: str) -> str:
    try:
        gateway.ask(commands.session, client_id=name)
    except NoBrokerError:
        return name
    except RefusedError:
        source = look_up(gateway, name)
        if source is not None and len(source["clients"]) == 1:
            return source["clients"][0]["client_id"]
    return name
