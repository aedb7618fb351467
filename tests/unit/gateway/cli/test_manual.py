"""The man page has every command, and renders without warnings."""

import re
import subprocess
from pathlib import Path

import pytest
from typer.main import get_command

from gateway.cli.main import app
from gateway.cli.manual import EXIT, lines
from tests.support.peers.required import require
from tests.support.process.command import commands
from tests.support.process.harness import REPO

PAGE = "".join(line + "\n" for line in lines())


def plain(text: str) -> str:
    return text.replace(r"\-", "-").replace(r"\(dq", '"').replace(r"\fB", "").replace(r"\fI", "").replace(r"\fR", "")


def test_man_page_has_every_command_and_option() -> None:
    page = plain(PAGE)
    sections = dict(re.findall(r'^\.SS "([^"\n]+)"\n(.*?)(?=^\.S[SH] )', page, re.MULTILINE | re.DOTALL))
    found = [(path, command) for path, command in commands(get_command(app)) if not command.hidden]
    assert len(found) > 50
    for path, command in found:
        (title,) = [name for name in sections if name == path or name.startswith((path + " [", path + " "))][:1] or [""]
        assert title, path
        for one in command.params:
            for name in one.opts if one.param_type_name == "option" else ():
                assert name in sections[title], (path, name)


def test_cli_reference_and_man_page_list_the_same_exit_codes() -> None:
    table = re.findall(r"^\| (\d) \| (.+) \|$", (REPO / "docs/reference/cli.md").read_text(), re.MULTILINE)
    assert tuple(table) == EXIT


def test_text_is_escaped_for_roff() -> None:
    macros = {line.split()[0] for line in PAGE.splitlines() if line.startswith((".", "'"))}
    assert macros <= {".TH", ".SH", ".SS", ".TP", ".B", ".sp"}
    assert PAGE.isascii()
    assert "\n\n" not in PAGE


def test_man_page_date_comes_from_the_source_tree_or_source_date_epoch(monkeypatch: pytest.MonkeyPatch) -> None:
    assert re.match(r'\.TH FOREBAY 1 "20\d\d-\d\d-\d\d" ', PAGE)
    monkeypatch.setenv("SOURCE_DATE_EPOCH", "1700000000")
    assert next(lines()).startswith('.TH FOREBAY 1 "2023-11-14" "Forebay ')


@pytest.mark.parametrize(
    "command",
    [
        ["mandoc", "-T", "lint", "-W", "warning"],
        ["groff", "-man", "-Tutf8", "-ww", "-z"],
        ["man", "--warnings", "-l", "-E", "UTF-8"],
    ],
    ids=["mandoc", "groff", "man"],
)
def test_man_page_renders_without_warnings(command: list[str], tmp_path: Path) -> None:
    require(command[0])
    file = tmp_path / "forebay.1"
    file.write_text(PAGE)
    done = subprocess.run([*command, str(file)], capture_output=True, text=True, check=False, timeout=60)
    assert (done.returncode, done.stderr) == (0, ""), done.stdout + done.stderr
    if command[0] == "mandoc":
        assert done.stdout == ""
    if command[0] == "man":
        assert "forebay sessions list" in re.sub(".\b", "", done.stdout)
