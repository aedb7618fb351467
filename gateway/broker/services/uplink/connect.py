"""Open an outbound connection: DNS, TCP, HTTP proxy, TLS and WebSocket."""

import asyncio
import contextlib
import fcntl
import os
import socket
import ssl
import sys
import termios
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import Any, Final, cast, final
from urllib.parse import urlsplit

lazy from python_socks import ProxyError, ProxyType
lazy from python_socks.async_.asyncio import Proxy

from gateway.broker.net.tls import TlsError, client_context
from gateway.broker.services.uplink.health import Traffic
from gateway.common.settings.groups.uplink import UplinkRow
from gateway.common.settings.uplink_kinds import Remote
from gateway.common.settings.uplink_presets import NO_PRESET, PRESETS
from gateway.common.status import failures
from gateway.common.util.connection_errors import cause_of_error, cause_of_http_status
from gateway.common.util.files import file_version
from gateway.common.util.text import first_line
from gateway.common.util.threads import in_thread
lazy from gateway.broker.net.websocket import ClientWebSocket

BYTES_ACKED_AT: Final = 120  # offset of tcpi_bytes_acked in struct tcp_info
NAMES_MAX: Final = 256  # host names whose failed addresses are remembered

type StepReporter = Callable[[str, str], None]
"""Gets the name of a step that worked, and what came of it."""

# By host and port, the IP addresses that have failed, the latest last. All connections of the process share it.
_failed: dict[tuple[str, int], list[str]] = {}


@final
class Candidate:
    """One of the ``count`` IP addresses of a name."""

    def __init__(self, name: tuple[str, int], family: int, address: tuple[Any, ...], count: int) -> None:
        self.family, self.address, self.count = family, address, count
        self.ip = str(address[0])
        self._name = name

    def failed(self) -> None:
        """Prefer the name's other addresses from now on."""
        if self.count > 1:
            _failed[self._name] = [*(ip for ip in _failed.pop(self._name, ()) if ip != self.ip), self.ip][-self.count :]
            if len(_failed) > NAMES_MAX:
                del _failed[next(iter(_failed))]


async def resolve(host: str, port: int) -> list[Candidate]:
    """Resolve a host name, and put the addresses that have failed last. Raises OSError or UnicodeError.

    A lookup that hangs delays neither other lookups nor the gateway's exit.
    """
    try:
        found = socket.getaddrinfo(host, port, type=socket.SOCK_STREAM, flags=socket.AI_NUMERICHOST)
    except socket.gaierror:
        found = await in_thread(lambda: socket.getaddrinfo(host, port, type=socket.SOCK_STREAM))
    families = {address: family for family, _, _, _, address in found}
    candidates = [Candidate((host, port), family, address, len(families)) for address, family in families.items()]
    failed = _failed.get((host, port), [])
    return sorted(candidates, key=lambda address: failed.index(address.ip) if address.ip in failed else -1)


class DialError(Exception):
    """A connection step failed. ``refused`` means that retries will fail until an operator acts."""

    def __init__(self, step: str, why: str, refused: bool = False, cause: str = failures.UNKNOWN) -> None:
        super().__init__(f"{step}: {why}")
        self.step, self.why, self.refused = step, why, refused
        self.cause = cause


@final
class OpenConnection(asyncio.Protocol):
    """An open connection that buffers input until a protocol takes it. ``error`` is the exception that closed it."""

    def __init__(self) -> None:
        self.lost = False
        self.error: Exception | None = None
        self.transport: asyncio.Transport | None = None
        self.socket: Any = None  # the socket as the transport exposes it
        self.candidate: Candidate | None = None  # the remote IP address
        self.received = 0  # bytes
        self._user: asyncio.Protocol | None = None
        self._early = bytearray()

    def take(self, user: asyncio.Protocol) -> None:
        """Attach the protocol, and pass it the buffered input and any disconnect."""
        assert self.transport is not None
        self._user = user
        user.connection_made(self.transport)
        if self._early:
            user.data_received(bytes(self._early))
        if self.lost:
            user.connection_lost(self.error)

    def without_send_timeout(self) -> None:
        """Disable the TCP send timeout, so that the connection stays open however slowly the peer reads."""
        if self.socket is not None and hasattr(socket, "TCP_USER_TIMEOUT"):
            with contextlib.suppress(OSError):  # already closed
                self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, 0)

    def traffic(self) -> Traffic:
        """Return the connection's byte counts. The counts for sending come from the Linux kernel, and are 0 on other
        systems.
        """
        if self.socket is not None and self.transport is not None and not self.lost and hasattr(socket, "TCP_INFO"):
            with contextlib.suppress(OSError, ValueError):  # already closed
                info = self.socket.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, BYTES_ACKED_AT + 8)
                queued = fcntl.ioctl(self.socket.fileno(), termios.TIOCOUTQ, bytes(4))
                acked = int.from_bytes(info[BYTES_ACKED_AT:], sys.byteorder)
                unsent = self.transport.get_write_buffer_size()
                return Traffic(self.received, acked, int.from_bytes(queued, sys.byteorder) + unsent)
        return Traffic(self.received)

    def close(self) -> None:
        """Flush and close."""
        if self.transport is not None:
            self.transport.close()

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.transport = cast(asyncio.Transport, transport)  # uvloop's transport is duck-typed

    def data_received(self, data: bytes) -> None:
        self.received += len(data)
        if self._user is not None:
            self._user.data_received(data)
        else:
            self._early += data

    def eof_received(self) -> bool:
        return False

    def connection_lost(self, exc: Exception | None) -> None:
        self.lost, self.error = True, exc
        if not self.received and self.candidate is not None:
            self.candidate.failed()
        if self._user is not None:
            self._user.connection_lost(exc)

    def pause_writing(self) -> None:
        if self._user is not None:
            self._user.pause_writing()

    def resume_writing(self) -> None:
        if self._user is not None:
            self._user.resume_writing()


