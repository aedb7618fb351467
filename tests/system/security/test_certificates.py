"""The CA is rotated without a restart (old, both, new), while an existing connection keeps publishing."""

import socket
import ssl
import threading
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import NamedTuple

import pytest

from gateway.broker.net.listening import POLL_MS
from gateway.common.auth.ca import Authority
from gateway.common.system.clock import read_clocks
from gateway.web.serving import CERTIFICATE_S
from tests.support.mqtt import wire_format as mqtt
from tests.support.mqtt.imported_gateway import run
from tests.support.mqtt.wire import Wire
from tests.support.process.harness import Broker, free_port
from tests.support.process.status_page import Page
from tests.support.process.waiting import wait_for

WAIT_S = 60.0


class TlsGateway(NamedTuple):
    """The gateway's current TLS files and the two CAs."""

    broker: Broker
    folder: Path
    old: Authority
    new: Authority
    mtls: int
    https: int

    def put(self, name: str, *parts: Path) -> None:
        """Replace a file with these parts."""
        fresh = self.folder / f"{name}.fresh"
        fresh.write_bytes(b"".join(part.read_bytes() for part in parts))
        fresh.replace(self.folder / name)

    def trust(self, authority: Authority, client: Authority | None = None, name: str = "plc") -> ssl.SSLContext:
        context = ssl.create_default_context(cafile=str(authority.certificate))
        if client is not None:
            issued = client.folder / "issued"
            context.load_cert_chain(issued / f"{name}.crt", issued / f"{name}.key")
        return context

    def comes_in(self, context: ssl.SSLContext, user: str = "plc") -> bool:
        """Tell whether a CONNECT is answered. TLS 1.3 rejects a client certificate only after the handshake."""
        try:
            with socket.create_connection(("127.0.0.1", self.mtls), WAIT_S) as sock:
                with context.wrap_socket(sock, server_hostname="localhost") as secured:
                    secured.sendall(mqtt.connect(f"{user}-{time.monotonic_ns()}", 5))
                    return secured.recv(100)[:1] == b"\x20"
        except ssl.SSLError, ConnectionError:
            return False

    def page_answers(self, context: ssl.SSLContext) -> bool:
        try:
            return Page(self.https, context, "localhost").get("/healthz").status == 200
        except OSError:  # ssl.SSLError is one
            return False


class Link(threading.Thread):
    """A client with a certificate, connected once, that publishes without a pause."""

    def __init__(self, plant: TlsGateway) -> None:
        super().__init__()
        self.count = 0
        self.failure: Exception | None = None
        self.ending = threading.Event()
        self._wire = Wire.connect(plant.mtls, "link", 5, tls=plant.trust(plant.old, plant.old), timeout=WAIT_S)

    def run(self) -> None:
        try:
            while not self.ending.is_set():
                self._wire.publish_done("plant/1", b"x", 1)
                self.count += 1
            self._wire.disconnect()
        except Exception as error:
            self.failure = error

    def goes_on(self) -> None:
        seen, deadline = self.count, time.monotonic() + WAIT_S
        while self.count < seen + 20:
            assert self.failure is None and time.monotonic() < deadline, self.failure
            time.sleep(0.01)


@pytest.fixture
def plant(tmp_path: Path) -> Iterator[TlsGateway]:
    now = read_clocks().wall_ms
    old, new = Authority(tmp_path / "old", now), Authority(tmp_path / "new", now)
    for authority in (old, new):
        authority.create("TlsGateway")
        authority.issue("gateway", server=True, hosts=["localhost", "127.0.0.1"])
        for name in ("plc", "leaving"):
            authority.issue(name)
    mtls, https = free_port(), free_port()
    files = {name: tmp_path / f"{name}.pem" for name in ("cert", "key", "client_ca", "crl")}
    settings: dict[str, object] = {f"tls.{name}": path for name, path in files.items()}
    settings |= {"listeners.mtls": f"127.0.0.1:{mtls}", "http.listen_tls": f"127.0.0.1:{https}", "sys_interval": 0}
    broker = Broker(tmp_path / "data", settings)
    made = TlsGateway(broker, tmp_path, old, new, mtls, https)
    made.put("cert.pem", old.folder / "issued" / "gateway.crt")
    made.put("key.pem", old.folder / "issued" / "gateway.key")
    made.put("client_ca.pem", old.certificate)
    made.put("crl.pem", old.revocations)
    with broker:
        yield made
        assert "Traceback" not in broker.log()
        assert broker.sigterm() == 0


