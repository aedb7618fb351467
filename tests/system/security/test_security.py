"""Each role on each kind of listener, certificate changes at run time, and secrets in output."""

import os
import signal
import socket
import ssl
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any, NamedTuple

import pytest
from argon2 import PasswordHasher

from gateway.cli.main import app
from gateway.common.auth.ca import Authority
from gateway.common.auth.passwords import Passwords
from gateway.common.auth.policy import Access
from gateway.common.system.clock import read_clocks
from tests.support.mqtt import wire_format as mqtt
from tests.support.mqtt.wire import Wire
from tests.support.mqtt.wire_ws import WebSocketSocket
from tests.support.peers.required import require
from tests.support.process.harness import Broker, free_port
from tests.support.process.security_table import ROLES, ROWS
from tests.support.process.waiting import wait_for
from tests.system.drivers import HERE, missing

LISTENERS = ("tcp", "tls", "tls-certificate", "mtls", "ws", "wss", "unix")
BY_CERTIFICATE = ("tls-certificate", "mtls")
WAIT_S = 60.0
SECRET = "correct horse battery"


class SecuredGateway(NamedTuple):
    """A broker with every kind of listener, users of every role, and a CA."""

    broker: Broker
    authority: Authority
    ports: dict[str, int]
    unix: Path
    opened: list[Any]

    def trust(self, client: str = "") -> ssl.SSLContext:
        context = ssl.create_default_context(cafile=str(self.authority.certificate))
        if client:
            folder = self.authority.folder / "issued"
            context.load_cert_chain(folder / f"{client}.crt", folder / f"{client}.key")
        return context

    def socket(self, listener: str, user: str) -> Any:
        """Return a connected socket that has completed the transport handshakes."""
        if listener == "unix":
            made = socket.socket(socket.AF_UNIX)
            made.settimeout(WAIT_S)
            folder = os.open(self.unix.parent, os.O_RDONLY)
            made.connect(f"/proc/self/fd/{folder}/{self.unix.name}")
            os.close(folder)
            self.opened.append(made)
            return made
        sock = socket.create_connection(("127.0.0.1", self.ports[listener.partition("-")[0]]), WAIT_S)
        if listener not in ("tcp", "ws"):
            context = self.trust(user if listener in BY_CERTIFICATE else "")
            sock = context.wrap_socket(sock, server_hostname="localhost")
        self.opened.append(sock)
        return WebSocketSocket.open(sock, cut=7) if listener in ("ws", "wss") else sock

    def connect(
        self, listener: str, user: str, version: int, will: mqtt.Will | None = None, client_id: str = ""
    ) -> tuple[Wire, int]:
        """Connect and also return the CONNACK code, or -1 if closed without one. A certificate replaces name and
        password.
        """
        wire = Wire(self.socket(listener, user), version, WAIT_S)
        named = {} if listener in BY_CERTIFICATE else {"username": user, "password": SECRET}
        name = client_id or f"{user}-{listener}-{version}"
        wire.send(mqtt.connect(name, version, True, 0, will, (), **named))
        answer = wire.read_packet()
        return wire, -1 if answer is None else wire.check(answer, mqtt.CONNACK, {})["code"]


@pytest.fixture(scope="module")
def plant(tmp_path_factory: pytest.TempPathFactory) -> Iterator[SecuredGateway]:
    folder = tmp_path_factory.mktemp("security")
    data = folder / "data"
    authority = Authority(folder / "ca", read_clocks().wall_ms)
    authority.create("SecuredGateway")
    cert, key = authority.issue("gateway", server=True, hosts=["localhost", "127.0.0.1"])
    passwords, access = Passwords(data / "passwd"), Access(data / "access.toml")
    for role in ROLES:
        passwords.add(f"the-{role}", SECRET.encode())
        authority.issue(f"the-{role}")
    with access.change():
        access.roles.update({f"the-{role}": role for role in ROLES})
    ports = {kind: free_port() for kind in ("tls", "mtls", "ws", "wss")}
    settings: dict[str, object] = {f"listeners.{kind}": f"127.0.0.1:{port}" for kind, port in ports.items()}
    unix = folder / "mqtt.sock"
    settings |= {"tls.cert": cert, "tls.key": key, "tls.client_ca": authority.certificate}
    settings |= {"tls.crl": authority.revocations, "listeners.unix": unix, "bridge.enabled": False, "sys_interval": 0}
    settings |= {"allow_anonymous": "false", "auth.failures_per_minute": "unlimited"}
    with Broker(data, settings) as broker:
        yield SecuredGateway(broker, authority, {"tcp": broker.port, **ports}, unix, [])
        assert "defect" not in broker.log()
        assert "Traceback" not in broker.log()
        assert broker.sigterm() == 0
        assert not unix.exists()


