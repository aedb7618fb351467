"""The event loop, clock and sockets around the product's router and connection layer."""

import asyncio
from collections import deque
from collections.abc import Callable

from gateway.broker.core.router import Router
from gateway.broker.features.bridge_port import BridgePort
from gateway.broker.features.builtin import FEATURES
from gateway.broker.features.uplink.port import UplinkPort
from gateway.broker.net.connection import INLINE_RUNS_PER_MS, MqttProtocol, Turn
from gateway.common.base.store_batch import Batch
from gateway.common.base.uplink_config import Login
from tests.property.simulation.disk import Disk
from tests.property.simulation.history import numbers_in
from tests.property.simulation.scenario import Scenario
from tests.support.core.memory import UTC_OFFSET_MS

START_MS = 10_000_000
TICK_MS_MIN = 100


class Socket(asyncio.Transport):
    """Both directions of a connection. Bytes that are still buffered when it closes are lost."""

    def __init__(
        self, connection: MqttProtocol, on_data: Callable[[bytes], None], on_close: Callable[[], None]
    ) -> None:
        super().__init__()
        self.connection = connection
        self.on_data = on_data
        self.on_close = on_close
        self.to_broker = b""
        self.to_client = b""
        self.stalled = False  # the client does not read
        self.paused = False  # the broker does not read
        self.closing = False

    def write(self, data: bytes) -> None:
        self.to_client += data

    def get_write_buffer_size(self) -> int:
        return len(self.to_client) if self.stalled else 0

    def set_write_buffer_limits(self, high: int | None = None, low: int | None = None) -> None:
        pass

    def pause_reading(self) -> None:
        self.paused = True

    def resume_reading(self) -> None:
        self.paused = False

    def can_write_eof(self) -> bool:
        return False

    def is_closing(self) -> bool:
        return self.closing

    def close(self) -> None:
        self.closing = True

    def abort(self) -> None:
        self.closing = True
        self.to_client = b""


