"""The HTTP server: sockets, certificates, and connections that send no request."""

import asyncio
import io
import json
import socket
import ssl
from pathlib import Path

import pytest
import trustme
from starlette.applications import Starlette
from starlette.responses import PlainTextResponse
from starlette.routing import Route

from gateway.broker.net.tls import TlsError
from gateway.common.settings.table import Settings, SettingsOrigins, load
from gateway.common.util.log import Log
from gateway.web import connections, serving
from gateway.web.serving import Serving
from tests.support.process.harness import free_port
from tests.support.process.status_page import Page
from tests.support.process.waiting import until

APP = Starlette(routes=[Route("/healthz", PlainTextResponse("up"))])


def certify(folder: Path, *names: str) -> trustme.CA:
    ca = trustme.CA()
    certificate = ca.issue_cert(*names)
    certificate.private_key_pem.write_to_path(folder / "key.pem")
    chain = b"".join(part.bytes() for part in certificate.cert_chain_pems)
    (folder / "cert.pem").write_bytes(chain)
    return ca


def trusting(ca: trustme.CA) -> ssl.SSLContext:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    ca.configure_trust(context)
    return context


def settings(folder: Path, *sets: str) -> Settings:
    tls = (f"tls.cert={folder / 'cert.pem'}", f"tls.key={folder / 'key.pem'}")
    return load(SettingsOrigins(sets=(f"data_dir={folder}", *tls, *sets)), {})


class Running:
    def __init__(self, given: Settings, app: Starlette = APP) -> None:
        self.text = io.StringIO()
        self.serving = Serving(given, app, Log(self.text))
        self.stopping = asyncio.Event()

    async def __aenter__(self) -> Running:
        self.task = asyncio.create_task(self.serving.run(self.stopping))
        return self

    async def __aexit__(self, *_: object) -> None:
        self.stopping.set()
        await asyncio.wait_for(self.task, 60)


async def answer(page: Page) -> str:
    async with asyncio.timeout(60):
        while True:
            try:
                return (await asyncio.to_thread(page.get, "/healthz")).text
            except ConnectionError:
                await asyncio.sleep(0.02)


async def test_http_and_https_are_served_together(tmp_path: Path) -> None:
    ca = certify(tmp_path, "127.0.0.1")
    plain, secure = free_port(), free_port()
    given = settings(tmp_path, f"http.listen=127.0.0.1:{plain}", f"http.listen_tls=127.0.0.1:{secure}")
    async with Running(given) as running:
        assert await answer(Page(plain)) == "up"
        assert await answer(Page(secure, trusting(ca))) == "up"
        assert f"https://127.0.0.1:{secure}/" in running.text.getvalue()


async def test_request_that_outlasts_a_shutdown_is_told_to_try_again(tmp_path: Path) -> None:
    arrived = asyncio.Event()

    async def hang(request):
        arrived.set()
        await asyncio.Event().wait()

    app = Starlette(routes=[*APP.routes, Route("/slow", hang)])
    page = Page(free_port())
    async with Running(settings(tmp_path, f"http.listen=127.0.0.1:{page.port}"), app):
        await answer(page)
        request = asyncio.create_task(asyncio.to_thread(page.get, "/slow"))
        await arrived.wait()
    response = await request
    assert response.status == 503
    assert "try again" in json.loads(response.text)["error"]