def arrives(reader: Wire, topic: str) -> bool:
    """Tell whether a message on the topic has reached a subscriber that may read everything."""
    reader.publish("last/of/all", b"", 0)
    topics: list[str] = []
    while "last/of/all" not in topics:
        topics.append(reader.take(1)[0]["topic"])
    assert set(topics) <= {topic, "last/of/all"}
    return topic in topics


def attempt(wire: Wire, reader: Wire, action: str, topic: str) -> bool:
    """Tell whether an action is allowed, by its acknowledgement and by its effect."""
    refused = {"publish": 0x87, "subscribe": 0x87} if wire.version == 5 else {"publish": 0, "subscribe": 0x80}
    if action == "subscribe":
        (code,) = wire.subscribe(topic, qos=1)
        assert code in (1, refused[action])
        wire.unsubscribe(topic)
        return code == 1
    code = wire.publish_done(topic, b"told", 1).fields.get("code", 0)
    arrived = arrives(reader, topic)
    assert code == (0 if arrived else refused[action])
    return arrived


@pytest.fixture(scope="module")
def reader(plant: SecuredGateway) -> Iterator[Wire]:
    wire, code = plant.connect("unix", "the-operator", 5, client_id="reader")
    assert code == 0
    assert wire.subscribe("#", "$SYS/broker/uptime", qos=1) == [1, 1]
    plant.opened.clear()
    yield wire
    wire.disconnect()


@pytest.fixture(autouse=True)
def closing(plant: SecuredGateway) -> Iterator[None]:
    yield
    for sock in plant.opened:
        sock.close()
    plant.opened.clear()


@pytest.mark.parametrize("role", ROLES)
@pytest.mark.parametrize("version", [4, 5])
@pytest.mark.parametrize("listener", LISTENERS)
def test_each_role_has_the_expected_permissions_on_each_listener(
    plant: SecuredGateway, reader: Wire, listener: str, version: int, role: str
) -> None:
    user = f"the-{role}"
    wire, code = plant.connect(listener, user, version)
    assert code == 0
    found = {}
    for row in ROWS:
        topic = row.topic.replace("%u", user)
        if row.action == "will":
            will = mqtt.Will(topic, b"told", 0, False)
            other, code = plant.connect(listener, user, version, will)
            assert code in ((0, 0x87, 0x90) if version == 5 else (0, 5, -1))
            wire = plant.connect(listener, user, version)[0] if code == 0 else wire
            found[row] = code == 0 and arrives(reader, topic)
            other.close()
        else:
            found[row] = attempt(wire, reader, row.action, topic)
    assert found == {row: getattr(row, role) for row in ROWS}
    wire.disconnect()


def test_wrong_credentials_and_certificates_from_another_ca_are_refused(plant: SecuredGateway, tmp_path: Path) -> None:
    for listener in ("tcp", "tls", "ws", "wss", "unix"):
        wire = Wire(plant.socket(listener, ""), 5, WAIT_S)
        wire.send(mqtt.connect("stranger", 5, username="the-operator", password="wrong"))
        assert wire.expect(mqtt.CONNACK)["code"] == 0x86
        wire.close()
        wire = Wire(plant.socket(listener, ""), 5, WAIT_S)
        wire.send(mqtt.connect("nobody", 5))
        assert wire.expect(mqtt.CONNACK)["code"] == 0x87
        wire.close()
    other = Authority(tmp_path / "ca", read_clocks().wall_ms)
    other.create("SecuredGateway")
    cert, key = other.issue("the-operator")
    stranger = plant.trust()
    stranger.load_cert_chain(cert, key)
    for context in (stranger, plant.trust()):
        with pytest.raises((ssl.SSLError, ConnectionError)):
            knock(context, plant.ports["mtls"])


