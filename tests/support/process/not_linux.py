"""Run the ``forebay`` command as if on Windows: ``python tests/support/process/not_linux.py ARGUMENTS``.

Modules and functions that Windows lacks are removed. The standard library and third-party packages load first, because
they choose their implementation by the real system.
"""

import asyncio
import ctypes
import getpass  # noqa: F401
import http.client  # noqa: F401
import os
import signal
import socket
import sqlite3  # noqa: F401
import sys
import tarfile  # noqa: F401
import time
import types
import urllib.request  # noqa: F401
import uuid  # noqa: F401
import zipfile  # noqa: F401

import rich.console
import rich.progress  # noqa: F401
import typer.rich_utils  # noqa: F401

MISSING = {
    os: "geteuid getuid chown environb statvfs statvfs_result pread pwrite fdatasync sched_getaffinity O_CLOEXEC "
    "O_DIRECTORY O_NOFOLLOW posix_fadvise uname",
    socket: "AF_UNIX",
    signal: "SIGHUP",
    time: "CLOCK_BOOTTIME clock_gettime_ns",
}


class Windows:
    """A stand-in for ``sys`` that reports Windows, seen only by Forebay's own modules."""

    platform = "win32"

    def __getattr__(self, name):
        return getattr(sys, name)


def no_libc(*_, **__):
    raise OSError("no C library")


def no_handler(*_):
    raise NotImplementedError


def importing(name, scope=None, *rest, real=__import__, **more):
    if str((scope or {}).get("__name__")).startswith(("gateway", "sparkplug")):
        if name in ("fcntl", "pwd", "grp", "resource", "termios", "uvloop"):
            raise ModuleNotFoundError(f"No module named {name!r}")
        if name == "sys":
            return Windows()
    return real(name, scope, *rest, **more)


if __name__ == "__main__":
    pair, unix = socket.socketpair, socket.AF_UNIX
    socket.socketpair = lambda: pair(unix)  # for asyncio
    for module, names in MISSING.items():
        for name in names.split():
            delattr(module, name)
    os.environ["USERNAME"] = "someone"
    ctypes.CDLL = ctypes.PyDLL = no_libc
    sys.modules["msvcrt"] = types.SimpleNamespace(LK_NBLCK=2, locking=lambda *_: None)
    asyncio.SelectorEventLoop.add_signal_handler = no_handler
    __builtins__.__import__ = importing
    from gateway.cli.main import main

    main()
