"""Generate the man page from the commands: ``python -m gateway.cli.manual > forebay.1``.

It is dated by SOURCE_DATE_EPOCH, or else by the newest source file, so that the output is reproducible.
"""

import os
import sys
import textwrap
from collections.abc import Iterator
from datetime import UTC, datetime
from pathlib import Path
from typing import Any, Final

from typer.core import TyperGroup
from typer.main import get_command

from gateway import __version__
from gateway.cli.help import START_HERE
from gateway.cli.main import app

EXIT: Final = (
    ("0", "Success."),
    ("1", "Failure, or a negative result of a check such as acl check, config diff, report or size; doctor: warnings."),
    ("2", "Invalid usage or settings. The error names the cause."),
    ("3", "The broker is not running or not responding."),
    ("4", "doctor: errors, such as message loss during the outage, or a failing health."),
)
_ENVIRONMENT: Final = (
    ("FOREBAY_CONFIG", "The settings file, unless --config is given."),
    ("FOREBAY_PASSWORD", "A password, for commands that would ask for one."),
    ("FOREBAY_KEY", "Overrides the setting KEY, written in upper case with _ for each dot and hyphen."),
)
_FILES: Final = (
    ("/etc/forebay/forebay.toml", "Settings of the service; forebay config init creates a template."),
    ("/var/lib/forebay", "The data folder of the service: database, users, tokens, the control socket."),
)


def lines() -> Iterator[str]:
    root = get_command(app)
    yield f'.TH FOREBAY 1 "{_date()}" "Forebay {__version__}" "User Commands"'
    yield from (".SH NAME", rf"forebay \- {_text(help_text(root).splitlines()[0]).rstrip('.')}")
    yield from (".SH SYNOPSIS", ".B forebay", r"[\fIOPTIONS\fR] \fICOMMAND\fR [\fIARGUMENTS\fR]")
    yield ".SH DESCRIPTION"
    yield from (*_paragraphs(START_HERE), ".sp")
    yield from _paragraphs(
        "forebay run starts the broker. Other commands edit its files or use the control socket in its data folder, "
        "which only the owner can open. After forebay login HOST, they also work remotely: forebay --gateway NAME "
        "COMMAND.\n\nMost commands support --json for machine-readable output. All support --help."
    )
    yield ".SH OPTIONS"
    yield from _parameters(root)
    yield ".SH COMMANDS"
    yield from _commands(root, ["forebay"])
    for title, rows in (("EXIT STATUS", EXIT), ("ENVIRONMENT", _ENVIRONMENT), ("FILES", _FILES)):
        yield f".SH {title}"
        for name, text in rows:
            yield from (".TP", rf"\fB{_text(name)}\fR", *_paragraphs(text))


def _date() -> str:
    epoch = os.environ.get("SOURCE_DATE_EPOCH")
    newest = int(epoch) if epoch else max(int(path.stat().st_mtime) for path in Path(__file__).parent.rglob("*.py"))
    return datetime.fromtimestamp(newest, UTC).strftime("%Y-%m-%d")


def _commands(group: Any, words: list[str]) -> Iterator[str]:
    for name, command in group.commands.items():
        if command.hidden:
            continue
        if isinstance(command, TyperGroup):
            yield from _commands(command, [*words, name])
            continue
        arguments = "".join(
            f" {argument_usage(param)}" for param in command.params if param.param_type_name == "argument"
        )
        yield f'.SS "{_text(" ".join([*words, name]) + arguments)}"'
        yield from _paragraphs(help_text(command))
        yield from _parameters(command)


def argument_usage(argument: Any) -> str:
    name = argument.metavar or argument.name.upper()
    return (name if argument.required else f"[{name}]") + ("" if argument.nargs == 1 else "...")


def _parameters(command: Any) -> Iterator[str]:
    for param in command.params:
        if param.param_type_name == "argument":
            if param.help:
                yield from (".TP", rf"\fI{_text(param.metavar or param.name.upper())}\fR", *_paragraphs(param.help))
            continue
        if param.hidden:
            continue
        names = ", ".join(rf"\fB{_text(name)}\fR" for name in [*param.opts, *param.secondary_opts])
        value = "" if param.is_flag else rf" \fI{_text(param.metavar or param.opts[0].lstrip('-').upper())}\fR"
        yield from (".TP", names + value, *_paragraphs(option_help(param)))


def option_help(option: Any) -> str:
    text = option.help or ""
    shown = option.show_default is not False and not option.is_flag
    if shown and option.default not in (None, "", (), []) and not callable(option.default):
        default = "this folder" if str(option.default) == "." else option.default
        text += f" Default: {default}."
    return text.strip() or "See above."


def help_text(command: Any) -> str:
    return textwrap.dedent(command.help or "").strip()


def _paragraphs(text: str) -> Iterator[str]:
    """Yield one line per paragraph, with spacing between them."""
    for number, paragraph in enumerate(textwrap.dedent(text).strip().split("\n\n")):
        if number:
            yield ".sp"
        line = _text(" ".join(paragraph.split()))
        yield rf"\&{line}" if line.startswith((".", "'")) else line


def _text(text: str) -> str:
    """Escape text for roff."""
    text = text.replace("\\", r"\e").replace("-", r"\-").replace('"', r"\(dq")
    return "".join(char if char.isascii() else rf"\[u{ord(char):04X}]" for char in text)


def main() -> None:
    sys.stdout.writelines(line + "\n" for line in lines())


if __name__ == "__main__":
    main()
