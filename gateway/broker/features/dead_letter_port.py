"""Let services put rejected messages into a dead-letter queue, count them, and requeue them.

core/dead_letters.py makes the copies, and removes each original once its copy is on disk. ``now`` is monotonic ms.
"""

from typing import final

from gateway.broker.core.dead_letters import DeadLetterKind, copy_privately, source_session
from gateway.broker.core.model.backlog import SENT
from gateway.broker.core.model.broker_state import Core
from gateway.broker.core.model.message import NO_TIME, Message
from gateway.broker.core.outbound.rejection import dead_letter, remove_inflight
from gateway.broker.core.queue_edit import QueueEditor
from gateway.common.base.destinations import dead_queue_of, sender_of_queue, source_of, uplink_id
from gateway.common.status.drop_reasons import REFUSED


@final
class DeadLetterPort:
    """The interface for drivers outside the core. ``client_id`` names an internal session, such as ``$engine``."""

    def __init__(self, core: Core) -> None:
        self._core = core
        self._editor = core.port(QueueEditor)

    def reject(self, client_id: str, packet_id: int, why: str, reason: str = REFUSED) -> bool:
        """Dead-letter an inflight message and count it as dropped for ``reason``; False if it is not inflight."""
        core = self._core
        session = core.sessions.get(client_id)
        delivery = session.inflight.by_id.get(packet_id) if session is not None else None
        if session is None or delivery is None or delivery.state != SENT or delivery.backlog is None:
            return False
        remove_inflight(core, session, delivery)
        dead_letter(core, session, delivery, reason, why)
        return True

    def add(self, client_id: str, message: Message, why: str, now: int) -> Message:
        """Dead-letter a message that is in no queue. Keep the original until is_durable() is true for the returned
        copy.
        """
        if message.clock_state == NO_TIME:
            self._core.arrivals.date(message, now)
        return copy_privately(self._core, client_id, message, message.retain, why, now, message.is_foreign())

    def requeue(self, client_id: str, positions: list[int] | None, now: int, end: int = 0) -> str:
        """Start moving dead letters to the end of the queue that they came from; return why not, or ""."""
        core = self._core
        if login := sender_of_queue(client_id):
            return f"these messages are on another machine's topics; to deliver them: forebay source allow {login}"
        if not isinstance(core.kind_of(client_id), DeadLetterKind):
            return f"{client_id} is not a dead-letter queue: expected {dead_queue_of(uplink_id('NAME'))}"
        source = source_session(core, client_id)
        if source is None or source.backlog is None:
            return f"the queue {source_of(client_id)} no longer exists"
        dead = core.sessions.get(client_id)
        if dead is not None and dead.connection is not None:
            return f"{client_id} is connected: stop its reader first"
        return self._editor.move(client_id, positions, source, now, end)

    def count(self, client_id: str) -> int:
        session = self._core.sessions.get(dead_queue_of(client_id))
        return session.backlog_length() if session is not None else 0
