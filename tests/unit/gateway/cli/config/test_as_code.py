"""``config export``, ``diff FILE`` and ``apply`` on a local gateway, and ``config set`` with printed values."""

import json
import socket
import tomllib
from pathlib import Path

import pytest

from gateway.common.auth.tokens import OPERATOR
from gateway.common.errors import ForbiddenError, NoAnswerError
from gateway.common.settings.table import TABLE, SettingsOrigins, as_toml, load
from gateway.manage.editing.typed_values import typed_value
from gateway.manage.gateway import Caller, Gateway
from gateway.manage.operations import config
from gateway.manage.toml_text import from_toml
from tests.support.process.command import Forebay
from tests.unit.gateway.cli.scripted import Scripted, healthy

SETTINGS = """data_dir = "data"
listen = ["127.0.0.1:0"]
mqtt.max_inflight = 7
alarms.webhook = "https://hooks.example/in?token=hush"
acl = [{ allow = "write", topic = "a,b/#", username = "plc" }]
client_type = [{ client_id = "h*", type = "application" }]
min_session_expiry = [{ client_id = "h*", seconds = "7d" }]
[[uplink]]
name = "cloud"
addresses = ["wss://broker.example/mqtt?key=hush"]
user = "plant"
password = "hush"
rules = [{ direction = "out", filter = "line/#" }]
"""


@pytest.fixture(autouse=True)
def settings(forebay: Forebay, tmp_path: Path) -> Path:
    (tmp_path / "data").mkdir()
    (tmp_path / "forebay.toml").write_text(SETTINGS)
    return tmp_path / "forebay.toml"


def test_every_printed_value_is_read_back(settings: Path) -> None:
    for sources in (SettingsOrigins(), SettingsOrigins(settings)):
        for line in as_toml(load(sources, {})):
            name, _, text = line.partition(" = ")
            kind, value = TABLE[name].kind, from_toml(text)
            for printed in (text, json.dumps(value)):
                read = typed_value(kind, printed)
                assert read == value or kind.parse(read) == kind.parse(value), line


def test_export_overwrites_a_file_only_with_force(forebay: Forebay, settings: Path, tmp_path: Path) -> None:
    out = tmp_path / "plant.toml"
    out.write_text("old")
    code, _, err = forebay("config", "export", "--out", str(out))
    assert (code, out.read_text()) == (1, "old") and err.endswith("already exists; use --force to overwrite\n")
    assert forebay("config", "export", "--out", str(out), "--force").code == 0
    assert out.read_text() == forebay("config", "export").out
    assert forebay("config", "export", "--out", str(settings), "--force").code == 1
    assert settings.read_text() == SETTINGS


@pytest.mark.parametrize("name", ["uplink", "alarms.webhook", "acl"])
def test_set_keeps_the_secrets_of_a_printed_value(forebay: Forebay, settings: Path, name: str) -> None:
    before, printed = load(SettingsOrigins(settings), {}), forebay("config", "get", name).out
    assert "hush" not in printed and forebay("config", "set", f"{name}={printed}").code == 0
    assert load(SettingsOrigins(settings), {}) == before
    assert forebay("config", "unset", name).code == 0
    assert forebay("config", "set", f"{name}={printed}").code == (0 if name == "acl" else 2)
    assert "***" not in settings.read_text()


def test_operator_cannot_send_a_stored_password_elsewhere(settings: Path) -> None:
    row = tomllib.loads(SETTINGS)["uplink"][0] | {"password": "***"}
    gateway = Gateway(SettingsOrigins(settings), Caller("an operator", OPERATOR), print)
    config.change.run(gateway, {"set": {"uplink": [row | {"keep_alive": 9}]}})
    with pytest.raises(ForbiddenError):
        config.change.run(gateway, {"set": {"uplink": [row | {"addresses": ["mqtt://other.example"]}]}})


def test_prune_keeps_secrets_and_the_machine(forebay: Forebay, settings: Path, tmp_path: Path) -> None:
    text = forebay("config", "export").out
    assert "hush" not in text and "data_dir" not in tomllib.loads(text)
    assert "data_dir" in tomllib.loads(forebay("config", "export", "--all").out)
    lines = [line for line in text.splitlines() if not line.startswith(("mqtt.", "alarms."))]
    (tmp_path / "plant.toml").write_text("\n".join(lines).replace('password = "***"', 'client_id = "{gateway}"'))
    assert forebay("config", "apply", "plant.toml").code == 2, "it cannot ask"
    assert forebay("config", "apply", "plant.toml", "--yes").code == 0
    assert forebay("config", "diff", "plant.toml")[:2] == (0, "")
    assert forebay("config", "diff", "plant.toml", "--prune")[:2] == (1, "- mqtt.max_inflight = 7\n")
    assert forebay("config", "apply", "plant.toml", "--yes", "--prune").code == 0
    left = tomllib.loads(settings.read_text())
    assert "max_inflight" not in left.get("mqtt", {}) and left["data_dir"] == "data"
    assert settings.read_text().count("hush") == 3 and left["uplink"][0]["client_id"] == socket.gethostname()


@pytest.mark.parametrize(
    "wrong",
    [
        "log.level = 'loud'",
        "access.roles.plc = 'king'",
        "access.rule = []",
        "access.rules = [{ deny = 'read' }]",
        "listeners.tls = ['127.0.0.1:0']",
        "sys_interval = 2027-01-01",
        "uplink = [1]",
        "= 1",
    ],
)
def test_bad_file_changes_nothing(forebay: Forebay, settings: Path, tmp_path: Path, wrong: str) -> None:
    (tmp_path / "plant.toml").write_text(f"mqtt.max_inflight = 8\naccess.roles.new = 'device'\n{wrong}\n")
    assert forebay("config", "apply", "plant.toml", "--yes").code == 2
    assert settings.read_text() == SETTINGS and not (tmp_path / "data/access.toml").exists()


