import re
from pathlib import Path

import pytest

from gateway.appliance.provisioning.card import PLACEHOLDERS, parse, wiped

FULL = b"""# of line 4
hostname = "line-4"

[network]
address = "192.168.10.5/24"   # the one on the sticker

[wifi]
ssid = "plant"
password = "radio-secret"

[user]
name = "admin"
password = "user-secret"

[[uplink]]
name = "cloud"
addresses = ["mqtts://broker.plant:8883"]
user = "gw"
password = "uplink-secret"
rules = [{ direction = "out", filter = "line/#" }]

[[collector]]
product = "telegraf"
name = "tele"
password = "collector-secret"
topics = ["line/#"]

[settings]
log.level = "debug"
mqtt = { max_inflight = 64 }
"""


def test_complete_sd_card_provisioning_file_is_parsed() -> None:
    card = parse(FULL)
    assert card.errors == []
    assert card.hostname == "line-4"
    assert card.networks
    assert card.networks[0].address == "192.168.10.5/24"
    assert card.wifi is not None
    assert card.users
    assert (card.users[0].name, card.users[0].password) == ("admin", "user-secret")
    assert [row["name"] for row in card.uplinks] == ["cloud"]
    assert [(preset.product, preset.name, preset.client_id) for preset in card.collectors] == [
        ("telegraf", "tele", "tele")
    ]
    assert card.settings == {"log.level": "debug", "mqtt.max_inflight": 64}


def test_shipped_provisioning_file_sets_only_the_lock_and_its_examples_are_valid() -> None:
    text = (Path(__file__).parents[5] / "images/fat/forebay.toml").read_bytes()
    card = parse(text)
    assert card.errors == []
    assert card.lock_publishers
    assert (card.hostname, card.networks, card.users, card.uplinks, card.settings) == ("", (), [], [], {})
    text = re.sub(rb"# \[network]\n(# .*\n)+# interface.*\n", b"", text)  # [[network]] is its alternative
    text = text.replace(b"ssh-ed25519 AAAA...", b"ssh-ed25519 AAAAC3NzaC1lZDI1NTE5")
    examples = b"\n".join(line.replace(b"# ", b"", 1) for line in text.splitlines())
    assert len([line for line in parse(examples).errors if "this is the example text" in line]) == 7
    for placeholder in PLACEHOLDERS:
        examples = examples.replace(placeholder.encode(), b"my own secret")
    card = parse(examples)
    assert card.errors == []
    assert card.hostname
    assert card.networks
    assert card.wifi is not None
    assert card.users
    assert card.uplinks
    assert card.collectors
    assert card.outputs
    assert card.settings
    assert card.pair and card.ssh_keys and card.serial_console


def test_files_saved_by_notepad_are_parsed() -> None:
    assert parse(b"\xef\xbb\xbf" + b'hostname = "line-4"\r\n').hostname == "line-4"


@pytest.mark.parametrize(
    ("text", "said"),
    [
        (b"hostname = line-4", "nothing was applied: forebay.toml: line 1: hostname: not valid TOML"),
        (b"password = 12-4", "nothing was applied: forebay.toml: line 1: password: not valid TOML"),
        (b"{\\rtf1\\ansi hostname", "nothing was applied: forebay.toml: the file is Rich Text (RTF)"),
        (b"a = " + b"[" * 2000, "nothing was applied: forebay.toml: not valid TOML: nested too deeply"),
        (b"a = " + b"9" * 5000, "nothing was applied: forebay.toml: not valid TOML: a number with"),
    ],
)
def test_invalid_toml_gives_one_error(text: bytes, said: str) -> None:
    card = parse(text)
    assert len(card.errors) == 1
    assert card.errors[0].startswith(said)
    assert not card.is_toml


@pytest.mark.parametrize(
    ("text", "said"),
    [
        ('hostname = "line 4"', "hostname = 'line 4': expected letters, digits and hyphens"),
        ("hostname = 4", "hostname = 4: expected"),
        ('user = "admin"', "user: expected a table, [user]"),
        ('[user]\nname = "a:b"\npassword = "12345678"', "user.name"),
        ('[user]\nname = "a"\npassword = "1234567"', "user.password: expected at least 8 characters"),
        ('[user]\nname = "a"\npasword = "12345678"', "user.pasword: unknown key; expected name, password"),
        ('[uplink]\nname = "x"', "uplink: expected [[uplink]]"),
        ('[[uplink]]\naddresses = ["mqtt://a"]', "uplink 1.name: expected a name in quotes"),
        ('[[collector]]\nname = "x"\ntopics = ["#"]\nproduct = "y"', "collector 1.product = 'y': expected one of"),
        ('[[collector]]\nname = "x"', "collector 1.topics = []: expected topic filters"),
        (
            '[[collector]]\nname = "x"\ntopics = ["#"]\nproduct = "factry"\nby_login = false',
            "collector 1.client_id: without by_login",
        ),
        ("netwrok = {}", "netwrok: unknown key; expected name, hostname, ssh_keys"),
    ],
)
def test_invalid_section_is_reported_and_does_not_affect_other_sections(text: str, said: str) -> None:
    good = b'\n[[uplink]]\nname = "other"\n' if b"uplink" not in text.encode() else b""
    card = parse(text.encode() + good)
    assert len(card.errors) == 1
    assert card.errors[0].startswith(said)
    assert "1234567" not in card.errors[0]
    assert [row["name"] for row in card.uplinks] == (["other"] if good else [])


