"""Sessions of declared collectors, created before their first connection so that no message is missed.

Such a session has ``must_resubscribe`` set: its first CONNACK says Session Present 0, which makes the client subscribe.
If the collector generates its client id, the session is stored under the id's pattern until a matching client claims
it.

The router calls ``ensure`` at start-up, after a reload and after changes to sessions, so it must be safe to repeat. It
never ends a session that has queued messages. With ``keep_queue``, a collector's queue takes its declared topics
whatever it subscribes to. An output is a collector that the gateway runs itself.
"""

from typing import Final, final

from mypy_extensions import i64

from gateway.broker.core.client.policy import ClientPolicy, is_proven
from gateway.broker.core.model.broker_state import Core, SessionKind
from gateway.broker.core.model.policy import Policy
from gateway.broker.core.model.session import Session
from gateway.broker.core.outbound.permissions import permissions_for, set_realm, set_user
from gateway.broker.core.session import by_login, stored_state
from gateway.broker.core.session.lifecycle import disconnect, end_session, keep_offline, new_session
from gateway.broker.core.session.subscribe import subscribe, unsubscribe
from gateway.common.base.acl import DEFAULT_REALM
from gateway.common.base.identity import PASSWORD, UNVERIFIED
from gateway.common.base.limits import NEVER, Collector, users_of
from gateway.common.base.name_patterns import any_of, matches
from gateway.common.base.store_batch import Snapshot
from gateway.mqtt.packets import V5, Filter
from gateway.mqtt.reasons import ADMINISTRATIVE_ACTION

RETURN_MS: Final = 5000  # for a collector to reconnect, before another client of its pattern gets its queue


def ensure(core: Core, now: i64) -> None:
    """Create the missing sessions, and give each its declaration. Call at start-up and after a reload."""
    for session in list(core.sessions.values()):
        if (
            session.must_resubscribe
            and session.connection is None
            and not session.backlog_length()
            and is_abandoned(core, session)
        ):
            end_session(core, session, now)
    for collector in core.limits.declared:
        follow_client_id(core, collector, now)
    for collector, known in sessions_of(core):
        prepare(core, collector, known, now)
    assign(core)


def follow_client_id(core: Core, collector: Collector, now: i64) -> None:
    """Move a collector's session to its client id, if the settings have changed that. An engine's queue cannot move."""
    session = former_session(core, collector)
    if session is None or core.has_engine or core.kind_of(collector.client_id).reserved:
        return
    # A client that came with the new id too early has a session of its own, whose messages the queue has too.
    rivals = [
        other for other in core.sessions.values() if serves(other, collector) or other.client_id == collector.client_id
    ]
    if any(other.user != collector.user or other.backlog_length() > len(other.inflight) for other in rivals):
        return
    for other in rivals:
        end_for_queue(core, other, session, now)
    if session.connection is not None:
        disconnect(core, session.connection, ADMINISTRATIVE_ACTION, now, "its collector has another client id now")
    if session.sid not in core.by_sid:
        return
    core.log_lines.append(f"the session {session.client_id} is now {collector.client_id}")
    del core.sessions[session.client_id]
    session.client_id = collector.client_id
    core.sessions[session.client_id] = session
    core.subscriptions.generation += 1  # permissions can depend on the client id
    core.log.history.is_declared.pop(session.sid, False)
    stored_state.set_must_resubscribe(core, session, must_resubscribe=True, now=now)
    core.store_session(session, session.expires_at)
    core.open_commit.make_urgent()


def former_session(core: Core, collector: Collector) -> Session | None:
    """Return the session that has a collector's queue under an id which is no longer the collector's."""
    own = [session for session in core.collectors if session.user == collector.user]
    if not own and collector.by_login:  # it was changed while the gateway was stopped, or removed and added again
        has_had_client = collector.user in core.collector_clients.client_ids  # else a used session is another program's
        own = [
            session
            for session in core.by_sid.values()
            if session.durable
            and session.user == collector.user
            and session.auth_method != UNVERIFIED
            and (has_had_client or session.must_resubscribe)
            and users_of(core.limits, session.realm) is core.limits.users
        ]
    if any(serves(session, collector) for session in own):
        return None
    # Collectors can share a user, or have none. Each keeps the session with its own id.
    unclaimed = [session for session in own if not any(serves(session, other) for other in core.limits.declared)]
    return unclaimed[0] if unclaimed else None


