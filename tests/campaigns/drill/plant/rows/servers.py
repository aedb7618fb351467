"""Servers in the plant's network, which answer while it is polled."""

import gzip
import json
import socket
from functools import partial
from typing import Any, final

from tests.campaigns.drill.plant.network import Network


class Server:
    """While it is not up, it closes every connection."""

    def __init__(self, network: Network) -> None:
        self.is_up = True
        self._network = network
        self._listener = socket.create_server(("127.0.0.1", 0))
        self._unread: dict[socket.socket, bytes] = {}
        self.port: int = self._listener.getsockname()[1]
        network.watch(self._listener, self._accept)

    def answer(self, data: bytes) -> bytes | None:
        """Return the answer to a request, b"" to close the connection instead, or None if it is incomplete."""
        raise NotImplementedError

    def on_hangup(self) -> None:
        """A client has closed its connection."""

    def set_up(self, is_up: bool) -> None:
        self.is_up = is_up
        if not is_up:
            for sock in list(self._unread):
                self._close(sock)

    def _accept(self) -> None:
        sock, _ = self._listener.accept()
        if not self.is_up:
            sock.close()
            return
        self._unread[sock] = b""
        self._network.watch(sock, partial(self._read, sock))

    def _read(self, sock: socket.socket) -> None:
        data = b""
        try:
            data = sock.recv(1_048_576)
            self._unread[sock] += data
            answer = self.answer(self._unread[sock]) if data else b""
            if answer:
                self._unread[sock] = b""
                sock.sendall(answer)
        except ConnectionError:
            answer = b""
        if not data:
            self.on_hangup()
        if answer == b"":
            self._close(sock)

    def _close(self, sock: socket.socket) -> None:
        del self._unread[sock]
        self._network.drop(sock)


class HttpServer(Server):
    def post(self, headers: dict[str, str], body: bytes) -> tuple[int, str] | None:
        """Return the status and the error text, or None to close the connection."""
        raise NotImplementedError

    def answer(self, data: bytes) -> bytes | None:
        head, separator, body = data.partition(b"\r\n\r\n")
        lines = (line.partition(": ") for line in head.decode().split("\r\n")[1:])
        headers = {name.lower(): value for name, _, value in lines}
        if not separator or len(body) < int(headers.get("content-length", 0)):
            return None
        if headers.get("content-encoding") == "gzip":
            body = gzip.decompress(body)
        if (result := self.post(headers, body)) is None:
            return b""
        status, error = result
        text = json.dumps({"error": error}) if error else ""
        return f"HTTP/1.1 {status} Status\r\nContent-Length: {len(text)}\r\n\r\n{text}".encode()


@final
class Webhook(HttpServer):
    def __init__(self, network: Network) -> None:
        super().__init__(network)
        self.notices: list[dict[str, Any]] = []

    def post(self, headers: dict[str, str], body: bytes) -> tuple[int, str]:
        self.notices.append(json.loads(body))
        self._network.note("the webhook gets", self.notices[-1]["text"])
        return 204, ""
