"""A few bytes of shared memory, in which a shared process notes whose code it is running.

The broker can read them while that process is blocked, and after it has died.
"""

import mmap
import os
import struct
from typing import Final, NamedTuple, final

from gateway.common.system.memory_file import memory_file

NOBODY: Final = 0
_LAYOUT: Final = struct.Struct("QQ")


class TaskStep(NamedTuple):
    """What a task does between two waits."""

    member: int  # the number of its input, or NOBODY between two steps
    serial: int


@final
class StepMarker:
    def __init__(self, descriptor: int) -> None:
        self.descriptor = descriptor
        self._memory = mmap.mmap(descriptor, _LAYOUT.size)
        self._serial = 0

    @classmethod
    def create(cls) -> StepMarker:
        descriptor = memory_file("forebay-step")
        os.ftruncate(descriptor, _LAYOUT.size)
        return cls(descriptor)

    def write(self, member: int) -> None:
        self._serial += 1
        _LAYOUT.pack_into(self._memory, 0, member, self._serial)

    def read(self) -> TaskStep:
        return TaskStep(*_LAYOUT.unpack_from(self._memory))

    def close(self) -> None:
        self._memory.close()
        os.close(self.descriptor)
