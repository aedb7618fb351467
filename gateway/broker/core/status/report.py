"""Build the broker's status and the rows of ``forebay sessions``.

The router and the ports call these functions on the event loop; they change nothing. The keys are released JSON fields,
declared in the TypedDicts of ``gateway.common.status``. ``backlog.count`` includes inflight messages and omits
unreadable ones, whereas the reported queue does the opposite. ``now`` is monotonic ms.
"""

from collections.abc import Iterator

from mypy_extensions import i64

from gateway.broker.core.log import quota_shares
from gateway.broker.core.log.priority_queues import drops
from gateway.broker.core.log.queue_age import age_of
from gateway.broker.core.model.backlog import PRIORITY_SID_STEP, QOS0_QUEUE, Backlog, Delivery
from gateway.broker.core.model.broker_state import Core
from gateway.broker.core.model.session import Group, Session
from gateway.broker.core.outbound.drain_stats import eta_s, rate_of
from gateway.broker.core.outbound.flush_policy import NAMES
from gateway.broker.core.pressure import full_store
from gateway.broker.core.status import history
from gateway.common.base.identity import UNVERIFIED
from gateway.common.base.limits import NEVER
from gateway.common.status.broker import CoreStatus, DelayedStatus, DrainStatus
from gateway.common.status.sessions import PriorityRow, SessionRow, SubscriptionRow
from gateway.common.status.store import StoreDetails


def status(core: Core, now: i64, brief: bool = False) -> CoreStatus:
    """Return the broker's status. With ``brief``, figures that need a pass over all sessions are 0."""
    messages = 0
    size = 0
    inflight = 0
    persistent = 0
    connected = 0
    for session in [] if brief else list(core.by_sid.values()):
        inflight += len(session.inflight)
        connected += 1 if session.connection is not None else 0
        persistent += 1 if session.durable else 0
        messages += queued(session)
        size += queued_bytes(session)
    for group in core.groups.values():
        if group.backlog is not None:
            messages += group.backlog.count + group.backlog.unreadable() - len(group.backlog.inflight)
            size += group_bytes(group.backlog)
    counters = core.counters.snapshot()
    return {
        "connections": len(core.connections),
        "sessions": {"total": len(core.by_sid), "connected": connected, "persistent": persistent},
        "queue": {"messages": messages, "bytes": size, "oldest_ms": oldest(core, now)},
        "inflight": inflight,
        "waiting_bytes": core.memory.queued_bytes,
        "drain": drain_row(core),
        "retained": len(core.retained),
        "delayed": delayed_row(core, now),
        "subscriptions": len(core.subscriptions),
        "parked": len(core.paused_connections),
        "store": {
            **full_store.status(core, brief),
            "segments": len(core.log.segments),
            "kept_bytes": core.log.retained_bytes if core.limits.log_keep_bytes else 0,
            "history": history.status(core, now, brief),
            "error": core.health.error or None,
            "read_errors": core.read_errors.failed_at != 0,
            "unreadable_messages": sum([backlog.unreadable() for backlog in core.read_errors.backlogs_with_gaps]),
        },
        "counters": {name: value for name, value in counters.items() if not name.startswith("dropped.")},
        "drops": core.counters.drops(0),
    }


def store_details(core: Core, now: i64) -> StoreDetails:
    """Return what a brief status lacks of the store. Whom eviction would hit matters only once it is half full."""
    quota = core.quota
    is_filling = quota.full or quota.evicting or 2 * quota.without_history() >= core.limits.store_bytes_max
    return {
        "evict_from": full_store.at_risk(core) if is_filling else [],
        "shares": quota_shares.status(core),
        "history": history.status(core, now),
    }


def delayed_row(core: Core, now: i64) -> DelayedStatus:
    waiting = core.delayed
    return {
        "messages": len(waiting.rows),
        "bytes": waiting.bytes,
        "next_ms": max(0, waiting.order[0][0] - now) if waiting.order else None,
    }