def why(error: BaseException, limit_s: float = 0) -> str:
    """Describe the error in one line. ``limit_s`` is the time limit that applied, if any."""
    if isinstance(error, ssl.SSLCertVerificationError):
        return f"the broker's certificate is refused: {error.verify_message}"
    if isinstance(error, ssl.SSLError) and error.reason:
        return error.reason.replace("_", " ").lower()
    if isinstance(error, TimeoutError):
        return f"no answer within {limit_s:g} s" if limit_s else "timed out"
    if isinstance(error, socket.gaierror):  # its codes are not those of errno
        return str(error.strerror)
    # event loops replace the system's error text
    text = os.strerror(error.errno) if isinstance(error, OSError) and error.errno else str(error)
    return " ".join(text.split()) or type(error).__name__


async def dial(
    uplink: UplinkRow,
    remote: Remote,
    report_step: StepReporter = lambda step, what: None,
    shared: ssl.SSLContext | None = None,
) -> OpenConnection:
    """Connect to one address, with the ``shared`` TLS context if given. Raises DialError; the socket is closed then.

    Each IP address of the host, or of the proxy, is tried until one completes all steps.
    """
    context = (shared or await in_thread(lambda: tls_context(uplink, remote))) if remote.tls else None
    limit_s = uplink.connect_timeout_ms / 1000
    proxy = urlsplit(uplink.proxy)
    host, port = (proxy.hostname or "", proxy.port or 80) if uplink.proxy else (remote.host, remote.port)
    try:
        async with asyncio.timeout(limit_s):
            candidates = await resolve(host, port)
    except (OSError, UnicodeError) as e:
        raise DialError(
            "proxy" if uplink.proxy else "DNS", f"{host}: {why(e, limit_s)}", cause=failures.UNREACHABLE
        ) from None
    if not uplink.proxy:
        report_step("DNS", ", ".join(address.ip for address in candidates))
    errors: list[DialError] = []
    for candidate in candidates:
        try:
            if uplink.proxy:
                sock = await _tunnelled(uplink, remote, candidate, report_step)
            else:
                sock = await _connected(uplink, remote, candidate, report_step)
            held = await _opened(uplink, remote, sock, context, report_step)
        except DialError as e:
            candidate.failed()
            errors.append(e)
        else:
            held.candidate = candidate
            return held
    # The attempt that came furthest says most.
    error = next((e for e in errors if e.step != "TCP"), errors[-1])
    refused = error.refused and all(e.refused for e in errors if e.step != "TCP")
    raise DialError(error.step, error.why, refused, error.cause)


async def _opened(
    uplink: UplinkRow, remote: Remote, sock: socket.socket, context: ssl.SSLContext | None, report_step: StepReporter
) -> OpenConnection:
    """Run the TLS and WebSocket handshakes on a connected socket."""
    limit_s = uplink.connect_timeout_ms / 1000
    held = OpenConnection()
    protocol: asyncio.Protocol = held
    if remote.websocket:
        default = 443 if remote.tls else 80
        host = f"[{remote.host}]" if ":" in remote.host else remote.host
        named = host if remote.port == default else f"{host}:{remote.port}"
        protocol = ClientWebSocket(held, named, remote.path)
    try:
        name = (uplink.server_name or remote.host) if context is not None else None
        timeout = limit_s if context is not None else None
        transport, _ = await asyncio.get_running_loop().create_connection(
            lambda: protocol, sock=sock, ssl=context, server_hostname=name, ssl_handshake_timeout=timeout
        )
    except (OSError, ValueError) as e:
        sock.close()
        refused = isinstance(e, ssl.SSLCertVerificationError | ValueError)
        raise DialError("TLS", why(e, limit_s), refused, cause_of_error(e)) from None
    except asyncio.CancelledError:
        sock.close()
        raise
    held.socket = transport.get_extra_info("socket")
    if context is not None:
        report_step("TLS", _secured(transport))
    if protocol is not held:
        await _upgraded(protocol, transport, remote, limit_s, report_step)
    return held


