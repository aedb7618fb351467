"""Terminal output and escaping."""

import os
import pty
import sys
from types import SimpleNamespace

import pytest
import typer

from gateway.cli.common.options import UsageError
from gateway.cli.common.terminal import confirm, print_error, shown, time_of
from sparkplug._codec.json_values import value_text


def test_control_characters_are_escaped() -> None:
    assert shown("a\x1b[2Jb\n\u202e") == "a\\x1b[2Jb\\n\\u202e"
    assert shown("grün 温度") == "grün 温度"


def test_error_is_printed_on_one_line(capfd: pytest.CaptureFixture[str]) -> None:
    print_error("a\x1b[2J\nb")
    assert capfd.readouterr() == ("", "forebay: a\\x1b[2J\\nb\n")


def test_timestamps_are_formatted_as_utc() -> None:
    assert time_of(None) == "no time"
    assert time_of(1_700_000_000_123) == "2023-11-14T22:13:20.123Z"
    assert time_of(2**64) == str(2**64)


def test_metric_values_are_formatted_and_escaped() -> None:
    assert shown(value_text({})) == "null"
    assert shown(value_text({"value": "a\x07"})) == "a\\x07"
    assert shown(value_text({"value": [1, 2]})) == "[1, 2]"


def test_confirmation_prompt_is_written_to_stderr(
    monkeypatch: pytest.MonkeyPatch, capfd: pytest.CaptureFixture[str]
) -> None:
    keys, terminal = pty.openpty()
    with open(terminal, encoding="utf-8") as stdin:
        monkeypatch.setattr(sys, "stdin", stdin)
        os.write(keys, b"y\n")
        confirm("Go on?")
        os.write(keys, b"\n")
        with pytest.raises(typer.Abort):
            confirm("Go on?")
        os.write(keys, b"\x04")  # Ctrl-D
        with pytest.raises(EOFError):
            confirm("Go on?")
        os.write(keys, b"\xff\n")
        with pytest.raises(typer.Abort):
            confirm("Go on?")
    os.close(keys)
    assert capfd.readouterr() == ("", "Go on? [y/N] " * 4)


def test_ctrl_c_at_a_prompt_aborts_the_command(monkeypatch: pytest.MonkeyPatch) -> None:
    def stopped() -> str:
        raise KeyboardInterrupt

    monkeypatch.setattr(sys, "stdin", SimpleNamespace(isatty=lambda: False, readline=stopped))
    with pytest.raises(typer.Abort):
        confirm("Go on?")


def test_prompt_without_stdin_fails_and_suggests_the_yes_option(monkeypatch: pytest.MonkeyPatch) -> None:
    with open(os.devnull, encoding="utf-8") as nobody:
        for stdin in (nobody, None):
            monkeypatch.setattr(sys, "stdin", stdin)
            with pytest.raises(UsageError, match=r"^cannot ask for confirmation without input: expected --yes$"):
                confirm("Go on?")
