"""``forebay collector``: the settings rows, the user, and the printed configuration."""

import json
import socket
import tomllib
from pathlib import Path
from typing import Any

import pytest

from gateway.common.auth.passwords import Passwords
from gateway.common.auth.policy import Access
from tests.support.mqtt.wire import Wire
from tests.support.process.command import Forebay
from tests.support.process.harness import Broker
from tests.unit.gateway.cli.scripted import Scripted, printed

pytestmark = pytest.mark.slow

START = '# ours\ndata_dir = "data"\n'


@pytest.fixture
def file(tmp_path: Path) -> Path:
    made = tmp_path / "forebay.toml"
    made.write_text(START)
    return made


def test_collectors_do_not_share_a_client_id_and_removal_keeps_the_others_rows(forebay: Forebay, file: Path) -> None:
    assert forebay("collector", "add", "other", "one", "-t", "a/#", "-c", str(file)).code == 0
    before = file.read_text()
    refused = forebay("collector", "add", "other", "two", "--client-id", "one", "-t", "b/#", "-c", str(file))
    assert refused.code and "the collector one has this client id" in refused.err and file.read_text() == before
    file.write_text(before + '[[collector]]\nname = "two"\nclient_id = "one"\n')
    assert forebay("collector", "remove", "two", "-c", str(file)).code == 0
    assert tomllib.loads(file.read_text()) == tomllib.loads(before)


def test_collector_is_added_listed_and_removed(forebay: Forebay, tmp_path: Path, file: Path) -> None:
    code, out, err = forebay("collector", "add", "telegraf", "line1", "-t", "line/1/#", "-c", str(file))
    assert (code, err) == (0, "")
    assert "persistent_session = true" in out
    password = next(line.split('"')[1] for line in out.splitlines() if line.strip().startswith("password"))
    assert Passwords(tmp_path / "data" / "passwd").verify("line1", password.encode())
    found = tomllib.loads(file.read_text())
    assert tomllib.loads(out)["inputs"]["mqtt_consumer"], "all of the output can go into telegraf.conf"
    assert found["collector"][0]["product"] == "telegraf"
    assert password not in file.read_text()
    for access, topic, may in (
        ("read", "line/1/#", 0),
        ("read", "line/1/x", 0),
        ("read", "#", 1),
        ("write", "line/1/x", 1),
    ):
        assert forebay("acl", "check", access, topic, "--user", "line1", "-c", str(file)).code == may, (access, topic)
    assert forebay("config", "check", "-c", str(file)).code == 0
    (row,) = json.loads(forebay("collector", "list", "-c", str(file), "--json").out)
    assert row == {
        "name": "line1",
        "product": "telegraf",
        "client_id": "line1",
        "topics": ["line/1/#"],
        "user": True,
    } | dict.fromkeys(("values", "exact_times", "queue_qos0", "keep_queue", "by_login"), True)
    assert "line1" in forebay("collector", "list", "-c", str(file)).out
    code, out, err = forebay("collector", "remove", "line1", "-c", str(file))
    assert (code, err) == (0, "") and out.startswith("line1: removed\n") and "line1: collector removed" in out
    assert json.loads(forebay("collector", "list", "-c", str(file), "--json").out) == []
    assert "line1" not in Passwords(tmp_path / "data" / "passwd").names()
    assert json.loads(forebay("acl", "list", "-c", str(file), "--json").out)[0]["from"] == "role", "no rule of its own"
    assert tomllib.loads(file.read_text()) == {"data_dir": "data"}


def test_json_output_has_the_password_and_configuration_lines(forebay: Forebay, tmp_path: Path, file: Path) -> None:
    told = json.loads(forebay("collector", "add", "other", "h", "-t", "#", "-c", str(file), "--json").out)
    assert told.pop("change")["lines"][0].startswith("h: collector added (product other, topics #")
    assert told.keys() == {"name", "client_id", "password", "set", "file", "changed", "running", "undated"}
    assert Passwords(tmp_path / "data" / "passwd").verify("h", told["password"].encode())


