"""``forebay uplink add`` writes only valid uplinks, and a running gateway applies them."""

import json
from pathlib import Path

import pytest

from gateway.common.base.uplink_config import AUTO_WINDOW, Rule
from gateway.common.settings.table import SettingsOrigins, load
from tests.support.process.command import Forebay
from tests.support.process.harness import Broker, free_port
from tests.support.process.waiting import wait_for

pytestmark = pytest.mark.slow


@pytest.fixture(autouse=True)
def own_listener(forebay, monkeypatch):
    """A new settings file needs a free port, and the developer's gateway may have the default one."""
    monkeypatch.setenv("FOREBAY_LISTEN", f"127.0.0.1:{free_port()}")


def test_uplink_is_appended_to_the_file(forebay: Forebay, tmp_path: Path) -> None:
    path = tmp_path / "forebay.toml"
    path.write_text("# mine\n[mqtt]\nmax_inflight = 7")
    path.chmod(0o640)
    code, out, err = forebay(
        *("uplink", "add", "plant", "mqtts://a.example", "wss://b.example/x", "-c", str(path)),
        *("--out", "line/#", "--out", "alarm/+", "--in", "command/#", "--remote-prefix", "site1/", "--qos", "2"),
        *("--set", "user=gw", "--set", "password=geheim", "--set", "keep_alive=20s", "--set", "alpn=mqtt"),
    )
    assert (code, out.splitlines()[0], err) == (0, f"plant: added to {path}, applies at the next start", "")
    assert all(offer in out for offer in ("--catch-up full_speed", "--live-first", "max_queued_messages"))
    settings = load(SettingsOrigins(path), {})
    (row,) = settings.uplink
    assert settings.mqtt_max_inflight == 7
    assert [str(remote) for remote in row.addresses] == ["mqtts://a.example:8883", "wss://b.example:443/x"]
    rules = [(rule.direction, rule.filter, rule.local, rule.remote, rule.qos) for rule in row.rules]
    assert rules == [
        (way, what, "", "site1/", 2) for way, what in (("out", "line/#"), ("out", "alarm/+"), ("in", "command/#"))
    ]
    assert (row.user, row.password, row.keep_alive_s, row.alpn) == ("gw", "geheim", 20, ("mqtt",))
    assert path.read_text().startswith("# mine\n[mqtt]\nmax_inflight = 7")
    assert path.stat().st_mode & 0o777 == 0o640
    assert forebay("uplink", "add", "second", "mqtt://c", "--both", "x", "-c", str(path)).code == 0
    assert [row.name for row in load(SettingsOrigins(path), {}).uplink] == ["plant", "second"]
    assert sorted(file.name for file in tmp_path.iterdir()) == ["forebay.toml", "forebay.toml.history"]


def test_new_file_is_readable_only_by_the_owner(forebay: Forebay, tmp_path: Path) -> None:
    path = tmp_path / "new.toml"
    assert forebay("uplink", "add", "plant", "mqtt://h", "--out", "#", "-c", str(path)).code == 0
    assert path.stat().st_mode & 0o777 == 0o600


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        (("a b", "mqtt://h", "--out", "#"), 'uplink.name = "a b": expected 1 to 64'),
        (("a", "http://h", "--out", "#"), 'uplink.a.addresses = ["http://h"]: expected a list of addresses'),
        (("a", "mqtt://h"), "no rule: expected --out, --in or --both with a topic filter"),
        (("a", "mqtt://h", "--out", "a#"), 'uplink.a.rules[1].filter = "a#": expected a topic filter'),
        (("a", "mqtt://h", "--out", "#", "--set", "x=1"), "--set: x: expected KEY=VALUE with one of the keys preset"),
        (("a", "mqtt://h", "--out", "#", "--set", "name"), "--set: name: expected KEY=VALUE"),
        (("a", "mqtt://h", "--out", "#", "--set", "keep_alive=x"), 'uplink.a.keep_alive = "x": expected seconds'),
        (("a", "mqtt://h", "--both", "#", "--set", "version=3.1.1"), 'uplink.a.version = "3.1.1": expected "5"'),
        (("there", "mqtt://h", "--out", "#"), "there: uplink already exists"),
    ],
)
def test_invalid_uplink_changes_nothing(
    forebay: Forebay, tmp_path: Path, arguments: tuple[str, ...], message: str
) -> None:
    path = tmp_path / "forebay.toml"
    assert forebay("uplink", "add", "there", "mqtt://h", "--out", "#", "-c", str(path)).code == 0
    before, files = path.read_text(), set(tmp_path.rglob("*"))
    code, out, err = forebay("uplink", "add", *arguments, "-c", str(path))
    assert (code, out) == (2, "")
    assert message in err
    assert err.count("\n") == 1
    assert path.read_text() == before
    assert set(tmp_path.rglob("*")) == files


def test_add_needs_a_settings_file(forebay: Forebay, tmp_path: Path) -> None:
    code, _, err = forebay("uplink", "add", "a", "mqtt://h", "--out", "#")
    assert code == 2
    assert "expected --config FILE or FOREBAY_CONFIG" in err
    code, _, err = forebay("uplink", "add", "a", "mqtt://h", "--out", "#", "-c", str(tmp_path / "none" / "x.toml"))
    assert code == 2
    assert "cannot be written: No such file or directory" in err


