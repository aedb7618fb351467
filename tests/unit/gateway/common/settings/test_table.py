"""The sources of settings, their precedence, and error messages."""

from pathlib import Path

import pytest

from gateway.common.base.limits import DROP_NEWEST, NEVER, PUSH_BACK, Limits
from gateway.common.settings.table import TABLE, Settings, SettingsError, SettingsOrigins, as_toml, load


def file_settings(tmp_path: Path, text: str, *sets: str, **environ: str) -> Settings:
    path = tmp_path / "forebay.toml"
    path.write_text(text)
    return load(SettingsOrigins(path, sets), environ)


def error_of(tmp_path: Path, text: str, *sets: str, **environ: str) -> str:
    with pytest.raises(SettingsError) as caught:
        file_settings(tmp_path, text, *sets, **environ)
    message = str(caught.value).replace(str(tmp_path) + "/", "")
    assert "\n" not in message
    return message


def test_default_settings_match_the_default_limits_of_the_core() -> None:
    loaded, core = load(SettingsOrigins(sets=("board=none", "store.share_commits=false")), {}).limits(), Limits()
    core.pending_bytes_max = core.waiting_bytes_max // 32 * 3 // 2  # derived, not a setting
    core.users = loaded.users  # not a setting, and compared by identity
    assert vars_of(loaded) == vars_of(core)


def vars_of(limits: Limits) -> dict[str, object]:
    return {name: getattr(limits, name) for name in dir(limits) if not name.startswith("_")}


def test_each_setting_has_a_matching_field_and_a_valid_limit_name() -> None:
    settings = load(SettingsOrigins(), {})
    for entry in TABLE.values():
        assert hasattr(settings, entry.field)
        assert entry.help.endswith(".")
        assert not entry.limit or hasattr(Limits(), entry.limit)


def test_later_settings_sources_override_earlier_ones(tmp_path: Path) -> None:
    text = "mqtt.max_inflight = 1\nmqtt.receive_maximum = 1\nlisten = ['0.0.0.0:1']\n[store]\nmax_bytes = '2MiB'\n"
    env = {"FOREBAY_MQTT_MAX_INFLIGHT": "2", "FOREBAY_MQTT_RECEIVE_MAXIMUM": "2", "FOREBAY_LISTEN": "h:2"}
    path = tmp_path / "forebay.toml"
    path.write_text(text)
    settings = load(SettingsOrigins(path, ("mqtt.max_inflight = 3",), (("listen", ["[::1]:3"]),)), env)
    assert settings.store_max_bytes == 2 << 20
    assert settings.mqtt_receive_maximum == 2
    assert settings.mqtt_max_inflight == 3
    assert settings.listen == [("::1", 3)]


def test_settings_are_converted_to_limits_in_the_right_units(tmp_path: Path) -> None:
    limits = file_settings(
        tmp_path,
        """
        sys_interval = 2
        [mqtt]
        mqueue_policy = "push_back"
        keepalive_multiplier = 2.5
        connect_timeout = "250ms"
        session_expiry_interval = "2h"
        max_session_expiry_interval = "never"
        max_mqueue_len = "unlimited"
        [store]
        push_back_s = 7
        [[min_session_expiry]]
        client_id = "scada-*"
        seconds = "7d"
        """,
    ).limits()
    assert (limits.mqueue_policy, limits.keepalive_percent, limits.connect_timeout_ms) == (PUSH_BACK, 250, 250)
    assert (limits.session_expiry_s, limits.max_session_expiry_s, limits.max_mqueue_len) == (7200, NEVER, 0)
    assert (limits.push_back_ms, limits.sys_interval_ms) == (7000, 2000)
    assert limits.min_session_expiry == [("scada-*", 604_800)]
    assert load(SettingsOrigins(sets=("mqtt.mqueue_policy=drop_newest",)), {}).limits().mqueue_policy == DROP_NEWEST