@pytest.mark.parametrize(
    ("arguments", "code", "words"),
    [
        (("add", "factry", "h", "-t", "#", "--no-by-login"), 2, "--client-id"),
        (("add", "other", "h", "-t", "a/#/b"), 2, "--topic a/#/b: expected a topic filter"),
        (("add", "kepware", "h", "-t", "#"), 2, "kepware"),
        (("add", "other", "a:b", "-t", "#"), 2, "expected a user name"),
        (("add", "other", "h", "-t", "#", "--tls"), 2, "no TLS listener"),
        (("add", "other", "h", "-t", "#", "--decoded"), 2, "expected a Sparkplug topic"),
        (("add", "telegraf", "h", "-t", "#", "--payload", "xml"), 2, "--payload xml"),
        (("add", "other", "h", "-t", "#", "--max-inflight", "0"), 2, "inflight"),
        (("remove", "h"), 2, "no such collector"),
    ],
)
def test_invalid_input_gives_a_one_line_error_and_changes_nothing(
    forebay: Forebay, tmp_path: Path, file: Path, arguments: tuple[str, ...], code: int, words: str
) -> None:
    result = forebay("collector", *arguments, "-c", str(file))
    assert (result.code, result.out) == (code, "")
    assert words in result.err and result.err.count("\n") == 1
    assert file.read_text() == START
    assert Passwords(tmp_path / "data" / "passwd").names() == []
    assert Access(tmp_path / "data" / "access.toml").rules == []


def test_add_fails_without_a_settings_file(forebay: Forebay) -> None:
    result = forebay("collector", "add", "other", "h", "-t", "#")
    assert result.code == 2
    assert "--config" in result.err


def test_existing_user_name_is_refused(forebay: Forebay, tmp_path: Path, file: Path) -> None:
    Passwords(tmp_path / "data" / "passwd").add("h", b"x")
    result = forebay("collector", "add", "other", "h", "-t", "#", "-c", str(file))
    assert result.code == 1
    assert 'user "h" already exists' in result.err
    assert file.read_text() == START


def test_earlier_client_type_rule_that_overrides_the_collector_is_reported(forebay: Forebay, file: Path) -> None:
    file.write_text(START + '[[client_type]]\nclient_id = "*"\ntype = "device"\n')
    result = forebay("collector", "add", "other", "h", "-t", "#", "-c", str(file))
    assert result.code == 0
    assert "makes h a device" in result.err


def test_running_broker_admits_the_collector_at_once(forebay: Forebay, tmp_path: Path, file: Path) -> None:
    with Broker(tmp_path / "data", arguments=["--config", str(file)]) as broker:
        told = json.loads(forebay("collector", "add", "other", "h", "-t", "line/#", "-c", str(file), "--json").out)
        login: dict[str, Any] = {"username": "h", "password": told["password"], "clean": False}
        with Wire.connect(broker.port, "h", 5, **login) as wire:
            assert wire.subscribe("line/#", qos=1) == [1]
            assert wire.subscribe("other/#", qos=1) == [0x87]
        kept = json.loads(forebay("sessions", "show", "h", "-c", str(file), "--json").out)
        assert kept["persistent"], "though it asked for no session expiry"
        assert forebay("collector", "remove", "h", "-c", str(file)).code == 0
        Wire.connect(broker.port, "h", 4, code=4, **login).close()


@pytest.mark.parametrize(
    ("topic", "decoded"),
    [("spBv1.0/#", "uns/#"), ("spBv1.0/Plant/#", "uns/Plant/#"), ("spBv1.0/+/DDATA/n/d", "uns/+/n/d/#")],
)
def test_decoded_option_replaces_sparkplug_topics_with_decoded_topics(
    forebay: Forebay, file: Path, topic: str, decoded: str
) -> None:
    assert (
        "--decoded" in forebay("collector", "add", "telegraf", "raw", "--no-values", "-t", topic, "-c", str(file)).err
    )
    assert forebay("collector", "add", "telegraf", "t", "-t", topic, "--decoded", "-c", str(file)).code == 0
    found = tomllib.loads(file.read_text())
    assert (found["decoded"], found["collector"][1]["topics"]) == ({"enabled": True}, [decoded])
    assert forebay("acl", "check", "read", "spBv1.0/Plant/DBIRTH/n/d", "--user", "t", "-c", str(file)).code == 0
    assert forebay("acl", "check", "read", "spBv1.0/Plant/DCMD/n/d", "--user", "t", "-c", str(file)).code == 1


