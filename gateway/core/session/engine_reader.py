"""APPLICATION-type sessions that read from an external log engine: queue the engine's messages in memory and report
each one as acknowledged or dropped.

Pending messages are discarded on disconnect, since the engine still has them.
"""

from typing import Final

from mypy_extensions import i64

from gateway.core.base.limits import UNSET
from gateway.core.base.topics import Subscription, matches
from gateway.core.log.arrival import adopt_time
from gateway.core.log.durable_queue import delivery, placeholder
from gateway.core.log.priority_queues import in_memory, put
from gateway.core.model.broker_state import Core
from gateway.core.model.engine_state import CLOSED, ENDED, FILTERS, KNOWN, OPENED, Arrived
from gateway.core.model.message import Message
from gateway.core.model.session import EngineReader, Session, Target
from gateway.core.outbound.client_policy import of_session, rule_of
from gateway.core.outbound.memory_queue import deliver0
from gateway.core.outbound.scheduler import pump
from gateway.core.routing.route_cache import CACHED_TOPIC_BYTES_MAX, target
from gateway.mqtt.packets import Connect

CACHED_TOPICS_MAX: Final = 1024  # for each connected reader: about 0.5 MB at most


def filters_of(core: Core, s: Session) -> list[str]:
    """Return the filters for the engine; shared subscriptions use local queues."""
    return [filter for filter in s.subscriptions if filter not in core.groups]


def update_source(core: Core, s: Session) -> None:
    """Attach an APPLICATION-type session to the external log engine, if one is configured; otherwise detach the
    session.
    """
    wanted = core.engine.on and s.uplink is None and of_session(core, s) is not None
    if wanted == (s.external is not None):
        return
    if wanted:
        s.external = EngineReader(placeholder(s))
    else:
        withdraw(core, s)
        s.external = None
        core.engine.tell(ENDED, s.client_id, [])
    core.trie.generation += 1


def announce(core: Core, s: Session) -> None:
    """Announce an offline session and its filters to the external log engine at start-up."""
    if s.incomplete and s.client_id in core.limits.collectors and ("*" in s.client_id or "?" in s.client_id):
        return  # it queues locally until a client gives it its id
    update_source(core, s)
    if s.external is not None and s.client is None:
        core.engine.tell(KNOWN, s.client_id, filters_of(core, s))


def connected(core: Core, s: Session, p: Connect) -> None:
    update_source(core, s)
    o = s.external
    if o is not None:
        b = s.backlog
        o.behind = b is not None and b.count > 0
        o.caught_up = 0
        core.engine.tell(OPENED, s.client_id, filters_of(core, s), p.clean_start)
    elif p.clean_start and s.backlog is None:
        rule = rule_of(core.limits, s.client_id, s.user or None)
        if rule is not None and rule.application:
            core.engine.tell(ENDED, s.client_id, [], True)


def filters_changed(core: Core, s: Session) -> None:
    core.engine.tell(FILTERS, s.client_id, filters_of(core, s))


def disconnected(core: Core, s: Session) -> None:
    withdraw(core, s)
    if s.external is not None:
        s.external.targets = {}
    core.engine.tell(CLOSED, s.client_id, [])


def ended(core: Core, s: Session) -> None:
    withdraw(core, s)
    s.external = None
    core.engine.tell(ENDED, s.client_id, [])


def withdraw(core: Core, s: Session) -> None:
    """Discard the pending messages that came from the engine, which will redeliver them."""
    o = s.external
    if o is None or not o.waiting:
        return
    b = o.backlog
    for sent in list(s.inflight.by_id.values()):
        if sent.backlog is b:
            s.inflight.remove(sent)
    s.queue.remove(core, s.ranks, [d for d in in_memory(s) if d.backlog is b])
    s.matched -= o.waiting
    o.waiting = 0
    b.held.clear()


def target_of(core: Core, s: Session, o: EngineReader, topic: bytes) -> Target | None:
    """Return the delivery options for a topic; None if it is not subscribed to or the ACL denies it."""
    if o.generation != core.trie.generation or len(o.targets) >= CACHED_TOPICS_MAX:
        o.generation = core.trie.generation
        o.targets = {}
    if topic in o.targets:
        return o.targets[topic]
    name = topic.decode()
    subs: list[Subscription] = []
    for filter, sub in s.subscriptions.items():
        if filter not in core.groups and matches(filter, name):
            subs.append(sub)
    rights = s.rights
    found = None if not subs or (rights is not None and rights.withholds(name)) else target(s, None, subs)
    if len(topic) <= CACHED_TOPIC_BYTES_MAX:
        o.targets[topic] = found
    return found


def deliver(core: Core, s: Session, arrived: list[Arrived], now: i64) -> None:
    """Queue messages from the engine in order; those without a subscription are acknowledged at once."""
    o = s.external
    if o is None:
        return
    b = o.backlog
    settled = core.engine.settled
    for position, topic, payload, qos, retain, props, deadline in arrived:
        t = target_of(core, s, o, topic)
        if t is None:
            settled.append((s.client_id, position))
            continue
        s.matched += 1
        m = Message(topic, payload, qos, retain, props, deadline)
        m.seq = position
        adopt_time(m)
        d = delivery(core, m, t.qos, t.retain_as_published, t.identifiers, None)
        if d.qos == 0:
            deliver0(core, s, d, now)
            settled.append((s.client_id, position))
            continue
        d.qos = 1
        d.backlog = b
        o.waiting += 1
        put(core, s, d)
    pump(core, s, now)


def room(core: Core, s: Session, most: i64) -> i64:
    """Return how many engine messages the session can take now; its local backlog goes first."""
    o = s.external
    c = s.client
    if o is None or c is None or c.closing or s.queue.bytes >= core.limits.window_bytes:
        return 0
    if o.behind:
        b = s.backlog
        if b is not None and b.count:
            return 0
        o.behind = False
    return max(0, most - o.waiting)


def earliest(core: Core, s: Session) -> bool:
    rule = of_session(core, s)
    if rule is None or rule.earliest == UNSET:
        return core.limits.app_start == 1
    return rule.earliest == 1
