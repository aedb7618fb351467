"""The setup file and the settings, as Notepad and TextEdit save them: each is read right, or refused with the cause."""

import re

import pytest

from gateway.appliance.provisioning import card
from gateway.common.settings import file
from gateway.common.settings.table import SettingsError, SettingsOrigins, load

CARD = '# Halle Süd\n[user]\nname = "jürgen"\npassword = "hush-größe"\n'
SETTINGS = '# Halle Süd\n[alarms]\nsmtp_user = "jürgen"\nsmtp_password = "hush-größe"\n'


def saved(text, encoding):
    mark = "\ufeff" if encoding.startswith("utf-16") else ""
    return (mark + text.replace("\n", "\r\n")).encode(encoding)


@pytest.fixture
def settings_file(tmp_path):
    file.write(tmp_path / "forebay.toml", "", "")
    return tmp_path / "forebay.toml"


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16-le", "utf-16-be"])
def test_each_unicode_encoding_of_notepad_is_read(settings_file, encoding):
    assert card.parse(saved(CARD, encoding)).users == [card.User("jürgen", "hush-größe")]
    settings_file.write_bytes(saved(SETTINGS, encoding))
    assert load(SettingsOrigins(settings_file), {}).alarms_smtp_password == "hush-größe"


@pytest.mark.parametrize(
    ("password", "encoding", "cause"),
    [
        ('"hush-größe"', "cp1252", "line 1 is not UTF-8: save it"),
        ("\u201chush-größe\u201d", "utf-8", "line 4: .*smart quotes"),
        ("\u201ehush-größe\u201c", "utf-16-le", "line 4: .*smart quotes"),
        ('\u00a0"hush-größe"', "utf-8", "line 4: .*invisible"),
        ('"hush\\größe"', "utf-8", "line 4: .*single quotes"),
        ('"hush\\nothing"', "utf-8", "password.*single quotes"),
        ("hush-größe", "utf-8", 'line 4: .*in "quotes"'),
    ],
)
def test_a_slip_is_refused_with_its_cause_and_without_the_password(settings_file, password, encoding, cause):
    parsed = card.parse(saved(CARD.replace('"hush-größe"', password), encoding))
    settings_file.write_bytes(saved(SETTINGS.replace('"hush-größe"', password), encoding))
    with pytest.raises(SettingsError, match=cause) as refusal:
        load(SettingsOrigins(settings_file), {})
    assert not parsed.users and re.search(cause, parsed.errors[0])
    assert "hush" not in f"{parsed.errors} {refusal.value}"
