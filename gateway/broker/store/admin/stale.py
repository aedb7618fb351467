"""The note that a store may be stale: the gateway may have run on another copy of its folder since.

The next start records a gap, and deletes the note once that is on disk. It is an empty file, which a full disk takes.
"""

import os
from pathlib import Path
from typing import Final

from gateway.common.util.files import sync_folder

FILE: Final = "forebay.stale"


def note(data_dir: Path) -> None:
    """Call while the broker is stopped. Raises OSError."""
    (data_dir / FILE).touch(0o600)
    sync_folder(data_dir)


def is_noted(data_dir: Path) -> bool:
    return os.path.lexists(data_dir / FILE)


def clear(data_dir: Path) -> None:
    """Raises OSError."""
    if is_noted(data_dir):
        (data_dir / FILE).unlink()
        sync_folder(data_dir)
