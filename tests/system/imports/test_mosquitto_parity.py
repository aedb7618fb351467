"""Compare bridges, password files, WebSocket and limits on real mosquitto with the same configuration imported into
Forebay.

The imported configuration never allows more. Where it allows less, the import names a setting that restores mosquitto's
behaviour.
"""

import base64
import contextlib
import hashlib
import re
import socket
import ssl
from collections.abc import Callable
from pathlib import Path

import pytest

from gateway.broker.imports.table import ImportFileError
from gateway.manage.imports import mosquitto
from tests.support.certificates import MIDDLE, OTHER, ROOT, Party
from tests.support.mqtt import wire_format as mqtt
from tests.support.mqtt.imported_gateway import ImportedGateway, OriginalMosquitto
from tests.support.mqtt.wire import Wire, WireError
from tests.support.mqtt.wire_ws import WebSocketSocket
from tests.support.process.harness import beside_env, free_port

pytestmark = [
    pytest.mark.needs("mosquitto"),
    pytest.mark.filterwarnings("ignore::ResourceWarning", "ignore::pytest.PytestUnraisableExceptionWarning"),
]
OPEN = "allow_anonymous true\n"


def compare(folder: Path, lines: str, probe: Callable[[int], set]) -> str:
    """Compare mosquitto with its imported configuration. Return "identical", "restored" (by the settings that the
    import names) or "refused" (the import failed).
    """
    port = free_port()
    text = f"user root\nlistener {port} 127.0.0.1\n{lines}"
    (folder / "mosquitto.conf").write_text(text)
    with OriginalMosquitto(folder, port, beside_env()):
        theirs = probe(port)
    try:
        imported = mosquitto.convert(text, folder)
    except ImportFileError:
        return "refused"
    restoring = re.findall(r": set (.*) to behave", "\n".join(imported.stricter))
    for outcome, more in (("identical", []), ("restored", restoring)):
        (folder / "forebay.toml").write_text("\n".join([*more, *imported.toml()]))
        with ImportedGateway(folder, port, False):
            ours = probe(port)
        assert ours <= theirs
        if ours == theirs:
            return outcome
    raise AssertionError(f"not named: {theirs - ours}")


def entry(name: str, password: str) -> str:
    salt = b"twelve bytes"
    parts = (salt, hashlib.sha512(password.encode() + salt).digest())
    return f"{name}:$6$" + "$".join(base64.b64encode(part).decode() for part in parts) + "\n"


def logins(port: int) -> set:
    found = set()
    for user, password in [(None, None), *((u, p) for u in ("ann", "ann ", "eve") for p in (None, "", "old", "new"))]:
        with contextlib.suppress(WireError, OSError), Wire.connect(port, "c", username=user, password=password):
            found.add((user, password))
    return found


@pytest.mark.parametrize(
    ("content", "lines", "outcome"),
    [
        ("# users\n\n" + entry("ann", "old").replace("\n", "\r\n"), "", "identical"),
        (entry("ann", "old") + entry("eve", ""), "", "identical"),
        (entry("ann", "old"), OPEN + "use_username_as_clientid true\n", "identical"),
        ("# nobody\n", "", "identical"),
        (entry("ann", "old") + entry("ann", "new"), "", "refused"),
        (entry("ann ", "old"), "", "refused"),
    ],
    ids=["CRLF", "empty password", "user name required", "no users", "duplicate", "space"],
)
def test_imported_password_files_admit_no_more_than_mosquitto(
    tmp_path: Path, content: str, lines: str, outcome: str
) -> None:
    (tmp_path / "passwd").write_bytes(content.encode())
    assert compare(tmp_path, f"password_file {tmp_path}/passwd\n{lines}", logins) == outcome


def deliveries(port: int) -> set:
    found = set()
    for levels, size in ((1, 10), (1, 700), (1, 3000), (1, 2_000_000), (150, 10)):
        with contextlib.suppress(WireError, OSError), Wire.connect(port) as wire:
            wire.subscribe("#")
            wire.publish("/".join("a" * levels), bytes(size))
            wire.publish("end", b"")  # mosquitto drops some messages without closing the connection
            while payload := wire.expect(mqtt.PUBLISH)["payload"]:
                found.add((levels, len(payload)))
    return found


