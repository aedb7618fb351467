"""The order in which the kernel ends the gateway's processes when the memory runs out. Collecting ends last.

The kernel ends the process with the highest sum of its score and its share of the memory, in thousandths. The broker
keeps the score that it was started with.
"""

import contextlib
import errno
import socket
import sys
import time
from collections.abc import Iterator
from typing import Final

from gateway.common.errors import RefusedError
from gateway.common.system.container import ram_bytes

CHORE: Final = 1000  # an export, doctor or the health survey, which can simply be repeated
WEB: Final = 750
COLLECTING: Final = 500  # inputs and outputs

RAM_PER_EXPORT: Final = 1 << 30
EXPORT_WAIT_S: Final = 3600
_RETRY_S: Final = 0.2
_SLOT_PREFIX: Final = "\0forebay-export-"  # an abstract socket: every user can take it, and it ends with its process


def set_score(score: int) -> None:
    """Set this process's score, which its children inherit. Only Linux has it, and a sandbox may forbid it."""
    with contextlib.suppress(OSError), open("/proc/self/oom_score_adj", "w") as file:
        file.write(str(score))


def exports_at_once() -> int:
    return max(ram_bytes() // RAM_PER_EXPORT, 1)


@contextlib.contextmanager
def export_slot() -> Iterator[None]:
    """Wait until this machine has the memory for another workbook. Raises RefusedError."""
    if sys.platform != "linux":  # no gateway runs here
        yield
        return
    deadline = time.monotonic() + EXPORT_WAIT_S
    with socket.socket(socket.AF_UNIX) as slot:
        while not any(_takes(slot, number) for number in range(exports_at_once())):
            if time.monotonic() >= deadline:
                raise RefusedError("other workbooks are still being written on this machine: try again later")
            time.sleep(_RETRY_S)
        yield


def _takes(slot: socket.socket, number: int) -> bool:
    try:
        slot.bind(f"{_SLOT_PREFIX}{number}")
    except OSError as error:
        return error.errno != errno.EADDRINUSE  # a sandbox that forbids the socket must not stop the export
    return True