def drain_row(core: Core) -> DrainStatus:
    """Summarize the draining queues: their number, total rate and longest ETA."""
    rates = [rate for session in core.periodic.drains if (rate := rate_of(core, session)) is not None]
    etas = [eta_s(core, session) for session in core.periodic.drains]
    known = [eta for eta in etas if eta is not None]
    return {
        "sessions": len(etas),
        "messages_s": sum(rates),
        "eta_s": max(known) if known and len(known) == len(etas) else None,
    }


def plain_backlog(session: Session) -> Backlog | None:
    """Return a session's only durable queue if all its messages are unsent, else None. This is a fast path for the
    common case.
    """
    backlog = session.backlog
    if backlog is None or session.has_several_queues():
        return None
    return None if session.inflight.by_id or backlog.gaps else backlog


def queued(session: Session) -> int:
    waiting: int = len(session.queue.qos12) + len(session.queue.qos0) + session.queue.prioritized
    plain = plain_backlog(session)
    if plain is not None:
        return waiting + plain.count
    backlogs = session.backlogs()
    if backlogs:
        waiting += sum([backlog.count + backlog.unreadable() for backlog in backlogs]) - len(
            in_flight(session, backlogs)
        )
    return waiting


def queued_bytes(session: Session) -> int:
    size: int = session.queue.bytes
    plain = plain_backlog(session)
    if plain is not None:
        return size + max(0, plain.bytes)
    backlogs = session.backlogs()
    if backlogs:
        size += waiting_bytes(backlogs, in_flight(session, backlogs))
    return size


def in_flight(session: Session, backlogs: list[Backlog]) -> list[Delivery]:
    """Return the unacknowledged deliveries from these queues."""
    return [
        delivery
        for delivery in session.inflight.by_id.values()
        if delivery.is_unsettled() and delivery.backlog in backlogs
    ]


def group_bytes(backlog: Backlog) -> int:
    return waiting_bytes([backlog], list(backlog.inflight))


def waiting_bytes(queues: list[Backlog], sent: list[Delivery]) -> int:
    """Return the unsent bytes of these queues. After a loss of records of unknown size, the value may be too low."""
    return max(
        0, sum([int(backlog.bytes) for backlog in queues]) - sum([int(delivery.message.size) for delivery in sent])
    )


def priority_rows(core: Core, session: Session) -> list[PriorityRow]:
    """Report queue size and drops per priority, highest first; 0 is the default priority."""
    rows: list[PriorityRow] = []
    for priority_queue in session.priority_queues or []:
        memory = [*priority_queue.qos0, *priority_queue.qos12]
        count: int = len(memory)
        size: int = sum([delivery.message.size for delivery in memory])
        sid = session.sid + PRIORITY_SID_STEP * priority_queue.priority
        lost = core.counters.dropped(sid) + core.counters.dropped(
            session.sid + PRIORITY_SID_STEP * (priority_queue.priority + QOS0_QUEUE)
        )
        for backlog in (priority_queue.backlog, priority_queue.qos0_backlog):
            if backlog is not None:
                sent = in_flight(session, [backlog])
                count += backlog.count - len(sent)
                size += waiting_bytes([backlog], sent)
        rows.append(
            {"priority": priority_queue.priority, "queue_messages": count, "queue_bytes": size, "dropped": lost}
        )
    return rows


def oldest(core: Core, now: i64) -> int:
    """Return the age in ms of the oldest segment that a queue still needs, or of an older message that is set aside."""
    for segment in core.log.segments.values():
        return max(
            [
                0,
                now - segment.first_commit_at,
                *[age_of(core, session.unsubscribed_backlog, now) for session in core.collectors],
            ]
        )
    return 0


def longest(core: Core, most: int, now: i64) -> list[SessionRow]:
    """Summarize up to ``most`` sessions and groups, sorted by queue length, persistence and name."""
    found = [(-queued(session), not session.durable, session.client_id, False) for session in core.sessions.values()]
    for share, group in core.groups.items():
        backlog = group.backlog
        found.append(
            (len(backlog.inflight) - backlog.count if backlog is not None else 0, backlog is None, share, True)
        )
    found.sort()
    rows: list[SessionRow] = []
    for _, _, name, is_group in found[:most]:
        if is_group:
            rows.append(group_row(core, core.groups[name], now))
        else:
            rows.append(session_row(core, core.sessions[name], now, brief=True))
    return rows


