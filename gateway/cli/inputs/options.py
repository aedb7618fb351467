"""The options of ``forebay input``, and the keys and tags that they give."""

import dataclasses
from collections.abc import Callable
from pathlib import Path
from typing import Annotated, BinaryIO, Final, final

import typer

from gateway.cli.common.key_options import Keys, key_options
from gateway.cli.common.options import UsageError, read_password
from gateway.cli.common.terminal import print_error
from gateway.cli.common.transfer import open_upload
from gateway.common.errors import reraised
from gateway.common.settings.groups.input import FIELDS
from gateway.common.settings.plc.tag_choice import Choice
from gateway.common.settings.plc.tag_table import TAGS_MAX, Tag, TagError, checked, decode, read_option
from gateway.common.status.inputs import Node
from gateway.manage.tag_import.account import Imported
from gateway.manage.tag_import.answers import Answers
from gateway.manage.tag_import.large_file import BYTES_MAX
from gateway.manage.tag_import.register_addresses import completed
from gateway.manage.tag_import.tag_import import import_tags

_TAGS: Final = "Tags"
_TO_CONNECT: Final = ("timeout", "security", "trust", "user", "user_certificate", "user_key", "plain_password", "slot")

_TO_READ_A_FILE: Final = ("first_address", "word_order")
# All that browsing needs
connection_options: Final = key_options({name: FIELDS[name] for name in (*_TO_CONNECT, *_TO_READ_A_FILE)})
input_options: Final = key_options(FIELDS)
ColumnsOption = Annotated[
    list[str] | None,
    typer.Option(
        metavar="ROLE=HEADING,...",
        help="What the file's columns mean, such as 'address=Reg,divisor=Gain'; may be repeated.",
        rich_help_panel=_TAGS,
    ),
]
TableOption = Annotated[
    str,
    typer.Option(
        "--table",
        metavar="NAME",
        help="Where the file's addresses lie: holding, input, coil, discrete, first-digit, or a block such as DB5.",
        rich_help_panel=_TAGS,
    ),
]
TypesOption = Annotated[
    list[str] | None,
    typer.Option(
        metavar="NAME=TYPE,...",
        help="What the file's types mean, such as 'INT=int32,Temp=int16*0.1,default=uint16'; may be repeated.",
        rich_help_panel=_TAGS,
    ),
]
SheetOption = Annotated[
    str,
    typer.Option(metavar="NAME", help="The workbook's sheet with the tags.", rich_help_panel=_TAGS),
]
UdtOption = Annotated[
    list[Path] | None,
    typer.Option(
        metavar="FILE",
        help="The user types that the file lacks, as an S7 source or as L5X; may be repeated.",
        rich_help_panel=_TAGS,
    ),
]
MatchOption = Annotated[
    list[str] | None,
    typer.Option(
        metavar="PATTERN",
        rich_help_panel=_TAGS,
        help="Only the tags whose names contain this text, or match a pattern such as '*.Position'; may be repeated.",
    ),
]


def password_key(keys: Keys, password_file: Path | None) -> Keys:
    """Return the key ``password`` if a user or a file was given. It is removed together with its user."""
    if "user" in keys and keys["user"] is None:
        return {"password": None}
    if "user" not in keys and password_file is None:
        return {}
    password = read_password(password_file, f"Password for {keys.get('user', 'the user')}")
    return {} if password is None else {"password": password.decode(errors="surrogateescape")}


@final
@dataclasses.dataclass
class TagOptions:
    tag: Annotated[
        list[str] | None,
        typer.Option(
            metavar="NAME=ADDRESS",
            rich_help_panel=_TAGS,
            help="Such as 'Speed=ns=2;s=Speed' or Speed=40001,type=int16,scale=0.1,unit=rpm; may be repeated.",
        ),
    ] = None
    tags: Annotated[
        Path | None,
        typer.Option(
            metavar="FILE",
            help="A CSV or xlsx file with names and addresses, an S7 source or symbol table, or a Studio 5000 export.",
            rich_help_panel=_TAGS,
        ),
    ] = None
    columns: ColumnsOption = None
    table: TableOption = ""
    types: TypesOption = None
    sheet: SheetOption = ""
    udt: UdtOption = None
    skip_unreadable: Annotated[
        bool,
        typer.Option(
            "--skip-unreadable",
            help="List the file's lines and columns that cannot be read, and import the rest.",
            rich_help_panel=_TAGS,
        ),
    ] = False
    folder: Annotated[
        list[str] | None,
        typer.Option(
            metavar="NODE",
            rich_help_panel=_TAGS,
            help="All variables below an OPC UA node (a node id, or a path below Objects), or in an Allen-Bradley "
            "program, structure or array (/ for all); may be repeated.",
        ),
    ] = None
    match: MatchOption = None

    def all_tags(self, browse: Callable[[str], list[Node]], keys: Keys) -> list[Tag]:
        """Return the tags of the file, the folders and the options. ``keys`` are those given for the input."""
        if self.match and not (self.tags or self.folder):
            raise UsageError("--match chooses among the tags of --tags or --folder: give one of them too")
        found = [] if self.tags is None else self.of_file(self.tags, keys, import_tags)
        browsed: list[str] = []
        for folder in self.folder or ():
            prefix = f"{folder.strip('/').rpartition('/')[2]}/" if len(self.folder or ()) > 1 else ""
            variables = [node for node in browse(folder) if node["is_variable"]]
            browsed += [node["name"] for node in variables]
            own = [tag_of(node, prefix) for node in variables]
            if not own:
                why = Choice(self.match).nothing_chosen() if self.match else "it has no variables"
                raise UsageError(f"--folder {folder}: {why}")
            found += own
        if note := Choice(self.match or ()).unused_note(browsed):
            print_error(f"note: {note}")
        if len(found) > TAGS_MAX:
            raise UsageError(f"these are {len(found)} tags, but an input can have {TAGS_MAX}: choose some with --match")
        with reraised(TagError, as_=UsageError):
            return checked([*found, *(completed(read_option(text), self.table) for text in self.tag or ())])

    def of_file(self, file: Path, keys: Keys, read: Callable[[BinaryIO, Answers], Imported]) -> list[Tag]:
        with reraised(TagError, as_=UsageError, about="--udt"):
            udts = "\n".join(_text(source) for source in self.udt or ())
        columns = ",".join(filter(None, self.columns or ()))
        types = ",".join(filter(None, self.types or ()))
        answers = Answers(
            columns, self.table, types, self.sheet, udts, self.skip_unreadable, match=tuple(self.match or ())
        )
        with open_upload(file) as source:
            imported = read(source, answers.with_keys(keys))
        for line in imported.report():
            print_error(f"{file.name}: {line}")
        if imported.error:
            raise UsageError(f"{file}: {imported.error}")
        return imported.tags


def tag_of(node: Node, prefix: str = "") -> Tag:
    is_whole_name = node["name"] == node["address"]
    return Tag(node["name"] if is_whole_name else prefix + node["name"], node["address"], unit=node.get("unit", ""))


def _text(file: Path) -> str:
    with open_upload(file) as source:
        return decode(source.read(BYTES_MAX + 1))
