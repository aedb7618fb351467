"""The messages that a session has queued in RAM."""

from typing import TYPE_CHECKING, final

from mypy_extensions import i64

from gateway.core.base.fifo import Fifo

if TYPE_CHECKING:
    from gateway.core.model.broker_state import Core
    from gateway.core.model.session import Delivery, PriorityQueue


@final
class SessionQueue:
    """A session's in-memory queue. It owns two FIFOs and those of the session's priorities, and counts their bytes in
    ``Core.waiting``.
    """

    def __init__(self) -> None:
        self.qos0: Fifo[Delivery] = Fifo()  # delayed by congestion
        self.qos12: Fifo[Delivery] = Fifo()
        self.bytes: i64 = 0
        self.prioritized: i64 = 0  # messages in the priorities' FIFOs

    def push(self, core: "Core", fifo: "Fifo[Delivery]", d: "Delivery") -> None:
        fifo.append(d)
        self._count(core, fifo, 1, d.message.size)

    def put_back(self, core: "Core", fifo: "Fifo[Delivery]", d: "Delivery") -> None:
        fifo.appendleft(d)
        self._count(core, fifo, 1, d.message.size)

    def pop(self, core: "Core", fifo: "Fifo[Delivery]") -> "Delivery":
        d = fifo.popleft()
        self._count(core, fifo, -1, -d.message.size)
        return d

    def remove(self, core: "Core", ranks: "list[PriorityQueue] | None", deliveries: "list[Delivery]") -> None:
        unwanted = set(deliveries)
        for fifo in self._fifos(ranks):
            for _ in range(len(fifo)):
                d = self.pop(core, fifo)
                if d not in unwanted:
                    self.push(core, fifo, d)

    def clear(self, core: "Core", ranks: "list[PriorityQueue] | None") -> None:
        for fifo in self._fifos(ranks):
            fifo.clear()
        core.waiting -= self.bytes
        self.bytes = 0
        self.prioritized = 0

    def _fifos(self, ranks: "list[PriorityQueue] | None") -> "list[Fifo[Delivery]]":
        return [self.qos0, self.qos12] + [fifo for r in ranks or [] for fifo in [r.qos0, r.qos12]]

    def _count(self, core: "Core", fifo: "Fifo[Delivery]", messages: i64, size: i64) -> None:
        self.bytes += size
        core.waiting += size
        if fifo is not self.qos0 and fifo is not self.qos12:
            self.prioritized += messages
