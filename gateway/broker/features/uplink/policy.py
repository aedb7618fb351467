"""The policy of an uplink's session: a queue that the gateway delivers over a connection of its own.

The publish and delivery paths do not know uplinks, and reach them only through these hooks. The session outlasts its
connections and even its settings: ``Uplinks.of`` returns None for the queue of a removed uplink. Hooks that use
``_connection`` run only while it is connected.
"""

from typing import Final, final

from mypy_extensions import i64

from gateway.broker.core.dead_letters import ensure_dead_letter_session
from gateway.broker.core.log import retention
from gateway.broker.core.log.durable_queue import settle
from gateway.broker.core.model.backlog import RELEASED, Backlog, Delivery
from gateway.broker.core.model.broker_state import CHECKPOINT_ACKS, Core, SessionKind
from gateway.broker.core.model.connection import BaseConnection
from gateway.broker.core.model.message import Message
from gateway.broker.core.model.policy import BY_TOPIC, FOREVER_MS, OUTAGE_MS, Policy
from gateway.broker.core.model.session import Connection, Session, full_connection
from gateway.broker.core.outbound.rejection import dead_letter
from gateway.broker.core.outbound.scheduler import send_queued
from gateway.broker.core.session.internal import ensure_session, set_subscriptions
from gateway.broker.features.uplink import (
    audience_rows,
    catch_up,
    failures,
    forwarding,
    handshake,
    incoming,
    isolation,
    remote_session,
    subscriber_wait,
)
from gateway.broker.features.uplink.peer import Remote, remote_of
from gateway.broker.features.uplink.progress import CLOSED
from gateway.broker.features.uplink.state import uplinks_of
from gateway.common.base.commands import is_command
from gateway.common.base.identity import quoted
from gateway.common.base.stamp import NO_STAMP, Stamp
from gateway.common.base.store_batch import Snapshot
from gateway.common.base.topics import check_name_levels, matches
from gateway.common.base.uplink_config import Uplink, rule_for
from gateway.common.status.drop_reasons import LOOP, REFUSED, TOO_LARGE
from gateway.mqtt.packets import Filter, Packet, Publish

LIVE: Final = 255  # the priority of live_first messages


