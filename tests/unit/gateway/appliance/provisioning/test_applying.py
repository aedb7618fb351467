import contextlib
import hashlib
import json
from pathlib import Path

import pytest

from gateway.appliance.provisioning.applying import (
    ERRORS,
    Outcome,
    _card_toml,
    apply,
    has_card_errors,
    note_start_error,
)
from gateway.appliance.provisioning.effects import Places, hostname
from gateway.common.auth.passwords import Passwords
from gateway.common.auth.policy import Access
from gateway.common.installation import audit_log, settings_gate
from gateway.common.installation.facts import CARD_ERRORS
from gateway.common.installation.slots import SWITCHING, TRIAL
from gateway.common.settings.table import SettingsOrigins, load
from tests.unit.gateway.appliance.provisioning.booting import NOW_MS, STAMP, card, start

pytestmark = pytest.mark.slow


def test_sd_card_settings_are_applied_once_and_the_password_is_wiped(places: Places) -> None:
    found = start(places, 'hostname = "line-4"\n[user]\nrole = "admin"\nname = "admin" # me\npassword = "12345678"\n')
    assert found == Outcome([], True, "")
    assert hostname(places) == "line-4"
    assert Passwords(places.users).verify("admin", b"12345678")
    assert card(places) == 'hostname = "line-4"\n[user]\nrole = "admin"\nname = "admin" # me\npassword = ""\n'
    Passwords(places.users).add("admin", b"changed since")
    assert start(places) == Outcome([], False, "")
    assert Passwords(places.users).verify("admin", b"changed since")


def test_edited_card_is_applied_again_and_an_empty_password_keeps_the_old_one(places: Places) -> None:
    start(places, 'hostname = "line-4"\n[user]\nrole = "admin"\nname = "admin"\npassword = "12345678"\n')
    found = start(places, card(places).replace("line-4", "line-5"))
    assert found == Outcome([], True, "")
    assert hostname(places) == "line-5"
    assert Passwords(places.users).verify("admin", b"12345678")


@pytest.mark.parametrize("key", ["alarms.smtp_password", '"alarms.smtp_password"', "[settings.alarms]\nsmtp_password"])
def test_password_among_the_settings_is_wiped_and_survives_a_later_edit(places: Places, key: str) -> None:
    text = f'[settings]\nlog.level = "loud"\n{key} = "of-the-mail"\n'
    start(places, text)
    assert card(places) == text.replace("of-the-mail", "")
    assert not start(places, card(places).replace("loud", "debug")).errors
    assert load(SettingsOrigins(places.settings), {}).alarms_smtp_password == "of-the-mail"


def test_password_of_a_refused_setting_stays_on_the_card(places: Places) -> None:
    text = '[settings]\nalarm.smtp_password = "of-the-mail"\n'
    assert start(places, text).errors
    assert card(places) == text


