"""Asynchronous control socket client."""

import asyncio
import json
from pathlib import Path
from typing import Any, Final, NotRequired, TypedDict, final

from gateway.broker.net.control_path import ShortPath, elsewhere
from gateway.broker_access.control_client import refusal
from gateway.common.control.declaration import Call
from gateway.common.errors import NoBrokerError as NoBrokerError
from gateway.common.errors import RefusedError as RefusedError

ANSWER_S: Final = 10.0  # for connecting, and for the next piece of an answer
PIECE_BYTES: Final = 262_144


class _Response(TypedDict):
    ok: bool
    result: NotRequired[Any]
    error: NotRequired[str]


@final
class Control:
    """A lazily opened connection to the broker. Requests are serialized."""

    def __init__(self, path: Path) -> None:
        self._path = path
        self._lock = asyncio.Lock()
        self._reader: asyncio.StreamReader | None = None
        self._writer: asyncio.StreamWriter | None = None

    async def ask[Result](self, request: Call[Result]) -> Result:
        """Send a request and return the broker's result. Raises NoBrokerError and RefusedError."""
        async with self._lock:
            try:
                async with asyncio.timeout(ANSWER_S) as limit:
                    answer = await self._exchange(json.dumps(request).encode() + b"\n", limit)
            except (OSError, TimeoutError, ValueError) as error:
                self.close()
                why = getattr(error, "strerror", None) or str(error) or "no response"
                raise NoBrokerError(f"the broker is not responding: {why}") from None
            except asyncio.CancelledError:
                self.close()  # its answer would be taken for that of the next question
                raise
        if not answer["ok"]:
            raise refusal(answer)
        result: Result = answer["result"]
        return result

    async def _exchange(self, line: bytes, limit: asyncio.Timeout) -> _Response:
        fresh = self._writer is None
        try:
            return await self._once(line, limit)
        except ConnectionError:
            self.close()
            if fresh:
                raise ConnectionError("it closed the connection") from None
            return await self._once(line, limit)  # the broker restarted since the last request

    async def _connect(self, path: Path) -> None:
        with ShortPath(path) as short:
            self._reader, self._writer = await asyncio.open_unix_connection(short, limit=PIECE_BYTES)

    async def _once(self, line: bytes, limit: asyncio.Timeout) -> _Response:
        if self._writer is None or self._reader is None:
            try:
                await self._connect(self._path)
            except OSError:
                if not elsewhere(self._path).is_socket():
                    raise
                await self._connect(elsewhere(self._path))
        assert self._writer is not None and self._reader is not None
        self._writer.write(line)
        await self._writer.drain()
        answer = bytearray()
        while not answer.endswith(b"\n"):
            piece = await self._reader.read(PIECE_BYTES)
            if not piece:
                raise ConnectionError("it closed the connection")
            answer += piece
            limit.reschedule(asyncio.get_running_loop().time() + ANSWER_S)
        found: _Response = json.loads(answer)
        return found

    def close(self) -> None:
        if self._writer is not None:
            self._writer.close()
        self._reader = self._writer = None
