"""The connections of a child process to the broker's control socket, on an event loop: one for requests, and one for
MQTT. Neither has a timeout, because the process ends with the broker.
"""

import asyncio
import json
from pathlib import Path
from typing import Any, final

from gateway.broker.net.small_client import SmallClient
from gateway.broker_access.control_client import connect_socket, open_tunnel
from gateway.common.control.declaration import Call
from gateway.common.errors import NotStartedError, RefusedError


class BrokerLostError(Exception):
    """The broker is gone, or has refused the process."""


async def open_mqtt(path: Path) -> SmallClient:
    """Return a client whose CONNECT needs no password. Raises BrokerLostError."""
    try:
        tunnel = await asyncio.to_thread(open_tunnel, path, None)
    except OSError as error:
        raise BrokerLostError(f"{path}: {error.strerror}") from None
    except (NotStartedError, RefusedError) as error:
        raise BrokerLostError(str(error)) from None
    return await SmallClient.through_tunnel(tunnel, None)


@final
class ControlStream:
    """A connection for requests, which take turns. Its methods raise BrokerLostError."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self._reader, self._writer = reader, writer
        self._asking = asyncio.Lock()
        self._unread_answers = 0

    @classmethod
    async def open(cls, path: Path) -> ControlStream:
        try:
            connection = await asyncio.to_thread(connect_socket, path, None)
            return cls(*await asyncio.open_unix_connection(sock=connection))
        except OSError as error:
            raise BrokerLostError(f"{path}: {error.strerror}") from None

    def close(self) -> None:
        self._writer.close()

    async def ask[Result](self, request: Call[Result]) -> Result:
        async with self._asking:
            self._send(request)
            result: Result = await self._last_answer()
        return result

    async def tell[Result](self, request: Call[Result]) -> None:
        """Return once the broker will get the request even if this process ends. The next ``ask`` checks the answer."""
        async with self._asking:
            self._send(request)
            if self._writer.transport.get_write_buffer_size() or self._writer.is_closing():
                await self._last_answer()

    def _send[Result](self, request: Call[Result]) -> None:
        if self._writer.is_closing():
            raise BrokerLostError("the broker closed the connection")
        self._writer.write(json.dumps(request).encode() + b"\n")
        self._unread_answers += 1

    async def _last_answer(self) -> Any:
        while True:
            try:
                response = json.loads(await self._reader.readline())
            except OSError, ValueError:
                raise BrokerLostError("the broker closed the connection") from None
            self._unread_answers -= 1
            if not response["ok"]:
                raise BrokerLostError(response["error"])
            if not self._unread_answers:
                return response["result"]
