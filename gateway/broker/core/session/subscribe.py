"""SUBSCRIBE, UNSUBSCRIBE and the membership of shared groups.

The router calls ``on_subscribe`` and ``on_unsubscribe``. The gateway's own sessions use ``subscribe`` and
``unsubscribe`` directly, and ``withdraw`` runs at start-up and reload. These rules must hold:
- A subscription is in ``session.subscriptions``, in the index ``core.subscriptions`` (or in its group), and for a
  persistent session in the store. ``subscribe`` makes all its checks before it changes any of them.
- A persistent session gets its SUBACK or UNSUBACK after the commit. Retained messages follow the SUBACK.
- Changing the index invalidates the cached routes. Any other change of who gets a topic must raise
  ``core.subscriptions.generation``.
- Unsubscribing keeps a session's queued messages, but a group's queue ends with its last member.
"""

from typing import Final

from mypy_extensions import i64

from gateway.broker.core.log import history_scope, outcomes
from gateway.broker.core.log.durable_queue import end_backlog
from gateway.broker.core.log.prior_messages import begin_prior_messages
from gateway.broker.core.log.quota_shares import admits_subscription
from gateway.broker.core.model.backlog import Backlog
from gateway.broker.core.model.broker_state import Core
from gateway.broker.core.model.client_history import names_per_client
from gateway.broker.core.model.commit import SEND_RETAINED
from gateway.broker.core.model.session import Connection, Group, Session
from gateway.broker.core.outbound.retained_delivery import RETAINED_PENDING, pending_flag, start_retained
from gateway.broker.core.outbound.scheduler import send_queued
from gateway.broker.core.outbound.shared_subscriptions import redistribute, send_from_group, send_from_groups
from gateway.common.base.acl import Permissions
from gateway.common.base.topics import SHARE, Subscription, check_filter, overlap, split_share, without_share
from gateway.common.base.wording import first_few
from gateway.common.status.drop_reasons import SESSION_END
from gateway.mqtt.encode import encode
from gateway.mqtt.errors import PacketError, ProtocolError
from gateway.mqtt.packets import V5, Filter, Suback, Subscribe, Unsuback, Unsubscribe
from gateway.mqtt.reasons import (
    NO_SUBSCRIPTION_EXISTED,
    NOT_AUTHORIZED,
    PACKET_TOO_LARGE,
    QUOTA_EXCEEDED,
    TOPIC_FILTER_INVALID,
)

LISTED_FILTERS_MAX: Final = 10  # filters listed in one log line
V3_FAILURE: Final = 0x80  # the only failing SUBACK code before MQTT 5
# values of the Retain Handling option
RETAINED_ALWAYS: Final = 0
RETAINED_IF_NEW: Final = 1
RETAINED_NEVER: Final = 2
SUBSCRIBE_MS: Final = 3000  # how long a queue is held back for a client that does not subscribe


def check_request(connection: Connection, filters: list[str]) -> None:
    """Raise PacketError for a SUBSCRIBE or UNSUBSCRIBE that cannot be answered, before any of it takes effect."""
    if connection.version != V5:
        for filter in filters:
            if not check_filter(filter, 0):
                raise ProtocolError("misplaced wildcard in a topic filter")  # 3.1.1 [MQTT-4.7.1-3] [MQTT-4.8.0-1]
    elif connection.max_packet and len(encode(Suback(1, [0] * len(filters)), V5)) > connection.max_packet:
        raise PacketError(PACKET_TOO_LARGE, "the response would exceed its Maximum Packet Size")  # [MQTT-3.1.2-24]


