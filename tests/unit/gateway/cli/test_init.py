"""``forebay init`` gives its user a role, and says what the user may do."""

import os

import pytest

from gateway.cli.common.account import let_broker_read
from gateway.cli.init import PERMISSIONS
from gateway.common.base.acl import ROLES
from gateway.common.settings.table import SettingsOrigins
from tests.support.process.command import Forebay
from tests.support.process.harness import free_port


@pytest.mark.parametrize(
    ("options", "said", "denied"),
    [(("--role", "none"), "none: it may publish and read everything", 0), ((), "device: ", 1)],
)
def test_summary_matches_the_permissions(forebay: Forebay, options: tuple[str, ...], said: str, denied: int) -> None:
    ports = ("--port", str(free_port()), "--tls-port", str(free_port()))
    assert f"Role      {said}" in forebay("init", "--bind", "127.0.0.1", *ports, *options).out
    assert forebay("acl", "check", "write", "spBv1.0/G/DCMD/N/D", "--user", "plc").code == denied


def test_gateway_gets_its_name(forebay: Forebay) -> None:
    ports = ("--port", str(free_port()), "--tls-port", str(free_port()))
    assert "Name      lyon/line-4" in forebay("init", "--bind", "127.0.0.1", *ports, "--name", "lyon/line-4").out
    assert 'name = "lyon/line-4"' in forebay("config", "show").out


def test_every_built_in_role_is_described() -> None:
    assert PERMISSIONS.keys() == {*ROLES, "admin"}


def test_relative_data_dir_gives_no_warning(forebay: Forebay) -> None:
    ports = ("--port", str(free_port()), "--tls-port", str(free_port()))
    code, _, err = forebay("init", "--bind", "127.0.0.1", *ports, "--data-dir", "data")
    assert (code, err) == (0, "")


def test_folders_are_private_before_the_first_run(forebay: Forebay, tmp_path) -> None:
    ports = ("--port", str(free_port()), "--tls-port", str(free_port()))
    config, data = ("--config", str(tmp_path / "new.toml")), tmp_path / "new-data"
    assert forebay("init", "--bind", "127.0.0.1", *ports, *config, "--data-dir", str(data)).code == 0
    (tmp_path / "ca.crt").write_bytes((data / "ca/ca.crt").read_bytes())
    output = ("influxdb", "db", f"https://127.0.0.1:{free_port()}", "--database", "plant", "--topic", "#")
    assert forebay("output", "add", *output, *config).code == 0
    assert forebay("output", "set", "db", "--tls-ca", str(tmp_path / "ca.crt"), *config).code == 0
    modes = {path.name: path.stat().st_mode & 0o777 for path in [data, *data.rglob("*")] if path.is_dir()}
    assert {"ca", "certs"} <= modes.keys() and set(modes.values()) == {0o700}
    assert forebay("output", "list", *config).out.splitlines()[-1] == "link of db: encrypted and verified"


def test_new_settings_are_private(forebay: Forebay, tmp_path) -> None:
    ports = ("--port", str(free_port()), "--tls-port", str(free_port()))
    assert forebay("init", "--bind", "127.0.0.1", *ports, "--config", str(tmp_path / "new.toml")).code == 0
    assert (tmp_path / "new.toml").stat().st_mode & 0o077 == 0


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can give away a folder")
def test_private_settings_of_root_are_opened_to_the_group_of_the_broker(tmp_path) -> None:
    file, data = tmp_path / "new.toml", tmp_path / "own"
    data.mkdir()
    os.chown(data, 54321, 54322)
    file.touch(0o600)
    file.write_text(f'data_dir = "{data}"\n')
    let_broker_read(file, SettingsOrigins(file))
    assert (file.stat().st_uid, file.stat().st_gid, file.stat().st_mode & 0o777) == (0, 54322, 0o640)


@pytest.mark.parametrize(
    ("options", "error"), [(("--port", "8883"), "different ports"), (("--role", "boss"), "expected one of")]
)
def test_a_wrong_option_leaves_no_settings_and_no_ca(forebay, tmp_path, options, error):
    code, _, err = forebay("init", "--config", "new.toml", "--data-dir", "data", "--bind", "127.0.0.1", *options)
    assert code == 2 and error in err
    assert not (tmp_path / "new.toml").exists() and not (tmp_path / "data/ca").exists()


def test_a_refusal_keeps_an_existing_settings_file(forebay, tmp_path):
    (tmp_path / "old.toml").write_text("nonsense = 1\n")
    assert forebay("init", "--config", "old.toml", "--data-dir", "data", "--bind", "127.0.0.1").code == 2
    assert (tmp_path / "old.toml").read_text() == "nonsense = 1\n"


def test_settings_of_another_user_need_the_config_option(forebay, tmp_path, monkeypatch):
    file = tmp_path / "forebay.toml"
    file.touch()
    if os.getuid() == 0:
        os.chown(file, 54321, -1)
    else:
        monkeypatch.setattr(os, "getuid", lambda: 54321)
    monkeypatch.delenv("SUDO_UID", raising=False)
    ports = ("--port", str(free_port()), "--tls-port", str(free_port()))
    words = ("init", "--data-dir", "data", "--bind", "127.0.0.1", *ports)
    code, _, err = forebay(*words)
    assert code == 1 and "belongs to another user" in err
    assert not file.read_text() and not (tmp_path / "data").exists()
    assert forebay(*words, "--config", str(file)).code == 0
