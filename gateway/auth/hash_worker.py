"""Verify passwords in a low-priority worker process.

A low-priority thread would delay live messages: while preempted, it can hold the GIL or the memory map lock.
"""

import contextlib
import os
import select
import subprocess
import sys
import threading
from typing import BinaryIO, Final, final

NICENESS: Final = 10
IDLE_S: Final = 60  # after which it ends


@final
class Hashing:
    """``verify`` may be called from several threads, each of which then has a process."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._free: list[subprocess.Popen[bytes]] = []
        self._is_closed = False

    def verify(self, hashed: str, password: bytes) -> bool:
        """Whether it is the password that this argon2 hash was made from. Blocks for the time of one hash."""
        line = f"{hashed} {password.hex()}\n".encode()
        for _ in range(2):  # an idle worker may be exiting right now
            try:
                process = self._acquire()
                answer = _request(process, line)
            except OSError:
                break
            if answer:
                self._release(process)
                return answer == b"1\n"
            _kill(process)
        return matches(hashed, password)  # no process is to be had: then here

    def close(self) -> None:
        """End the processes."""
        with self._lock:
            self._is_closed = True
            free, self._free = self._free, []
        for process in free:
            _kill(process)

    def _acquire(self) -> "subprocess.Popen[bytes]":
        with self._lock:
            if self._free:
                return self._free.pop()
        path = ["-P"] if sys.flags.safe_path else []
        line = [sys.executable, *path, "-m", "gateway.auth.hash_worker"]
        # a group of its own, for Ctrl-C; no session: Linux gives each its share of a core, whatever runs in it
        process = subprocess.Popen(line, stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0, process_group=0)
        # from here, so that the start of its interpreter gives way too
        with contextlib.suppress(OSError):  # a sandbox may forbid it
            os.setpriority(os.PRIO_PROCESS, process.pid, os.getpriority(os.PRIO_PROCESS, 0) + NICENESS)
        return process

    def _release(self, process: "subprocess.Popen[bytes]") -> None:
        with self._lock:
            if not self._is_closed:
                self._free.append(process)
                return
        _kill(process)


def _request(process: "subprocess.Popen[bytes]", line: bytes) -> bytes:
    """Its answer; nothing in it when the process is no more, None when it is too slow."""
    assert process.stdin is not None and process.stdout is not None
    try:
        while line:
            line = line[process.stdin.write(line) or 0 :]
        return process.stdout.readline()
    except BrokenPipeError:
        return b""


def _kill(process: "subprocess.Popen[bytes]") -> None:
    assert process.stdin is not None and process.stdout is not None
    with contextlib.suppress(OSError):
        process.stdin.close()
    process.stdout.close()
    process.kill()  # it holds nothing
    process.wait()


def matches(hashed: str, password: bytes) -> bool:
    """The comparison itself."""
    from argon2 import PasswordHasher
    from argon2.exceptions import InvalidHashError, VerificationError

    try:
        return PasswordHasher().verify(hashed, password)
    except (VerificationError, InvalidHashError):
        return False


def main(requests: BinaryIO, idle_s: float = IDLE_S) -> None:
    """Answer each line ``HASH PASSWORD`` (in hexadecimal digits) with 1 or 0 on the output.

    To the end of the input, or until none has come for ``idle_s``.
    """
    while select.select([requests], [], [], idle_s)[0]:
        line = requests.readline()
        if not line.endswith(b"\n"):
            return
        hashed, _, password = line.decode().removesuffix("\n").rpartition(" ")
        os.write(1, b"1\n" if matches(hashed, bytes.fromhex(password)) else b"0\n")


if __name__ == "__main__":
    with contextlib.suppress(KeyboardInterrupt, BrokenPipeError):
        main(sys.stdin.buffer)