def on_subscribe(core: Core, connection: Connection, session: Session, packet: Subscribe, now: i64) -> None:
    """Subscribe; send SUBACK after the commit, followed by the retained messages."""
    check_request(connection, [topic_filter.filter for topic_filter in packet.filters])
    identifier = 0
    properties = packet.properties
    if properties is not None and properties.subscription_identifiers:
        identifier = properties.subscription_identifiers[0]
    groups_before = len(session.groups)
    filters = [unshare(core, session, topic_filter) for topic_filter in packet.filters]
    # no echo of its own messages, and RETAIN as published
    if connection.connect is not None and connection.connect.bridge:
        filters = [
            Filter(
                topic_filter.filter,
                topic_filter.qos,
                no_local=not topic_filter.filter.startswith(SHARE),
                retain_as_published=True,
                retain_handling=RETAINED_ALWAYS,
            )
            for topic_filter in filters
        ]
    reasons = [subscribe(core, connection.version, session, topic_filter, identifier) for topic_filter in filters]
    if connection.client_record is not None:
        limit = names_per_client(core.client_records)
        for topic_filter, reason in zip(filters, reasons, strict=True):
            connection.client_record.subscribed(topic_filter.filter, reason, limit)
    suback = encode(Suback(packet.packet_id, reasons), connection.version)
    if session.policy.keeps_queue:
        pause_until_suback(connection, now)  # messages may be waiting for this subscription
    backlog = session.backlog
    if backlog is not None and backlog.prior_messages is not None and not backlog.prior_messages.end:
        begin_prior_messages(
            core,
            session,
            backlog,
            [subscription for filter, subscription in session.subscriptions.items() if filter not in core.groups],
        )
    if session.durable:
        core.send_after_commit(connection, suback)
        if session.retained.new_subscriptions or connection.subscribe_by:
            core.run_after_commit(SEND_RETAINED, None, session, value=0, data=b"")
    else:
        core.send(connection, suback)
        send_retained(core, session, now)
    for group in session.groups[groups_before:]:
        send_from_group(core, group, now)  # messages queued while no member was connected


def unshare(core: Core, session: Session, topic_filter: Filter) -> Filter:
    """Apply ``own_filter``. The client has asked for a shared subscription, so it still gets no retained messages."""
    name = own_filter(core, session, topic_filter.filter)
    if name == topic_filter.filter:
        return topic_filter
    return Filter(name, topic_filter.qos, topic_filter.no_local, topic_filter.retain_as_published, RETAINED_NEVER)


def own_filter(core: Core, session: Session, filter: str) -> str:
    """Turn an undeclared shared subscription to a collector's declared topics into an ordinary one. Their messages are
    in its own queue, which a group would never empty.
    """
    if not session.policy.keeps_queue or filter in session.subscriptions or is_declared(core, session, filter):
        return filter
    try:
        plain_filter = without_share(filter)
    except ValueError:
        return filter
    return (
        plain_filter
        if any(overlap(plain_filter, declared) for declared in session.policy.declared_filters())
        else filter
    )


