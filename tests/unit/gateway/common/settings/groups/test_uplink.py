"""An [[uplink]] table: defaults, constraints, error messages and secrets."""

import json
from pathlib import Path
from typing import Any

import pytest

from gateway.common.base.limits import NEVER
from gateway.common.base.uplink_config import AUTO_WINDOW
from gateway.common.settings.groups.uplink import FIELDS, UplinkRow, Uplinks
from gateway.common.settings.row_kinds import table_of
from gateway.common.settings.table import SettingsError, SettingsOrigins, as_toml, load

RULE = {"direction": "out", "filter": "a/#"}
BOTH = {"direction": "both", "filter": "a/#"}
ROW: dict[str, Any] = {"name": "plant", "addresses": ["mqtts://a.example"], "rules": [RULE]}


def given(*rows: object) -> list[UplinkRow]:
    return load(SettingsOrigins(sets=(f"uplink={json.dumps(rows)}",)), {}).uplink


def error_of(*rows: object) -> str:
    with pytest.raises(SettingsError) as caught:
        given(*rows)
    message = str(caught.value)
    assert message.startswith("--set: ")
    assert "\n" not in message
    return message.removeprefix("--set: ")


def test_omitted_uplink_keys_get_their_defaults() -> None:
    assert load(SettingsOrigins(), {}).uplink == []
    row = given(ROW)[0]
    assert (row.version, row.keep_alive_s, row.session_expiry_s, row.heartbeat_ms) == (5, 30, 604_800, 30_000)
    assert (row.max_rate, row.max_bytes, row.max_age_s, row.max_inflight, row.retain) == (0, 0, 0, AUTO_WINDOW, True)
    assert (row.user, row.password, row.password_file, row.ca, row.insecure) == ("", "", None, None, False)
    assert given(ROW | {"session_expiry": "never"})[0].session_expiry_s == NEVER


def test_every_uplink_key_has_a_matching_field_and_a_help_text() -> None:
    row = given(ROW)[0]
    for field in FIELDS.values():
        assert hasattr(row, field.field)
        assert field.help.endswith(".")


def test_uplinks_are_read_from_the_settings_file(tmp_path: Path) -> None:
    path = tmp_path / "forebay.toml"
    path.write_text(
        """
        [[uplink]]
        name = "plant"
        addresses = ["mqtts://a.example:8883", "wss://b.example/x"]
        user = "gw"
        password = "geheim"
        rules = [
          { direction = "out", filter = "line/#", remote_prefix = "site1/" },
          { direction = "in", filter = "commands/#", qos = 2 },
        ]
        [[uplink]]
        name = "cloud"
        addresses = ["mqtt://c"]
        rules = [{ direction = "both", filter = "x" }]
        """
    )
    settings = load(SettingsOrigins(path), {})
    assert [(row.name, len(row.addresses), len(row.rules)) for row in settings.uplink] == [
        ("plant", 2, 2),
        ("cloud", 1, 1),
    ]
    (line,) = as_toml(settings, ["uplink"])
    assert "geheim" not in line
    assert 'password = "***"' in line
    assert "geheim" not in repr(settings.uplink)
    path.write_text("listen = ['127.0.0.1:1']\n" + line.replace("***", "x"))
    again = load(SettingsOrigins(path), {})
    assert [row.addresses for row in again.uplink] == [row.addresses for row in settings.uplink]
    assert again.uplink[1] == settings.uplink[1]


@pytest.mark.parametrize(
    ("keys", "message"),
    [
        ({"name": "a b"}, 'uplink[1].name = "a b": expected 1 to 64 of A-Z a-z 0-9 . _ -'),
        ({"name": None}, "uplink[1].name = null: expected"),
        ({"addresses": []}, "uplink.plant.addresses = []: expected a list of addresses"),
        ({"rules": []}, "uplink.plant.rules = []: expected tables with direction"),
        ({"rules": [{"direction": "x"}]}, 'uplink.plant.rules[1].direction = "x": expected one of'),
        ({"version": "4"}, 'uplink.plant.version = "4": expected "3.1.1" or "5"'),
        ({"keep_alive": 0}, "uplink.plant.keep_alive = 0: expected seconds from 1 to 65535"),
        ({"pasword": "x"}, 'uplink.plant.pasword = "***": expected one of the keys name, addresses'),
        ({"password": "x"}, 'uplink.plant.user = "": expected a user name, since there is a password'),
        ({"password_file": "x"}, 'uplink.plant.user = "": expected a user name'),
        ({"user": "u", "password": 5}, 'uplink.plant.password = "***": expected a password'),
        (
            {"user": "u", "password": "x", "password_file": "f"},
            'uplink.plant.password_file = "f": expected either password',
        ),
        ({"cert": "c"}, 'uplink.plant.key = "": expected a PEM file, since cert and key belong together'),
        ({"key": "c"}, 'uplink.plant.cert = "": expected a PEM file, since cert and key belong together'),
        (
            {"ca": "c", "addresses": ["mqtt://h"]},
            'uplink.plant.addresses = ["mqtt://h:1883"]: expected mqtts:// or wss://',
        ),
        ({"version": "3.1.1", "rules": [BOTH]}, 'uplink.plant.version = "3.1.1": expected "5", whose No Local option'),
        ({"dead_letter": "a/#"}, 'uplink.plant.dead_letter = "a/#": expected a topic without wildcards'),
    ],
)
def test_invalid_uplink_gives_a_one_line_error(keys: dict[str, object], message: str) -> None:
    assert error_of(ROW | keys).startswith(message)


