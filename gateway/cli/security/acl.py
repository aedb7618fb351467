"""``forebay acl``: publish and subscribe permissions."""

import json
from typing import Annotated

import typer
from rich.table import Table

from gateway.cli.common.options import ConfigOption, DataDirOption
from gateway.cli.common.target import gateway_at
from gateway.cli.common.terminal import stdout
from gateway.cli.monitor.status import JsonOption, say
from gateway.manage.operations import acl
from gateway.settings.rule_kinds import AclRules

app = typer.Typer(
    help="Manage publish and subscribe permissions. Changes apply immediately.",
    no_args_is_help=True,
)

UserOption = Annotated[str, typer.Option("--user", help="Only this user. Supports * and ? wildcards.")]
ClientOption = Annotated[str, typer.Option("--client-id", help="Only this client id. Supports * and ? wildcards.")]
RoleOption = Annotated[str, typer.Option("--role", help="Only users with this role.")]
_KIND = AclRules()


@app.command()
def allow(
    access: str,
    topic: str,
    user: UserOption = "",
    client_id: ClientOption = "",
    role: RoleOption = "",
    config: ConfigOption = None,
    data_dir: DataDirOption = None,
    as_json: JsonOption = False,
) -> None:
    """Allow ACCESS (read, write, readwrite) to TOPIC, a filter in which %u and %c stand for user and client id."""
    rule = gateway_at(config, data_dir).call(acl.add, "allow", access, topic, user, client_id, role)
    say(as_json, _KIND.show_one(_KIND.one(rule)), **rule)


@app.command()
def deny(
    access: str,
    topic: str,
    user: UserOption = "",
    client_id: ClientOption = "",
    role: RoleOption = "",
    config: ConfigOption = None,
    data_dir: DataDirOption = None,
    as_json: JsonOption = False,
) -> None:
    """Deny ACCESS (read, write, readwrite) to TOPIC. Deny rules override allow rules."""
    rule = gateway_at(config, data_dir).call(acl.add, "deny", access, topic, user, client_id, role)
    say(as_json, _KIND.show_one(_KIND.one(rule)), **rule)


@app.command("list")
def list_rules(config: ConfigOption = None, data_dir: DataDirOption = None, as_json: JsonOption = False) -> None:
    """List the ACL rules from the settings file, from this command (numbered) and from roles."""
    rows = gateway_at(config, data_dir).call(acl.list_)
    if as_json:
        typer.echo(json.dumps(rows, indent=2, ensure_ascii=False))
        return
    table = Table(box=None, pad_edge=False)
    for heading in ("number", "from", "rule", "topic", "user", "client id", "role"):
        table.add_column(heading, overflow="fold")
    for row in rows:
        rule = f"allow {row['allow']}" if "allow" in row else f"deny {row['deny']}"
        cells = [row.get(name, "") for name in ("username", "client_id", "role")]
        table.add_row(str(row.get("number", "")), str(row["from"]), rule, str(row["topic"]), *map(str, cells))
    stdout().print(table)


@app.command()
def remove(
    number: int, config: ConfigOption = None, data_dir: DataDirOption = None, as_json: JsonOption = False
) -> None:
    """Remove a rule by its number in the list."""
    rule = gateway_at(config, data_dir).call(acl.remove, number)
    say(as_json, f"{_KIND.show_one(_KIND.one(rule))}: removed", **rule, removed=True)


@app.command()
def check(
    access: str,
    topic: str,
    user: Annotated[str, typer.Option("--user", help="User name (default: anonymous).")] = "",
    client_id: Annotated[str, typer.Option("--client-id", help="The client id.")] = "",
    config: ConfigOption = None,
    data_dir: DataDirOption = None,
    as_json: JsonOption = False,
    realm: Annotated[str, typer.Option("--realm", help="The realm of the client's listener, if any.")] = "",
) -> None:
    """Check whether a client may read a filter or write a topic, and show the deciding rule. Exit code 1 if denied."""
    verdict = gateway_at(config, data_dir).call(acl.check, access, topic, user, client_id, realm)
    say(as_json, f"{'allowed' if verdict['allowed'] else 'denied'}: {verdict['why']}", **verdict)
    raise typer.Exit(0 if verdict["allowed"] else 1)