async def _upgraded(
    protocol: Any, transport: asyncio.BaseTransport, remote: Remote, limit_s: float, report_step: StepReporter
) -> None:
    try:
        async with asyncio.timeout(limit_s):
            await protocol.opened
    except (OSError, TimeoutError) as e:
        cast(asyncio.Transport, transport).abort()
        status = protocol.refused_with
        cause = cause_of_http_status(status) if status else cause_of_error(e)
        raise DialError("WebSocket", why(e, limit_s), 400 <= status < 500, cause) from None
    except asyncio.CancelledError:
        cast(asyncio.Transport, transport).abort()
        raise
    report_step("WebSocket", remote.path)


async def _connected(
    uplink: UplinkRow, remote: Remote, candidate: Candidate, report_step: StepReporter
) -> socket.socket:
    limit_s = uplink.connect_timeout_ms / 1000
    where = f"{candidate.ip} port {remote.port}"
    with contextlib.ExitStack() as on_failure:
        try:
            sock = on_failure.enter_context(socket.socket(candidate.family, socket.SOCK_STREAM))
            sock.setblocking(False)
            _tune(sock, uplink.keep_alive_s)
            async with asyncio.timeout(limit_s):
                await asyncio.get_running_loop().sock_connect(sock, candidate.address)
        except OSError as e:
            raise DialError("TCP", f"{where}: {why(e, limit_s)}", cause=failures.UNREACHABLE) from None
        on_failure.pop_all()
    report_step("TCP", where)
    return sock


async def _tunnelled(
    uplink: UplinkRow, remote: Remote, candidate: Candidate, report_step: StepReporter
) -> socket.socket:
    """Return a socket that the proxy has connected to the broker. The proxy resolves the broker's name."""
    limit_s = uplink.connect_timeout_ms / 1000
    file = uplink.proxy_password_file
    try:
        password = read_password(file).decode() if file is not None else None
        proxy = Proxy(ProxyType.HTTP, candidate.ip, candidate.address[1], uplink.proxy_user or None, password)
        sock: socket.socket = await proxy.connect(remote.host, remote.port, limit_s)
    except ProxyError as e:
        refused = e.error_code in (401, 403, 405, 407)
        cause = failures.PROXY_REFUSES if refused else failures.UNREACHABLE
        raise DialError("proxy", f"{uplink.proxy}: {why(e)}", refused, cause) from None
    except UnicodeError:
        raise DialError(
            "proxy", "its user name or password has characters that cannot be sent", True, failures.PROXY_REFUSES
        ) from None
    except (OSError, ValueError) as e:
        raise DialError("proxy", f"{uplink.proxy}: {why(e, limit_s)}", cause=failures.UNREACHABLE) from None
    _tune(sock, uplink.keep_alive_s)
    report_step("proxy", f"{uplink.proxy} to {remote.host} port {remote.port}")
    return sock


def read_password(file: Path) -> bytes:
    """Return the first line of a file. Raises DialError."""
    try:
        data = file.read_bytes()
    except OSError as e:
        raise DialError("password", f"{file}: {e.strerror}", True, failures.WRONG_LOGIN) from None
    return first_line(data)


def _tune(sock: socket.socket, keep_alive_s: int) -> None:
    sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    if hasattr(socket, "TCP_USER_TIMEOUT"):  # Linux: drop the connection if sent data stays unacknowledged
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, keep_alive_s * 1500)


def tls_context(uplink: UplinkRow, remote: Remote | None = None) -> ssl.SSLContext:
    """Build a TLS context from the current files. Raises DialError."""
    alpn = uplink.alpn
    if not alpn and remote is not None and remote.port == 443 and not remote.websocket:
        alpn = PRESETS.get(uplink.preset, NO_PRESET).alpn_443
    try:
        return client_context(
            uplink.ca,
            uplink.cert,
            uplink.key,
            insecure=uplink.insecure,
            verify_name=uplink.verify_name,
            alpn=alpn,
            min_version=uplink.tls_min_version,
        )
    except TlsError as e:
        raise DialError("TLS", str(e), True) from None


def _secured(transport: asyncio.BaseTransport) -> str:
    """Describe the TLS version and the remote broker's identity."""
    link = transport.get_extra_info("ssl_object")
    names = [value for part in (link.getpeercert() or {}).get("subject", ()) for key, value in part]
    return ", ".join([link.version() or "TLS", *names])


@final
class TlsFileWatch:
    """Watches an uplink's TLS files for changes, by their metadata."""

    def __init__(self, paths: Iterable[Path | None]) -> None:
        self._paths = [path for path in paths if path is not None]
        self._seen = list(map(file_version, self._paths))

    def changed(self) -> bool:
        """Return whether a file changed since the last call. A missing file is ignored: it may be being replaced."""
        now = list(map(file_version, self._paths))
        if None in now or now == self._seen:
            return False
        self._seen = now
        return True