@final
class UplinkPolicy(Policy):
    """The hooks of the core's ``Policy``, which says when the core calls each. Most pass the event to a module
    here.
    """

    def __init__(self, core: Core, session: Session) -> None:
        super().__init__()
        self._core = core
        self._session = session
        self._uplinks = uplinks_of(core)
        self.connects_out = True
        self.maps_topics = True
        self.paces = True
        self.keeps_until_pubcomp = True  # the remote broker might forward a message only at its PUBREL

    def apply(self) -> None:
        session = self._session
        uplink = self._uplinks.of(session)
        self.checkpoint_acks = 0 if uplink is None else CHECKPOINT_ACKS
        self.outage_ms = OUTAGE_MS if uplink is None else FOREVER_MS
        uplink = uplink or Uplink("", [])  # the queue of a removed uplink has no limits
        self.dead_topic = uplink.dead_topic
        self.keeps_dead_letters = uplink.dead_queue
        retention.set_limits(self._core, session, uplink.max_bytes, uplink.max_age_s, uplink.drop_newest)
        session.limits.set_rate(uplink.max_rate, uplink.max_bytes_s, uplink.paces_live)
        if session.connection is not None:
            session.connection.set_stamping(uplink.stamp, uplink.trusts_time)

    def stamp(self) -> Stamp:
        uplink = self._uplinks.of(self._session)
        return NO_STAMP if uplink is None else uplink.stamp

    def withholds(self, topic: str) -> bool:
        inbound = self._core.limits.inbound_only.get(self._session.client_id, ())
        return any(matches(filter, topic) for filter in inbound) or incoming.is_replayed(
            self._core, self._session, topic
        )

    def upgrades(self, topic: str) -> bool:
        uplink = self._uplinks.of(self._session)
        return uplink is not None and uplink.queue_qos0

    def priority(self, topic: bytes) -> int:
        uplink = self._uplinks.of(self._session)
        if uplink is None or not self.prioritizes or topic.startswith(b"spBv1.0/"):  # overtaking would break seq
            return BY_TOPIC
        rule = rule_for(uplink.rules, topic.decode(), outwards=True)
        return LIVE if rule is not None and rule.live_first else BY_TOPIC

    def may_resend(self, topic: str, message: Message) -> bool:
        return forwarding.may_resend(self._core, self._session, topic, message)

    def consumes(self, topic: bytes, packet: Publish, now: i64) -> bool:
        connection = self._connection()
        return incoming.consumes(self._core, connection, self._session, _remote(connection), topic, packet, now)

    def awaits_copy(self, topic: bytes) -> bool:
        return self._uplinks.progress_of(self._session).copies.awaits_copy(topic)

    def local_topic(self, name: str) -> str:
        remote = _remote(self._connection())
        local = remote.local_topic(name)
        if not check_name_levels(local, self._core.limits.max_topic_levels):
            line = f"uplink {remote.login.uplink}: {quoted(local)} exceeds mqtt.max_topic_levels: dropped"
            self._core.alarm_once(f"deep {remote.login.uplink}", line)
        return "" if name == remote.login.beat_topic else local

    def forwards(self, topic: bytes) -> bool:
        return len(_remote(self._connection()).remote_topic(topic)) > 0

    def must_queue(self, message: Message) -> bool:
        remote = _remote(self._connection())
        if remote.catch_up.is_paced and not remote.progress.pace.usual.has_room():
            return True
        return remote.progress.wait is not None or catch_up.is_window_full(self._core, self._session, remote, message)

    def on_sent_directly(self) -> None:
        self._uplinks.progress_of(self._session).pace.usual.note_arrival()

    def on_queued(self, message: Message) -> None:
        progress = self._uplinks.progress_of(self._session)
        progress.pace.note_live()
        if message.expires_at and not is_command(message.topic):  # a late command is meant to be dropped
            progress.expiries.add(message.offset, message.expires_at)
        elif message.expires_at and progress.wait is not None and self._session.connection is not None:
            progress.wait.has_command = progress.wait.is_holding

    def screen(self, backlog: Backlog, delivery: Delivery, now: i64) -> i64:
        return catch_up.screen(self._core, self._session, _remote(self._connection()), delivery, now)

    def on_dequeued(self) -> None:
        _remote(self._connection()).progress.pace.spend()

    def accepts(self, delivery: Delivery, now: i64) -> bool:
        connection = self._connection()
        return forwarding.accepts(connection, _remote(connection), delivery, now)

    def write(self, delivery: Delivery, dup: bool, now: i64) -> bool:
        connection = self._connection()
        return forwarding.write(connection, _remote(connection), delivery, dup, now)

    def stays_qos2(self, delivery: Delivery) -> bool:
        """Downgrade to the remote broker's Maximum QoS. A command is downgraded too: the remote broker would hold it
        until the PUBREL, which might arrive after the command has expired.
        """
        if _remote(self._connection()).qos_max < 2 or (
            delivery.message.expires_at != 0 and is_command(delivery.message.topic)
        ):
            delivery.qos = 1
        return delivery.qos == 2

    def on_unsendable(self, delivery: Delivery, now: i64) -> str:
        connection = self._connection()
        if delivery.backlog is not None and forwarding.is_unwanted(connection, delivery.message):
            self._session.routed_count -= 1  # it was never meant for this broker, so it is no loss
            settle(self._core, delivery.backlog, delivery, now)
            return ""
        reason = forwarding.drop_reason(connection, _remote(connection), delivery, now) or TOO_LARGE
        if delivery.backlog is None or reason == LOOP:
            return reason
        why = _remote(connection).violation(delivery.message.topic)
        dead_letter(self._core, self._session, delivery, REFUSED if why else reason, why or reason)
        return ""

    def on_accepted(self, delivery: Delivery, now: i64) -> None:
        connection = self._connection()
        remote = _remote(connection)
        isolation.accepted(self._core, self._session, connection, remote, delivery)
        if remote.catch_up.reads_answers:
            subscriber_wait.note_answer(self._core, self._session, remote.progress, delivery)

    def takes_back(self, delivery: Delivery, now: i64) -> bool:
        connection = self._connection()
        remote = _remote(connection)
        if not subscriber_wait.must_repeat(remote.progress, delivery):
            return False
        if delivery.qos == 1:  # at QoS 2, the PUBREC was the acceptance
            self.on_accepted(delivery, now)
        subscriber_wait.take_back(self._core, self._session, remote.progress, delivery, now)
        self.on_completed(now)  # the link works, so the wait must not count as a stall
        send_queued(self._core, self._session, now)
        return True

    def on_completed(self, now: i64) -> None:
        connection = self._session.connection
        if connection is not None:
            _remote(connection).progress.delivered += 1
            isolation.advance(self._core, self._session, connection, _remote(connection), now)

    def on_refused(self, delivery: Delivery, reason: int, now: i64) -> bool:
        if delivery.state == RELEASED:  # the remote broker may have forwarded it before it forgot the packet id
            self._uplinks.sessions[self._session.sid].duplicates += 1
        connection = self._connection()
        failures.refused(self._core, self._session, connection, _remote(connection), delivery, reason, now)
        return True

    def on_disconnected(self, connection: BaseConnection, now: i64) -> None:
        handshake.set_live_first(self._core, self._session, on=False)
        failures.connection_ended(self._core, self._session, full_connection(connection), _remote(connection), now)

    def on_removed(self, now: i64) -> None:
        uplink = self._uplinks.configured.pop(self._session.sid, None)
        if uplink is not None:
            set_up(self._core, uplink, now)

    def on_server_packet(self, connection: BaseConnection, packet: Packet, now: i64) -> None:
        session = full_connection(connection).session
        if session is None:
            handshake.on_connack(self._core, full_connection(connection), _remote(connection), packet, now)
        else:
            handshake.on_other(self._core, full_connection(connection), session, _remote(connection), packet, now)

    def take_buffered(self, connection: BaseConnection) -> Packet | None:
        buffered = _remote(connection).buffered_packets
        return buffered.pop(0) if connection.connected and buffered else None

    def on_closing(self, connection: BaseConnection, why: str, timed_out: bool) -> None:
        _remote(connection).close_reason = why
        if timed_out:
            _remote(connection).failure = CLOSED

    def on_closed(self, connection: BaseConnection, now: i64) -> BaseConnection | None:
        return handshake.closed(self._core, full_connection(connection), _remote(connection), now)

    def _connection(self) -> Connection:
        connection = self._session.connection
        assert connection is not None
        return connection


