"""An operator must not send the gateway's secrets to another host."""

import errno
from pathlib import Path

import pytest
import trustme

from gateway.broker.net.binding import ListenError
from gateway.broker.server import listener_trial, start_check
from gateway.common.errors import ForbiddenError, RefusedError
from gateway.common.settings.table import SettingsError, SettingsOrigins
from gateway.manage.gateway import Caller, Gateway
from gateway.manage.operations import collectors, config, users
from tests.unit.gateway.manage.prepared import REMOTE, prepared


def gateway_in(folder: Path, role: str) -> Gateway:
    file = folder / "forebay.toml"
    if not file.exists():
        (folder / "data").mkdir()
        file.write_text(f'data_dir = "{folder}/data"\n')
    return Gateway(SettingsOrigins(file), Caller("the user ann", role, "ann", "10.0.0.5"), lambda _: None)


def uplink(password_file: object, port: int = 1, **more: object) -> dict[str, object]:
    row = {"name": "up", "addresses": [f"mqtt://127.0.0.1:{port}"], "rules": [{"direction": "out", "filter": "a"}]}
    return {"uplink": [row | {"user": "u", "password_file": str(password_file), **more}]}


@pytest.mark.parametrize(
    "name",
    [
        "forebay.toml.before-restore",
        "forebay.toml.history/1.toml",
        "keys/../keys/keys_cloud",
        "mounted/web.key",
        "data/certs/card-cloud.txt",
    ],
)
def test_alternative_paths_to_a_secret_file_are_refused(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, name: str
) -> None:
    gateway = gateway_in(tmp_path, "operator")
    (tmp_path / "keys").mkdir()
    monkeypatch.setenv("CREDENTIALS_DIRECTORY", str(tmp_path / "keys"))
    stat = Path.stat  # a bind mount is a second path to one inode, which resolving does not reveal
    mounts = {tmp_path / "mounted": tmp_path / "data"}
    monkeypatch.setattr(Path, "stat", lambda path, **more: stat(mounts.get(path, path), **more))
    with pytest.raises(ForbiddenError):
        config.change.function(gateway, uplink(tmp_path / name))
    config.change.function(
        gateway, uplink(tmp_path / "cloud.password") | {"tls.client_ca": f"{tmp_path}/data/certs/ca.crt"}
    )


def test_operator_cannot_redirect_a_configured_secret_to_another_peer(tmp_path: Path) -> None:
    secret = tmp_path / "data/cloud.password"
    engine = {"application_log.engine_user": "u", "application_log.engine_password_file": str(secret)}
    config.change.function(gateway_in(tmp_path, "admin"), uplink(secret) | engine)
    gateway = gateway_in(tmp_path, "operator")
    config.change.function(gateway, uplink(secret, max_rate=5))
    for change in (
        uplink(secret, port=2),
        uplink(secret, proxy="http://127.0.0.1:2"),
        {"application_log.nats.servers": ["nats://127.0.0.1:2"]},
    ):
        with pytest.raises(ForbiddenError):
            config.change.function(gateway, change)


def test_a_path_in_the_home_of_an_unknown_user_is_invalid(tmp_path: Path) -> None:
    with pytest.raises(SettingsError, match="expected a path"):
        config.change.function(gateway_in(tmp_path, "operator"), {"tls.crl": "~no-such-user/x"})


def test_removing_a_collector_keeps_an_admin_of_that_name(tmp_path: Path) -> None:
    collectors.add.function(gateway_in(tmp_path, "admin"), "telegraf", "ann", ["a/#"])
    users.set_role.function(gateway_in(tmp_path, "admin"), "ann", "admin")
    collectors.remove.function(gateway_in(tmp_path, "admin"), "ann")
    assert collectors.list_.function(gateway_in(tmp_path, "admin")) == []
    assert users.list_.function(gateway_in(tmp_path, "admin")) == [
        {"user": "ann", "role": "admin", "password": True, "unrestricted": False}
    ]