def end_for_queue(core: Core, other: Session, session: Session, now: i64) -> None:
    """End a session of a collector's user, so that its client gets the collector's ``session`` when it returns."""
    core.log_lines.append(f"{other.client_id}: ended, so that it gets the queue of {session.client_id}")
    if other.connection is not None:
        disconnect(core, other.connection, ADMINISTRATIVE_ACTION, now, "it gets its collector's queue")
    if other.sid in core.by_sid:
        end_session(core, other, now)


def recall_by_login(core: Core, session: Session, now: i64) -> None:
    """Bring a client to its collector's offline queue, if it had a session of its own before ``by_login`` was set."""
    for collector in core.limits.declared:
        if not collector.by_login or collector.user != session.user:
            continue
        for connection in core.connections:
            other = connection.session
            connect = connection.connect
            if other is None or connect is None or other.user != session.user or not other.durable:
                continue
            is_its_client = by_login.collector_of(core, connection, connect) is not None
            if is_its_client and by_login.wants_queue(collector, session, connect) and not other.backlog_length():
                end_for_queue(core, other, session, now)
                return


def assign(core: Core) -> None:
    """Give each session the declaration of its collector, and take it from those that no longer have one."""
    found: dict[Session, Collector] = {}
    for collector, session in sessions_of(core):
        if (
            session is not None
            and session.durable
            and session.user == collector.user
            and (is_proven(core.limits, session.auth_method) or session.must_resubscribe)
        ):
            found.setdefault(session, collector)
    for session in [*core.collectors, *found]:
        declare(core, session, found.get(session))


def admitted(core: Core, session: Session, now: i64) -> None:
    """Apply the declarations if a collector has just created or adopted a session."""
    if session not in core.collectors and is_proven(core.limits, session.auth_method):
        for collector in core.limits.declared:
            if serves(session, collector):
                ensure(core, now)
                return


def sessions_of(core: Core) -> list[tuple[Collector, Session | None]]:
    """Find each collector's session: the one with its client id, or else the oldest persistent one that matches."""
    ids = any_of([collector.client_id for collector in core.limits.declared])
    candidates = sorted(
        [session for session in core.by_sid.values() if ids.match(session.client_id)],
        key=lambda session: (not session.durable, session.sid),
    )
    return [
        (
            collector,
            core.sessions.get(collector.client_id)
            or next((session for session in candidates if serves(session, collector)), None),
        )
        for collector in core.limits.declared
    ]


def is_abandoned(core: Core, session: Session) -> bool:
    """Tell whether the collector of a session was removed before it connected."""
    if session.policy.keeps_queue and session.auth_method == UNVERIFIED:
        return not any(
            collector.user == session.user and collector.client_id == session.client_id
            for collector in core.limits.declared
        )
    return session.permissions is not None and session.permissions.revoked


def prepare(core: Core, collector: Collector, session: Session | None, now: i64) -> None:
    """Create a collector's session, or update one that no client has used yet."""
    users = core.limits.users
    # Without a user, anyone could take the queue, unless its policy prevents that.
    protected = users.reserved.get(collector.client_id) == collector.user
    awaited = collector.keep_queue and collector.user not in users.removed
    auth_method = users.proof_for(collector.user)
    filters = filters_of(core, collector, auth_method)
    if not (protected or awaited) or not filters or core.kind_of(collector.client_id).reserved:
        return
    if session is not None and session.connection is not None and collector.keep_queue and not session.durable:
        disconnect(
            core, session.connection, ADMINISTRATIVE_ACTION, now, "a declared collector needs its client id for a queue"
        )
        session = None
    if session is None and collector.client_id not in core.sessions:
        session = create(core, collector, now)
        set_user(core, session, collector.user, auth_method)
    if (
        session is not None
        and session.must_resubscribe
        and session.connection is None
        and session.user == collector.user
    ):
        if session.auth_method == UNVERIFIED:
            set_user(core, session, collector.user, auth_method)
        if session.client_id == collector.client_id:
            declare(core, session, collector)
            add_filters(core, session, filters)
    if session is not None and collector.is_output:
        prepare_output(core, collector, session, now)