class Broker:
    def __init__(self, scenario: Scenario, tracing: bool, disk: Disk | None = None) -> None:
        self.scenario = scenario
        self.tracing = tracing
        self.disk = disk or Disk()
        self.now = START_MS
        self.sockets: list[Socket] = []
        self.peak_bytes = 0
        self.largest_commit_bytes = 0
        self.start()

    def trace(self, *words: object) -> None:
        if self.tracing:
            print(f"{(self.now - START_MS) / 1000:8.3f}", *words)

    def start(self) -> None:
        self.batch: Batch | None = None
        self.batch_at = 0
        self.reads: deque[tuple[int, int, list[int]]] = deque()  # (requested at, token, segment ids)
        self.callbacks: list[Callable[[], None]] = []
        self.disk.store.numbers.clear()
        snapshot = self.disk.snapshot()
        self.router = Router(self.scenario.limits(), snapshot, self.now, 1, FEATURES, utc_ms=self.now + UTC_OFFSET_MS)
        self.router.finish_load(self.disk.read(self.router.needed_segments()), self.now)
        self.router.port(UplinkPort).configure(self.scenario.uplinks, "simulation", 8, self.now)
        self.turn = Turn(self.router, lambda: self.now, self.callbacks.append, self._after_turn, _reraise)
        self.turn.inline_runs_per_ms = INLINE_RUNS_PER_MS
        self._tick()

    def kill(self, commit_completes: bool) -> None:
        if self.batch is not None and commit_completes and self.disk.commit(self.batch):
            self.trace("    commit", self.batch.number, "reached the disk")
        while self.sockets:
            self.sockets.pop().on_close()

    def stop(self) -> bool:
        """Shut down. Return whether the last commit succeeded."""
        self.router.shutdown(self.now)
        self.disk.commit_ms = 0
        self.run()
        self.kill(False)
        return not self.disk.rejects and not self.router.status(self.now)["store"]["error"]

    def reload(self) -> None:
        self.router.reload(self.scenario.limits(), self.now)
        self.router.port(UplinkPort).configure(self.scenario.uplinks, "simulation", 8, self.now)

    def open(self, on_data: Callable[[bytes], None], on_close: Callable[[], None], login: Login | None) -> Socket:
        socket = Socket(MqttProtocol(self.turn, "127.0.0.1:1", True, login), on_data, on_close)
        self.sockets.append(socket)
        socket.connection.connection_made(socket)
        return socket

    def advance(self, ms: int) -> None:
        end = self.now + ms
        self.run()
        while self.now < end:
            self.now = min(end, self.tick_at)
            if self.batch is not None:
                self.now = min(self.now, self.batch_at + self.disk.commit_ms)
            if self.reads:
                self.now = min(self.now, self.reads[0][0] + self.disk.read_ms)
            if self.now >= self.tick_at:
                self._tick()
            self.run()

    def run(self) -> None:
        """Run until nothing more happens without time passing."""
        self.turn.touch()
        for _ in range(5000):
            if self.callbacks:
                self.callbacks.pop()()
            if not (self._transfer() | self._complete_io() or self.callbacks):
                return
        raise AssertionError("busy loop: the broker never becomes idle")

    def _transfer(self) -> bool:
        moved = False
        for socket in self.sockets[:]:
            if socket.to_client and not socket.stalled:
                data, socket.to_client = socket.to_client, b""
                socket.on_data(data)
                moved = True
            if socket.closing:
                self.sockets.remove(socket)
                socket.on_close()
                socket.connection.connection_lost(None)
            elif socket.to_broker and not socket.paused:
                data, socket.to_broker = socket.to_broker, b""
                socket.connection.data_received(data)
        return moved

    def _complete_io(self) -> bool:
        if self.reads and self.now >= self.reads[0][0] + self.disk.read_ms:
            _, token, ids = self.reads.popleft()
            rows = self.disk.read(ids)
            self.trace("    read", {id: data and len(data) for id, data in rows})
            self.router.on_segments(token, rows, self.now)
        elif self.batch is not None and self.now >= self.batch_at + self.disk.commit_ms:
            batch, self.batch = self.batch, None
            self._commit(batch)
        else:
            return False
        self.turn.touch()
        return True

    def _commit(self, batch: Batch) -> None:
        before = self.disk.used_bytes
        if not self.disk.commit(batch):
            self.trace("    commit", batch.number, "failed")
            self.router.on_commit_failed(batch.number, "disk I/O error", self.now)
            return
        used = self.disk.used_bytes
        self.peak_bytes = max(self.peak_bytes, used)
        self.largest_commit_bytes = max(self.largest_commit_bytes, used - before)
        if self.tracing:
            self.trace(f"    commit {batch.number}: {used} bytes used,", _describe(batch))
        self.router.on_committed(batch.number, self.now, batch.stored)
        self.router.on_store_usage(used, self.now)

    def _tick(self) -> None:
        self.tick_at = max(self.router.on_tick(self.now), self.now + TICK_MS_MIN)
        self.router.on_store_usage(self.disk.used_bytes, self.now)
        self._after_turn(self.now)

    def _after_turn(self, now: int) -> None:
        router = self.router
        self.reads.extend([(now, token, ids) for token, ids in router.take_reads()])
        if self.batch is None:
            self.batch = router.take_batch(now)
            self.batch_at = now
        for client in router.take_auth():
            router.on_authenticated(client, True, now)
            self.turn.touch()
        router.port(BridgePort).take_events()
        router.port(UplinkPort).take_events()
        if wake := router.wake_at():
            self.tick_at = min(self.tick_at, max(wake, now + 1))
        for line in router.take_alarms() + router.take_log():
            self.trace("    log:", line)


def _reraise(peer: str, error: Exception) -> None:
    raise error


def _describe(batch: Batch) -> dict[str, object]:
    parts = {
        "segment": batch.segment_id and (batch.segment_id, numbers_in(batch.records)),
        "deleted": batch.dead_segments,
        "compacted": [(id, numbers_in(records)) for id, _, _, records in batch.compacted],
        "cursors": list(batch.cursors),
        "wills": {name: row and numbers_in(row) for name, row in batch.wills.items()},
        "drops": [row for row in batch.counters if row[1].startswith("dropped.")],
    }
    return {name: value for name, value in parts.items() if value}
