"""The command's exit codes and one-line errors."""

import json
import os
import re
import subprocess
import sys
from pathlib import Path

import pytest
from typer.main import get_command

import gateway
from gateway import __version__
from gateway.broker.server.status import compiled
from gateway.cli.main import app
from tests.support.process.command import Forebay, commands

WITHOUT_JSON = {
    "forebay run": "serves",
    "forebay web": "serves",
    "forebay pub": "prints nothing",
    "forebay restore": "names the files that it puts in place, for who stands beside it",
    "forebay config init": "writes a settings file",
    "forebay config import": "writes a settings file",
    "forebay appliance provision": "runs at the start of the machine",
    "forebay appliance console": "is for people",
    "forebay appliance reset": "ends with the machine starting anew",
    "forebay appliance emergency": "ends with the machine starting anew",
    "forebay update confirm": "runs at the start of the machine; forebay update status says how it ended",
    "forebay update backend": "answers RAUC, in its words",
}


def test_version_option_prints_version_and_build_type(forebay: Forebay) -> None:
    kind = "compiled" if compiled() else "interpreted"
    assert forebay("--version") == (0, f"forebay {__version__} ({kind})\n", "")


@pytest.mark.parametrize(
    "arguments", [(), ("config",), ("user",), ("sessions",), ("run", "--help"), ("pub", "--help"), ("sub", "--help")]
)
def test_help_prints_the_usage(forebay: Forebay, arguments: tuple[str, ...]) -> None:
    code, out, err = forebay(*arguments)
    assert "Usage: forebay" in out + err
    assert code == (0 if "--help" in arguments else 2)


@pytest.mark.parametrize(
    ("arguments", "expected"),
    [
        (("frobnicate",), "frobnicate"),
        (("pub", "a", "b", "-h", ".."), "--host ..: expected"),
        (("start",), "forebay run"),
        (("collector", "add"), "factry, telegraf"),
        (("status", "--jsn"), "--jsn"),
        (("sub",), "FILTERS"),
        (("pub", "a", "b", "--qos", "3"), "--qos"),
        (("run", "--config", "none.toml"), "none.toml: cannot be read"),
        (("run", "--listen", "77"), 'listen = ["77"]: expected a list of "HOST:PORT"'),
        (("run", "--listen", "..:77"), 'listen = ["..:77"]: expected a list of "HOST:PORT"'),
        (("sub", "a", "--host", ".."), "--host ..: expected a name or an address"),
        (("--url", "https://..:1", "--token-file", "x", "status"), "--url https://..:1: expected https://HOST:PORT"),
        (("--url", "https://a b:1", "--token-file", "x", "status"), "--url https://a b:1: expected https://HOST:PORT"),
        (("user", "role", "\udcff", "device"), "expected text in UTF-8"),
        (("run", "--set", "mqtt.max_inflight=0"), "--set: mqtt.max_inflight = 0: expected an integer from 1 to 65535"),
    ],
)
def test_bad_usage_gives_a_one_line_error_and_exit_code_2(
    forebay: Forebay, arguments: tuple[str, ...], expected: str
) -> None:
    code, out, err = forebay(*arguments)
    assert (code, out) == (2, "")
    assert expected.lower() in err.lower()
    assert err.startswith("forebay: ")
    assert err.count("\n") == 1


def test_operating_system_errors_give_a_one_line_error(forebay: Forebay, tmp_path: Path) -> None:
    (tmp_path / "x.deb").touch()
    said = forebay("image", "keys", "create", "--signing", "x.deb")
    assert said == (1, "", "forebay: x.deb: Not a directory\n")


def test_python_m_gateway_behaves_like_the_forebay_command() -> None:
    root = Path(str(gateway.__file__)).parent.parent
    ended = subprocess.run(
        [sys.executable, "-P", "-m", "gateway", "config", "show", "mqtt.nothing"],
        env={**os.environ, "PYTHONPATH": str(root)},
        capture_output=True,
        text=True,
        check=False,
    )
    assert (ended.returncode, ended.stdout) == (2, "")
    assert ended.stderr == "forebay: mqtt.nothing is not a setting; forebay config show lists them\n"


