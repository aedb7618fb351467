"""The TLS connection to the syslog server. rsyslog runs this file, and gives it one message per line (omprog).

rsyslog's own TLS output loses the first message after a server has closed the connection, and can wait for a handshake
for ever. This one confirms a message only when the server's TCP has acknowledged it. It stays in memory, so it imports
nothing from the gateway.

Its arguments are three files: the server as JSON, the present error for the broker, and the count of dropped entries.
The audit log's sender gets a fourth, which it keeps in existence during an outage (see ``syslog_rotation``).
"""

import contextlib
import fcntl
import json
import os
import select
import socket
import ssl
import sys
import syslog
import termios
import time
from pathlib import Path
from typing import Final, NamedTuple, final

TIMEOUT_S: Final = 20.0
_REFUSAL_S: Final = 1.0  # in TLS 1.3, a server refuses a client's certificate only after the handshake
_POLL_S: Final = 0.005
_IDLE_S: Final = 5.0  # if rsyslog has nothing more to send for this long, its queue is empty
_DROPPED_BYTES_MAX: Final = 4000  # within one block, so that a full disk still takes a count
_OWN_PRIORITY: Final = syslog.LOG_DAEMON | syslog.LOG_WARNING
_BEGIN: Final = b"BEGIN TRANSACTION\n"
_COMMIT: Final = b"COMMIT TRANSACTION\n"


class Server(NamedTuple):
    host: str
    port: int
    name: str  # in its certificate
    ca: str | None  # None = the system's CAs
    identity: str | None  # a PEM file with the client's certificate and key


@final
class Connection:
    def __init__(self, server: Server) -> None:
        self._server = server
        self._socket: ssl.SSLSocket | None = None

    def send(self, message: bytes) -> None:
        """Send a message, or with b"" only connect. Raises OSError; the next call then connects again."""
        try:
            if self._socket is None or _has_ended(self._socket, _POLL_S):
                self._close()
                self._socket = self._connect()
                if _has_ended(self._socket, _REFUSAL_S):
                    raise ConnectionError("the server closed the connection; it may need another syslog.cert")
            if message:
                self._socket.settimeout(TIMEOUT_S)
                self._socket.sendall(b"%d %s" % (len(message), message))
                _wait_until_acknowledged(self._socket)
        except OSError:
            self._close()
            raise

    def _connect(self) -> ssl.SSLSocket:
        context = ssl.create_default_context(cafile=self._server.ca)
        context.verify_flags &= ~ssl.VERIFY_X509_STRICT  # it refuses many private CAs
        if self._server.identity:
            context.load_cert_chain(self._server.identity)
        with socket.create_connection((self._server.host, self._server.port), TIMEOUT_S) as plain:
            return context.wrap_socket(plain, server_hostname=self._server.name)

    def _close(self) -> None:
        if self._socket is not None:
            self._socket.close()
            self._socket = None


def _has_ended(connection: ssl.SSLSocket, wait_s: float) -> bool:
    """A syslog server sends no data, so anything but silence is the end."""
    connection.settimeout(wait_s)
    try:
        connection.recv(1)
    except OSError as error:
        return not isinstance(error, TimeoutError)
    return True


def _wait_until_acknowledged(connection: ssl.SSLSocket) -> None:
    end = time.monotonic() + TIMEOUT_S
    while any(fcntl.ioctl(connection, termios.TIOCOUTQ, bytes(4))):  # the number of unacknowledged bytes
        if _has_ended(connection, _POLL_S) or time.monotonic() > end:
            raise ConnectionError("the server did not acknowledge a message")


def add_up_dropped(path: Path, reported: int = 0) -> int:
    """Return how many entries were dropped and not reported, after taking ``reported`` off.

    rsyslog appends counts to the file without a lock, so reported ones are taken off by appending a negative count.
    Only a long file is replaced by its sum.
    """
    with contextlib.suppress(OSError), open(os.open(path, os.O_RDWR | os.O_APPEND), "r+b") as file:
        fcntl.flock(file, fcntl.LOCK_EX)  # the log and the audit log have a sender each
        file.seek(0)
        content = file.read()
        before = sum(int(word) for word in content.split() if word.removeprefix(b"-").isdigit())
        total = max(0, before - reported)
        if len(content) > _DROPPED_BYTES_MAX and os.fstat(file.fileno()).st_size == len(content):
            file.truncate(0)
            file.write(b"%d\n" % total)
        elif total != before:
            file.write(b"%d\n" % (total - before))
        return total
    return 0


def _report_dropped(connection: Connection, path: Path) -> None:
    """Tell the server and the gateway's log. Raises OSError."""
    if count := add_up_dropped(path):
        text = f"{count} entries were dropped, because the queue was full or the sender was stopped for too long"
        connection.send(f"<{_OWN_PRIORITY}>1 - {socket.gethostname()} forebay-syslog - - - {text}".encode())
        syslog.syslog(syslog.LOG_WARNING, text)
        add_up_dropped(path, reported=count)


def main(server: Server, error_file: Path, dropped_file: Path, outage_file: Path | None = None) -> None:
    """Answer each line. After anything but OK, rsyslog keeps the line and repeats it later."""
    syslog.openlog("forebay-syslog", syslog.LOG_PERROR)
    connection, reported = Connection(server), ""
    print("OK", flush=True)
    for line in sys.stdin.buffer:
        try:
            if line == _BEGIN:
                connection.send(b"")
                _report_dropped(connection, dropped_file)
            elif line != _COMMIT:
                connection.send(line.rstrip(b"\n"))
        except OSError as error:
            if outage_file is not None:
                _begin_outage(outage_file)
            cause = f"cannot send to {server.host} port {server.port}: {error}"
            if cause != reported:
                reported = cause
                syslog.syslog(syslog.LOG_WARNING, cause)
            if dropped := add_up_dropped(dropped_file):
                cause += f"; {dropped} entries were dropped"
            _show_error(error_file, cause)
            print("failed", flush=True)
        else:
            if line != _COMMIT:
                reported = ""
                error_file.unlink(missing_ok=True)
            print("OK", flush=True)
            if line != _BEGIN and not reported and outage_file is not None:
                _end_outage_if_idle(outage_file)


def _begin_outage(path: Path) -> None:
    """Create the file, unless it exists: its time is the start of the outage."""
    with contextlib.suppress(OSError):
        path.touch(exist_ok=False)


def _end_outage_if_idle(path: Path) -> None:
    """rsyslog sends a line only after the answer to the last one, so none can be hidden in the buffer of stdin."""
    with contextlib.suppress(OSError):
        if path.exists() and not select.select([sys.stdin], [], [], _IDLE_S)[0]:
            path.unlink()


def _show_error(path: Path, cause: str) -> None:
    draft = path.with_name(f"{path.name}.{os.getpid()}")
    with contextlib.suppress(OSError):
        draft.write_text(cause)
        draft.replace(path)


if __name__ == "__main__":
    server_file, *files = map(Path, sys.argv[1:])
    main(Server(**json.loads(server_file.read_text())), *files)
