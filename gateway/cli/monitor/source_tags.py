"""``forebay source tags``: list and change the tags of any machine."""

import base64
import re
from pathlib import Path
from typing import Annotated, Any, Final

import typer

from gateway.cli.common.editing import Editing, edit_command
from gateway.cli.common.out_option import with_out
from gateway.cli.common.terminal import print_error, print_note, shown, stdout, table
from gateway.cli.common.transfer import create, open_upload
from gateway.common.errors import UsageError
from gateway.manage.operations import tags
from gateway.manage.tag_import.large_file import BYTES_MAX

_NEXT_CELL: Final = re.compile(r"(?:^|,)\s*([A-Za-z_-]+)=")
_NEXT_CELL_AFTER_ADDRESS: Final = re.compile(r",\s*([A-Za-z_-]+)=")


@edit_command()
@with_out()
def source_tags(
    cli: Editing,
    names: Annotated[list[str], typer.Argument(help="One source, or several for a change.")],
    search: Annotated[
        str | None,
        typer.Option(metavar="TEXT", help="Only the tags with this text in their name or address, or such as 'Zone*'."),
    ] = None,
    set_cells: Annotated[
        list[str] | None,
        typer.Option(
            "--set",
            metavar="TAG,COLUMN=VALUE",
            help="Such as Zone1,scale=0.01 or ai1,name=Pressure,unit=bar. Without TAG, it changes all tags that "
            "--search finds. May be repeated.",
        ),
    ] = None,
    add: Annotated[
        list[str] | None,
        typer.Option(metavar="NAME=ADDRESS", help="A new tag, such as Speed=40001,type=int16; may be repeated."),
    ] = None,
    remove: Annotated[
        list[str] | None,
        typer.Option(
            metavar="TAG", help="Stop reading a PLC's tag, or store a device's value as it is sent; may be repeated."
        ),
    ] = None,
    file: Annotated[
        Path | None, typer.Option("--file", metavar="FILE", help="Merge the tags of a CSV or xlsx file, or an export.")
    ] = None,
    replace: Annotated[bool, typer.Option("--replace", help="With --file: remove the tags that it lacks.")] = False,
    csv: Annotated[bool, typer.Option("--csv", help="Print the tags as a file for --file.")] = False,
    xlsx: Annotated[
        Path | None,
        typer.Option(metavar="FILE", help="Save the tags as a workbook for --file."),
    ] = None,
) -> None:
    """List a machine's tags with their last values, or change the tags of one or several machines.

    TAG may be a pattern such as 'Zone*'. The columns that you do not name stay as they are.
    """
    if not (set_cells or add or remove or file or replace):
        if len(names) > 1:
            raise UsageError("expected one source to list, or an option such as --set for all of them")
        if xlsx is None:
            _list(cli, names[0], search or "", csv)
        else:
            create(xlsx, cli.call(tags.export_workbook, names[0], search or "").chunks, 0o666)
            cli.say(f"{xlsx}: written", file=str(xlsx))
        return
    edits = [_change(text, search) for text in set_cells or ()]
    if search is not None and not any(edit.get("search") == search for edit in edits):
        raise UsageError("--search chooses the tags for a --set without a tag, such as --set unit=bar")
    edits += [_addition(text) for text in add or ()]
    edits += [_chosen(tag) | {"remove": True} for tag in remove or ()]
    changed = cli.call(tags.set_, names, edits, file_base64=_encoded(file) if file else "", replace=replace)
    _print_notes(changed)
    outcome = "tags changed" if changed["is_changed"] else "nothing was changed"
    cli.say(shown(f"{', '.join(changed['sources'])}: {outcome}"), **changed)


def _print_notes(answer: tags.ChangedTags | tags.TagPage) -> None:
    for note in answer["notes"]:
        if note in answer["warnings"]:
            print_error(note)
        else:
            print_note(note)


def _list(cli: Editing, name: str, search: str, as_csv: bool) -> None:
    if as_csv:
        typer.echo(b"".join(cli.call(tags.export, name, search).chunks).decode("utf-8-sig"), nl=False)
        return
    whole = page = cli.call(tags.list_, name, search, count=tags.ROWS_MAX)
    while len(whole["rows"]) < page["found"] and page["rows"]:
        page = cli.call(tags.list_, name, search, len(whole["rows"]), tags.ROWS_MAX)
        whole["rows"] += page["rows"]
        used = {*whole["used_columns"], *page["used_columns"]}
        whole["used_columns"] = [column for column in whole["columns"] if column in used]
    _print_notes(whole)
    if cli.printed_json(whole):
        return
    if not whole["rows"]:
        typer.echo(shown(f"No tag matches {search!r}." if whole["total"] else f"{name} has sent no value lately."))
        return
    columns = whole["used_columns"]
    lines = [[*(row["cells"][column] for column in columns), _last(row)] for row in whole["rows"]]
    stdout().print(table((*columns, "last value"), lines))


def _last(row: tags.ListedTag) -> str:
    last = row["last"]
    if last is None:
        return ""
    remarks = [f"sent as {last['sent']}"] if last["sent"] else []
    remarks += [] if last["quality"] == "good" else [last["quality"]]
    return f"{last['value']} {last['unit']}".strip() + (f" ({', '.join(remarks)})" if remarks else "")


def _chosen(tag: str) -> dict[str, Any]:
    return {"search": tag.strip()} if "*" in tag or "?" in tag else {"tag": tag}


def _cells(parts: list[str]) -> dict[str, str]:
    return {column.lower().replace("-", "_"): cell for column, cell in zip(parts[::2], parts[1::2], strict=True)}


def _change(text: str, search: str | None) -> dict[str, Any]:
    tag, *parts = _NEXT_CELL.split(text)
    if not parts or not (tag.strip() or search is not None):
        raise UsageError(f"--set {text}: expected a tag and its columns, such as Zone1,scale=0.01, or else --search")
    return (_chosen(tag) if tag.strip() else {"search": search}) | {"cells": _cells(parts)}


def _addition(text: str) -> dict[str, Any]:
    first, *parts = _NEXT_CELL_AFTER_ADDRESS.split(text)
    name, _, address = first.partition("=")
    if not name.strip() or not address.strip() or name in ("ns", "nsu"):
        raise UsageError(f"--add {text}: expected NAME=ADDRESS, such as Speed=40001,type=int16 or 'Speed=ns=2;s=Speed'")
    return {"cells": {"name": name, "address": address} | _cells(parts)}


def _encoded(file: Path) -> str:
    with open_upload(file) as source:
        data = source.read(BYTES_MAX + 1)
    if not data:
        raise UsageError(f"{file}: it is empty")
    if len(data) > BYTES_MAX:
        raise UsageError(
            f"{file}: it is larger than {BYTES_MAX >> 20} MiB: choose tags with forebay input browse --csv"
        )
    return base64.b64encode(data).decode()
