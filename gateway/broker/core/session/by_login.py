"""Give a collector that is known by its login its session, whatever client id it has.

As in failover.py, the id in its CONNECT is replaced by that of the session. Four rules protect the queue:

- A client without a persistent session, such as a tool that borrows the login, keeps its own id.
- A client with an unknown id is refused while another has the session.
- A login that other persistent sessions share does not tell which client is the collector.
- Each change to an unknown id is recorded, and raises an alarm.
"""

from mypy_extensions import i64

from gateway.broker.core.log.queue_age import age_of
from gateway.broker.core.model.broker_state import Core
from gateway.broker.core.model.collector_clients import META_PREFIX, Replacement
from gateway.broker.core.model.session import Connection, Session
from gateway.broker.core.session import failover, stored_state
from gateway.common.base.identity import UNVERIFIED, quoted
from gateway.common.base.limits import Collector, is_client_id_enough, users_of
from gateway.common.base.name_patterns import matches
from gateway.mqtt.packets import Connect


def name_without_logins(core: Core, connect: Connect) -> None:
    """On a gateway without logins and rules, a client id is enough: its client counts as that collector's user."""
    if not is_client_id_enough(core.limits):
        return
    for collector in core.limits.declared:
        if not collector.is_output and connect.client_id == collector.client_id:
            connect.username = collector.user
            return


def collector_of(core: Core, connection: Connection, connect: Connect) -> Collector | None:
    """Return the collector that is known by the login of an authenticated client."""
    if connection.auth_method == UNVERIFIED or users_of(core.limits, connection.realm) is not core.limits.users:
        return None
    for collector in core.limits.declared:
        if collector.by_login and collector.user == connect.username:
            return None if is_shared(core, collector) else collector
    return None


def is_shared(core: Core, collector: Collector) -> bool:
    """Tell whether other programs use the login. With generated ids, their sessions are those of the collector."""
    if collector.generates_id or "*" in collector.client_id or "?" in collector.client_id:
        return False
    for session in core.by_sid.values():
        if session.durable and session.user == collector.user and session not in core.collectors:
            if not is_declared_id(collector, session.client_id):
                return True
    return False


def redirect(core: Core, collector: Collector, connect: Connect) -> str:
    """Give a client the id of its collector's session. Return why it is refused instead, or ""."""
    session = core.sessions.get(failover.session_id(core, collector))
    if session is None or not wants_queue(collector, session, connect):
        return ""
    own = core.sessions.get(connect.client_id)
    if own is not None and own.durable and own.user == collector.user:
        return ""  # it drains that first; client/declared.py then makes it reconnect
    present_id = core.collector_clients.client_ids.get(collector.user, session.client_id)
    if session.connection is not None and connect.client_id != present_id:
        return f"the client {quoted(present_id)} is connected with this login; each collector needs its own"
    connect.client_id = session.client_id
    return ""


def wants_queue(collector: Collector, session: Session, connect: Connect) -> bool:
    """Tell whether a client that the declaration does not name is to get the collector's session."""
    if not connect.client_id or is_declared_id(collector, connect.client_id):
        return False
    if not connect.clean_start:
        return True
    if not session.policy.keeps_queue:
        return False  # its clean start would delete the queue
    if connect.properties is not None and connect.properties.session_expiry_interval > 0:
        return True
    # No persistent client has used the session, so this may be the collector with a wrong setting.
    return collector.generates_id and session.must_resubscribe


def is_declared_id(collector: Collector, client_id: str) -> bool:
    return matches(client_id, collector.client_id) or matches(client_id, collector.failover)


def note_client(core: Core, collector: Collector, connect: Connect, own_id: str, peer: str, now: i64) -> None:
    """Record who gets the session, before it is admitted. ``own_id`` is the id that its CONNECT had."""
    clients = core.collector_clients
    former_id = clients.client_ids.get(collector.user, "")
    if former_id == own_id or not own_id or not is_declared_id(collector, connect.client_id):
        return
    clients.client_ids[collector.user] = own_id
    core.open_commit.put_meta(META_PREFIX + collector.user, own_id)
    session = core.sessions.get(connect.client_id)
    if session is None or is_declared_id(collector, own_id):
        return
    core.log_lines.append(f"client {quoted(own_id)} from {peer} gets the queue of the collector {collector.user}")
    is_first = not former_id and collector.generates_id and session.must_resubscribe
    stored_state.set_must_resubscribe(core, session, True, now)
    if not is_first and collector.user not in clients.replacements:
        age_ms: int = max([0, *[age_of(core, backlog, now) for backlog in session.backlogs()]])
        clients.replacements[collector.user] = Replacement(
            collector.user,
            own_id,
            peer,
            former_id or session.client_id,
            int(session.backlog_length()),
            core.utc_at(now) - age_ms,
        )
