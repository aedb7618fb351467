"""``forebay output``: write values to databases."""

import contextlib
from collections.abc import Iterator
from pathlib import Path
from typing import Annotated, Final

import typer

from gateway.cli.common.command import Invocation, command, with_options
from gateway.cli.common.destination_state import print_links
from gateway.cli.common.editing import Editing, edit_command
from gateway.cli.common.key_options import Keys, files_in, key_options, without_empty
from gateway.cli.common.options import PasswordFileOption, read_password
from gateway.cli.common.out_option import with_out
from gateway.cli.common.target import for_target
from gateway.cli.common.terminal import print_error, shown, stdout, table, time_of
from gateway.cli.common.uploads import uploaded
from gateway.cli.common.value_options import ValueChanges, options_table, with_value_options
from gateway.cli.inputs.options import password_key
from gateway.common.errors import RefusedError, UsageError
from gateway.common.problems.remedies import remedy_for
from gateway.common.settings.groups.output import ALL_DATABASES, FIELDS, FOR_INFLUXDB, TYPES
from gateway.common.settings.groups.values import Given
from gateway.common.status.outputs import FAILING, output_text
from gateway.manage.editing.row_editor import ChangedRow
from gateway.manage.operations import outputs

app = typer.Typer(help=f"Add databases as destinations: {ALL_DATABASES}.")

_OPTIONS: Final = key_options(FIELDS)
_TOPIC_HELP: Final = "Topic filter whose values it stores; may be repeated."
NameArgument = Annotated[str, typer.Argument(help="Name of the destination.")]
UrlOption = Annotated[str | None, typer.Option("--url", metavar="URL", help="Another address.")]
TokenFileOption = Annotated[
    Path | None,
    typer.Option(help="Read the API token from the first line of this file; - = stdin.", rich_help_panel=FOR_INFLUXDB),
]
ProxyPasswordFileOption = Annotated[
    Path | None,
    typer.Option(help="Read the password for the proxy from this file; - = stdin.", rich_help_panel=FOR_INFLUXDB),
]
TagOption = Annotated[
    list[str] | None,
    typer.Option(
        "--tag",
        metavar="KEY=VALUE",
        help="A fixed tag for every point; may be repeated. They replace the others.",
        rich_help_panel=FOR_INFLUXDB,
    ),
]


@edit_command(app)
@with_value_options()
@with_options(_OPTIONS)
def add(
    options: Keys,
    cli: Editing,
    kind: Annotated[str, typer.Argument(metavar="|".join(TYPES), help="The kind of database.")],
    name: NameArgument,
    url: Annotated[str, typer.Argument(help=FIELDS["url"].plain_help)],
    topics: Annotated[list[str], typer.Option("--topic", "-t", metavar="FILTER", help=_TOPIC_HELP)],
    password_file: PasswordFileOption = None,
    token_file: TokenFileOption = None,
    proxy_password_file: ProxyPasswordFileOption = None,
    tags: TagOption = None,
    values: Given | None = None,
) -> None:
    """Store the values of some topics in a database. A message stays queued until its values are committed."""
    given = {"name": name, "type": kind, "url": url, "topics": topics, "tags": tags or None, "values": values}
    with _keys(cli, without_empty(given | options), password_file, token_file, proxy_password_file, keep=True) as keys:
        changed = cli.call(outputs.add, without_empty(keys))
    _report(cli, "added to", changed)
    if cli.as_json:
        return
    added = cli.call(outputs.show, name)
    if growth := added.get("growth"):
        typer.echo(f"{shown(name)}: {growth}")
    if layout := added.get("layout"):
        typer.echo(layout)


@edit_command(app, "set")
@with_value_options("Keep its other options for reading values, or remove them all.", changes=True)
@with_options(_OPTIONS)
def set_output(
    options: Keys,
    cli: Editing,
    name: NameArgument,
    url: UrlOption = None,
    topics: Annotated[
        list[str] | None,
        typer.Option("--topic", "-t", metavar="FILTER", help=_TOPIC_HELP + " They replace the others."),
    ] = None,
    password_file: PasswordFileOption = None,
    token_file: TokenFileOption = None,
    proxy_password_file: ProxyPasswordFileOption = None,
    tags: TagOption = None,
    values: ValueChanges | None = None,
) -> None:
    """Change a destination. Its queue stays, and goes to the new address. '' restores a default."""
    given = without_empty({"url": url, "topics": topics or None}) | options
    if tags:
        given["tags"] = [tag for tag in tags if tag] or None
    if values is not None:
        stored = cli.call(outputs.show, name)["settings"].get("values")
        given["values"] = options_table(values.applied_to(stored)) or None
    with _keys(cli, given, password_file, token_file, proxy_password_file, keep=True) as keys:
        if not keys:
            raise UsageError("nothing to change: expected an option such as --url or --topic")
        changed = cli.call(outputs.set_, name, keys)
    _report(cli, "changed in", changed)


@edit_command(app)
def pause(cli: Editing, name: NameArgument) -> None:
    """Disconnect from a database, as for a restore. Its messages are queued."""
    cli.say(f"{shown(name)}: paused; its messages are queued until it is resumed", **cli.call(outputs.pause, name))


@edit_command(app)
def resume(cli: Editing, name: NameArgument) -> None:
    """End a pause. The gateway writes again what the database has lost."""
    cli.say(f"{shown(name)}: resumed", **cli.call(outputs.resume, name))


