"""Authenticated requests from one box to the other: JSON messages and files. Every failure is an OSError."""

import json
import socket
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager, suppress
from multiprocessing import AuthenticationError
from multiprocessing.connection import Connection, answer_challenge, deliver_challenge
from pathlib import Path
from typing import Any, Final, final

from gateway.appliance.pair.link import PEER_PORT, Ends

_CHUNK_BYTES: Final = 1 << 20
_MESSAGE_BYTES_MAX: Final = 16 << 20
_CONNECT_S: Final = 10
_SILENCE_MS: Final = 30_000  # of the other box's kernel; its work may take much longer


@final
class Channel:
    def __init__(self, connection: Connection) -> None:
        self._connection = connection

    def send(self, **message: object) -> None:
        self._connection.send_bytes(json.dumps(message).encode())

    def receive(self) -> dict[str, Any]:
        message: dict[str, Any] = json.loads(self._connection.recv_bytes(_MESSAGE_BYTES_MAX))
        if "error" in message:
            raise OSError(message["error"])
        return message

    def send_file(self, path: Path) -> None:
        with path.open("rb") as file:
            while chunk := file.read(_CHUNK_BYTES):
                try:
                    self._connection.send_bytes(chunk)
                except ConnectionError:
                    self.receive()  # raises the other box's reason, if it gave one
                    raise

    def receive_file(self, path: Path, size_bytes: int) -> None:
        with path.open("wb") as file:
            while file.tell() < size_bytes:
                file.write(self._connection.recv_bytes(min(_CHUNK_BYTES, size_bytes - file.tell())))


type Handler = Callable[[Channel, dict[str, Any]], None]


@contextmanager
def request(ends: Ends, verb: str, **arguments: object) -> Iterator[Channel]:
    with _opened(socket.create_connection((ends.other, PEER_PORT), _CONNECT_S, (ends.own, 0))) as connection:
        answer_challenge(connection, ends.key_for(f"client {ends.own}"))
        deliver_challenge(connection, ends.key_for(f"server {ends.other}"))
        channel = Channel(connection)
        channel.send(verb=verb, **arguments)
        yield channel


def ask(ends: Ends, verb: str, **arguments: object) -> dict[str, Any]:
    with request(ends, verb, **arguments) as channel:
        return channel.receive()


def answer(accepted: socket.socket, ends: Ends, handlers: Mapping[str, Handler]) -> None:
    with _opened(accepted) as connection:
        deliver_challenge(connection, ends.key_for(f"client {ends.other}"))
        answer_challenge(connection, ends.key_for(f"server {ends.own}"))
        channel = Channel(connection)
        arguments = channel.receive()
        try:
            if arguments["verb"] not in handlers:
                raise OSError(f"the other box does not take the request {arguments['verb']} now")
            handlers[arguments["verb"]](channel, arguments)
        except EOFError:
            raise
        except Exception as error:
            with suppress(OSError):
                channel.send(error=str(error))
            raise OSError(str(error)) from error


@contextmanager
def _opened(sock: socket.socket) -> Iterator[Connection]:
    sock.setblocking(True)
    sock.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
    sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPIDLE, 2)
    sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPINTVL, 2)
    sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, _SILENCE_MS)
    try:
        with Connection(sock.detach()) as connection:
            yield connection
    except EOFError:
        raise OSError("the other box has closed the connection") from None
    except AuthenticationError:
        raise OSError("the box on the link belongs to another pair") from None
