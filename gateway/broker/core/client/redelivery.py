"""Deliver again what a declared collector has skipped: old messages that it leaves unacknowledged while it
acknowledges newer ones.

Telegraf does that to a message whose points it has dropped. MQTT repeats a message only on a new connection, so the
gateway closes the present one. A collector that acknowledges nothing has skipped nothing: its database is down.

The client's policy calls ``connected``, ``acknowledged`` for each message, and ``check`` once a second. The attempts
are counted by log offset and outlast the connection, so that one bad message cannot close connections for ever.
"""

from typing import Final, final

from mypy_extensions import i64

from gateway.broker.core.model.backlog import SENT, Delivery
from gateway.broker.core.model.broker_state import Core
from gateway.broker.core.model.session import Connection, Session
from gateway.broker.core.outbound.rejection import dead_letter, remove_inflight
from gateway.broker.core.session.lifecycle import disconnect
from gateway.common.base.stamp import LINE_VALUES
from gateway.common.status.drop_reasons import REFUSED
from gateway.mqtt.reasons import ADMINISTRATIVE_ACTION

ATTEMPTS: Final = 3  # closed connections, after which a message that is skipped again becomes a dead letter
PATIENCE_MS: Final = 20_000  # twice Telegraf's flush interval; it doubles with each closed connection
PATIENCE_MAX_MS: Final = 160_000
PROBE_MS: Final = 30_000
CALM_MS: Final = 600_000  # without a closed connection, after which the timeout starts afresh
WHY: Final = "the collector acknowledged newer messages, but not this one, on four connections"


@final
class Redelivery:
    def __init__(self, core: Core, session: Session) -> None:
        self._core = core
        self._session = session
        # the last one sent of the messages that this connection has acknowledged
        self._newest_sent_at: i64 = 0
        self._newest_offset: i64 = 0
        self._oldest: Delivery | None = None  # of the skipped messages
        self._noticed_at: i64 = 0  # when it was found skipped
        self._attempts: dict[int, int] = {}  # closed connections, by the offset of the skipped message
        self._timeout_ms: i64 = PATIENCE_MS
        self._closed_at: i64 = 0
        self._probe_at: i64 = 0

    def connected(self) -> None:
        self._newest_sent_at = 0
        self._newest_offset = 0
        self._oldest = None

    def acknowledged(self, connection: Connection, delivery: Delivery) -> None:
        self._probe_at = 0
        if self._attempts:
            offset: int = delivery.message.offset
            self._attempts.pop(offset, 0)
        # A message with nothing to store is acknowledged even while the database is down.
        has_content = (
            delivery.points > 0 if connection.stamping.stamp.place == LINE_VALUES else len(delivery.message.payload) > 0
        )
        if delivery.uses_window_slot and has_content and not self._is_skipped(delivery):
            self._newest_sent_at = delivery.sent_at
            self._newest_offset = delivery.message.offset

    def repeated(self) -> int:
        """Count the inflight messages for which a connection was closed."""
        if not self._attempts:
            return 0
        return len([delivery for delivery in self._session.inflight.by_id.values() if self._attempts_of(delivery)])

    def check(self, connection: Connection, now: i64) -> None:
        """Close the connection, or dead-letter, once the oldest inflight message has been skipped for too long."""
        self._probe(connection, now)
        if self._session.policy.is_output:
            return  # it answers every message, but not in order
        oldest = self._first_inflight()
        if oldest is None or not self._is_skipped(oldest):
            self._oldest = None
            return
        if oldest is not self._oldest:
            self._oldest = oldest
            self._noticed_at = now
        if now - self._closed_at >= CALM_MS:
            self._timeout_ms = PATIENCE_MS
        if self._has_no_attempts_left(oldest):
            if now - self._noticed_at >= PATIENCE_MS:
                self._dead_letter_skipped(now)
        elif now - self._noticed_at >= self._timeout_ms:
            self._close(connection, now)

    def _probe(self, connection: Connection, now: i64) -> None:
        """Let one more message pass the limit of points now and then, in case all those inflight were dropped."""
        inflight = self._session.inflight
        if not inflight.is_full(connection.window):
            self._probe_at = 0
        elif not self._probe_at:
            self._probe_at = now + PROBE_MS
        elif now >= self._probe_at:
            self._probe_at = 0
            inflight.allow_probe()

    def _first_inflight(self) -> Delivery | None:
        for delivery in self._session.inflight.by_id.values():
            if delivery.state == SENT and delivery.uses_window_slot and delivery.backlog is not None:
                return delivery
        return None

    def _is_skipped(self, delivery: Delivery) -> bool:
        """Tell whether a delivery was sent before the newest one that this connection has acknowledged."""
        if delivery.sent_at == self._newest_sent_at:
            return delivery.message.offset < self._newest_offset
        return delivery.sent_at < self._newest_sent_at

    def _skipped(self, now: i64) -> list[Delivery]:
        """Return the skipped messages, without those whose acknowledgement may still be on its way."""
        sent = [
            delivery
            for delivery in self._session.inflight.by_id.values()
            if delivery.state == SENT and delivery.uses_window_slot
        ]
        return [
            delivery
            for delivery in sent
            if delivery.backlog is not None and self._is_skipped(delivery) and now - delivery.sent_at >= PATIENCE_MS
        ]

    def _attempts_of(self, delivery: Delivery) -> int:
        offset: int = delivery.message.offset
        return self._attempts.get(offset, 0)

    def _has_no_attempts_left(self, delivery: Delivery) -> bool:
        """Only the session's own queue in the store can give a message up, and only QoS 1 leaves no state behind."""
        backlog = delivery.backlog
        is_own = backlog is not None and backlog in self._session.backlogs()
        return is_own and delivery.qos == 1 and self._attempts_of(delivery) >= ATTEMPTS

    def _dead_letter_skipped(self, now: i64) -> None:
        for delivery in self._skipped(now):
            if self._has_no_attempts_left(delivery):
                offset: int = delivery.message.offset
                self._attempts.pop(offset, 0)
                remove_inflight(self._core, self._session, delivery)
                dead_letter(self._core, self._session, delivery, REFUSED, WHY)

    def _close(self, connection: Connection, now: i64) -> None:
        """Close the connection, and count an attempt for each skipped message."""
        session = self._session
        skipped = self._skipped(now)
        attempts: dict[int, int] = {}
        for delivery in session.inflight.by_id.values():
            if self._attempts_of(delivery):
                attempts[int(delivery.message.offset)] = self._attempts_of(delivery)
        for delivery in skipped:
            attempts[int(delivery.message.offset)] = self._attempts_of(delivery) + 1
        self._attempts = attempts
        self._closed_at = now
        self._timeout_ms = min(2 * self._timeout_ms, PATIENCE_MAX_MS)
        why = f"it has skipped {len(skipped)} messages, which are sent again when it reconnects"
        self._core.log_lines.append(f"{session.client_id}: closed: {why}")
        disconnect(self._core, connection, ADMINISTRATIVE_ACTION, now, why)
