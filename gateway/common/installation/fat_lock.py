"""Keep the boot report from making a FAT partition read-only while another process writes to it.

An appliance mounts its FAT partitions read-only. Each writer remounts the partition for a moment, and that affects all
processes. On a Raspberry Pi, the card and the boot files are one partition.
"""

import os
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path


@contextmanager
def fat_lock(mount: Path, alone: bool = False) -> Iterator[None]:
    """Hold the partition's lock for the block. Raises OSError.

    By default the lock is shared, because an update calls other programs that write too. With ``alone``, wait until
    nobody else holds the lock, and keep everybody out.
    """
    import fcntl  # a card is also checked on Windows

    descriptor = os.open(mount, os.O_RDONLY)
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX if alone else fcntl.LOCK_SH)
        yield
    finally:
        os.close(descriptor)
