"""Tests of ``forebay user`` and of the ways to supply a password."""

import json
import socket
from pathlib import Path

import pytest

from gateway.common.auth.passwords import Passwords
from gateway.common.auth.policy import Access
from tests.support.mqtt import wire_format as mqtt
from tests.support.mqtt.wire import Wire
from tests.support.process.command import Forebay
from tests.support.process.harness import Broker


def test_users_are_added_listed_and_removed(forebay: Forebay, tmp_path: Path) -> None:
    (tmp_path / "secret").write_bytes(b"from a file\r\nnot this\n")
    code, out, err = forebay("user", "add", "anna", "--password-file", "secret")
    assert (code, out, f"using {tmp_path}/var/passwd" in err) == (0, "anna: added with the role device\n", True)
    assert Passwords(tmp_path / "var" / "passwd").verify("anna", b"from a file")
    assert forebay("user", "add", "anna", "--password-file", "-", stdin=b"typed\n").out == "anna: password changed\n"
    assert Passwords(tmp_path / "var" / "passwd").verify("anna", b"typed")
    assert forebay("user", "list").out == "anna (device)\n"
    assert forebay("user", "remove", "anna").out == "anna: removed\n"
    assert forebay("user", "list") == (0, "", "")
    assert forebay("user", "remove", "anna") == (1, "", 'forebay: var/passwd: no user "anna"\n')


