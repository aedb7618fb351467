"""``forebay acl``: publish and subscribe permissions."""

from typing import Annotated

import typer

from gateway.cli.common.command import Invocation, command
from gateway.cli.common.terminal import stdout, table
from gateway.common.settings.rule_kinds import AclRules
from gateway.manage.operations import acl

app = typer.Typer(help="Manage publish and subscribe permissions. Changes apply immediately.")

UserOption = Annotated[str, typer.Option("--user", help="Only this user. Supports * and ? wildcards.")]
ClientOption = Annotated[str, typer.Option("--client-id", help="Only this client id. Supports * and ? wildcards.")]
RoleOption = Annotated[str, typer.Option("--role", help="Only users with this role.")]
_KIND = AclRules()


@command(app)
def allow(
    cli: Invocation, access: str, topic: str, user: UserOption = "", client_id: ClientOption = "", role: RoleOption = ""
) -> None:
    """Allow ACCESS (read, write, readwrite) to TOPIC, a filter in which %u and %c stand for user and client id."""
    rule = cli.call(acl.add, "allow", access, topic, user, client_id, role)
    cli.say(_KIND.show_one(_KIND.parse_rule(rule)), **rule)


@command(app)
def deny(
    cli: Invocation, access: str, topic: str, user: UserOption = "", client_id: ClientOption = "", role: RoleOption = ""
) -> None:
    """Deny ACCESS (read, write, readwrite) to TOPIC. Deny rules override allow rules."""
    rule = cli.call(acl.add, "deny", access, topic, user, client_id, role)
    cli.say(_KIND.show_one(_KIND.parse_rule(rule)), **rule)


@command(app, "list")
def list_rules(cli: Invocation) -> None:
    """List the ACL rules from the settings file, from this command (numbered) and from roles."""
    rows = cli.call(acl.list_)
    if cli.printed_json(rows):
        return
    lines = []
    for row in rows:
        rule = f"allow {row['allow']}" if "allow" in row else f"deny {row['deny']}"
        who = [row.get(name, "") for name in ("username", "client_id", "role")]
        lines.append([row.get("number", ""), row["from"], rule, row["topic"], *who])
    stdout().print(table(("number", "from", "rule", "topic", "user", "client id", "role"), lines))


@command(app)
def remove(cli: Invocation, number: int) -> None:
    """Remove a rule by its number in the list."""
    rule = cli.call(acl.remove, number)
    cli.say(f"{_KIND.show_one(_KIND.parse_rule(rule))}: removed", **rule, removed=True)


@command(app)
def check(
    cli: Invocation,
    access: str,
    topic: str,
    user: Annotated[str, typer.Option(help="User name (default: anonymous).")] = "",
    client_id: Annotated[str, typer.Option(help="The client id.")] = "",
    *,
    realm: Annotated[str, typer.Option(help="The realm of the client's listener, if any.")] = "",
) -> None:
    """Check whether a client may read a filter or write a topic, and show the deciding rule. Exit code 1 if denied."""
    verdict = cli.call(acl.check, access, topic, user, client_id, realm)
    cli.say(f"{'allowed' if verdict['allowed'] else 'denied'}: {verdict['why']}", **verdict)
    raise typer.Exit(0 if verdict["allowed"] else 1)
