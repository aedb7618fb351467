"""Manually edited files can be read, and changed by commands, whatever encoding or format the editor used."""

from pathlib import Path

import pytest

from gateway.broker.imports.table import ImportFileError
from gateway.common.auth.passwords import Passwords
from gateway.common.auth.policy import Access
from gateway.common.settings import file
from gateway.common.settings.table import SettingsError, SettingsOrigins, load
from gateway.common.util.text import first_line
from gateway.manage.imports import environment, mosquitto
from tests.support.mqtt.mosquitto_files import hashed

SAVED = pytest.mark.parametrize(
    ("encoding", "newline"), [("utf-8-sig", "\r\n"), ("utf-16", "\r\n"), ("utf-16-be", "\n"), ("cp1252", "\r")]
)


def save(path: Path, text: str, encoding: str, newline: str) -> Path:
    path.write_bytes(f"# Halle Süd\n{text}".replace("\n", newline).encode(encoding))
    return path


@SAVED
def test_settings_file_is_read_and_updated_however_an_editor_saved_it(
    tmp_path: Path, encoding: str, newline: str
) -> None:
    text = 'data_dir\u00a0= “var”\nmqtt.upgrade_qos = True\nstore.max_bytes = "1,5 GB"\nmqtt.max_inflight = "64"\n'
    path = save(tmp_path / "forebay.toml", text, encoding, newline)
    file.write(path, file.planned(path, {"bridge.enabled": "No"}), "1")
    for settings in (load(SettingsOrigins(path), {}), load(SettingsOrigins(file.history(path)[0]), {})):
        assert (settings.data_dir, settings.mqtt_upgrade_qos) == (Path("var"), True)
        assert (settings.store_max_bytes, settings.mqtt_max_inflight) == (1_500_000_000, 64)
    assert not load(SettingsOrigins(path), {}).bridge_enabled and "Halle Süd" in path.read_text(encoding="utf-8")


@SAVED
def test_user_and_acl_files_are_read_however_an_editor_saved_them(tmp_path: Path, encoding: str, newline: str) -> None:
    passwords = Passwords(save(tmp_path / "passwd", f"ann:{hashed('a')} \n", encoding, newline))
    passwords.add("bob", b"b")
    assert passwords.verify("ann", b"a") and passwords.names() == ["ann", "bob"] and not passwords.damage
    access = Access(save(tmp_path / "access.toml", 'rules = [{ deny = "Write", topic = “a” }]\n', encoding, newline))
    with access.change():
        access.set_role("ann", "device")
    assert [rule.topic for rule in Access(access.path).rules] == ["a"]
    save(tmp_path / "acl", "User\tann\nTopic Read line/#\n", encoding.replace("cp1252", "utf-8"), newline)
    taken = mosquitto.convert("Listener\t1\nACL_FILE acl\nallow_anonymous False\n", tmp_path).taken
    assert [(rule.username, rule.topic) for rule in taken["acl"].value] == [("ann", "line/#")]


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_password_file_is_read_in_each_encoding(encoding: str) -> None:
    assert first_line("süß \r\nmore".encode(encoding)) == "süß ".encode()


@pytest.mark.parametrize(
    ("data", "message"),
    [
        (b'store.max_bytes = "1,500 MB"', "decimal point or separate thousands"),
        (b'data_dir = "data\\new"', "single quotes"),
        ('data_dir = "Süd"'.encode("cp1252"), "line 1 is not UTF-8"),
        (b"{\\rtf1 listen}", "Rich Text"),
        (b"Listen = []", "did you mean listen"),
    ],
)
def test_error_for_an_ambiguously_encoded_settings_file_names_the_cause(
    tmp_path: Path, data: bytes, message: str
) -> None:
    (tmp_path / "forebay.toml").write_bytes(data)
    with pytest.raises(SettingsError, match=message):
        load(SettingsOrigins(tmp_path / "forebay.toml"), {})


def test_an_acl_rule_is_never_imported_with_a_guessed_encoding(tmp_path: Path) -> None:
    save(tmp_path / "acl", "topic deny Süd/#\n", "cp1252", "\n")
    with pytest.raises(ImportFileError, match="line 1 is not UTF-8"):
        mosquitto.convert("acl_file acl\n", tmp_path)


def test_yaml_indented_with_non_breaking_spaces_is_parsed() -> None:
    (given,) = environment.read("mqtt:\n\u00a0\u00a0buffered-msg-count:\u00a020\n")
    assert (given.name, given.text) == ("mqtt.buffered-msg-count", "20")
