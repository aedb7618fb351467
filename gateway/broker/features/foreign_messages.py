"""Keep the messages that a device has sent as another machine, and deliver them once an ACL rule allows the sender.

Each sender has a queue of refused messages. A copy in it has two further user properties: the reason, and the claim
that has refused it. The store's metadata lists these claims too, so the health can name the machines without reading
the queue. Until a message is delivered, or an operator drops it, the report has it as a gap.

A kept message is old when it is delivered. So no device gets it, since it may be a command, and a Sparkplug message
changes nothing about its node. Such a message carries the part of its sender's birth that names its metrics.
"""

import json
from typing import Final, final

from mypy_extensions import i64

from gateway.broker.core.dead_letters import WHY, WHY_CHARS_MAX
from gateway.broker.core.log.arrival import inherit_arrival
from gateway.broker.core.log.deferred_write import append_copy
from gateway.broker.core.log.outcomes import arrival_of, arrived
from gateway.broker.core.model.broker_state import Core, SessionKind
from gateway.broker.core.model.message import Message
from gateway.broker.core.model.outcomes import DEAD, REQUEUED
from gateway.broker.core.model.policy import Policy
from gateway.broker.core.model.session import Route, Session, Target
from gateway.broker.core.model.sparkplug_nodes import DBIRTH, DDATA, NDATA, NodeTopic, parse
from gateway.broker.core.model.unnamed import Unnamed
from gateway.broker.core.queue_edit import Edit, QueueEditor
from gateway.broker.core.routing.fanout import deliver_all, deliver_durable, retain
from gateway.broker.core.routing.route_cache import route_of, route_without_devices
from gateway.broker.core.session.internal import ensure_session
from gateway.broker.core.sparkplug.ingest import for_collectors
from gateway.broker.core.sparkplug.order import LATE, classify_late
from gateway.broker.core.sparkplug.origin import with_origin
from gateway.common.base.acl import ANONYMOUS, Acl, Permissions
from gateway.common.base.carried_decisions import definitions_in, with_definitions, without_decisions
from gateway.common.base.destinations import sender_of_queue
from gateway.common.base.ingest_properties import FOREIGN
from gateway.common.base.owners import Claim
from gateway.common.base.store_batch import Snapshot
from gateway.common.status.drop_reasons import ACL
from gateway.common.status.sources import ForeignSender
from gateway.mqtt.user_properties import encode_pair, value_of

CLAIMS_MAX: Final = 1000  # that are listed for one sender; delivering their messages lists the next
_CLAIM_KEY: Final = b"refused-claim"  # user property, with the filter, the machine and the sender's client id as JSON
_META_PREFIX: Final = "refused.claims "  # and the sender's login


