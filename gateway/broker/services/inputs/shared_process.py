"""The broker's side of a process that polls all PLCs of one protocol. ``connectors.inputs.shared`` is the other side.

Each input is a member, which is started and stopped by an order on the process's standard input. A member gets a strike
if the process dies in its code, for each second that its code blocks the others, and if it hangs while they go on.
Times are monotonic ms.
"""

import asyncio
import itertools
import pickle
import signal
from collections import deque
from collections.abc import Callable
from pathlib import Path
from typing import Final, final

from gateway.broker.services.inputs.job import COMMAND, InputJob, SharedJob, StartOrder, StopOrder
from gateway.broker.services.inputs.step_marker import NOBODY, StepMarker, TaskStep
from gateway.common.system.child_process import STOP_S, ChildProcess
from gateway.common.util.events import wait_at_most
from gateway.common.util.log import Log

BLOCK_MS: Final = 900  # a step blocks the others if two of the supervisor's checks find it, this far apart
STRIKES: Final = 3
STRIKES_WITHIN_MS: Final = 3_600_000

_member_numbers: Final = itertools.count(NOBODY + 1)


@final
class Member:
    """One input in a shared process. The supervisor treats it like a process of its own."""

    def __init__(self, shared: SharedProcess, job: InputJob, on_down: Callable[[str], None]) -> None:
        self.name, self.number = f"input {job.row.name}", next(_member_numbers)
        self.job, self.on_down = job, on_down
        self._shared = shared
        self._strikes: deque[int] = deque(maxlen=STRIKES)

    @property
    def pid(self) -> int | None:
        return self._shared.process.pid

    @property
    def error(self) -> str:
        return self._shared.process.error

    def start(self) -> None:
        self._shared.add(self)

    def kill(self, reason: str) -> None:
        self._shared.kill_for(self, reason)

    async def stop(self, number: int) -> None:
        await self._shared.remove(self, is_removed=number == signal.SIGUSR1)

    def strike(self, now: int) -> None:
        self._strikes.append(now)

    def disturbs_others(self) -> bool:
        return len(self._strikes) == STRIKES and self._strikes[-1] - self._strikes[0] <= STRIKES_WITHIN_MS


@final
class SharedProcess:
    """The process runs while it has members."""

    def __init__(self, reader: str, control_socket: Path, log: Log, now: Callable[[], int]) -> None:
        self._marker = StepMarker.create()
        self._job = SharedJob(reader, control_socket, self._marker.descriptor)
        self._now = now
        self._members: dict[int, Member] = {}  # by number
        self._leaving: dict[int, asyncio.Event] = {}  # by number; set when the member has closed its connections
        self._last_step, self._looked_at = TaskStep(NOBODY, 0), 0
        self._is_working = False  # it has taken steps between the last two looks
        name = f"the process of the {reader.partition('.')[0]} inputs"
        self.process = ChildProcess(
            name, COMMAND, log, self._greeting, descriptors=[self._marker.descriptor], on_exit=self._on_exit
        )

    def close(self) -> None:
        self._marker.close()

    def add(self, member: Member) -> None:
        if not self._members:
            self.process.start()
        self._members[member.number] = member
        self.process.send(_start_order(member))

    async def remove(self, member: Member, is_removed: bool) -> None:
        """Return when the member has closed its connections, or has had its time for that."""
        if self._members.pop(member.number, None) is None:
            return
        self.process.send(pickle.dumps(StopOrder(member.number, is_removed)))
        if not self._members:
            await self.process.stop()
            self._release_leaving()
        elif self.process.pid is not None:
            has_left = self._leaving[member.number] = asyncio.Event()
            await wait_at_most(has_left, STOP_S)
            del self._leaving[member.number]
            if not has_left.is_set() and self._marker.read().member == member.number:
                self.process.kill(f"{member.name} blocked it")

    def note_ended(self, number: int, error: str) -> None:
        """Take the report that a member has stopped, or has failed and will start again."""
        if error and number in self._members:
            self._members[number].on_down(error)
        elif not error and number in self._leaving:
            self._leaving[number].set()

    def look_for_block(self) -> None:
        if self._now() - self._looked_at < BLOCK_MS:
            return
        step = self._marker.read()
        self._is_working = step != self._last_step
        if not self._is_working:
            self._strike(step.member)
        self._last_step, self._looked_at = step, self._now()

    def kill_for(self, member: Member, reason: str) -> None:
        """End the process because a member is silent. If the whole process stands still, the member is not to blame."""
        if self._is_working:
            self._strike(member.number)
        self.process.kill(reason)

    def _strike(self, number: int) -> None:
        if number in self._members and len(self._members) > 1:
            self._members[number].strike(self._now())

    def _greeting(self) -> bytes:
        return pickle.dumps(self._job) + b"".join(map(_start_order, self._members.values()))

    def _on_exit(self) -> None:
        self._strike(self._marker.read().member)
        self._marker.write(NOBODY)
        self._release_leaving()
        for member in self._members.values():
            member.on_down(f"its process {self.process.error}")

    def _release_leaving(self) -> None:
        for has_left in self._leaving.values():
            has_left.set()


def _start_order(member: Member) -> bytes:
    return pickle.dumps(StartOrder(member.number, member.job))