def test_card_edits_wait_with_their_passwords_until_an_update_is_confirmed(
    places: Places, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    assert not start(places, 'hostname = "line-4"\n').errors
    monkeypatch.setattr(settings_gate, "ROOT", tmp_path)
    (tmp_path / "run").mkdir()
    (tmp_path / TRIAL).touch()
    assert not start(places).errors, "an unchanged card is no error"
    before = places.settings.read_text()
    text = """hostname = "line-5"
[settings]
alarms.smtp_password = "secret-of-mail"
[[user]]
name = "plc"
password = "secret-of-plc"
[[uplink]]
name = "cloud"
addresses = ["mqtt://127.0.0.1:9"]
user = "gateway"
password = "secret-of-cloud"
rules = [{ direction = "out", filter = "line/#" }]
[[collector]]
product = "telegraf"
name = "historian"
topics = ["line/#"]
password = "secret-of-historian"
"""
    for edit in (text, None):  # a trial may boot several times
        (error,) = start(places, edit).errors
        assert "uplink cloud" in error and "restart the gateway after the confirmation" in error
        assert (places.settings.read_text(), card(places), hostname(places)) == (before, text, "line-5")

    (tmp_path / TRIAL).rename(tmp_path / SWITCHING)
    assert not start(places).errors and not has_card_errors(places.fat)
    assert "secret-of" not in card(places)
    assert "secret-of-mail" in places.settings.read_text() and "secret-of-cloud" in places.settings.read_text()
    assert all(Passwords(places.users).verify(name, f"secret-of-{name}".encode()) for name in ("plc", "historian"))
    assert not start(places).applied


def test_password_stays_on_the_card_if_storage_is_not_persistent(places: Places) -> None:
    text = '[user]\nrole = "admin"\nname = "admin"\npassword = "12345678"\n'
    (places.fat / "forebay.toml").write_text(text)
    assert apply(places, contextlib.nullcontext, NOW_MS, STAMP, lasts=False) == Outcome([], True, "")
    assert Passwords(places.users).verify("admin", b"12345678")
    assert card(places) == text


def test_setup_code_is_created_without_a_card_file_or_user(places: Places) -> None:
    found = start(places)
    assert found.errors == []
    assert not found.applied
    assert Passwords(places.users).verify("setup", found.code.encode())
    assert start(places).code == found.code
    assert start(places, '[user]\nrole = "admin"\nname = "admin"\npassword = "12345678"\n').code == ""
    assert Passwords(places.users).names() == ["admin"]


def test_errors_are_written_to_the_card_and_valid_settings_still_apply(places: Places) -> None:
    uplink = '[[uplink]]\nname = "cloud"\naddresses = ["nonsense"]\nuser = "u"\npassword = "of-the-cloud"\n'
    user = '[user]\nname = "admin"\npassword = "12345678"\n'
    text = f'hostname = "line 4"\n{user}{uplink}[settings]\nlog.level = "loud"\n'
    found = start(places, text)
    said = (places.fat / ERRORS).read_text()
    assert len(found.errors) == 3
    for line, word in zip(sorted(found.errors), ("hostname", "settings log.level", "uplink cloud"), strict=True):
        assert line.startswith(word)
        assert line in said
    assert "of-the-cloud" not in said
    assert "12345678" not in card(places)
    assert "of-the-cloud" in card(places)  # the uplink still needs it
    assert Passwords(places.users).verify("admin", b"12345678")
    load(SettingsOrigins(places.settings), {})
    start(places, 'hostname = "line-4"\n')
    assert not (places.fat / ERRORS).exists()


def test_invalid_toml_is_reported_and_left_unchanged(places: Places) -> None:
    found = start(places, "[user\npassword = 12345678\n")
    assert len(found.errors) == 1
    assert "not valid TOML" in (places.fat / ERRORS).read_text()
    assert card(places) == "[user\npassword = 12345678\n"
    assert found.code
    assert not start(places).applied


@pytest.mark.parametrize(
    "text",
    [
        "[settings]\n" + ".".join(["a"] * 900) + " = 1\n",
        '[[uplink]]\nname = "u\\n\\u001b[2J"\naddresses = []\n',
        '[settings]\n"a\\nb" = ' + "[" * 300 + "]" * 300 + "\n",
        '[user]\nname = "setup"\npassword = "12345678"\n',
        '[network]\naddress = "10.0.0.1/24\\nDNS=6.6.6.6"\n',
        '[settings]\napplication_log.engine = "nats"\napplication_log.nats.servers = []\n',
    ],
)
def test_each_card_error_is_one_line_and_valid_settings_still_apply(places: Places, text: str) -> None:
    rest = '[[collector]]\nname = "tele"\npassword = "12345678"\ntopics = ["a/#"]\n'
    found = start(places, text + rest)
    assert found.errors[0].isprintable()
    unwiped = ["forebay.toml: the file cannot be edited: passwords stay in the setup file"]
    assert found.errors[1:] == (unwiped if card(places).endswith(rest) else [])
    assert Passwords(places.users).verify("tele", b"12345678")
    load(SettingsOrigins(places.settings), {})
    said = (places.fat / ERRORS).read_bytes().decode()
    assert f"\r\n\r\n{found.errors[0]}\r\n" in said


def test_oversized_or_misnamed_card_file_is_reported_once(places: Places) -> None:
    opened: list[bool] = []

    def writable() -> contextlib.AbstractContextManager[None]:
        opened.append(True)
        return contextlib.nullcontext()

    (places.fat / "forebay.toml.txt").write_text('hostname = "line-4"\n')
    for _ in range(2):
        found = apply(places, writable, NOW_MS, STAMP)
        assert found.errors == ["forebay.toml.txt: expected the name forebay.toml"]
        assert found.errors[0] in (places.fat / ERRORS).read_text()
    assert len(opened) == 1
    (places.fat / "forebay.toml.txt").rename(places.fat / "forebay.toml")
    assert start(places) == Outcome([], True, found.code)
    assert not (places.fat / ERRORS).exists()
    assert start(places, "#" * 300_000).errors == ["forebay.toml: nothing was applied: expected 262144 bytes at most"]
    (places.fat / "forebay.toml").unlink()
    (places.fat / "forebay.toml").mkdir()
    assert start(places).errors == ["forebay.toml: cannot be read: Is a directory"]


def test_unwritable_data_folder_is_reported_without_raising(places: Places) -> None:
    places.own.joinpath("machine-id").unlink()
    places.own.rmdir()
    for path in (places.own, places.settings.parent):
        path.write_text("no folder")
    places.data.rmdir()
    places.data.write_text("no folder")
    found = start(places, 'hostname = "line-4"\n[user]\nrole = "admin"\nname = "admin"\npassword = "12345678"\n')
    assert {line.partition(":")[0] for line in found.errors} >= {"hostname", "settings", "user admin", "setup code"}
    assert "12345678" in card(places)


def test_unwritable_card_is_applied_once_and_reported(places: Places) -> None:
    def refused() -> contextlib.AbstractContextManager[None]:
        raise OSError(30, "Read-only file system")

    (places.fat / "forebay.toml").write_text('[user]\nrole = "admin"\nname = "admin"\npassword = "12345678"\n')
    found = apply(places, refused, NOW_MS, STAMP)
    assert found.errors == ["the card cannot be written (Read-only file system): passwords stay on it"]
    assert Passwords(places.users).verify("admin", b"12345678")
    assert not apply(places, refused, NOW_MS, STAMP).applied


def test_unset_clock_prevents_only_the_certificate_creation(places: Places) -> None:
    found = start(places, 'hostname = "line-4"\n', now_ms=0)
    assert [line.partition(":")[0] for line in found.errors] == ["certificate"]
    assert load(SettingsOrigins(places.settings), {}).tls_cert is None
    assert start(places).errors == []
    assert load(SettingsOrigins(places.settings), {}).tls_cert is not None


def test_damaged_gateway_files_are_reported(places: Places) -> None:
    places.access.write_text("no toml [")
    found = start(places, '[user]\nrole = "admin"\nname = "admin"\npassword = "12345678"\n')
    assert any(line.startswith("user admin:") for line in found.errors)
    assert any(line.startswith("setup code:") for line in found.errors)
    assert "12345678" in card(places)


def test_all_collectors_and_uplinks_on_a_card_are_applied(places: Places) -> None:
    text = (
        '[[collector]]\nname = "tele"\nproduct = "telegraf"\npassword = "12345678"\ntopics = ["a/#"]\n'
        '[[uplink]]\nname = "cloud"\naddresses = ["mqtt://a:1883"]\nrules = [{direction = "out", filter = "a/#"}]\n'
    )
    assert start(places, text).errors == []
    found = load(SettingsOrigins(places.settings), {})
    assert [rule.name for rule in found.collector] == ["tele"]
    assert len(found.uplink) == 1
    assert [rule.username for rule in Access(places.access).rules] == ["tele"]


def test_an_output_on_a_card_keeps_its_erased_token(places: Places) -> None:
    text = '[[output]]\nname = "db"\ntype = "influxdb"\nurl = "http://a:8086"\ndatabase = "plant"\ntopics = ["a/#"]\n'
    assert "type the password" in start(places, text + 'token = ""\n').errors[0]
    assert start(places, text + 'token = "s3cret-token"\n').errors == []
    wiped = (places.fat / "forebay.toml").read_text()
    assert "s3cret" not in wiped
    assert start(places, wiped.replace("a:8086", "b:8086")).errors == []
    (row,) = load(SettingsOrigins(places.settings), {}).output
    assert (row.url, row.token) == ("http://b:8086", "s3cret-token")
    assert start(places, wiped + 'user = "plc"\npassword = "s3cret-word"\n').errors == []
    (row,) = load(SettingsOrigins(places.settings), {}).output
    assert (row.token, row.password) == ("", "s3cret-word")


def test_collector_options_on_a_card_are_applied_or_reported(places: Places) -> None:
    text = '[[collector]]\nname = "tele"\npassword = "12345678"\ntopics = ["a/#"]\nfailover_client_id = "spare"\n'
    (error,) = start(places, text + "timestamp = true\n").errors
    assert "timestamp" in error and '"payload"' in error
    assert start(places, text + 'timestamp = "payload"\n').errors == []
    (rule,) = load(SettingsOrigins(places.settings), {}).collector
    assert rule.options() == {"failover_client_id": "spare", "timestamp": "payload", "by_login": True} | dict.fromkeys(
        ("queue_qos0", "keep_queue"), True
    )


def test_applied_and_failed_items_are_audited_once(places):
    start(places, 'hostname = "line-4"\nnonsense = 1\n[settings]\nlog.level = "loud"\n')
    start(places)
    entries = sorted(audit_log.entries(places.data, 9), key=lambda entry: entry["details"])
    assert [(entry["time_ms"], entry["result"], entry["details"]) for entry in entries] == [
        (NOW_MS, audit_log.OK, "hostname"),
        (NOW_MS, audit_log.FAILED, "settings log.level, invalid entries of forebay.toml"),
    ]


def test_the_broker_is_told_of_errors_until_they_are_dismissed_or_corrected(places):
    told = places.data / CARD_ERRORS
    errors = start(places, "".join(f"key{number} = 1\n" for number in range(51))).errors
    start(places)
    assert told.read_text().splitlines() == errors[:50]
    told.unlink()
    start(places)
    assert not told.exists() and has_card_errors(places.fat)
    assert start(places, "other = 1\n").errors == told.read_text().splitlines()
    start(places, "")
    assert not told.exists()


@pytest.mark.parametrize("of_card", [b"", b"a wrong key\r\n"])
def test_a_start_error_replaces_the_last_one_and_leaves_those_of_the_card(places, of_card):
    file = places.fat / ERRORS
    file.write_bytes(of_card)
    for cause in ("first cause", "second cause"):
        note_start_error(places.fat, contextlib.nullcontext, cause)
    assert "first" not in file.read_text() and file.read_text().endswith("second cause\n")
    assert has_card_errors(places.fat) == bool(of_card)
    note_start_error(places.fat, contextlib.nullcontext, "")
    assert [path.read_bytes() for path in places.fat.iterdir()] == ([of_card] if of_card else [])


def test_the_settings_of_raspberry_pi_imager_are_reported_until_they_are_deleted(places: Places) -> None:
    for name in ("user-data", "network-config"):
        (places.fat / name).write_text("password: radio-secret")
    start(places, "")
    errors = (places.fat / "forebay-errors.txt").read_text()
    assert "user-data, network-config: the settings of Raspberry Pi Imager have no effect" in errors
    for name in ("user-data", "network-config"):
        (places.fat / name).unlink()
    assert start(places).errors == [] and not (places.fat / "forebay-errors.txt").exists()


SECRETS_IN_LISTS_AND_ADDRESSES = f"""[settings]
alarms.webhook = "https://hooks.example/services/hook-secret"
log.level = 5

[[settings.input]]
name = "mixer"
address = "opc.tcp://plc.example"
user = "gateway"
password = "plc-secret"
trust = "{"ab" * 32}"
tags = '''name,address
Speed,ns=2;s=Speed'''

[[uplink]]
name = "cloud"
addresses = ["wss://cloud.example/mqtt?token=cloud-secret"]
rules = [{{ direction = "out", filter = "plant/#" }}]
"""


def test_each_stored_secret_is_erased_and_outlasts_later_edits(places: Places) -> None:
    def stored():
        settings = load(SettingsOrigins(places.settings), {})
        return settings.alarms_webhook, settings.input[0].password, str(settings.uplink[0].addresses[0])

    [error] = start(places, SECRETS_IN_LISTS_AND_ADDRESSES).errors
    assert "log.level" in error
    secrets = stored()
    assert all("-secret" in secret for secret in secrets)
    assert "-secret" not in card(places)

    edited = card(places).replace("log.level = 5", "").replace("Speed,", "Rate,")
    edited = edited.replace('?***"]', '?***", "mqtts://spare.example"]')
    assert start(places, edited).errors == []
    assert stored() == secrets and "Rate," in places.settings.read_text() and "spare" in places.settings.read_text()

    [error] = start(places, edited.replace("hooks.example", "other.example")).errors
    assert "type it again" in error and stored() == secrets


TYPED_CARD = "# Süd\r\nhostname = \u201cline-4\u201d\r\nssh_keys = []\r\n".encode("cp1252")


def test_card_that_0_9_0_has_accepted_stays_in_effect(places: Places) -> None:
    start(places, 'hostname = "line-4"\nssh_keys = []\n')
    (places.fat / "forebay.toml").write_bytes(TYPED_CARD)
    (record,) = (path for path in places.own.iterdir() if path.is_file() and b'"is_toml"' in path.read_bytes())
    saved = json.loads(record.read_bytes()) | {"card": hashlib.sha256(TYPED_CARD).hexdigest()}
    del saved["is_toml"]
    record.write_text(json.dumps(saved))
    places.applied.write_text(saved["card"])
    assert _card_toml(places, TYPED_CARD) == '# Süd\nhostname = "line-4"\nssh_keys = []\n'.encode()
    assert start(places) == Outcome([], False, start(places).code) and hostname(places) == "line-4"


def test_new_card_in_a_legacy_code_page_is_refused_at_every_boot(places: Places) -> None:
    (places.fat / "forebay.toml").write_bytes(TYPED_CARD)
    assert "line 1 is not UTF-8" in start(places).errors[0]
    start(places)
    assert _card_toml(places, TYPED_CARD) == TYPED_CARD
    assert has_card_errors(places.fat) and hostname(places) != "line-4"