def subscribe(core: Core, version: int, session: Session, topic_filter: Filter, identifier: int) -> int:
    """Add one subscription and return its reason code."""
    refused = TOPIC_FILTER_INVALID if version == V5 else V3_FAILURE
    try:
        share, plain_filter = split_share(topic_filter.filter)
    except ValueError:
        return refused
    if not check_filter(plain_filter, core.limits.max_topic_levels):
        return refused
    if len(session.subscriptions) >= core.limits.max_subscriptions and topic_filter.filter not in session.subscriptions:
        return QUOTA_EXCEEDED if version == V5 else V3_FAILURE
    if share and topic_filter.no_local:
        raise ProtocolError("no local on a shared subscription")  # [MQTT-3.8.3-4]
    if session.permissions is not None and not session.permissions.grants(plain_filter, share != ""):
        core.log_lines.append(f"{session.client_id}: may not subscribe to {topic_filter.filter}")
        if session.durable and not share:
            outcomes.refused(core, session.sid, plain_filter)
        return NOT_AUTHORIZED if version == V5 else V3_FAILURE
    by_client = session.connection is not None and not session.policy.internal  # the others come from the settings
    if (
        session.durable
        and by_client
        and topic_filter.filter not in session.subscriptions
        and not admits_subscription(core, topic_filter.filter)
    ):
        return QUOTA_EXCEEDED if version == V5 else V3_FAILURE
    qos = max(session.policy.min_qos, min(topic_filter.qos, session.policy.max_qos))
    subscription = Subscription(
        session.sid,
        topic_filter.filter,
        qos,
        topic_filter.no_local,
        topic_filter.retain_as_published,
        topic_filter.retain_handling,
        identifier,
    )
    known = topic_filter.filter in session.subscriptions
    session.subscriptions[topic_filter.filter] = subscription
    if share:
        join(core, session, topic_filter.filter, plain_filter, subscription)
    else:
        core.subscriptions.add(subscription)
        handling = topic_filter.retain_handling
        if handling == RETAINED_ALWAYS or (handling == RETAINED_IF_NEW and not known):
            session.retained.subscribed(subscription, known)
            if session.durable and qos:
                subscription.flagged = core.retained.peek(core.retained.scan(topic_filter.filter)) is not None
    if session.durable:
        history_scope.note_subscriptions(core, session)
        outcomes.subscribed(core, core.groups[topic_filter.filter].sid if share else session.sid)
        options = subscription.options
        if subscription.flagged:  # a restart must still send its retained messages
            options |= RETAINED_PENDING
        if known:
            options |= pending_flag(session, topic_filter.filter)
        core.open_commit.put_subscription(session.sid, topic_filter.filter, options, identifier)
        core.open_commit.make_urgent()
    session.policy.on_subscriptions_changed()
    return qos


def join(core: Core, session: Session, share: str, plain_filter: str, subscription: Subscription) -> None:
    group = core.groups.get(share)
    if group is None:
        group = new_group(core, core.next_sid, share, plain_filter)
        core.next_sid += 1
    if group.suspended() or session in core.collectors:
        core.subscriptions.generation += 1  # cached routes leave the group out, or do not upgrade QoS 0 for it
    if session not in group.members:
        group.members.append(session)
        session.groups.append(group)
    group.options[session.sid] = subscription
    if session.durable and group.backlog is None:
        group.backlog = Backlog(group.sid, core.log.next_offset - 1, group, shared=True)
        core.open_commit.put_session((group.sid, share, 1, 0, 0))  # the kind 1 is a group, which has no expiry
        core.dirty_backlog(group.backlog)
        register_group(core, group)  # invalidates the routes: the group is durable now


def new_group(core: Core, sid: int, share: str, plain_filter: str) -> Group:
    group = Group(sid, share, plain_filter)
    core.groups[share] = group
    core.group_by_sid[sid] = group
    register_group(core, group)
    return group


def register_group(core: Core, group: Group) -> None:
    """Add the group to the trie as one subscriber; QoS and options are applied per member."""
    core.subscriptions.add(Subscription(group.sid, group.filter, qos=2, no_local=False, retain_as_published=True))


def leave(core: Core, session: Session, group: Group, now: i64) -> None:
    if session in group.members:
        group.members.remove(session)
        session.groups.remove(group)
    group.options.pop(session.sid, None)
    if group.suspended():
        core.subscriptions.generation += 1
    if group.members:
        redistribute(core, group, now)
    else:
        end_group(core, group, now)


def end_group(core: Core, group: Group, now: i64) -> None:
    core.subscriptions.remove(group.filter, group.sid)
    core.groups.pop(group.share, None)
    core.group_by_sid.pop(group.sid, None)
    backlog = group.backlog
    if backlog is not None:
        end_backlog(core, backlog, SESSION_END, now)
        outcomes.ended(core, group.sid, group.share, [group.filter], now)
        core.open_commit.remove_session(group.sid, [])
        core.commit_lazily(now)
    core.counters.forget(group.sid)


def on_unsubscribe(core: Core, connection: Connection, session: Session, packet: Unsubscribe, now: i64) -> None:
    check_request(connection, packet.filters)
    reasons = [
        0
        if is_declared_share(core, session, filter) or unsubscribe(core, session, filter, now)
        else NO_SUBSCRIPTION_EXISTED
        for filter in [own_filter(core, session, requested) for requested in packet.filters]
    ]
    unsuback = encode(Unsuback(packet.packet_id, reasons), connection.version)
    if session.durable:
        core.send_after_commit(connection, unsuback)
    else:
        core.send(connection, unsuback)


