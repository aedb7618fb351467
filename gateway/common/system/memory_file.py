"""Create a file that has no name, and is never written to a disk."""

import ctypes
import os
from typing import Final

lazy from gateway.common.system.process import LIBC  # only Linux has it

_CLOSE_ON_EXEC: Final = 1


def memory_file(purpose: str) -> int:
    """Return its descriptor. This needs Linux. Raises OSError.

    conda-forge's Python lacks ``os.memfd_create``, since it is built for an old C library.
    """
    descriptor: int = LIBC.memfd_create(purpose.encode(), _CLOSE_ON_EXEC)
    if descriptor < 0:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
    return descriptor
