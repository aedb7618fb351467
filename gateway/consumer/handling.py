"""Run one handler: queue its deliveries, pass them to workers, and settle the outcomes."""

import asyncio
import logging
import time
from collections import deque
from collections.abc import Callable
from typing import Any, Final, final

from gateway.consumer.declaration import Registration
from gateway.consumer.decoding import decoder
from gateway.consumer.message import Delivery, Joint, Message
from gateway.consumer.outcome import ACK, DROP, LET_GO, RETRY, OnDecodeError, OnError, Outcome
from gateway.consumer.settling import TASKS_MAX, Settler
from gateway.consumer.stats import HandlerStats
from gateway.consumer.threads import Threads

QOS0_MAX: Final = 10_000
"""Deliveries of QoS 0 that wait for one handler; the broker sends them however slow it is."""

BATCH_S: Final = 0.02
"""A batch closes so long after its first delivery came."""

_log = logging.getLogger("forebay.consumer")

type Item = Delivery | Joint  # a Joint is a delivery that several handlers share


@final
class HandlerError(Exception):
    """A handler failed under ``on_error="stop"``; its message is unsettled. ``__cause__`` is what it raised."""


@final
class Handling:
    """Runs one handler. ``failed`` is called with an error that must end the consumer."""

    def __init__(
        self,
        registration: Registration,
        settler: Settler,
        stats: HandlerStats,
        count_name: str,
        failed: Callable[[HandlerError], None],
    ) -> None:
        self.name: str = registration.name
        self.stats: HandlerStats = stats
        self.settler: Settler = settler
        self.running: int = 0
        self._registration = registration
        self._count_name = count_name
        self._failed = failed
        self._decode = decoder(registration.decode)
        self._handler = registration.handler
        self._batch = registration.batch or 0
        self._threads = None if registration.is_async else Threads(registration.max_workers, self.name)
        self._queue: deque[Item] = deque()
        self._came: deque[float] = deque()  # when, for batches
        self._idle: list[asyncio.Future[None]] = []  # one for each worker that waits
        self._workers: list[asyncio.Task[None]] = []
        self._stopping = False

    @property
    def waiting(self) -> int:
        """The number of deliveries that wait for a worker."""
        return len(self._queue)

    def start(self) -> None:
        loop = asyncio.get_running_loop()
        work = self._work_batches if self._batch else self._work
        self._workers = [loop.create_task(work()) for _ in range(self._registration.max_workers)]
        for worker in self._workers:
            worker.add_done_callback(self._ended)

    def _ended(self, worker: asyncio.Task[None]) -> None:
        """Stop the consumer if a worker died of an unexpected exception."""
        error = None if worker.cancelled() else worker.exception()
        if error is not None:
            self._policy("stop", error, "the handler's outcome cannot be applied")

    def put(self, item: Item, qos: int) -> None:
        """Queue a delivery, unless the consumer is stopping."""
        self.stats.received += 1
        if self._stopping:
            return
        if qos == 0 and len(self._queue) >= QOS0_MAX:
            self._overflow()
            return
        self._queue.append(item)
        if self._batch:
            self._came.append(asyncio.get_running_loop().time())
            if len(self._queue) > 1 and len(self._queue) < self._batch:
                return
        if self._idle:
            self._wake()

    def _overflow(self) -> None:
        if self.stats.overflowed == 0:
            _log.warning("%s is too slow: dropping QoS 0 deliveries", self.name, extra={"handler": self.name})
        self.stats.overflowed += 1

    def forget(self) -> None:
        """Drop the queued QoS 1 deliveries after a reconnect, since the broker resends them. QoS 2 deliveries stay
        queued.
        """
        remaining = [(i, item) for i, item in enumerate(self._queue) if _delivery(item).qos != 1]
        came = list(self._came)
        self._queue = deque(item for _, item in remaining)
        self._came = deque(came[i] for i, _ in remaining) if self._batch else deque()

    def _wake(self) -> None:
        while self._idle:
            waiter = self._idle.pop()
            if not waiter.done():
                waiter.set_result(None)
                return

    async def _wait(self, seconds: float | None = None) -> None:
        """Wait for a delivery or the timeout."""
        loop = asyncio.get_running_loop()
        waiter: asyncio.Future[None] = loop.create_future()
        timer = None if seconds is None else loop.call_later(seconds, _release, waiter)
        self._idle.append(waiter)
        try:
            await waiter
        finally:
            if timer is not None:
                timer.cancel()
            if waiter in self._idle:
                self._idle.remove(waiter)

    async def _work(self) -> None:
        while not self._stopping:
            if not self._queue:
                await self._wait()
                continue
            if len(self.settler.tasks) >= TASKS_MAX:
                await asyncio.wait(self.settler.tasks, return_when=asyncio.FIRST_COMPLETED)
                continue
            item = self._queue.popleft()
            message = self._message(item)
            if message is not None:
                outcome = await self._outcome(message, [item])
                if outcome is None:
                    outcome = ACK
                if isinstance(outcome, Outcome):
                    self.settler.settle(item, outcome)
                else:
                    self._invalid_result(outcome, [item])

    async def _work_batches(self) -> None:
        size = self._batch
        loop = asyncio.get_running_loop()
        while not self._stopping:
            queue, came = self._queue, self._came
            if not queue:
                await self._wait()
                continue
            if len(queue) < size:
                left_s = came[0] + BATCH_S - loop.time()
                if left_s > 0:
                    await self._wait(left_s)
                    continue
            if len(self.settler.tasks) >= TASKS_MAX:
                await asyncio.wait(self.settler.tasks, return_when=asyncio.FIRST_COMPLETED)
                continue
            items: list[Item] = []
            messages: list[Message[Any]] = []
            while queue and len(items) < size:
                item = queue.popleft()
                came.popleft()
                message = self._message(item)
                if message is not None:
                    items.append(item)
                    messages.append(message)
            if items:
                self._settle_batch(items, await self._outcome(messages, items))

    def _settle_batch(self, items: list[Item], outcome: object) -> None:
        settle = self.settler.settle
        if outcome is None or isinstance(outcome, Outcome):
            for item in items:
                settle(item, outcome or ACK)
            return
        if not isinstance(outcome, list | tuple):
            self._invalid_result(outcome, items)
            return
        if len(outcome) != len(items):
            _log.warning(
                "%s: %d outcomes for a batch of %d: %s",
                self.name,
                len(outcome),
                len(items),
                "the rest is retried" if len(outcome) < len(items) else "the extra outcomes are ignored",
                extra={"handler": self.name},
            )
        for i, item in enumerate(items):
            answer = outcome[i] if i < len(outcome) else RETRY
            if answer is None or isinstance(answer, Outcome):
                settle(item, answer or ACK)
            else:
                self._invalid_result(answer, [item])

    def _message(self, item: Item) -> Message[Any] | None:
        """Decode a delivery. On failure, apply the decode error policy and return None."""
        delivery = _delivery(item)
        payload: Any = delivery.payload
        if self._decode is not None:
            try:
                payload = self._decode(payload)
            except Exception as error:
                self.stats.decode_errors += 1
                _log.warning(
                    "%s: a payload on %s cannot be decoded: %s",
                    self.name,
                    delivery.topic,
                    error,
                    extra={"handler": self.name, "topic": delivery.topic},
                )
                policy: OnDecodeError = self._registration.on_decode_error
                if policy == "dead_letter":
                    self.settler.undecoded(item)
                else:
                    self._follow(policy, error, [item], "a payload cannot be decoded")
                return None
        return Message(payload, delivery, self._count_name)

    async def _outcome(self, argument: object, items: list[Item]) -> Any:
        """Return the outcome that the handler returned or raised, or that of the error policy."""
        started = time.perf_counter()
        self.running += 1
        try:
            if self._threads is None:
                return await self._handler(argument)
            return await self._threads.call(self._handler, argument)
        except Outcome as outcome:
            return outcome
        except asyncio.CancelledError:
            task = asyncio.current_task()
            if task is not None and not task.cancelling():
                return LET_GO  # the handler's own
            self._settle_all(items, LET_GO)
            raise
        except Exception as error:
            self.stats.handler_errors += 1
            _log.error("%s failed", self.name, exc_info=error, extra={"handler": self.name})
            return self._policy(self._registration.on_error, error, "the handler failed")
        finally:
            self.running -= 1
            self.stats.handler_s += time.perf_counter() - started

    def _policy(self, policy: OnError | OnDecodeError, error: BaseException | None, what: str) -> Outcome:
        if isinstance(policy, Outcome):
            return policy
        if policy == "stop":
            failure = HandlerError(f"{self.name}: {what}: {error}")
            failure.__cause__ = error
            self._failed(failure)
            return LET_GO
        return RETRY if policy == "retry" else DROP

    def _follow(
        self, policy: OnError | OnDecodeError, error: BaseException | None, items: list[Item], what: str
    ) -> None:
        self._settle_all(items, self._policy(policy, error, what))

    def _settle_all(self, items: list[Item], outcome: Outcome) -> None:
        for item in items:
            self.settler.settle(item, outcome)

    def _invalid_result(self, result: object, items: list[Item]) -> None:
        """Treat an invalid return value as a failure of the handler."""
        self.stats.handler_errors += 1
        error = TypeError(f"returned {result!r}, expected nothing, ack(), drop(), retry() or retry_after(d)")
        _log.error("%s: %s", self.name, error, extra={"handler": self.name})
        self._follow(self._registration.on_error, error, items, "the handler failed")

    # The end

    def stop_taking(self) -> None:
        """Let the workers finish their current deliveries. Queued deliveries stay unacknowledged, without blocking
        other acknowledgements.
        """
        self._stopping = True
        for item in self._queue:
            item.leave()
        self._queue.clear()
        self._came.clear()
        while self._idle:
            self._wake()

    async def finish(self, timeout_s: float | None) -> bool:
        """Wait for the handlers. After ``timeout_s``, cancel them, leave their deliveries unacknowledged and return
        False.
        """
        if not self._workers:
            return True
        _, late = await asyncio.wait(self._workers, timeout=timeout_s)
        for worker in late:
            worker.cancel()
        await asyncio.gather(*self._workers, return_exceptions=True)
        if self._threads is not None:
            self._threads.close()
        return not late


def _delivery(item: Item) -> Delivery:
    return item.delivery if isinstance(item, Joint) else item


def _release(waiter: asyncio.Future[None]) -> None:
    if not waiter.done():
        waiter.set_result(None)
