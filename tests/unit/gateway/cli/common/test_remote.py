"""``forebay --url``: the commands against a gateway behind HTTPS, as another machine would run them."""

import contextlib
import io
import json
import os
import ssl
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

import pytest
import trustme
import urllib3

from gateway.cli.common.remote import Remote, at_url
from gateway.common.auth.tokens import OPERATOR, READ_ONLY, Tokens
from gateway.common.errors import NoBrokerError, UsageError
from tests.support.mqtt.wire import Wire
from tests.support.process.command import Forebay, Result
from tests.support.process.harness import Broker, beside_env, free_port
from tests.support.process.status_page import Page

pytestmark = pytest.mark.slow


class Far(NamedTuple):
    """A gateway, and the credentials that a remote client has for it."""

    broker: Broker
    url: str
    ca: Path
    config: Path
    tokens: dict[str, Path]

    def at(self, role: str) -> list[str]:
        return ["--url", self.url, "--token-file", str(self.tokens[role]), "--ca", str(self.ca)]


def kept(path: Path, token: str) -> Path:
    path.touch(0o600)
    path.write_text(token + "\n")
    return path


@pytest.fixture(scope="module")
def far(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Far]:
    folder = tmp_path_factory.mktemp("far")
    authority = trustme.CA()
    certificate = authority.issue_cert("localhost")
    certificate.private_key_and_cert_chain_pem.write_to_path(folder / "cert.pem")
    authority.cert_pem.write_to_path(folder / "ca.pem")
    port = free_port()
    config = folder / "forebay.toml"
    config.write_text(f'[tls]\ncert = "{folder / "cert.pem"}"\nkey = "{folder / "cert.pem"}"\n')
    tokens = Tokens(folder / "data" / "tokens")
    files = {role: kept(folder / role, tokens.make(role, role)) for role in (READ_ONLY, OPERATOR)}
    files["foreign"] = kept(folder / "foreign", Tokens(folder / "other").make("x", OPERATOR))
    with Broker(folder / "data", {"http.listen_tls": f"127.0.0.1:{port}"}, arguments=("-c", str(config))) as broker:
        trust = ssl.create_default_context(cafile=folder / "ca.pem")
        Page(port, trust, "localhost").wait()
        with Wire.connect(broker.port, "s1", clean=False) as wire:
            wire.subscribe("t/#", qos=1)
        with Wire.connect(broker.port, "pub") as wire:
            wire.publish_done("t/1", b"x", qos=1)
        yield Far(broker, f"https://localhost:{port}", folder / "ca.pem", config, files)
        for file in files.values():
            assert file.read_text().strip() not in broker.log()


def test_remote_commands_work_as_separate_processes(far: Far) -> None:
    """The token does not appear in the process list, since it is read from a file."""

    def forebay(*words: str) -> Result:
        line = [sys.executable, "-m", "gateway", *words]
        done = subprocess.run(line, capture_output=True, text=True, env=beside_env(), check=False, timeout=60)
        return Result(done.returncode, done.stdout, done.stderr)

    reader, operator = far.at(READ_ONLY), far.at(OPERATOR)
    assert json.loads(forebay(*reader, "status", "--json").out)["queue"]["messages"] == 1
    code, out, err = forebay(*reader, "queue", "drop", "s1", "--yes")
    assert (code, out) == (1, "")
    assert err.endswith("the token read-only is read-only: discard requires the operator role\n")
    assert forebay(*operator, "queue", "drop", "s1", "--yes").out == "s1: 1 messages dropped\n"
    assert "by the token operator from 127.0.0.1" in far.broker.log()


def test_commands_work_remotely_and_report_refusals(far: Far, forebay: Forebay) -> None:
    reader, operator = far.at(READ_ONLY), far.at(OPERATOR)
    assert "clients" in forebay(*reader, "status").out
    assert forebay(*reader, "doctor", "--json").code in (0, 1, 4)
    assert "s1" in forebay(*reader, "sessions", "list").out
    assert json.loads(forebay(*reader, "sessions", "show", "s1", "--json").out)["client_id"] == "s1"
    assert json.loads(forebay(*reader, "uplink", "list", "--json").out) == []
    assert json.loads(forebay(*reader, "sparkplug", "nodes", "--json").out) == []
    assert json.loads(forebay(*reader, "user", "bans", "--json").out) == []
    assert "https://localhost" in forebay(*reader, "sessions", "show", "nobody").err
    for words, said in (
        (("uplink", "pause", "u"), "no uplink"),
        (("uplink", "resume", "u"), "no uplink"),
        (("uplink", "drain", "u"), "no uplink u"),
        (("sparkplug", "rebirth", "G/E"), "G/E"),
        (("sessions", "remove", "nobody"), "no session for nobody"),
    ):
        code, out, err = forebay(*operator, *words)
        assert (code, out) == (1, ""), words
        assert said in err and err.count("\n") == 1


