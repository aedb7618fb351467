"""Files that a command reads for an upload or creates from a download."""

import os
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import BinaryIO

from gateway.cli.common.terminal import bar
from gateway.common.errors import RefusedError, UsageError, os_errors_as
from gateway.common.util.units import size
from gateway.manage.operation import Download


def open_upload(file: Path) -> BinaryIO:
    """Open a file for an upload. Raises UsageError."""
    with os_errors_as(UsageError, f"{file}: cannot be read"):
        source = file.open("rb")
    if not source.seekable():
        source.close()
        raise UsageError(f"{file}: expected a regular file")
    return source


def require_new(*files: Path) -> None:
    """Raise RefusedError if a file already exists or its folder is missing, before the gateway does any work."""
    for file in files:
        if os.path.lexists(file):
            raise RefusedError(f"{file}: already exists")
        if not file.parent.is_dir():
            raise RefusedError(f"{file}: cannot be written: no such folder")


def create(file: Path, chunks: Iterable[bytes], mode: int = 0o600) -> None:
    """Write a new file, and delete it on failure so that no partial one remains. Raises RefusedError."""
    try:
        out = open(file, "xb", opener=lambda path, flags: os.open(path, flags, mode))
        try:
            with out:
                out.writelines(chunks)
                out.flush()
                os.fsync(out.fileno())
        except BaseException:
            file.unlink(missing_ok=True)
            raise
    except FileExistsError:
        raise RefusedError(f"{file}: already exists") from None
    except OSError as error:
        raise RefusedError(f"{file}: cannot be written: {error.strerror}") from None


def with_progress(download: Download, wanted: bool = True) -> Iterator[bytes]:
    """Yield a download's chunks, and show the progress on a terminal."""
    done = 0
    with bar("downloading", wanted) as show:
        for chunk in download.chunks:
            done += len(chunk)
            show(100 * done / download.size if download.size else 0, size(done))
            yield chunk