@final
class ForeignPolicy(Policy):
    """The queue of one sender. ``claims`` has the machine of each filter for which the queue has messages."""

    def __init__(self, core: Core, session: Session) -> None:
        super().__init__()
        self._core = core
        self.session = session
        self.login = sender_of_queue(session.client_id)
        self.claims: dict[str, str] = {}
        self._newest: Message | None = None
        self._last_allowed: Message | None = None  # the newest message when its sender was allowed
        self._delivery: Edit | None = None
        self._in_delivery: dict[str, str] = {}  # the claims whose messages that edit delivers
        self._still_refused: set[str] = set()  # the claims for which a delivery has left messages
        self._refusing_acl: Acl | None = None  # that has left them

    def keep(self, sender_id: str, claim: Claim, message: Message, now: i64) -> None:
        core, session = self._core, self.session
        if not session.backlog_length():
            self.claims, self._still_refused = {}, set()
        self._note(claim.filter, claim.machine)
        why = f"the topic belongs to {claim.machine}"[:WHY_CHARS_MAX]
        props = self._with_names(message) + encode_pair(WHY, why.encode(errors="replace"))
        props += encode_pair(_CLAIM_KEY, json.dumps([claim.filter, claim.machine, sender_id]).encode())
        marked = Message(message.topic, message.payload, max(message.qos, 1), message.retain, props)
        target = Target(session, group=None, qos=2, no_local=False, retain_as_published=True, identifiers=None)
        due: i64 = 0 if message.qos else core.qos0_due(now)
        session.routed_count += 1
        copy = append_copy(core, target, inherit_arrival(core, marked, message), 0, due)
        copy.cannot_refuse = True
        self._newest = copy
        self._note_in_report(message, ACL, DEAD)

    def _with_names(self, message: Message) -> bytes:
        """Return a message's properties. Sparkplug data gets the definitions of its sender's last birth."""
        core, topic, props = self._core, message.topic.decode(), without_decisions(message.props)
        found = parse(topic)
        if found is None:
            return props
        unnamed = core.forwarded_births.follow(Unnamed(topic, message.payload), self.session.client_id)
        is_data = found[0] in (NDATA, DDATA)
        return with_definitions(props, core.converter.definitions_for(unnamed)) if is_data else props

    def _note(self, filter: str, machine: str) -> None:
        if filter not in self.claims and len(self.claims) < CLAIMS_MAX:
            self.claims[filter] = machine
            self._save()

    def _save(self) -> None:
        self._core.open_commit.put_meta(_META_PREFIX + self.login, json.dumps(self._in_delivery | self.claims))

    def _note_in_report(self, message: Message, cause: str, kind: int) -> None:
        outcomes = self._core.outcomes
        if outcomes.on:
            utc_ms = arrival_of(self._core, message, 0)
            outcomes.add_loss(0, cause, kind, message.topic, utc_ms, utc_ms, 1)
            outcomes.urgent = True

    def on_discarded(self, message: Message) -> None:
        """A message that its operator calls unwanted is no data of the machine whose topic it has."""
        self._note_in_report(message, "", REQUEUED)

    # Delivery

    def is_allowed(self, filter: str) -> bool:
        """Tell whether a delivery is worth a try. The same rules would refuse the same messages again."""
        acl = self._core.limits.acl
        was_tried = acl is self._refusing_acl and filter in self._still_refused
        is_own = self._core.limits.owners.has_taken_over(self.login, filter)
        return not was_tried and (is_own or (acl is not None and acl.may_lift(self.login, filter)))

    def is_delivering(self) -> bool:
        has_allowed = self.session.backlog_length() > 0 and any(self.is_allowed(filter) for filter in self.claims)
        return has_allowed or (self._delivery is not None and not self._delivery.is_done())

    def deliver_allowed(self, now: i64) -> None:
        """Start to deliver the messages that are allowed now, or finish that."""
        if self._delivery is not None:
            if not self._delivery.is_done():
                return
            if self._delivery.error:
                self.claims |= self._in_delivery
            self._delivery, self._in_delivery = None, {}
            self._save()
        editor = self._core.port(QueueEditor)
        if editor.running() or not self.session.backlog_length():
            return
        allowed = {filter: machine for filter, machine in self.claims.items() if self.is_allowed(filter)}
        if not allowed:
            return
        self._last_allowed = self._last_allowed or self._newest
        if self._last_allowed is None or self._last_allowed.is_durable():  # an edit reads only what is on disk
            self._last_allowed, self._in_delivery = None, allowed
            self.claims = {filter: machine for filter, machine in self.claims.items() if filter not in allowed}
            editor.move(self.session.client_id, None, self.session, now)
            self._delivery = editor.edit

    def original(self, message: Message) -> Message | None:
        """Return a message without its marks, or None if its sender is still not allowed."""
        marks_at = message.props.rfind(encode_pair(WHY, b"")[:-2])  # the property, without the length of its value
        marks, topic = message.props[marks_at:], message.topic.decode()
        filter, machine, sender_id = json.loads(value_of(marks, _CLAIM_KEY))
        claim = self._core.limits.owners.claim_against(self.login, topic)
        if claim is not None:  # the topic may have got another owner since
            filter, machine = claim.filter, claim.machine
        acl = self._core.limits.acl
        is_own = self._core.limits.owners.has_taken_over(self.login, filter)
        if is_own or (acl is not None and acl.lifts(self.login, sender_id, filter, topic)):
            return Message(message.topic, message.payload, message.qos, message.retain, message.props[:marks_at])
        self._note(filter, machine)
        if acl is not self._refusing_acl:
            self._refusing_acl, self._still_refused = acl, set()
        if filter in self.claims:
            self._still_refused.add(filter)
        return None

    def publish(self, message: Message, now: i64) -> Message:
        core = self._core
        self._note_in_report(message, "", REQUEUED)
        route = route_without_devices(core, route_of(core, message.topic.decode()))
        message.cannot_refuse = True
        if route.is_blocked:  # the settings have reserved the topic since
            return message
        arrived(core, route, now)
        core.first_messages.note(route.name)
        if route.source is not None:
            return _publish_as_history(core, route, route.source, message, now)
        core.converter.decide(None, route, message, False, now, self._acting_login(route.name))
        present = core.retained.get(route.name)
        if message.retain and (present is None or arrival_of(core, present, 0) <= arrival_of(core, message, 0)):
            retain(core, route, message)
        deliver_all(core, route, message, None, defer=False, now=now)
        return message

    def _acting_login(self, topic: str) -> str:
        """An allowed sender continues the series of the topic's owner."""
        claim = self._core.limits.owners.claim_against(self.login, topic)
        if claim is not None:
            return claim.login
        return "" if self.login == ANONYMOUS else self.login


