"""A session's unfinished QoS 1 and 2 handshakes in both directions, and their packet ids.

A delivery keeps its packet id (``Inflight.add``) across reconnects, but its window slot (``occupy``) only for one
connection. ``used``, ``points`` and ``staged`` are running totals over the deliveries, so only the methods here change
them. ``by_id`` stays in send order, which MQTT requires of retransmissions.

A receiver of line protocol is also limited by its inflight points (lines), and may get one message in several parts.
"""

from typing import Final, final

from mypy_extensions import i64

from gateway.broker.core.model.backlog import SENT, STAGED, Delivery
from gateway.common.base.fifo import Fifo

ID_BLOCK: Final = 2048  # thirty crashes in a row must not wrap around to ids that the client still knows
ID_BLOCK_MAX: Final = 16_384  # nor may three crashes at this block size
GROW_MS: Final = 3000  # a block costs a commit, so the size doubles when half a block lasts less than this
RESET_MS: Final = 60_000  # the block returns to its first size when it has lasted longer than this
UNLIMITED: Final = 0x7FFFFFFFFFFF
# points of line protocol (conversion/point_limit.py)
POINTS_BUFFERED: Final = 10_000  # Telegraf's default metric_buffer_limit; a wider window says that it was raised
POINTS_FULL: Final = 8000  # with so many inflight, no further message is sent
POINTS_OVER: Final = 1000  # the last message may add these; the rest of the buffer is for Telegraf's other inputs


@final
class PacketIds:
    """Allocates the ids of outgoing packets.

    A persistent session takes them from blocks that are reserved on disk before use, so that a late PUBACK from before
    a crash cannot acknowledge another message. After a crash, the rest of the block is skipped.
    """

    def __init__(self) -> None:
        self.counter: i64 = 0
        self.end: i64 = UNLIMITED  # the counter's limit that is on disk
        self.wanted: i64 = UNLIMITED  # the limit that is being written
        self.block: i64 = ID_BLOCK
        self._reserved_at: i64 = 0

    def start_at(self, counter: i64) -> None:
        self.counter = counter
        self.end = counter
        self.wanted = counter

    def stop_reserving(self) -> None:
        self.end = UNLIMITED
        self.wanted = UNLIMITED

    def reserve(self, now: i64) -> bool:
        """Reserve a new block of ids once half of the previous block is used. Return True if ``wanted`` must be
        persisted.
        """
        if self.wanted - self.counter >= self.block // 2:
            return False
        if now - self._reserved_at < GROW_MS:
            self.block = min(self.block * 2, ID_BLOCK_MAX)
        elif now - self._reserved_at > RESET_MS:
            self.block = ID_BLOCK
        self._reserved_at = now
        self.wanted = self.counter + self.block
        return True

    def persisted(self, end: i64) -> None:
        self.end = max(self.end, end)

    def awaits_commit(self) -> bool:
        """Tell whether no id is left until a block that is being written is on disk."""
        return self.end <= self.counter < self.wanted

    def take(self) -> i64:
        """Return the next packet id, or 0 until the next block is on disk."""
        if self.counter >= self.end:
            return 0
        packet_id = self.counter % 65535 + 1
        self.counter += 1
        return packet_id


def points_limit(window: i64) -> i64:
    return window if window > POINTS_BUFFERED else POINTS_FULL


