"""Widen the inflight window of a collector that acknowledges in batches.

Such a collector is idle while its window is full. A collector that is merely slow acknowledges steadily, one message
at a time, and gains nothing from a wider window.

``connection.window`` is the present size. While something else has narrowed it, ``connection.full_window`` has the size
to restore.

The client's policy calls ``connected``, ``acknowledged`` for each message, and ``check`` once a second. The window only
grows here, and never beyond the client's Receive Maximum, which would violate the protocol.
"""

from typing import Final, final

from mypy_extensions import i64

from gateway.broker.core.model.broker_state import Core
from gateway.broker.core.model.session import Connection, Session
from gateway.broker.core.outbound.drain_stats import has_backlog

MESSAGE_BYTES: Final = 1024  # assumed RAM of an inflight message; send.py narrows the window for larger ones
PAUSE_MS: Final = 50  # without an acknowledgement, which ends a batch
SILENCE_MS: Final = 1000  # without an acknowledgement, after which the collector may be waiting for more
FIRST_BATCH_MS: Final = 12_000  # a product with a wide default window flushes by a timer, usually every 10 s


@final
class GrowingWindow:
    def __init__(self, core: Core, session: Session, widest: i64, starts_wide: bool) -> None:
        self._starts_wide = starts_wide  # until the first acknowledgement
        self._widest = widest
        self._core = core
        self._session = session
        self._size: i64 = 0  # the widest window so far, with which the next connection starts
        self._acknowledged_at: i64 = 0
        self._acks_until_widening: i64 = (
            0  # acknowledgements still missing to make half a window, 0 = no batch is being counted
        )

    def connected(self, connection: Connection) -> None:
        self._acknowledged_at = self._core.checked_at
        self._acks_until_widening = 0
        connection.window = max(connection.window, min(self._size, self._size_limit(connection)))

    def acknowledged(self, connection: Connection, now: i64) -> None:
        """Widen the window if half of it is acknowledged in one go, after a pause in which it held messages back."""
        if now - self._acknowledged_at >= PAUSE_MS:
            self._acks_until_widening = max(connection.window // 2, 2) if self._is_limiting(connection) else 0
        self._acknowledged_at = now
        self._starts_wide = False
        if self._acks_until_widening:
            self._acks_until_widening -= 1
            if self._acks_until_widening == 0:
                self._widen(connection)

    def check(self, connection: Connection, now: i64) -> None:
        """Widen the window of a collector that may be waiting for a full batch. Runs once a second."""
        silence_ms: i64 = FIRST_BATCH_MS if self._starts_wide else SILENCE_MS
        if (
            now - self._acknowledged_at >= silence_ms
            and self._is_limiting(connection)
            and not connection.congested
            and not connection.unsent_bytes
        ):
            self._widen(connection)

    def _is_limiting(self, connection: Connection) -> bool:
        return self._session.inflight.used >= connection.window and has_backlog(self._session)

    def _widen(self, connection: Connection) -> None:
        if not connection.full_window and not self._core.memory.tight:  # unless something else has narrowed it
            connection.window = self._size = max(
                connection.window, min(2 * connection.window, self._size_limit(connection))
            )

    def _size_limit(self, connection: Connection) -> i64:
        limit: i64 = self._widest
        memory: i64 = self._core.limits.waiting_bytes_max
        if memory:
            limit = min(limit, memory // 4 // MESSAGE_BYTES)
        properties = None if connection.connect is None else connection.connect.properties
        return (
            limit if properties is None or properties.receive_maximum <= 0 else min(limit, properties.receive_maximum)
        )