def test_ca_is_replaced_without_a_restart(plant: TlsGateway, record_property: Callable[[str, object], None]) -> None:
    old, new = plant.old, plant.new
    link = Link(plant)
    link.start()

    def soon(what: str, true: Callable[[], bool]) -> None:
        began = time.monotonic()
        wait_for(true, lambda: f"{what}\n{plant.broker.log()}")
        record_property(what, round(time.monotonic() - began, 2))
        print(f"{what}: {time.monotonic() - began:.2f} s")
        link.goes_on()

    try:
        soon("the page is there", lambda: plant.page_answers(plant.trust(old)))
        assert not plant.comes_in(plant.trust(old, new))
        plant.put("crl.pem", old.revocations, new.revocations)
        plant.put("client_ca.pem", old.certificate, new.certificate)
        soon("both authorities", lambda: plant.comes_in(plant.trust(old, new)))
        assert plant.comes_in(plant.trust(old, old))
        plant.put("key.pem", new.folder / "issued" / "gateway.key")
        plant.put("cert.pem", new.folder / "issued" / "gateway.crt")
        soon("the gateway's new certificate", lambda: plant.comes_in(plant.trust(new, old)))
        assert not plant.comes_in(plant.trust(old, old))
        soon("that of the page", lambda: plant.page_answers(plant.trust(new)))
        assert not plant.page_answers(plant.trust(old))
        assert plant.comes_in(plant.trust(new, old, "leaving"))
        old.revoke("leaving")
        plant.put("crl.pem", old.revocations, new.revocations)
        soon("the revocation", lambda: not plant.comes_in(plant.trust(new, old, "leaving")))
        assert plant.comes_in(plant.trust(new, old))
        plant.put("client_ca.pem", new.certificate)
        plant.put("crl.pem", new.revocations)
        soon("the new authority alone", lambda: not plant.comes_in(plant.trust(new, old)))
        assert plant.comes_in(plant.trust(new, new))
        link.goes_on()
    finally:
        link.ending.set()
        link.join(WAIT_S)
    assert link.failure is None
    assert plant.broker.log().count("takes over") == 0, "it was one connection all the time"


@pytest.mark.parametrize("certificate_user", ["cn", "off"])
def test_revocation_needs_no_list_and_closes_the_connection(tmp_path: Path, certificate_user: str) -> None:
    authority, port = Authority(tmp_path / "data/ca", read_clocks().wall_ms), free_port()
    authority.create("plant")
    cert, key = authority.issue("gateway", server=True, hosts=["localhost", "127.0.0.1"])
    settings = {"tls.cert": cert, "tls.key": key, "tls.client_ca": authority.certificate}
    settings |= {"listeners.mtls": f"127.0.0.1:{port}", "tls.certificate_user": certificate_user}

    def issued(name: str) -> ssl.SSLContext:
        context = ssl.create_default_context(cafile=str(authority.certificate))
        context.load_cert_chain(*authority.issue(name))
        return context

    stolen, other = issued("plc"), issued("oven")
    with Broker(tmp_path / "data", settings):
        with Wire.connect(port, "plc", tls=stolen) as thief, Wire.connect(port, "oven", tls=other) as oven:
            _, warnings = run("cert", "revoke", "plc", "--data-dir", str(tmp_path / "data"))
            assert warnings == ""
            thief.expect_closed()
            oven.publish_done("oven/heat", b"1")
        Wire.connect(port, "plc", tls=stolen, code=5).close()
        Wire.connect(port, "plc", tls=issued("plc")).close()
    with Broker(tmp_path / "data", settings):
        Wire.connect(port, "plc", tls=stolen, code=5).close()


def test_certificate_files_are_polled_often_enough() -> None:
    """New files take effect within 5 s: one poll sees the change, and the next loads it."""
    assert 2 * POLL_MS <= 4000
    assert CERTIFICATE_S <= 4


def test_certificate_of_a_removed_user_does_not_return_with_a_new_user_of_that_name(tmp_path: Path) -> None:
    authority, port = Authority(tmp_path / "data/ca", read_clocks().wall_ms), free_port()
    authority.create("plant")
    cert, key = authority.issue("gateway", server=True, hosts=["localhost", "127.0.0.1"])
    settings = {"tls.cert": cert, "tls.key": key, "tls.client_ca": authority.certificate}
    former = ssl.create_default_context(cafile=str(authority.certificate))
    former.load_cert_chain(*authority.issue("plc"))
    with Broker(tmp_path / "data", settings | {"listeners.mtls": f"127.0.0.1:{port}"}):
        for line in ("add plc --generate", "remove plc", "add plc --generate"):
            run("user", *line.split(), "--data-dir", str(tmp_path / "data"))
        Wire.connect(port, "plc", tls=former, code=5).close()
