"""Generate the page of all commands: ``python -m gateway.cli.command_reference > docs/reference/commands.md``."""

import re
import sys
from collections.abc import Iterator
from typing import Any, Final, NamedTuple

from typer.core import TyperGroup
from typer.main import get_command

from gateway.cli.main import app
from gateway.cli.manual import argument_usage, help_text, option_help

_HEAD: Final = """# All commands

Generated from the commands' own help by `make docs`; do not edit.

`forebay COMMAND --help` prints the same text. [The command line](cli.md) explains how a command finds its gateway, and
lists the exit codes. Many commands take these options, which the lists below leave out:

- `--gateway NAME`: Run the command on a gateway that you have [logged in](../install/command-line.md) to.
- `--config FILE`, `-c FILE`: Use the local gateway with this settings file.
- `--data-dir FOLDER`: Use the local gateway with this data folder.
- `--json`: Print JSON for a program to read.

An option that several commands share is described once, at the first of them. Two options stand in the usage lines:

- `--dry-run`: Show the changes without saving them.
- `--yes`, `-y`: Do not ask for confirmation.
"""
_COMMON_OPTIONS: Final = ("--gateway", "--config", "--data-dir", "--json")
_SAYS_ONLY_NAME: Final = re.compile(r"Name of the \w+\.")  # the usage line says as much


class Option(NamedTuple):
    name: str
    row: str  # its line in a list


def page() -> str:
    return "\n".join([_HEAD, *_sections(get_command(app), ["forebay"], {})])


def _sections(group: Any, words: list[str], described_at: dict[Option, str]) -> Iterator[str]:
    """Yield the paragraphs of a group's commands. ``described_at`` collects the first command of each option."""
    for name, command in sorted(group.commands.items()):
        if command.hidden:
            continue
        title = " ".join([*words, name])
        yield f"{'###' if len(words) > 1 else '##'} {title}\n"
        yield from map(_paragraph, filter(None, help_text(command).split("\n\n")))
        if isinstance(command, TyperGroup):
            yield from _sections(command, [*words, name], described_at)
        else:
            yield from _usage_and_options(command, title, described_at)


def _usage_and_options(command: Any, title: str, described_at: dict[Option, str]) -> Iterator[str]:
    arguments = [param for param in command.params if param.param_type_name == "argument"]
    usage = [title, *map(argument_usage, arguments)]
    rows = [_argument_row(param) for param in arguments if param.help and not _SAYS_ONLY_NAME.fullmatch(param.help)]
    shared: dict[str, list[str]] = {}
    for option in _options(command):
        if option.row in _HEAD:
            usage.append(f"[{option.name}]")
        elif option in described_at:
            shared.setdefault(described_at[option], []).append(f"`{option.name}`")
        else:
            described_at[option] = title
            rows.append(option.row)
    if usage != [title]:
        yield f"    {' '.join(usage)}\n"
    if rows:
        yield "".join(rows)
    if shared:
        lists = (f"{_link(first)}: {', '.join(names)}" for first, names in shared.items())
        yield f"As for {'; '.join(lists)}.\n"


def _link(title: str) -> str:
    return f"[{title.removeprefix('forebay ')}](#{title.replace(' ', '-')})"


def _paragraph(text: str) -> str:
    """Keep the lines of an example or a table, which the help marks by a backspace or by indenting them."""
    lines = text.replace("\b", "").strip("\n").splitlines()
    if "\b" in text or any(line.startswith(" ") for line in lines):
        return "".join(["```\n", *(line + "\n" for line in lines), "```\n"])
    return _escaped(text) + "\n"


def _argument_row(param: Any) -> str:
    return f"- `{param.metavar or param.name.upper()}`: {_escaped(param.help)}\n"


def _options(command: Any) -> Iterator[Option]:
    for param in command.params:
        if param.param_type_name == "argument" or param.hidden or any(name in _COMMON_OPTIONS for name in param.opts):
            continue
        value = "" if param.is_flag else f" {param.metavar or param.opts[0].lstrip('-').upper()}"
        names = ", ".join(f"`{name}{value}`" for name in [*param.opts, *param.secondary_opts])
        yield Option(param.opts[0], f"- {names}: {_escaped(option_help(param))}\n")


def _escaped(text: str) -> str:
    return re.sub(r"([*<|])", r"\\\1", " ".join(text.split()))


if __name__ == "__main__":
    sys.stdout.write(page())
