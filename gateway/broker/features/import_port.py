"""Create the sessions, queues and retained messages that another broker had, before any client connects.

The importer calls ``create`` for a session before anything that takes it, and ``enqueue`` in the order of delivery.
Changes wait in RAM until it commits them, so it watches ``pending_bytes``. Imported queues have no arrival times.
"""

from typing import NamedTuple, final

from gateway.broker.core.log.durable_queue import await_reload, new_delivery, restore_released
from gateway.broker.core.log.group_commit import assign_offset, commit, pack_targets
from gateway.broker.core.log.priority_queues import backlog_for
from gateway.broker.core.model.backlog import SENT
from gateway.broker.core.model.broker_state import Core
from gateway.broker.core.model.message import UNDATED, Message
from gateway.broker.core.model.session import Session, Target
from gateway.broker.core.outbound.permissions import permissions_for, set_realm, set_user
from gateway.broker.core.routing.fanout import deliver_all, enqueue_durable, store_retained
from gateway.broker.core.routing.route_cache import local_route
from gateway.broker.core.session.lifecycle import end_session, new_session
from gateway.broker.core.session.subscribe import subscribe
from gateway.common.base.acl import Permissions
from gateway.common.base.identity import UNVERIFIED
from gateway.common.base.limits import NEVER
from gateway.mqtt.errors import PacketError
from gateway.mqtt.packets import V5, Filter


class Recipient(NamedTuple):
    """A recipient of an imported message. ``packet_id`` is that of a QoS 2 message that may have been sent, otherwise
    0.
    """

    session: Session
    qos: int
    retain: bool
    identifiers: list[int] | None
    packet_id: int


@final
class ImportPort:
    """Imports another broker's state. All changes join the open commit. The broker must then be started from the store,
    rather than reuse this core object.
    """

    def __init__(self, core: Core) -> None:
        self._core = core
        self._now: int = 0

    def at(self, now: int) -> ImportPort:
        """Set the monotonic time of the import, and return this port."""
        self._now = now
        return self

    def next_sid(self) -> int:
        return self._core.next_sid

    def queued_before(self, client_id: str, sid: int) -> int:
        """Count the queued messages of this client's session, if that session was created before the
        session ``sid``.
        """
        session = self._core.sessions.get(client_id)
        return session.backlog_length() if session is not None and session.sid < sid else 0

    def pending_bytes(self) -> int:
        return self._core.open_commit.bytes

    def request_commit(self) -> None:
        self._core.open_commit.schedule(self._now)  # unlike an urgent commit, it is made even if it has only meta rows

    def remove(self, client_id: str) -> None:
        session = self._core.sessions.get(client_id)
        if session is not None:
            end_session(self._core, session, self._now)

    def create(self, client_id: str, expiry_s: int, left_s: int, last_packet_id: int) -> Session:
        """Create an offline session that has ``left_s`` of its expiry interval left."""
        core = self._core
        session = new_session(core, client_id, durable=True)
        session.auth_method = UNVERIFIED
        session.expiry_s = min(expiry_s, core.limits.max_session_expiry_s)
        session.expires_at = 0 if session.expiry_s == NEVER else self._now + 1000 * min(left_s, session.expiry_s)
        session.packet_ids.start_at(last_packet_id)
        core.store_session(session, session.expires_at)
        return session

    def rights(self, client_id: str, user: str, auth_method: int, realm: int) -> Permissions | None:
        return permissions_for(self._core, client_id, user, auth_method, realm)

    def set_owner(self, session: Session, user: str, auth_method: int, realm: int) -> None:
        set_realm(self._core, session, realm)
        set_user(self._core, session, user, auth_method)

    def subscribe(self, session: Session, topic_filter: Filter, identifier: int) -> bool:
        return subscribe(self._core, V5, session, topic_filter, identifier) < 0x80

    def enqueue(self, message: Message, recipients: list[Recipient]) -> None:
        """Store a message once, and append it to the queue of each given session. The sessions must be distinct."""
        core = self._core
        targets: list[Target] = []
        for recipient in recipients:
            target = Target(
                recipient.session,
                None,
                recipient.qos,
                no_local=False,
                retain_as_published=recipient.retain,
                identifiers=recipient.identifiers,
            )
            target.backlog = backlog_for(core, recipient.session, message.topic, for_qos0=False)
            targets.append(target)
        message.clock_state = UNDATED
        assign_offset(core, message, targets, pack_targets(targets))
        commit(core, message)
        for recipient, target in zip(recipients, targets, strict=True):
            session = recipient.session
            backlog = target.backlog
            assert backlog is not None
            enqueue_durable(core, session, backlog, message, target, self._now)
            if recipient.packet_id and recipient.packet_id not in session.inflight.by_id:
                delivery = new_delivery(core, message, target.qos, recipient.retain, recipient.identifiers, backlog)
                delivery.state = SENT
                delivery.packet_id = recipient.packet_id
                session.inflight.add(delivery)
                await_reload(backlog, delivery)
                core.dirty_session(session)

    def drop(self, session: Session, reason: str) -> None:
        """Count a queued message as dropped because it is not imported."""
        session.routed_count += 1
        self._core.counters.drop(session.sid, reason, 1)

    def release(self, session: Session, packet_id: int) -> None:
        """Schedule a PUBREL for when the client connects."""
        if packet_id not in session.inflight.by_id:
            restore_released(session, packet_id)
            self._core.dirty_session(session)

    def await_release(self, session: Session, packet_id: int) -> None:
        """Treat the client's next PUBLISH with this id as a duplicate, until its PUBREL."""
        session.awaiting_pubrel.add(packet_id, 0)
        self._core.dirty_session(session)

    def publish(self, message: Message, publisher: Session | None) -> bool:
        """Route a message to the current subscriptions. Return False if this gateway does not accept its topic."""
        try:
            route = local_route(self._core, message.topic)
        except PacketError:
            return False
        if not route.is_blocked:
            if message.retain:
                store_retained(self._core, route, message)
            deliver_all(self._core, route, message, publisher, defer=False, now=self._now)
        return not route.is_blocked

    def retain(self, message: Message) -> bool:
        """Retain a message unless its topic already has a retained message. Return False if the topic or the limits do
        not allow it.
        """
        core = self._core
        try:
            route = local_route(core, message.topic)
        except PacketError:
            return False
        if not route.is_blocked and core.retained.get(route.name) is None:
            store_retained(core, route, message)
        return core.retained.get(route.name) is not None
