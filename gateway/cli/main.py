"""The ``forebay`` command. Exit codes are listed in ``manual.py``."""

from gateway.cli import fewer_collections  # noqa: F401  # it must precede the other imports

# isort: split
import functools
import importlib.util
import itertools
import re
import sys
from collections.abc import Callable
from pathlib import Path
from typing import Annotated, Final

import typer

from gateway import __version__
from gateway.cli.common import other_systems
from gateway.cli.common.terminal import print_error, printing_json, use_utf8
from gateway.cli.help import ALIASES, ALL_COMMANDS, HELP_OPTIONS, START_HERE
from gateway.cli.tree import HELP_ALL, Commands
from gateway.common.errors import UsageError
from gateway.manage.errors import failure_of
lazy from gateway.cli import fleet
lazy from gateway.cli.common import logins
lazy from gateway.cli.common.remote import at_url
lazy from gateway.cli.common.target import choose, is_remote
lazy from gateway.cli.local_only import mqtt_defaults

CHECK_UNKNOWN: Final = 3  # for any error of status --check, since a monitoring system takes 1 and 2 for verdicts
_ONLY_HELP: Final[tuple[list[str], ...]] = ([], ["help"], ["--help"], ["-h"], ["--help-all"], ["--version"])

app = typer.Typer(
    cls=Commands,
    help=f"A store-and-forward MQTT 3.1.1 and 5.0 broker for edge gateways.\n\n{START_HERE}",
    epilog=ALL_COMMANDS,
    context_settings={"help_option_names": HELP_OPTIONS},
    no_args_is_help=True,
    pretty_exceptions_enable=False,
)


def _version(wanted: bool) -> None:
    if wanted:
        core = importlib.util.find_spec("gateway.broker.core.router")
        kind = "interpreted" if core is None or str(core.origin).endswith(".py") else "compiled"
        typer.echo(f"forebay {__version__} ({kind})")
        raise typer.Exit


def _help_all(ctx: typer.Context, wanted: bool) -> None:
    if wanted:
        ctx.meta[HELP_ALL] = True
        typer.echo(ctx.get_help())
        raise typer.Exit


def _login_names() -> list[str]:
    return logins.names()


@app.callback()
def _options(
    ctx: typer.Context,
    version: Annotated[
        bool, typer.Option("--version", callback=_version, is_eager=True, help="Print the version and build type.")
    ] = False,
    help_all: Annotated[
        bool, typer.Option("--help-all", callback=_help_all, is_eager=True, help="List all commands.")
    ] = False,
    gateway: Annotated[
        str,
        typer.Option(
            metavar="NAME",
            help="Run the command on a gateway from forebay login. Separate several names or patterns (line-*) with "
            "commas; {gateway} in an argument stands for each name.",
            autocompletion=_login_names,
        ),
    ] = "",
    url: Annotated[str, typer.Option(metavar="https://HOST:PORT", help="Run the command on this gateway.")] = "",
    token_file: Annotated[
        Path | None, typer.Option(metavar="FILE", help="With --url: file containing an API token.")
    ] = None,
    ca: Annotated[
        Path | None,
        typer.Option(metavar="FILE", help="With --url: CA certificate (PEM) used to verify the gateway."),
    ] = None,
) -> None:
    if not url and (token_file is not None or ca is not None):
        raise UsageError("--token-file and --ca: expected --url https://HOST:PORT as well")
    if url and gateway:
        raise UsageError("expected either --gateway or --url")
    remote = logins.load(gateway) if gateway else at_url(url, token_file, ca) if url else None
    choose(remote)
    if remote is not None:
        ctx.default_map = mqtt_defaults(remote)


def main() -> None:
    """Run the command and exit; an expected failure is one line on stderr."""
    use_utf8()
    other_systems.warn_of_single_quotes(sys.argv[1:])
    sys.exit(_exit_code(_run_on_each, sys.argv[1:]))


def _run_on_each(words: list[str]) -> int:
    if words in _ONLY_HELP:
        return _run(["--help"] if words == ["help"] else words)
    names, rest = fleet.split(words)
    if rest[:1] == ["help"]:
        return _run([*itertools.takewhile(lambda word: not word.startswith("-"), rest[1:]), "--help"])
    return fleet.run_on(names, rest, functools.partial(_exit_code, _run)) if names else _run(words)


def _run(words: list[str]) -> int:
    with printing_json("--json" in words):
        return app(words, prog_name="forebay", standalone_mode=False) or 0


def _exit_code(command: Callable[[list[str]], int], words: list[str]) -> int:
    try:
        return command(words)
    except typer.TyperException as error:
        code, message = error.exit_code, re.sub(r"\n\s*", " ", error.format_message()).replace(": Value error, ", ": ")
    except typer.Abort:
        print_error("stopped")
        sys.exit(1)  # also for the rest of a fleet
    except Exception as error:
        failure = failure_of(error)
        if failure is None and not other_systems.is_linux() and not is_remote():
            failure = other_systems.missing_feature(error)
        if failure is None:
            raise
        code, message = failure
    if message:  # a group without a command has printed its help
        print_error(message)
    return CHECK_UNKNOWN if _is_status_check(words) else code


def _is_status_check(words: list[str]) -> bool:
    """Each option that may precede the command has a value."""
    while words and words[0].startswith("--"):
        words = words[1 if "=" in words[0] else 2 :]
    command = tuple(words[:1])
    return ALIASES.get(command, command) == ("status",) and "--check" in words
