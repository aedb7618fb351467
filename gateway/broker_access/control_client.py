"""Control socket client: one JSON object per line in each direction."""

import errno
import json
import socket
from collections.abc import Mapping
from pathlib import Path
from typing import Any, Self, final

from gateway.broker.net.control_path import LINE_BYTES_MAX, NOT_STARTED_CODE, ShortPath, elsewhere
from gateway.common.control.declaration import Call
from gateway.common.errors import NoAnswerError, NoBrokerError, NotStartedError, RefusedError, UsageError
from gateway.common.messages import Message, Parts

_TIMEOUT_S = 10.0


def refusal(response: Mapping[str, Any]) -> Exception:
    """Return the exception for an error response on the control socket."""
    text = Message(Parts(*response["parts"])) if "parts" in response else response["error"]
    code = text.parts.code if isinstance(text, Message) else None
    return NotStartedError(text) if code == NOT_STARTED_CODE else RefusedError(text)


def ask[Result](path: Path, request: Call[Result], timeout_s: float = _TIMEOUT_S) -> Result:
    """Send one request and return its result. Raises NoBrokerError or RefusedError."""
    with ControlConnection(path, timeout_s) as talk:
        return talk.ask(request)


def unreachable(path: Path, error: OSError) -> NoBrokerError:
    """Return the exception for a failure of the control socket."""
    if isinstance(error, TimeoutError | BlockingIOError):  # the latter: its queue of new connections is full
        return NoAnswerError(f"the broker with {path.parent} as its data folder is not responding")
    reason = error.strerror or str(error)
    return NoBrokerError(f"no broker is running with {path.parent} as its data folder ({path}: {reason})")


def connect_socket(path: Path, timeout_s: float | None, *, fallback: bool = True) -> socket.socket:
    """Connect to the control socket. With ``fallback``, also try the one that a broker opens when it cannot write to
    its data folder. Raises OSError.
    """
    connection = socket.socket(socket.AF_UNIX)
    connection.settimeout(timeout_s)
    try:
        with ShortPath(path) as short:
            connection.connect(short)
    except OSError:
        connection.close()
        if not fallback or not elsewhere(path).is_socket():
            raise
        return connect_socket(elsewhere(path), timeout_s, fallback=False)
    return connection


def open_tunnel(
    path: Path, timeout_s: float | None = _TIMEOUT_S, *, vouched: bool = True, fallback: bool = True
) -> socket.socket:
    """Return a connection to the control socket that carries MQTT from now on. With ``vouched``, the broker accepts
    the user name in CONNECT without a password. Raises OSError, NotStartedError or RefusedError.
    """
    connection = connect_socket(path, timeout_s, fallback=fallback)
    try:
        connection.sendall(json.dumps({"cmd": "mqtt", "vouched": vouched}).encode() + b"\n")
        with connection.makefile("rb", buffering=0) as lines:
            answer = lines.readline()
        if not answer.endswith(b"\n"):
            raise ConnectionResetError(errno.ECONNRESET, "closed without a response")
        _result_of(answer)
    except BaseException:
        connection.close()
        raise
    return connection


def _result_of(answer: bytes) -> Any:
    response = json.loads(answer)
    if not response["ok"]:
        raise refusal(response)
    return response["result"]


@final
class ControlConnection:
    """A connection for several requests.

    Closing it cancels what they started. Raises NoBrokerError and RefusedError.
    """

    def __init__(self, path: Path, timeout_s: float = _TIMEOUT_S) -> None:
        self._path = path
        self._timeout_s = timeout_s
        if not hasattr(socket, "AF_UNIX"):
            raise NoBrokerError("no gateway runs on this system: use --gateway NAME after forebay login")

    def __enter__(self) -> Self:
        try:
            self._link = connect_socket(self._path, self._timeout_s)
        except OSError as error:
            raise unreachable(self._path, error) from None
        self._lines = self._link.makefile("rb")
        return self

    def __exit__(self, *_: object) -> None:
        self._lines.close()
        self._link.close()

    def ask[Result](self, request: Call[Result]) -> Result:
        line = json.dumps(request).encode() + b"\n"
        if len(line) > LINE_BYTES_MAX:
            raise UsageError(f"the request is longer than {LINE_BYTES_MAX} bytes")
        try:
            self._link.sendall(line)
            answer = self._lines.readline()
        except OSError as error:
            raise unreachable(self._path, error) from None
        if not answer.endswith(b"\n"):
            raise NoBrokerError(f"{self._path}: the broker closed the connection without a response")
        result: Result = _result_of(answer)
        return result
