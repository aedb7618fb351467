"""Inflight deliveries, tracked per session (``Inflight``) and per durable queue (``QueueInflight``)."""

from collections.abc import Iterator
from typing import TYPE_CHECKING, Final, final

from mypy_extensions import i64

from gateway.core.base.fifo import Fifo

if TYPE_CHECKING:
    from gateway.core.model.session import Delivery

# states of an outgoing QoS 1/2 delivery
WAITING: Final = 0
STAGED: Final = 1  # QoS 2: the packet id awaits its commit
SENT: Final = 2
RELEASING: Final = 3  # QoS 2: the received PUBREC awaits its commit
RELEASED: Final = 4  # QoS 2: PUBREL sent

SPARE: Final = 64  # entries settled out of order before the list is compacted


@final
class Inflight:
    """A session's unacknowledged QoS 1 and 2 deliveries, and the window slots that they occupy."""

    def __init__(self) -> None:
        self.by_id: dict[int, Delivery] = {}  # in send order
        self.resend: Fifo[int] = Fifo()  # packet ids to retransmit after a reconnect
        self.used: i64 = 0  # window slots occupied on the current connection
        self.staged: i64 = 0  # deliveries in state STAGED

    def __len__(self) -> int:
        return len(self.by_id)

    def __bool__(self) -> bool:
        return len(self.by_id) > 0

    def add(self, d: "Delivery") -> None:
        """Track a delivery under its packet id, without a window slot."""
        packet_id: int = d.packet_id
        self.by_id[packet_id] = d

    def occupy(self, d: "Delivery") -> None:
        d.counted = True
        self.used += 1

    def remove(self, d: "Delivery") -> None:
        """Free the packet id and the slot. The caller acknowledges, drops or requeues the delivery."""
        packet_id: int = d.packet_id
        del self.by_id[packet_id]
        if d.counted:
            d.counted = False
            self.used -= 1
        if d.state == STAGED:
            self.staged -= 1

    def oldest_sent(self) -> "Delivery | None":
        for d in self.by_id.values():
            if d.state == SENT:
                return d
        return None

    def stage(self, d: "Delivery") -> None:
        d.state = STAGED
        self.staged += 1

    def unstage(self, d: "Delivery") -> None:
        d.state = SENT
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
        self.resend.clear()
        for d in self.by_id.values():
            d.counted = False

    def clear(self) -> None:
        self.disconnected()
        self.by_id = {}
        self.staged = 0


@final
class QueueInflight:
    """A durable queue's inflight deliveries in send order. Removal is lazy, as most are settled in order."""

    def __init__(self) -> None:
        self._items: Fifo[Delivery] = Fifo()
        self._live: i64 = 0
        self.highest: i64 = 0  # upper bound of the inflight offsets

    def __len__(self) -> int:
        return self._live

    def __bool__(self) -> bool:
        return self._live > 0

    def __iter__(self) -> "Iterator[Delivery]":
        return iter([d for d in self._items if d.held])

    def add(self, d: "Delivery") -> None:
        d.held = True
        self._live += 1
        self.highest = max(self.highest, d.message.seq)
        self._items.append(d)

    def settle(self, d: "Delivery") -> bool:
        """Remove a delivery; return True if it was the first."""
        items = self._items
        first = items.head() is d
        d.held = False
        self._live -= 1
        if first:
            items.popleft()
            while items and not items.head().held:
                items.popleft()
        elif len(items) > 2 * self._live + SPARE:
            self._items = Fifo([one for one in items if one.held])
        return first

    def give_back(self, d: "Delivery") -> None:
        """Remove a delivery at once, so that it can be added again."""
        if d.held:
            d.held = False
            self._live -= 1
            items = self._items
            items.remove(d)
            while items and not items.head().held:
                items.popleft()

    def has(self, seq: i64) -> bool:
        if seq > self.highest:
            return False
        return any(d.held and d.message.seq == seq for d in self._items)

    def seqs(self) -> set[int]:
        found: set[int] = set()
        for d in self._items:
            if d.held:
                found.add(d.message.seq)
        return found

    def lowest(self, end: i64) -> i64:
        """Return the lowest inflight offset, at most ``end``."""
        low = end
        for d in self._items:
            if d.held:
                low = min(low, d.message.seq)
        return low

    def clear(self) -> None:
        for d in self._items:
            d.held = False
        self._items.clear()
        self._live = 0