def test_password_is_read_from_the_environment(
    forebay: Forebay, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("FOREBAY_PASSWORD", "hush")
    assert forebay("user", "add", "anna", "--data-dir", "d") == (0, "anna: added with the role device\n", "")
    assert Passwords(tmp_path / "d" / "passwd").verify("anna", b"hush")


def test_missing_password_source_is_a_usage_error(forebay: Forebay) -> None:
    code, _, err = forebay("user", "add", "anna")
    assert code == 2
    assert (
        err == "forebay: no terminal to ask for a password: expected --password-file, FOREBAY_PASSWORD or --generate\n"
    )
    assert forebay("user", "add", "anna", "--password-file", "none").err == (
        "forebay: none: cannot be read: No such file or directory\n"
    )
    code, out, err = forebay("user", "add", "a:b", "--password-file", "-", stdin=b"x")
    assert (code, out, err.count("\n")) == (2, "", 1)


def test_damaged_lines_are_reported(forebay: Forebay, tmp_path: Path) -> None:
    (tmp_path / "passwd").write_text("rubbish\n")
    code, out, err = forebay("user", "list", "--data-dir", ".")
    assert (code, out) == (0, "")
    assert err == "forebay: passwd: line 1: not NAME:$argon2id$...; line ignored\n"


def test_roles_are_assigned_and_removed(forebay: Forebay, tmp_path: Path) -> None:
    assert forebay("user", "add", "anna", "--role", "device", "--password-file", "-", stdin=b"x").code == 0
    assert forebay("user", "role", "plc-1", "application").out == "plc-1: application\n"
    assert Access(tmp_path / "var" / "access.toml").roles == {"anna": "device", "plc-1": "application"}
    assert forebay("user", "list").out == "anna (device)\nplc-1 (application)\n"
    assert json.loads(forebay("user", "list", "--json").out) == [
        {"user": "anna", "role": "device", "password": True, "unrestricted": False},
        {"user": "plc-1", "role": "application", "password": False, "unrestricted": False},
    ]
    assert forebay("user", "role", "anna", "packer") == (
        2,
        "",
        "forebay: --role packer: expected one of admin, application, device, none, operator, sparkplug-host, viewer\n",
    )
    assert forebay("acl", "allow", "read", "pack/#", "--role", "packer").code == 0
    assert forebay("user", "role", "anna", "packer").code == 0
    assert forebay("user", "remove", "anna").code == 0
    assert forebay("user", "role", "plc-1", "none").out == "plc-1: no role\n"
    assert forebay("user", "role", "plc-1", "device").code == 0
    assert forebay("user", "remove", "plc-1").out == "plc-1: removed\n", "it has no password"
    assert Access(tmp_path / "var" / "access.toml").roles == {}


def test_user_is_not_added_if_the_role_is_unknown(forebay: Forebay) -> None:
    assert forebay("user", "add", "anna", "--role", "nosuch", "--password-file", "-", stdin=b"x").code == 2
    assert forebay("user", "list").out == ""


def test_failed_add_assigns_no_role(forebay: Forebay) -> None:
    assert forebay("user", "add", "eve", "--role", "operator", "--password-file", "-", stdin=b"\n").code == 2
    assert forebay("user", "add", "a:b", "--role", "operator", "--password-file", "-", stdin=b"x").code == 2
    assert forebay("user", "list").out == ""


def test_bans_are_added_listed_and_lifted(forebay: Forebay) -> None:
    assert forebay("user", "ban", "eve").out == "eve: banned\n"
    assert forebay("user", "ban", "--client-id", "c-*").code == 0
    assert forebay("user", "ban", "--address", "10.0.0.7/24").out == "10.0.0.0/24: banned\n"
    assert forebay("user", "ban", "--address", "10.0.0.0/24").code == 0
    assert forebay("user", "bans").out == "username eve\nclient_id c-*\naddress 10.0.0.0/24\n"
    assert forebay("user", "unban", "--address", "10.0.0.0/24").out == "10.0.0.0/24: no longer banned\n"
    assert json.loads(forebay("user", "bans", "--json").out) == [{"username": "eve"}, {"client_id": "c-*"}]
    for arguments, error in (
        (("ban",), "expected one of a user, --client-id and --address"),
        (("ban", "a", "--client-id", "b"), "expected one of a user, --client-id and --address"),
        (("ban", "--address", "x"), "--address x: expected an address or network such as 10.0.0.0/24"),
        (("unban", "adam"), "adam: expected a username in forebay user bans"),
    ):
        assert forebay("user", *arguments) == (2, "", f"forebay: {error}\n")


def test_flapping_ban_is_listed_and_can_be_lifted(forebay: Forebay, tmp_path: Path) -> None:
    data = ("--data-dir", str(tmp_path / "data"))
    rule = {"flapping_detect.enable": True, "flapping_detect.max_count": 3, "flapping_detect.ban_time": "1h"}
    with Broker(tmp_path / "data", rule) as broker:
        assert forebay("user", "bans", *data).out == ""
        for _ in range(3):
            Wire.connect(broker.port, "restless", clean=False).close()
        with Wire.connect(broker.port, "calm"), socket.create_connection(("127.0.0.1", broker.port), 30) as sock:
            sock.sendall(mqtt.connect("restless", 5))
            assert sock.recv(100)[3] == 0x8A
            (row,) = json.loads(forebay("user", "bans", "--json", *data).out)
            assert row["client_id"] == "restless" and 3500 < row["left_s"] <= 3600
            assert forebay("user", "bans", *data).out.startswith("client_id restless flapping from 127.0.0.1:")
            assert "restless has connected more than 3 times within 60 s" in broker.log()
            out = forebay("user", "unban", "--client-id", "restless", *data).out
            assert out == "restless: no longer banned\n"
            assert forebay("user", "bans", *data).out == ""
            assert forebay("user", "unban", "--client-id", "restless", *data).code == 2
            Wire.connect(broker.port, "restless").close()
    with Broker(tmp_path / "data", rule) as broker:
        for _ in range(3):
            Wire.connect(broker.port, "restless").close()


def test_a_generated_password_is_printed_and_works(forebay: Forebay, tmp_path: Path) -> None:
    told = json.loads(forebay("user", "add", "plc", "--generate", "--json").out)
    assert Passwords(tmp_path / "var" / "passwd").verify("plc", told["password"].encode())
    assert "m=8,t=1" in (tmp_path / "var" / "passwd").read_text()
    assert forebay("user", "add", "plc", "--generate", "--password-file", "x").code == 2


def test_short_admin_password_is_refused_from_a_script_and_at_the_prompt(
    forebay: Forebay, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    code, _, err = forebay("user", "add", "boss", "--role", "admin", "--password-file", "-", stdin=b"1\n")
    assert code == 2 and "at least 8 characters for an admin" in err
    assert forebay("user", "add", "boss", "--role", "admin", "--password-file", "-", stdin=b"12345678").code == 0
    monkeypatch.setattr("gateway.cli.security.user.read_password", lambda *_, twice: b"2")
    code, _, err = forebay("user", "add", "boss")
    assert code == 2 and "at least 8 characters for an admin" in err
    assert Passwords(tmp_path / "var" / "passwd").verify("boss", b"12345678")
