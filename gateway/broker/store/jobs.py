"""The hand-over between the event loop and the writer thread.

``queue.SimpleQueue`` and ``call_soon_threadsafe`` wake the other thread while they hold the GIL, so it wakes only to
wait again. An eventfd is written without the GIL.
"""

import os
import select
from collections import deque
from collections.abc import Callable
from typing import Final, final

from gateway.common.base.store_batch import Batch

type Job = Batch | Callable[[], None]

_FOREVER: Final = -1.0


@final
class Wakeup:
    """An eventfd. It closes with this object, so no thread can write to a closed one."""

    def __init__(self) -> None:
        self.descriptor = os.eventfd(0, os.EFD_NONBLOCK | os.EFD_CLOEXEC)

    def set(self) -> None:
        os.eventfd_write(self.descriptor, 1)

    def clear(self) -> None:
        os.eventfd_read(self.descriptor)

    def __del__(self) -> None:
        os.close(self.descriptor)


@final
class Jobs:
    """The writer thread's queue."""

    def __init__(self) -> None:
        self._jobs: deque[Job] = deque()
        self._wakeup = Wakeup()
        self._poll = select.epoll(1)
        self._poll.register(self._wakeup.descriptor, select.EPOLLIN | select.EPOLLET)  # so it need not be cleared

    def put(self, job: Job) -> None:
        self._jobs.append(job)
        self._wakeup.set()

    def empty(self) -> bool:
        return not self._jobs

    def get(self, timeout_s: float | None) -> Job | None:
        """Return the next job, or None after the timeout."""
        while not self._jobs:
            if not self._poll.poll(_FOREVER if timeout_s is None else timeout_s, 1):
                return None
        return self._jobs.popleft()