@pytest.mark.parametrize(
    ("text", "message"),
    [
        (
            'store.max_bytes = "x"',
            'forebay.toml: store.max_bytes = "x": expected an integer from 1048576 to 1125899906842624 (bytes)',
        ),
        ("[mqtt]\nmax_inflight = 0", "forebay.toml: mqtt.max_inflight = 0: expected an integer from 1 to 65535"),
        ("[mqtt]\nmax_inflght = 5", "forebay.toml: mqtt.max_inflght = 5: unknown key; did you mean mqtt.max_inflight?"),
        ('password = "hush"', "forebay.toml: password = ***: unknown key; did you mean password_file?"),
        ("max_inflight = 5", "forebay.toml: max_inflight = 5: unknown key; did you mean mqtt.max_inflight?"),
        ("[mqqt]\nx = 5", "forebay.toml: mqqt = ***: unknown key"),
        ("mqtt = 5", "forebay.toml: mqtt = 5: expected a table with keys such as mqtt."),
        ('durability = "none"', 'forebay.toml: durability = "none": expected one of "fsync", "os"'),
        ("listen = []", "listen = []: expected at least one"),
        ("data_dir = ''", 'forebay.toml: data_dir = "": expected a path'),
        ('listeners.tls = ["h:1"]', 'tls.cert = "": expected a PEM file'),
        ("x = 1\nx = 2", "forebay.toml: line 2: x: not valid TOML: "),
        ("mqtt.upgrade_qos = maybe", "forebay.toml: line 1: mqtt.upgrade_qos: not valid TOML: "),
        ("[mqtt", "forebay.toml: line 1: not valid TOML: "),
        ('log.level = "' + "x" * 500 + '"', 'forebay.toml: log.level = "xxx'),
    ],
)
def test_invalid_file_error_names_source_key_and_value(tmp_path: Path, text: str, message: str) -> None:
    assert error_of(tmp_path, text).startswith(message)
    assert len(error_of(tmp_path, text)) < 300


def test_errors_name_the_set_option_or_environment_variable(tmp_path: Path) -> None:
    assert error_of(tmp_path, "", "sys_interval=x").startswith('--set: sys_interval = "x": expected seconds')
    assert error_of(tmp_path, "", "sys_interval") == '--set: "sys_interval": expected key=value'
    assert "did you mean sys_interval?" in error_of(tmp_path, "", "sys_intervall=1")
    assert error_of(tmp_path, "", FOREBAY_SYS_INTERVAL="x").startswith('FOREBAY_SYS_INTERVAL: sys_interval = "x"')


def test_misspelt_variable_gets_a_warning_and_unrelated_ones_do_not(tmp_path: Path) -> None:
    notes = file_settings(
        tmp_path, "", FOREBAY_DATA_DIRR="x", FOREBAY_SERVICE_HOST="10.0.0.1", FOREBAY_PASSWORD="x"
    ).notes
    assert notes == ["FOREBAY_DATA_DIRR is not a setting and has no effect; did you mean FOREBAY_DATA_DIR?"]


def test_unreadable_settings_files_raise_a_settings_error(tmp_path: Path) -> None:
    for path, expected in ((tmp_path / "none", "No such file"), (tmp_path, "Is a directory")):
        with pytest.raises(SettingsError, match=f"{path}: cannot be read: {expected}"):
            load(SettingsOrigins(path), {})
    binary = tmp_path / "binary"
    binary.write_bytes(b"\xff\xfea")
    with pytest.raises(SettingsError, match="line 1 is not UTF-8"):
        load(SettingsOrigins(binary), {})


def test_bom_and_crlf_are_accepted_and_invalid_toml_is_reported(tmp_path: Path) -> None:
    assert file_settings(tmp_path, "\ufeff[mqtt]\r\nmax_inflight = 5\r\n").mqtt_max_inflight == 5
    assert error_of(tmp_path, "x = " + "[" * 100_000) == "forebay.toml: not valid TOML: nested too deeply"
    long = "forebay.toml: not valid TOML: a number with thousands of digits"
    assert error_of(tmp_path, "x = " + "9" * 5000) == long


def test_missing_tls_file_is_only_a_warning(tmp_path: Path) -> None:
    (tmp_path / "cert").touch()
    tls = f"listeners.tls = ['h:1']\ntls.cert = '{tmp_path}/cert'\ntls.key = '{tmp_path}/key'\n"
    said = f'tls.key = "{tmp_path}/key": expected a PEM file, but there is none: TLS listeners wait for it'
    assert file_settings(tmp_path, tls + "listeners.wss = ['h:2']\n").notes == [said]
    (tmp_path / "key").touch()
    assert file_settings(tmp_path, tls).notes == []


def test_shown_settings_parse_to_the_same_values(tmp_path: Path) -> None:
    settings = file_settings(tmp_path, "", "mqtt.max_inflight=7", "min_session_expiry=a-*=7d", "tls.min_version=1.3")
    again = file_settings(tmp_path, "\n".join(as_toml(settings)))
    assert list(as_toml(again)) == list(as_toml(settings))
    assert list(as_toml(settings, ["mqtt.max_inflight"])) == ["mqtt.max_inflight = 7"]


