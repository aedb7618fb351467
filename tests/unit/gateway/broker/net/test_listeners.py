import asyncio
import errno
import io
import os
import socket
import stat
from collections.abc import AsyncIterator
from pathlib import Path
from unittest.mock import Mock, create_autospec

import pytest

from gateway.broker.core.router import Router
from gateway.broker.features.builtin import FEATURES
from gateway.broker.net.binding import ListenError, address_text, bind, is_loopback
from gateway.broker.net.connection import Turn
from gateway.broker.net.listeners import TLS, UNIX, WS, Listener, bind_unix
from gateway.common.base.limits import Limits
from gateway.common.base.token_bucket import Bucket
from gateway.common.util.log import Log
from tests.support.mqtt import wire_format as mqtt
from tests.unit.gateway.broker.net.websocket_client import dial


@pytest.mark.parametrize(
    ("host", "expected"),
    [
        ("127.0.0.1", True),
        ("127.8.9.10", True),
        ("::1", True),
        ("localhost", True),
        ("0.0.0.0", False),
        ("::", False),
        ("192.168.1.1", False),
        ("gateway.example", False),
        ("", False),
    ],
)
def test_loopback_addresses_are_recognized(host: str, expected: bool) -> None:
    assert is_loopback(host) is expected


def test_ipv6_address_is_formatted_in_brackets() -> None:
    assert address_text("::1", 1883) == "[::1]:1883"
    assert address_text("127.0.0.1", 1883) == "127.0.0.1:1883"


def test_container_skips_the_ipv6_wildcard_on_a_host_without_ipv6(monkeypatch: pytest.MonkeyPatch) -> None:
    def unsupported(*_: object) -> None:
        raise OSError(errno.EAFNOSUPPORT, "Address family not supported")

    monkeypatch.setattr("gateway.broker.net.binding._bind_one", unsupported)
    with pytest.raises(ListenError):
        bind("::", 0)
    monkeypatch.setenv("FOREBAY_CONTAINER", "1")
    assert bind("::", 0) == []
    with pytest.raises(ListenError):
        bind("::1", 0)


def test_error_names_a_port_that_is_in_use() -> None:
    with socket.socket() as taken:
        taken.bind(("127.0.0.1", 0))
        taken.listen()
        port = taken.getsockname()[1]
        with pytest.raises(ListenError, match=f"cannot listen on 127.0.0.1:{port}: Address already in use"):
            bind("127.0.0.1", port)


def test_error_names_an_unresolvable_host() -> None:
    with pytest.raises(ListenError, match=r"no\.such\.invalid:1883"):
        bind("no.such.invalid", 1883)


def test_accepted_sockets_have_tcp_nodelay_set() -> None:
    (sock,) = bind("127.0.0.1", 0)
    sock.listen()
    sock.setblocking(True)
    with sock, socket.create_connection(sock.getsockname()):
        accepted, _ = sock.accept()
        with accepted:
            assert accepted.getsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY)
            assert sock.getsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR)


class OpenListener:
    def __init__(self) -> None:
        limits = Limits()
        limits.max_connections = 2
        loop = asyncio.get_running_loop()
        self.router = Router(limits, None, 0, 1, FEATURES)
        self.turn = Turn(self.router, lambda: 0, loop.call_soon, lambda now: None, lambda peer, error: None)
        self.text = io.StringIO()
        (sock,) = bind("127.0.0.1", 0)
        self.listener = Listener(sock, self.turn, Log(self.text))
        self.listener.start()


@pytest.fixture
async def rig() -> AsyncIterator[OpenListener]:
    made = OpenListener()
    yield made
    made.listener.close()


async def reached(rig: OpenListener, connections: int) -> None:
    for _ in range(6000):
        if rig.turn.open_connections == connections:
            return
        await asyncio.sleep(0.01)
    raise AssertionError(f"{rig.turn.open_connections} connections instead of {connections}")


