"""The control socket: requests and responses are JSON objects, one per line.

Iterators in a response are streamed in slices, so that long lists do not block the event loop.
"""

import asyncio
import contextlib
import errno
import json
import os
import socket
import stat
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any, Final, cast, final

from gateway.broker.net.control_path import LINE_BYTES_MAX, ShortPath, elsewhere
from gateway.common.errors import reraised
from gateway.common.messages import parts_of

_UNUSABLE: Final = (errno.EROFS, errno.EIO, errno.ENOENT, errno.ENOTDIR, errno.EACCES)
SLICE_S: Final = 0.001  # event-loop time per slice
PAUSE_S: Final = 0.001  # between slices

type Handler = Callable[[dict[str, Any], ControlProtocol], Any]
"""Gets a command and who asked."""


class CommandError(Exception):
    """A command failed; the message is sent to the caller."""


def listen(path: Path) -> socket.socket:
    """A listening Unix socket at ``path`` that only its owner can open; a stale one is replaced. Raises OSError."""
    if path.is_socket():
        path.unlink()  # stale, since we hold the data directory's lock
    sock = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
    old_mask = os.umask(0o177)
    try:
        with ShortPath(path) as short:
            sock.bind(short)
        sock.listen(16)
    except OSError:
        sock.close()
        raise
    finally:
        os.umask(old_mask)
    sock.setblocking(False)
    return sock


@final
class ControlProtocol(asyncio.Protocol):
    """One control connection. ``handler`` returns a JSON value for each command, or raises CommandError.

    It may return an iterator instead of a list, also as a dict value; that is consumed over many loop iterations. It
    may also return a future of its value. A command may set ``at_end``, which is called on disconnect.
    """

    def __init__(self, handler: Handler) -> None:
        self.at_end: Callable[[], None] | None = None
        self._handler = handler
        self._transport: asyncio.Transport | None = None
        self._buffer = b""
        self._full = False  # the write buffer is full
        self._answering: Iterator[str] | None = None  # the rest of a streamed response
        self._pausing = False  # between two slices
        self._next: asyncio.Protocol | None = None

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.Transport, transport)  # uvloop's transport is duck-typed

    def connection_lost(self, exc: Exception | None) -> None:
        self._transport = self._answering = None
        if self.at_end is not None:
            self.at_end()

    def data_received(self, data: bytes) -> None:
        self._buffer += data
        self._process_requests()

    def become(self, protocol: asyncio.Protocol) -> bool:
        """Switch to another protocol after this command's response, which is the returned True."""
        self._next = protocol
        return True

    def pause_writing(self) -> None:
        self._full = True
        if self._transport is not None:
            self._transport.pause_reading()

    def resume_writing(self) -> None:
        self._full = False
        self._continue()

    def _process_requests(self) -> None:
        """Process requests until the write buffer is full."""
        start = 0
        while (
            not self._full
            and self._answering is None
            and self._next is None
            and (end := self._buffer.find(b"\n", start)) >= 0
        ):
            self._answer(self._buffer[start:end])
            start = end + 1
        self._buffer = self._buffer[start:]
        if self._transport is not None and not self._full and self._answering is None:
            if self._next is not None:
                self._hand_over(self._transport, self._next)
            elif len(self._buffer) > LINE_BYTES_MAX:
                self._transport.close()

    def _answer(self, line: bytes) -> None:
        if self._transport is None:
            return
        try:
            result = self._handler(_command(line), self)
        except CommandError as e:
            self._transport.write(_refusal(e).encode())
            return
        if isinstance(result, asyncio.Future):
            self._answering, self._pausing = _outcome(result), True
            self._transport.pause_reading()
            result.add_done_callback(lambda _: self._after_pause())
        else:
            self._answering = _pieces(result)
            self._send()

    def _send(self) -> None:
        """Send one slice. The rest follows after a pause, or once the write buffer drains."""
        if self._transport is None or self._answering is None:
            return
        end, made = time.monotonic() + SLICE_S, []
        for piece in self._answering:
            made.append(piece)
            if time.monotonic() >= end:
                self._transport.pause_reading()
                asyncio.get_running_loop().call_later(PAUSE_S, self._after_pause)
                self._pausing = True
                break
        else:
            self._answering = None
        self._transport.write("".join(made).encode())

    def _after_pause(self) -> None:
        self._pausing = False
        self._continue()

    def _continue(self) -> None:
        """Resume the response, or start the next request."""
        if self._full or self._pausing or self._transport is None:
            return
        try:
            self._send()
        except Exception:
            self._transport.abort()  # the response cannot be completed
            raise
        if self._answering is None and not self._full:
            self._transport.resume_reading()
            self._process_requests()

    def _hand_over(self, transport: asyncio.Transport, protocol: asyncio.Protocol) -> None:
        self._transport = None
        transport.set_protocol(protocol)
        protocol.connection_made(transport)
        if self._buffer:
            protocol.data_received(self._buffer)


def _refusal(error: CommandError) -> str:
    parts = parts_of(error)
    return json.dumps({"ok": False, "error": str(error), **({"parts": parts} if parts else {})}) + "\n"


def _outcome(done: asyncio.Future[Any]) -> Iterator[str]:
    try:
        result = done.result()
    except CommandError as e:
        yield _refusal(e)
    else:
        yield from _pieces(result)


def _pieces(result: Any) -> Iterator[str]:
    """Serialize a response row by row."""
    yield '{"ok": true, "result": '
    if isinstance(result, Iterator):
        yield from _rows(result)
    elif isinstance(result, dict) and any(isinstance(value, Iterator) for value in result.values()):
        for number, (key, value) in enumerate(result.items()):
            yield f"{', ' if number else '{'}{json.dumps(key)}: "
            yield from _rows(value) if isinstance(value, Iterator) else (json.dumps(value),)
        yield "}"
    else:
        yield json.dumps(result)
    yield "}\n"


def _rows(rows: Iterator[Any]) -> Iterator[str]:
    yield "["
    for number, row in enumerate(rows):
        yield f", {json.dumps(row)}" if number else json.dumps(row)
    yield "]"


def _command(line: bytes) -> dict[str, Any]:
    with reraised((ValueError, RecursionError), as_=CommandError, about="not JSON"):
        command = json.loads(line)
    if not isinstance(command, dict):
        raise CommandError("a command must be a JSON object")
    return command


@final
class ControlServer:
    """Serves ``path``, and removes the socket file on close."""

    def __init__(self, path: Path, server: asyncio.Server) -> None:
        self._path = path
        self._server = server

    @classmethod
    async def start(cls, path: Path, handler: Handler) -> ControlServer:
        """Listen at ``path``, or at elsewhere() if its directory is missing or not writable. Raises OSError."""
        try:
            sock = listen(path)
        except OSError as e:
            if e.errno not in _UNUSABLE:
                raise
            path = elsewhere(path)
            path.parent.mkdir(mode=0o700, exist_ok=True)
            if path.parent.stat().st_uid not in (0, os.geteuid()):
                raise
            sock = listen(path)
        server = await asyncio.get_running_loop().create_unix_server(lambda: ControlProtocol(handler), sock=sock)
        return cls(path, server)

    def close(self) -> None:
        self._server.close()
        # Gone already, or on a file system that has become read-only: the next start replaces it.
        with contextlib.suppress(OSError):
            if stat.S_ISSOCK(self._path.lstat().st_mode):
                self._path.unlink()
