"""``forebay collector``: set up a collector and print its configuration."""

import contextlib
import enum
import json
import secrets
import socket
from pathlib import Path
from typing import Annotated, Any

import typer
from rich.table import Table

from gateway.auth.passwords import AuthError, Passwords, check_user
from gateway.auth.policy import Access
from gateway.cli.common.control import NoBrokerError, ask
from gateway.cli.common.notify import tell_broker
from gateway.cli.common.options import ConfigOption, DataDirOption, UsageError, settings_from
from gateway.cli.common.terminal import stdout
from gateway.cli.config.edit import stamp
from gateway.cli.doctor import OutageOption, seconds_of
from gateway.cli.status import JsonOption, say
from gateway.core.base.acl import READ, Rule
from gateway.core.base.topics import check_filter, split_share
from gateway.core.outbound.client_policy import rule_of
from gateway.doctor.presets import Wanted, client_config, is_ours, limits, rows
from gateway.settings.collector import PRODUCTS
from gateway.settings.file import check, planned, read, write
from gateway.settings.rows import with_rows, without_rows
from gateway.settings.table import Settings

app = typer.Typer(
    help="Set up collectors: subscribers such as Telegraf that must not miss messages.", no_args_is_help=True
)

Product = enum.StrEnum("Product", {name: name for name in PRODUCTS})  # type: ignore[misc]


@app.command()
def add(
    product: Annotated[Product, typer.Argument(help="Collector software.")],
    name: Annotated[str, typer.Argument(help="Collector name, used as the user name and default client id.")],
    topics: Annotated[list[str], typer.Option("--topic", "-t", help="Topic filter to collect; may be repeated.")],
    client_id: Annotated[
        str, typer.Option("--client-id", help="Client id; use * and ? wildcards if the collector generates it.")
    ] = "",
    host: Annotated[str, typer.Option("--host", help="Address at which the collector reaches this gateway.")] = "",
    outage: OutageOption = "8h",
    config: ConfigOption = None,
    data_dir: DataDirOption = None,
    as_json: JsonOption = False,
) -> None:
    """Create a collector's user, ACL rules and settings, and print its configuration. The password is shown once."""
    path = _file(config)
    settings = settings_from(config, data_dir)
    if any(rule.name == name for rule in settings.collector):
        raise UsageError(f"{name}: collector already exists; remove it with forebay collector remove {name}")
    if product == "factry" and not client_id:
        raise UsageError("a Factry collector derives its client id from its UUID: expected --client-id '*UUID*'")
    for topic in topics:
        if not _is_filter(topic):
            raise UsageError(f"--topic {topic}: expected a topic filter such as line/#")
    address, port = _address(settings)
    wanted = Wanted(
        str(product), name, client_id or name, tuple(topics), host or address, port, seconds_of("--outage", outage)
    )
    low = {key: value for key, value in limits(str(product)).items() if settings.limits().max_inflight < value}
    text = with_rows(path, planned(path, low) if low else read(path), rows(wanted))
    check(path, text)
    passwords = Passwords(settings.passwords)
    if name in passwords.names():
        raise AuthError(f'{settings.passwords}: user "{name}" already exists')
    password = secrets.token_urlsafe(18)
    check_user(name, password.encode())
    _allow(settings, wanted)  # first: a user without rules could do more
    passwords.add(name, password.encode())
    try:
        write(path, text, stamp())
    except BaseException:
        passwords.remove(name)
        _forbid(settings, name)
        raise
    _check(config, data_dir, wanted)
    _reload(settings)
    if as_json:
        result = {
            "name": name,
            "client_id": wanted.client_id,
            "password": password,
            "set": client_config(wanted, password),
        }
        typer.echo(json.dumps(result, indent=2, ensure_ascii=False))
        return
    typer.echo(f"{path}: collector {name} added{''.join((f', {key} = {value}' for key, value in low.items()))}")
    typer.echo("The password is shown only once.\n")
    for line in client_config(wanted, password):
        typer.echo(line)


@app.command()
def remove(name: str, config: ConfigOption = None, data_dir: DataDirOption = None, as_json: JsonOption = False) -> None:
    """Remove a collector's user and settings. Use forebay sessions remove to delete its session."""
    path = _file(config)
    settings = settings_from(config, data_dir)
    rule = next((rule for rule in settings.collector if rule.name == name), None)
    if rule is None:
        raise UsageError(f"{name}: no such collector; forebay collector list shows them")
    write(path, without_rows(path, read(path), is_ours(name, rule.client_id)), stamp())
    passwords = Passwords(settings.passwords)
    if name in passwords.names():
        passwords.remove(name)
    _forbid(settings, name)
    _reload(settings)
    say(as_json, f"{name}: removed", name=name, removed=True)


@app.command("list")
def list_collectors(config: ConfigOption = None, data_dir: DataDirOption = None, as_json: JsonOption = False) -> None:
    """List the collectors that the settings declare."""
    settings = settings_from(config, data_dir)
    found = [_row(settings, rule.name, rule.client_id, rule.product, list(rule.topics)) for rule in settings.collector]
    if as_json:
        typer.echo(json.dumps(found, indent=2, ensure_ascii=False))
        return
    table = Table(box=None, pad_edge=False)
    for heading in ("name", "kind", "client id", "topics", "user"):
        table.add_column(heading, overflow="fold")
    for row in found:
        user = "yes" if row["user"] else "no"
        table.add_row(row["name"], row["product"], row["client_id"], ", ".join(row["topics"]), user)
    stdout().print(table)


def _row(settings: Settings, name: str, client_id: str, product: str, topics: list[str]) -> dict[str, Any]:
    user = name in Passwords(settings.passwords).names()
    return {"name": name, "product": product, "client_id": client_id, "topics": topics, "user": user}


def _file(config: Path | None) -> Path:
    if config is None:
        raise UsageError("no settings file to write to: expected --config FILE or FOREBAY_CONFIG")
    return config


def _allow(settings: Settings, wanted: Wanted) -> None:
    """Grant read access to its topics. A user with its own rules is denied everything else."""
    access = Access(settings.access_file)
    with access.change():
        for topic in wanted.topics:
            rule = Rule(True, READ, split_share(topic)[1], wanted.name)
            if rule not in access.rules:
                access.rules.append(rule)


def _forbid(settings: Settings, name: str) -> None:
    access = Access(settings.access_file)
    with access.change():
        if any(rule.username == name for rule in access.rules):
            access.removed.add(name)  # without its rules, its session or certificate would be unrestricted
        access.rules = [rule for rule in access.rules if rule.username != name]


def _reload(settings: Settings) -> None:
    """Reload settings and users in a running broker. Raises RefusedError."""
    with contextlib.suppress(NoBrokerError):
        ask(settings.control_socket, {"cmd": "reload"})
    tell_broker(settings)


def _address(settings: Settings) -> tuple[str, int]:
    """Guess the externally reachable address of the first listener."""
    host, port = (settings.listen or settings.listeners_tls)[0]
    return (socket.gethostname() if host in ("0.0.0.0", "::") else host), port


def _is_filter(topic: str) -> bool:
    try:
        return check_filter(split_share(topic)[1], 0)
    except ValueError:
        return False


def _check(config: Path | None, data_dir: str | None, wanted: Wanted) -> None:
    """Warn if an earlier client_type row shadows the new one."""
    found = settings_from(config, data_dir, tell=False)
    rule = rule_of(found.limits(), wanted.client_id, wanted.name)
    if rule is not None and not rule.application:
        typer.echo(f"forebay: an earlier [[client_type]] row makes {wanted.name} a device: move it down", err=True)