@pytest.mark.parametrize("key", ["hostname", "ssh_keys"])
@pytest.mark.parametrize(
    "section", ["[settings]", "[settings.store]", "[network]", "[[network]]", '[user]\nname = "a"']
)
def test_a_top_level_key_below_a_section_is_reported(section: str, key: str) -> None:
    card = parse(f'{section}\n{key} = "a"'.encode())
    assert len(card.errors) == 1 and card.errors[0].startswith(f"{key}: this key belongs above the first section")
    assert (card.hostname, card.ssh_keys, card.settings) == ("", (), {})


def test_two_rows_with_the_same_name_are_both_rejected() -> None:
    card = parse(b'[[user]]\nname = "a"\npassword = "12345678"\n' * 2)
    assert card.users == [] and card.errors == [f"user {n}.name: 'a' appears twice" for n in (1, 2)]


def test_wiping_the_provisioning_file_removes_only_passwords() -> None:
    left = wiped(FULL, lambda section, name: True)
    assert b"secret" not in left
    assert left.count(b'password = ""') == 4
    assert [line for line in left.splitlines() if b"password" not in line] == [
        line for line in FULL.splitlines() if b"password" not in line
    ]


def test_entry_that_failed_to_apply_keeps_its_password_in_the_file() -> None:
    left = wiped(FULL, lambda section, name: (section, name) != ("uplink", "cloud"))
    assert b"uplink-secret" in left
    assert left.count(b"secret") == 1


def test_wiping_clears_password_settings_but_keeps_password_file_paths() -> None:
    left = wiped(b'[settings.http]\nproxy_password = "abc"\npassword_file = "/x"\n', lambda section, name: True)
    assert left == b'[settings.http]\nproxy_password = ""\npassword_file = "/x"\n'


@pytest.mark.parametrize(
    ("text", "is_absent"), [(b"", True), (b"[Network]", False), (b"network = 1", False), (b"[", False)]
)
def test_a_misspelled_or_invalid_section_does_not_count_as_removed(text, is_absent):
    assert ("network" in parse(text).may_omit) == is_absent


@pytest.mark.parametrize("section", ["user", "collector"])
@pytest.mark.parametrize("rows", [1, 2])
def test_a_password_in_a_name_is_not_repeated_in_the_error(section, rows):
    errors = parse(f'[[{section}]]\nname = "ann:s3cret"\n'.encode() * rows).errors
    assert len(errors) == rows and all("ann:" in error and "s3cret" not in error for error in errors)


@pytest.mark.parametrize(
    ("keys", "expected"), [("", ("x", None, {})), ('client_id = "id"\npassword = ""', ("id", "", {}))]
)
def test_a_factry_collector_is_known_by_its_login_unless_it_has_a_client_id(keys, expected):
    (preset,) = parse(f'[[collector]]\nname = "x"\ntopics = ["#"]\nproduct = "Factry"\n{keys}'.encode()).collectors
    assert (preset.product, preset.client_id, preset.password, preset.options) == ("factry", *expected)


@pytest.mark.parametrize(
    ("old", "new", "key"),
    [
        (b'name = "admin"', b"name = 5", "name"),
        (b'name = "admin"', b'name = "admin"\nrole = 1', "role"),
        (b'"user-secret"', b"1234567890", "password"),
        (b'"cloud"', b'""', "name"),
        (b'"telegraf"', b"1", "product"),
        (b'["line/#"]', b'"line/#"', "topics"),
        (b'["line/#"]', b'["a", ""]', "topics"),
        (b'["line/#"]', b"[1]", "topics"),
        (b'"tele"', b'"tele"\nclient_id = ""', "client_id"),
        (b'"tele"', b'"tele"\nclient_id = 7', "client_id"),
    ],
)
def test_empty_or_mistyped_value_is_one_error_and_the_rest_applies(old, new, key) -> None:
    card = parse(FULL.replace(old, new))
    (error,) = card.errors
    assert f".{key}" in error and "1234567890" not in error
    assert card.hostname == "line-4"


@pytest.mark.parametrize(
    ("before", "header"),
    [
        ("", "[[user]]"),
        ('[network]\naddress = "192.168.10.5/24"', "[[user]]"),
        ('[wifi]\nssid = "plant"\npassword = "radio-secret"', "[[user]]"),
        ('[[user]]\nname = "first"\npassword = "first-secret"', "[[user]]"),
        ('[network]\naddress = "192.168.10.5/24"\n# [wifi]\n# ssid = "plant"', "[[collector]]"),
    ],
)
def test_a_header_that_is_still_a_comment_is_named(before: str, header: str) -> None:
    text = f'{before}\n## Users\n# {header}\n# role = "admin"\nname = "admin"\npassword = "user-secret"\n'
    errors = " ".join(parse(text.replace("\n", "\r\n").encode()).errors)
    number = text.splitlines().index(f"# {header}") + 1
    assert f"line {number}: {header} is still a comment" in errors and errors.count("still a comment") == 1
    assert "secret" not in errors


def test_a_valid_key_may_follow_a_commented_header() -> None:
    card = parse(b'[network]\naddress = "192.168.10.5/24"\n# [wifi]\n# ssid = "plant"\ndns = ["192.168.10.1"]\n')
    assert card.errors == [] and card.networks[0].dns == ("192.168.10.1",)


def test_name_is_a_setting_unless_it_belongs_to_a_section_whose_header_is_a_comment():
    assert parse(b'name = "lyon/line-4"').settings == {"name": "lyon/line-4"}
    stray = parse(b'# [[user]]\nname = "anna"\npassword = "long enough"')
    assert stray.settings == {}
    assert "[[user]] is still a comment" in stray.errors[-1]
    assert parse(b"name = 4").errors[0].startswith("name = 4: expected a name such as")
