"""``forebay input``: read PLCs."""

import contextlib
import ssl
import sys
from collections.abc import Callable, Container, Iterator
from pathlib import Path
from typing import Annotated, Any, Final

import typer

from gateway.cli.common.command import Invocation, command, with_options
from gateway.cli.common.editing import Editing, edit_command
from gateway.cli.common.key_options import Keys, files_in, without_empty
from gateway.cli.common.options import PasswordFileOption
from gateway.cli.common.out_option import with_out
from gateway.cli.common.target import for_target
from gateway.cli.common.terminal import confirm, json_text, print_error, shown, stdout, table, time_of
from gateway.cli.common.transfer import require_new
from gateway.cli.common.uploads import uploaded
from gateway.cli.inputs.delivery_text import delivery_rows, poll_text
from gateway.cli.inputs.options import (
    ColumnsOption,
    MatchOption,
    SheetOption,
    TableOption,
    TagOptions,
    TypesOption,
    UdtOption,
    connection_options,
    input_options,
    password_key,
    tag_of,
)
from gateway.common.errors import RefusedError, UsageError
from gateway.common.settings.groups.input import FIELDS
from gateway.common.settings.plc.protocols import ALL_PROTOCOLS, PROTOCOLS
from gateway.common.settings.plc.tag_choice import Choice
from gateway.common.settings.plc.tag_table import TAGS_MAX, Tag, read_table, write_table
from gateway.common.status.inputs import Node, Probe, TagValue, input_text
from gateway.common.util.units import span
from gateway.manage.machines.input_probe import poll_estimate
from gateway.manage.operations import inputs
from gateway.manage.tag_editing.cells import guarded
from gateway.manage.tag_import.answers import KEYS_USED
from gateway.manage.tag_import.tag_import import list_tags
from gateway.values.model import QUALITY_NAMES

app = typer.Typer(help=f"Read PLCs over {ALL_PROTOCOLS}.")

VALUES_SHOWN: Final = 10  # after a change
NameArgument = Annotated[str, typer.Argument(help="Name of the source.")]
GroupOption = Annotated[str | None, typer.Option(metavar="TEXT", help="Its line or hall, such as 'Line 2'.")]
PlcArgument = Annotated[str, typer.Argument(help="Name of a source, or the address of a PLC.")]


@edit_command(app)
@with_options(TagOptions)
@with_options(input_options)
def add(
    options: Keys,
    tag_options: TagOptions,
    cli: Editing,
    name: NameArgument,
    address: Annotated[str, typer.Argument(help=FIELDS["address"].plain_help)],
    password_file: PasswordFileOption = None,
    group: GroupOption = None,
) -> None:
    """Read a PLC, and publish its values on inputs/NAME. Nothing is ever written to it."""
    with _keys(cli, {"name": name, "address": address} | options, password_file, keep=True) as keys:
        protocol = PROTOCOLS.get(address.lower().partition(":")[0])
        if protocol and protocol.default_folder and not (tag_options.tag or tag_options.tags or tag_options.folder):
            tag_options.folder = [protocol.default_folder]
        tags = _given_tags(cli, "", tag_options, keys)
        _set_tags(keys, tags)
        _say_poll_estimate(cli, address, tags)
        if protocol and protocol.has_certificate and not keys.get("trust"):
            _trusting(keys, lambda: cli.call(inputs.try_, "", without_empty(keys) | {"tags": ""}))
        _report(cli, "added to", cli.call(inputs.add, without_empty(keys), group or ""))


@edit_command(app, "set")
@with_options(TagOptions)
@with_options(input_options)
def set_input(
    options: Keys,
    tag_options: TagOptions,
    cli: Editing,
    name: NameArgument,
    address: Annotated[str | None, typer.Option(metavar="URL", help="Another address.")] = None,
    remove_tag: Annotated[
        list[str] | None, typer.Option(metavar="NAME", help="Stop reading a tag; may be repeated.")
    ] = None,
    password_file: PasswordFileOption = None,
    group: GroupOption = None,
) -> None:
    """Change a source. --tags replaces all tags; --tag and --folder add or replace some. '' restores a default."""
    with _keys(cli, ({"address": address} if address else {}) | options, password_file, keep=True) as keys:
        new = _given_tags(cli, name, tag_options, keys)
        edited: set[str] = set()
        if new or remove_tag:
            settings = cli.call(inputs.show, name)["settings"]
            old = read_table(settings.get("tags", ""))
            if tag_options.tags:
                tags = {tag.name: tag for tag in new}
            else:
                tags = {tag.name: tag for tag in (*old, *new)}
            for tag_name in remove_tag or ():
                if tags.pop(tag_name, None) is None:
                    raise UsageError(f"--remove-tag {tag_name}: {name} has no such tag")
            keys["tags"] = write_table(tags.values())
            edited = {tag.name for tag in set(new) - set(old) or new}
            _say_poll_estimate(cli, address or settings.get("address", ""), list(tags.values()))
        if not keys and group is None:
            raise UsageError("nothing to change: expected an option such as --tag or --interval")
        _report(cli, "changed in", cli.call(inputs.set_, name, keys, group), edited)


