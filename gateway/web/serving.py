"""The HTTP server: uvicorn on sockets that are accepted here, with certificate reloading."""

import asyncio
import contextlib
import socket
import ssl
from collections.abc import Iterator
from typing import Final, final

import uvicorn
from starlette.responses import JSONResponse
from starlette.types import ASGIApp, Message, Receive, Scope, Send

from gateway.broker.net.binding import ACCEPT_PAUSE_S, ListenError, address_text, bind, is_loopback
from gateway.broker.net.tls import TlsError, server_context
from gateway.broker.net.tls_files import load_identity
from gateway.common.settings.table import Settings
from gateway.common.util.files import file_version
from gateway.common.util.log import Log
from gateway.web.connections import Connection, Connections, Protocol

HEAD_S: Final = 10.0  # for the TLS handshake, and for the head of each request
BACKLOG: Final = 1024
HEAD_BYTES_MAX: Final = 16_384
AGAIN_S: Final = 2.0  # a broker that was killed may have left its page at the address for a moment
CERTIFICATE_S: Final = 2.0
LEAVE_S: Final = 1  # grace period for responses at shutdown


@final
class Server(uvicorn.Server):
    """A uvicorn server that leaves signal handling to the process."""

    @contextlib.contextmanager
    def capture_signals(self) -> Iterator[None]:
        yield


@final
class AnswerAtShutdown:
    """ASGI middleware for the requests that outlast the grace period. Uvicorn would report them as server errors."""

    def __init__(self, app: ASGIApp) -> None:
        self._app = app

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        started = False

        async def send_and_note(message: Message) -> None:
            nonlocal started
            started = True
            await send(message)

        try:
            await self._app(scope, receive, send_and_note)
        except asyncio.CancelledError:  # the request's task ends here in any case
            if not started:
                error = "the gateway restarted during the request: check its effect, and try again"
                response = JSONResponse({"error": error, "code": "interrupted"}, 503, {"retry-after": "2"})
                await response(scope, receive, send)


@final
class Serving:
    """The configured HTTP listeners. Each address is served as soon as it can be bound."""

    def __init__(self, settings: Settings, app: ASGIApp, log: Log) -> None:
        """Set up the listeners. Raises TlsError if an unusable certificate leaves nothing to serve."""
        self._settings = settings
        self._log = log
        self._connections = Connections()
        self._handshakes: set[asyncio.Task[None]] = set()
        self.https_open = asyncio.Event()  # set once a configured HTTPS address is served
        try:
            self.context = self._load_context() if settings.http_listen_tls else None
        except TlsError as error:
            if not settings.http_listen:
                raise
            self.context = None
            log.error(f"{error}; HTTPS stays closed until the certificate can be used")
        config = uvicorn.Config(
            AnswerAtShutdown(app),
            http="h11",
            ws="none",
            lifespan="off",
            log_config=None,
            access_log=False,
            server_header=False,
            proxy_headers=False,
            date_header=True,
            h11_max_incomplete_event_size=HEAD_BYTES_MAX,
            timeout_graceful_shutdown=LEAVE_S,
        )
        self._server = Server(config)

    def _load_context(self) -> ssl.SSLContext:
        cert, key = self._settings.tls_cert, self._settings.tls_key
        assert cert is not None and key is not None
        return server_context(cert, key, self._settings.tls_min_version)

    async def run(self, stopping: asyncio.Event) -> None:
        serving = asyncio.create_task(self._server.serve(sockets=[]))
        tasks = [asyncio.create_task(self.serve(*address, None)) for address in self._settings.http_listen]
        if self._settings.http_listen_tls:
            tasks.append(asyncio.create_task(self._serve_https()))
        await stopping.wait()
        self._server.should_exit = True
        tasks += self._handshakes
        for task in tasks:
            task.cancel()
        with contextlib.suppress(TimeoutError):
            await asyncio.wait_for(asyncio.gather(serving, *tasks, return_exceptions=True), LEAVE_S + 1)

    async def _serve_https(self) -> None:
        while self.context is None:
            await asyncio.sleep(CERTIFICATE_S)
            with contextlib.suppress(TlsError):
                self.context = self._load_context()
        listeners = [self.serve(*address, self.context) for address in self._settings.http_listen_tls]
        await asyncio.gather(*listeners, self._watch_certificate(self.context))

    async def serve(self, host: str, port: int, tls: ssl.SSLContext | None) -> None:
        scheme, has_logged = "http" if tls is None else "https", False
        while True:
            try:
                with contextlib.ExitStack() as closing:
                    sockets = [closing.enter_context(sock) for sock in bind(host, port)]
                    for sock in sockets:
                        sock.listen(BACKLOG)
                        self._announce(scheme, *sock.getsockname()[:2])
                    if tls is not None and (host, port) in self._settings.http_listen_tls:
                        self.https_open.set()
                    await asyncio.gather(*(self._accept(sock, tls) for sock in sockets))
            except (ListenError, OSError) as error:
                if not has_logged:
                    self._log.error(f"{scheme}: {error}; trying again")
                    has_logged = True
            await asyncio.sleep(AGAIN_S)

    def _announce(self, scheme: str, host: str, port: int) -> None:
        self._log.info(f"status page and metrics at {scheme}://{address_text(host, port)}/")
        if scheme == "http" and not is_loopback(host):
            self._log.warning(f"{address_text(host, port)} is not encrypted: logins can be intercepted")

    async def _accept(self, listener: socket.socket, tls: ssl.SSLContext | None) -> None:
        while True:
            try:
                sock, peer = await asyncio.get_running_loop().sock_accept(listener)
            except ConnectionError:
                continue
            except OSError as error:  # out of descriptors or memory
                self._log.noise("accept", f"management cannot accept a connection: {error.strerror}", "warning")
                await asyncio.sleep(ACCEPT_PAUSE_S)
                continue
            if (connection := self._connections.admit(sock, peer[0])) is None:
                sock.close()
            else:
                task = asyncio.create_task(self._begin(connection, tls))
                self._handshakes.add(task)
                task.add_done_callback(self._handshakes.discard)
            await asyncio.sleep(0)  # a flood of connections must not starve the open ones

    async def _begin(self, connection: Connection, tls: ssl.SSLContext | None) -> None:
        protocol = Protocol(connection, HEAD_S, config=self._server.config, server_state=self._server.server_state)
        try:
            await asyncio.get_running_loop().connect_accepted_socket(
                lambda: protocol, connection.sock, ssl=tls, ssl_handshake_timeout=HEAD_S if tls else None
            )
        except OSError:  # also a TLS error or a timeout
            connection.forget()
            connection.sock.close()

    async def _watch_certificate(self, context: ssl.SSLContext) -> None:
        """Reload a renewed certificate for new handshakes. An invalid certificate is logged once."""
        cert, key = self._settings.tls_cert, self._settings.tls_key
        assert cert is not None and key is not None
        seen = file_version(cert), file_version(key)
        while True:
            await asyncio.sleep(CERTIFICATE_S)
            now = file_version(cert), file_version(key)
            if now == seen:
                continue
            seen = now
            try:
                self._load_context()  # validate it before replacing the one in use
                load_identity(context, cert, key)
                self._log.info(f"certificate {cert} reloaded")
            except (TlsError, OSError) as error:
                self._log.error(f"{error}; keeping the previous certificate")