def test_running_gateway_applies_the_uplink(forebay: Forebay, tmp_path: Path) -> None:
    path, data = tmp_path / "forebay.toml", ("--data-dir", str(tmp_path / "data"))
    path.write_text("")
    with Broker(tmp_path / "far") as far, Broker(tmp_path / "data", arguments=["-c", str(path)]):
        code, out, _ = forebay(
            "uplink", "add", "far", f"mqtt://127.0.0.1:{far.port}", "--out", "#", "-c", str(path), *data
        )
        assert (code, out.splitlines()[0]) == (0, f"far: added to {path}, applied")

        def forwards() -> bool:
            return [row["state"] for row in json.loads(forebay("uplink", "list", "--json", *data).out)] == [
                "forwarding"
            ]

        wait_for(forwards, "the link", 30)
        other = tmp_path / "other.toml"
        out = forebay("uplink", "add", "x", "mqtt://h", "--out", "#", "-c", str(other), *data).out
        assert out.splitlines()[0] == f"x: added to {other}, but the running broker reads other settings"


@pytest.mark.parametrize(
    ("options", "expected"),
    [
        (("--timestamp",), ("payload", "timestamp", "unix_ms")),
        (("--timestamp-field", "at", "--timestamp-format", "iso8601"), ("payload", "at", "iso8601")),
        (("--timestamp-property",), ("property", "timestamp", "unix_ms")),
        (("--timestamp-field", "value"), None),
        (("--timestamp-property", "--set", "version=3.1.1"), None),
    ],
)
def test_timestamp_options(forebay: Forebay, tmp_path: Path, options: tuple[str, ...], expected: object) -> None:
    path = tmp_path / "forebay.toml"
    code = forebay("uplink", "add", "plant", "mqtt://h", "--out", "#", *options, "-c", str(path)).code
    assert code == (0 if expected else 2)
    if expected:
        [row] = load(SettingsOrigins(path), {}).uplink
        assert (row.timestamp, row.timestamp_field, row.timestamp_format) == expected


ADD = ("uplink", "add", "hq", "mqtt://127.0.0.1:1", "-c", "forebay.toml", "--data-dir", "data", "--out", "a/#")


@pytest.mark.parametrize(
    ("options", "error"),
    [
        (("--values", "--timestamp"), "exclude each other"),
        (("--primary-host", "scada"), "expected --sparkplug too"),
        (("--set", "sparkplug.stand_in=true"), "expected --sparkplug too"),
        (("--sparkplug", "--set", "sparkplug.x=1"), "expected sparkplug.KEY=VALUE"),
    ],
)
def test_an_option_that_would_have_no_effect_is_refused(forebay, options, error):
    code, _, err = forebay(*ADD, *options)
    assert code == 2 and error in err


def test_sparkplug_keys_and_rules_are_saved_together(forebay, tmp_path):
    options = ("--sparkplug", "--primary-host", "scada", "--set", "sparkplug.stand_in=true", "--local-prefix", "hall/")
    assert forebay(*ADD, *options).code == 0
    (row,) = load(SettingsOrigins(tmp_path / "forebay.toml"), {}).uplink
    assert (row.sparkplug.primary_host, row.sparkplug.stand_in) == ("scada", True)
    assert [(rule.filter, rule.local, rule.remote) for rule in row.rules] == [("a/#", "hall/", "")]


@pytest.mark.parametrize(
    ("options", "expected"),
    [
        ("", ("paced", AUTO_WINDOW, "local", False)),
        ("--catch-up full_speed --live-first", ("full_speed", AUTO_WINDOW, "local", True)),
        ("--preset aws-iot", ("paced", 100, "local", False)),
        ("--set max_rate=5000 --set max_inflight=8 --set status_topic=gw", ("paced", 8, "both", False)),
    ],
)
def test_new_defaults_give_way_to_what_was_chosen(forebay, tmp_path, options, expected):
    path = tmp_path / "forebay.toml"
    assert forebay("uplink", "add", "hq", "mqtt://127.0.0.1", "--out", "a", *options.split(), "-c", str(path)).code == 0
    (row,) = load(SettingsOrigins(path), {}).uplink
    assert (row.catch_up, row.max_inflight, row.status_topics, row.rules[0].live_first) == expected


def test_set_applies_what_the_test_and_doctor_advise(forebay, tmp_path):
    path = tmp_path / "forebay.toml"
    (tmp_path / "password").write_text("secret\n")

    def after(command):
        done = forebay("uplink", *command.split(), "-c", str(path))
        assert done.code == 0, done
        return load(SettingsOrigins(path), {}).uplink[0]

    after("add hq mqtt://127.0.0.1 --both a --set status_topics=both")
    refused = forebay("uplink", "set", "hq", "--set", "version=3.1.1", "-c", str(path))
    assert "routing loop" in refused.err
    row = after("set hq --in b --set version=3.1.1 --set status_topics=local --set heartbeat=0 --live-first")
    assert (row.version, row.status_topics, row.heartbeat_ms) == (4, "local", 0)
    assert row.rules == (Rule("out", "a", live_first=True), Rule("in", "b"))
    row = after("set hq --remote-prefix site/ --qos 2 --no-live-first --client-id gw --preset hivemq")
    assert (row.rules[0], row.client_id, row.preset) == (Rule("out", "a", "", "site/", 2), "gw", "hivemq")
    row = after(f"set hq --address mqtt://127.0.0.1:2 --user gw --password-file {tmp_path}/password")
    assert (row.addresses[0].port, row.user, row.password) == (2, "gw", "secret")
    assert after("set hq --set sparkplug=true").sparkplug is not None
    after("set hq --set sparkplug.primary_host=scada")
    row = after("set hq --set sparkplug.legacy_state=true --set timestamp=payload --set origin_property=false")
    assert (row.sparkplug.primary_host, row.sparkplug.legacy_state, row.password) == ("scada", True, "secret")