@edit_command(app)
def remove(cli: Editing, name: NameArgument) -> None:
    """Stop reading a PLC. What was read stays queued."""
    cli.say(f"{shown(name)}: removed", **cli.call(inputs.remove, name))


@command(app, "list")
def list_inputs(cli: Invocation) -> None:
    """List the PLCs, with their states."""
    found = cli.call(inputs.list_)
    if cli.printed_json(found):
        return
    if not found:
        typer.echo(for_target("There is no PLC; forebay input add adds one."))
        return
    lines = [[_name(row), row["address"], row["topic"], row["tags"], _state(row)] for row in found]
    stdout().print(table(("name", "address", "topic", "tags", "state"), lines, right=("tags",)))


def _name(row: inputs.Input) -> str:
    title = row.get("title", row["name"])
    return title if title == row["name"] else f"{title} ({row['name']})"


def _state(row: inputs.Input) -> str:
    return "the gateway is not running" if row["status"] is None else input_text(row["status"])


@command(app)
@with_out()
def show(
    cli: Invocation,
    name: NameArgument,
    tags: Annotated[bool, typer.Option("--tags", help="Print only its tags, as CSV.")] = False,
) -> None:
    """Show a PLC's state and settings, and how much downtime its OPC UA server covers."""
    found = cli.call(inputs.show, name)
    if cli.printed_json(found):
        return
    if tags:
        typer.echo(found["settings"].get("tags", ""), nl=False)
        return
    rows: list[tuple[str, object]] = [("state", _state(found)), ("topic", found["topic"]), ("tags", found["tags"])]
    if status := found["status"]:
        if cover := status["cover"]:
            granted = f"a queue of {cover['queue']} values per tag, kept for {span(1000 * cover['lifetime_s'])}"
            rows.append(("covers", f"{cover['seconds']} s of downtime ({granted})"))
        rows += [("down since", time_of(status["down_since"]))] if status["down_since"] else []
        rows.append(("gaps", f"{status['gaps']} since the gateway started"))
        if "delivery" in status:
            rows += delivery_rows(status["delivery"])
    rows += [(key, value) for key, value in found["settings"].items() if key not in ("name", "topic", "tags")]
    stdout().print(table(None, rows))


@command(app, "test")
@with_options(TagOptions)
@with_options(input_options)
def try_input(
    options: Keys, tag_options: TagOptions, cli: Invocation, plc: PlcArgument, password_file: PasswordFileOption = None
) -> None:
    """Show the current values. Options apply to this test only. Exit code 1 if a tag cannot be read."""
    name, given = _selected(plc)
    with _keys(cli, given | options, password_file) as keys:
        _set_tags(keys, _given_tags(cli, name, tag_options, keys))
        found = _trusting(keys, lambda: cli.call(inputs.try_, name, keys if name else without_empty(keys)))
    values = found.get("values", [])
    if not cli.printed_json(found):
        if found["error"]:
            raise RefusedError(f"{plc}: {found['error']}")
        stdout().print(_values(values) if values else "No tag was given: see --tag, --tags and --folder.")
        if values and "poll" in found:
            typer.echo(poll_text(found["poll"]))
    raise typer.Exit(bool(found["error"] or any(value["error"] for value in values)))


@command(app)
@with_out()
@with_options(connection_options)
def browse(
    options: Keys,
    cli: Invocation,
    plc: Annotated[str, typer.Argument(help="Name of a source, the address of a PLC, or a file of tags.")],
    node: Annotated[str, typer.Argument(help="A node id, a path below Objects, or a program or tag.")] = "",
    recursive: Annotated[bool, typer.Option("--recursive", "-r", help="Include all levels.")] = False,
    csv: Annotated[bool, typer.Option("--csv", help="Print the variables as a file for --tags.")] = False,
    match: MatchOption = None,
    columns: ColumnsOption = None,
    file_table: TableOption = "",
    types: TypesOption = None,
    sheet: SheetOption = "",
    udt: UdtOption = None,
    password_file: PasswordFileOption = None,
) -> None:
    """List the variables of an OPC UA server, the tags of an Allen-Bradley controller, or the tags of a file."""
    name, given = _selected(plc)
    if Path(name).suffix and Path(name).is_file():
        if node:
            raise UsageError(f"{name}: a file has no folders: choose its tags with --match")
        file_options = TagOptions(columns=columns, table=file_table, types=types, sheet=sheet, udt=udt, match=match)
        tags = file_options.of_file(Path(name), options, list_tags)
        found: list[Node] = [{"name": tag.name, "address": tag.address, "is_variable": True} for tag in tags]
    else:
        with _keys(cli, given | options, password_file) as keys:
            found = _browser(cli, name, keys, match, recursive or bool(match))(node)
        if match and not found:
            raise RefusedError(f"{plc}: {Choice(match).nothing_chosen()}")
        if note := Choice(match or ()).unused_note([child["name"] for child in found]):
            print_error(f"{plc}: note: {note}")
        tags = [tag_of(node) for node in found if node["is_variable"]]
    if csv:
        typer.echo(write_table(Tag(*map(guarded, Tag._fields, tag, strict=True)) for tag in tags), nl=False)
    elif cli.printed_json(found):
        return
    elif len(found) > TAGS_MAX:  # a table would take minutes to lay out
        typer.echo("\n".join(shown(child["name"]) for child in found))
    else:
        lines = [(child["name"], "variable" if child["is_variable"] else "folder", child["address"]) for child in found]
        stdout().print(table(("name", "kind", "address"), lines))


