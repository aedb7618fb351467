"""Task groups and examples in the help."""

import re
import shlex
from collections.abc import Iterator
from typing import Any

import pytest
import typer
from typer.main import get_command

from gateway.cli.help import ALIASES, EVERYDAY, EXAMPLES, GROUPS
from gateway.cli.main import app
from gateway.cli.summaries import SUMMARIES
from tests.support.process.command import Forebay

ROOT: Any = get_command(app)


def test_every_command_is_in_exactly_one_help_group(forebay: Forebay) -> None:
    assert list(ROOT.commands) == [name for names in GROUPS.values() for name in names]
    out = forebay("--help-all").out
    assert sorted(GROUPS, key=out.index) == list(GROUPS)


def test_help_lists_only_the_everyday_commands(forebay: Forebay) -> None:
    out = forebay("--help").out
    assert re.findall(r"^[│|] ([a-z][a-z-]+)  ", out, re.MULTILINE) == list(EVERYDAY)
    assert "Usage: forebay image flash" in forebay("flash", "--help").out
    assert "--help-all" in out


@pytest.mark.parametrize("path", EXAMPLES)
def test_example_is_in_the_help_and_parses(path: str) -> None:
    command = ROOT
    for name in path.split():
        command = command.commands[name]
    assert command.help.count(f"Example: forebay {path} ") == 1
    command.make_context(path, shlex.split(EXAMPLES[path]))


def help_records(command: Any) -> Iterator[str]:
    """Yield the name and value column of every parameter. Rendering all pages would take ten seconds."""
    ctx = typer.Context(command)
    yield from (record[0] for one in command.get_params(ctx) if (record := one.get_help_record(ctx)))
    for inner in getattr(command, "commands", {}).values():
        yield from help_records(inner)


def test_no_help_page_shows_a_python_type(forebay: Forebay) -> None:
    texts = [record for command in ROOT.commands.values() for record in help_records(command)]
    assert len(texts) > 500
    texts += [forebay(*words, "--help").out for words in ((), ("config",), ("config", "set"), ("uplink", "add"))]
    assert [text for text in texts if re.search(r"<[a-z]|list\[", text)] == []


def test_help_shows_option_value_placeholders_and_choices(forebay: Forebay) -> None:
    assert re.search(r"--config +-c +PATH ", forebay("queue", "peek", "--help").out)
    assert re.search(r"--count +-n +N ", forebay("queue", "peek", "--help").out)
    assert "tbmq|emqx|mosquitto" in forebay("config", "import", "--help").out


@pytest.mark.parametrize(
    ("words", "usage"), [("-h", "[OPTIONS]"), ("help", "[OPTIONS]"), ("help user add", "user add"), ("run -h", "run")]
)
def test_usual_ways_to_ask_for_help_work(forebay: Forebay, words: str, usage: str) -> None:
    code, out, _ = forebay(*words.split())
    assert code == 0 and f"Usage: forebay {usage}" in out
    assert ("Start here: forebay demo" in out) == (usage == "[OPTIONS]")


@pytest.mark.parametrize("name", SUMMARIES)
def test_the_summary_of_a_command_is_the_first_paragraph_of_its_help(name: str) -> None:
    command = ROOT
    for word in ALIASES.get((name,), (name,)):
        command = command.commands[word]
    assert SUMMARIES[name] == " ".join(command.help.split("\n\n")[0].split()), "copy it into gateway/cli/summaries.py"


@pytest.mark.parametrize(("words", "command"), [((), "status"), (("source",), "retire")])
def test_commands_come_before_the_options(forebay: Forebay, words: tuple[str, ...], command: str) -> None:
    out = forebay(*words, "--help").out
    assert out.index(f" {command}  ") < out.index(" Options ─") < out.index("Show this message")


@pytest.mark.parametrize("words", [("source",), ("image", "keys")])
def test_a_group_without_a_command_prints_its_help(forebay: Forebay, words: tuple[str, ...]) -> None:
    assert "Show this message" in forebay(*words).out