async def test_renewed_certificate_is_used_for_the_next_tls_handshake(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(serving, "CERTIFICATE_S", 0.02)
    first = certify(tmp_path, "127.0.0.1")
    port = free_port()
    async with Running(settings(tmp_path, f"http.listen_tls=127.0.0.1:{port}")) as running:
        assert await answer(Page(port, trusting(first))) == "up"
        (tmp_path / "cert.pem").write_bytes(b"nonsense")
        await until(lambda: "keeping the previous certificate" in running.text.getvalue(), "not told")
        other = certify(tmp_path, "127.0.0.1")
        await until(lambda: "reloaded" in running.text.getvalue(), "not told")
        assert await answer(Page(port, trusting(other))) == "up"


def test_unusable_certificate_error_names_the_file(tmp_path: Path) -> None:
    certify(tmp_path, "127.0.0.1")
    (tmp_path / "cert.pem").write_bytes(b"nonsense")
    with pytest.raises(TlsError, match=r"cert\.pem"):
        Serving(settings(tmp_path, "http.listen_tls=127.0.0.1:0"), APP, Log(io.StringIO()))


async def test_unusable_certificate_closes_only_https_until_it_is_replaced(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(serving, "CERTIFICATE_S", 0.02)
    (tmp_path / "cert.pem").write_bytes(b"nonsense")
    plain, secure = free_port(), free_port()
    given = settings(tmp_path, f"http.listen=127.0.0.1:{plain}", f"http.listen_tls=127.0.0.1:{secure}")
    async with Running(given) as running:
        assert await answer(Page(plain)) == "up"
        with pytest.raises(ConnectionRefusedError):
            await asyncio.open_connection("127.0.0.1", secure)
        ca = certify(tmp_path, "127.0.0.1")
        assert await answer(Page(secure, trusting(ca))) == "up"
        assert running.text.getvalue().count("HTTPS stays closed") == 1


async def test_address_in_use_is_logged_once_and_retried(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(serving, "AGAIN_S", 0.02)
    certify(tmp_path, "127.0.0.1")
    with socket.socket() as taken:
        taken.bind(("127.0.0.1", 0))
        taken.listen()
        port = taken.getsockname()[1]
        running = Running(settings(tmp_path, f"http.listen=127.0.0.1:{port}"))
        await running.__aenter__()
        await until(lambda: "Address already in use" in running.text.getvalue(), "not told")
        await asyncio.sleep(0.1)
    assert await answer(Page(port)) == "up"
    assert running.text.getvalue().count("trying again") == 1
    await running.__aexit__()


async def test_server_can_stop_while_retrying_an_address_in_use(tmp_path: Path) -> None:
    certify(tmp_path, "127.0.0.1")
    with socket.socket() as taken:
        taken.bind(("127.0.0.1", 0))
        taken.listen()
        async with Running(settings(tmp_path, f"http.listen=127.0.0.1:{taken.getsockname()[1]}")) as running:
            await until(lambda: "trying again" in running.text.getvalue(), "not told")


async def test_a_connection_without_a_request_is_closed(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(serving, "HEAD_S", 0.05)
    certify(tmp_path, "127.0.0.1")
    port = free_port()
    async with Running(settings(tmp_path, f"http.listen=127.0.0.1:{port}")):
        assert await answer(Page(port)) == "up"
        for said in (b"", b"GET / HTTP/1.1\r\nHost: x\r\n"):
            reader, writer = await asyncio.open_connection("127.0.0.1", port)
            writer.write(said)
            assert await asyncio.wait_for(reader.read(), 60) == b""
            writer.close()


async def test_non_loopback_listener_without_tls_logs_a_warning(tmp_path: Path) -> None:
    certify(tmp_path, "127.0.0.1")
    port = free_port()
    async with Running(settings(tmp_path, f"http.listen=0.0.0.0:{port}")) as running:
        assert await answer(Page(port)) == "up"
        assert f"0.0.0.0:{port} is not encrypted" in running.text.getvalue()


async def test_a_free_address_is_served_while_another_is_in_use(tmp_path: Path) -> None:
    certify(tmp_path, "127.0.0.1")
    with socket.create_server(("127.0.0.1", 0)) as taken:
        port = free_port()
        async with Running(settings(tmp_path, f"http.listen=127.0.0.1:{taken.getsockname()[1]},127.0.0.1:{port}")):
            assert await answer(Page(port)) == "up"


async def test_connection_is_closed_if_its_handshake_or_second_request_stalls(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(serving, "HEAD_S", 0.5)
    certify(tmp_path, "127.0.0.1")
    plain, secure = free_port(), free_port()
    async with Running(settings(tmp_path, f"http.listen=127.0.0.1:{plain}", f"http.listen_tls=127.0.0.1:{secure}")):
        assert await answer(Page(plain)) == "up"
        for port, said in ((secure, b"\x16"), (plain, b"GET /healthz HTTP/1.1\r\nHost: x\r\n\r\n")):
            reader, writer = await asyncio.open_connection("127.0.0.1", port)
            writer.write(said)
            if port == plain:
                await reader.readuntil(b"up")
                writer.write(b"G")
            assert await asyncio.wait_for(reader.read(), 30) == b""
            writer.close()


async def test_oldest_idle_connection_is_closed_at_the_per_address_limit(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(connections, "PER_ADDRESS_MAX", 3)
    monkeypatch.setattr(serving, "HEAD_S", 600)
    ca, port = certify(tmp_path, "127.0.0.1"), free_port()
    async with Running(settings(tmp_path, f"http.listen_tls=127.0.0.1:{port}")):
        assert await answer(Page(port, trusting(ca))) == "up"
        other = await asyncio.open_connection("127.0.0.1", port, local_addr=("127.0.0.2", 0))
        idle = [await asyncio.open_connection("127.0.0.1", port) for _ in range(3)]
        assert await answer(Page(port, trusting(ca))) == "up"
        assert await asyncio.wait_for(idle[0][0].read(), 30) == b""
        assert not other[0].at_eof() and not idle[2][0].at_eof()
        for _, writer in (other, *idle):
            writer.close()


async def test_time_that_the_gateway_needs_to_load_does_not_end_a_connection(tmp_path, monkeypatch):
    monkeypatch.setattr(serving, "HEAD_S", 0.2)

    async def slow(request):
        with connections.without_deadline(request.scope):
            await asyncio.sleep(2 * connections.REQUEST_HEADS * serving.HEAD_S)
        return PlainTextResponse("loaded")

    page = Page(free_port())
    app = Starlette(routes=[*APP.routes, Route("/slow", slow)])
    async with Running(settings(tmp_path, f"http.listen=127.0.0.1:{page.port}"), app):
        await answer(page)
        assert (await asyncio.to_thread(page.get, "/slow")).text == "loaded"