@command(app)
def certificate(
    cli: Invocation,
    der: Annotated[Path | None, typer.Option(metavar="FILE", help="Save it in the form that PLCs import.")] = None,
) -> None:
    """Print the gateway's certificate, which OPC UA servers must trust."""
    found = cli.call(inputs.certificate)
    if der is not None:
        require_new(der)
        der.write_bytes(ssl.PEM_cert_to_DER_cert(found["pem"]))
    facts = f"URI: {found['uri']}\nSHA-1: {found['sha1']}\nSHA-256: {found['sha256']}"
    cli.say(f"{facts}\n{found['pem'].strip()}" if der is None else f"{facts}\n{der}: saved", **found)


def _selected(plc: str) -> tuple[str, Keys]:
    return ("", {"address": plc}) if "://" in plc else (plc, {})


@contextlib.contextmanager
def _keys(cli: Invocation, given: Keys, password_file: Path | None, keep: bool = False) -> Iterator[Keys]:
    """Yield the given keys, with the paths of the files' copies on the gateway."""
    keys = given | password_key(given, password_file)
    with uploaded(cli.gateway, "input", files_in(keys), keep) as paths:
        yield keys | paths


def _given_tags(cli: Invocation, name: str, tag_options: TagOptions, keys: Keys) -> list[Tag]:
    """Read a file for a saved input with its keys. Its tags show what a spreadsheet has turned into numbers."""
    settings = cli.call(inputs.show, name)["settings"] if name and tag_options.tags else {}
    saved = {key: settings[key] for key in KEYS_USED if key in settings}
    return tag_options.all_tags(_browser(cli, name, keys, tag_options.match), saved | keys)


def _say_poll_estimate(cli: Invocation, address: str, tags: list[Tag]) -> None:
    if not cli.as_json and (estimate := poll_estimate(address, tags)):
        typer.echo(estimate)


def _set_tags(keys: Keys, tags: list[Tag]) -> None:
    if tags:
        keys["tags"] = write_table(tags)


def _trusting(keys: Keys, attempt: Callable[[], Probe]) -> Probe:
    """Make an attempt. If the server's certificate is unknown, ask whether to trust it, and repeat the attempt."""
    found = attempt()
    if "untrusted" not in found:
        return found
    if keys.get("trust") or not sys.stdin.isatty():
        raise RefusedError(found["error"])
    print_error(found["error"] or "")
    confirm("Trust this certificate?")
    keys["trust"] = found["untrusted"]
    return attempt()


def _browser(
    cli: Invocation, name: str, keys: Keys, match: list[str] | None, recursive: bool = True
) -> Callable[[str], list[Node]]:
    def nodes(node: str) -> list[Node]:
        found = _trusting(
            keys, lambda: cli.call(inputs.browse, name, keys if name else without_empty(keys), node, recursive, match)
        )
        if found["error"]:
            raise RefusedError(f"{name or keys['address']}: {found['error']}")
        return found["nodes"]

    return nodes


def _report(cli: Invocation, done: str, changed: inputs.ChangedInput, edited: Container[str] = ()) -> None:
    """Print a change, and the values of the ``edited`` tags or else the first. Those that cannot be read are on top."""
    name = changed["name"]
    when = "" if changed["running"] else " from the gateway's next start"
    cli.say(shown(f"{name}: {done} {changed['file']}; it publishes on {changed['topic']}{when}"), **changed)
    if cli.as_json:
        return
    found = cli.call(inputs.try_, name)
    if found["error"]:
        print_error(f"{name}: not connected yet: {found['error']}")
        return
    values = [value for value in found["values"] if value["name"] in edited] or found["values"]
    first = sorted(values, key=lambda value: not value["error"])[:VALUES_SHOWN]
    stdout().print(_values(first))
    if len(found["values"]) > len(first):
        typer.echo(for_target(f"and {len(found['values']) - len(first)} more: forebay input test {name}"))


def _values(values: list[TagValue]) -> Any:
    lines = []
    for tag in values:
        read_as = tag["read_as"]
        address = f"{tag['address']} ({read_as})" if read_as else tag["address"]
        value = "" if tag["value"] is None else json_text(tag["value"])
        quality = tag["error"] or QUALITY_NAMES[tag["quality"]]
        lines.append((tag["name"], address, value, tag["unit"], quality, time_of(tag["time"])))
    return table(("name", "address", "value", "unit", "quality", "time"), lines)
