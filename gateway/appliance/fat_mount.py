"""Make a FAT partition writable for a moment.

An appliance mounts its FAT partitions read-only, so that a power cut at other times cannot harm them. A remount affects
all processes, and on a Raspberry Pi, the card and the boot files are one partition. So each writer holds the lock of
the mount point, which keeps the boot report from making the partition read-only while another process writes to it.
"""

import os
from collections.abc import Iterator
from contextlib import contextmanager, nullcontext
from pathlib import Path

from gateway.appliance import systemd
from gateway.common.util.files import folder_lock


@contextmanager
def remounted(mount: Path, alone: bool = False) -> Iterator[None]:
    """Make the partition writable for the block. Raises OSError.

    By default the lock is shared, because an update calls other programs that write too. With ``alone``, wait until
    nobody else holds the lock, and keep everybody out.
    """
    with folder_lock(mount, alone):
        systemd.run("mount", "-o", "remount,rw", str(mount))
        try:
            yield
        finally:
            systemd.run("mount", "-o", "remount,ro", str(mount))


@contextmanager
def writable(folder: Path) -> Iterator[None]:
    """Like ``remounted``, for a folder that need not be a mount point. Everything is synced after the block."""
    with remounted(folder) if os.path.ismount(folder) else nullcontext():
        try:
            yield
        finally:
            os.sync()
