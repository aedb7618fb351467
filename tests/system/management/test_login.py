"""Logins, roles, commands on several gateways, and changes that could lock out the admin who makes them."""

import json
import stat
from pathlib import Path

from tests.support.process.command import Forebay
from tests.support.process.harness import free_port
from tests.support.process.managed_gateway import PASSWORD, Managed, managed
from tests.support.process.waiting import wait_for

SECRET = PASSWORD.encode()


def test_setup_code_works_once_and_only_with_the_verified_gateway(forebay: Forebay, tmp_path: Path) -> None:
    with managed() as gateway:
        first = gateway.login("gw", "--setup-code", gateway.code.lower())
        wrong = [("00:" * 32)[:-1] if word == gateway.fingerprint else word for word in first]
        code, _, err = forebay(*wrong, stdin=SECRET)
        assert code == 1 and "no password was sent" in err
        assert "at least 8 characters" in forebay(*first, stdin=b"short").err
        assert (
            "wrong user, password or setup code" in forebay(*gateway.login("gw", "--setup-code", "A"), stdin=SECRET).err
        )
        assert forebay("gateways").out == ""
        assert forebay(*first, stdin=SECRET).code == 0
        saved = list((tmp_path / "config/forebay/gateways").iterdir())
        assert {(path.name, stat.S_IMODE(path.stat().st_mode)) for path in saved} == {
            ("gw.json", 0o600),
            ("gw.crt", 0o600),
        }
        assert forebay("user", "list", "--gateway", "gw").out == "admin (admin)\n"
        assert forebay(*first, "--user", "second", stdin=SECRET).code == 1
        (tmp_path / "password").write_bytes(SECRET)
        asking = ["login", f"localhost:{gateway.https}", "--password-file", "password"]
        assert forebay(*asking, stdin=b"n\n").code == 1
        code, out, err = forebay(*asking, stdin=b"y\nadmin\n")
        assert code == 0 and gateway.fingerprint in err and "as admin (admin)" in out
        token = (tmp_path / "config/forebay/gateways/gw.json").read_bytes()
        assert forebay("logout", "gw").code == 0
        (tmp_path / "config/forebay/gateways/gw.json").write_bytes(token)
        (tmp_path / "config/forebay/gateways/gw.crt").write_bytes(gateway.ca.read_bytes())
        assert "revoked; run forebay login again" in forebay("--gateway", "gw", "status").err


def test_a_login_has_the_current_role_of_its_user(gateway: Managed, forebay: Forebay) -> None:
    def admin(*words: str, stdin: bytes = b"") -> None:
        assert forebay("--gateway", "gw", *words, stdin=stdin).code == 0

    admin("user", "add", "plc", "--role", "operator", "--password-file", "-", stdin=SECRET)
    assert forebay(*gateway.login("plc", "--user", "plc"), stdin=SECRET).code == 0
    assert forebay("--gateway", "plc", "config", "set", "mqtt.max_inflight=50").code == 0
    data, before = gateway.system.data_dir, gateway.files()
    uplink = ["uplink", "add", "up", "mqtt://127.0.0.1:1", "--out", "a", "--set", "user=u", "--set"]
    for words in (
        ["backup", "x"],
        ["user", "role", "plc", "admin"],
        ["config", "set", f"password_file={gateway.system.config}"],
        ["config", "set", "data_dir=elsewhere"],
        ["config", "set", 'mapping=[{name="m", topic="a/#", group="g", node="n"}]'],
        [*uplink, f"password_file={data}/web.key"],
        [*uplink, f"password_file={data}/certs/../passwd"],
        [*uplink, f"password_file={gateway.system.config}"],
    ):
        code, _, err = forebay("--gateway", "plc", *words)
        assert code == 1 and "requires the admin role" in err, words
    assert gateway.files() == before
    assert "the user plc from 127.0.0.1: users.set_role (refused)" in forebay("--gateway", "gw", "audit").out
    assert "the only admin" in forebay("--gateway", "gw", "user", "remove", "admin").err
    assert "the only admin" in forebay("--gateway", "gw", "user", "role", "admin", "operator").err
    admin("user", "role", "plc", "admin")
    assert forebay("--gateway", "plc", "user", "list").code == 0
    admin("user", "role", "plc", "device")
    assert forebay("--gateway", "plc", "status").code == 1
    admin("user", "add", "plc", "--password-file", "-", stdin=b"another password")
    admin("user", "role", "plc", "operator")
    assert forebay("--gateway", "plc", "status").code == 1


def test_command_runs_on_several_gateways_and_reports_each_result(
    gateway: Managed, forebay: Forebay, tmp_path: Path
) -> None:
    with managed(with_root_service=False) as other:
        assert forebay(*other.login("two", "--setup-code", other.code), stdin=SECRET).code == 0
        add = ["user", "add", "plc", "--password-file", "-"]
        assert "no such login" in forebay("--gateway", "gw,tow", *add, stdin=SECRET).err
        assert forebay("--gateway", "gw", *add, "--gateway=two", stdin=SECRET).out == (
            "== gw ==\nplc: added with the role device\n== two ==\nplc: added with the role device\n"
        )
        assert forebay("--gateway", "gw,two", "cert", "ca", "{gateway}.crt").code == 0
        assert (tmp_path / "two.crt").read_text() == other.ca.read_text() != (tmp_path / "gw.crt").read_text()
        assert "listening on" in forebay("--gateway", "two", "logs").out, "without a journal, the broker's own lines"
    wait_for(lambda: forebay("--gateway", "two", "time", "show").code == 3, "its web process is still running")
    code, out, _ = forebay("--gateway", "two,gw", "user", "bans", "--json")
    assert (code, json.loads(out)) == (
        3,
        {"two": {"exit_code": 3, "result": None}, "gw": {"exit_code": 0, "result": []}},
    )


def test_listener_change_is_reverted_unless_the_gateway_stays_reachable(gateway: Managed, forebay: Forebay) -> None:
    def change(assignment: str):
        return forebay("--gateway", "gw", "config", "set", assignment)

    config, port = gateway.system.config, free_port()
    code, _, err = change(f"http.listen_tls=127.0.0.1:{port}")
    assert code == 0 and f"now at https://127.0.0.1:{port}" in err
    assert change("http.confirm_within=4").code == 0
    good = config.read_text()
    code, _, err = change("tls.cert=missing.pem")
    assert code == 1 and "missing.pem" in err and config.read_text() == good
    code, _, err = change(f"http.listen_tls=192.0.2.1:{port}")  # this machine cannot bind that address
    assert code == 1 and "They revert" in err
    gateway.broker.kill9()  # the pending change is on disk
    gateway.broker.start()
    wait_for(lambda: forebay("--gateway", "gw", "status").code == 0, "the change was not reverted", 90)
    assert f"127.0.0.1:{port}" in config.read_text()
