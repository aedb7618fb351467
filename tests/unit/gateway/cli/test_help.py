"""Task groups and examples in the help."""

import shlex
from typing import Any

import pytest
from typer.main import get_command

from gateway.cli.help import EXAMPLES, GROUPS
from gateway.cli.main import app
from tests.support.process.command import Forebay

ROOT: Any = get_command(app)


def test_every_command_is_in_one_group(forebay: Forebay) -> None:
    assert list(ROOT.commands) == [name for names in GROUPS.values() for name in names]
    out = forebay("--help").out
    assert sorted(GROUPS, key=out.index) == list(GROUPS)


@pytest.mark.parametrize("path", EXAMPLES)
def test_example_is_in_the_help_and_parses(path: str) -> None:
    command = ROOT
    for name in path.split():
        command = command.commands[name]
    assert command.help.count(f"Example: forebay {path} ") == 1
    command.make_context(path, shlex.split(EXAMPLES[path]))
