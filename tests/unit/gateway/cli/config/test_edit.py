"""``forebay config set`` and related commands, with and without a running gateway."""

import json
import re
from pathlib import Path

import pytest

from tests.support.process.command import Forebay
from tests.support.process.harness import Broker
from tests.unit.gateway.cli.scripted import Scripted


@pytest.fixture
def file(tmp_path: Path) -> Path:
    path = tmp_path / "forebay.toml"
    path.write_text(f'# ours\ndata_dir = "{tmp_path / "data"}"\n')
    return path


def test_set_and_rollback_work_without_a_running_gateway(forebay: Forebay, file: Path) -> None:
    code, out, err = forebay("config", "set", "mqtt.max_inflight=50", "sys_interval=5s", "-c", str(file))
    assert (code, err) == (0, "")
    assert "+max_inflight = 50" in out and out.endswith("saved; the gateway is not running\n")
    assert file.read_text().startswith("# ours\n")
    assert forebay("config", "get", "mqtt.max_inflight", "-c", str(file)).out == "50\n"
    assert forebay("config", "unset", "sys_interval", "-c", str(file)).code == 0
    assert "sys_interval" not in file.read_text()
    names = json.loads(forebay("config", "history", "-c", str(file), "--json").out)
    assert len(names) == 2
    assert forebay("config", "rollback", names[0], "-c", str(file)).code == 0
    assert "max_inflight" not in file.read_text()
    assert forebay("config", "rollback", "-c", str(file)).code == 0, "what was rolled back from is the newest"
    assert "max_inflight = 50" in file.read_text()


def test_set_and_unset_name_the_undo_that_takes_them_back(forebay: Forebay, file: Path) -> None:
    (file.parent / "data").mkdir()  # the changes are recorded there
    forebay("config", "set", "mqtt.max_inflight=50", "-c", str(file))
    for words in (("set", "mqtt.max_inflight=60"), ("unset", "mqtt.max_inflight")):
        assert "forebay undo" not in forebay("config", *words, "-c", str(file), "--dry-run").out
        (number,) = re.findall(r"To take this back: forebay undo (\d+)", forebay("config", *words, "-c", str(file)).out)
        assert forebay("undo", number, "-c", str(file)).code == 0
        assert "max_inflight = 50" in file.read_text()


def test_running_gateway_applies_reloadable_settings(forebay: Forebay, file: Path, tmp_path: Path) -> None:
    with Broker(tmp_path / "data", arguments=("-c", str(file))):
        assert forebay("config", "diff", "-c", str(file)).code == 1, "the harness listens elsewhere"
        out = forebay("config", "set", "mqtt.max_inflight=50", "-c", str(file)).out
        assert out.endswith("saved and applied\n")
        out = forebay("config", "set", "durability=os", "-c", str(file)).out
        assert out.endswith("saved. Restart to apply durability; other changes are active.\n")
        found = json.loads(forebay("config", "diff", "-c", str(file), "--json").out)
        assert found["durability"] == {"running": '"fsync"', "file": '"os"'}
        assert "mqtt.max_inflight" not in found
        assert '- durability = "fsync"\n+ durability = "os"\n' in forebay("config", "diff", "-c", str(file)).out


def test_change_is_reported_as_json(forebay: Forebay, file: Path, tmp_path: Path) -> None:
    told = json.loads(forebay("config", "set", "mqtt.max_inflight=50", "-c", str(file), "--json").out)
    assert "+max_inflight = 50" in told.pop("diff")
    assert told.pop("change")["lines"] == ["mqtt.max_inflight: from 32 (default) to 50"]
    assert told == {"file": str(file), "running": False, "later": [], "fault": ""}
    with Broker(tmp_path / "data", arguments=("-c", str(file))):
        told = json.loads(forebay("config", "set", "durability=os", "-c", str(file), "--json").out)
        assert (told["running"], told["later"]) == (True, ["durability"])


