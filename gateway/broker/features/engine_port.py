"""The core's interface to the driver of an external log (NATS or Kafka).

Messages for the engine queue in the internal session ``$engine``, whose connection has no socket. The driver
calls ``attach``, gets them from ``take``, and calls ``confirm`` only when the engine has stored them, since that
removes them here. For a client of the APPLICATION type it asks for ``room``, passes the engine's messages to ``bring``,
and acknowledges those of ``take_settled``. ``now`` is monotonic ms.
"""

from typing import final

from mypy_extensions import i64

from gateway.broker.core.client import engine_reader
from gateway.broker.core.client.engine_state import Arrived, EngineEvent, engine_of
from gateway.broker.core.client.policy import ClientPolicy, reader_of
from gateway.broker.core.log import outcomes
from gateway.broker.core.log.deferred_write import commit_for_session
from gateway.broker.core.model.backlog import Delivery
from gateway.broker.core.model.broker_state import CHECKPOINT_ACKS, Core, SessionKind
from gateway.broker.core.model.outcomes import SENT as SENT_TOTAL
from gateway.broker.core.model.pace import RATE_MIN
from gateway.broker.core.model.policy import FOREVER_MS, OUTAGE_MS, Policy
from gateway.broker.core.model.session import Connection, Session
from gateway.broker.core.outbound.scheduler import send_queued
from gateway.broker.core.outbound.send import update_congestion
from gateway.broker.core.outbound.subscriber_acks import on_puback
from gateway.broker.core.session.internal import ensure_session, set_subscriptions
from gateway.broker.core.session.lifecycle import detach, disconnect, end_session, resume_session
from gateway.broker.core.status import report
from gateway.common.base.destinations import ENGINE_ID
from gateway.common.base.stamp import LINE_VALUES, NO_STAMP, OFF, PROPERTY, Stamp
from gateway.common.base.topics import matches
from gateway.common.status.sessions import SessionRow
from gateway.mqtt.decode import Decoder
from gateway.mqtt.packets import PUBACK, V5, Ack, Filter, Publish
from gateway.mqtt.reasons import SESSION_TAKEN_OVER


@final
class EnginePolicy(Policy):
    """The session that writes to the engine."""

    def __init__(self, core: Core, session: Session) -> None:
        super().__init__()
        self._core = core
        self._session = session
        self.in_process = True

    def apply(self) -> None:
        """The engine stores the arrival times and ties for its collectors, so that a resend gives the same rows."""
        on = self._core.has_engine
        self.checkpoint_acks = CHECKPOINT_ACKS if on else 0
        self.outage_ms = FOREVER_MS if on else OUTAGE_MS
        connection = self._session.connection
        if connection is not None:
            wanted = any(collector.stamp.place != OFF for collector in self._core.limits.declared)
            connection.set_stamping(Stamp(PROPERTY) if wanted else NO_STAMP, trusted=False)
            connection.stamping.sends_decisions = any(
                collector.stamp.place == LINE_VALUES and not collector.is_output
                for collector in self._core.limits.declared
            )

    def upgrades(self, topic: str) -> bool:
        wanting = [collector for collector in self._core.limits.declared if collector.queue_qos0]
        return any(matches(filter, topic) for collector in wanting for filter in collector.filters)

    def stays_qos2(self, delivery: Delivery) -> bool:
        """The engine confirms a message in one step, so ``mqtt.upgrade_qos`` must not raise it to QoS 2."""
        delivery.qos = 1
        return False

    def on_checkpoint(self) -> None:
        engine_of(self._core).is_cursor_stored = True

    def on_removed(self, now: i64) -> None:
        if self._core.has_engine:
            set_up(self._core, now)


@final
class EngineKind(SessionKind):
    def policy(self, core: Core, session: Session) -> Policy:
        return EnginePolicy(core, session)

    def check(self, core: Core, now: i64) -> None:
        engine = engine_of(core)
        if engine.writer is not None:
            engine.live_rate = engine.writer.routed_count - engine.routed_at_check
            engine.routed_at_check = engine.writer.routed_count

    def has_events(self, core: Core) -> bool:
        return core.has_engine and engine_of(core).busy()


