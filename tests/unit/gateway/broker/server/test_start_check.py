"""Which ports and files would keep the gateway from starting."""

import errno

import pytest

from gateway.broker.net.binding import ListenError
from gateway.broker.server import start_check
from gateway.broker.server.start_check import NO_SUCH_ADDRESS, Problem, added, after_restore, problems, unavailable
from gateway.common.settings.ports import Port
from gateway.common.settings.realm_kinds import RealmRow
from gateway.common.settings.table import Settings
from tests.support.mqtt.mosquitto_files import hashed

MQTT, WEB = Port("listen", "localhost", 1), Port("http.listen", "localhost", 1)


@pytest.mark.parametrize(
    ("port", "code", "own", "expected"),
    [
        (MQTT, errno.EADDRINUSE, [MQTT, WEB], []),
        (MQTT, errno.EADDRINUSE, [WEB], [(False, "")]),
        (MQTT, errno.EADDRINUSE, [MQTT._replace(number=2)], [(False, "")]),
        (MQTT, errno.EADDRNOTAVAIL, [MQTT._replace(host="")], []),
        (MQTT, errno.EADDRNOTAVAIL, [MQTT], [(False, NO_SUCH_ADDRESS)]),
        (WEB, errno.EADDRNOTAVAIL, [], [(True, NO_SUCH_ADDRESS)]),
        (MQTT, errno.EACCES, [], []),
        (WEB, errno.EACCES, [], [(False, "")]),
    ],
)
def test_port_is_no_problem_if_the_gateway_or_systemd_has_it(tmp_path, monkeypatch, port, code, own, expected):
    def refuse(*_):
        raise ListenError from OSError(code, "")

    monkeypatch.setattr(start_check, "bind", refuse)
    monkeypatch.setattr(start_check, "_SYSTEMD", tmp_path)
    assert [(problem.can_pass, problem.cause) for problem in unavailable([port], own)] == expected


@pytest.mark.parametrize(
    ("name", "path", "text", "can_pass"),
    [
        ("data_dir", "file/data", "not a folder", False),
        ("listeners_unix", "file", "not a socket", False),
        ("listeners_unix", "no/socket", "no such folder", False),
        ("password_file", "file", "not a password file", False),
        ("password_file", "", "not a regular file", False),
        ("tls_crl", "no", "no such file", True),
        ("import_mosquitto_db", "file", "not a mosquitto", False),
        ("import_mosquitto_db", "no", "cannot be read", False),
    ],
)
def test_bad_path_is_a_problem_only_for_the_change_that_adds_it(tmp_path, name, path, text, can_pass):
    (tmp_path / "file").write_text("nonsense\n")
    new = Settings(**{"data_dir": tmp_path, name: tmp_path / path})
    first = added(Settings(data_dir=tmp_path), new, None)[0]
    assert text in first.text and first.can_pass == can_pass
    assert added(new, new, None) == []


@pytest.mark.parametrize(
    ("name", "text", "can_pass"), [("", "not a regular file", False), ("absent", "there is no such file", True)]
)
def test_password_file_of_a_realm_is_checked(tmp_path, name, text, can_pass):
    rows = [RealmRow(name="a", listeners=[]), RealmRow(name="b", listeners=[], password_file=tmp_path / name)]
    assert problems(Settings(data_dir=tmp_path, realm=rows), None) == [
        Problem("realm", f"{tmp_path / name}: {text}", can_pass=can_pass)
    ]


def test_restore_tolerates_a_finished_import_a_new_socket_and_one_bad_user(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "users").write_text(f"nonsense\nann:{hashed('x')}\n")
    file = tmp_path / "forebay.toml"
    file.write_text('data_dir = "."\npassword_file = "users"\nlisteners.unix = "new"\nimport.mosquitto_db = "gone"')
    assert after_restore(file) == []
