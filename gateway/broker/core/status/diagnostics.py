"""Data for the doctor: clients, queues and the routes of published topics.

The router calls ``facts``. Its rows are generators, so the core may change between two rows: they iterate over copies,
and skip what has ended. ``now`` is monotonic ms.
"""

from collections.abc import Iterator
from typing import Final

from mypy_extensions import i64

from gateway.broker.core.client.engine_reader import target_of
from gateway.broker.core.client.engine_state import engine_of
from gateway.broker.core.client.policy import has_trusted_user, reader_of
from gateway.broker.core.model.backlog import STAGED
from gateway.broker.core.model.broker_state import Core
from gateway.broker.core.model.client_history import DENIED, NAME_CHARS_MAX, ClientHistory
from gateway.broker.core.model.session import Group, Route, Session, Target
from gateway.broker.core.outbound.permissions import application_rule_of
from gateway.broker.core.routing.route_cache import route_of
from gateway.broker.core.status import report
from gateway.common.base.commands import is_from_host
from gateway.common.base.limits import NEVER, users_of
from gateway.common.base.name_patterns import matches
from gateway.common.status import diagnostics
from gateway.mqtt.packets import V5

TOPICS_MAX: Final = 2000  # looked up for one report; each costs a few microseconds of the event loop
UPLINK_RATE_MS: Final = 20_000  # a shorter time would take a burst for the rate


def facts(core: Core, now: i64, collector_ids: list[str] | None = None) -> diagnostics.CoreFacts:
    flush = core.flush
    topics, left_out = known_topics(core)
    return diagnostics.CoreFacts(
        client_rows(core, now),
        session_rows(core, now, collector_ids),
        route_rows(core, topics),
        left_out,
        revoked_rows(core),
        flush.evicted if flush is not None else 0,
        core.refused_logins.recent(now),
    )


def revoked_rows(core: Core) -> Iterator[tuple[str, str]]:
    """Yield the persistent sessions whose user was removed."""
    for session in list(core.sessions.values()):
        if (
            session.durable
            and not session.policy.internal
            and users_of(core.limits, session.realm).is_removed(session.user, session.auth_method)
        ):
            yield session.client_id, session.user


def client_rows(core: Core, now: i64) -> Iterator[diagnostics.Client]:
    for record in list(core.client_records.values()):
        yield client_row(core, record, now)


def session_rows(core: Core, now: i64, collector_ids: list[str] | None) -> Iterator[diagnostics.Session]:
    for client_id in list(core.sessions):
        session = core.sessions.get(client_id)
        if session is None or session is engine_of(core).writer:
            continue
        if collector_ids is None or not only_publishes(core, session, collector_ids):
            yield session_row(core, session, now)
    for share in list(core.groups):
        group = core.groups.get(share)
        if group is not None:
            yield group_row(core, group, now)


def only_publishes(core: Core, session: Session, collector_ids: list[str]) -> bool:
    """Tell whether a session has nothing to check: it is a device's, is not persistent, and gets at most commands."""
    record = core.client_records.get(session.client_id)
    if session.durable or record is None or record.topics is None:
        return False
    # a subscription may have been refused
    if record.suback_codes is not None and len(record.suback_codes) > len(session.subscriptions):
        return False
    if not all(is_from_host(filter) for filter in session.subscriptions):
        return False
    return not any(matches(session.client_id, pattern) for pattern in collector_ids)


def client_row(core: Core, record: ClientHistory, now: i64) -> diagnostics.Client:
    session = core.sessions.get(record.client_id)
    since: i64 = now - max(record.connected_at, record.left_at)
    return diagnostics.Client(
        client_id=record.client_id,
        peer=record.peer,
        user=record.user,
        version={3: "3.1", 4: "3.1.1", 5: "5.0"}.get(record.version, "?"),
        connected=record.left_at == 0,
        since_ms=since,
        assigned=record.assigned,
        is_gateway=record.is_gateway,
        times_trusted=record.version == V5 and session is not None and has_trusted_user(core.limits, session),
        clean=record.clean,
        keep_alive_s=record.keep_alive_s,
        expiry_s=record.expiry_s if record.expiry_s >= 0 else None,
        max_packet=record.max_packet or None,
        connects=record.connects,
        quarrels=record.recent_takeovers(now),
        rival=record.takeover_address,
        silences=record.timeouts,
        rejections=record.recent_rejections(now),
        rejection=record.rejection,
        asked=dict(record.suback_codes) if record.suback_codes is not None else {},
        asked_more=record.suback_codes_truncated,
        publishes=record.topics is not None,
        topics_more=record.topics_truncated,
        all_denied=all_denied(record),
        largest=record.largest,
        message_expiry_s=record.message_expiry_s if record.message_expiry_s >= 0 else None,
    )


def all_denied(record: ClientHistory) -> bool:
    topics = record.topics
    if topics is None or record.topics_truncated:
        return False
    for topic, qos_bits in topics.items():
        if not qos_bits & DENIED and not topic.startswith("$"):
            return False
    return True


