"""Typical mosquitto configurations: the converted settings and the remarks."""

import gzip
import re
from pathlib import Path
from typing import NamedTuple

import pytest

from gateway.broker.imports.table import ImportFileError
from gateway.common.settings.realm_kinds import RealmRow
from gateway.common.settings.table import TABLE, Settings, SettingsOrigins, load
from gateway.manage.imports import mosquitto
from tests.support.certificates import MIDDLE, OLD, OTHER, ROOT, Party
from tests.support.mqtt.mosquitto_files import hashed

MANUAL = Path("/usr/share/man/man5/mosquitto.conf.5.gz")


def imported(folder: Path, text: str, **files: str) -> tuple[Settings, list[str]]:
    """Return the converted settings, read back from their TOML, and the remarks."""
    for name, content in files.items():
        (folder / name).write_text(content)
    result = mosquitto.convert(text, folder)
    out = folder / "forebay.toml"
    out.write_text("".join(line + "\n" for line in result.toml()))
    return load(SettingsOrigins(out), {}), result.remarks


class Case(NamedTuple):
    """A test case: a mosquitto.conf, the expected settings, and the words that the remarks must contain."""

    text: str
    expected: dict[str, object]
    said: tuple[str, ...] = ()


ACL = """# of the plant
topic read $SYS/#
user line1
topic write line/1/#
topic deny line/1/secret
pattern readwrite devices/%u/#
"""
CASES = {
    "nothing": Case("", {"allow_anonymous": "auto", "listen": [("127.0.0.1", 1883)]}),
    "the one of Debian": Case(
        "pid_file /run/mosquitto/mosquitto.pid\n\npersistence true\npersistence_location data/\n"
        "log_dest file /var/log/mosquitto/mosquitto.log\n",
        {},
        ("line 1: pid_file: no counterpart", "line 3: persistence: there is no", "log_dest"),
    ),
    "open in the plant": Case(
        "listener 1883\nallow_anonymous true\n",
        {"listen": [("0.0.0.0", 1883), ("::", 1883)], "allow_anonymous": "true"},
    ),
    "one address, named users": Case(
        "listener 1883 192.168.1.5\npassword_file users\n",
        {"listen": [("192.168.1.5", 1883)], "allow_anonymous": "false"},
        ("line 2: password_file: ", "users stays in use"),
    ),
    "limits": Case(
        "max_inflight_messages 100\nmax_queued_messages 0\nmax_packet_size 4096\npersistent_client_expiration 2m\n"
        "queue_qos0_messages true\nupgrade_outgoing_qos true\nsys_interval 0\nmax_keepalive 60\n",
        {
            "mqtt_max_inflight": 100,
            "mqtt_max_packet_size": 4096,
            "mqtt_session_expiry_interval": 60 * 86400,
            "mqtt_mqueue_store_qos0_persistent": True,
            "mqtt_upgrade_qos": True,
            "sys_interval": 0,
            "mqtt_max_keepalive": 60,
        },
        ("mqtt.max_mqueue_len differs: applies only to non-persistent sessions",),
    ),
    "acl": Case(
        "listener 1883 127.0.0.1\nallow_anonymous true\nacl_file acl\n",
        {"allow_anonymous": "true", "acl_wide_subscriptions": True},
        ("a client can state any user name",),
    ),
    "tls": Case(
        "listener 8883 127.0.0.1\ncertfile server.crt\nkeyfile server.key\ntls_version tlsv1.3\nciphers HIGH\n"
        "allow_anonymous true\n",
        {"listeners_tls": [("127.0.0.1", 8883)], "listen": [], "tls_min_version": "1.3", "tls_ciphers": "HIGH"},
    ),
    "certificates of clients": Case(
        "listener 8883 127.0.0.1\ncertfile server.crt\nkeyfile server.key\ncafile ca.crt\nrequire_certificate true\n"
        "use_identity_as_username true\n",
        {"listeners_mtls": [("127.0.0.1", 8883)], "listen": [], "tls_certificate_user": "cn"},
    ),
    "websockets beside tcp, per listener": Case(
        "per_listener_settings true\nlistener 1883 127.0.0.1\nallow_anonymous true\n\n"
        "listener 9001 127.0.0.1\nprotocol websockets\nallow_anonymous false\n",
        {
            "listen": [("127.0.0.1", 1883)],
            "listeners_ws": [("127.0.0.1", 9001)],
            "allow_anonymous": "false",
            "listeners_anonymous": [("127.0.0.1", 1883)],
        },
    ),
    "a unix socket": Case(
        "listener 0 /run/test/mqtt.sock\n", {"listeners_unix": Path("/run/test/mqtt.sock"), "listen": []}
    ),
    "a bridge": Case(
        "connection cloud\naddress broker.example:8883 spare.example:8883\nbridge_cafile ca.crt\nremote_username gw\n"
        "remote_password hidden\ncleansession false\nnotifications_local_only true\nstart_type automatic\n"
        'topic line/# out 1 "" site1/\ntopic commands/# both 1\ntopic "" in 0 local/x far/x\n',
        {},
        ("using MQTT 5",),
    ),
    "limits that restrict nothing": Case(
        "allow_zero_length_clientid true\nretain_available true\nallow_anonymous true\n"
        "listener 1 127.0.0.1\nmax_qos 2\nmax_connections -1\nlistener 2 127.0.0.1\nmax_connections 0\n",
        {"listen": [("127.0.0.1", 1), ("127.0.0.1", 2)], "mqtt_max_connections": 0},
    ),
    "the old way to listen": Case(
        "port 1884\nbind_address 127.0.0.1\nmax_connections 500\nlog_type all\nuser mosquitto\nmemory_limit 1000\n",
        {"listen": [("127.0.0.1", 1884)], "mqtt_max_connections": 500, "log_level": "debug"},
        ("user: no counterpart: systemd", "memory_limit: no counterpart"),
    ),
}


