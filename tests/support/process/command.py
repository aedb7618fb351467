"""The command ``forebay`` as the tests call it: arguments in, exit code and output out; and all that it has."""

from collections.abc import Callable, Iterator
from typing import Any, NamedTuple

from typer.core import TyperGroup


class Result(NamedTuple):
    code: int
    out: str
    err: str


Forebay = Callable[..., Result]
"""``forebay("config", "show", stdin=b"")``; a fixture of tests/unit/gateway/cli gives it."""


def commands(group: Any, words: tuple[str, ...] = ("forebay",)) -> Iterator[tuple[str, Any]]:
    """The commands below a group, by what is typed for them."""
    for name, command in group.commands.items():
        if isinstance(command, TyperGroup):
            yield from commands(command, (*words, name))
        else:
            yield " ".join((*words, name)), command
