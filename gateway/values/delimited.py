"""Split delimited and labelled text, such as "t=21.5;h=40", into the JSON document that it stands for."""

import re
from typing import Any, Final

from gateway.common.base.value_options import Options
from gateway.values.layouts import Pairs, column_names, named_cells
from gateway.values.scalars import is_number, quantity_in

TEXT_CHARS_MAX: Final = 8192  # a text is not split in steps

_DELIMITERS: Final = ["\t", ";", "|", "&", ",", " ", ":"]  # the first that a line has
_WEAK_DELIMITERS: Final = [" ", ":"]  # they also occur within a date or a sentence
_LABELLED: Final = re.compile(r"([^\W\d][^=:\"]{0,60}?) ?[=:] ?(.*)")
_PADDED: Final = re.compile(r"([+-]?) *0*(?=\d)")
_BOOLEANS: Final = {"true": True, "false": False}


def split(text: str, options: Options, is_payload: bool) -> Any:
    """Return an object, or a list of them for several rows, or None if the text is not delimited.

    A text within JSON is more likely to be prose than a whole payload is, and so must hold numbers.
    """
    if len(text) > TEXT_CHARS_MAX:
        return None
    lines = [line.strip(" ") for line in text.splitlines() if line.strip()]  # a leading tab ends an empty cell
    if not lines:
        return None
    delimiter = _delimiter_of(lines[0], options)
    rows = [_cells(line, delimiter) for line in lines]
    names = column_names(options)
    if names and (is_payload or len(rows[0]) == len(names)) and len(rows[0]) > 1:
        return _table(names, [row for row in rows if row != names], options)
    labelled = _labelled(lines, rows, options)
    if labelled is not None:
        return labelled
    if len(rows[0]) < 2:
        return None
    if len(rows) > 1 and _is_header(rows[0], rows[1]):
        return _table(rows[0], rows[1:], options)
    numbers = sum([is_number(cell) for cell in rows[0]])
    if is_payload or (numbers > 1 and delimiter not in _WEAK_DELIMITERS):
        return _table([], rows, options)
    return None


def _delimiter_of(line: str, options: Options) -> str:
    """Prefer the delimiter that gives the declared number of columns."""
    found = [
        candidate for candidate in _DELIMITERS if len(_cells(line + "0", candidate)) > 1
    ]  # with a cell after the last one
    if options.decimal_comma and "," in found:
        found.remove(",")
    for delimiter in found:
        if len(_cells(line, delimiter)) == len(column_names(options)):
            return delimiter
    return found[0] if found else ";"


def _cells(line: str, delimiter: str) -> list[str]:
    """Split a line, but not within quotes."""
    cells: list[str] = []
    is_in_quotes = False
    for piece in line.rstrip(delimiter).split(delimiter):
        if is_in_quotes:
            cells[-1] += delimiter + piece
        elif piece or delimiter != " ":
            cells.append(piece)
        if piece.count('"') % 2:
            is_in_quotes = not is_in_quotes
    return [cell.strip() for cell in cells]


def _labelled(lines: list[str], rows: list[list[str]], options: Options) -> Any:
    """Read lines in which each reading has a label, if at least one reading is a number."""
    objects: list[Pairs] = []
    for line, row in zip(lines, rows, strict=True):
        pairs = _labelled_cells(row, options) or _alternating_cells(row, options)
        if not pairs:
            pairs = _labelled_cells([line], options)  # such as "Weight: 12.5 kg"
        if not pairs:
            return None
        objects.append(pairs)
    merged = tuple([pair for pairs in objects for pair in pairs])
    if not any(type(content) in (int, float, tuple) for _, content in merged):
        return None
    return merged if len(dict(merged)) == len(merged) else objects


def _labelled_cells(row: list[str], options: Options) -> Pairs:
    """Read cells such as "t=21.5". A few without a label, such as a prefix, are named by their position."""
    pairs: list[tuple[str, Any]] = []
    labels = 0
    for at, cell in enumerate(row):
        found = _LABELLED.fullmatch(cell)
        if found is None:
            pairs.append((str(at), _content(cell, options)))
        else:
            pairs.append((found[1], _content(found[2], options)))
            labels += 1
    return tuple(pairs) if 2 * labels > len(row) else ()


def _alternating_cells(row: list[str], options: Options) -> Pairs:
    """Read labels and numbers that take turns, as in "t|21.5|h|40"."""
    labels, readings = row[0::2], row[1::2]
    if len(labels) != len(readings) or not all(label[:1].isalpha() for label in labels):
        return ()
    if not all(is_number(reading) for reading in readings):
        return ()
    return tuple([(label.rstrip(":="), _content(row[2 * at + 1], options)) for at, label in enumerate(labels)])


def _is_header(first: list[str], second: list[str]) -> bool:
    has_only_names = all(cell.strip('"')[:1].isalpha() for cell in first)
    return has_only_names and len(first) == len(second) and any(is_number(cell) for cell in second)


def _table(names: list[str], rows: list[list[str]], options: Options) -> Any:
    keys = [name.strip('"') for name in names]
    objects = [named_cells(keys, [_content(cell, options) for cell in row]) for row in rows]
    return objects[0] if len(objects) == 1 else objects


def _content(cell: str, options: Options) -> Any:
    """Return a cell as JSON would have it. A number with a unit becomes a tag."""
    if len(cell) > 1 and cell[0] == cell[-1] == '"':
        return cell[1:-1].replace('""', '"')
    if not cell:
        return None
    if cell.lower() in _BOOLEANS:
        return _BOOLEANS[cell.lower()]
    number = cell
    padding = _PADDED.match(cell)
    if padding is not None and (padding[1] or "." in cell):  # otherwise, leading zeros belong to a code
        number = padding[1] + cell[padding.end() :]
    quantity = quantity_in(number, "", options)
    if quantity is None:
        return cell
    if quantity[1]:
        return ((options.value_field or "value", quantity[0]), ("unit", quantity[1]))
    return quantity[0]
