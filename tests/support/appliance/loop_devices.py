"""Loop devices for tests that need a block device."""

import os
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest


@contextmanager
def loop_device(file: Path) -> Iterator[Path]:
    """Attach the file as a loop device; skip the test if loop devices are unavailable."""
    if os.geteuid():
        pytest.skip("loop devices need root")
    made = subprocess.run(["losetup", "--find", "--show", file], capture_output=True, text=True, check=False)
    if made.returncode:
        pytest.skip(f"this system gives no loop device: {made.stderr.strip()}")
    device = Path(made.stdout.strip())
    try:
        yield device
    finally:
        subprocess.run(["losetup", "--detach", device], check=True)


@contextmanager
def mounted(device: Path, at: Path) -> Iterator[None]:
    """Create and mount an ext4 file system on the device. The test may unmount it."""
    subprocess.run(["mkfs.ext4", "-q", device], check=True)
    at.mkdir()
    subprocess.run(["mount", device, at], check=True)
    try:
        yield
    finally:
        if os.path.ismount(at):
            subprocess.run(["umount", at], check=True)
