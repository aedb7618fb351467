"""The listener and authentication settings."""

from pathlib import Path

import pytest

from gateway.common.base.acl import READ, Rule
from gateway.common.settings.table import SettingsError, SettingsOrigins, as_toml, load


def test_acl_rules_are_read_from_the_file_environment_and_set_option(tmp_path: Path) -> None:
    path = tmp_path / "f.toml"
    path.write_text('[[acl]]\nallow = "read"\ntopic = "a/#"\n')
    assert load(SettingsOrigins(path), {}).acl == [Rule(True, READ, "a/#")]
    assert load(SettingsOrigins(path), {"FOREBAY_ACL": "allow read b"}).acl == [Rule(True, READ, "b")]
    settings = load(SettingsOrigins(path, ("acl=deny read c;role=x",)), {})
    assert settings.acl == [Rule(False, READ, "c", role="x")]
    limits = settings.limits()
    assert limits.acl is not None
    assert limits.acl.closed
    assert load(SettingsOrigins(), {}).limits().acl is None
    assert list(as_toml(settings, ["acl"])) == ['acl = [{ deny = "read", topic = "c", role = "x" }]']


def test_error_names_the_invalid_acl_rule(tmp_path: Path) -> None:
    path = tmp_path / "f.toml"
    path.write_text('[[acl]]\npermit = "read"\ntopic = "a/#"\n')
    with pytest.raises(SettingsError, match=r"f\.toml: acl = .*permit.*: expected tables with allow or deny"):
        load(SettingsOrigins(path), {})


def test_tbmq_rate_limit_variables_are_accepted() -> None:
    settings = load(
        SettingsOrigins(),
        {"MQTT_INCOMING_RATE_LIMITS_ENABLED": "true", "MQTT_INCOMING_RATE_LIMITS_CLIENT_CONFIG": "7:1"},
    )
    limits = settings.limits()
    assert limits.client_rate_on
    assert limits.client_rate == [(7, 1)]
    assert not limits.total_rate_on
    limits = load(
        SettingsOrigins(), {"MQTT_TOTAL_RATE_LIMITS_ENABLED": "true", "MQTT_TOTAL_RATE_LIMITS_CONFIG": "9:2,5:60"}
    ).limits()
    assert limits.total_rate_on
    assert limits.total_rate == [(9, 2), (5, 60)]


@pytest.mark.parametrize(
    ("sets", "message"),
    [
        (("listen=",), 'expected at least one "HOST:PORT" here or a listener of another kind'),
        (("listeners.wss=h:1",), 'tls.cert = "": expected a PEM file, since listeners.wss is set'),
        (("tls.crl=x.pem",), 'tls.crl = "x.pem": expected tls.client_ca as well'),
    ],
)
def test_conflicting_settings_are_refused(sets: tuple[str, ...], message: str) -> None:
    with pytest.raises(SettingsError) as caught:
        load(SettingsOrigins(sets=sets), {})
    assert message in str(caught.value)


def test_certificate_listeners_need_a_client_ca(tmp_path: Path) -> None:
    (tmp_path / "f.pem").touch()
    sets = ("listeners.mtls=h:1", f"tls.cert={tmp_path}/f.pem", f"tls.key={tmp_path}/f.pem")
    with pytest.raises(SettingsError, match=r'tls\.client_ca = "": expected a PEM file, since listeners\.mtls is set'):
        load(SettingsOrigins(sets=sets), {})
    found = load(SettingsOrigins(sets=(*sets, f"tls.client_ca={tmp_path}/none.pem")), {})
    assert [note for note in found.notes if note.startswith("tls.client_ca")]


@pytest.mark.parametrize("sets", [("listeners.ws=h:1",), ("listeners.unix=/tmp/m.sock",)])
def test_one_listener_of_any_kind_is_a_valid_configuration(sets: tuple[str, ...]) -> None:
    assert load(SettingsOrigins(sets=("listen=", *sets)), {}).listen == []
