"""Operating system and interpreter tuning for the broker's processes."""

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

lazy import uvloop

# A store thread requests the GIL after this time. Each wait costs a wake-up, so a shorter interval wastes CPU time. A
# longer one can starve the thread, because its wait restarts whenever the loop releases the GIL for a moment.
SWITCH_INTERVAL_S: Final = 0.001
GC_THRESHOLDS: Final = (50_000, 20, 50)  # messages die by reference count; cycles are rare
DESCRIPTORS: Final = 65_536  # initial size of the descriptor table, 8 bytes each
# By default glibc frees each iteration's buffers to the kernel and faults them in again, halving the fan-out rate.
# Larger blocks use mmap, because a small block above them would pin them in the heap. The limit lies above the
# 256 KiB that the event loop allocates for each TLS read, which would otherwise cost three system calls.
HEAP_BLOCK_BYTES: Final = 512 << 10
KEPT_BYTES: Final = 16 << 20
_BLOCK_BYTES_MAX: Final = 32 << 20  # glibc accepts no more
_KEPT_BLOCKS: Final = 4
_M_TRIM_THRESHOLD, _M_MMAP_THRESHOLD = -1, -3  # of mallopt(3)

LIBC: Final = ctypes.CDLL(None, use_errno=True)


def loop_factory() -> Callable[[], asyncio.AbstractEventLoop]:
    """Return uvloop's event loop factory, or select the standard loop if uvloop is unavailable."""
    try:
        return uvloop.new_event_loop
    except ImportError:
        return asyncio.new_event_loop


def raise_descriptor_limit() -> None:
    """Raise the open file limit to its maximum, and pre-size the descriptor table.

    Once threads exist, each doubling of the table blocks accept() for 10 to 20 ms.
    """
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    if soft != hard:
        resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))
    with contextlib.suppress(OSError), open(os.devnull, "rb") as any_file:
        os.close(fcntl.fcntl(any_file, fcntl.F_DUPFD, min(hard, DESCRIPTORS) - 1))


def settle() -> None:
    """Tune the GIL, the garbage collector and malloc. Call after loading: the loaded objects are exempted from
    collection, and the memory that loading has freed returns to the kernel.
    """
    sys.setswitchinterval(SWITCH_INTERVAL_S)
    gc.collect()
    collect_rarely()
    reuse_memory(HEAP_BLOCK_BYTES, KEPT_BYTES)


def collect_rarely() -> None:
    """Exempt the loaded objects from the search for cycles, and search the others rarely."""
    gc.freeze()
    gc.set_threshold(*GC_THRESHOLDS)


def reuse_memory(block_bytes: int, kept_bytes: int) -> None:
    """Take blocks of up to ``block_bytes`` from the heap, and from now on keep so much of it when they are freed."""
    with contextlib.suppress(AttributeError):  # another C library
        LIBC.mallopt(_M_MMAP_THRESHOLD, block_bytes)
        LIBC.mallopt(_M_TRIM_THRESHOLD, kept_bytes)
    release_memory()


def reuse_large_blocks(message_bytes: int) -> None:
    """Keep the memory of messages of up to this size for the next ones. New pages for each copy double their cost."""
    block_bytes = min(message_bytes + HEAP_BLOCK_BYTES, _BLOCK_BYTES_MAX)
    reuse_memory(block_bytes, _KEPT_BLOCKS * block_bytes)


def release_memory() -> None:
    """Return the freed memory to the kernel."""
    with contextlib.suppress(AttributeError):  # another C library
        LIBC.malloc_trim(0)


def use_batch_scheduling() -> None:
    """Set SCHED_BATCH, so that this thread and its children do not preempt the event loop when they wake."""
    with contextlib.suppress(OSError, AttributeError):  # forbidden by a sandbox, or unsupported
        os.sched_setscheduler(0, os.SCHED_BATCH, os.sched_param(0))


def random_seed() -> int:
    return int.from_bytes(os.urandom(7), "big")


def leave(status: int) -> NoReturn:
    """End the process without waiting for any thread."""
    sys.stderr.flush()
    os._exit(status)
