"""Distinguishes a failed disk read from corrupt data.

SQLite reports EIO as SQLITE_CORRUPT, and Python does not expose the system error behind it. The thread's C ``errno``
still holds it when the call returns. Reading the file a second way is no alternative while it is in use: the error may
have passed by then, and closing a second descriptor drops SQLite's POSIX locks.
"""

import ctypes
import errno
import os
import sqlite3
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Final, final

READ_ERROR: Final = "disk read error"  # prefix of a failure reason
RETRY_S: Final = 5.0  # how long start-up and commands wait for one read
PAUSE_S: Final = 0.1

_REPORTED_AS_CORRUPT: Final = (errno.EIO, errno.ENXIO, errno.ERANGE)
READ_CODES: Final = (sqlite3.SQLITE_IOERR_READ, sqlite3.SQLITE_IOERR_CORRUPTFS, sqlite3.SQLITE_IOERR_DATA)
_AMBIGUOUS_CODES: Final = (sqlite3.SQLITE_CORRUPT, sqlite3.SQLITE_NOTADB, sqlite3.SQLITE_ERROR)

if sys.platform.startswith("linux"):  # elsewhere only the remote CLI imports this module, and opens no store
    _errno = ctypes.PyDLL(None)["__errno_location"]  # PyDLL keeps the interpreter lock
    _errno.restype = ctypes.POINTER(ctypes.c_int)


@final
class ReadError(sqlite3.OperationalError):
    """The disk failed to read the bytes. The data itself may be intact."""

    sqlite_errorcode = sqlite3.SQLITE_IOERR_READ

    def __init__(self, number: int | None = None) -> None:
        super().__init__(f"{READ_ERROR}: {os.strerror(number or errno.EIO)}")


@contextmanager
def reading() -> Iterator[None]:
    """Turn the SQLite errors that a failed read causes in this block into ReadError."""
    _errno()[0] = 0
    try:
        yield
    except sqlite3.Error as error:
        raise_if_unreadable(error)
        raise


def raise_if_unreadable(error: sqlite3.Error) -> None:
    """Raise ReadError if a failed read caused the error. Call inside ``reading``, first thing in the handler."""
    number = _errno()[0]
    if isinstance(error, ReadError):
        raise error
    code = getattr(error, "sqlite_errorcode", sqlite3.SQLITE_ERROR)
    if code in READ_CODES or (code & 0xFF in _AMBIGUOUS_CODES and number in _REPORTED_AS_CORRUPT):
        raise ReadError(number) from error


def retrying[T](action: Callable[[], T]) -> T:
    """Repeat the action after read errors. Raises ReadError after RETRY_S."""
    deadline = None
    while True:
        try:
            with reading():
                return action()
        except ReadError:
            deadline = deadline or time.monotonic() + RETRY_S
            if time.monotonic() >= deadline:
                raise
        time.sleep(PAUSE_S)
