"""Do for a container what systemd does on the appliance: restart the broker, watch it, and start the root service.

This process stays in memory, so it imports little and leaves other work to short-lived processes.

The broker reports that it is ready and alive on a socket, as it would to systemd. The root service is started when a
request arrives for it. To stop the broker, as for a restore, a process connects to ``paths.SUPERVISOR``. It gets one
byte once the broker has ended, and the broker stays down until that connection is closed. This is called a hold.
"""

import contextlib
import os
import resource
import select
import shutil
import signal
import socket
import sys
import time
from pathlib import Path
from typing import Final, final

from gateway.appliance.container import paths
from gateway.common.base.backoff import backoff
from gateway.common.util.python_command import python_command

WATCHDOG_S: Final = 30  # a broker that is silent for this long is aborted
STOP_S: Final = 20.0  # from SIGTERM to SIGKILL
_ABORT_S: Final = 5  # from SIGABRT to SIGKILL
RESTART_S: Final = 0.2  # doubles while the broker ends before it is ready
RESTART_S_MAX: Final = 10.0
_PAUSED_S: Final = 5.0  # a longer turn of the loop means that the whole container was paused
_CANNOT_RUN: Final = 2  # exit status for an error that a restart cannot repair, such as one in the environment
_SIGNALS: Final = (signal.SIGTERM, signal.SIGINT, signal.SIGHUP, signal.SIGCHLD)


def main() -> int:
    os.umask(0o077)
    resource.setrlimit(resource.RLIMIT_CORE, (0, 0))  # the watchdog's SIGABRT would dump the broker onto the volume
    try:
        shutil.rmtree(paths.RUNTIME, ignore_errors=True)
        paths.RUNTIME.mkdir(parents=True, exist_ok=True)
        return Supervisor().run()
    except OSError as error:
        print(f"forebay: {error}", file=sys.stderr)
        return 1


def _listen(path: Path, kind: int = socket.SOCK_STREAM) -> socket.socket:
    sock = socket.socket(socket.AF_UNIX, kind)
    sock.bind(str(path))
    if kind == socket.SOCK_STREAM:
        sock.listen()
    return sock


def _spawn(module: str, environment: dict[str, str], listener: socket.socket | None = None) -> int:
    """Start a Python module in its own process group, and return its pid. ``listener`` becomes its standard input."""
    actions = [] if listener is None else [(os.POSIX_SPAWN_DUP2, listener.fileno(), 0)]
    return os.posix_spawn(sys.executable, python_command(module), environment, file_actions=actions, setpgroup=0)


@final
class Supervisor:
    def __init__(self) -> None:
        root, notify = paths.RUNTIME / "root.sock", paths.RUNTIME / "notify.sock"
        self._requests, self._stops = _listen(root), _listen(paths.SUPERVISOR)
        self._notify = _listen(notify, socket.SOCK_DGRAM)
        self._environment = {**os.environ, "FOREBAY_ROOT_SOCKET": str(root), "RUNTIME_DIRECTORY": str(paths.RUNTIME)}
        self._watched = {"NOTIFY_SOCKET": str(notify), "WATCHDOG_USEC": str(WATCHDOG_S * 1_000_000)}
        self._signals, self._wake = socket.socketpair()
        self._broker = self._service = 0  # process ids
        self._holds: dict[socket.socket, bool] = {}  # stop requests, and whether each was answered
        self._ready = False  # the broker has reported that it serves
        self._stopping = False  # the broker was told to stop
        self._ending = False  # the container is shutting down
        self._deadline = 0.0  # of the watchdog or of a stop; 0 = none
        self._start_at = 0.0  # the earliest time for the broker's next start
        self._failures = 0  # starts in a row that ended before the broker was ready
        self._acted_at = time.monotonic()
        self._status = 0

    def run(self) -> int:
        """Run until SIGTERM or SIGINT, and return the broker's exit status. A running restore is completed first."""
        self._wake.setblocking(False)
        signal.set_wakeup_fd(self._wake.fileno())
        for number in _SIGNALS:
            signal.signal(number, lambda *_: None)
        while not self._ending or self._broker or self._holds:
            self._act()
            sockets = [self._signals, self._notify, self._stops, *self._holds]
            wait_s = 1.0 if self._broker else RESTART_S
            if not self._service:  # a running root service accepts its requests itself
                sockets.append(self._requests)
            readable, _, _ = select.select(sockets, [], [], wait_s)
            for sock in readable:
                self._read(sock)
        return self._status

    def _act(self) -> None:
        """Stop, kill or start the broker if that is due, and answer the holds once it has ended."""
        now = time.monotonic()
        if self._deadline and now - self._acted_at > _PAUSED_S:
            self._deadline = max(self._deadline, now + WATCHDOG_S)
        self._acted_at = now
        if self._broker and (self._ending or self._holds) and not self._stopping:
            self._stopping, self._deadline = True, now + STOP_S
            os.kill(self._broker, signal.SIGTERM)
        elif self._broker and 0 < self._deadline < now:
            print("forebay: the broker does not respond: ending it", file=sys.stderr, flush=True)
            os.kill(self._broker, signal.SIGKILL if self._stopping else signal.SIGABRT)
            self._stopping, self._deadline = True, now + _ABORT_S
        elif not self._broker:
            for hold in [hold for hold, answered in self._holds.items() if not answered]:
                self._holds[hold] = True
                with contextlib.suppress(OSError):
                    hold.send(b".")
            if not self._ending and not self._holds and now >= self._start_at:
                self._ready, self._stopping, self._deadline = False, False, 0.0
                self._broker = _spawn("gateway.appliance.container.start", self._environment | self._watched)

    def _read(self, sock: socket.socket) -> None:
        if sock is self._signals:
            for number in sock.recv(256):
                self._on_signal(number)
        elif sock is self._notify:
            lines = sock.recv(4096).split(b"\n")
            self._ready |= b"READY=1" in lines
            if self._ready and not self._stopping:
                self._deadline = time.monotonic() + WATCHDOG_S
        elif sock is self._stops:
            hold, _ = sock.accept()
            self._holds[hold] = False
        elif sock is self._requests:
            self._service = _spawn("gateway.appliance.container.service", self._environment, sock)
        else:  # a hold has ended
            del self._holds[sock]
            sock.close()

    def _on_signal(self, number: int) -> None:
        if number == signal.SIGCHLD:
            with contextlib.suppress(ChildProcessError):
                while True:
                    pid, wait_status = os.waitpid(-1, os.WNOHANG)  # as process 1, also the orphans
                    if not pid:
                        break
                    self._on_exit(pid, os.waitstatus_to_exitcode(wait_status))
        elif number != signal.SIGHUP:
            self._ending = True
        elif self._broker and self._ready:
            os.kill(self._broker, number)

    def _on_exit(self, pid: int, status: int) -> None:
        if pid == self._service:
            self._service = 0
        elif pid == self._broker:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(pid, signal.SIGKILL)  # its web process would keep the ports
            self._failures = 0 if self._ready or self._stopping else self._failures + 1
            self._broker, self._start_at = 0, time.monotonic() + backoff(RESTART_S, RESTART_S_MAX, self._failures)
            if status == -signal.SIGTERM:
                self._status = 0
            elif status < 0:
                self._status = 128 - status  # as a shell reports a signal
            else:
                self._status = status
            self._ending |= status == _CANNOT_RUN
            if status < 0 and not self._stopping:
                hint = "; check the memory limit" if status == -signal.SIGKILL else ""
                print(f"forebay: the broker was ended by signal {-status}{hint}", file=sys.stderr, flush=True)
