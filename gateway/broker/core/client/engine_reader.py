"""Deliver messages from an external log engine (NATS or Kafka) to a session of the APPLICATION type.

The engine's port asks for ``room``, and passes that many messages to ``deliver``, which queues them in memory. Each
must end up in ``EngineState.settled``, from which the driver acknowledges it to the engine. The exception is a
disconnect: ``withdraw`` discards the pending messages, since the engine still has them. Here ``message.offset`` is a
position in the engine's log, not in the gateway's.
"""

from typing import Final, final

from mypy_extensions import i64

from gateway.broker.core.client.engine_state import Arrived, engine_of
from gateway.broker.core.log.arrival import adopt_time
from gateway.broker.core.log.durable_queue import new_delivery
from gateway.broker.core.log.priority_queues import in_memory, put
from gateway.broker.core.model.backlog import Backlog
from gateway.broker.core.model.broker_state import Core
from gateway.broker.core.model.message import Message
from gateway.broker.core.model.session import Session, Target
from gateway.broker.core.outbound.memory_queue import offer_qos0
from gateway.broker.core.outbound.permissions import application_rule_of
from gateway.broker.core.outbound.scheduler import send_queued
from gateway.broker.core.routing.route_cache import CACHED_TOPIC_BYTES_MAX, merge_subscriptions
from gateway.common.base.acl import covers
from gateway.common.base.limits import UNSET
from gateway.common.base.topics import Subscription, matches
from gateway.common.status.drop_reasons import ACL

CACHED_TOPICS_MAX: Final = 1024  # per connected reader: about 0.5 MB at most


@final
class EngineReader:
    """The state of an APPLICATION-type client that reads from an external log engine; its messages are queued in
    memory.
    """

    def __init__(self, backlog: Backlog) -> None:
        self.backlog = backlog  # a placeholder that marks deliveries from the engine
        self.pending_count: i64 = 0  # received and not settled
        self.has_local_backlog: bool = False  # the local backlog must drain first
        self.caught_up_at: i64 = 0  # when a read last found the end of the engine's log; 0 = not on this connection
        self.targets: dict[bytes, Target | None] = {}  # by topic, of this generation of subscriptions
        self.generation: int = -1


def filters_of(core: Core, session: Session) -> list[str]:
    """Return the filters for the engine; shared subscriptions use local queues."""
    own = [filter for filter in session.subscriptions if filter not in core.groups]
    return list(dict.fromkeys(own + session.policy.declared_filters()))


def missing_filters(session: Session) -> list[str]:
    """Return the declared filters that no subscription covers. While there are any, the reader gets nothing."""
    declared = session.policy.declared_filters()
    return [filter for filter in declared if not any(covers(own, filter) for own in session.subscriptions)]


def withdraw(core: Core, session: Session, reader: EngineReader) -> None:
    """Discard the pending messages that came from the engine, which will redeliver them."""
    if not reader.pending_count:
        return
    backlog = reader.backlog
    for sent in list(session.inflight.by_id.values()):
        if sent.backlog is backlog:
            session.inflight.remove(sent)
    session.queue.remove(
        core.memory,
        session.priority_queues,
        [delivery for delivery in in_memory(session) if delivery.backlog is backlog],
    )
    session.routed_count -= reader.pending_count
    reader.pending_count = 0
    backlog.inflight.clear()


def subscriptions_of(core: Core, session: Session, topic: str) -> list[Subscription]:
    """Return the session's unshared subscriptions that match a topic, or else its declared filters that do."""
    subscriptions: list[Subscription] = []
    for filter, subscription in session.subscriptions.items():
        if filter not in core.groups and matches(filter, topic):
            subscriptions.append(subscription)
    return subscriptions or [
        subscription for subscription in core.declared_filters.match(topic) if subscription.sid == session.sid
    ]


def target_of(core: Core, session: Session, reader: EngineReader, topic: bytes) -> Target | None:
    """Return the delivery options for a topic; None if it is not subscribed to or the ACL denies it."""
    if reader.generation != core.subscriptions.generation or len(reader.targets) >= CACHED_TOPICS_MAX:
        reader.generation = core.subscriptions.generation
        reader.targets = {}
    if topic in reader.targets:
        return reader.targets[topic]
    name = topic.decode()
    subscriptions = subscriptions_of(core, session, name)
    permissions = session.permissions
    found = (
        None
        if not subscriptions or (permissions is not None and permissions.withholds(name))
        else merge_subscriptions(session, None, subscriptions)
    )
    if len(topic) <= CACHED_TOPIC_BYTES_MAX:
        reader.targets[topic] = found
    return found


def count_if_denied(core: Core, session: Session, topic: bytes) -> None:
    """Count a message without a target as dropped if it is subscribed to, since then the ACL has denied it.

    This notes no gap. The report opens one when the ACL changes, which reaches back over the engine's backlog.
    """
    if session.permissions is not None and subscriptions_of(core, session, topic.decode()):
        session.routed_count += 1
        core.counters.drop(session.sid, ACL, 1)


def deliver(core: Core, session: Session, reader: EngineReader, arrived: list[Arrived], now: i64) -> None:
    """Queue messages from the engine in order; those without a target are acknowledged at once."""
    backlog = reader.backlog
    settled = engine_of(core).settled
    for position, topic, payload, qos, retain, props, expires_at in arrived:
        target = target_of(core, session, reader, topic)
        if target is None:
            count_if_denied(core, session, topic)
            settled.append((session.client_id, position))
            continue
        session.routed_count += 1
        message = Message(topic, payload, qos, retain, props, expires_at)
        message.offset = position
        adopt_time(message)
        delivery = new_delivery(core, message, target.qos, target.retain_as_published, target.identifiers, None)
        if delivery.qos == 0:
            offer_qos0(core, session, delivery, now)
            settled.append((session.client_id, position))
            continue
        delivery.qos = 1
        delivery.backlog = backlog
        reader.pending_count += 1
        put(core, session, delivery)
    send_queued(core, session, now)


def room(core: Core, session: Session, reader: EngineReader, pending_max: i64) -> i64:
    """Return how many engine messages the session can take now; its local backlog goes first."""
    connection = session.connection
    if connection is None or connection.closing or session.queue.bytes >= core.limits.window_bytes:
        return 0
    if missing_filters(session):
        return 0  # an engine's log can be read only in order, so everything waits there for the missing subscription
    if reader.has_local_backlog:
        backlog = session.backlog
        if backlog is not None and backlog.count:
            return 0
        reader.has_local_backlog = False
    return max(0, pending_max - reader.pending_count)


def earliest(core: Core, session: Session) -> bool:
    """Tell whether a new APPLICATION-type session starts at the earliest message."""
    rule = application_rule_of(core, session)
    if rule is None or rule.earliest == UNSET:
        return core.limits.app_start == 1
    return rule.earliest == 1
