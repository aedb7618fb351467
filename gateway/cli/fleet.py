"""``--gateway``: run one command line on each of several gateways."""

import contextlib
import fnmatch
import io
import json
import os
import socket
from collections.abc import Callable
from contextvars import ContextVar
from pathlib import Path
from typing import Any, Final, NamedTuple

import typer

from gateway.cli.common import logins
from gateway.cli.common.remote import Remote
from gateway.cli.common.target import Local, gateway_at
from gateway.cli.common.terminal import json_text
from gateway.common.errors import UsageError
lazy from gateway.cli.tree import load

OPTION: Final = "--gateway"
PLACEHOLDER: Final = "{gateway}"
TOGETHER: Final = {"config apply": "", "report": "--summary", "status": "--summary", "update install": "--rolling"}
"""The commands that run once for all gateways, if they have this option. They call ``members``."""
OWN_FILES: Final = {
    "backup": "file",
    "support-bundle": "file",
    "queue export": "file",
    "collect": "into",
    "cert ca": "file",
    "cert issue": "out",
    "cert renew": "out",
    "cert download": "out",
    "input certificate": "der",
    "sparkplug probe": "out",
    "sparkplug republish": "state",
    "config export": "out",
    "config import": "file",
    "history export": "file",
    "history values": "out",
    "input show": "out",
    "input browse": "out",
    "source tags": "out",
    "output show": "out",
    "collector add": "out",
    "collector set": "out",
    "collector show": "out",
    "logs": "out",
    "uplink admit": "out",
}
"""The parameter of each command that must name another file for each gateway."""
_WITH_DEFAULT_FILE: Final = ("support-bundle", "cert download", "sparkplug probe")

_names: ContextVar[tuple[str, ...]] = ContextVar("fleet", default=())


class Member(NamedTuple):
    """A gateway that a command addresses, with the name of its login or else its host name."""

    name: str
    target: Local | Remote

    def fill(self, text: str) -> str:
        return text.replace(PLACEHOLDER, self.name)


def members(config: Path | None, data_dir: str | None) -> list[Member]:
    """Return all gateways of a command in ``TOGETHER``, or the one gateway of any other."""
    if len(_names.get()) > 1:
        return [Member(name, logins.load(name)) for name in _names.get()]
    target = gateway_at(config, data_dir)
    return [Member(target.name or target.host if isinstance(target, Remote) else socket.gethostname(), target)]


def split(words: list[str]) -> tuple[list[str], list[str]]:
    """Separate the gateway names and patterns from the other arguments. The option may stand before or after the
    command.
    """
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


def run_on(given: list[str], words: list[str], run: Callable[[list[str]], int]) -> int:
    """Run the command on each gateway in turn, even after a failure, and return the highest exit code.

    With --json, several gateways or a pattern yield one object with each one's exit code and result.
    """
    names = list(dict.fromkeys(name for pattern in given for name in _matching(pattern)))
    for name in names:
        logins.load(name)  # a typing error must not leave half of the fleet changed
    if "--help" in words:
        return run([OPTION, names[0], *words])
    if (command := _command(words, TOGETHER)) and TOGETHER[command] in ("", *words):
        token = _names.set(tuple(names))
        try:
            return run([OPTION, names[0], *words])
        finally:
            _names.reset(token)
    lines = {name: [OPTION, name, *(word.replace(PLACEHOLDER, name) for word in words)] for name in names}
    if len(names) > 1:
        _require_own_files(words, names)
        _require_own_client_ids(words)
    elif names == given:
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


def _matching(pattern: str) -> list[str]:
    if not set(pattern) & set("*?["):
        return [pattern]
    if found := [name for name in logins.names() if fnmatch.fnmatchcase(name, pattern)]:
        return found
    raise UsageError(f"{OPTION} {pattern}: matches no saved login (saved: {', '.join(logins.names()) or 'none'})")


def _command(words: list[str], table: dict[str, str]) -> str:
    return next((command for command in table if words[: command.count(" ") + 1] == command.split()), "")


def _parameters(path: str, words: list[str]) -> dict[str, Any]:
    """Parse the command line of the command ``path`` without running it."""
    first, *inner = path.split()
    command: Any = load(first).commands[inner[0]] if inner else load(first)
    return dict(command.make_context(path, words[1 + len(inner) :], resilient_parsing=True).params)


def _require_own_client_ids(words: list[str]) -> None:
    """Raise UsageError if a new uplink would make the gateways take over each other's remote session."""
    if words[:2] == ["uplink", "add"]:
        given = _parameters("uplink add", words)
        if (client_id := given.get("client_id")) and PLACEHOLDER not in f"{client_id} {given.get('addresses')}":
            raise UsageError(f"--client-id {client_id}: gateways cannot share one: expected {PLACEHOLDER} in it")


def _require_own_files(words: list[str], names: list[str]) -> None:
    """Raise UsageError if two gateways would share a file."""
    if not (path := _command(words, OWN_FILES)):
        return
    given = _parameters(path, words)
    file = given.get(OWN_FILES[path])
    if given.get("verify") or (file is None and path not in _WITH_DEFAULT_FILE):
        return
    if len({os.path.realpath(str(file).replace(PLACEHOLDER, name)) for name in names}) < len(names):
        raise UsageError(
            f"{file or path}: {len(names)} gateways cannot share one file: expected a path with {PLACEHOLDER} in it"
        )


def _parsed(text: str) -> object:
    try:
        return json.loads(text)
    except ValueError:
        return text or None
