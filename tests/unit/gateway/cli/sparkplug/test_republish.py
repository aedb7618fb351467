import json
import time
from pathlib import Path
from types import SimpleNamespace
from unittest import mock

import pytest
import typer

from gateway.cli.sparkplug import republish as republish_command
from tests.support.mqtt.wire import Wire
from tests.support.process.command import Forebay
from tests.support.process.harness import Broker, free_port
from tests.support.sparkplug.messages import T0, data

pytestmark = pytest.mark.slow


@pytest.mark.parametrize(
    ("arguments", "said"),
    [
        (["Out"], 'GROUP/NODE "Out": expected two ids with a / between them'),
        (["Out/a/b"], "GROUP/NODE 'a/b' contains '/': expected text without + / #"),
        (["Out/a", "--source", "p/+"], "--source '+' contains '+': expected text without + / #"),
        (["Out/a", "--primary-host", ""], "--primary-host is empty: expected text without + / #"),
        (["Out/a", "--expiry", "soon"], '--expiry "soon": expected'),
        (["Out/a", "--to-password-file", "x"], "--to-password-file: expected --to-user too"),
    ],
)
def test_bad_arguments_are_named_in_a_one_line_error(
    forebay: Forebay, tmp_path: Path, arguments: list[str], said: str
) -> None:
    result = forebay("sparkplug", "republish", *arguments, "--to", "localhost", "--state", str(tmp_path / "s"))
    assert result.code == 2
    assert said in result.err
    assert result.err.count("\n") == 1


def test_error_names_an_invalid_state_file(forebay: Forebay, tmp_path: Path) -> None:
    path = tmp_path / "s"
    for text in ("{", '{"version": 1, "bd_seq": 1, "births": [{"topic": "x", "birth": "", "current": 1, "alive": 1}]}'):
        path.write_text(text)
        result = forebay("sparkplug", "republish", "Out/a", "--to", "localhost", "--state", str(path))
        assert result.code == 2
        assert str(path) in result.err
        assert result.err.count("\n") == 1


def test_unreachable_destination_exits_with_3_and_a_summary(forebay: Forebay, tmp_path: Path) -> None:
    with Broker(tmp_path / "data") as here:
        result = forebay(
            "sparkplug",
            "republish",
            "Out/a",
            "--to",
            "127.0.0.1",
            "--to-port",
            str(free_port()),
            "--port",
            str(here.port),
            "--state",
            str(tmp_path / "s"),
            "--retry",
            "0",
            "--json",
        )
    assert result.code == 3
    assert "cannot connect" in result.err
    assert (json.loads(result.out)["taken"], json.loads(result.out)["sessions"]) == (0, 0)
    assert json.loads((tmp_path / "s").read_text())["bd_seq"] == 0


def test_republish_exits_after_its_time_limit(forebay: Forebay, tmp_path: Path) -> None:
    with Broker(tmp_path / "here") as here, Broker(tmp_path / "there") as there:
        result = forebay(
            "sparkplug",
            "republish",
            "Out/a",
            "--to",
            "127.0.0.1",
            "--to-port",
            str(there.port),
            "--port",
            str(here.port),
            "--state",
            str(tmp_path / "s"),
            "--duration",
            "3",
            "--source",
            "Plant",
            "--json",
        )
    said = json.loads(result.out)
    assert (result.code, said["sessions"], said["NBIRTH"], said["NDEATH"]) == (0, 1, 1, 1)


def uplink(tmp_path: Path, address: str, extra: str = "") -> list[str]:
    """Return command options that configure an uplink with this address."""
    (tmp_path / "f.toml").write_text(
        f"""
        [[uplink]]
        name = "far"
        addresses = ["{address}"]
        rules = [{{ direction = "out", filter = "x" }}]
        {extra}
        """
    )
    return ["--config", str(tmp_path / "f.toml"), "--state", str(tmp_path / "s")]


def test_the_next_address_of_an_uplink_is_tried(forebay: Forebay, tmp_path: Path) -> None:
    with Broker(tmp_path / "here") as here, Broker(tmp_path / "there") as there:
        options = uplink(tmp_path, f'mqtt://127.0.0.1:{free_port()}", "mqtt://127.0.0.1:{there.port}')
        result = forebay(
            "sparkplug",
            "republish",
            "Out/a",
            "--uplink",
            "far",
            "--port",
            str(here.port),
            "--duration",
            "4",
            "--json",
            "--state",
            str(tmp_path / "state"),
            *options,
        )
        assert json.loads(result.out)["sessions"] == 1, result.err


