"""Client of a container's supervisor, which keeps the gateway stopped while a connection to it is open."""

import socket
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path


@contextmanager
def stopped(supervisor: Path) -> Iterator[None]:
    """Stop the gateway for the block. It starts again afterwards, even if this process dies. Raises OSError."""
    with socket.socket(socket.AF_UNIX) as sock:
        sock.connect(str(supervisor))
        if not sock.recv(1):
            raise OSError("the container is stopping")
        yield
