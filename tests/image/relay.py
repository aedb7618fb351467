"""Connect standard input and output to a loopback port. QEMU runs this for each connection that a guest makes."""

import contextlib
import os
import select
import socket
import sys

if __name__ == "__main__":
    with contextlib.suppress(OSError), socket.create_connection(("127.0.0.1", int(sys.argv[1]))) as peer:
        guest = socket.socket(fileno=os.dup(0))
        guest.setblocking(True)
        while True:
            source = select.select([guest, peer], [], [])[0][0]
            if not (data := source.recv(65_536)):
                break
            (peer if source is guest else guest).sendall(data)