def session_row(core: Core, session: Session, now: i64) -> diagnostics.Session:
    record = core.client_records.get(session.client_id)
    unacked_ms: i64 = 0
    for delivery in session.inflight.by_id.values():
        if delivery.state >= STAGED and delivery.sent_at and delivery.uses_window_slot:
            unacked_ms = max(unacked_ms, now - delivery.sent_at)
    oldest = session.inflight.oldest_sent()
    stuck = oldest.message if oldest is not None and oldest.message.offset else None  # only a stored message counts
    row = report.session_row(core, session, now, brief=True)
    return diagnostics.Session(
        client_id=session.client_id,
        connected=row["connected"],
        persistent=row["persistent"],
        application=application_rule_of(core, session) is not None,
        expiry_s=None if session.expiry_s == NEVER else session.expiry_s,
        granted_s=session.min_expiry_s,
        subscriptions={filter: subscription.qos for filter, subscription in session.subscriptions.items()},
        inflight=row["inflight"],
        window=row["window"],
        unacked_ms=unacked_ms,
        stuck_ends=record.stuck_ends
        if stuck is not None and record is not None and record.stuck_offset == stuck.offset
        else 0,
        stuck_position=0 if stuck is None else stuck.offset,
        stuck_topic="" if stuck is None else stuck.topic.decode()[:NAME_CHARS_MAX],
        queued=row["queue_messages"],
        queued_bytes=row["queue_bytes"],
        rate=rate_of(session, record, now),
        max_bytes=int(session.limits.full_bytes) or row.get("max_bytes"),
        max_age_s=row.get("max_age_s"),
        drain_rate=session.limits.drain_rate,
        drops=row["drops"],
        queues_qos0=session.policy.upgrades(""),
        keeps_queue=session.policy.keeps_queue,
        unsubscribed=session.policy.unsubscribed_messages(now),
    )


def rate_of(session: Session, record: ClientHistory | None, now: i64) -> float | None:
    """Return the matched messages per second since the last connect or disconnect; None = unknown."""
    if record is None:
        return uplink_rate(session, now) if session.policy.connects_out else None
    elapsed_ms: i64 = now - max(record.connected_at, record.left_at)
    if elapsed_ms < 1000:
        return None
    return 1000.0 * float(session.routed_count - record.routed_count) / float(elapsed_ms)


def uplink_rate(session: Session, now: i64) -> float | None:
    """An uplink has no client history, so its rate counts from its first message of this run."""
    elapsed_ms: i64 = now - session.limits.entered_since
    if session.limits.entered == 0 or elapsed_ms < UPLINK_RATE_MS:
        return None
    return 1000.0 * float(session.limits.entered - 1) / float(elapsed_ms)


def group_row(core: Core, group: Group, now: i64) -> diagnostics.Session:
    row = report.group_row(core, group, now)
    return diagnostics.Session(
        client_id=row["client_id"],
        kind="group",
        connected=row["connected"],
        persistent=row["persistent"],
        subscriptions={group.filter: group_qos(group)},
        members=tuple([session.client_id for session in group.members]),
        inflight=row["inflight"],
        window=row["window"],
        queued=row["queue_messages"],
        queued_bytes=row["queue_bytes"],
        max_bytes=row.get("max_bytes"),
        max_age_s=row.get("max_age_s"),
    )


def group_qos(group: Group) -> int:
    return max([subscription.qos for subscription in group.options.values()]) if group.options else 0


def known_topics(core: Core) -> tuple[list[tuple[ClientHistory, str, int]], int]:
    """Sample published topics and their QoS bits evenly across clients; also return the number omitted."""
    publishers = [record for record in core.client_records.values() if record.topics]
    share = max(1, TOPICS_MAX // max(1, len(publishers)))
    rows: list[tuple[ClientHistory, str, int]] = []
    left_out = 0
    for record in publishers:
        topics = record.topics
        if topics is None:
            continue
        count = 0
        for topic, qos_bits in topics.items():
            if count == share:
                left_out += len(topics) - count
                break
            count += 1
            rows.append((record, topic, qos_bits))
    return rows, left_out


def route_rows(core: Core, topics: list[tuple[ClientHistory, str, int]]) -> Iterator[diagnostics.Route]:
    for record, topic, qos_bits in topics:
        yield route_row(core, record, topic, qos_bits)


def route_row(core: Core, record: ClientHistory, topic: str, qos_bits: int) -> diagnostics.Route:
    route = route_of(core, topic)
    return diagnostics.Route(
        publisher=record.client_id,
        topic=topic,
        qos=tuple([qos for qos in (0, 1, 2) if qos_bits >> qos & 1]),
        sparkplug=route.source is not None,
        closed=route.is_blocked or (qos_bits & DENIED) != 0,
        expiry_s=record.expiries.get(topic, -1) if record.expiries is not None else -1,
        targets=dict([name_and_qos(target) for target in receivers_of(core, route)]),
    )


def receivers_of(core: Core, route: Route) -> list[Target]:
    """Return the route's targets, with the external log engine replaced by the sessions that read from it."""
    receivers: list[Target] = []
    for target in [*route.targets, *route.groups]:
        connection = None if target.session is None else target.session.connection
        if connection is not None and connection.is_topic_browser:  # the topic browser is no collector
            continue
        if target.session is None or target.session is not engine_of(core).writer:
            receivers.append(target)
            continue
        for session in core.by_sid.values():
            reader = reader_of(session)
            found = None if reader is None else target_of(core, session, reader, route.topic)
            if found is not None:
                receivers.append(found)
    return receivers


def name_and_qos(target: Target) -> tuple[str, int]:
    session = target.session
    group = target.group
    qos = target.qos if group is None else group_qos(group)
    if session is not None:
        return session.client_id, qos
    return "" if group is None else group.share, qos
