"""Make a folder read-only while files in it are open, as SysRq+u does."""

import os
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

needs_root = pytest.mark.skipif(os.geteuid() != 0, reason="mounts are root's")


def force_read_only(folder: Path) -> None:
    """Bind-mount the folder read-only. Open files stay writable."""
    subprocess.run(["mount", "--bind", folder, folder], check=True)
    subprocess.run(["mount", "-o", "remount,bind,ro", folder], check=True)


def give_back(folder: Path) -> None:
    subprocess.run(["umount", folder], check=True)


@contextmanager
def read_only_by_force(folder: Path) -> Iterator[None]:
    force_read_only(folder)
    try:
        yield
    finally:
        give_back(folder)
