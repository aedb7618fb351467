"""Slow a flood down without losing any of it.

A connection floods while more of its input waits than one slice can handle. The driver lets such connections take turns
(``net/connection.py``), and reads them ahead meanwhile (``net/read_ahead.py``). This module has what follows from that
for the core:

- A flood stops before it has filled the RAM for uncommitted messages. The rest of that RAM is for everybody else.
- The client's pings wait behind its messages, so they may be answered before they are decoded (``pings.py``).
- A connection that is behind is read to its end before another takes its session (``session/takeover.py``).
- Senders that keep waiting show that the processor is the limit, unless they only send their buffers.
"""

from typing import Final

from mypy_extensions import i64

from gateway.broker.core.inbound import pings
from gateway.broker.core.log.write_stall import uncommitted_bytes
from gateway.broker.core.model.broker_state import Core
from gateway.broker.core.model.connection import AWAITS_TURN, WAIT_FOR_COMMIT
from gateway.broker.core.model.session import Connection, Route
from gateway.mqtt.packets import PUBLISH, Publish

CAUGHT_UP_MS: Final = 2000  # a connection that has not waited for so long is no longer behind
BURST_BYTES: Final = 49_152  # of waiting input, which a steady sender does not pile up
BURST_ONSET_MS: Final = 5000  # within this time of falling behind
BURST_MESSAGES: Final = 100_000  # more than a day of one message a second; a longer burst counts as a lasting load


def pauses(core: Core, connection: Connection, route: Route, packet: Publish) -> bool:
    """Pause a flood's PUBLISH until the next commit, if floods have used their share of the uncommitted bytes."""
    may_need_store = len(route.durable_targets) > 0 or packet.retain
    if not may_need_store or connection.cut_off or core.health.error_since:
        return False
    if uncommitted_bytes(core) <= core.limits.pending_bytes_max // 3 * 2:
        return False
    core.pause(connection, WAIT_FOR_COMMIT)
    core.open_commit.make_urgent()
    return True


def note_waiting(connection: Connection, now: i64) -> None:
    """Note that the connection's messages wait for the gateway."""
    if not connection.is_behind:
        connection.is_behind = True
        connection.behind_since = now
        connection.burst_ends_at = 0
    connection.waited_at = now


def check(core: Core, now: i64) -> None:
    """Look after the connections that are behind, and count them. Call it once a second."""
    bursts, crowding = 0, 0
    for connection in core.connections:
        pings.answer_ahead(core, connection, now)
        if connection.has_waiting_input():
            note_waiting(connection, now)
        elif now - connection.waited_at > CAUGHT_UP_MS:
            connection.is_behind = False
        if not connection.is_behind:
            continue
        if _sends_its_buffer(connection, now):
            bursts += 1
        elif connection.gate.reasons & AWAITS_TURN and connection.decoder.next_type() == PUBLISH:
            crowding += 1
    core.admission.is_crowded = crowding > bursts


def _sends_its_buffer(connection: Connection, now: i64) -> bool:
    """Tell a burst from a sender that is too fast. A buffer arrives at once, whereas the other's backlog grows."""
    record = connection.client_record
    if record is None:
        return False
    if now - connection.behind_since <= BURST_ONSET_MS and connection.unhandled_bytes() >= BURST_BYTES:
        connection.burst_ends_at = record.messages + BURST_MESSAGES
    return record.messages < connection.burst_ends_at
