"""Create a file that has no name, and is never written to a disk."""

import os


def memory_file(purpose: str) -> int:
    """Return its descriptor. This needs Linux. Raises OSError."""
    if hasattr(os, "memfd_create"):  # a Python that is built for an old C library lacks it, as conda's does
        return os.memfd_create(purpose)
    return os.open("/dev/shm", os.O_TMPFILE | os.O_RDWR, 0o600)