def session_rows(core: Core, now: i64, without: set[str] | None = None) -> Iterator[SessionRow]:
    """Iterate over sessions and groups, skipping those that end in the meantime."""
    for client_id in list(core.sessions):
        session = core.sessions.get(client_id)
        if session is not None and (without is None or client_id not in without):
            yield session_row(core, session, now)
    for share in list(core.groups):
        group = core.groups.get(share)
        if group is not None:
            yield group_row(core, group, now)


def _has_unverified_user(core: Core, session: Session) -> bool:
    """Tell whether its user name was accepted only because there was no password file."""
    if not session.user or session.policy.internal or session.auth_method != UNVERIFIED:
        return False
    if session.policy.keeps_queue:  # it admits no unverified client
        return False
    realm = core.limits.realms.get(session.realm)
    return realm is None or not realm.trusts_names


def session_row(core: Core, session: Session, now: i64, brief: bool = False) -> SessionRow:
    """Describe a session; ``brief`` only counts its subscriptions and omits the priorities."""
    connection = session.connection
    age = max([0, *[age_of(core, backlog, now) for backlog in session.backlogs()]])
    record = core.client_records.get(session.client_id)
    return {
        "client_id": session.client_id,
        "kind": "session",
        "user": None if session.policy.internal else session.user or None,
        "user_unverified": _has_unverified_user(core, session),
        "connected": connection is not None,
        "peer": connection.peer if connection is not None else None,
        "encrypted": connection is not None and connection.is_encrypted,
        "version": {3: "3.1", 4: "3.1.1", 5: "5.0"}.get(session.version, "?"),
        "persistent": session.durable,
        "expiry_s": "never" if session.expiry_s == NEVER else session.expiry_s,
        "expires_in_ms": max(0, session.expires_at - now) if session.expires_at else None,
        "subscriptions": len(session.subscriptions) if brief else subscription_rows(session),
        "queue_messages": queued(session),
        "queue_bytes": queued_bytes(session),
        "oldest_ms": age,
        "inflight": len(session.inflight),
        "window": connection.window if connection is not None else 0,
        "path": NAMES[connection.flush.path] if connection is not None else None,
        "awaiting_rel": len(session.awaiting_pubrel),
        "drain_rate": session.limits.drain_rate or None,
        "drained_s": rate_of(core, session),
        "eta_s": eta_s(core, session),
        "max_bytes": session.limits.max_bytes or None,
        "max_age_s": session.limits.max_age_ms // 1000 or None,
        "matched": session.routed_count,
        "acknowledged": session.delivered_count,
        "published": 0 if record is None else int(record.messages),
        "published_s": 0.0 if record is None else record.rate(now),
        "will_pending": session.will_at != 0,
        "drops": drops(core, session),
        "priorities": [] if brief else priority_rows(core, session),
    }


def subscription_rows(session: Session) -> list[SubscriptionRow]:
    rows: list[SubscriptionRow] = []
    for subscription in session.subscriptions.values():
        row: SubscriptionRow = {
            "filter": subscription.filter,
            "qos": subscription.qos,
            "no_local": subscription.no_local,
            "retain_as_published": subscription.retain_as_published,
            "identifier": subscription.identifier,
        }
        rows.append(row)
    return rows


def group_row(core: Core, group: Group, now: i64) -> SessionRow:
    backlog = group.backlog
    age = age_of(core, backlog, now)
    return {
        "client_id": group.share,
        "kind": "group",
        "connected": any(session.connection is not None for session in group.members),
        "peer": None,
        "version": "",
        "persistent": backlog is not None,
        "expiry_s": 0,
        "expires_in_ms": None,
        "subscriptions": [
            {"filter": group.filter, "qos": 2, "members": [session.client_id for session in group.members]}
        ],
        "queue_messages": backlog.count + backlog.unreadable() - len(backlog.inflight) if backlog is not None else 0,
        "queue_bytes": group_bytes(backlog) if backlog is not None else 0,
        "oldest_ms": age,
        "inflight": len(backlog.inflight) if backlog is not None else 0,
        "window": 0,
        "awaiting_rel": 0,
        "drops": core.counters.drops(group.sid),
    }