def test_shell_completion_suggests_commands(forebay: Forebay, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("COMP_WORDS", "forebay sess")
    monkeypatch.setenv("COMP_CWORD", "1")
    monkeypatch.setenv("_FOREBAY_COMPLETE", "complete_bash")
    assert forebay().out.split() == ["sessions"]


def test_every_command_has_json_output_or_a_listed_exemption() -> None:
    without = {
        path for path, command in commands(get_command(app)) if not any("--json" in p.opts for p in command.params)
    }
    assert without == set(WITHOUT_JSON)


def test_changes_are_reported_as_json(forebay: Forebay) -> None:
    for words, told in (
        ("user role ann device", {"user": "ann", "role": "device"}),
        ("user role ann none", {"user": "ann", "role": None}),
        ("user ban --client-id eve", {"client_id": "eve", "banned": True}),
        ("user unban --client-id eve", {"client_id": "eve", "banned": False}),
        ("acl allow write #", {"allow": "write", "topic": "#"}),
        ("acl deny write a/#", {"deny": "write", "topic": "a/#"}),
        ("acl remove 2", {"deny": "write", "topic": "a/#", "removed": True}),
        ("cert init", {"certificate": "var/ca/ca.crt", "revocations": "var/ca/ca.crl"}),
        ("cert issue plc", {"certificate": "var/ca/issued/plc.crt", "key": "var/ca/issued/plc.key"}),
        ("cert revoke plc", {"name": "plc", "revoked": 1}),
        ("config check", {"file": None, "sound": True}),
        ("config show listen sys_interval", {"listen": ["127.0.0.1:1883"], "sys_interval": "10s"}),
        ("config get listen", ["127.0.0.1:1883"]),
    ):
        code, out, err = forebay(*words.split(), "--json")
        assert (code, json.loads(out), err) == (0, told, ""), words


@pytest.mark.parametrize(
    ("guess", "advice"),
    [("collect add x --topic a", "forebay collector add"), ("destination add", "forebay output"), ("plc", "input add")],
)
def test_a_first_guess_gets_a_suggestion(forebay: Forebay, guess: str, advice: str) -> None:
    code, _, error = forebay(*guess.split())
    assert code == 2 and advice in error


def test_the_help_of_device_lists_add(forebay: Forebay) -> None:
    code, out, _ = forebay("device", "--help")
    assert code == 0 and "forebay device add NAME" in out


def test_device_add_adds_a_user_with_that_role(forebay: Forebay) -> None:
    assert forebay("device", "add", "press", "--generate", "--data-dir", "data")[0] == 0
    assert forebay("user", "list", "--data-dir", "data")[1] == "press (device)\n"


@pytest.mark.parametrize(
    ("typed", "command"),
    [
        ("machine list", "source list"),
        ("machines", "source"),
        ("device list", "source list"),
        ("database add", "output add"),
        ("databases list", "output list"),
        ("program remove", "collector remove"),
        ("broker list", "uplink list"),
        ("broker start", "uplink add"),
        ("plc list", "input list"),
        ("tag", "source tags"),
        ("export", "history export"),
    ],
)
def test_a_word_of_the_browser_leads_to_its_command(forebay, typed, command):
    code, _, error = forebay(*typed.split())
    assert code == 2 and f"forebay {command}" in error


@pytest.mark.parametrize("words", ["appliance provision", "appliance console", "appliance emergency", "update backend"])
def test_a_command_that_only_a_unit_runs_is_not_listed(forebay, words):
    group, name = words.split()
    assert not re.search(rf"^\W*{name}  ", forebay(group, "--help")[1], re.MULTILINE)
    assert forebay(group, name, "--help")[0] == 0