def knock(context: ssl.SSLContext, port: int) -> None:
    """Send a CONNECT and require an answer. TLS 1.3 rejects a client certificate only after the handshake."""
    with socket.create_connection(("127.0.0.1", port), WAIT_S) as sock:
        with context.wrap_socket(sock, server_hostname="localhost") as secured:
            secured.sendall(mqtt.connect("stranger", 5))
            if not secured.recv(100):
                raise ConnectionResetError


def is_refused(context: ssl.SSLContext, port: int) -> bool:
    try:
        knock(context, port)
    except ssl.SSLError, ConnectionError:
        return True
    return False


def shown(context: ssl.SSLContext, port: int) -> bytes:
    with socket.create_connection(("127.0.0.1", port), WAIT_S) as sock:
        with context.wrap_socket(sock, server_hostname="localhost") as secured:
            return secured.getpeercert(binary_form=True) or b""


def test_renewed_certificates_apply_to_new_connections_only(plant: SecuredGateway) -> None:
    """The server certificate is replaced, then the revocation list, then the client CA."""
    authority, ports = plant.authority, plant.ports
    authority.issue("leaving")
    links = [plant.connect(listener, "leaving", 5, client_id=f"old-{listener}")[0] for listener in BY_CERTIFICATE]
    before = shown(plant.trust("leaving"), ports["tls"])
    authority.renew("gateway")
    wait_for(lambda: shown(plant.trust("leaving"), ports["tls"]) != before, "renewed", WAIT_S)
    assert shown(plant.trust("leaving"), ports["wss"]) != before
    authority.revoke("leaving")
    wait_for(lambda: is_refused(plant.trust("leaving"), ports["mtls"]), "revoked", WAIT_S)
    good = authority.certificate.read_bytes()
    authority.certificate.write_text("half a file")
    wait_for(lambda: "TLS continues with the previous files" in plant.broker.log(), plant.broker.log(), WAIT_S)
    changes = plant.broker.log().count("certificate files have changed")
    authority.certificate.write_bytes(good)
    wait_for(lambda: plant.broker.log().count("certificate files have changed") > changes, "changed", WAIT_S)
    assert plant.connect("mtls", "the-device", 5)[1] == 0
    for link in links:
        link.ping()
        link.close()


def forebay(plant: SecuredGateway, *command: str) -> None:
    """Run the command in this process, on the broker's data folder."""
    app([*command, "--data-dir", str(plant.broker.data_dir)], prog_name="forebay", standalone_mode=False)


def test_acl_changes_and_bans_apply_while_the_broker_runs(plant: SecuredGateway, reader: Wire) -> None:
    wire, _ = plant.connect("tcp", "the-application", 5)
    assert wire.subscribe("plant/#", qos=1) == [1]
    publisher, _ = plant.connect("tcp", "the-device", 5)
    forebay(plant, "acl", "deny", "read", "plant/#", "--user", "the-application")
    assert publisher.publish_done("plant/x", b"1")["code"] == 0
    assert arrives(reader, "plant/x")
    wire.ping()
    assert not wire.waiting
    assert wire.subscribe("plant/#", qos=1) == [0x87]
    assert "subscription removed by the ACL: plant/#" in plant.broker.log()
    forebay(plant, "acl", "remove", "1")
    assert wire.subscribe("plant/#", qos=1) == [1]
    forebay(plant, "user", "ban", "--client-id", "the-device-*")
    publisher.expect(mqtt.DISCONNECT, code=0x8A)
    assert plant.connect("tcp", "the-device", 5)[1] == 0x8A
    forebay(plant, "user", "unban", "--client-id", "the-device-*")
    assert plant.connect("tcp", "the-device", 5)[1] == 0