def test_uplink_names_must_be_unique() -> None:
    assert error_of(ROW, ROW).startswith('uplink[2].name = "plant": expected a unique name')
    assert error_of("x").startswith('uplink[1] = "x": expected tables with name')
    assert len(given(ROW, ROW | {"name": "other"})) == 2


def test_overlapping_in_and_out_rules_are_refused_only_on_mqtt_3_1_1() -> None:
    out, back = {"direction": "out", "filter": "a/#"}, {"direction": "in", "filter": "+/b"}
    assert "out a/# and in +/b" in error_of(ROW | {"version": "3.1.1", "rules": [out, back]})
    apart = {"direction": "in", "filter": "b/#"}
    assert given(ROW | {"version": "3.1.1", "rules": [out, apart]})[0].version == 4
    assert given(ROW | {"rules": [out, back]})[0].version == 5


@pytest.mark.parametrize("text", ["uplink={", 'uplink="geheim"', 'uplinks=[{"password": "geheim"}]'])
def test_error_for_malformed_uplink_text_does_not_show_the_password(text: str) -> None:
    with pytest.raises(SettingsError) as caught:
        load(SettingsOrigins(sets=(text,)), {})
    assert "password" not in text or "geheim" not in str(caught.value)


def test_two_uplinks_to_one_broker_need_different_client_ids() -> None:
    error = error_of(ROW | {"client_id": "gw"}, ROW | {"name": "other", "client_id": "gw"})
    assert (
        error == 'uplink.other.client_id = "gw": expected a different client id from plant, which uses the same broker'
    )
    given(ROW | {"client_id": "gw"}, ROW | {"name": "other", "client_id": "gw", "addresses": ["mqtt://b.example"]})


def test_two_3_1_1_uplinks_to_one_broker_must_not_have_looping_rules() -> None:
    back = ROW | {"name": "back", "rules": [RULE | {"direction": "in"}]}
    given(ROW, back)
    for rows in ((ROW | {"version": "3.1.1"}, back), (ROW, back | {"version": "3.1.1"})):
        assert "uplink.back.rules = " in (error := error_of(*rows))
        assert "those of plant: both use the same broker, and one uses 3.1.1" in error
    given(ROW | {"version": "3.1.1"}, back | {"addresses": ["mqtts://b.example"]})


@pytest.mark.parametrize("key", ["dead_letter", "heartbeat_topic", "status_topic"])
@pytest.mark.parametrize("topic", ["$share/g/t", "$delayed/5/t", "a/+", "#"])
def test_invalid_uplink_topics_are_refused(key: str, topic: str) -> None:
    assert f'uplink.plant.{key} = "{topic}": expected a topic without wildcards' in error_of(ROW | {key: topic})


@pytest.mark.parametrize("key", ["local_prefix", "remote_prefix"])
def test_rule_prefix_cannot_create_a_shared_subscription(key: str) -> None:
    assert f"rules[1].{key}" in error_of(ROW | {"rules": [RULE | {key: "$share/g/"}]})


@pytest.mark.parametrize(
    ("keys", "key"),
    [
        ({"proxy_password_file": "f"}, "proxy_user"),
        ({"proxy_user": "u", "proxy": "http://p"}, "proxy_user"),
        ({"proxy_user": "u", "proxy_password_file": "f"}, "proxy_user"),
        ({"addresses": ["ws://h"], "insecure": True}, "addresses"),
        ({"addresses": ["ws://h"], "cert": "c", "key": "k"}, "addresses"),
        ({"version": "3.1.1", "timestamp": "property"}, "version"),
        ({"version": "3.1.1", "trust_timestamp": True}, "version"),
    ],
)
def test_option_that_could_have_no_effect_is_refused(keys, key):
    assert error_of(ROW | keys).startswith(f"uplink.plant.{key} = ")


def test_durations_have_the_unit_of_their_field():
    for name, key in FIELDS.items():
        if hasattr(key.kind, "ms"):
            assert key.parse(name, "2s") == (2000 if key.field.endswith("_ms") else 2), name


def test_uplinks_with_own_client_ids_and_no_loop_may_share_an_old_broker() -> None:
    assert len(given(*(ROW | {"name": name, "client_id": name, "version": "3.1.1"} for name in "ab"))) == 2


@pytest.mark.parametrize(
    ("keys", "other_direction", "falls_back"),
    [
        ({}, "out", True),
        ({}, "in", False),
        ({"version": "5"}, "out", False),
        ({"timestamp": "property"}, "out", False),
        ({"rules": [{"direction": "both", "filter": "b"}]}, "out", False),
    ],
)
def test_uplink_falls_back_only_without_a_version_and_without_loops(keys, other_direction, falls_back):
    first = {"name": "first", "addresses": ["mqtt://127.0.0.1"], "rules": [{"direction": "out", "filter": "a"}]}
    other = first | {"name": "other", "rules": [{"direction": other_direction, "filter": "a"}]}
    rows = Uplinks().parse([first | keys, other])
    assert rows[0].may_fall_back == falls_back
    assert Uplinks().parse([table_of(Uplinks().show_row(row)) for row in rows]) == rows
