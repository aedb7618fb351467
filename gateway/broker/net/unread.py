"""The input that waits in a socket, such as what a transport leaves there when a write fails."""

import os
import sys
lazy import fcntl  # the command imports this module on Windows too
lazy import termios


def unread_bytes(descriptor: int) -> int:
    """Return the size of the input that waits in a socket; 0 if the socket is closed."""
    try:
        return int.from_bytes(fcntl.ioctl(descriptor, termios.FIONREAD, bytes(4)), sys.byteorder)
    except OSError, ValueError:
        return 0


def unread_input(descriptor: int) -> bytes:
    """Read only what is waiting now, since the peer of a Unix socket can refuse output and send for ever.

    Call from ``connection_lost``: asyncio and uvloop close the socket right after that.
    """
    try:
        return os.read(descriptor, unread_bytes(descriptor))
    except OSError:
        return b""
