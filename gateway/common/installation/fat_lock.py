"""Keep the boot report from making a FAT partition read-only while another process writes to it.

An appliance mounts its FAT partitions read-only. Each writer remounts the partition for a moment, and that affects all
processes. On a Raspberry Pi, the card and the boot files are one partition.
"""

from contextlib import AbstractContextManager
from pathlib import Path

from gateway.common.util.files import folder_lock


def fat_lock(mount: Path, alone: bool = False) -> AbstractContextManager[None]:
    """Hold the partition's lock for the block. Raises OSError.

    By default the lock is shared, because an update calls other programs that write too. With ``alone``, wait until
    nobody else holds the lock, and keep everybody out.
    """
    return folder_lock(mount, alone)
