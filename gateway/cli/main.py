"""The ``forebay`` command. Exit codes are listed in ``manual.py``."""

import sys
from pathlib import Path
from typing import Annotated, Any, final

import typer
from typer.core import TyperGroup

from gateway import __version__
from gateway.appliance.service_install import ServiceError
from gateway.auth.ca import CertificateError, SubjectError
from gateway.auth.passwords import AuthError, UserError
from gateway.auth.policy import AccessError
from gateway.auth.tokens import HolderError, TokenError
from gateway.cli import appliance, backup, board, collector, queue, safe_mode, service, sessions, update
from gateway.cli.clients import collect, pubsub
from gateway.cli.clients.consume import consume
from gateway.cli.common.control import NoBrokerError, RefusedError
from gateway.cli.common.options import UsageError
from gateway.cli.common.remote import Remote, check_command, choose
from gateway.cli.common.terminal import print_error
from gateway.cli.config import commands as config
from gateway.cli.doctor import doctor
from gateway.cli.help import EXAMPLES, GROUPS
from gateway.cli.image import commands as image
from gateway.cli.image.bundle import bundle_command
from gateway.cli.image.flash import flash_command
from gateway.cli.run import run
from gateway.cli.security import acl, cert, token, user
from gateway.cli.size import size_command
from gateway.cli.sparkplug import commands as sparkplug
from gateway.cli.sparkplug import ladder, probe, profile
from gateway.cli.status import status
from gateway.cli.uplink import commands as uplink
from gateway.cli.web import web
from gateway.settings.table import SettingsError
from gateway.store.admin.backup import BackupError, VersionError
from gateway.store.admin.queue_reader import QueueError
from gateway.store.db.connection import StoreError


@final
class Commands(TyperGroup):
    """The root group. Orders the help by task and rejects local-only commands with --url."""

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
        if ctx.params.get("url") and args:
            inner = isinstance(self.commands.get(args[0]), TyperGroup)
            if not inner or (len(args) > 1 and not args[1].startswith("-")):
                check_command(args[: 2 if inner else 1])
        return super().resolve_command(ctx, args)


app = typer.Typer(
    cls=Commands,
    help="A store-and-forward MQTT 3.1.1 and 5.0 broker for edge gateways.",
    no_args_is_help=True,
    pretty_exceptions_enable=False,
)
app.command()(run)
app.command()(status)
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
    version: Annotated[
        bool, typer.Option("--version", callback=_version, is_eager=True, help="Print the version.")
    ] = False,
    url: Annotated[str, typer.Option(metavar="https://HOST:PORT", help="Run the command on a remote gateway.")] = "",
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
    choose(Remote(url, token_file, ca) if url else None)


def main() -> None:
    """Run the command and exit; an expected failure is one line on stderr."""
    try:
        sys.exit(app(prog_name="forebay", standalone_mode=False) or 0)
    except typer.TyperException as error:
        _fail(error.exit_code, error.format_message().replace("\n", " "))
    except (SettingsError, UsageError, VersionError, UserError, HolderError, SubjectError) as error:
        _fail(2, error)
    except UnicodeEncodeError as error:  # an argument may be any bytes
        _fail(2, f"{error.object[error.start : error.end]!r}: expected text in UTF-8")
    except typer.Abort:
        _fail(1, "stopped")
    except NoBrokerError as error:
        _fail(3, error)
    except (
        RefusedError,
        AuthError,
        AccessError,
        CertificateError,
        StoreError,
        BackupError,
        QueueError,
        TokenError,
        ServiceError,
    ) as error:
        _fail(1, error)
    except OSError as error:
        _fail(1, f"{error.filename}: {error.strerror}" if error.filename else error.strerror or error)


def _fail(code: int, error: Exception | str) -> None:
    print_error(str(error))
    sys.exit(code)
