"""The ``forebay`` command. Exit codes are listed in ``manual.py``."""

import functools
import sys
from collections.abc import Callable
from pathlib import Path
from typing import Annotated, Any, final

import typer
from typer.core import TyperGroup

from gateway import __version__
from gateway.cli import appliance, backup, board, collector, fleet, login, queue, safe_mode, service, sessions, update
from gateway.cli.clients import collect, pubsub
from gateway.cli.clients.consume import consume
from gateway.cli.common import logins
from gateway.cli.common.remote import at_url
from gateway.cli.common.target import choose
from gateway.cli.common.terminal import print_error
from gateway.cli.config import commands as config
from gateway.cli.doctor import doctor
from gateway.cli.help import EXAMPLES, GROUPS
from gateway.cli.image import commands as image
from gateway.cli.image.bundle import bundle_command
from gateway.cli.image.flash import flash_command
from gateway.cli.reach import check_remote, mqtt_defaults
from gateway.cli.run import run
from gateway.cli.security import acl, cert, token, user
from gateway.cli.size import size_command
from gateway.cli.sparkplug import commands as sparkplug
from gateway.cli.sparkplug import ladder, probe, profile
from gateway.cli.status import status
from gateway.cli.uplink import commands as uplink
from gateway.cli.web import web
from gateway.manage.errors import UsageError, failure_of


@final
class Commands(TyperGroup):
    """The root group. Orders the help by task and rejects local-only commands for a remote gateway."""

    def __init__(self, **options: Any) -> None:
        super().__init__(**options)
        commands: Any = self.commands
        for title, names in GROUPS.items():
            for name in names:
                commands[name] = commands.pop(name)  # help lists commands in insertion order
                commands[name].rich_help_panel = title
        for path, arguments in EXAMPLES.items():
            name, _, subcommand = path.partition(" ")
            command = commands[name].commands[subcommand] if subcommand else commands[name]
            command.help += f"\n\nExample: forebay {path} {arguments}"

    def resolve_command(self, ctx: Any, args: list[str]) -> Any:
        if (ctx.params.get("url") or ctx.params.get("gateway")) and args:
            inner = isinstance(self.commands.get(args[0]), TyperGroup)
            if not inner or (len(args) > 1 and not args[1].startswith("-")):
                check_remote(args[: 2 if inner else 1], bool(ctx.params.get("url")))
        return super().resolve_command(ctx, args)


app = typer.Typer(
    cls=Commands,
    help="A store-and-forward MQTT 3.1.1 and 5.0 broker for edge gateways.",
    no_args_is_help=True,
    pretty_exceptions_enable=False,
)
app.command()(run)
app.command()(status)
app.command()(login.login)
app.command()(login.logout)
app.command()(login.gateways)
app.command()(web)
app.command()(backup.backup)
app.command("restore")(backup.restore_backup)
app.command()(doctor)
app.command("board")(board.board_command)
app.command("size")(size_command)
app.command()(pubsub.pub)
app.command()(pubsub.sub)
app.command()(collect.collect)
app.command()(consume)
app.add_typer(sessions.app, name="sessions")
app.add_typer(service.app, name="service")
app.add_typer(queue.app, name="queue")
app.add_typer(uplink.app, name="uplink")
app.add_typer(safe_mode.app, name="safe-mode")
app.add_typer(user.app, name="user")
app.add_typer(collector.app, name="collector")
app.add_typer(token.app, name="token")
app.add_typer(acl.app, name="acl")
app.add_typer(cert.app, name="cert")
app.add_typer(config.app, name="config")
app.add_typer(profile.app, name="profile")
app.add_typer(sparkplug.app, name="sparkplug")
app.add_typer(appliance.app, name="appliance")
app.add_typer(image.app, name="image")
app.add_typer(update.app, name="update")
sparkplug.app.command()(ladder.ladder)
sparkplug.app.command()(ladder.upgrade)
sparkplug.app.command()(probe.probe)
image.app.command("bundle")(bundle_command)
image.app.command("flash")(flash_command)


def _version(wanted: bool) -> None:
    if wanted:
        typer.echo(f"forebay {__version__}")
        raise typer.Exit


@app.callback()
def _options(
    ctx: typer.Context,
    version: Annotated[
        bool, typer.Option("--version", callback=_version, is_eager=True, help="Print the version.")
    ] = False,
    gateway: Annotated[
        str,
        typer.Option(
            metavar="NAME",
            help="Run the command on a gateway from forebay login. Separate several names with commas; {gateway} in "
            "an argument stands for each name.",
            autocompletion=logins.names,
        ),
    ] = "",
    url: Annotated[str, typer.Option(metavar="https://HOST:PORT", help="Run the command on this gateway.")] = "",
    token_file: Annotated[
        Path | None, typer.Option(metavar="FILE", help="With --url: file containing an API token.", show_default=False)
    ] = None,
    ca: Annotated[
        Path | None,
        typer.Option(
            metavar="FILE", help="With --url: CA certificate (PEM) used to verify the gateway.", show_default=False
        ),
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
    sys.exit(_exit_code(_run_on_each, sys.argv[1:]))


def _run_on_each(words: list[str]) -> int:
    names, rest = fleet.split(words)
    return fleet.run_on(names, rest, functools.partial(_exit_code, _run)) if names else _run(words)


def _run(words: list[str]) -> int:
    return app(words, prog_name="forebay", standalone_mode=False) or 0


def _exit_code(command: Callable[[list[str]], int], words: list[str]) -> int:
    try:
        return command(words)
    except typer.TyperException as error:
        code, message = error.exit_code, error.format_message().replace("\n", " ")
    except typer.Abort:
        print_error("stopped")
        sys.exit(1)  # also for the rest of a fleet
    except Exception as error:
        failure = failure_of(error)
        if failure is None:
            raise
        code, message = failure
    print_error(message)
    return code