def set_up(core: Core, now: i64) -> None:
    session = ensure_session(core, ENGINE_ID)
    session.packet_ids.stop_reserving()  # no acknowledgement from the engine survives a crash
    session.policy.apply()
    engine = engine_of(core)
    engine.writer = session
    engine.routed_at_check = session.routed_count
    set_subscriptions(
        core,
        session,
        [
            Filter(filter, qos=1, no_local=False, retain_as_published=True, retain_handling=2)
            for filter in engine.capture
        ],
        now,
    )


@final
class EnginePort:
    """The interface to the external log engine. After configure(), the engine is an internal session, whether it is
    reachable or not.
    """

    def __init__(self, core: Core) -> None:
        self._core = core

    def configure(self, on: bool, capture: list[str], now: int) -> None:
        """Route messages that match the ``capture`` filters to APPLICATION-type clients through an external log engine.
        Call once, before clients connect.

        Messages queued for an engine that is no longer configured stay queued and raise an alarm.
        """
        core = self._core
        core.has_engine = on
        engine = engine_of(core)
        engine.capture = capture if on else []
        engine.settled = []
        writer = core.sessions.get(ENGINE_ID)
        if on:
            set_up(core, now)
        elif writer is not None:
            set_subscriptions(core, writer, [], now)
            if writer.backlog_length():
                core.alarms.append(
                    f"{writer.backlog_length()} messages are queued for an engine, but none is configured"
                )
            else:
                end_session(core, writer, now)
        for session in list(core.by_sid.values()):
            policy = session.policy
            if isinstance(policy, ClientPolicy):
                policy.announce()
        core.subscriptions.generation += 1  # invalidates the cached routes

    # writing

    def attach(self, link: object, name: str, window: int, now: int) -> None:
        """Start sending to the engine, with up to ``window`` messages in flight."""
        core = self._core
        engine = engine_of(core)
        session = engine.writer
        if session is None or session.connection is not None:
            return
        connection = Connection(link, name, core.limits.max_packet_bytes, now)
        connection.decoder = Decoder(0, V5)
        connection.version = V5
        connection.window = window
        connection.is_write_scheduled = True  # no socket: the driver polls after each loop iteration
        session.attach(connection)
        session.version = V5
        session.ack_pace.set_slow(False)
        session.policy.apply()
        engine.connection = connection
        resume_session(core, connection, session, now)

    def detach(self, now: int) -> None:
        """Stop sending; unacknowledged messages wait in the local store until attach()."""
        core = self._core
        engine = engine_of(core)
        connection = engine.connection
        engine.connection = None
        if connection is not None:
            core.memory.queued_bytes -= connection.unsent_bytes
            connection.unsent_bytes = 0
            connection.close()
            connection.closed = True
            session = connection.session
            if session is not None:
                detach(core, connection, session, clean=False, now=now)

    @property
    def attached(self) -> bool:
        """Whether the engine is attached. False also after an operator removed the session; detach() and attach()
        restore it.
        """
        connection = engine_of(self._core).connection
        return connection is not None and not connection.closing

    def take(self) -> list[Publish]:
        """Return the next messages for the engine; acknowledge those with a packet id through confirm()."""
        packets: list[Publish] = []
        connection = engine_of(self._core).connection
        if connection is None or connection.out.size == 0:
            return packets
        decoder = connection.decoder
        decoder.feed(connection.take())
        while True:
            packet = decoder.next()
            if packet is None:
                return packets
            if isinstance(packet, Publish):
                packets.append(packet)

    def unsent(self, size: int, now: int) -> None:
        """Record the number of bytes buffered in the driver, for congestion control."""
        core = self._core
        connection = engine_of(core).connection
        if connection is None or connection.session is None:
            return
        if update_congestion(core, connection, size, 0):
            send_queued(core, connection.session, now)

    def confirm(self, packet_ids: list[int], now: int) -> None:
        """Acknowledge messages that the engine has persisted."""
        core = self._core
        connection = engine_of(core).connection
        session = connection.session if connection is not None else None
        if session is None:
            return
        for packet_id in packet_ids:
            on_puback(core, session, Ack(PUBACK, packet_id, 0), now)

    def failing(self, on: bool) -> None:
        """While appends to the engine fail, write messages to the local store at once, so that
        publishers do not wait.
        """
        session = engine_of(self._core).writer
        if session is not None:
            session.ack_pace.set_slow(on)
            if on:
                commit_for_session(self._core, session.sid)

    def dropped(self, reason: str, topic: str = "") -> None:
        """Count a QoS 0 message that the engine rejected."""
        session = engine_of(self._core).writer
        if session is not None:
            session.delivered_count -= 1  # counted when it was sent
            outcomes.drop_taken(
                self._core, session, reason, topic.encode(), utc_ms=0, is_dead_letter=False, total=SENT_TOTAL
            )

    def backlog(self) -> int:
        """Count the messages that are queued locally for the engine."""
        session = engine_of(self._core).writer
        return 0 if session is None else session.backlog_length()

    def alarm(self, text: str) -> None:
        self._core.alarms.append(text)

    def repeats(self) -> int:
        """Count the stored messages that a crash would redeliver to the engine; 0 while the disk fails."""
        core = self._core
        committing = core.committing
        session = engine_of(core).writer
        if session is None or core.health.error_since or (committing is not None and committing.hangs):
            return 0
        return session.checkpoint.advanced - session.checkpoint.stored

    def take_news(self) -> bool:
        """Tell whether the count of ``repeats()`` may have fallen since the last call."""
        engine = engine_of(self._core)
        was_stored = engine.is_cursor_stored
        engine.is_cursor_stored = False
        return was_stored

    # reading

    def take_events(self) -> list[EngineEvent]:
        engine = engine_of(self._core)
        events = engine.events
        engine.events = []
        return events

    def room(self, client_id: str, most: int) -> int:
        """Return how many more messages the client can take, out of ``most`` pending ones; 0 while offline."""
        session = self._core.sessions.get(client_id)
        if session is None or (reader := reader_of(session)) is None:
            return 0
        return engine_reader.room(self._core, session, reader, most)

    def bring(self, client_id: str, arrived: list[Arrived], now: int) -> None:
        """Deliver messages that were read from the engine at the client's cursor."""
        session = self._core.sessions.get(client_id)
        if session is not None and (reader := reader_of(session)) is not None:
            engine_reader.deliver(self._core, session, reader, arrived, now)

    def caught_up(self, client_id: str, now: int) -> None:
        """Note that the engine has no unread message for this client."""
        session = self._core.sessions.get(client_id)
        reader = None if session is None else reader_of(session)
        if reader is not None:
            reader.caught_up_at = now

    def taken(self, client_id: str, now: int) -> None:
        """Disconnect a client whose session another gateway has taken over."""
        session = self._core.sessions.get(client_id)
        if session is not None and session.connection is not None:
            disconnect(self._core, session.connection, SESSION_TAKEN_OVER, now)

    def drain_rate(self, client_id: str) -> int:
        """Return the client's limit in messages/s, 0 = none."""
        session = self._core.sessions.get(client_id)
        if session is None:
            return 0
        if session.policy.paces:  # its messages pass no queue of its own, so all that goes to the engine counts as live
            live_rate = engine_of(self._core).live_rate
            return live_rate + max(live_rate, RATE_MIN)
        return session.limits.drain_rate

    def earliest(self, client_id: str) -> bool:
        """Tell whether a new session of this client starts at the earliest message."""
        session = self._core.sessions.get(client_id)
        return session is not None and engine_reader.earliest(self._core, session)

    def take_settled(self) -> list[tuple[str, int]]:
        """Return (client id, offset) of the messages that were acknowledged, dropped or not subscribed to."""
        engine = engine_of(self._core)
        settled = engine.settled
        engine.settled = []
        return settled

    # administration

    def row(self, now: int) -> SessionRow | None:
        """Return the ``forebay sessions`` row of the session that writes to the engine."""
        session: Session | None = engine_of(self._core).writer
        return None if session is None else report.session_row(self._core, session, now, brief=True)
