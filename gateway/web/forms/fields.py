"""The fields of forms, and the conversion between their text and the arguments of operations."""

import dataclasses
from collections.abc import Callable, Mapping
from datetime import datetime
from typing import Any, Final, NamedTuple, final
from zoneinfo import ZoneInfo

from gateway.common.util.times import parse_time, utc_ms
from gateway.common.util.working_hours import lacks_zone, with_gateway_zone
from gateway.web.render import Values
from gateway.web.views.times import local, zone

type Options = tuple[tuple[str, str], ...]  # each value with its text
ON: Final = "on"
_WHOLE_FILE: Final = "file;base64,"  # file_field.js puts this and the bytes of a workbook or an L5X file into a field


class FieldKind(NamedTuple):
    """A type of field. ``read`` gets text that is not empty, and raises ValueError with what it expects."""

    widget: str  # a branch of the macro ``control``
    read: Callable[[str], object] = str
    show: Callable[[Any], str] = str
    empty: object = None  # the value of an empty field


def _number(text: str) -> int:
    if not text.isascii() or not text.isdigit() or len(text) > 18:
        raise ValueError("a whole number")
    return int(text)


def _lines(text: str) -> list[str]:
    return [_unquoted(line.strip()) for line in text.splitlines() if line.strip()]


def _unquoted(text: str) -> str:
    """Remove the quotes with which a value was copied from a command or a settings file."""
    is_quoted = len(text) > 2 and text[0] == text[-1] and text[0] in "'\"" and text[0] not in text[1:-1]
    return text[1:-1] if is_quoted else text


def _moment(text: str, fold: int = 0) -> int:
    try:
        moment = datetime.fromisoformat(text)
        return max(0, round(moment.replace(tzinfo=moment.tzinfo or zone(), fold=fold).timestamp() * 1000))
    except ValueError, OverflowError, OSError:
        raise ValueError("a date and a time") from None


def _local(time: str) -> str:
    try:
        return f"{local(parse_time(time, utc_ms())):%Y-%m-%dT%H:%M:%S}"
    except ValueError, OverflowError, OSError:
        return ""


def _hours(text: str) -> str:
    """Working hours are typed in the zone in which the pages show times."""
    hours, own = _unquoted(text), zone()
    return f"{hours} {own.key}" if lacks_zone(hours) and isinstance(own, ZoneInfo) else hours


TEXT: Final = FieldKind("text", _unquoted)
HOURS: Final = FieldKind("text", _hours, with_gateway_zone)
HIDDEN_WORDS: Final = FieldKind("hidden", str.split, " ".join, [])  # returns what the page was loaded with
SECRET: Final = FieldKind("password")
NUMBER: Final = FieldKind("text", _number)
LINES: Final = FieldKind("area", _lines, "\n".join)
BLOCK: Final = FieldKind("area")
TABLE: Final = FieldKind("table")  # CSV text, which can be loaded from a file
FILE: Final = FieldKind("file")  # the same, without a box for the text
HIDDEN: Final = FieldKind("hidden")
SEEN: Final = FieldKind("hidden", _number)  # a figure that the page has shown: see ``Job.seen``
SUGGESTED: Final = FieldKind("suggested")  # any text; its options are offered while typing
CHOICE: Final = FieldKind("select")
SWITCH: Final = FieldKind("checkbox", lambda text: text == ON, lambda value: ON if value else "", False)
TIME: Final = FieldKind("datetime-local", _moment, _local)
END_TIME: Final = TIME._replace(read=lambda text: _moment(text, 1))  # the later one, in the hour that repeats in autumn


@final
@dataclasses.dataclass(frozen=True, slots=True)
class Field:
    """A field. ``name`` is the operation's argument, or the key of a table; with a dot, it is a key of a group."""

    name: str
    label: str
    kind: FieldKind = TEXT
    hint: str = ""
    preset: str = ""
    options: Options = ()
    required: bool = False
    section: str = ""  # the title under which it is folded away
    is_folded: bool = False  # its section stays closed even if it has a value
    when: str = ""  # NAME=VALUE|VALUE: it is shown only while that field has one of these values
    aka: tuple[str, ...] = ()  # the other options and keys by which errors name it
    is_saved: bool = True  # if not, editing it alone is no change

    def text(self, posted: str) -> str:
        """Undo what a browser does to a field's text. A password keeps its spaces."""
        return posted if self.kind is SECRET else posted.replace("\r\n", "\n").strip()


class FieldError(Exception):
    """A field's text cannot be used."""

    def __init__(self, name: str, message: str) -> None:
        super().__init__(message)
        self.name = name


def folded(section: str, *fields: Field) -> tuple[Field, ...]:
    return tuple(dataclasses.replace(field, section=section) for field in fields)


def read(fields: tuple[Field, ...], texts: Mapping[str, str]) -> Values:
    """Return the value of each field. Raises FieldError."""
    values: Values = {}
    for field in fields:
        text = texts[field.name]
        try:
            values[field.name] = field.kind.read(text) if text else field.kind.empty
        except ValueError as error:
            raise FieldError(field.name, f"expected {error}") from None
    return values


def file_arguments(text: str) -> Values:
    """Return what a TABLE or a FILE field holds, as an operation takes it."""
    return {"file_base64": text.removeprefix(_WHOLE_FILE)} if text.startswith(_WHOLE_FILE) else {"text": text}


def filled(values: Values, *names: str) -> Values:
    """Return the values that are not empty: those with these names, or else all outside groups."""
    wanted = names or [name for name in values if "." not in name]
    return {name: values[name] for name in wanted if values.get(name) is not None}


def group_of(values: Values, group: str) -> Values:
    """Return the keys of a group that are set."""
    start = f"{group}."
    return {name.removeprefix(start): value for name, value in values.items() if name.startswith(start) and value}


def spread(group: str, table: object) -> Values:
    """Return the keys of a table as the values of a group's fields."""
    return {f"{group}.{key}": value for key, value in table.items()} if isinstance(table, dict) else {}
