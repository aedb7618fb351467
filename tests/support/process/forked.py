"""The server behind fork_server.py: import a module, then fork once for each request on standard input."""

import importlib
import json
import os
import runpy
import socket
import sys


def serve() -> tuple[bytes, list[int]]:
    """Return the request and the standard streams, in each new process."""
    with socket.socket(fileno=os.dup(0)) as channel:
        while True:
            request, streams, _, _ = socket.recv_fds(channel, 1 << 18, 3)
            if not request:
                os._exit(0)
            if not (between := os.fork()):
                if not (pid := os.fork()):
                    return request, streams
                channel.send(b"%d" % pid)
                os._exit(0)  # so that the test process adopts the new one
            os.waitpid(between, 0)
            channel.send(b".")
            for stream in streams:
                os.close(stream)


def become(request: bytes, streams: list[int]) -> None:
    sys.orig_argv, module, sys.argv[1:], env, folder, sys.path[:0] = json.loads(request)
    for number, stream in enumerate(streams):
        os.dup2(stream, number)
        os.close(stream)
    os.chdir(folder)
    os.environ.clear()
    os.environ.update(env)
    if module == preloaded:
        del sys.modules[module]  # it runs again, as __main__
    runpy.run_module(module, run_name="__main__", alter_sys=True)


if __name__ == "__main__":
    preloaded = sys.argv[1]
    importlib.import_module(preloaded)
    become(*serve())