def test_ban_applies_to_a_login_in_progress(plant: SecuredGateway, reader: Wire) -> None:
    forebay(plant, "user", "ban", "--client-id", "somebody-else")  # passwords are hashed anew from here on
    assert plant.connect("tcp", "the-application", 5)[1] == 0
    tasks = Path(f"/proc/{plant.broker.pid}/task").glob("*/children")
    beside = [int(pid) for task in tasks for pid in task.read_text().split()]
    assert beside, "what hashes"
    for pid in beside:
        os.kill(pid, signal.SIGSTOP)
    try:
        wire = Wire(plant.socket("tcp", ""), 5, WAIT_S)
        wire.send(mqtt.connect("waits", 5, username="the-device", password=SECRET))
        reader.ping()
        forebay(plant, "user", "ban", "--client-id", "waits")
    finally:
        for pid in beside:
            os.kill(pid, signal.SIGCONT)
    assert wire.expect(mqtt.CONNACK)["code"] == 0x8A


def test_no_secret_is_disclosed(plant: SecuredGateway, capsys: pytest.CaptureFixture[str]) -> None:
    """No passwords, hashes or keys appear in the output that operators see."""
    wire = Wire(plant.socket("tcp", ""), 5, WAIT_S)
    wire.send(mqtt.connect("leaky", 5, username="the-operator", password="another secret"))
    assert wire.expect(mqtt.CONNACK)["code"] == 0x86
    keys = [path.read_text().splitlines()[1] for path in plant.authority.folder.rglob("*.key")]
    hashes = [line.partition(":")[2] for line in (plant.broker.data_dir / "passwd").read_text().splitlines()]
    told = plant.broker.log()
    settings = [part for key, value in plant.broker.settings.items() for part in ("--set", f"{key}={value}")]
    for command in (
        *(["status"], ["status", "--json"], ["sessions", "list", "--json"], ["user", "list", "--json"]),
        *(["acl", "list", "--json"], ["cert", "list", "--dir", str(plant.authority.folder)]),
        ["config", "show", *settings],
    ):
        forebay(plant, *command)
    shown = capsys.readouterr()
    told += shown.out + shown.err
    assert "the-operator" in told
    for secret in (SECRET, "another secret", "$argon2id$", "PRIVATE KEY", *keys, *hashes):
        assert secret not in told


@pytest.mark.parametrize("version", [4, 5])
@pytest.mark.parametrize("listener", ["ws", "wss"])
def test_mqttjs_exchanges_messages_over_websocket(plant: SecuredGateway, listener: str, version: int) -> None:
    require(missing=missing("mqttjs"))
    url = f"{listener}://the-operator:{SECRET.replace(' ', '%20')}@localhost:{plant.ports[listener]}/mqtt"
    line = ["node", str(HERE / "clients" / "mqttjs_websocket.mjs"), url, str(version), str(plant.authority.certificate)]
    done = subprocess.run(line, capture_output=True, text=True, check=False, timeout=120)
    assert done.returncode == 0, done.stderr
    expected = [f"page/t {qos} {size}" for size in (10, 100_000) for qos in (0, 1, 2)]
    assert sorted(done.stdout.split("\n")[:-1]) == sorted(expected)


@pytest.mark.parametrize(("user", "password", "code"), [("plc", "secret", 0), ("plc", "wrong", 4), (None, None, 5)])
def test_websocket_origin_with_a_host_name_requires_a_login(
    tmp_path: Path, user: str, password: str, code: int
) -> None:
    port = free_port()
    (tmp_path / "passwd").write_text(f"plc:{PasswordHasher(1, 8, 1).hash('secret')}\n")
    settings = {"listeners.ws": f"127.0.0.1:{port}", "password_file": tmp_path / "passwd", "allow_anonymous": "true"}
    with Broker(tmp_path / "data", settings):
        sock = WebSocketSocket.open(socket.create_connection(("127.0.0.1", port), WAIT_S), name="gateway.plant")
        with Wire(sock, 4, WAIT_S) as wire:
            wire.send(mqtt.connect("plc", 4, username=user, password=password))
            wire.expect(mqtt.CONNACK, code=code)
