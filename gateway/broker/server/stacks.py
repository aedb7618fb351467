"""Serves the broker's stacks from a thread of its own, so that they can be read while the event loop hangs.

Reading them from outside needs the right to trace the broker, which Yama denies to its children and to commands.
A signal for faulthandler would show no tasks, and reads the frames of running threads without the GIL.
"""

import asyncio
import collections
import contextlib
import itertools
import sys
import threading
import traceback
from collections.abc import Iterable, Iterator
from pathlib import Path
from types import FrameType
from typing import Final

from gateway.broker.net.control import ControlServer
from gateway.common.control.stacks import SOCKET, Stacks
from gateway.common.util.log import Log

STACKS_MAX: Final = 100  # of threads, and of tasks
FRAMES_MAX: Final = 50


def stacks_of(loop: asyncio.AbstractEventLoop) -> Stacks:
    """Return the places of all threads and of the loop's tasks, without the value of any variable."""
    names = {thread.ident: thread.name for thread in threading.enumerate()}
    oldest_first = reversed(sys._current_frames().items())
    tasks = collections.Counter(
        _places(entry.frame for entry in graph.call_stack)
        for task in asyncio.all_tasks(loop)
        if (graph := asyncio.capture_call_graph(task))
    )
    return {
        "threads": [
            {"name": names.get(ident, ""), "frames": list(_places(frame for frame, _ in traceback.walk_stack(top)))}
            for ident, top in itertools.islice(oldest_first, STACKS_MAX)
        ],
        "tasks": [{"count": count, "frames": list(frames)} for frames, count in tasks.most_common(STACKS_MAX)],
    }


def _places(frames: Iterable[FrameType]) -> tuple[str, ...]:
    return tuple(
        f"{frame.f_code.co_filename}:{frame.f_lineno} in {frame.f_code.co_qualname}"
        for frame in itertools.islice(frames, FRAMES_MAX)
    )


@contextlib.contextmanager
def serving_stacks(data_dir: Path, log: Log) -> Iterator[None]:
    """Answer each request on the socket with the stacks. The broker also runs if the socket cannot be opened."""
    watched, own = asyncio.get_running_loop(), asyncio.new_event_loop()
    thread = threading.Thread(target=own.run_forever, name="stacks", daemon=True)
    thread.start()
    starting = ControlServer.start(data_dir / SOCKET, lambda _request, _peer: stacks_of(watched))
    server = None
    try:
        server = asyncio.run_coroutine_threadsafe(starting, own).result()
    except OSError as error:
        log.warning(f"{data_dir / SOCKET}: {error.strerror or error}; a support bundle will have no stacks")
    try:
        yield
    finally:
        own.call_soon_threadsafe(own.stop)
        thread.join()
        if server is not None:
            server.close()
        own.close()
