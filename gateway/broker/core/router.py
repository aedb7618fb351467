"""The core's entry point: takes packets, store results and ticks; yields output, batches and closes.

The core has no I/O and no clock: ``now`` is monotonic time in ms. A peer's errors never raise out of the router.

At start-up, the driver passes the store's snapshot to ``Router``, and the rows of ``needed_segments`` to
``finish_load``. After that, the ``on_`` methods take events, and the ``take_`` methods hand out the work that these
have caused. Unless ``is_settled``, the driver ends an iteration of the event loop with these steps:

1. It writes the connections of ``take_sends``, and reports each to ``on_writable``.
2. It reads on from those of ``take_resumed``.
3. If ``busy``, it takes the other work: reads, a batch, logins, alarms, log lines and the ports' events.
4. If ``needs_iteration``, it repeats these steps in the next iteration.

It calls ``on_tick`` at the time that the last call has returned, or sooner if ``wake_at`` or ``urgent_at`` says so.
"""

from collections.abc import Callable, Iterator
from typing import Final, final

from mypy_extensions import i64

from gateway.broker.core import dead_letters, startup, store_events, timers, wind_down
from gateway.broker.core.client import declared, line_gateways
from gateway.broker.core.inbound import backpressure, floods, pings, publisher_acks
from gateway.broker.core.inbound.publisher_acks import release_acks
from gateway.broker.core.log import arrival, history_scope, priority_queues
from gateway.broker.core.log.deferred_write import commit_all
from gateway.broker.core.log.drops import reject_incoming
from gateway.broker.core.log.outcomes import note_stop
from gateway.broker.core.log.write_stall import take_batch
from gateway.broker.core.model.broker_state import Core, Features
from gateway.broker.core.model.connection import AWAITS_SPOOL, AWAITS_TURN, OUTPUT_UNREAD
from gateway.broker.core.model.probe_capture import Watch
from gateway.broker.core.model.session import Connection, Session, full_connection
from gateway.broker.core.outbound import flush_policy, permissions, subscriber_acks
from gateway.broker.core.outbound.retained_delivery import send_pending_retained
from gateway.broker.core.outbound.scheduler import send_queued
from gateway.broker.core.outbound.send import update_congestion
from gateway.broker.core.outbound.shared_subscriptions import redistribute, send_from_groups
from gateway.broker.core.pressure import full_store, memory_limit, reclaim, write_errors
from gateway.broker.core.queue_edit import NO_QUEUE, PRESENT, QueueEditor, discard
from gateway.broker.core.routing import fanout, senders
from gateway.broker.core.routing.route_cache import route_of
from gateway.broker.core.session import lifecycle, owners, probe, stored_state, subscribe, takeover
from gateway.broker.core.sparkplug import births
from gateway.broker.core.sparkplug.primary_host import identify_host
from gateway.broker.core.status import report
from gateway.broker.core.status.diagnostics import facts
from gateway.broker.core.status.sys_topics import SysTopics
from gateway.common.base.limits import Limits
from gateway.common.base.store_batch import Batch, ReadRow, Snapshot
from gateway.common.status.broker import CoreStatus
from gateway.common.status.diagnostics import CoreFacts
from gateway.common.status.sessions import BAD_PACKET, TOO_LARGE, RefusedLogin, SessionRow
from gateway.common.status.store import StoreDetails
from gateway.mqtt.encode import encode
from gateway.mqtt.errors import PacketError
from gateway.mqtt.fields import check_topic_name
from gateway.mqtt.packets import (
    CONNECT,
    DISCONNECT,
    PINGREQ,
    PUBACK,
    PUBCOMP,
    PUBLISH,
    PUBREC,
    PUBREL,
    SUBSCRIBE,
    UNSUBSCRIBE,
    V5,
    Ack,
    Connack,
    Connect,
    Disconnect,
    Packet,
    Publish,
    Subscribe,
    Unsubscribe,
)
from gateway.mqtt.reasons import (
    ADMINISTRATIVE_ACTION,
    BANNED,
    MALFORMED_PACKET,
    PACKET_TOO_LARGE,
    PROTOCOL_ERROR,
    SERVER_SHUTTING_DOWN,
    TOPIC_NAME_INVALID,
    UNSPECIFIED_ERROR,
    UNSUPPORTED_PROTOCOL_VERSION,
    reason_name,
)

