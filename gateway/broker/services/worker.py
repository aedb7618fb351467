"""The loop that drives a service's reading of its stream, and retries after errors."""

import asyncio
from collections.abc import Callable
from typing import Final

from gateway.broker.features.stream_port import StreamPort
from gateway.broker.services.base import Context
from gateway.broker.services.stream import Stream, StreamError

RETRY_S: Final = 1.0  # after an error


class Worker:
    """Calls ``step`` on the event loop between ``start`` and ``stop``. ``error`` says why the last step failed."""

    gather_s = 0.01  # pause that a wake-up does not end, so that each read takes several commits

    def __init__(self, context: Context, name: str, with_arrivals: bool = False) -> None:
        self.context = context
        self.stream = Stream(context.turn, name, with_arrivals)
        self.error = ""
        self._port = context.turn.router.port(StreamPort)
        self._task: asyncio.Task[None] | None = None
        self._waits_for = ""  # why the output is blocked, if it is

    async def step(self) -> float | None:
        """Handle one batch. Return the seconds until the next step, unless woken earlier, or None to end the work."""
        raise NotImplementedError

    def start(self) -> None:
        if self._task is None:
            self._task = asyncio.get_running_loop().create_task(self._run())

    def stop(self) -> None:
        if self._task is not None:
            self._task.cancel()
            self._task = None
            self._stopped()

    def _stopped(self) -> None:
        """Store what the next run needs."""

    async def _run(self) -> None:
        while True:
            try:
                wait_s, self.error = await self.step(), ""
            except Exception as e:  # a bug must not stop the retries
                if not isinstance(e, StreamError):
                    self.context.log.defect(self.stream.client_id, e)
                self.error = str(e) if isinstance(e, StreamError) else type(e).__name__
                await asyncio.sleep(RETRY_S)
                continue
            if wait_s is None:
                self._task = None
                return
            await asyncio.sleep(min(wait_s, self.gather_s))
            if wait_s > self.gather_s:
                await self.stream.wait(wait_s - self.gather_s)

    async def _wait_for_room(self, checkpoint: Callable[[], object], interval_s: float) -> None:
        """Wait until the store accepts messages. Checkpoints continue, since they may free the space."""
        while not self.stream.has_room():
            self._waits_for = "the store has no room"
            checkpoint()
            self.context.turn.touch()
            await self.stream.wait(interval_s)
        self._waits_for = ""

    def _defect(self, error: Exception, subject: str = "") -> str:
        """Log an exception that one message or node caused, and return the reason to report for it."""
        self.context.log.defect(self.stream.client_id + (subject and f": {subject}"), error)
        return f"internal error: {type(error).__name__}"