def test_settings_are_restored_if_the_roles_cannot_be_written(forebay: Forebay, settings: Path, tmp_path: Path) -> None:
    (tmp_path / "data/access.toml.new").mkdir()
    (tmp_path / "plant.toml").write_text("mqtt.max_inflight = 8\naccess.roles.new = 'device'\n")
    code, _, err = forebay("config", "apply", "plant.toml", "--yes")
    assert code == 1 and "cannot be written" in err and settings.read_text() == SETTINGS


def test_secret_file_is_neither_exported_nor_overwritten(forebay: Forebay, tmp_path: Path, monkeypatch) -> None:
    (tmp_path / "secret").write_text("https://hooks.example/hush")
    monkeypatch.setenv("FOREBAY_ALARMS_WEBHOOK_FILE", "secret")  # a setting of its own
    monkeypatch.setenv("FOREBAY_ALARMS_TOPIC_FILE", "secret")
    assert "hush" not in forebay("config", "export").out
    (tmp_path / "plant.toml").write_text("alarms.topic = 'alarms'")
    assert "alarms.topic: set by the gateway's environment" in forebay("config", "apply", "plant.toml", "--yes").err


def test_empty_file_prunes_nothing(forebay: Forebay, settings: Path, tmp_path: Path) -> None:
    (tmp_path / "plant.toml").write_text("\n")
    assert forebay("config", "apply", "plant.toml", "--yes", "--prune").code == 2 and settings.read_text() == SETTINGS


def test_set_says_when_the_environment_overrides_it(forebay: Forebay, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("FOREBAY_MQTT_MAX_INFLIGHT", "9")
    code, out, err = forebay("config", "set", "mqtt.max_inflight=8", "store.max_bytes=2GiB", "--json")
    assert code == 0 and json.loads(out)["overridden"] == ["mqtt.max_inflight"] and "takes precedence" in err
    assert "takes precedence" not in forebay("config", "set", "mqtt.max_inflight=9").err
    assert "takes precedence" in forebay("config", "unset", "mqtt.max_inflight").err


@pytest.mark.parametrize(
    ("options", "typed", "fault", "code", "applied"),
    [
        ("", "y\n", None, 0, 2),
        ("", "n\n", None, 1, 0),
        ("--dry-run", "", None, 0, 0),
        ("--yes", "", "port taken", 1, 1),
    ],
)
def test_only_the_confirmed_plan_is_applied_until_a_gateway_refuses(
    tmp_path, monkeypatch, options, typed, fault, code, applied
):
    monkeypatch.setattr("gateway.cli.config.as_code.difference_lines", list)
    (tmp_path / "f").write_text('a = "{gateway}"')
    plan = {"differences": ["a"], "digest": "seen", "grants": [], "remote_clients": [], "fault": fault, "later": []}
    gateway = Scripted({"desired_state.apply": plan, "broker.status": healthy()})
    assert gateway.run(f"config apply {tmp_path}/f --prune {options}", typed, "x,y").code == code
    expected = [
        {"upload": text, "name": f"{tmp_path}/f", "prune": True, "digest": "seen"}
        for text in (b'a = "x"\n', b'a = "y"\n')
    ]
    assert [sent for sent in gateway.sent("desired_state.apply") if not sent.get("dry_run")] == expected[:applied]


PLAN = {"differences": {}, "grants": [], "fault": None, "remote_clients": [["mqtt://hq", "same"]]}


def test_two_gateways_may_not_get_one_client_id(settings):
    result = Scripted({"desired_state.apply": PLAN}).run(f"config apply {settings} --yes", gateways="a,b")
    assert result.code == 2 and "a and b would both have the client id same" in result.err


def test_gateway_without_differences_needs_no_consent_and_is_not_written(settings):
    gateway = Scripted({"desired_state.apply": PLAN, "broker.status": healthy()})
    assert gateway.run(f"config apply {settings}").code == 0
    assert [sent.get("dry_run") for sent in gateway.sent("desired_state.apply")] == [True]


def test_oversized_file_is_refused_rather_than_cut(settings, monkeypatch):
    monkeypatch.setattr("gateway.manage.operations.desired_state.BYTES_MAX", len(SETTINGS) - 1)
    assert "expected at most" in Scripted().run(f"config apply {settings}").err


def written(gateway):
    return [sent for sent in gateway.sent("desired_state.apply") if not sent.get("dry_run")]


@pytest.mark.parametrize(("state_of_next", "code"), [("forwarding", 1), ("waiting", 0)])
def test_second_run_does_not_pass_the_gateway_that_the_first_run_broke(settings, state_of_next, code):
    def plan(remote):
        differences = {} if remote.name == "a" else {"uplink": {"gateway": "[]", "file": "[]"}}
        return PLAN | {"differences": differences, "remote_clients": [], "later": []}

    def status(remote):
        return healthy(uplinks=[{"name": "hq", "state": "waiting" if remote.name == "a" else state_of_next}])

    gateway = Scripted({"desired_state.apply": plan, "broker.status": status})
    assert gateway.run(f"config apply {settings} --yes", gateways="a,b").code == code
    assert len(written(gateway)) == 1 - code


def test_no_gateway_is_changed_if_a_broker_does_not_answer(settings):
    plan = PLAN | {"differences": {"name": {"gateway": "1", "file": "2"}}, "remote_clients": []}
    answers = {"a": healthy(), "b": NoAnswerError("no answer")}
    gateway = Scripted({"desired_state.apply": plan, "broker.status": lambda remote: answers[remote.name]})
    assert "not changed: a, b" in gateway.run(f"config apply {settings} --yes", gateways="a,b").err
    assert written(gateway) == []
