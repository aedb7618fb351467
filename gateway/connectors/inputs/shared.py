"""Run the inputs of one polled protocol on one event loop, as the broker orders on the standard input.

Each input is a member with its own ``Runner``, and so with its own connections to its PLC and to the broker. A member
that fails starts again, while the others go on. ``gateway.broker.services.inputs.shared_process`` is the broker's side.
"""

import asyncio
import contextlib
import gc
import pickle
import signal
import sys
import threading
import traceback
from concurrent.futures import ThreadPoolExecutor
from typing import Final, final

from gateway.broker.services.inputs.job import SharedJob, StartOrder, StopOrder
from gateway.broker.services.inputs.step_marker import StepMarker
from gateway.broker_access.control_stream import BrokerLostError, ControlStream
from gateway.common.base.backoff import backoff
from gateway.common.control import commands
from gateway.common.settings.groups.input import INPUTS_MAX
from gateway.common.system.child_process import LASTED_S, STOP_S
from gateway.common.util.events import wait_at_most
from gateway.connectors.inputs.marked_tasks import MEMBER, mark_new_tasks
from gateway.connectors.inputs.runner import Runner

START_GAP_S: Final = 0.02  # between two members, so that their polls are not all due at the same moment
RESTART_S, RESTART_S_MAX = 1.0, 10.0
_ERROR_CHARS_MAX: Final = 300


@final
class _Member:
    def __init__(self, order: StartOrder, control: ControlStream, delay_s: float) -> None:
        self._number, self._job, self._control = order.member, order.job, control
        self._runner: Runner | None = None
        self._stopped = asyncio.Event()
        self._has_printed_defect = False
        self.task = asyncio.create_task(self._keep_running(delay_s))

    def stop(self, is_removed: bool) -> None:
        self._stopped.set()
        if self._runner is not None:
            self._runner.stop(is_removed)

    async def _keep_running(self, delay_s: float) -> None:
        MEMBER.set(self._number)
        loop, failures = asyncio.get_running_loop(), 0
        while not await self._stops_within(delay_s):
            began = loop.time()
            if error := await self._run_once():
                await self._report_end(error[:_ERROR_CHARS_MAX])
            if loop.time() - began >= LASTED_S:
                failures = 0
            delay_s = backoff(RESTART_S, RESTART_S_MAX, failures)
            failures += 1
        await self._report_end("")

    async def _stops_within(self, seconds: float) -> bool:
        await wait_at_most(self._stopped, seconds)
        return self._stopped.is_set()

    async def _run_once(self) -> str:
        """Return why the input has failed, or "" if it was stopped."""
        job, error = self._job, ""
        assert job.control_socket is not None
        try:
            self._runner = Runner(job.row, job.data_dir, job.since, job.clock_unset_until)
            await self._runner.run(job.control_socket)
        except* BrokerLostError as lost:
            error = f"it has lost its connection to the broker: {lost.exceptions[0]}"
        except* Exception as defects:
            error = f"an internal error has stopped it: {defects.exceptions[0]!r}"
            if not self._has_printed_defect:
                self._has_printed_defect = True
                traceback.print_exc()
        self._runner = None
        return error

    async def _report_end(self, error: str) -> None:
        with contextlib.suppress(BrokerLostError):  # the standard input then ends too
            await self._control.ask(commands.input_ended.call(member=self._number, error=error))


@final
class _Members:
    def __init__(self, control: ControlStream) -> None:
        self._control = control
        self._members: dict[int, _Member] = {}  # by number
        self._next_start = 0.0  # in the loop's time
        self._collection: asyncio.TimerHandle | None = None

    def obey(self, order: StartOrder | StopOrder) -> None:
        if isinstance(order, StartOrder):
            now = asyncio.get_running_loop().time()
            self._next_start = max(self._next_start, now) + START_GAP_S
            member = self._members[order.member] = _Member(order, self._control, self._next_start - now)
            member.task.add_done_callback(lambda _: self._forget(order.member))
        elif order.member in self._members:
            self._members[order.member].stop(order.is_removed)

    def _forget(self, number: int) -> None:
        """An input's objects form cycles, which the collector would leave for long. One run serves a whole change."""
        del self._members[number]
        if self._collection is not None:
            self._collection.cancel()
        self._collection = asyncio.get_running_loop().call_later(STOP_S, gc.collect)

    async def stop(self) -> None:
        for member in self._members.values():
            member.stop(False)
        if self._members:
            await asyncio.wait([member.task for member in self._members.values()], timeout=STOP_S)


async def run_shared(job: SharedJob) -> None:
    """Run until SIGTERM, or until the broker is gone. Raises BrokerLostError."""
    loop, ended = asyncio.get_running_loop(), asyncio.Event()
    # Threads start on demand. With the default limit, a few host names that do not resolve would hold up all others.
    loop.set_default_executor(ThreadPoolExecutor(2 * INPUTS_MAX))
    mark_new_tasks(StepMarker(job.marker_descriptor))
    members = _Members(await ControlStream.open(job.control_socket))

    def read_orders() -> None:
        try:
            with contextlib.suppress(EOFError, pickle.UnpicklingError):  # the broker was killed
                while True:
                    loop.call_soon_threadsafe(members.obey, pickle.load(sys.stdin.buffer))
        finally:
            loop.call_soon_threadsafe(ended.set)

    loop.add_signal_handler(signal.SIGTERM, ended.set)
    threading.Thread(target=read_orders, name="orders", daemon=True).start()
    await ended.wait()
    await members.stop()