READS_MAX: Final = 8  # reads in progress at a time, since their results wait in RAM
RETRIES_WORK: Final = 2048  # of the core, that the retries of paused publishers get in one iteration
FLUSH_BYTES: Final = 4_194_304
_NO_CONNECTIONS: Final[list[Connection]] = []  # shared empty list; never mutated


@final
class Router:
    def __init__(
        self,
        limits: Limits,
        snapshot: Snapshot | None,
        now: int,
        seed: int,
        features: Features,
        version: str = "",
        utc_ms: int = 0,
        utc_exact: bool = False,
        era: str = "",
        outcomes: bool = False,
    ) -> None:
        """Create the core, from ``snapshot`` if there is one.

        ``utc_ms`` is the wall clock, and ``utc_exact`` says that it is synchronised. ``era`` identifies the system boot
        and the database file. With ``outcomes``, deliveries and drops are noted for the completeness report.
        """
        self.core = Core(limits, now, seed, features)
        self.core.outcomes.on = outcomes
        self.queue_editor = self.core.port(QueueEditor)
        arrival.set_utc(self.core, utc_ms, utc_exact, now)
        self.core.flush = flush_policy.flush_cache(limits)
        self.core.admission.rate_limit = backpressure.shared_meter(self.core, now)
        self._sys_topics = SysTopics(self.core, version)
        if snapshot is not None:
            startup.load(self.core, snapshot, now, era)

    def port[Port](self, make: Callable[[Core], Port]) -> Port:
        """Return a port of ``gateway.broker.features``, such as ``UplinkPort``. Each is created once, when needed."""
        return self.core.port(make)

    # start-up

    def needed_segments(self) -> list[int]:
        """Return the segments whose records finish_load() needs."""
        return list(self.core.rows_to_read_at_start)

    def finish_load(self, rows: list[ReadRow], now: int) -> None:
        """Complete the start-up, and create the sessions of the declared collectors that have none."""
        startup.finish(self.core, rows, now)
        self.core.converter.configure(now)
        declared.ensure(self.core, now)

    # in: connections

    def full(self) -> bool:
        limit = self.core.limits.max_connections
        return limit != 0 and len(self.core.connections) >= limit

    def open(self, link: object, peer: str, now: int) -> Connection:
        connection = Connection(link, peer, self.core.limits.max_packet_bytes, now)
        self.core.connections[connection] = True
        return connection

    def on_packet(self, connection: Connection, packet: Packet, now: i64) -> None:
        """Handle a decoded packet. The driver must not call this while ``connection.blocked``."""
        core = self.core
        if connection.closing:
            return
        core.counters.packets_received += 1
        core.work += 1
        connection.last_packet_at = now
        session = connection.session
        try:
            if packet.type == PUBLISH and session is not None:
                assert isinstance(packet, Publish)
                backpressure.on_publish(core, connection, session, packet, now)
            elif packet.type == CONNECT:
                assert isinstance(packet, Connect)
                lifecycle.on_connect(core, connection, packet)
            elif session is not None:
                self._on_other(connection, session, packet, now)
            elif connection.policy.connects_out:
                connection.policy.on_server_packet(connection, packet, now)
                self._on_buffered(connection, now)
            else:
                raise PacketError(PROTOCOL_ERROR, "CONNECT must come first")  # [MQTT-3.1.0-1]
        except PacketError as e:
            loses_message = packet.type == PUBLISH and e.reason in (TOPIC_NAME_INVALID, MALFORMED_PACKET)
            self._close_for(connection, e.reason, e.text, loses_message, now)

    def _on_other(self, connection: Connection, session: Session, packet: Packet, now: i64) -> None:
        core = self.core
        type = packet.type
        if type == PUBACK:
            assert isinstance(packet, Ack)
            subscriber_acks.on_puback(core, session, packet, now)
        elif type == PUBREC:
            assert isinstance(packet, Ack)
            subscriber_acks.on_pubrec(core, connection, session, packet, now)
        elif type == PUBREL:
            assert isinstance(packet, Ack)
            if connection.paused is not None:
                backpressure.on_pubrel(core, connection.paused, packet.packet_id)
            publisher_acks.on_pubrel(core, connection, session, packet)
        elif type == PUBCOMP:
            assert isinstance(packet, Ack)
            subscriber_acks.on_pubcomp(core, session, packet, now)
        elif connection.policy.connects_out:
            connection.policy.on_server_packet(connection, packet, now)
        elif type == PINGREQ:
            pings.on_pingreq(core, connection, now)
        elif type == SUBSCRIBE:
            assert isinstance(packet, Subscribe)
            subscribe.on_subscribe(core, connection, session, packet, now)
        elif type == UNSUBSCRIBE:
            assert isinstance(packet, Unsubscribe)
            subscribe.on_unsubscribe(core, connection, session, packet, now)
        elif type == DISCONNECT:
            assert isinstance(packet, Disconnect)
            if not backpressure.defers_disconnect(connection, packet):
                lifecycle.on_disconnect(core, connection, session, packet, now)
        else:
            raise PacketError(PROTOCOL_ERROR, "a client must not send this packet")

    def on_bad_packet(self, connection: Connection, reason: int, text: str, now: int) -> None:
        """Close the connection after a protocol violation. Only a PUBLISH is likely to be too large."""
        self._close_for(connection, reason, text, reason in (TOPIC_NAME_INVALID, PACKET_TOO_LARGE), now)

    def _close_for(self, connection: Connection, reason: int, text: str, loses_message: bool, now: int) -> None:
        """Close a connection for a fault of its peer. MQTT 5 clients get the reason code.

        With ``loses_message``, the report gets a gap, unless the peer is a remote broker or has the role viewer.
        """
        if connection.closing:
            return
        core = self.core
        session = connection.session
        is_too_large = loses_message and reason == PACKET_TOO_LARGE and not connection.policy.connects_out
        if is_too_large and session is not None:
            text += " (mqtt.max_packet_size)"
        if loses_message and session is not None and not connection.policy.connects_out and not session.only_views():
            topic = _oversized_topic(connection)
            if topic:
                senders.note_refused_topic(core, session, connection.peer, topic)
            reject_incoming(core, connection, session.client_id, topic, text)
        name = session.client_id if session is not None else connection.peer
        core.log_lines.append(f"{name}: {text} ({reason_name(reason)}): closed")
        connection.policy.on_closing(connection, text, timed_out=False)
        if session is None and not connection.policy.connects_out:
            core.refusals.add(connection.peer, "", "", text, now)
        elif session is not None and not connection.policy.connects_out:
            code = TOO_LARGE if is_too_large else BAD_PACKET
            core.refusals.add(connection.peer, name, session.user, text, now, code)
        if connection.client_record is not None:
            connection.client_record.rejected(text, now)
        if not connection.connected and connection.session is None:
            if reason == UNSUPPORTED_PROTOCOL_VERSION:
                core.send(
                    connection, encode(Connack(session_present=False, reason=1), 4)
                )  # MQTT 3.1.1: unacceptable protocol version
            elif connection.version == V5 and connection.connect is None:
                core.send(connection, encode(Connack(session_present=False, reason=reason), V5))
        lifecycle.disconnect(core, connection, reason, now)

    def on_authenticated(self, connection: Connection, ok: bool, now: int) -> None:
        if not (ok and takeover.postpones(self.core, connection, now)):
            self._admit(connection, ok, now)

    def _admit(self, connection: Connection, ok: bool, now: int) -> None:
        lifecycle.on_authenticated(self.core, connection, ok, now)
        if connection.session is not None:
            declared.admitted(self.core, connection.session, now)

    def _continue_takeovers(self, now: int) -> None:
        if self.core.admission.takeovers:
            for connection in takeover.take_due(self.core, now):
                self._admit(connection, True, now)

    def disconnect(self, connection: Connection, reason: int, now: int, why: str = "") -> None:
        """Close a connection; one that is not admitted yet gets the reason in a CONNACK."""
        if connection.session is None:
            lifecycle.turn_away(self.core, connection, reason, why)
        else:
            lifecycle.disconnect(self.core, connection, reason, now, why)

    def on_banned(self, client_id: str, alarm: str, now: int) -> None:
        self.core.alarms.append(alarm)
        session = self.core.sessions.get(client_id)
        if session is not None and session.connection is not None:
            lifecycle.disconnect(self.core, session.connection, BANNED, now)

    def on_awaits_turn(self, connection: Connection, now: int) -> None:
        """Block a connection whose input has to wait until other connections have been served."""
        connection.gate.close(AWAITS_TURN)
        if connection.is_flooding:
            floods.note_waiting(connection, now)

    def on_turn(self, connection: Connection, now: int) -> None:
        connection.gate.open(AWAITS_TURN)
        connection.waited_at = now
        connection.last_packet_at = now  # the wait does not count against its keep alive

    def on_pings_ahead(self, connection: Connection, count: int, now: int) -> None:
        """Take the number of PINGREQs that the driver has found in input which it has not decoded yet."""
        pings.found_ahead(connection, count, now)

    def on_awaits_spool(self, connection: Connection) -> None:
        connection.gate.close(AWAITS_SPOOL)

    def on_spool_loaded(self, connection: Connection) -> None:
        self.core.unblock(connection, AWAITS_SPOOL)

    def on_spool_unreadable(self, connection: Connection, now: int) -> None:
        self._close_for(connection, UNSPECIFIED_ERROR, "the disk has lost input that waited", True, now)

    def schedule_send(self, connection: Connection) -> None:
        self.core.schedule_write(connection)

    def on_closed(self, connection: Connection, now: int) -> None:
        """Release a connection whose socket is closed."""
        core = self.core
        connection.closed = True
        core.memory.queued_bytes -= connection.unsent_bytes
        connection.unsent_bytes = 0
        core.connections.pop(connection, False)
        connection.close()
        connection.unwritten = None
        session = connection.session
        if session is not None:
            lifecycle.detach(core, connection, session, clean=False, now=now)
        connection.routes = {}
        connection.pending_pubacks.clear()
        connection.pending_pubrecs.clear()
        if connection.watch is not None:
            probe.closed(connection, now)
        if connection.is_taken_over:
            self._continue_takeovers(now)
        # an uplink's replacement connection, if one was standing by
        successor = connection.policy.on_closed(connection, now)
        if successor is not None:
            self._on_buffered(full_connection(successor), now)

    def _on_buffered(self, connection: Connection, now: i64) -> None:
        """Handle the packets that an uplink's connection has received before it had its session."""
        while (packet := connection.policy.take_buffered(connection)) is not None:
            self.on_packet(connection, packet, now)

    def on_unread(self, connection: Connection, data: bytes) -> None:
        """Count the messages in the data that is read after a connection has ended under backpressure."""
        connection.decoder.feed(data)
        backpressure.count_unread(self.core, connection)

    def on_writable(self, connection: Connection, unsent: int, now: int) -> None:
        """Take the transport's count of ``unsent`` bytes, after every write and when it becomes writable again."""
        core = self.core
        connection.flush.batch = 0  # the limit of packets per write starts anew
        # Writes are coalesced, and no PUBLISH of this connection waits for a later one.
        if core.flush is not None and connection.flush.waiting == 0:
            core.flush.flushed(connection, now)
        session = connection.session
        if update_congestion(core, connection, unsent, connection.out.size):  # the congestion has just ended
            if session is not None:
                send_queued(core, session, now)
                send_from_groups(core, session, now)
                if core.paused_connections:
                    core.may_resume_publishers = True
                send_pending_retained(core, session, now)
            core.unblock(connection, OUTPUT_UNREAD)
        elif connection.congested:
            # Deliveries stop at the high watermark, so the excess is responses that the client does not read.
            if unsent > 2 * core.limits.out_high_bytes + core.limits.max_packet_bytes and connection.connected:
                connection.gate.close(OUTPUT_UNREAD)
        elif connection.flush.more:  # sending had stopped at the limit of packets per write
            connection.flush.more = False
            if session is not None:
                send_queued(core, session, now)
                send_from_groups(core, session, now)

    # in: the store

    def on_committed(self, number: int, now: int, stored: int = 0) -> None:
        """Handle a completed commit. ``stored`` is the bytes that its messages take on disk; 0 = unknown."""
        store_events.committed(self.core, number, stored, now)
        self._settle_moved(now)

    def _settle_moved(self, now: int) -> None:
        """Remove moved messages from their source queue once their copies are durable.

        Ticks call this too, since no commit follows for a copy that is acknowledged before it is written.
        """
        if self.core.dead_letters.copying:
            dead_letters.settle_copied(self.core, now)
        if self.queue_editor.running():
            self.queue_editor.advance(now)

    def on_commit_failed(self, number: int, text: str, now: int) -> None:
        write_errors.failed(self.core, text, now)

    def on_segments(self, token: int, rows: list[ReadRow], now: int) -> None:
        """Take the result of a read from ``take_reads``."""
        store_events.arrived(self.core, token, rows, now)

    def on_store_usage(self, used_bytes: int, now: int) -> None:
        core = self.core
        if used_bytes < core.quota.used_bytes:
            core.may_resume_publishers = True
        core.quota.used_bytes = used_bytes
        reclaim.run(core, now)

    def on_free_space(self, free_bytes: int, ram_bytes: int, now: int) -> int:
        """Take the bytes by which the store could grow, and return the disk limit."""
        full_store.follow_disk(self.core, free_bytes, ram_bytes, now)
        return self.core.limits.store_bytes_max

    # in: time

    def on_tick(self, now: int) -> int:
        """Run the timers, and return when the next tick is due."""
        core = self.core
        core.tick_at = 0
        self._settle_moved(now)
        self._continue_takeovers(now)
        due = timers.tick(core, now)
        core.tick_at = due
        if self._sys_topics.tick(now):
            due = min(due, now + 1)
        return due

    def wake_at(self) -> int:
        """Return and clear a deadline that is earlier than the last on_tick() result; 0 = none."""
        core = self.core
        at = core.wake_at
        core.wake_at = 0
        if at:
            core.tick_at = at
        return at

    def urgent_at(self) -> int:
        """Return the time of a tick that the driver must not postpone to save CPU; 0 = none.

        It writes buffered messages, or continues to convert a large payload to values.
        """
        flush_at: int = self.core.buffering_until
        converting_at = self.core.periodic.converting_at
        if flush_at and converting_at:
            return min(flush_at, converting_at)
        return flush_at or converting_at

    def buffer_ms(self) -> int:
        """Return how long a message may be buffered for a collector. The driver batches its reads within that time."""
        return flush_policy.longest_wait(self.core.limits.qos0_delay_ms)

    def buffer_count(self) -> int:
        """Return the number of buffered messages at which they are written to a collector."""
        return self.core.limits.app_buffered_msg_count

    def set_waited(self, ms: int) -> None:
        """Say how long the next packets may have waited in their sockets."""
        self.core.waited_ms = ms

    def reload(self, limits: Limits, now: int) -> None:
        """Apply new settings, users and ACL rules to everything that exists."""
        if self.core.limits.bridge and not limits.bridge:
            births.forget_births(self.core, now)
        history_scope.update(self.core)  # first, or an earlier change of the history's topics gets this time
        self.core.limits = limits
        self.core.converter.configure(now)
        flush_policy.reload(self.core)
        backpressure.reload_meters(self.core, now)
        permissions.apply_all(self.core)
        for session in self.core.sessions.values():
            identify_host(self.core, session)
        priority_queues.reload(self.core, now)
        takeover.refuse_all(self.core)
        owners.disconnect_unauthorized(self.core, now)
        line_gateways.reconnect_trusted_gateways(self.core, now)
        subscribe.withdraw(self.core, now)  # the subscriptions that the ACL no longer allows
        declared.ensure(self.core, now)
        full_store.configure(self.core, now)
        self.core.subscriptions.generation += 1  # invalidates the cached routes
        for group in list(self.core.group_by_sid.values()):
            redistribute(self.core, group, now)

    def begin_wind_down(self, now: int) -> None:
        """Take and send no new messages that need an acknowledgement. Call it before ``shutdown``."""
        wind_down.begin(self.core, now)

    def is_wound_down(self, now: int) -> bool:
        """Tell whether no acknowledgement or input is left that is worth waiting for."""
        return wind_down.is_done(self.core, now)

    def shutdown(self, now: int) -> None:
        """Close all connections and schedule the final commit."""
        core = self.core
        core.stopping = True
        note_stop(core, now)
        for connection in list(core.connections):
            lifecycle.disconnect(core, connection, SERVER_SHUTTING_DOWN, now)
        commit_all(core)
        stored_state.save_inflight(core)
        arrival.save_sent_offsets(core)  # which messages were sent with times that a step of the clock would change
        core.open_commit.schedule(now)

    # out

    def take_sends(self) -> list[Connection]:
        """Return the connections to write or close. The caller must not change the list."""
        core = self.core
        if core.acks_to_send:
            connections = core.acks_to_send
            core.acks_to_send = []
            for connection in connections:
                connection.has_acks_to_send = False
                release_acks(core, connection)
        core.memory.unflushed = 0
        sends = core.scheduled_writes
        if not sends:
            return _NO_CONNECTIONS
        core.scheduled_writes = []
        for connection in sends:
            connection.is_write_scheduled = False
        return sends

    def needs_iteration(self) -> bool:
        """Tell whether output or a retry of paused publishers waits for another iteration of the event loop."""
        return len(self.core.scheduled_writes) > 0 or len(self.core.acks_to_send) > 0 or self.core.may_resume_publishers

    def is_settled(self, now: i64) -> bool:
        """Tell whether the driver has nothing to do, as after a message that was only buffered."""
        core = self.core
        return not (self.needs_iteration() or core.resumed or memory_limit.audit_due(core) or self.busy(now))

    def work(self) -> i64:
        """Return a count that grows in rough proportion to the time that the core takes for packets."""
        return self.core.work

    def must_flush(self) -> bool:
        """Tell whether so much output is buffered that the driver should write it before passing the next packet."""
        return self.core.memory.unflushed > FLUSH_BYTES

    def take_batch(self, now: int) -> Batch | None:
        """Return the next commit for the store, if one is due. Call only while the store is idle."""
        if self.core.dead_letters.new:
            dead_letters.publish(self.core, now)
        batch = take_batch(self.core, now)
        if batch is not None and self.core.log.spans:
            batch.spans = self.core.log.take_spans()  # ranges of rows that the next start may load as one
        return batch

    def qos0_overdue(self, now: int) -> bool:
        """Tell whether delaying the open commit would extend the time in which a crash can lose QoS 0 messages."""
        due = self.core.open_commit.due_at
        return due != 0 and now >= due

    def awaiting_commit(self) -> set[str]:
        """Return the client ids of the publishers whose acknowledgements wait for the commit in progress."""
        committing = self.core.committing
        sessions = (
            []
            if committing is None
            else [full_connection(ack.connection).session for ack in committing.acks if not ack.done]
        )
        return {session.client_id for session in sessions if session is not None}

    def acks_in_commits(self) -> int:
        """Return the number of acknowledgements in the open commit and the one in progress."""
        committing = self.core.committing
        return len(self.core.open_commit.acks) + (0 if committing is None else len(committing.acks))

    def take_reads(self) -> list[tuple[int, list[int]]]:
        """Return the reads to start: a token for ``on_segments``, and the ids of the log's rows."""
        core = self.core
        free = max(0, READS_MAX - (len(core.reads_by_token) - len(core.reads)))
        reads = core.reads[:free]
        core.reads = core.reads[free:]
        return reads

    def take_auth(self) -> list[Connection]:
        """Return the connections whose CONNECT the driver must check, and answer with ``on_authenticated``."""
        auth = self.core.admission.pending
        self.core.admission.pending = []
        return auth

    def take_resumed(self, now: int) -> list[Connection]:
        """Retry paused publishers, and return the connections that may be read again."""
        core = self.core
        if memory_limit.audit_due(core):
            memory_limit.audit(core, now)  # measures the RAM that slow clients hold, and frees some if need be
        if core.may_resume_publishers:
            core.may_resume_publishers = False
            self._retry_paused(now)
        resumed = core.resumed
        if not resumed:
            return _NO_CONNECTIONS
        core.resumed = []
        for connection in resumed:
            connection.waited_at = now
            connection.last_packet_at = now  # the time in which it was not read does not count against its keep alive
        return resumed

    def _retry_paused(self, now: int) -> None:
        """Retry in turns. A connection that has made progress goes to the end, so the next call begins with others."""
        core = self.core
        yield_at = core.work + RETRIES_WORK
        for connection in list(core.paused_connections):
            if core.work >= yield_at:
                core.may_resume_publishers = True
                return
            session = connection.session
            paused = connection.paused
            if session is None or paused is None:
                continue
            try:
                disconnect = backpressure.retry(core, connection, session, paused, now)
                if disconnect is not None:
                    self._on_other(connection, session, disconnect, now)
            except PacketError as e:
                self.on_bad_packet(connection, e.reason, e.text, now)

    def take_alarms(self) -> list[str]:
        """Return the operator alarms: disk trouble, message loss and recovery."""
        alarms = self.core.alarms
        self.core.alarms = []
        return alarms

    def busy(self, now: i64) -> bool:
        """Tell whether there is work other than sends; lets the driver skip its polling in most iterations."""
        core = self.core
        if core.admission.pending or core.reads or core.wake_at or core.log_lines or core.alarms or core.nodes.events:
            return True
        if core.must_wake_services:
            return True
        for kind in core.kinds:
            if kind.has_events(core):
                return True
        committing = core.committing
        if committing is not None:
            return not committing.submitted
        commit = core.open_commit
        return commit.urgent or (commit.lazy_at != 0 and now >= commit.lazy_at)

    def take_log(self) -> list[str]:
        """Return the log lines caused by peers; they are not rate-limited."""
        log = self.core.log_lines
        self.core.log_lines = []
        return log

    # status and administration

    def is_crowded(self) -> bool:
        """Tell whether, at the last check, more senders waited for the processor than were sending their buffers."""
        return self.core.admission.is_crowded

    def messages_received(self) -> int:
        counters = self.core.counters
        return counters.received_qos0 + counters.received_qos1 + counters.received_qos2

    def clients(self) -> list[Connection]:
        return list(self.core.connections)

    def watch(self, watch: Watch, now: int) -> None:
        """Start a device probe, which captures one client's packets (session/probe.py)."""
        probe.watch(self.core, watch, now)

    def unwatch(self, watch: Watch) -> None:
        probe.unwatch(self.core, watch)

    def release_withheld(self, connection: Connection) -> None:
        """Send the acknowledgements that a device probe has withheld."""
        probe.release(self.core, connection)

    def store_details(self, now: int) -> StoreDetails:
        return report.store_details(self.core, now)

    def status(self, now: int, brief: bool = False) -> CoreStatus:
        return report.status(self.core, now, brief)

    def sessions(self, now: int, without: set[str] | None = None) -> Iterator[SessionRow]:
        """Iterate over the sessions, except for some client ids; safe across event-loop iterations."""
        return report.session_rows(self.core, now, without)

    def all_sessions(self) -> list[Session]:
        """List the sessions, which the caller must not change."""
        return list(self.core.sessions.values())

    def drops(self, sid: int) -> dict[str, int]:
        """Return the drop counts of a session, by reason."""
        return self.core.counters.drops(sid)

    def longest(self, most: int, now: int) -> list[SessionRow]:
        """Summarize up to ``most`` sessions and groups, longest queue first."""
        return report.longest(self.core, most, now)

    def refused_logins(self, now: int) -> list[RefusedLogin]:
        return self.core.refused_logins.recent(now)

    def facts(self, now: int, collector_ids: list[str] | None = None) -> CoreFacts:
        """Return the client and flow data for the doctor. Given the client id patterns of the declared collectors, it
        leaves out the sessions that only publish.
        """
        return facts(self.core, now, collector_ids)

    def session(self, client_id: str, now: int) -> SessionRow | None:
        session = self.core.sessions.get(client_id)
        if session is not None:
            return report.session_row(self.core, session, now)
        group = self.core.groups.get(client_id)
        return report.group_row(self.core, group, now) if group is not None else None

    def remove_session(self, client_id: str, now: int) -> bool:
        """End a session, connected or not; its queued messages are dropped and counted."""
        core = self.core
        session = core.sessions.get(client_id)
        if session is None:
            return False
        keeps_queue = session.policy.keeps_queue
        if session.connection is not None:
            lifecycle.disconnect(core, session.connection, ADMINISTRATIVE_ACTION, now)
        if client_id in core.sessions:  # unless it has ended with its connection
            lifecycle.end_session(core, session, now)
        session.policy.on_removed(now)
        if keeps_queue:
            declared.ensure(core, now)
        return True

    def publish_own(self, topic: str, payload: bytes, now: int) -> None:
        """Publish a retained QoS 1 message of the gateway itself."""
        fanout.publish_retained(self.core, route_of(self.core, topic), payload, now)

    def reassign(self, client_id: str, user: str, now: int) -> str:
        """Give a session to another user; return the reason if that is impossible, else ""."""
        refusal = owners.reassign(self.core, client_id, user, now)
        declared.ensure(self.core, now)
        return refusal

    def discard(self, client_id: str, now: int) -> int:
        """Purge an offline session's queue; return the number of messages, NO_QUEUE or PRESENT."""
        session = self.core.sessions.get(client_id)
        if session is None or session.backlog is None:
            return NO_QUEUE
        if session.connection is not None:
            return PRESENT
        return discard(self.core, session, now)

    @property
    def meta(self) -> dict[str, int | str]:
        """Return the metadata rows of the next commit."""
        return self.core.open_commit.meta

    def received(self, byte_count: int) -> None:
        self.core.counters.bytes_received += byte_count
        self.core.memory.traffic += byte_count

    def sent(self, byte_count: int) -> None:
        self.core.counters.bytes_sent += byte_count


def _oversized_topic(connection: Connection) -> str:
    """Return the topic of a PUBLISH that was too large, if it is known and valid."""
    topic = connection.decoder.oversized_topic
    try:
        return check_topic_name(topic) if topic else ""
    except PacketError:
        return ""
