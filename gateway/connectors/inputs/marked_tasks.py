"""Note in a ``StepMarker`` whose task is running, so that the broker can tell which input kills or blocks a process."""

import asyncio
from collections.abc import Coroutine, Generator
from contextvars import ContextVar
from typing import Any, Final, final

from gateway.broker.services.inputs.step_marker import NOBODY, StepMarker

MEMBER: Final = ContextVar("member", default=NOBODY)
"""The number of the input that a task works for. The tasks that it creates inherit it."""


def mark_new_tasks(marker: StepMarker) -> None:
    def create_task(loop: asyncio.AbstractEventLoop, work: Any, **options: Any) -> asyncio.Task[Any]:
        return asyncio.Task(_Marked(work, marker), loop=loop, **options)

    asyncio.get_running_loop().set_task_factory(create_task)


@final
class _Marked(Coroutine[Any, Any, Any]):
    """A task runs each step of its coroutine by a call of ``send`` or ``throw``."""

    def __init__(self, work: Coroutine[Any, Any, Any], marker: StepMarker) -> None:
        self._work, self._marker = work, marker

    def send(self, value: Any) -> Any:
        self._marker.write(MEMBER.get())
        try:
            return self._work.send(value)
        finally:
            self._marker.write(NOBODY)

    def throw(self, *error: Any) -> Any:
        self._marker.write(MEMBER.get())
        try:
            return self._work.throw(*error)
        finally:
            self._marker.write(NOBODY)

    def close(self) -> None:
        self._work.close()

    def __await__(self) -> Generator[Any, None, Any]:
        return self._work.__await__()