@pytest.mark.parametrize(
    ("lines", "refused"),
    [
        ("", ()),
        ("max_packet_size 500\nmessage_size_limit 5000\n", (700,)),
        ("message_size_limit 1000\nmax_packet_size 9000\n", (3000,)),
    ],
    ids=["defaults", "packet size first", "message size first"],
)
def test_imported_limits_match_mosquitto_with_the_suggested_settings(
    tmp_path: Path, lines: str, refused: tuple[int, ...]
) -> None:
    def probe(port: int) -> set:
        found = deliveries(port)
        assert (1, 10) in found
        assert not any((1, size) in found for size in refused)
        return found

    assert compare(tmp_path, OPEN + lines, probe) == "restored"


@pytest.mark.parametrize(("anonymous", "outcome"), [("", "identical"), (OPEN, "restored")])
def test_imported_websocket_bound_to_a_host_name_allows_no_more_than_mosquitto(
    tmp_path: Path, anonymous: str, outcome: str
) -> None:
    web = free_port()

    def probe(_port: int) -> set:
        found = set()
        for user, password in ((None, None), ("ann", "old"), ("ann", "new")):
            sock = WebSocketSocket.open(socket.create_connection(("127.0.0.1", web), 60), name="gateway.plant")
            with contextlib.suppress(WireError, OSError), Wire(sock, 4) as wire:
                wire.send(mqtt.connect("c", 4, username=user, password=password))
                wire.expect(mqtt.CONNACK, code=0)
                found.add((user, password))
        assert ("ann", "old") in found
        return found

    (tmp_path / "passwd").write_text(entry("ann", "old"))
    lines = f"password_file {tmp_path}/passwd\n{anonymous}"
    lines += f"listener {web} 127.0.0.1\nprotocol websockets\nsocket_domain ipv4\n"
    assert compare(tmp_path, lines, probe) == outcome


@pytest.mark.parametrize(
    ("trusted", "issuer", "lines", "connects", "outcome"),
    [
        ([ROOT], ROOT, "", False, "identical"),
        ([ROOT], ROOT, "bridge_insecure true\n", True, "identical"),
        ([ROOT], OTHER, "bridge_insecure true\n", False, "identical"),
        ([ROOT], ROOT, "bridge_insecure true\nbridge_tls_version tlsv1.3\n", False, "identical"),
        ([MIDDLE], MIDDLE, "bridge_insecure true\n", False, "refused"),
        ([MIDDLE, OTHER], MIDDLE, "bridge_insecure true\n", False, "refused"),
    ],
    ids=["wrong name", "name not checked", "other CA", "old TLS", "no root", "unrelated root"],
)
def test_imported_bridge_tls_options_allow_no_more_than_mosquitto(
    tmp_path: Path, trusted: list, issuer: Party, lines: str, connects: bool, outcome: str
) -> None:
    """The remote broker supports only TLS 1.2, and its certificate is for another host name."""
    (tmp_path / "ca.crt").write_bytes(b"".join(one.pem for one in trusted))
    (tmp_path / "remote.pem").write_bytes(Party("elsewhere", issuer, ca=False).with_key())
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.maximum_version = ssl.TLSVersion.TLSv1_2
    context.load_cert_chain(tmp_path / "remote.pem")
    remote = free_port()

    def probe(_port: int) -> set:
        found = set()
        with socket.create_server(("127.0.0.1", remote)) as server:
            server.settimeout(60)
            sock = server.accept()[0]
        sock.settimeout(60)
        with sock, contextlib.suppress(ssl.SSLError, ConnectionError), context.wrap_socket(sock, True) as secure:
            found.update(secure.recv(1))
        assert found == ({0x10} if connects else set())
        return found

    bridge = f"connection up\naddress 127.0.0.1:{remote}\ntopic a/# OUT 1\nrestart_timeout 1\nretry_interval 20\n"
    assert compare(tmp_path, f"{OPEN}{bridge}bridge_cafile {tmp_path}/ca.crt\n{lines}", probe) == outcome