async def test_connections_beyond_the_maximum_are_closed(rig: OpenListener) -> None:
    writers = [(await asyncio.open_connection("127.0.0.1", rig.listener.port))[1] for _ in range(2)]
    await reached(rig, 2)
    reader, third = await asyncio.open_connection("127.0.0.1", rig.listener.port)
    async with asyncio.timeout(60):
        assert await reader.read() == b""
    assert "max_connections reached" in rig.text.getvalue()
    writers[0].close()
    await reached(rig, 1)
    fourth = (await asyncio.open_connection("127.0.0.1", rig.listener.port))[1]
    await reached(rig, 2)
    for writer in (*writers, third, fourth):
        writer.close()
    await reached(rig, 0)


async def test_close_stops_accepting_and_keeps_connections(rig: OpenListener) -> None:
    _, writer = await asyncio.open_connection("127.0.0.1", rig.listener.port)
    await reached(rig, 1)
    rig.listener.close()
    rig.listener.close()
    with pytest.raises(ConnectionRefusedError):
        await asyncio.open_connection("127.0.0.1", rig.listener.port)
    assert rig.turn.open_connections == 1
    writer.close()
    await reached(rig, 0)


async def test_connections_above_the_rate_limit_wait(rig: OpenListener) -> None:
    times = iter(range(0, 10_000_000))
    rig.turn.now = lambda: next(times)  # a millisecond at each look
    rig.listener.bucket = Bucket(1, 1, 0)
    first = (await asyncio.open_connection("127.0.0.1", rig.listener.port))[1]
    second = (await asyncio.open_connection("127.0.0.1", rig.listener.port))[1]
    await reached(rig, 1)
    await asyncio.sleep(0.05)
    assert rig.turn.open_connections == 1
    times = iter(range(1_000_000, 10_000_000))
    await reached(rig, 2)
    for writer in (first, second):
        writer.close()
    await reached(rig, 0)


async def test_banned_address_is_closed_and_logged(rig: OpenListener) -> None:
    hosts: list[str] = []

    def refuses(host: str) -> str:
        hosts.append(host)
        return "banned"

    rig.listener.refuses = refuses
    reader, writer = await asyncio.open_connection("127.0.0.1", rig.listener.port)
    async with asyncio.timeout(60):
        assert await reader.read() == b""
    writer.close()
    assert hosts == ["127.0.0.1"]
    assert "refused: banned" in rig.text.getvalue()


async def test_tls_listener_without_a_certificate_refuses_all_clients(rig: OpenListener) -> None:
    (sock,) = bind("127.0.0.1", 0)
    listener = Listener(sock, rig.turn, Log(rig.text), TLS)
    listener.start()
    assert str(listener).endswith(" (TLS)")
    reader, writer = await asyncio.open_connection("127.0.0.1", listener.port)
    async with asyncio.timeout(60):
        assert await reader.read() == b""
    writer.close()
    assert "there is no usable certificate" in rig.text.getvalue()
    listener.close()


@pytest.mark.parametrize("mode", ["600", "660", "666"])
async def test_unix_socket_listener_accepts_clients_and_is_removed_on_close(
    rig: OpenListener, tmp_path: Path, mode: str
) -> None:
    path = tmp_path / ("x" * 120) / "m.sock"  # longer than a socket's address may be
    path.parent.mkdir()
    listener = Listener(bind_unix(path, mode), rig.turn, Log(rig.text), UNIX, path)
    listener.start()
    assert f"{stat.S_IMODE(path.stat().st_mode):o}" == mode
    assert str(listener) == str(path)
    assert listener.local
    with pytest.raises(ListenError, match="Address already in use"):
        bind_unix(path, mode)
    folder = os.open(path.parent, os.O_RDONLY)
    _, writer = await asyncio.open_unix_connection(f"/proc/self/fd/{folder}/m.sock")
    await reached(rig, 1)
    (client,) = rig.router.core.connections
    assert client.peer == f"unix:pid={os.getpid()},uid={os.getuid()}"
    writer.close()
    await reached(rig, 0)
    listener.close()
    os.close(folder)
    assert not path.exists()