def test_reload_reads_the_sources_again(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    settings = file_settings(tmp_path, "mqtt.max_inflight = 3", "mqtt.receive_maximum=5")
    (tmp_path / "forebay.toml").write_text("mqtt.max_inflight = 4")
    again = settings.reload()
    assert (again.mqtt_max_inflight, again.mqtt_receive_maximum) == (4, 5)
    (tmp_path / "forebay.toml").write_text("mqtt.max_inflight = 0")
    with pytest.raises(SettingsError):
        again.reload()


def test_default_paths_are_inside_the_data_folder() -> None:
    settings = load(SettingsOrigins(options=(("data_dir", "/d"),)), {})
    assert (settings.passwords, settings.control_socket) == (Path("/d/passwd"), Path("/d/control.sock"))
    assert load(SettingsOrigins(sets=("password_file=/p",)), {}).passwords == Path("/p")


ROWS = """
input = [
    {name = "meter", address = "modbus://plc", interval = "2s"},
    {name = "press", address = "opc.tcp://plc", user_certificate = "pem", user_key = "pem"},
]
output = [{name = "db", type = "influxdb", url = "https://db", database = "d", topics = ["#"], ca = "pem"}]
realm = [{name = "r", listeners = ["127.0.0.1:1883"], password_file = "pem"}]
uplink = [
    {name = "a", addresses = ["mqtts://a"], ca = "pem", sparkplug = {primary_host = "a"}},
    {name = "b", addresses = ["mqtts://b"], sparkplug = {primary_host = "b"}},
]
"""


def test_relative_paths_of_every_kind_of_row_start_in_the_given_folder(tmp_path):
    (tmp_path / "f").write_text(ROWS + 'tls.cert = "pem"')
    found = load(SettingsOrigins(tmp_path / "f", folder=tmp_path), {})
    assert {
        found.tls_cert,
        found.input[1].user_key,
        found.output[0].ca,
        found.realm[0].password_file,
        found.uplink[0].ca,
    } == {tmp_path / "pem"}


def test_core_learns_of_each_host_and_each_polled_input(tmp_path):
    limits = file_settings(
        tmp_path,
        ROWS,
        "store.share_commits=true",
        "bridge.host_id=own",
        "primary_host.id=near",
        "decoded.prefix=site",
        "decoded.format=message",
    ).limits()
    assert limits.poll_intervals_ms == {"input:meter": 2000}
    assert (limits.own_topics[-1], limits.host_topics[-1]) == ("STATE/own", "STATE/near")
    assert limits.mirrored_topics == ["spBv1.0/STATE/a", "STATE/a", "spBv1.0/STATE/b", "STATE/b"]
    assert limits.withheld["$uplink/b"] == ["spBv1.0/+/+/+/#", "spBv1.0/STATE/b", "STATE/b"]
    assert (limits.decoded_prefix, limits.series_prefix, limits.series_per_metric) == ("", "site", False)


def test_gateway_cannot_have_the_id_of_a_host_behind_an_uplink(tmp_path):
    assert error_of(tmp_path, ROWS, "bridge.host_id=b").startswith("bridge.host_id")


def test_keep_bytes_turns_the_history_off_unless_that_is_set_too(tmp_path):
    text = "application_log.keep_bytes = 0"
    assert file_settings(tmp_path, text).application_log_history == 0
    assert file_settings(tmp_path, text, "application_log.history=5").application_log_history == 5


def test_secret_file_loses_only_its_line_break_and_is_never_quoted(tmp_path):
    secret = tmp_path / "secret"
    secret.write_bytes(b"\xef\xbb\xbf hush \r\n")
    assert file_settings(tmp_path, "", FOREBAY_ALARMS_SMTP_PASSWORD_FILE=str(secret)).alarms_smtp_password == " hush "
    assert "hush" not in error_of(tmp_path, "", FOREBAY_DURABILITY_FILE=str(secret))
    assert "both set" in error_of(tmp_path, "", FOREBAY_DURABILITY_FILE=str(secret), FOREBAY_DURABILITY="os")


def test_durations_have_the_unit_of_the_limit_that_they_fill():
    for entry in TABLE.values():
        if entry.limit and hasattr(entry.kind, "ms"):
            assert entry.kind.parse("2s") == (2000 if entry.limit.endswith("_ms") else 2), entry.name


@pytest.mark.parametrize(
    "text",
    [
        'alarms.smtp_pasword = "Top991"',
        "alarms.smtp_pasword = 991",
        'alarms.team_url = "http://127.0.0.1/Top991"',
        'alarm.smtp_pw = "Top991"',
        'alarms.teams_url = "Top991"',
        'alarms.webhook = "Top991"',
        '[[uplink]]\nname = "a"\naddresses = ["mqtt://a"]\npasword = "Top991"',
        '[[output]]\nname = "a"\ntype = "influxdb"\ntokn = "Top991"',
    ],
)
def test_typing_error_shows_no_secret(tmp_path: Path, text: str) -> None:
    assert "991" not in error_of(tmp_path, text)
