"""The input that a transport leaves in its socket when a write fails."""

import os
import sys


def unread_input(descriptor: int) -> bytes:
    """Read only what is waiting now, since the peer of a Unix socket can refuse output and send for ever.

    Call from ``connection_lost``: asyncio and uvloop close the socket right after that.
    """
    import fcntl  # the command imports this module on Windows too
    import termios

    try:
        waiting_bytes = int.from_bytes(fcntl.ioctl(descriptor, termios.FIONREAD, bytes(4)), sys.byteorder)
        return os.read(descriptor, waiting_bytes)
    except OSError:
        return b""
