"""Descriptors of processes. A Python that is built for an old C library lacks these calls, as conda's does."""

import ctypes
import os

_SEND_SIGNAL, _OPEN = 424, 434  # on all architectures
_LIBC = ctypes.CDLL(None, use_errno=True)


def _call(*arguments):
    result = _LIBC.syscall(*map(ctypes.c_long, arguments))
    if result < 0:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
    return result


def pidfd_open(pid):
    return _call(_OPEN, pid, 0)


def pidfd_send_signal(descriptor, number):
    _call(_SEND_SIGNAL, descriptor, number, 0, 0)