def is_declared_share(core: Core, session: Session, filter: str) -> bool:
    """Tell whether this is a collector's declared shared subscription. It stays, as its queue would end with it."""
    return (
        session.policy.keeps_queue
        and filter in core.groups
        and filter in session.subscriptions
        and is_declared(core, session, filter)
    )


def is_declared(core: Core, session: Session, filter: str) -> bool:
    return any(collector.user == session.user and filter in collector.filters for collector in core.limits.declared)


def unsubscribe(core: Core, session: Session, filter: str, now: i64) -> bool:
    subscription = session.subscriptions.pop(filter, None)
    if subscription is None:
        return False
    group = core.groups.get(filter)
    if group is not None:
        leave(core, session, group, now)
    else:
        core.subscriptions.remove(filter, session.sid)
    if subscription in session.retained.new_subscriptions:
        session.retained.unsubscribed(filter)
    if session.durable:
        history_scope.note_subscriptions(core, session)
        outcomes.subscribed(core, session.sid)
        core.open_commit.remove_subscription(session.sid, filter)
        core.open_commit.make_urgent()
    session.policy.on_subscriptions_changed()
    return True


def withdraw(core: Core, now: i64) -> None:
    """Check all subscriptions against changed ACL rules."""
    for session in list(core.by_sid.values()):
        if session.permissions is not None:
            withdraw_from(core, session, session.permissions, now)


def withdraw_from(core: Core, session: Session, permissions: Permissions, now: i64) -> None:
    """End the subscriptions that the rules do not allow; queued messages stay.

    A shared subscription with a queue is only suspended, because that queue would end with its last member.
    """
    if permissions.revoked:
        core.alarms.append(
            f"{session.client_id}: its user {session.user} was removed: "
            "the session keeps its queue but gets no new messages "
            "(see forebay sessions reassign and forebay sessions remove)"
        )
        return
    ended: list[str] = []
    for filter in list(session.subscriptions):
        try:
            share, plain_filter = split_share(filter)
        except ValueError:
            continue
        if permissions.grants(plain_filter, share != ""):
            continue
        group = core.groups.get(filter)
        if group is not None and group.backlog is not None and group.backlog.count:
            core.alarms.append(
                f"{session.client_id}: subscription suspended by the ACL: {filter}; the group keeps its queue"
            )
        elif unsubscribe(core, session, filter, now):
            ended.append(filter)
            record = core.client_records.get(session.client_id)
            if record is not None and session in core.collectors:  # so that its health names the cause
                record.subscribed(filter, NOT_AUTHORIZED, names_per_client(core.client_records))
            if session.durable:
                outcomes.withdrawn(core, session.sid if group is None else group.sid, plain_filter)
    if ended:
        listed = first_few(ended, LISTED_FILTERS_MAX)
        core.alarms.append(f"{session.client_id}: subscription removed by the ACL: {listed}")


def pause_until_suback(connection: Connection, now: i64) -> None:
    """Pause delivery until the next SUBACK: Telegraf hangs if messages precede its
    SUBACK.
    """
    connection.subscribe_by = now + SUBSCRIBE_MS
    connection.narrow_window(0)


def resume_delivery(core: Core, connection: Connection, session: Session, now: i64) -> None:
    connection.subscribe_by = 0
    connection.restore_window()
    send_queued(core, session, now)
    send_from_groups(core, session, now)


def send_retained(core: Core, session: Session, now: i64) -> None:
    """Continue after a SUBACK: end the pause of ``pause_until_suback``, and send the new subscriptions' retained
    messages.
    """
    connection = session.connection
    if connection is not None and connection.subscribe_by:
        resume_delivery(core, connection, session, now)
    start_retained(core, session, session.retained.take_fresh(), now)
