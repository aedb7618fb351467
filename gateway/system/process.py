"""What a process of the broker asks of the operating system and the interpreter."""

import asyncio
import contextlib
import ctypes
import fcntl
import gc
import os
import resource
import sys
from collections.abc import Callable
from typing import Final, NoReturn

# The store's thread asks for the interpreter lock after this time. A busy loop lets go of it at every poll, in turns of
# some 50 us: with a longer wait each of them wakes the thread too late to get it and too early to ask, for seconds.
SWITCH_INTERVAL_S: Final = 0.00001
GC_THRESHOLDS: Final = (50_000, 20, 50)  # messages die by reference count; cycles are rare
DESCRIPTORS: Final = 65_536  # that the kernel's table has room for from the start, 8 bytes each
# Else glibc gives the buffers of each turn back to the kernel and faults them in again: half the rate of a fan-out.
# What is larger than two reads stays out of the heap, where one small block above it would keep it for good.
MALLOC_BYTES: Final = {-1: 16 << 20, -3: 512 << 10}  # M_TRIM_THRESHOLD, M_MMAP_THRESHOLD of mallopt(3)

LIBC: Final = ctypes.CDLL(None, use_errno=True)


def loop_factory() -> Callable[[], asyncio.AbstractEventLoop]:
    """uvloop's event loop; the standard one where uvloop has no build."""
    try:
        import uvloop
    except ImportError:
        return asyncio.new_event_loop
    return uvloop.new_event_loop


def raise_descriptor_limit() -> None:
    """As many open files as this user may have: each connection is one.

    Linux's table of them is made large now: once there are threads, each doubling stops accept() for 10 to 20 ms.
    """
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    if soft != hard:
        resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))
    with contextlib.suppress(OSError), open(os.devnull, "rb") as any_file:
        os.close(fcntl.fcntl(any_file, fcntl.F_DUPFD, min(hard, DESCRIPTORS) - 1))


def settle() -> None:
    """Once all is loaded: what is there now stays, so the garbage collector need not walk it again."""
    sys.setswitchinterval(SWITCH_INTERVAL_S)
    gc.collect()
    gc.freeze()
    gc.set_threshold(*GC_THRESHOLDS)
    with contextlib.suppress(AttributeError):  # another C library
        for parameter, size in MALLOC_BYTES.items():
            LIBC.mallopt(parameter, size)


def give_way() -> None:
    """This thread and what it starts interrupt no other on their core when they wake: they go on when that one waits.

    A commit is a third of a millisecond of the kernel's work, and it would begin in the middle of the event loop's.
    """
    with contextlib.suppress(OSError, AttributeError):  # not allowed in a sandbox, or not known here
        os.sched_setscheduler(0, os.SCHED_BATCH, os.sched_param(0))


def chance() -> int:
    """A seed that nobody can guess."""
    return int.from_bytes(os.urandom(7), "big")


def leave(status: int) -> NoReturn:
    """End the process without waiting for any thread."""
    sys.stderr.flush()
    os._exit(status)
