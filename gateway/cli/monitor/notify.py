"""``forebay notify``."""

import enum
from pathlib import Path
from typing import Annotated

import typer

from gateway.cli.common.command import Invocation
from gateway.cli.common.editing import Editing, edit_command
from gateway.cli.common.options import read_password
from gateway.cli.monitor.alarms import show_alarms
from gateway.common.errors import RefusedError, UsageError
from gateway.common.settings.groups.alarms import CHANNEL_KEYS
from gateway.manage.operations import broker, config

app = typer.Typer(help="Choose who is told of alarms, and send a test.")

Url = Annotated[str, typer.Argument(help="The address that the service gave you.")]


class Channel(enum.StrEnum):
    EMAIL = "email"
    TEAMS = "teams"
    SLACK = "slack"
    WEBHOOK = "webhook"
    HEARTBEAT = "heartbeat"


@edit_command(app)
def email(
    cli: Editing,
    recipients: Annotated[list[str], typer.Argument(help="Their e-mail addresses.")],
    server: Annotated[str, typer.Option("--smtp", metavar="HOST[:PORT]", help="The mail server; the port is 587.")],
    user: Annotated[str, typer.Option("--smtp-user", metavar="NAME", help="Log in, and ask for a password.")] = "",
    password_file: Annotated[Path | None, typer.Option(help="Read that password from this file.")] = None,
    sender: Annotated[str, typer.Option("--from", metavar="ADDRESS", help="The sender's address.")] = "",
    tls: Annotated[str, typer.Option(metavar="auto|starttls|implicit|off", help="How TLS begins.")] = "",
    ca: Annotated[Path | None, typer.Option("--tls-ca", help="The mail server's CA, on the gateway.")] = None,
) -> None:
    """Send alarms by e-mail."""
    password = read_password(password_file, f"Password for {user}") if user else b""
    if password is None or (password_file and not user):
        raise UsageError("a login needs both --smtp-user and a password: type it at a terminal, or use --password-file")
    keys = {
        "alarms.email_to": recipients,
        "alarms.email_from": sender,
        "alarms.smtp_server": server,
        "alarms.smtp_user": user,
        "alarms.smtp_password": password.decode(errors="replace"),
        "alarms.smtp_tls": tls,
        "alarms.smtp_ca": ca and str(ca.absolute()),
    }
    _save_and_test(cli, {key: value or None for key, value in keys.items()})


@edit_command(app)
def teams(cli: Editing, url: Url) -> None:
    """Post alarms to Microsoft Teams, through a workflow's webhook."""
    _save_and_test(cli, {"alarms.teams_url": url})


@edit_command(app)
def slack(cli: Editing, url: Url) -> None:
    """Post alarms to Slack, Mattermost or Google Chat."""
    _save_and_test(cli, {"alarms.slack_url": url})


@edit_command(app)
def webhook(cli: Editing, url: Url) -> None:
    """Post each alarm to a program, as JSON."""
    _save_and_test(cli, {"alarms.webhook": url, "alarms.webhook_file": None})


@edit_command(app)
def heartbeat(cli: Editing, url: Url) -> None:
    """Call an outside monitor each minute, so that it notices a dead gateway."""
    _save_and_test(cli, {"alarms.heartbeat_url": url})


@edit_command(app)
def off(cli: Editing, channel: Annotated[Channel, typer.Argument(help="What to turn off.")]) -> None:
    """Stop using one of these."""
    saved = cli.call(config.change, dict.fromkeys(CHANNEL_KEYS[channel]))
    if saved["fault"]:
        raise RefusedError(saved["fault"])
    cli.say(f"{channel}: off", channel=str(channel))


def _save_and_test(cli: Invocation, changes: dict[str, object]) -> None:
    saved = cli.call(config.change, changes)
    if saved["fault"]:
        raise RefusedError(saved["fault"])
    if saved["running"]:
        show_alarms(cli, cli.call(broker.test_alarm), is_test=True)
    else:
        cli.say("saved; once the gateway runs, send a test with: forebay alarms --test", running=False)