def test_a_dry_run_writes_nothing(forebay: Forebay, file: Path) -> None:
    before = file.read_text()
    code, out, _ = forebay("config", "set", "durability=os", "-c", str(file), "--dry-run")
    assert code == 0 and '+durability = "os"' in out and "written" not in out
    assert file.read_text() == before
    assert forebay("config", "set", "durability=maybe", "-c", str(file), "--dry-run").code == 2
    assert sorted(path.name for path in file.parent.iterdir()) == [file.name]


@pytest.mark.parametrize(
    ("words", "said"),
    [
        (("set", "durability"), "expected KEY=VALUE"),
        (("set", "durabilty=os"), "did you mean durability?"),
        (("set", "durability=maybe"), 'durability = "maybe": expected one of'),
        (("set", "listen="), "expected"),
        (("set", "log.level=\udcff"), "'\\udcff': expected text in UTF-8"),  # what a shell makes of the byte 0xff
        (("set", "collector=" + "[" * 2000), "expected tables with name"),
        (("set", "uplink=" + "[" * 2000), "expected"),
        (("set", "uplink=" + "[" * 400 + "]" * 400), "nested too deeply"),
        (("unset", "nothing.at.all"), "is not a setting"),
        (("get", "mqtt"), "is not a setting"),
        (("rollback",), "no earlier version to roll back to"),
    ],
)
def test_invalid_change_gives_a_one_line_error(forebay: Forebay, file: Path, words: tuple[str, ...], said: str) -> None:
    before = file.read_text()
    code, out, err = forebay("config", *words, "-c", str(file))
    assert (code, out) == (2, "")
    assert said in err and err.count("\n") == 1
    assert file.read_text() == before
    assert not file.with_name("forebay.toml.new").exists()


def test_editing_needs_a_config_file(forebay: Forebay, file: Path) -> None:
    file.rename(file.with_name("other.toml"))
    assert "expected --config FILE" in forebay("config", "set", "durability=os").err
    file.with_name("other.toml").rename(file)
    forebay("config", "set", "durability=os", "-c", str(file))
    assert forebay("config", "rollback", "nowhere", "-c", str(file)).code == 2


APPLIED = {"file": "f", "fault": None, "diff": [], "later": []}


@pytest.mark.parametrize(
    ("words", "operation"),
    [("set listen=a:1", "config.change"), ("unset listen", "config.change"), ("rollback", "config.rollback")],
)
def test_dry_run_discards_nothing_and_a_refusal_fails(words, operation):
    gateway = Scripted({operation: APPLIED | {"fault": "port taken"}})
    assert [gateway.run(f"config {words} {option}").code for option in ("--dry-run --json", "--discard")] == [1, 1]
    assert [(sent.get("dry_run"), sent.get("discard")) for sent in gateway.sent(operation)] == [
        (True, None),
        (None, True),
    ]


@pytest.mark.parametrize(("port", "code", "saved"), [(9443, 0, [9443]), (0, 1, [])])
def test_new_management_port_is_saved_once_it_has_confirmed_the_change(port, code, saved):
    gateway = Scripted(
        {
            "config.change": APPLIED | {"confirm_within_s": 20, "listen_tls": [["", 9443]]},
            "login.whoami": lambda remote: {"unconfirmed_change": remote.port != port},
        }
    )
    assert gateway.run("config unset listen").code == code
    assert [login.port for login in gateway.saved_logins] == saved


@pytest.mark.parametrize(
    ("change", "text"),
    [
        ({"overridden": ["a"]}, "saved. No effect, because it is overridden: a"),
        ({"overridden": ["a"], "later": ["b"]}, "apply b; other changes are active. No effect"),
        ({"running": False, "retrying": True}, "tries to start again"),
    ],
)
def test_change_that_is_not_active_says_why(change, text):
    gateway = Scripted({"config.change": {"file": "f", "diff": [], "later": [], "fault": None} | change})
    assert text in gateway.run("config set mqtt.max_inflight=7").out
