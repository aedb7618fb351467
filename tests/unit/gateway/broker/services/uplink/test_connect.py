"""Opening a connection, and naming the step at which it fails."""

import asyncio
import socket
import ssl
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from unittest.mock import Mock, call, create_autospec

import pytest
import trustme

from gateway.broker.services.uplink import connect
from gateway.broker.services.uplink.connect import DialError, OpenConnection, dial, why
from gateway.common.settings.groups.uplink import UplinkRow, parsed
from tests.support.process.harness import free_port
from tests.support.process.waiting import until
from tests.unit.gateway.broker.services.uplink.conftest import Start, server_tls


def row(address: str, **keys: Any) -> UplinkRow:
    rules = [{"direction": "out", "filter": "#"}]
    return parsed({"name": "u", "addresses": [address], "rules": rules, **keys}, "")


async def echo(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    while data := await reader.read(1000):
        writer.write(data)


class User(asyncio.Protocol):
    """A protocol that takes over an open connection."""

    def __init__(self) -> None:
        self.transport: asyncio.BaseTransport | None = None
        self.data = b""
        self.ended = asyncio.Event()
        self.came = asyncio.Event()

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.transport = transport

    def data_received(self, data: bytes) -> None:
        self.data += data
        self.came.set()

    def connection_lost(self, exc: Exception | None) -> None:
        self.ended.set()


async def opened(address: str, **keys: Any) -> tuple[OpenConnection, list[tuple[str, str]]]:
    made = row(address, **keys)
    steps: list[tuple[str, str]] = []
    held = await dial(made, made.addresses[0], lambda step, what: steps.append((step, what)))
    return held, steps


async def failure(address: str, **keys: Any) -> DialError:
    with pytest.raises(DialError) as caught:
        await opened(address, **keys)
    assert "\n" not in str(caught.value)
    return caught.value


async def exchanged(held: OpenConnection) -> None:
    """Check that written bytes are echoed."""
    user = User()
    held.take(user)
    assert held.transport is not None
    held.transport.write(b"hello")
    await asyncio.wait_for(user.came.wait(), 60)
    assert user.data == b"hello"
    held.close()
    await asyncio.wait_for(user.ended.wait(), 60)


async def test_tcp_connection_reports_its_dns_and_tcp_steps(start: Start) -> None:
    port = await start(echo)
    held, steps = await opened(f"mqtt://127.0.0.1:{port}")
    assert steps == [("DNS", "127.0.0.1"), ("TCP", f"127.0.0.1 port {port}")]
    await exchanged(held)


async def test_data_received_before_the_protocol_is_attached_is_not_lost(start: Start) -> None:
    async def greet(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        writer.write(b"early")

    held, _ = await opened(f"mqtt://127.0.0.1:{await start(greet)}")
    await until(lambda: held.lost)
    user = User()
    held.take(user)
    assert user.data == b"early"
    assert user.ended.is_set()


async def test_refused_connection_fails_at_the_tcp_step() -> None:
    port = free_port()
    error = await failure(f"mqtt://127.0.0.1:{port}")
    assert str(error) == f"TCP: 127.0.0.1 port {port}: Connection refused"
    assert not error.refused


async def test_unresolvable_name_fails_at_the_dns_step() -> None:
    error = await failure("mqtt://no-such-host.invalid")
    assert error.step == "DNS"
    assert not error.refused, "the name server may be what is missing"


async def test_tls_step_reports_the_protocol_version(start: Start, ca: trustme.CA, tmp_path: Path) -> None:
    port = await start(echo, server_tls(ca))
    held, steps = await opened(f"mqtts://localhost:{port}", ca=str(tmp_path / "ca.pem"))
    assert steps[2][0] == "TLS"
    assert steps[2][1].startswith("TLSv1.3")
    await exchanged(held)


async def test_untrusted_certificate_is_refused(start: Start, ca: trustme.CA, tmp_path: Path) -> None:
    port = await start(echo, server_tls(ca, "other.example"))
    error = await failure(f"mqtts://localhost:{port}", ca=str(tmp_path / "ca.pem"))
    assert error.step == "TLS"
    assert "certificate is refused" in error.why
    assert error.refused
    held, _ = await opened(f"mqtts://localhost:{port}", ca=str(tmp_path / "ca.pem"), server_name="other.example")
    await exchanged(held)
    held, _ = await opened(f"mqtts://localhost:{port}", insecure=True)
    await exchanged(held)


async def test_client_certificate_is_presented_to_the_server(start: Start, ca: trustme.CA, tmp_path: Path) -> None:
    context = server_tls(ca)
    context.verify_mode = ssl.CERT_REQUIRED
    ca.configure_trust(context)
    mine = ca.issue_cert("gateway")
    mine.cert_chain_pems[0].write_to_path(str(tmp_path / "cert.pem"))
    mine.private_key_pem.write_to_path(str(tmp_path / "key.pem"))
    port = await start(echo, context)
    files = {name: str(tmp_path / f"{name}.pem") for name in ("ca", "cert", "key")}
    await exchanged((await opened(f"mqtts://localhost:{port}", **files))[0])


@pytest.mark.parametrize("broken", ["ca", "cert", "key"])
async def test_error_names_the_invalid_tls_file(ca: trustme.CA, tmp_path: Path, broken: str) -> None:
    mine = ca.issue_cert("gateway")
    mine.cert_chain_pems[0].write_to_path(str(tmp_path / "cert.pem"))
    mine.private_key_pem.write_to_path(str(tmp_path / "key.pem"))
    files = {name: str(tmp_path / f"{name}.pem") for name in ("ca", "cert", "key")}
    for content in ("nonsense", None):
        if content is None:
            (tmp_path / f"{broken}.pem").unlink()
        else:
            (tmp_path / f"{broken}.pem").write_text(content)
        error = await failure("mqtts://localhost:1", **files)
        assert error.step == "TLS"
        assert error.refused
        assert f"{broken}.pem" in error.why


async def test_server_without_tls_fails_at_the_tls_step(start: Start) -> None:
    async def rude(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.read(10)
        writer.write(b"HTTP/1.1 400 Bad Request\r\n\r\n")

    error = await failure(f"mqtts://localhost:{await start(rude)}")
    assert error.step == "TLS"


async def test_alpn_is_offered(start: Start, ca: trustme.CA, tmp_path: Path) -> None:
    context = server_tls(ca)
    context.set_alpn_protocols(["x-amzn-mqtt-ca"])
    port = await start(echo, context)
    held, _ = await opened(f"mqtts://localhost:{port}", ca=str(tmp_path / "ca.pem"), alpn=["x-amzn-mqtt-ca"])
    assert held.transport is not None
    assert held.transport.get_extra_info("ssl_object").selected_alpn_protocol() == "x-amzn-mqtt-ca"
    held.close()


def test_connection_errors_are_described_in_one_line() -> None:
    assert why(TimeoutError(), 10) == "no answer within 10 s"
    assert why(ConnectionResetError(104, "Connection reset by peer")) == "Connection reset by peer"
    assert why(ValueError("a\nb")) == "a b"
    assert why(ValueError()) == "ValueError"


@pytest.mark.parametrize(("second", "refused"), [(DialError("TCP", "no"), True), (DialError("TLS", "reset"), False)])
async def test_furthest_attempt_is_reported_and_is_lasting_only_if_no_other_may_succeed(monkeypatch, second, refused):
    candidates = [Mock(ip="127.0.0.1"), Mock(ip="127.0.0.2")]
    monkeypatch.setattr(connect, "resolve", create_autospec(connect.resolve, return_value=candidates))
    monkeypatch.setattr(
        connect,
        "_connected",
        create_autospec(connect._connected, side_effect=[DialError("TLS", "expired", True), second]),
    )
    error = await failure("mqtt://127.0.0.1:1")
    assert (error.why, error.refused) == ("expired", refused)
    assert all(candidate.failed.called for candidate in candidates)


@pytest.mark.parametrize("data", [b"", b"abc"])
def test_events_reach_the_protocol_and_only_a_silent_address_has_failed(data):
    held, user, error = OpenConnection(), Mock(), OSError()
    held.candidate, held.transport = Mock(), Mock()
    held.take(user)
    held.data_received(data)
    held.pause_writing()
    held.resume_writing()
    held.connection_lost(error)
    assert user.mock_calls[2:] == [call.pause_writing(), call.resume_writing(), call.connection_lost(error)]
    assert (held.candidate.failed.called, held.traffic().received, held.error) == (not data, len(data), error)


def test_unacknowledged_data_ends_a_connection_after_one_and_a_half_keep_alives():
    held = OpenConnection()
    held.socket = Mock()
    connect._tune(held.socket, 20)
    held.without_send_timeout()
    assert held.socket.setsockopt.call_args_list[1:] == [
        call(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, ms) for ms in (30_000, 0)
    ]


@pytest.mark.parametrize(
    ("scheme", "port", "own", "alpn"),
    [("mqtts", 443, [], ["preset"]), ("mqtts", 443, ["own"], ["own"]), ("mqtts", 8883, [], []), ("wss", 443, [], [])],
)
def test_alpn_of_a_preset_is_only_a_default_for_mqtt_on_port_443(monkeypatch, scheme, port, own, alpn):
    monkeypatch.setattr(connect, "NO_PRESET", SimpleNamespace(alpn_443=["preset"]))
    monkeypatch.setattr(connect, "client_context", lambda *_, **options: options)
    made = row(f"{scheme}://127.0.0.1:{port}", alpn=own, tls_min_version="1.3", verify_name=False)
    options = connect.tls_context(made, made.addresses[0])
    assert list(options.pop("alpn")) == alpn
    assert options == {"insecure": False, "verify_name": False, "min_version": "1.3"}


async def test_unreachable_proxy_without_a_port_or_a_login_is_no_refusal(monkeypatch):
    proxy = Mock(**{"return_value.connect.side_effect": TimeoutError})
    monkeypatch.setattr(connect, "Proxy", proxy)
    error = await failure("mqtt://127.0.0.1:1", proxy="http://127.0.0.1")
    assert (error.step, error.refused, proxy.call_args.args[1:]) == ("proxy", False, ("127.0.0.1", 80, None, None))