@edit_command(app)
def remove(
    cli: Editing,
    name: NameArgument,
    discard: Annotated[bool, typer.Option("--discard", help="Also if messages are not stored yet.")] = False,
) -> None:
    """Remove a destination and its queue. The rows in the database stay."""
    removed = cli.call(outputs.remove, name, discard)
    which = "were not stored" if discard else "arrived during the removal"
    lost = f", with {removed['discarded']} messages that {which}" if removed["discarded"] else ""
    cli.say(f"{shown(name)}: removed{lost}", **removed)


@command(app, "list")
def list_outputs(cli: Invocation) -> None:
    """List the databases, with their states."""
    found = cli.call(outputs.list_)
    if cli.printed_json(found):
        return
    if not found:
        typer.echo(for_target("There is no database; forebay output add adds one."))
        return
    lines = [[row["name"], row["url"], ", ".join(row["topics"]), row["queued"] or 0, _state(row)] for row in found]
    stdout().print(table(("name", "address", "topics", "queued", "state"), lines, right=("queued",)))
    print_links((row["name"], row["link"]) for row in found)


@command(app)
@with_out()
def show(
    cli: Invocation,
    name: NameArgument,
    sql: Annotated[bool, typer.Option("--sql", help="Print only the SQL that creates its PostgreSQL table.")] = False,
    move_sql: Annotated[
        bool,
        typer.Option("--move-sql", help="Print only the SQL that converts existing tables to the smallest layout."),
    ] = False,
) -> None:
    """Show a database's state and settings."""
    found = cli.call(outputs.show, name)
    if cli.printed_json(found):
        return
    if sql or move_sql:
        if (script := found.get("move_sql") if move_sql else found["sql"]) is None:
            raise UsageError(f"{'--move-sql' if move_sql else '--sql'}: {name} is no PostgreSQL database")
        typer.echo(script, nl=False)
        return
    rows: list[tuple[str, object]] = [("state", _state(found))]
    if link := found["link"]:
        rows.append(("link", link))
    if status := found["status"]:
        if status["state"] == FAILING and status["error"]:
            rows.append(("next step", remedy_for(status.get("error_code"))))
        if stored_at := status.get("stored_at"):
            rows.append(("last value", time_of(stored_at)))
        rows.append(("queued", f"{found['queued']} messages"))
        if status["down_since"]:
            rows.append(("down since", time_of(status["down_since"])))
        if assurance := status.get("assurance"):
            rows.append(("proof", ": ".join(filter(None, [assurance["proof"], assurance["proof_note"]]))))
            if assurance["warning"]:
                rows.append(("warning", assurance["warning"]))
    for key, value in found["settings"].items():
        if key != "name":
            rows.append((key, ", ".join(value) if isinstance(value, list) else value))
    stdout().print(table(None, rows))


@command(app, "test")
@with_options(_OPTIONS)
def try_output(
    options: Keys,
    cli: Invocation,
    name: NameArgument,
    url: UrlOption = None,
    password_file: PasswordFileOption = None,
    token_file: TokenFileOption = None,
    proxy_password_file: ProxyPasswordFileOption = None,
) -> None:
    """Check the address, the login and the right to write. It stores nothing, and options apply to this test only."""
    given = without_empty({"url": url}) | options
    with _keys(cli, given, password_file, token_file, proxy_password_file, keep=False) as keys:
        found = cli.call(outputs.try_, name, keys)
    if cli.printed_json(found):
        raise typer.Exit(bool(found["error"]))
    if found["error"]:
        raise RefusedError(f"{name}: {found['error']}; next: {remedy_for(found.get('error_code'))}")
    _print_success(name, found)


def _print_success(name: str, test: outputs.OutputTest) -> None:
    typer.echo(f"{shown(name)}: the database accepts writes")
    if link := test.get("link"):
        typer.echo(f"{shown(name)}: the link is {link}")
    if warning := test.get("warning"):
        print_error(f"{name}: {warning}")


def _state(row: outputs.Output) -> str:
    return "the gateway is not running" if row["status"] is None else output_text(row["status"])


def _with_proxy_login(given: Keys, password_file: Path | None) -> Keys:
    """The login is removed together with its proxy, and the password with its user."""
    if password_file is not None:
        return given | {"proxy_password": (read_password(password_file, "") or b"").decode(errors="surrogateescape")}
    if any(key in given and given[key] is None for key in ("proxy", "proxy_user")):
        return given | {"proxy_user": None, "proxy_password": None}
    return given


@contextlib.contextmanager
def _keys(
    cli: Invocation,
    given: Keys,
    password_file: Path | None,
    token_file: Path | None,
    proxy_password_file: Path | None,
    keep: bool,
) -> Iterator[Keys]:
    """Yield the given keys with the secrets, and with the path of the CA's copy on the gateway.

    A token and a user replace each other.
    """
    keys = _with_proxy_login(given, proxy_password_file) | password_key(given, password_file)
    if token_file is not None:
        token = (read_password(token_file, "") or b"").decode(errors="replace").strip()
        if not token:
            raise UsageError(f"{token_file}: expected a token in its first line")
        keys = {"user": None, "password": None} | keys | {"token": token}
    elif keys.get("user"):
        keys["token"] = None
    with uploaded(cli.gateway, "output", files_in(keys), keep) as paths:
        yield keys | paths


def _report(cli: Invocation, done: str, changed: ChangedRow) -> None:
    """Print a change, and whether the database can be written to."""
    name = changed["name"]
    when = "" if changed["running"] else "; it applies from the gateway's next start"
    cli.say(shown(f"{name}: {done} {changed['file']}{when}"), **changed)
    if cli.as_json:
        return
    test = cli.call(outputs.try_, name)
    if error := test["error"]:
        print_error(f"{name}: messages are queued until this is solved: {error}")
        print_error(f"{name}: next: {remedy_for(test.get('error_code'))}")
    else:
        _print_success(name, test)
