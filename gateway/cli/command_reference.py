"""Generate the page of all commands: ``python -m gateway.cli.command_reference > docs/reference/commands.md``."""

import re
import sys
from collections.abc import Iterator
from typing import Any, Final

from typer.core import TyperGroup
from typer.main import get_command

from gateway.cli.main import app
from gateway.cli.manual import argument_usage, help_text, option_help

_HEAD: Final = """# All commands

Generated from the commands' own help by `make docs`; do not edit.

`forebay COMMAND --help` prints the same text. [The command line](cli.md) explains how a command finds its gateway, and
lists the exit codes. Many commands take these options, which the tables below leave out:

| Option | Meaning |
|---|---|
| `--gateway NAME` | Run the command on a gateway that you have [logged in](../install/command-line.md) to. |
| `--config FILE`, `-c FILE` | Use the local gateway with this settings file. |
| `--data-dir FOLDER` | Use the local gateway with this data folder. |
| `--json` | Print JSON for a program to read. |
"""
_COMMON_OPTIONS: Final = ("--gateway", "--config", "--data-dir", "--json")


def page() -> str:
    return "\n".join([_HEAD, *_sections(get_command(app), [])])


def _sections(group: Any, words: list[str]) -> Iterator[str]:
    for name, command in sorted(group.commands.items()):
        if command.hidden:
            continue
        yield f"{'###' if words else '##'} forebay {' '.join([*words, name])}\n"
        yield from map(_paragraph, filter(None, help_text(command).split("\n\n")))
        if isinstance(command, TyperGroup):
            yield from _sections(command, [*words, name])
            continue
        arguments = [argument_usage(param) for param in command.params if param.param_type_name == "argument"]
        yield f"    forebay {' '.join([*words, name, *arguments])}\n"
        if rows := list(_rows(command)):
            yield "".join(["| Argument or option | Meaning |\n|---|---|\n", *rows])


def _paragraph(text: str) -> str:
    """Keep the lines of an example or a table, which the help marks by a backspace or by indenting them."""
    lines = text.replace("\b", "").strip("\n").splitlines()
    if "\b" in text or any(line.startswith(" ") for line in lines):
        return "".join(["```\n", *(line + "\n" for line in lines), "```\n"])
    return _escaped(text) + "\n"


def _rows(command: Any) -> Iterator[str]:
    for param in command.params:
        if param.param_type_name == "argument":
            if param.help:
                name = (param.metavar or param.name.upper()).replace("|", "\\|")
                yield f"| `{name}` | {_escaped(param.help)} |\n"
        elif not param.hidden and not any(name in _COMMON_OPTIONS for name in param.opts):
            value = "" if param.is_flag else f" {param.metavar or param.opts[0].lstrip('-').upper()}"
            names = ", ".join(f"`{name}{value}`" for name in [*param.opts, *param.secondary_opts]).replace("|", "\\|")
            yield f"| {names} | {_escaped(option_help(param))} |\n"


def _escaped(text: str) -> str:
    return re.sub(r"([*<|])", r"\\\1", " ".join(text.split()))


if __name__ == "__main__":
    sys.stdout.write(page())