def test_a_change_that_cannot_be_written_leaves_no_trial(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """A trial that was left would later revert somebody else's change."""

    def full_disk(*_: object) -> None:
        raise OSError(errno.ENOSPC, "No space left on device")

    gateway = gateway_in(tmp_path, "admin")
    monkeypatch.setattr("gateway.common.settings.file.rename_durably", full_disk)
    with pytest.raises(SettingsError, match="cannot be written"):
        config.change.function(gateway, {"tls.min_version": "1.3"})
    assert listener_trial.pending(tmp_path / "data") == ""


def test_each_management_listener_must_keep_an_address(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def bind(host: str, port: int) -> list[object]:
        if host == "127.0.0.2":
            raise ListenError(f"{host}:{port}") from OSError(errno.EADDRNOTAVAIL, "")
        return []

    gateway = gateway_in(tmp_path, "admin")
    gateway.caller = Caller("root", "admin")  # a local change has no trial
    monkeypatch.setattr(start_check, "bind", bind)
    identity = str(tmp_path / "identity.pem")
    trustme.CA().issue_cert("localhost").private_key_and_cert_chain_pem.write_to_path(identity)
    plain = {"http.listen": ["127.0.0.2:8001", "127.0.0.1:8001"], "tls.cert": identity, "tls.key": identity}
    with pytest.raises(RefusedError, match=r"http\.listen_tls: 127\.0\.0\.2:8002"):
        config.change.function(gateway, plain | {"http.listen_tls": ["127.0.0.2:8002"]})
    config.change.function(gateway, plain | {"http.listen_tls": ["127.0.0.2:8002", "127.0.0.1:8002"]})


@pytest.mark.parametrize("was_refused", [False, True])
def test_refused_change_is_undone_unless_the_file_was_refused_before(tmp_path: Path, was_refused: bool) -> None:
    def reload():
        if was_refused or "max_inflight" in gateway.settings_file.read_text():
            raise RefusedError("unusable")
        return []

    gateway = prepared(tmp_path, reload=reload)
    if was_refused:
        assert config.change.function(gateway, {"mqtt.max_inflight": 7})["fault"] == "unusable"
    else:
        with pytest.raises(RefusedError, match="unusable"):
            config.change.function(gateway, {"mqtt.max_inflight": 7})
    assert ("max_inflight" in gateway.settings_file.read_text()) == was_refused


def test_remote_admin_cannot_switch_to_a_password_file_without_an_admin(tmp_path: Path) -> None:
    gateway = gateway_in(tmp_path, "admin")
    users.add.function(gateway, "ann", role="admin", generate=True)
    (tmp_path / "empty").touch()
    with pytest.raises(RefusedError, match="no admin could log in"):
        config.change.function(gateway, {"password_file": str(tmp_path / "empty")})


def test_operator_can_neither_send_nor_repair_the_settings_file(tmp_path):
    gateway = gateway_in(tmp_path, "operator")
    with pytest.raises(ForbiddenError, match="in a setting"):
        config.change.function(gateway, uplink(gateway.settings_file))
    gateway.settings_file.write_text(gateway.settings_file.read_text() + 'durability = "x"')
    with pytest.raises(ForbiddenError, match="repairing"):
        config.change.function(gateway, {"durability": "os"})


def test_remote_change_of_the_listener_is_on_trial_only_if_the_broker_takes_it(tmp_path):
    with pytest.raises(RefusedError, match="why"):
        config.change.function(
            prepared(tmp_path, caller=REMOTE, reload=RefusedError("why")), {"tls.min_version": "1.3"}
        )
    assert not listener_trial.pending(tmp_path)
    gateway = prepared(tmp_path, caller=REMOTE, reload=[])
    saved = config.change.function(gateway, {"tls.min_version": "1.3"})
    assert listener_trial.pending(tmp_path) and saved["confirm_within_s"] == gateway.settings.http_confirm_within


def test_setting_that_would_prevent_the_next_start_is_refused(tmp_path):
    with pytest.raises(RefusedError, match="no such folder"):
        config.change.function(prepared(tmp_path), {"listeners.unix": f"{tmp_path}/absent/socket"})
