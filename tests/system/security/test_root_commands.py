"""Local commands run as root do not follow links created by the broker's account."""

import os
import socket
import subprocess
import sys
import tempfile
import threading
from collections.abc import Iterator
from pathlib import Path

import psycopg
import pytest

from gateway.broker.store.db.migrations import create
from gateway.cli.common.account import as_broker
from gateway.common.settings.table import SettingsOrigins
from tests.support.process.harness import beside_env

BROKER = 5883
pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="needs root, to own files as two users")


@pytest.fixture
def top() -> Iterator[Path]:
    """Create the folders of a package installation, and a folder that only root can access."""
    with tempfile.TemporaryDirectory() as name:
        top = Path(name)
        top.chmod(0o755)
        for folder, user, mode in (("etc", 0, 0o1770), ("data", BROKER, 0o700), ("private", 0, 0o700)):
            (top / folder).mkdir()
            os.chown(top / folder, user, BROKER)
            (top / folder).chmod(mode)
        (top / "etc/forebay.toml").write_text(f'data_dir = "{top}/data"\n')
        create(top / "data/forebay.db")
        for path in (top / "etc/forebay.toml", *(top / "data").iterdir()):
            os.chown(path, BROKER, BROKER)
        (top / "private/secret").write_text("root's own\n")
        yield top


def run(top: Path, line: str) -> subprocess.CompletedProcess[str]:
    words = [sys.executable, "-m", "gateway", *line.split(), "-c", "etc/forebay.toml"]
    return subprocess.run(words, cwd=top, env=beside_env(), capture_output=True, text=True, check=False)


def private(top: Path) -> list[tuple[str, int, bytes]]:
    paths = [top / "private", *(top / "private").iterdir()]
    return [(path.name, path.stat().st_uid, path.read_bytes() if path.is_file() else b"") for path in paths]


@pytest.mark.parametrize("owner", [BROKER, 0])
def test_root_commands_work_and_keep_file_owners_if_there_are_no_links(top: Path, owner: int) -> None:
    os.chown(top / "etc/forebay.toml", owner, BROKER)
    for line in ("config set log.level=debug", "config rollback", "user add ann --generate", "cert init", "backup b"):
        assert (done := run(top, line)).returncode == 0, done.stderr
    assert (top / "etc/forebay.toml").stat().st_uid == owner
    assert {path.stat().st_uid for path in (top / "data").rglob("*")} == {BROKER}


@pytest.mark.parametrize(
    ("link", "target", "line"),
    [
        ("etc/forebay.toml.history", "private", "config set log.level=debug"),
        ("etc/forebay.toml.lock", "private/new", "config set log.level=debug"),
        ("data/passwd", "private/secret", "user add ann --generate"),
        ("data/ca", "private", "cert init"),
        ("data/passwd", "private/secret", "backup second"),
        ("data/passwd", "private/secret", "restore first --replace"),
        ("data/forebay.lock", "private/secret", "restore first --replace"),
    ],
)
def test_root_commands_do_not_follow_a_link_made_by_the_broker_account(
    top: Path, link: str, target: str, line: str
) -> None:
    if "restore" in line:
        assert run(top, "user add ann --generate").returncode == run(top, "backup first").returncode == 0
    before = private(top)
    (top / link).unlink(missing_ok=True)
    (top / link).symlink_to(top / target)
    os.lchown(top / link, BROKER, BROKER)
    done = run(top, line)
    assert done.returncode != 0 and "Traceback" not in done.stderr, done.stderr
    assert private(top) == before


def test_a_command_reaches_a_database_with_tls_although_it_cannot_read_the_home_of_root(top, monkeypatch):
    """The server agrees to TLS, upon which libpq looks for a client certificate, and then hangs up."""
    monkeypatch.setenv("HOME", str(top / "private"))
    greetings = []

    def agree_to_tls(server):
        with server.accept()[0] as client:
            client.recv(8)
            client.sendall(b"S")
            greetings.append(client.recv(4096))

    with socket.create_server(("127.0.0.1", 0)) as server:
        serving = threading.Thread(target=agree_to_tls, args=(server,), daemon=True)
        serving.start()
        url = f"postgresql://user@127.0.0.1:{server.getsockname()[1]}/plant?sslmode=require&gssencmode=disable"
        with as_broker(SettingsOrigins(config=top / "etc/forebay.toml")), pytest.raises(psycopg.OperationalError):
            psycopg.connect(url)
        serving.join()
    assert greetings[0].startswith(b"\x16")  # a TLS handshake
    assert os.environ["HOME"] == str(top / "private")