def test_settings_are_read_and_changed_remotely(far: Far, forebay: Forebay) -> None:
    reader, operator = far.at(READ_ONLY), far.at(OPERATOR)
    assert forebay(*reader, "config", "get", "mqtt.max_inflight").out != "50\n"
    assert forebay(*reader, "config", "set", "mqtt.max_inflight=50").code == 1
    assert "\n+max_inflight = 50\n" in forebay(*operator, "config", "set", "mqtt.max_inflight=50", "--dry-run").out
    code, out, _ = forebay(*operator, "config", "set", "mqtt.max_inflight=50")
    assert code == 0
    assert out.endswith(f"{far.config}: saved and applied\n")
    assert forebay(*reader, "config", "show", "mqtt.max_inflight").out == "mqtt.max_inflight = 50\n"
    assert forebay(*reader, "config", "get", "mqtt.max_inflight").out == "50\n"
    assert "max_inflight = 50" in far.config.read_text()
    assert "Restart to apply durability" in forebay(*operator, "config", "set", "durability=os").out
    assert forebay(*operator, "config", "unset", "mqtt.max_inflight", "durability").code == 0
    assert "max_inflight" not in far.config.read_text()
    assert forebay(*reader, "config", "get", "mqtt.max_inflight", "--set", "a=1").code == 2
    assert forebay(*reader, "config", "show", "--set", "a=1").code == 2


def test_remote_access_needs_the_pinned_ca_and_a_valid_token(far: Far, forebay: Forebay, tmp_path: Path) -> None:
    other = trustme.CA()
    other.cert_pem.write_to_path(tmp_path / "other.pem")
    token = ["--token-file", str(far.tokens[READ_ONLY])]
    for ca in (["--ca", str(tmp_path / "other.pem")], []):
        code, out, err = forebay("--url", far.url, *token, *ca, "status")
        assert (code, out) == (3, "")
        assert "certificate" in err and err.count("\n") == 1
    code, _, err = forebay("--url", far.url.replace("localhost", "127.0.0.1"), *token, "--ca", str(far.ca), "status")
    assert code == 3, "the certificate is for another name"
    code, _, err = forebay(*far.at("foreign"), "status")
    assert code == 1
    assert "the token is unknown or was revoked" in err


def test_unreachable_gateway_gives_exit_code_3(far: Far, forebay: Forebay) -> None:
    words = ["--url", f"https://localhost:{free_port()}", "--token-file", str(far.tokens[OPERATOR])]
    code, out, err = forebay(*words, "status")
    assert (code, out) == (3, "")
    assert err.count("\n") == 1


@pytest.mark.parametrize(
    ("words", "said"),
    [
        (("--url", "http://localhost:1"), "expected https://HOST:PORT"),
        (("--url", "localhost:1"), "expected https://HOST:PORT"),
        (("--url", "https://localhost:x"), "expected https://HOST:PORT"),
        (("--url", "https://user:secret@localhost"), "expected https://HOST:PORT"),
        (("--url", "https://localhost:1/page"), "expected https://HOST:PORT"),
        (("--url", "https://localhost:1"), "expected --token-file FILE as well"),
        (("--url", "https://localhost:1", "--token-file", "none"), "none: cannot be read"),
        (("--url", "https://localhost:1", "--token-file", "empty"), "expected a token on its first line"),
        (("--url", "https://localhost:1", "--token-file", "open"), "readable by other users: expected mode 600"),
        (("--url", "https://localhost:1", "--token-file", "good", "--ca", "none"), "--ca: TLS CA none"),
        (("--token-file", "good"), "expected --url"),
        (("--ca", "none"), "expected --url"),
    ],
)
def test_bad_usage_gives_a_one_line_error(forebay: Forebay, tmp_path: Path, words: tuple[str, ...], said: str) -> None:
    kept(tmp_path / "empty", "")
    kept(tmp_path / "good", "forebay-x")
    kept(tmp_path / "open", "forebay-x")
    os.chmod(tmp_path / "open", 0o644)
    code, out, err = forebay(*words, "status")
    assert (code, out) == (2, "")
    assert said in err and err.count("\n") == 1
    assert "secret" not in err or "https://user" in err


@pytest.mark.parametrize("mode", [0o640, 0o604])
def test_token_file_must_be_closed_to_the_group_and_to_others(tmp_path, mode):
    (tmp_path / "token").write_text(" t\r\nmore")
    (tmp_path / "token").chmod(0o600)
    found = at_url("https://[::1]/", tmp_path / "token", None)
    assert (found.url, found.authorization) == ("https://[::1]:443", "Bearer t")
    (tmp_path / "token").chmod(mode)
    with pytest.raises(UsageError, match="readable by other users"):
        at_url("https://[::1]", tmp_path / "token", None)


def test_download_that_ends_before_its_length_fails():
    response = urllib3.HTTPResponse(io.BytesIO(b"half"), {"Content-Length": "8"}, 200, preload_content=False)
    with pytest.raises(NoBrokerError, match="incomplete"):
        list(Remote("127.0.0.1", 1, "")._chunks(response, contextlib.ExitStack()))