async def test_stale_unix_socket_is_replaced_but_a_regular_file_is_not(tmp_path: Path) -> None:
    path = tmp_path / "m.sock"
    with socket.socket(socket.AF_UNIX) as stale:
        stale.bind(str(path))
    bind_unix(path, "600").close()
    path.unlink()
    path.write_text("precious")
    with pytest.raises(ListenError, match=r"m\.sock: Address already in use"):
        bind_unix(path, "600")
    assert path.read_text() == "precious"


class Heard(asyncio.Protocol):
    def __init__(self) -> None:
        self.data = b""

    def data_received(self, data: bytes) -> None:
        self.data += data


async def test_websocket_listener_serves_mqtt_and_refuses_plain_http(rig: OpenListener) -> None:
    (sock,) = bind("127.0.0.1", 0)
    listener = Listener(sock, rig.turn, Log(rig.text), WS)
    listener.start()
    heard = Heard()
    stream = await dial(heard, "127.0.0.1", listener.port)
    await reached(rig, 1)
    stream.write(mqtt.connect("", 9))  # of no version
    for _ in range(6000):
        if heard.data:
            break
        await asyncio.sleep(0.01)
    assert heard.data[0] == 0x20
    await reached(rig, 0)
    reader, writer = await asyncio.open_connection("127.0.0.1", listener.port)
    writer.write(b"GET / HTTP/1.1\r\nHost: x\r\n\r\n")
    async with asyncio.timeout(60):
        assert (await reader.read()).startswith(b"HTTP/1.1 400")
    writer.close()
    assert "handshake failed" in rig.text.getvalue()
    listener.close()


async def test_each_shortage_of_descriptors_pauses_accepting_and_is_logged_once():
    short, log, loop = OSError(errno.EMFILE, ""), Mock(), Mock()
    sock = Mock(
        fileno=lambda: 3, accept=Mock(side_effect=[short, short, BlockingIOError, ConnectionAbortedError, short])
    )
    listener = Listener(sock, Mock(), log, UNIX)
    listener._loop = loop
    for _ in range(4):
        listener._on_acceptable()
    assert (log.warning.call_count, loop.remove_reader.call_count) == (2, 3)
    listener.close()
    loop.call_later.return_value.cancel.assert_called_once()


async def test_socket_file_of_systemd_outlives_the_listener(tmp_path):
    path = tmp_path / "socket"
    Listener(bind_unix(path, "600"), Mock(), Mock(spec=Log), UNIX, path, is_inherited=True).close()
    assert path.is_socket()


async def test_error_names_a_port_that_was_taken_after_the_bind():
    sock = Mock(getsockname=lambda: ("127.0.0.1", 8883))
    sock.listen.side_effect = OSError(errno.EADDRINUSE, "in use")
    with pytest.raises(ListenError, match=r":8883 \(TLS\): in use"):
        Listener(sock, None, Log(io.StringIO()), TLS).start()


def test_ipv6_socket_leaves_ipv4_alone_and_is_closed_if_that_cannot_be_bound(monkeypatch):
    first, second = Mock(), Mock()
    second.bind.side_effect = OSError(errno.EADDRINUSE, "in use")
    addresses = [(family, socket.SOCK_STREAM, 0, "", ("", 7)) for family in (socket.AF_INET6, socket.AF_INET)]
    with monkeypatch.context() as patch:
        patch.setattr(socket, "getaddrinfo", create_autospec(socket.getaddrinfo, return_value=addresses))
        patch.setattr(socket, "socket", Mock(side_effect=[first, second]))
        with pytest.raises(ListenError, match=r"\*:7: in use"):
            bind("", 7)
    first.setsockopt.assert_any_call(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 1)
    assert first.close.called and second.close.called
