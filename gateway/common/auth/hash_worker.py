"""Verify passwords in a low-priority worker process.

A low-priority thread would delay live messages: while preempted, it can hold the GIL or the memory map lock.
"""

import base64
import contextlib
import hashlib
import hmac
import os
import re
import select
import subprocess
import sys
import threading
import time
from typing import BinaryIO, Final, final

lazy from argon2 import PasswordHasher
lazy from argon2.exceptions import InvalidHashError, VerificationError

from gateway.common.util.python_command import python_command

NICENESS: Final = 10
IDLE_S: Final = 60  # an idle worker exits after this
TIMEOUT_S: Final = 30  # a worker that takes longer is killed; generous, since a busy machine runs it last
MOSQUITTO_HASH: Final = re.compile(  # $6$ is salted SHA-512, $7$ is PBKDF2-SHA512
    r"\$(6|7\$(?P<rounds>[1-9][0-9]{0,5}))\$(?P<salt>([A-Za-z0-9+/]{4}){1,30}([A-Za-z0-9+/]{2}[A-Za-z0-9+/=]=)?)"
    r"\$(?P<digest>[A-Za-z0-9+/]{86}==)"
)


@final
class HashWorkers:
    """A thread-safe pool with one worker process per concurrent caller."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._free: list[subprocess.Popen[bytes]] = []
        self._is_closed = False

    def verify(self, hashed: str, password: bytes) -> bool:
        """Check a password against a hash. Blocks."""
        line = f"{hashed} {password.hex()}\n".encode()
        for _ in range(2):  # an idle worker may be exiting right now, or hang
            try:
                process = self._acquire()
                answer = _request(process, line)
            except OSError:
                break
            if answer:
                self._release(process)
                return answer == b"1\n"
            _kill(process)
        return matches(hashed, password)  # no worker is available

    def close(self) -> None:
        with self._lock:
            self._is_closed = True
            free, self._free = self._free, []
        for process in free:
            _kill(process)

    def _acquire(self) -> subprocess.Popen[bytes]:
        with self._lock:
            while self._free:
                process = self._free.pop()
                if process.poll() is None:
                    return process
                _kill(process)  # it has exited after IDLE_S, and its pipes are still open
        line = python_command("gateway.common.auth.hash_worker")
        # A process group shields it from Ctrl-C. A new session would get its own CPU share regardless of niceness.
        process = subprocess.Popen(line, stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0, process_group=0)
        # Set by the parent, so that it also covers the interpreter's start-up.
        with contextlib.suppress(OSError):  # a sandbox may forbid it
            os.setpriority(os.PRIO_PROCESS, process.pid, os.getpriority(os.PRIO_PROCESS, 0) + NICENESS)
        return process

    def _release(self, process: subprocess.Popen[bytes]) -> None:
        with self._lock:
            if not self._is_closed:
                self._free.append(process)
                return
        _kill(process)


def _request(process: subprocess.Popen[bytes], line: bytes) -> bytes:
    """Return the worker's response, or b"" if it has exited or does not answer in time."""
    assert process.stdin is not None and process.stdout is not None
    deadline = time.monotonic() + TIMEOUT_S
    os.set_blocking(process.stdin.fileno(), False)  # a long password does not fit into the pipe
    try:
        while line:
            _wait_for(process.stdin.fileno(), select.POLLOUT, deadline)
            line = line[process.stdin.write(line) or 0 :]
        _wait_for(process.stdout.fileno(), select.POLLIN, deadline)
        return process.stdout.readline()  # the worker writes it in one piece
    except BrokenPipeError, TimeoutError:
        return b""


def _wait_for(descriptor: int, event: int, deadline: float) -> None:
    """Raises TimeoutError."""
    poll = select.poll()  # select() fails for a descriptor above 1023
    poll.register(descriptor, event)
    if not poll.poll(1000 * max(0.0, deadline - time.monotonic())):
        raise TimeoutError


def _kill(process: subprocess.Popen[bytes]) -> None:
    assert process.stdin is not None and process.stdout is not None
    with contextlib.suppress(OSError):
        process.stdin.close()
    process.stdout.close()
    process.kill()  # it has no state
    process.wait()


def matches(hashed: str, password: bytes) -> bool:
    if found := MOSQUITTO_HASH.fullmatch(hashed):
        salt, expected = base64.b64decode(found["salt"]), base64.b64decode(found["digest"])
        if found["rounds"]:
            return hmac.compare_digest(hashlib.pbkdf2_hmac("sha512", password, salt, int(found["rounds"])), expected)
        return hmac.compare_digest(hashlib.sha512(password + salt).digest(), expected)
    try:
        return PasswordHasher().verify(hashed, password)
    except VerificationError, InvalidHashError:
        return False


def main(requests: BinaryIO, idle_s: float = IDLE_S) -> None:
    """Answer each ``HASH HEX_PASSWORD`` line with 1 or 0, until end of input or ``idle_s`` without a request."""
    while select.select([requests], [], [], idle_s)[0]:
        line = requests.readline()
        if not line.endswith(b"\n"):
            return
        hashed, _, password = line.decode().removesuffix("\n").rpartition(" ")
        os.write(1, b"1\n" if matches(hashed, bytes.fromhex(password)) else b"0\n")


if __name__ == "__main__":
    with contextlib.suppress(KeyboardInterrupt, BrokenPipeError):
        main(sys.stdin.buffer)