@pytest.mark.parametrize(("topic", "other_group"), [("spBv1.0/#", 0), ("spBv1.0/Plant/#", 1)])
def test_ignition_becomes_the_primary_host(forebay: Forebay, file: Path, topic: str, other_group: int) -> None:
    code, out, _ = forebay("collector", "add", "ignition", "ign", "-t", topic, "--host-id", "scada", "-c", str(file))
    assert (code, "Primary Host ID    scada" in out) == (0, True)
    assert tomllib.loads(file.read_text())["primary_host"] == {"id": "scada"}
    for name, denied in (
        ("spBv1.0/STATE/scada", 0),
        ("spBv1.0/Plant/NCMD/n", 0),
        ("spBv1.0/Plant/DCMD/n/d", 0),
        ("spBv1.0/Yard/NCMD/n", other_group),
        ("spBv1.0/Plant/NDATA/n", 1),
    ):
        assert forebay("acl", "check", "write", name, "--user", "ign", "-c", str(file)).code == denied, name
    assert forebay("collector", "remove", "ign", "-c", str(file)).code == 0
    assert not tomllib.loads(file.read_text()).get("primary_host")


def test_ignition_collector_without_a_sparkplug_topic_has_no_write_permission(forebay: Forebay, file: Path) -> None:
    assert forebay("collector", "add", "ignition", "ign", "-t", "#", "--stand-in", "-c", str(file)).code == 2
    assert forebay("collector", "add", "ignition", "ign", "-t", "#", "-c", str(file)).code == 0
    assert "primary_host" not in file.read_text()
    assert forebay("acl", "check", "write", "spBv1.0/g/NCMD/n", "--user", "ign", "-c", str(file)).code == 1


@pytest.mark.parametrize(
    ("options", "address"),
    [
        (("--host", "ipc-4"), "ipc-4:11883"),
        (("--host", "ipc-4", "--port", "21883"), "ipc-4:21883"),
        (("--host", "2001:db8::4"), "[2001:db8::4]:11883"),
        (("--host", socket.gethostname()), f"{socket.gethostname()}:1883"),  # from another container
    ],
    ids=["published", "given", "ipv6", "own_name"],
)
def test_printed_port_is_the_one_that_the_collector_reaches(forebay, file, monkeypatch, options, address) -> None:
    monkeypatch.setenv("FOREBAY_PORTS", "18883:8883, 11883:1883")
    out = forebay("collector", "add", "telegraf", "h", "-t", "#", "-c", str(file), *options).out
    assert tomllib.loads(out)["inputs"]["mqtt_consumer"][0]["servers"] == [f"tcp://{address}"]


@pytest.mark.parametrize(
    ("options", "sent"),
    [
        ("--max-inflight 7 --drain-rate 90", {"max_inflight": 7, "drain_rate": 90}),
        ("--no-values", {"values": False}),
        ("--no-timestamp", {"timestamp": "off"}),
        ("--timestamp-property", {"timestamp": "property"}),
        ("--timestamp-format iso8601", {"timestamp": "payload", "timestamp_format": "iso8601"}),
        ("--timestamp-field at", {"timestamp": "payload", "timestamp_field": "at"}),
    ],
)
def test_set_sends_only_the_given_keys(options, sent):
    gateway = Scripted({"collectors.set": {}, "collectors.list": []})
    gateway.run(f"collector set db {options}")
    assert gateway.sent("collectors.set") == [{"name": "db"} | sent]


@pytest.mark.parametrize(("options", "values"), [("", None), ("--values", True), ("--no-values", False)])
def test_gateway_decides_the_form_unless_it_is_given(options, values):
    gateway = Scripted({"collectors.add": {"set": [], "file": "f"}})
    gateway.run(f"collector add telegraf db -t a {options} --outage 2h --max-inflight 7 --drain-rate 90")
    (sent,) = gateway.sent("collectors.add")
    assert [sent.get(key) for key in ("values", "outage_s", "max_inflight", "drain_rate")] == [values, 7200, 7, 90]


def test_list_shows_values_and_a_missing_user():
    row = {"name": "h", "product": "other", "client_id": "id", "topics": ["t"], "user": False, "values": True}
    state = {"kind": "collector", "name": "h", "state": "offline", "queued": 7}
    gateway = Scripted(
        {"collectors.list": [row], "destinations.list": [state, state | {"kind": "output", "queued": 1}]}
    )
    assert printed(gateway.run("collector list"))[1:] == ["h|other|id|t|no|values|offline; 7 queued"]