def _remote(connection: BaseConnection) -> Remote:
    remote = remote_of(full_connection(connection))
    assert remote is not None
    return remote


@final
class UplinkKind(SessionKind):
    def policy(self, core: Core, session: Session) -> Policy:
        return UplinkPolicy(core, session)

    def restore(self, core: Core, snapshot: Snapshot) -> None:
        remote_session.load(core, snapshot.meta)
        audience_rows.load(core, snapshot.meta)

    def check(self, core: Core, now: i64) -> None:
        handshake.check(core, now)

    def has_events(self, core: Core) -> bool:
        return len(uplinks_of(core).events) > 0

    def dials_as(self, core: Core, client_id: str) -> bool:
        return uplinks_of(core).dials_as(client_id)


def set_up(core: Core, uplink: Uplink, now: i64) -> None:
    """Create or update the uplink's session and subscriptions."""
    session = ensure_session(core, uplink.client_id)
    uplinks = uplinks_of(core)
    before = uplinks.of(session)
    uplinks.configured[session.sid] = uplink
    if before is not None and before.key() != uplink.key():
        handshake.close_all(core, uplink.name, "its settings have changed", now)
    if before is None or before.queue_qos0 != uplink.queue_qos0 or before.node_rules != uplink.node_rules:
        core.subscriptions.generation += 1  # invalidates the cached routes
    wait = uplinks.progress_of(session).wait
    if wait is not None and uplink.subscriber_wait_ms == 0:  # it was turned off: the next tick ends the step
        wait.left_ms = 0
        wait.step_ends_at = 0
    no_local = bool(uplink.in_rules())
    wanted: dict[str, Filter] = {}
    for rule in uplink.out_rules():
        known = wanted.get(rule.here)
        if known is None or known.qos < rule.qos:
            wanted[rule.here] = Filter(rule.here, rule.qos, no_local, retain_as_published=True, retain_handling=1)
    set_subscriptions(core, session, list(wanted.values()), now)
    session.policy.apply()
    if uplink.dead_topic:
        ensure_dead_letter_session(core, session)
