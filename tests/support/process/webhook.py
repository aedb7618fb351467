"""A webhook on loopback that receives alarm notices."""

import json
import ssl
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, HTTPServer
from typing import Any


@contextmanager
def webhook(port: int, *first_statuses: int, tls: ssl.SSLContext | None = None) -> Iterator[list[dict[str, Any]]]:
    """Run a webhook server, and yield the list of notices that it has accepted, each with its Authorization header."""
    accepted, statuses = [], list(first_statuses)

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            notice = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
            status = statuses.pop(0) if statuses else 204
            if status == 204:
                accepted.append(notice | {"login": self.headers["Authorization"]})
            self.send_response(status)
            self.send_header("Location", "/elsewhere")
            self.end_headers()

        def log_message(self, *_: object) -> None:
            pass

    with HTTPServer(("127.0.0.1", port), Handler) as server:
        if tls is not None:
            server.socket = tls.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield accepted
        finally:
            server.shutdown()