def _publish_as_history(core: Core, route: Route, source: NodeTopic, message: Message, now: i64) -> Message:
    """Queue a Sparkplug birth or data for the destinations. A death has no values, and must not end the node."""
    if not route.durable_targets or not (source.kind <= DBIRTH or source.kind in (NDATA, DDATA)):
        return message
    definitions = definitions_in(message.props)
    classify_late(core, source.node, FOREIGN, 0)
    route = with_origin(core, route)
    copy = for_collectors(core, message, LATE, now)
    copy.ingested_utc = arrival_of(core, message, 0)
    copy.cannot_refuse = True
    if definitions is not None:
        copy.add_property(with_definitions(b"", definitions))
    core.converter.decide(None, route, copy, False, now)
    deliver_durable(core, route, copy, None, defer=False, now=now)
    return copy


@final
class ForeignQueues:
    def __init__(self) -> None:
        self.by_login: dict[str, ForeignPolicy] = {}


def _queues_of(core: Core) -> list[ForeignPolicy]:
    """Return the queues, without those that an operator has removed."""
    return [queue for queue in core.state(ForeignQueues).by_login.values() if queue.session.sid in core.by_sid]


@final
class ForeignKind(SessionKind):
    def policy(self, core: Core, session: Session) -> Policy:
        policy = ForeignPolicy(core, session)
        core.state(ForeignQueues).by_login[policy.login] = policy
        return policy

    def refusal(self, core: Core, client_id: str, permissions: Permissions | None) -> str:
        return "this queue of refused messages is private (see forebay queue peek)"

    def restore(self, core: Core, snapshot: Snapshot) -> None:
        for queue in _queues_of(core):
            queue.claims = json.loads(str(snapshot.meta.get(_META_PREFIX + queue.login, "{}")))

    def keep(self, core: Core, client_id: str, sender_id: str, claim: Claim, message: Message, now: i64) -> None:
        policy = ensure_session(core, client_id).policy
        assert isinstance(policy, ForeignPolicy)
        policy.keep(sender_id, claim, message, now)

    def check(self, core: Core, now: i64) -> None:
        for queue in _queues_of(core):
            queue.deliver_allowed(now)


@final
class ForeignPort:
    def __init__(self, core: Core) -> None:
        self._core = core

    def senders(self) -> list[ForeignSender]:
        """List the logins that have a queue, which may be empty."""
        return [
            {
                "login": queue.login,
                "messages": int(queue.session.backlog_length()),
                "claims": dict(queue.claims) if queue.session.backlog_length() else {},
                "delivered": int(queue.session.delivered_count),
                "is_delivering": queue.is_delivering(),
            }
            for queue in _queues_of(self._core)
        ]
