"""``forebay cert``."""

import json
from pathlib import Path

import pytest

from tests.support.process.command import Forebay
from tests.unit.gateway.cli.scripted import Scripted


def test_ca_is_created_and_issues_usable_certificates(forebay: Forebay, tmp_path: Path) -> None:
    code, out, _ = forebay("cert", "init", "--name", "Plant")
    assert code == 0
    assert out == 'tls.client_ca = "var/ca/ca.crt"\ntls.crl = "var/ca/ca.crl"\n'
    code, out, _ = forebay("cert", "issue", "gateway", "--server", "--host", "localhost", "--host", "127.0.0.1")
    assert (code, out) == (0, 'tls.cert = "var/ca/issued/gateway.crt"\ntls.key = "var/ca/issued/gateway.key"\n')
    assert forebay("cert", "issue", "plc-1", "--days", "30").out == (
        "certificate var/ca/issued/plc-1.crt, key var/ca/issued/plc-1.key\n"
    )
    assert forebay("cert", "renew", "gateway").out.startswith("tls.cert = ")
    assert forebay("cert", "revoke", "plc-1").out == "plc-1: 1 certificate revoked\n"
    rows = json.loads(forebay("cert", "list", "--json").out)
    assert [(row["name"], row["server"], bool(row["revoked"])) for row in rows] == [
        ("gateway", True, False),
        ("plc-1", False, True),
        ("gateway", True, False),
    ]
    table = forebay("cert", "list").out
    assert "localhost, 127.0.0.1" in table
    assert "revoked " in table
    settings = [f"tls.cert={tmp_path}/var/ca/issued/gateway.crt", f"tls.key={tmp_path}/var/ca/issued/gateway.key"]
    settings += [f"tls.client_ca={tmp_path}/var/ca/ca.crt", f"tls.crl={tmp_path}/var/ca/ca.crl"]
    options = [part for setting in [*settings, "listeners.mtls=127.0.0.1:0"] for part in ("--set", setting)]
    assert forebay("config", "check", *options).code == 0


def test_failures_give_a_one_line_error(forebay: Forebay, tmp_path: Path) -> None:
    assert forebay("cert", "issue", "plc-1") == (
        1,
        "",
        "forebay: var/ca: no certificate authority found (forebay cert init)\n",
    )
    assert forebay("cert", "init", "--dir", "here").code == 0
    assert (tmp_path / "here" / "ca.key").exists()
    assert forebay("cert", "init", "--dir", "here").err == "forebay: here: already contains a certificate authority\n"
    assert forebay("cert", "issue", "../x", "--dir", "here").code == 2
    assert forebay("cert", "issue", "x", "--host", "a b\u00fc", "--dir", "here").code == 2
    assert forebay("cert", "issue", "x", "--days", "0", "--dir", "here").code == 2


@pytest.mark.parametrize(
    ("words", "copied"), [("issue plc", True), ("issue web --server", False), ("renew plc", True), ("renew web", False)]
)
def test_only_the_key_of_a_client_leaves_a_remote_gateway(tmp_path, monkeypatch, words, copied):
    monkeypatch.chdir(tmp_path)
    answers = {
        f"certificates.{verb}": {"certificate": "public", "key": "secret"} for verb in ("issue", "renew", "download")
    }
    gateway = Scripted(
        answers | {"certificates.list": [{"name": "plc", "server": False}, {"name": "web", "server": True}]}
    )
    assert gateway.run(f"cert {words} --days 9").code == 0
    assert gateway.sent(f"certificates.{words.split()[0]}")[0]["days"] == 9
    assert [(key.read_text(), key.stat().st_mode & 0o777) for key in tmp_path.glob("*.key")] == [
        ("secret", 0o600)
    ] * copied


def test_download_keeps_the_key_private_and_overwrites_nothing(tmp_path):
    gateway = Scripted({"certificates.download": {"certificate": "public", "key": "private"}})
    assert [gateway.run(f"cert download plc --out {tmp_path}").code for _ in range(2)] == [0, 1]
    assert [(tmp_path / name).read_text() for name in ("plc.crt", "plc.key")] == ["public", "private"]
    assert ((tmp_path / "plc.key").stat().st_mode & 0o077, len(gateway.calls)) == (0, 1)


def test_local_folder_never_revokes_on_a_remote_gateway(tmp_path):
    assert "not allowed for a remote" in Scripted().run(f"cert revoke plc --dir {tmp_path}").err


@pytest.mark.parametrize(
    ("options", "warns"),
    [("-c f.toml", False), ("--dir var/ca", True)],
)
def test_revocation_warns_if_the_ca_is_not_the_gateways(forebay: Forebay, options: str, warns: bool) -> None:
    forebay("cert", "init")
    forebay("cert", "issue", "plc")
    Path("f.toml").write_text('tls.client_ca = "var/ca/ca.crt"')
    code, out, err = forebay("cert", "revoke", "plc", *options.split())
    assert (code, out, "tls.crl" in err) == (0, "plc: 1 certificate revoked\n", warns)
