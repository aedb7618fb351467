"""The parts that a collector's output formats share."""

import os
from contextlib import AbstractContextManager
from pathlib import Path
from typing import Any, Final, NamedTuple, final

from gateway.common.errors import os_errors_as
from gateway.common.util.files import BINARY, sync_folder, synced

TAIL_BYTES: Final = 8 * 1024 * 1024  # the end of a text file that is searched for duplicates
REMEMBERED: Final = 100_000  # ingest ids


class FileError(Exception):
    """The file cannot be read or written; the text names it."""


class Row(NamedTuple):
    """One message. ``received`` is when it was collected and ``arrived`` when it reached the gateway, in UTC ms.

    ``clock`` is the quality of the arrival time. ``ingest`` is the gateway's ingest id, or "".
    """

    topic: str
    payload: bytes
    qos: int
    retain: bool
    received: int
    properties: dict[str, Any]
    ingest: str = ""
    arrived: int | None = None
    clock: str | None = None
    hints: bytes | None = None  # for reading its values, if the gateway has decided them


@final
class AppendFile:
    """A file that grows by synced writes. A failed write is overwritten by the next. Methods raise FileError."""

    def __init__(self, path: Path) -> None:
        self._path = path
        self._file = -1
        self._size = 0

    def open(self) -> int:
        """Open or create the file, and return its size."""
        with self._errors():
            self._file = os.open(self._path, os.O_RDWR | os.O_CREAT | BINARY, 0o666)
            self._size = os.fstat(self._file).st_size
            if self._size == 0:
                sync_folder(self._path.parent)
        return self._size

    def read(self, start: int, size: int) -> bytes:
        with self._errors():
            os.lseek(self._file, start, os.SEEK_SET)
            return os.read(self._file, size)

    def truncate(self, size: int) -> None:
        with self._errors():
            os.ftruncate(self._file, size)
            os.fsync(self._file)
        self._size = size

    def append(self, data: bytes) -> None:
        with self._errors(), synced(self._path.parent):
            done = 0
            os.lseek(self._file, self._size, os.SEEK_SET)
            while done < len(data):
                done += os.write(self._file, data[done:])
            os.fsync(self._file)
        self._size += len(data)

    def close(self) -> None:
        if self._file >= 0:
            os.close(self._file)
            self._file = -1

    def _errors(self) -> AbstractContextManager[None]:
        return os_errors_as(FileError, f"{self._path}: cannot be written")