@pytest.fixture
def folder(tmp_path: Path) -> Path:
    for name in ("server.crt", "server.key", "ca.crt"):
        (tmp_path / name).touch()
    (tmp_path / "users").write_text(f"a:{hashed('x')}\nb:{hashed('y', 6)}\n")
    (tmp_path / "acl").write_text(ACL)
    return tmp_path


@pytest.mark.parametrize("name", CASES)
def test_mosquitto_conf_is_converted_to_the_expected_settings_and_remarks(
    folder: Path, name: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(folder)
    case = CASES[name]
    settings, remarks = imported(folder, case.text)
    assert {key: getattr(settings, key) for key in case.expected} == case.expected
    for words in case.said:
        assert any(words in remark for remark in remarks), remarks
    if not case.said:
        assert remarks == []
    assert "hidden" not in "".join(remarks)


def test_bridge_is_converted_to_an_uplink(folder: Path) -> None:
    settings, _ = imported(folder, CASES["a bridge"].text)
    (uplink,) = settings.uplink
    assert [str(remote.host) for remote in uplink.addresses] == ["broker.example", "spare.example"]
    assert [remote.port for remote in uplink.addresses] == [8883, 8883]
    assert (uplink.name, uplink.user, uplink.status_topics) == ("cloud", "gw", "local")
    assert (len(uplink.rules), uplink.password, uplink.heartbeat_ms) == (3, "hidden", 0)


@pytest.mark.parametrize(
    ("text", "said"),
    [
        ("listener", "line 1: listener : expected a port"),
        ("listener 99999", "expected a port"),
        ("allow_anonymous maybe", "line 1: allow_anonymous maybe: expected true or false"),
        ("max_inflight_messages ten", "expected a whole number"),
        ("persistent_client_expiration soon", "expected a number and h, d, w, m or y"),
        ("connection x\ntopic a\n", "line 1: connection x: expected an address"),
        ("connection x\naddress a\n", "expected a topic"),
        ("connection x\naddress a\ntopic a sideways\n", "line 3: topic a sideways: expected PATTERN"),
        ("include_dir nowhere", "expected a folder"),
        ("{json: true}", "expected a setting of mosquitto.conf"),
    ],
)
def test_values_that_mosquitto_rejects_are_refused(tmp_path: Path, text: str, said: str) -> None:
    with pytest.raises(ImportFileError, match=re.escape(said)):
        mosquitto.convert(text, tmp_path)


TLS = "listener 1\ncertfile server.crt\nkeyfile server.key\n"
BRIDGE = "connection x\naddress a\ntopic t out 1\n"


@pytest.mark.parametrize(
    ("text", "where"),
    [
        ("listener 1\nacl_file missing", "line 2: acl_file"),
        ("listener 1\npassword_file missing", "line 2: password_file"),
        ("listener 1\npassword_file acl", "line 2: password_file"),
        ("listener 1\nplugin dynsec.so", "line 2: plugin"),
        ("listener 1\npsk_hint x", "line 2: psk_hint"),
        ("listener 1\nmount_point a/", "line 2: mount_point"),
        ("listener 1\nbind_interface lo", "line 2: bind_interface"),
        ("listener 1\nclientid_prefixes a", "line 2: clientid_prefixes"),
        ("listener 1\nmax_qos 1", "line 2: max_qos"),
        ("listener 1\nmaximum_qos 0", "line 2: maximum_qos"),
        ("retain_available false", "line 1: retain_available"),
        ("allow_zero_length_clientid false", "line 1: allow_zero_length_clientid"),
        ("listener 1\nmax_connections 5\nlistener 2", "line 2: max_connections"),
        ("listener 1\nmax_connections 5\nlistener 2\nmax_connections 5", "line 2: max_connections"),
        ("listener 1\nfuture_restriction true", "line 2: future_restriction"),
        ("listener 1\ncertfile server.crt", "line 2: certfile"),
        ("certfile server.crt\nlistener 1", "line 1: certfile"),
        (f"{TLS}capath certs\nrequire_certificate true", "line 4: capath"),
        (f"{TLS}cafile ca.crt\nprotocol websockets\nrequire_certificate 1", "line 6: require_certificate"),
        (f"{TLS}use_subject_as_username true", "line 4: use_subject_as_username"),
        (f"{BRIDGE}bridge_psk 00", "line 4: bridge_psk"),
        (f"{BRIDGE}bridge_require_ocsp true", "line 4: bridge_require_ocsp"),
        (f"{BRIDGE}bridge_certfile server.crt", "line 1: connection"),
        (f"{BRIDGE}{BRIDGE}", "line 4: connection"),
    ],
)
def test_unsafe_settings_stop_the_import(folder: Path, text: str, where: str) -> None:
    with pytest.raises(ImportFileError, match=f"^{where}"):
        mosquitto.convert(text, folder)


def test_each_certificate_in_a_bridge_ca_file_needs_a_valid_root_ca(folder: Path) -> None:
    lower, text = Party("lower", MIDDLE), f"{BRIDGE}bridge_cafile ca.crt"
    for parties in ((lower, OTHER, ROOT, MIDDLE), (ROOT, Party("expired", OTHER, days=(-9, -2)))):
        (folder / "ca.crt").write_bytes(b"".join(one.pem for one in parties))
        assert "uplink" in mosquitto.convert(text, folder).taken
    for parties in ((MIDDLE, OTHER), (lower, ROOT), (MIDDLE, Party("root")), (Party("outlives", OLD), OLD)):
        (folder / "ca.crt").write_bytes(b"".join(one.pem for one in parties))
        with pytest.raises(ImportFileError, match=r"line 4: bridge_cafile.*no valid root CA"):
            mosquitto.convert(text, folder)


def test_listeners_with_their_own_users_or_acl_rules_become_separate_realms(folder: Path) -> None:
    text = (
        "per_listener_settings true\nlistener 1 127.0.0.1\nallow_anonymous true\n"
        "listener 2 127.0.0.1\npassword_file users\nacl_file acl\nlistener 3\npassword_file guests\nacl_file acl\n"
    )
    settings, _ = imported(folder, text, guests=f"a:{hashed('z')}\n")
    assert settings.password_file == folder / "users" and len(settings.acl) == 4
    assert settings.realm == [
        RealmRow("port-1-127001", [("127.0.0.1", 1)], None, check_passwords=False, certificate_user=None, acl=[]),
        RealmRow("port-3", [("0.0.0.0", 3), ("::", 3)], folder / "guests", None, None, None),
    ]


@pytest.mark.parametrize(("more", "denies"), [("", False), ("pattern read +/%u\n", True)])
def test_deny_pattern_is_imported_only_if_it_restricts_another_acl_pattern(
    folder: Path, more: str, denies: bool
) -> None:
    text = "listener 1\npassword_file users\nacl_file own\n"
    settings, remarks = imported(folder, text, own=f"user a\ntopic read #\npattern deny secret/#\n{more}")
    assert any(not rule.allow for rule in settings.acl) == denies
    assert remarks[-1].startswith("own line 3: pattern: " + ("differs" if denies else "not imported"))


def test_values_are_parsed_as_mosquitto_parses_them(folder: Path) -> None:
    text = f"{TLS}cafile /mosquitto/config/ca.crt\nrequire_certificate true # PLCs\nacl_file empty\n"
    settings, _ = imported(folder, f"{text}{BRIDGE}bridge_tls_use_os_certs true\n", empty="# nothing\n")
    assert settings.listeners_mtls and settings.tls_client_ca == folder / "ca.crt"
    assert [(rule.allow, rule.topic) for rule in settings.acl] == [(False, "#")]
    assert settings.uplink[0].addresses[0].tls
    with pytest.raises(ImportFileError, match=r"wild line 2: topic: .* would be wildcards"):
        imported(folder, "acl_file wild", wild="user plc*\ntopic a\n")


def test_included_files_are_read_in_their_order(tmp_path: Path) -> None:
    (tmp_path / "conf.d").mkdir()
    (tmp_path / "conf.d" / "b.conf").write_text("max_inflight_messages 7\n")
    (tmp_path / "conf.d" / "a.conf").write_text("max_inflight_messages 5\npid_file 1\n")
    settings, remarks = imported(tmp_path, "include_dir conf.d\n")
    assert settings.mqtt_max_inflight == 7
    assert remarks == ["a.conf line 2: pid_file: no counterpart: systemd tracks the process id"]


@pytest.mark.needs("mosquitto")
def test_every_setting_in_the_mosquitto_manual_is_recognized(tmp_path: Path) -> None:
    if not MANUAL.exists():
        pytest.skip("mosquitto is installed without its manual, as on a system that excludes man pages")
    with gzip.open(MANUAL, "rt", encoding="utf-8") as manual:
        found = set(re.findall(r"^\\fB([a-z_0-9.]+)\\fR(?: (?:\[|\\fI|\().*)?$", manual.read(), re.MULTILINE))
    words = {"dlt", "file", "ipv4", "ipv6", "mosquitto", "stderr", "stdout", "syslog", "value", "websockets"}
    assert len(found) > 100
    assert {key for key in {*found - words, "made_up"} if is_unknown(key, tmp_path)} == {"made_up"}


def is_unknown(key: str, folder: Path) -> bool:
    try:
        mosquitto.convert(f"connection central\n{key} 1\n", folder)
    except ImportFileError as error:
        return "unknown mosquitto setting" in str(error)
    return False


def test_rules_before_the_first_user_are_for_anonymous_clients_only(folder: Path) -> None:
    settings, _ = imported(folder, "listener 1\nallow_anonymous true\npassword_file users\nacl_file acl\n")
    acl = settings.limits().acl
    assert [acl.of(user, "c").may_read("$SYS/broker/uptime") for user in ("", "line1")] == [True, False]


MUTUAL = f"{TLS}cafile ca.crt\nrequire_certificate true\n"
SECOND_TLS, SECOND_MUTUAL = (text.replace("listener 1", "listener 2") for text in (TLS, MUTUAL))


@pytest.mark.parametrize(
    ("text", "name", "value"),
    [
        ("max_packet_size 5000\nmessage_size_limit 9000", "mqtt.max_packet_size", 5000),
        ("max_packet_size 0\nmessage_size_limit 9000", "mqtt.max_packet_size", 9000),
        ("message_size_limit 0", "mqtt.max_packet_size", "256MiB"),
        ("max_inflight_messages 0", "mqtt.max_inflight", 65535),
        ("max_queued_bytes 70000", "mqtt.max_mqueue_bytes", 70_000),
        ("max_keepalive 65535", "mqtt.max_keepalive", "unlimited"),
        ("persistent_client_expiration 2y", "mqtt.max_session_expiry_interval", "730d"),
        ("persistent_client_expiration 2w", "mqtt.session_expiry_interval", "14d"),
        (
            "bind_address ::1\nlistener 2\nsocket_domain ipv4\nlistener 3\nsocket_domain ipv6",
            "listen",
            ["[::1]:1883", "0.0.0.0:2", "[::]:3"],
        ),
        ("allow_anonymous false", "allow_anonymous", "false"),
        ("per_listener_settings true\nallow_anonymous false", "allow_anonymous", "false"),
        (
            "listener 1\nallow_anonymous true\npassword_file users\nuse_username_as_clientid true",
            "allow_anonymous",
            "false",
        ),
        (f"{MUTUAL}use_identity_as_username true\nallow_anonymous true", "allow_anonymous", "false"),
        (f"{TLS}protocol websockets", "listeners.wss", ["0.0.0.0:1", "[::]:1"]),
        (
            "listener 1\nprotocol websockets\nwebsockets_origin https://hmi.example",
            "websocket.origins",
            ["https://hmi.example"],
        ),
        (MUTUAL, "tls.certificate_user", "off"),
        (MUTUAL + SECOND_TLS, "tls.optional_client_certificate", False),
        (f"{TLS}{SECOND_TLS}tls_version tlsv1.3", "tls.min_version", "1.3"),
    ],
)
def test_lines_give_the_equivalent_setting(folder, text, name, value):
    assert mosquitto.convert(text, folder).taken[name].value == TABLE[name].kind.parse(value)


@pytest.mark.parametrize(
    ("text", "own", "reason"),
    [
        (f"{MUTUAL}crlfile own\n{SECOND_MUTUAL}", "", "crlfile differs"),
        (MUTUAL + SECOND_MUTUAL.replace("ca.crt", "own"), "", "cafile differs"),
        (f"{TLS}use_identity_as_username true", "", "require_certificate true as well"),
        ("listener 0 a\nlistener 0 b", "", "one Unix socket"),
        ("listener 0 a\nprotocol websockets", "", "one Unix socket"),
        ("listener 0", "", "expected a port"),
        ("listener 1\nallow_anonymous true\nuse_username_as_clientid true", "", "cannot be required"),
        ("acl_file acl\nper_listener_settings true", "", "before any other"),
        ("per_listener_settings true\nacl_file acl\nper_listener_settings false", "", "before any other"),
        ("acl_file acl\nacl_file own", "", "already set"),
        ("listener 1\nuse_username_as_clientid true\nacl_file own", "pattern a/%c", "replace %c"),
        ("acl_file own", "user a?\ntopic a", "wildcards"),
        ("acl_file own", "topic deny a/%c", "literal text"),
        ("acl_file own", "pattern deny $share/g/a", "literal text"),
        ("acl_file own", "topic raed a", "expected read"),
        ("password_file own", "a:HASH\n# old\na:HASH", "also in line 1"),
        ("password_file own", "a :HASH", "without spaces"),
        (f"{BRIDGE}bridge_capath certs", "", "one bridge_cafile"),
    ],
)
def test_ambiguous_access_is_refused_with_its_reason(folder, text, own, reason):
    (folder / "own").write_text(own.replace("HASH", hashed("x")))
    with pytest.raises(ImportFileError, match=reason):
        mosquitto.convert(text, folder)


@pytest.mark.parametrize(
    ("rules", "expected"),
    [
        ("topic a/%u\ntopic a/%c", [(False, "#")]),
        ("topic b\npattern deny a", [(True, "b"), (False, "a")]),
        ("topic #\npattern %c/x\npattern deny a/b/x", [(True, "#"), (True, "%c/x"), (False, "a/b/x")]),
    ],
)
def test_placeholders_never_widen_the_acl(folder, rules, expected):
    settings, _ = imported(folder, "acl_file own", own=rules)
    assert [(rule.allow, rule.topic) for rule in settings.acl] == expected


def test_each_listener_keeps_its_source_of_user_names_and_the_revocation_list(folder):
    text = f"{MUTUAL}crlfile crl\n{SECOND_MUTUAL}crlfile crl\nuse_identity_as_username true\npassword_file users"
    settings, _ = imported(folder, text, crl="")
    assert (settings.tls_certificate_user, settings.tls_crl, settings.tls_key) == (
        "off",
        folder / "crl",
        folder / "server.key",
    )
    assert [(realm.name, realm.certificate_user, realm.check_passwords) for realm in settings.realm] == [
        ("port-2", "cn", None)
    ]


@pytest.mark.parametrize(
    ("anonymous", "rules", "is_trusted"),
    [
        ("true", "pattern %u", True),
        ("true", "user a\ntopic a", True),
        ("true", "topic a", False),
        ("false", "pattern %u", False),
    ],
)
def test_user_names_are_trusted_only_where_mosquitto_relies_on_them(folder, anonymous, rules, is_trusted):
    settings, _ = imported(
        folder, f"listener 1 ::1\nlistener 2 ::1\nallow_anonymous {anonymous}\nacl_file own", own=rules
    )
    assert [(len(realm.listeners), realm.check_passwords) for realm in settings.realm] == [(2, False)] * is_trusted


@pytest.mark.parametrize(
    ("line", "words"),
    [
        ("password_file users", "wrong passwords"),
        ("acl_file acl", "will"),
        ("listener 2\nprotocol websockets", "web pages"),
        (SECOND_TLS, "forward secrecy"),
        (f"{SECOND_MUTUAL}use_identity_as_username true", "reassign"),
    ],
)
def test_stricter_default_is_named_only_where_it_applies(folder, line, words):
    without, present = (
        " ".join(mosquitto.convert(f"max_packet_size 5000\nlistener 1\n{text}", folder).stricter) for text in ("", line)
    )
    assert (words in without, words in present, "max_packet_size" in present) == (False, True, False)


@pytest.mark.parametrize("is_on", [False, True])
def test_database_with_its_own_name_is_imported_only_with_persistence(folder, is_on):
    text = f"retained_persistence {is_on}\npersistence_file own.db"
    assert mosquitto.convert(text, folder).missing_database == (str(folder / "own.db") if is_on else "")
    (folder / "own.db").touch()
    assert ("import.mosquitto_db" in mosquitto.convert(text, folder).taken) == is_on


def test_each_bridge_keeps_its_own_lines_and_password(folder):
    result = mosquitto.convert(f"{BRIDGE}connection y\naddress b\ntopic u\nusername n\npassword p", folder)
    assert [(row["name"], row.get("password")) for row in result.values()["uplink"]] == [("x", None), ("y", "p")]


def test_harmless_values_of_known_keys_change_nothing(folder):
    settings, remarks = imported(
        folder, f"log_type error\nuse_username_as_clientid false\n{BRIDGE}bridge_require_ocsp false"
    )
    assert (settings.log_level, remarks) == ("info", [])


@pytest.mark.parametrize(
    ("text", "words"),
    [("max_inflight_messages 70000", "keeps its default"), (f"{TLS}tls_version tlsv1.1", "need TLS 1.2")],
)
def test_value_without_a_counterpart_gets_a_remark(folder, text, words):
    (remark,) = imported(folder, text)[1]
    assert words in remark


@pytest.mark.parametrize(
    ("text", "reason"),
    [
        ("listener 1\nprotocol mqttsn", "only mqtt and websockets"),
        (f"{BRIDGE}topic t out 1 a/ b/ c/", "expected PATTERN"),
        (f'{BRIDGE}topic "" out 1', "cannot be mapped"),
    ],
)
def test_unknown_protocol_or_malformed_topic_is_refused(folder, text, reason):
    with pytest.raises(ImportFileError, match=reason):
        imported(folder, text)


def test_open_unix_socket_beside_a_closed_port_opens_nothing(folder):
    settings, remarks = imported(
        folder, "per_listener_settings true\nlistener 1\npassword_file users\nlistener 0 socket\nallow_anonymous true"
    )
    assert (settings.allow_anonymous, settings.listeners_anonymous) == ("false", [])
    assert settings.realm == [RealmRow(name="unix", listeners=[("unix", 0)], check_passwords=False)]
    assert "the Unix socket refuses anonymous clients" in remarks[0]


def test_certificate_is_no_login_on_a_later_listener_that_does_not_say_so(folder):
    settings, _ = imported(folder, f"{MUTUAL}use_identity_as_username true\n{SECOND_MUTUAL}")
    assert (settings.tls_certificate_user, [row.certificate_user for row in settings.realm]) == ("cn", ["off"])