@final
class Inflight:
    """A session's unacknowledged QoS 1 and 2 deliveries, and the window slots that they occupy."""

    def __init__(self) -> None:
        self.by_id: dict[int, Delivery] = {}  # in send order
        self.resend: Fifo[int] = Fifo()  # packet ids to retransmit after a reconnect
        self.used: i64 = 0  # window slots occupied on the current connection
        self.staged: i64 = 0  # deliveries in state STAGED
        self.points: i64 = 0  # of the deliveries that occupy slots
        self.is_shut: bool = False  # the gateway stops, so no further message is sent
        self.may_probe: bool = False  # the next message is sent whatever ``points`` is
        self.unsent_parts: dict[int, Delivery] = {}  # by packet id: the rest of a message that is sent in parts
        self.has_sent_parts: bool = False
        self.refusals: dict[int, str] = {}  # by packet id: why an output has refused a part of the message

    def __len__(self) -> int:
        return len(self.by_id)

    def __bool__(self) -> bool:
        return len(self.by_id) > 0

    def add(self, delivery: Delivery) -> None:
        """Track a delivery under its packet id, without a window slot."""
        packet_id: int = delivery.packet_id
        self.by_id[packet_id] = delivery

    def occupy(self, delivery: Delivery) -> None:
        """Give a delivery a window slot. It must not have one."""
        delivery.uses_window_slot = True
        self.used += 1
        self.points += delivery.points
        self.may_probe = False

    def shut(self) -> None:
        self.is_shut = True

    def is_full(self, window: i64) -> bool:
        """Tell whether the next message must wait for an acknowledgement."""
        return self.used >= window or self.is_shut or (self.points >= points_limit(window) and not self.may_probe)

    def room_for_points(self, window: i64) -> i64:
        return max(points_limit(window) - self.points, 0) + POINTS_OVER

    def keep_unsent(self, rest: Delivery) -> None:
        self.unsent_parts[int(rest.packet_id)] = rest
        self.has_sent_parts = True

    def take_unsent(self, delivery: Delivery) -> Delivery | None:
        return self.unsent_parts.pop(int(delivery.packet_id), None)

    def note_refusal(self, delivery: Delivery, why: str) -> None:
        self.refusals[int(delivery.packet_id)] = why

    def allow_probe(self) -> None:
        self.may_probe = True

    def set_points(self, delivery: Delivery, points: i64) -> None:
        if delivery.uses_window_slot:
            self.points += points - delivery.points
        delivery.points = points

    def remove(self, delivery: Delivery) -> None:
        """Free the packet id and the slot. The caller acknowledges, drops or requeues the delivery."""
        packet_id: int = delivery.packet_id
        del self.by_id[packet_id]
        if delivery.uses_window_slot:
            delivery.uses_window_slot = False
            self.used -= 1
            self.points -= delivery.points
        if self.unsent_parts:
            self.unsent_parts.pop(packet_id, None)
        if self.refusals:
            self.refusals.pop(packet_id, "")
        if delivery.state == STAGED:
            self.staged -= 1

    def oldest_sent(self) -> Delivery | None:
        for delivery in self.by_id.values():
            if delivery.state == SENT:
                return delivery
        return None

    def stage(self, delivery: Delivery) -> None:
        """Mark a QoS 2 delivery as waiting for the commit of its packet id."""
        delivery.state = STAGED
        self.staged += 1

    def unstage(self, delivery: Delivery) -> None:
        delivery.state = SENT
        self.staged -= 1

    def schedule_resend(self, packet_id: int) -> None:
        self.resend.append(packet_id)

    def cancel_resend(self, packet_ids: set[int]) -> None:
        self.resend = Fifo([packet_id for packet_id in self.resend if packet_id not in packet_ids])

    def resent(self) -> None:
        self.resend.popleft()

    def disconnected(self) -> None:
        """Free all slots; the deliveries keep their packet ids."""
        self.used = 0
        self.points = 0
        self.unsent_parts = {}
        self.refusals = {}
        self.resend.clear()
        for delivery in self.by_id.values():
            delivery.uses_window_slot = False

    def clear(self) -> None:
        self.disconnected()
        self.by_id = {}
        self.staged = 0


@final
class Awaiting:
    """The incoming QoS 2 packet ids that await their PUBREL."""

    def __init__(self) -> None:
        self.commits: dict[int, int] = {}  # number of the commit that stores each id, 0 = none is needed
        self.since: dict[int, int] = {}  # arrival times, if the PUBREL timeout is on
        self.crcs: dict[int, int] = {}  # checksums of the messages, where they are known

    def __len__(self) -> int:
        return len(self.commits)

    def __bool__(self) -> bool:
        return len(self.commits) > 0

    def __contains__(self, packet_id: int) -> bool:
        return packet_id in self.commits

    def add(self, packet_id: int, commit: int) -> None:
        self.commits[packet_id] = commit

    def note_content(self, packet_id: int, crc: int) -> None:
        self.crcs[packet_id] = crc

    def age(self, packet_id: int, now: int) -> int:
        """Return the milliseconds since the first call for this id."""
        return now - self.since.setdefault(packet_id, now)

    def in_commit(self, number: int) -> list[int]:
        return [packet_id for packet_id, commit in self.commits.items() if commit == number]

    def release(self, packet_id: int) -> None:
        del self.commits[packet_id]
        self.since.pop(packet_id, 0)
        self.crcs.pop(packet_id, 0)

    def release_all(self) -> None:
        self.commits = {}
        self.since = {}
        self.crcs = {}
