"""``--gateway``: run one command line on each of several gateways."""

import contextlib
import io
import json
from collections.abc import Callable

import typer

from gateway.cli.common import logins
from gateway.cli.common.terminal import json_text
from gateway.manage.errors import UsageError

OPTION = "--gateway"
PLACEHOLDER = "{gateway}"


def split(words: list[str]) -> tuple[list[str], list[str]]:
    """Separate the gateway names from the other arguments. The option may stand before or after the command."""
    names: list[str] = []
    rest: list[str] = []
    remaining = iter(words)
    for word in remaining:
        if word == "--":
            rest += [word, *remaining]
        elif word == OPTION or word.startswith(f"{OPTION}="):
            value = next(remaining, "") if word == OPTION else word.partition("=")[2]
            names += [name.strip() for name in value.split(",")]
        else:
            rest.append(word)
    if not all(names):
        raise UsageError(f"{OPTION}: expected the name of a saved login, or several separated by commas")
    return list(dict.fromkeys(names)), rest


def run_on(names: list[str], words: list[str], run: Callable[[list[str]], int]) -> int:
    """Run the command on each gateway in turn, even after a failure, and return the highest exit code.

    With --json, several gateways yield one object with each one's exit code and result.
    """
    for name in names:
        logins.load(name)  # a typing error must not leave half of the fleet changed
    lines = {name: [OPTION, name, *(word.replace(PLACEHOLDER, name) for word in words)] for name in names}
    if len(names) == 1:
        return run(lines[names[0]])
    codes, results = [], {}
    for name, line in lines.items():
        if "--json" in words:
            with contextlib.redirect_stdout(io.StringIO()) as output:
                codes.append(run(line))
            results[name] = {"exit_code": codes[-1], "result": _parsed(output.getvalue())}
        else:
            typer.echo(f"== {name} ==")
            codes.append(run(line))
    if results:
        typer.echo(json_text(results, indent=2))
    return max(codes)


def _parsed(text: str) -> object:
    try:
        return json.loads(text)
    except ValueError:
        return text or None
