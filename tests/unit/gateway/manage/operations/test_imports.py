"""What an import from mosquitto keeps of the gateway."""

import io
from unittest.mock import create_autospec

import pytest

from gateway.common.auth.passwords import Passwords, generate
from gateway.common.errors import RefusedError
from gateway.common.installation import privileged
from gateway.common.settings.table import Settings
from gateway.manage.operations import acl, imports, users
from tests.support.mqtt.mosquitto_db import Writer
from tests.support.mqtt.mosquitto_files import hashed
from tests.unit.gateway.manage.prepared import prepared, session


def test_imported_user_neither_replaces_a_local_one_nor_inherits_rights(tmp_path):
    gateway, theirs = prepared(tmp_path), tmp_path / "theirs"
    for name in ("local", "certified", "plc1", "denied"):
        Passwords(theirs).add(name, generate())
    users.add.function(gateway, "local", generate=True)
    users.set_role.function(gateway, "certified", "admin")
    acl.add.function(gateway, "allow", "read", "a", "plc*")
    acl.add.function(gateway, "deny", "read", "a", "denied")
    acl.add.function(gateway, "allow", "read", "a", role="device")
    assert list(imports._new_users(gateway, theirs.read_bytes(), keep_users=True)) == ["denied"]


@pytest.mark.parametrize(
    ("values", "is_kept"),
    [
        ({}, True),
        ({"listen": ["127.0.0.1:1883"]}, False),
        ({"listen": ["0.0.0.0:8883"]}, False),
        ({"tls.cert": "c"}, False),
        ({"realm": []}, False),
    ],
)
def test_tls_listener_stays_only_if_it_admits_nobody_new(values, is_kept):
    changes = imports._changes(Settings(listeners_tls=[("0.0.0.0", 8883)]), {"listen": ["0.0.0.0:1883"]} | values, {})
    assert changes["listeners.tls"] == (["0.0.0.0:8883"] if is_kept else None)
    assert changes["allow_anonymous"] is None
    assert ("tls.client_ca" in changes) == ("tls.cert" in values)


def test_own_uplinks_stay_and_a_repeated_import_doubles_none():
    present = {"uplink": [{"name": "own"}, {"name": "bridge"}]}
    assert imports._changes(Settings(), {"uplink": [{"name": "bridge"}]}, present)["uplink"] == present["uplink"]
    with pytest.raises(RefusedError, match="uplink named own"):
        imports._changes(Settings(), {"uplink": [{"name": "own", "user": "u"}]}, present)


def test_failed_import_deletes_only_its_own_files(tmp_path):
    gateway, files = prepared(tmp_path), {"1-a": b"a", "2-b": b"b"}
    with imports._stored(gateway, {"tls.cert": "1-a"}, files, keep=True) as first:
        pass
    with pytest.raises(RefusedError), imports._stored(gateway, {"tls.cert": "1-a", "tls.key": "2-b"}, files, keep=True):
        raise RefusedError
    assert [str(path) for path in tmp_path.glob("certs/import-*")] == [first["tls.cert"]]


@pytest.fixture
def upload(monkeypatch):
    """An archive with the user and the session ``plc``, for a gateway without the privileged helper."""
    writer = Writer()
    writer.client("plc")
    values = {"password_file": "1-users", "import.mosquitto_db": "2-db"}
    files = {"1-users": f"plc:{hashed('x')}\n".encode(), "2-db": bytes(writer.data)}
    monkeypatch.setattr(imports.archive, "read", lambda _: (dict(values), files))
    monkeypatch.setattr(
        privileged, "restart", create_autospec(privileged.restart, side_effect=privileged.PrivilegedError("none"))
    )
    return io.BytesIO()


EMPTY_BROKER = {
    "status": {"store": {"used_bytes": 0}},
    "has_import": False,
    "sessions": [session("plc")],
    "restart": True,
}


def test_import_restarts_without_a_reload_and_can_be_tried_and_repeated(tmp_path, upload):
    gateway = prepared(tmp_path, **EMPTY_BROKER)
    for dry_run in (True, False, False):
        assert imports.mosquitto.function(gateway, upload, dry_run=dry_run)["users"] == ["plc"]
        effects = ["restart" in gateway.asked, gateway.settings.passwords.exists(), (tmp_path / "certs").exists()]
        assert effects == [not dry_run] * 3
    assert "reload" not in gateway.asked and gateway.settings.import_mosquitto_db.exists()


@pytest.mark.parametrize(
    ("text", "answers", "reason"),
    [
        ("", {"has_import": True}, "only once"),
        ("", {"status": {"store": {"used_bytes": 1 << 50}}}, "does not fit"),
        ("", {"sessions": [session("plc", queue_messages=1, inflight=2)]}, "with 3 queued"),
        ('acl = [{allow = "read", topic = "a"}]', {}, "its own acl"),
    ],
)
def test_import_that_would_lose_messages_or_rules_changes_nothing(tmp_path, upload, text, answers, reason):
    gateway = prepared(tmp_path, text, **EMPTY_BROKER | answers)
    with pytest.raises(RefusedError, match=reason):
        imports.mosquitto.function(gateway, upload)
    assert not (tmp_path / "certs").exists() and not gateway.settings.passwords.exists()