def prepare_output(core: Core, collector: Collector, session: Session, now: i64) -> None:
    """Give an output's session exactly its topics. Its process does not subscribe."""
    # a client had this id before the output was added
    if session.user != collector.user or session.auth_method != PASSWORD:
        if session.connection is not None:
            disconnect(core, session.connection, ADMINISTRATIVE_ACTION, now, "an output needs this client id")
        set_realm(core, session, DEFAULT_REALM)
        set_user(core, session, collector.user, PASSWORD)
    stored_state.set_must_resubscribe(
        core, session, must_resubscribe=False, now=now
    )  # or its queue would wait for a SUBSCRIBE
    add_filters(core, session, list(collector.filters))
    for filter in list(session.subscriptions):
        if filter not in collector.filters:
            unsubscribe(core, session, filter, now)


def declare(core: Core, session: Session, collector: Collector | None) -> None:
    """Give a session its collector's declaration; None takes it away."""
    policy = session.policy
    if isinstance(policy, ClientPolicy):
        policy.declare(collector, [] if collector is None else filters_of(core, collector, session.auth_method))


def serves(session: Session, collector: Collector) -> bool:
    """Tell whether a session can be this collector's."""
    # A collector can adopt a session without a user.
    may_own = session.user == collector.user or (session.durable and not session.user and not session.policy.internal)
    return may_own and matches(session.client_id, collector.client_id)


def filters_of(core: Core, collector: Collector, auth_method: int) -> list[str]:
    """Return the filters to queue. A Sparkplug host gets its data from the replay instead.

    The permission to write STATE only suggests a host. A kept queue needs the proof, which is the client's will.
    """
    if collector.keep_queue:
        return list(collector.filters)
    permissions = permissions_for(core, collector.client_id, collector.user, auth_method)
    is_host = permissions is not None and any(permissions.may_write(topic) for topic in core.limits.host_topics)
    return [filter for filter in collector.filters if not (is_host and filter.startswith("spBv1.0/"))]


def create(core: Core, collector: Collector, now: i64) -> Session:
    """Create a collector's offline session, which never expires."""
    session = new_session(core, collector.client_id, durable=True)
    stored_state.set_must_resubscribe(core, session, must_resubscribe=True, now=now)
    session.expiry_s = NEVER
    keep_offline(core, session, now)
    core.open_commit.make_urgent()
    core.log_lines.append(f"{session.client_id}: session created for the collector {collector.user}")
    return session


def add_filters(core: Core, session: Session, filters: list[str]) -> None:
    for filter in filters:
        if filter not in session.subscriptions:
            # its own SUBSCRIBE gets retained messages
            subscribe(
                core,
                V5,
                session,
                Filter(filter, qos=1, no_local=False, retain_as_published=False, retain_handling=2),
                0,
            )


def reconnect_successor(core: Core, session: Session, now: i64) -> None:
    """Make a client reconnect that came under a new id while the former connection still held the kept queue."""
    for collector in core.limits.declared:
        if collector.user != session.user or not matches(session.client_id, collector.client_id):
            continue
        for connection in core.connections:
            other = connection.session
            if (
                other is not None
                and not other.durable
                and connection.auth_method != UNVERIFIED
                and serves(other, collector)
            ):
                core.log_lines.append(f"{other.client_id}: closed, so that it gets the queue of {session.client_id}")
                disconnect(core, connection, ADMINISTRATIVE_ACTION, now, "its collector's queue has become free")
                return


@final
class Clients(SessionKind):
    def policy(self, core: Core, session: Session) -> Policy:
        return ClientPolicy(core, session)

    def restore(self, core: Core, snapshot: Snapshot) -> None:
        core.collector_clients.load(snapshot.meta)
        assign(core)  # before the wills of the last run are published

    def check(self, core: Core, now: i64) -> None:
        for session in list(core.collectors):
            policy = session.policy
            if not isinstance(policy, ClientPolicy):
                continue
            if session.connection is not None:
                policy.check(session.connection, now)
            elif policy.keeps_queue and policy.recalled_for != session.left_at and now - session.left_at >= RETURN_MS:
                policy.recalled_for = session.left_at
                reconnect_successor(core, session, now)
            elif now - session.left_at >= RETURN_MS:
                recall_by_login(core, session, now)
