"""Run generated configurations on real mosquitto and, imported, on Forebay. Forebay never allows a client more than
mosquitto does.
"""

import contextlib
import os
import random
import ssl
import subprocess
from pathlib import Path

import pytest

from gateway.broker.imports.table import ImportFileError
from gateway.common.auth.ca import Authority
from gateway.common.system.clock import read_clocks
from gateway.manage.imports import mosquitto
from tests.support.mqtt.imported_gateway import ImportedGateway, OriginalMosquitto
from tests.support.mqtt.wire import Wire, WireError
from tests.support.process.harness import beside_env, free_port

SEED = int(os.environ.get("FOREBAY_SEED", "1"))
CONFIGURATIONS = int(os.environ.get("FOREBAY_IMPORTS", "10"))
TOPICS = ("line/1", "line/secret", "own/ann", "own/probe")
FILTERS = ("#", "line/#", "line/+", "line/secret", "own/#")
ACLS = ("acl1", "acl2")
USERS = {
    "users1": (("ann", "right", "sha512-pbkdf2"), ("bob", "right", "sha512")),
    "users2": (("ann", "wrong", "sha512"), ("eve", "right", "sha512-pbkdf2")),
}
LOGINS = ((None, None), ("ann", "right"), ("ann", "wrong"), ("bob", "right"), ("eve", "right"))

pytestmark = pytest.mark.needs("mosquitto")


def generate(rng: random.Random, folder: Path, issued: Path) -> dict[int, bool]:
    """Write mosquitto.conf and its files, and return whether each port has TLS."""

    def flag(value: bool) -> str:
        return rng.choice((str(value).lower(), str(int(value)), f"{str(value).lower()} # why"))

    def rules(word: str, filters: tuple[str, ...]) -> list[str]:
        kinds = ("read", "write", "readwrite", "readwrite", "deny")
        return [f"{word} {rng.choice(kinds)} {name}" for name in rng.sample(filters, rng.randint(0, 2))]

    def security() -> list[str]:
        chosen = [f"password_file {rng.choice(sorted(issued.parent.glob('users*')))}"] * (rng.random() < 0.75)
        chosen += [f"acl_file {folder / rng.choice(ACLS)}"] * (rng.random() < 0.75)
        return chosen + [f"allow_anonymous {flag(rng.random() < 0.6)}"] * (rng.random() < 0.85)

    for name in ACLS:
        acl = [*rules("topic", FILTERS), "user ann", *rules("topic", FILTERS), "user bob", *rules("topic", FILTERS)]
        (folder / name).write_text("\n".join([*acl, *rules("pattern", ("own/%u", "own/%c", "line/1"))]) + "\n")
    per_listener = rng.random() < 0.6
    lines = ["user root", "set_tcp_nodelay true", f"per_listener_settings {flag(per_listener)}"]
    lines += [] if per_listener else security()
    ports = {free_port(): number > 0 and rng.random() < 0.8 for number in range(rng.randint(1, 3))}
    for port, tls in ports.items():
        lines.append(f"listener {port} 127.0.0.1")
        if tls:
            lines += [
                f"certfile {issued}/gateway.crt",
                f"keyfile {issued}/gateway.key",
                f"cafile {issued.parent}/ca.crt",
            ]
            if rng.random() < 0.5:
                lines += [f"require_certificate {flag(True)}", f"use_identity_as_username {flag(rng.random() < 0.5)}"]
        if per_listener:
            lines += security()
    (folder / "mosquitto.conf").write_text("\n".join(lines) + "\n")
    return ports


def allowed(ports: dict[int, bool], issued: Path) -> set[tuple]:
    """Return what each client can do. Reads and writes count only where a subscriber receives the message."""
    found: set[tuple] = set()
    with contextlib.ExitStack() as stack:
        clients = {}
        for port, tls in ports.items():
            for certificate in (False, True)[: 1 + tls]:
                context = ssl.create_default_context(cafile=issued.parent / "ca.crt") if tls else None
                if certificate:
                    context.load_cert_chain(issued / "ann.crt", issued / "ann.key")
                for user, password in LOGINS:
                    name = (
                        "probe"
                        if (port, user) == (next(iter(ports)), None)
                        else f"c{port}{certificate}{user}{password}"
                    )
                    with contextlib.suppress(WireError, OSError):
                        wire = Wire.connect(port, name, 5, username=user, password=password, tls=context, timeout=30)
                        clients[port, certificate, user, password] = stack.enter_context(wire)
                        found.add(("connects", port, certificate, user, password))
        for number, wire in enumerate(clients.values()):
            wire.subscribe(*(TOPICS, ("#",), ("line/+", "+/ann", "own/probe"))[number % 3])
        for who, wire in clients.items():
            for topic in TOPICS:
                wire.publish_done(topic, repr(who).encode())
        for who, wire in clients.items():
            wire.ping()
            for packet in wire.quiet(0.02):
                found.add(("receives", who, packet["topic"], packet["payload"]))
    return found


@pytest.mark.timeout(900)
@pytest.mark.filterwarnings("ignore::ResourceWarning", "ignore::pytest.PytestUnraisableExceptionWarning")
@pytest.mark.parametrize("configurations", [3, CONFIGURATIONS], ids=["sample", "all"])
def test_an_import_never_allows_what_mosquitto_denies(tmp_path: Path, configurations: int) -> None:
    authority = Authority(tmp_path / "ca", read_clocks().wall_ms)
    authority.create("plant")
    authority.issue("gateway", server=True, hosts=("127.0.0.1", "localhost"))
    authority.issue("ann")
    for file, users in USERS.items():
        (authority.folder / file).touch()
        for user, password, scheme in users:
            subprocess.run(
                ["mosquitto_passwd", "-H", scheme, "-b", authority.folder / file, user, password], check=True
            )
    issued, outcomes = authority.folder / "issued", []
    for number in range(configurations):
        folder = tmp_path / str(number)
        folder.mkdir()
        ports = generate(random.Random(f"{SEED}/{number}"), folder, issued)
        text = (folder / "mosquitto.conf").read_text()
        try:
            (folder / "forebay.toml").write_text("\n".join(mosquitto.convert(text, folder).toml()))
        except ImportFileError:
            outcomes.append("refused")
            continue
        with OriginalMosquitto(folder, next(iter(ports)), beside_env()):
            theirs = allowed(ports, issued)
        with ImportedGateway(folder, next(iter(ports)), False):
            ours = allowed(ports, issued)
        assert not ours - theirs, "\n".join([text, *((folder / name).read_text() for name in ACLS)])
        outcomes.append("identical" if ours == theirs else "stricter")
    print({outcome: outcomes.count(outcome) for outcome in sorted(set(outcomes))})
    assert outcomes.count("identical") >= 0.9 * configurations, outcomes