def test_remote_broker_of_an_uplink_can_be_the_republish_destination(forebay: Forebay, tmp_path: Path) -> None:
    with Broker(tmp_path / "here") as here, Broker(tmp_path / "there") as there:
        options = uplink(tmp_path, f"mqtt://127.0.0.1:{there.port}")
        result = forebay(
            "sparkplug",
            "republish",
            "Out/a",
            "--uplink",
            "far",
            "--port",
            str(here.port),
            "--duration",
            "3",
            "--json",
            *options,
        )
    said = json.loads(result.out)
    assert (result.code, said["sessions"], said["NBIRTH"], said["NDEATH"]) == (0, 1, 1, 1)


@pytest.mark.parametrize(
    ("arguments", "address", "extra", "said"),
    [
        (["--uplink", "other"], "mqtt://h", "", "other: no such uplink; forebay uplink list shows them"),
        (["--uplink", "far"], "ws://h", "", "uplink far: ws://h:80/mqtt: expected mqtt:// or mqtts://"),
        (["--uplink", "far"], "mqtts://h", 'ca = "none.pem"', "uplink far: TLS: TLS CA none.pem: no such file"),
        (["--uplink", "far", "--to", "h"], "mqtt://h", "", "expected either --to HOST or --uplink NAME"),
        ([], "mqtt://h", "", "expected either --to HOST or --uplink NAME"),
    ],
)
def test_unusable_destination_uplink_is_a_usage_error(
    forebay: Forebay, tmp_path: Path, arguments: list[str], address: str, extra: str, said: str
) -> None:
    result = forebay("sparkplug", "republish", "Out/a", *arguments, *uplink(tmp_path, address, extra))
    assert (result.code, result.out) == (2, "")
    assert said.lower() in result.err.lower()
    assert result.err.count("\n") == 1


def test_refused_message_is_printed_with_the_reason(forebay: Forebay, tmp_path: Path) -> None:
    with Broker(tmp_path / "here") as here, Wire.connect(here.port, "node") as wire:
        options = ["--to", "127.0.0.1", "--to-port", str(here.port), "--port", str(here.port)]
        options += ["--source", "g", "--state", str(tmp_path / "s"), "--duration"]
        forebay("sparkplug", "republish", "Out/a", *options, "3")  # creates the session
        wire.publish(*data(T0, 1, 1))
        wire.ping()
        result = forebay("sparkplug", "republish", "Out/a", *options, "9")  # it waits 5 s for a first birth
    assert result.err == "refused 'spBv1.0/g/NDATA/e': no known birth defines its metrics (1 so far)\n"


@pytest.mark.parametrize(
    ("options", "window_ms", "retries_s"), [("--primary-host h", 7000, (float("inf"), 60)), ("--retry 0", 0, (0, 0))]
)
def test_options_reach_the_republisher_in_its_units(forebay, monkeypatch, options, window_ms, retries_s):
    machine, driver = mock.Mock(), mock.Mock(side_effect=typer.Exit)
    monkeypatch.setattr(republish_command, "Republisher", machine)
    monkeypatch.setattr(republish_command, "RepublishDriver", driver)
    line = "sparkplug republish G/N --state s --to 127.0.0.1 --live 3 --replay-window 7 --expiry 2h"
    line += " --source A --source B/C"
    forebay(*line.split(), *options.split())
    assert (
        machine.call_args.kwargs.items() >= {"live_ms": 3000, "replay_window_ms": window_ms, "commands": False}.items()
    )
    given = driver.call_args.kwargs
    assert (given["filters"], given["expiry_s"]) == (["spBv1.0/A/#", "spBv1.0/B/+/C/#"], 7200)
    assert (given["retry_s"], given["first_retry_s"]) == retries_s


def test_refusals_are_printed_when_they_have_doubled_or_after_a_while(capsys):
    machine = SimpleNamespace(refused=0)
    tell = republish_command._reporter(machine)
    for now_s in (100, 100, 100, 100, 109, 110, 111):
        machine.refused += 1
        with mock.patch.object(time, "monotonic", lambda now_s=now_s: now_s):
            tell(SimpleNamespace(topic="t", reason="bad"))
    assert capsys.readouterr().err.splitlines() == [f"refused 't': bad ({count} so far)" for count in (1, 2, 4, 6)]
