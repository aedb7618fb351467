"""Sort points into the rows of their sets of tags. mypyc compiles this module, since it handles each value.

A *set* has up to SET_SIZE tags that a machine usually sends together. Each has a fixed *place* in the arrays of the
set's rows, and its value there is a *cell*. ``set_schema`` has the tables, and encodes the same cells in SQL.
"""

from typing import Final, final

from mypy_extensions import i64

from gateway.common.base.line_protocol import GOOD_QUALITY, NUMBER, UNIT
from gateway.connectors.outputs.points import FIELDS

SET_SIZE: Final = 60  # the places of a row fit the bits of a machine integer
NO_QUALITY: Final = 4_294_967_296  # in a cell, for a row that has none; a null there means good
NULL: Final = b"NULL"
_COMMA: Final = 0x2C
_NUMBER_START: Final = f" {NUMBER}=".encode()
_GOOD: Final = f",{GOOD_QUALITY}".encode()
_UNIT_START: Final = f",{UNIT}=".encode()


@final
class TagSet:
    def __init__(self, id: bytes, size: int) -> None:
        self.id = id
        self.size = size  # the number of its tags
        self.covered: dict[int, int] = {}  # by step of time: the bits of the places whose stored period includes it


@final
class Tag:
    """A stored tag. ``unit`` is in quotes, or empty."""

    def __init__(self, series: bytes, unit: bytes, tag_set: TagSet | None, place: i64) -> None:
        self.number_start = series + _NUMBER_START
        self.unit = unit
        self.tag_set = tag_set
        self.index: i64 = place - 1
        self.usual_notes = _GOOD + _UNIT_START + unit if unit else _GOOD
        self.is_candidate: bool = False  # for a set
        self.next: Tag | None = None  # that has followed it in the last batch


@final
class SetRow:
    def __init__(self, tag_set: TagSet, ns: bytes) -> None:
        self.tag_set = tag_set
        self.ns = ns
        self.ending = b" " + ns + b"\n"  # of its points
        self.mask: i64 = 0  # a bit for each place that has a cell
        self.numbers: list[bytes] = []
        # by index, for the cells that are no good number in the usual unit: quality, value_bool, value_text and note
        self.others: dict[int, tuple[bytes, bytes, bytes, bytes]] | None = None

    def put_number(self, index: i64, number: bytes) -> None:
        numbers = self.numbers
        while len(numbers) < index:
            numbers.append(NULL)
        if len(numbers) == index:
            numbers.append(number)
        else:
            numbers[index] = number
            if self.others is not None:
                self.others.pop(index, None)
        one: i64 = 1
        self.mask |= one << index

    def put_other(self, index: i64, number: bytes, rest: tuple[bytes, bytes, bytes, bytes]) -> None:
        self.put_number(index, number)
        others = self.others
        if others is None:
            others = {}
            self.others = others
        others[index] = rest


@final
class Sorted:
    """The points of a batch. A later point replaces an earlier one in its cell."""

    def __init__(self) -> None:
        self.rows: list[SetRow] = []
        self.row_of: list[SetRow | None] = []  # for each point; None = it needs a narrow row
        self.narrow: list[int] = []  # the indexes of those
        self.unknown: set[bytes] = set()  # their series that are not among the tags
        self.candidates: list[int] = []  # the indexes of those whose tags may get a set
        self._by_key: dict[bytes, SetRow] = {}

    def row_for(self, tag_set: TagSet, ns: bytes) -> SetRow:
        key = ns + b" " + tag_set.id
        row = self._by_key.get(key)
        if row is None:
            row = SetRow(tag_set, ns)
            self._by_key[key] = row
            self.rows.append(row)
        return row


def sort_points(points: list[bytes], tags: dict[bytes, Tag], now_ns: bytes) -> Sorted:
    """``tags`` are by their series. A point without a time gets ``now_ns``."""
    found = Sorted()
    tag: Tag | None = None
    last_row: SetRow | None = None  # the values of a message mostly share it
    for at in range(len(points)):
        point = points[at]
        tag = _tag_of(point, tag, tags)
        row: SetRow | None = None
        if tag is None:
            found.unknown.add(series_in(point))
        elif (tag_set := tag.tag_set) is None:
            if tag.is_candidate:
                found.candidates.append(at)
        else:
            if last_row is not None and last_row.tag_set is tag_set and point.endswith(last_row.ending):
                row = last_row
            else:
                ns = point[point.rfind(b" ") + 1 : -1]
                row = found.row_for(tag_set, ns if ns.isdigit() else now_ns)
            last_row = row
            if not _put_plain_number(row, tag, point) and not _put_any_value(row, tag, point):
                row = None
        found.row_of.append(row)
        if row is None:
            found.narrow.append(at)
    return found


def _tag_of(point: bytes, previous: Tag | None, tags: dict[bytes, Tag]) -> Tag | None:
    """A machine sends its tags in the same order each time, which saves most searches."""
    expected = None if previous is None else previous.next
    if expected is not None and point.startswith(expected.number_start):
        return expected
    tag = tags.get(series_in(point))
    if previous is not None:
        previous.next = tag
    return tag


def _put_plain_number(row: SetRow, tag: Tag, point: bytes) -> bool:
    """Take a point if it is a good number in the tag's usual unit."""
    if not point.startswith(tag.number_start) or not point.endswith(row.ending):
        return False
    number_start: i64 = len(tag.number_start)
    notes_start: i64 = len(point) - len(row.ending) - len(tag.usual_notes)
    if _first_comma(point, number_start) != notes_start or not _has_at(point, notes_start, tag.usual_notes):
        return False
    row.put_number(tag.index, point[number_start:notes_start])
    return True


def _first_comma(point: bytes, start: i64) -> i64:
    """Return the length of the point if no comma follows. Compiled, this loop is faster than a call of ``find``."""
    end: i64 = len(point)
    at = start
    while at < end and point[at] != _COMMA:
        at += 1
    return at


def _has_at(point: bytes, start: i64, piece: bytes) -> bool:
    """Compiled, this loop is faster than a comparison with a slice."""
    for at in range(i64(len(piece))):
        if point[start + at] != piece[at]:
            return False
    return True


def series_in(point: bytes) -> bytes:
    """Return the tags of a point. Only a blank within them follows a backslash."""
    end = point.find(b" ")
    while end > 0 and point[end - 1] == 0x5C:
        end = point.find(b" ", end + 1)
    return point[:end]


def _put_any_value(row: SetRow, tag: Tag, point: bytes) -> bool:
    """Return False for a point with other fields than the gateway writes."""
    fields = FIELDS.match(point)
    if fields is None:
        return False
    _, number, digits, boolean, text, twin, quality, unit, error, _ = fields.groups(b"")
    if twin:
        number, text = twin, b'" ' + text[1:]
    if not quality:
        quality = str(NO_QUALITY).encode()
    elif quality == b"192" and (number or boolean):
        quality = NULL
    else:
        quality = signed(quality)
    note = error or (NULL if unit == tag.unit else unit or b'""')
    row.put_other(tag.index, number or NULL, (quality, boolean or NULL, digits or text or NULL, note))
    return True


def signed(quality: bytes) -> bytes:
    """Fit an unsigned OPC UA status code into the column, as the negative number with the same 32 bits."""
    return str((int(quality) + 2_147_483_648) % 4_294_967_296 - 2_147_483_648).encode()


def arrays_of(row: SetRow) -> list[bytes]:
    """Return the row's five arrays, each as an element of an array of texts. One without a value is null."""
    numbers = b'"{' + b",".join(row.numbers) + b'}"'
    others = row.others
    if others is None:
        return [numbers, NULL, NULL, NULL, NULL]
    columns = [row.numbers] + [[NULL] * len(row.numbers) for _ in range(4)]
    for index, (quality, boolean, text, note) in others.items():
        columns[1][index] = quality
        columns[2][index] = boolean
        columns[3][index] = text
        columns[4][index] = note
    return [_element(cells) for cells in columns]


def _element(cells: list[bytes]) -> bytes:
    count = len(cells)
    while count > 0 and cells[count - 1] == NULL:
        count -= 1
    if count == 0:
        return NULL
    return b'"{' + b",".join(cells[:count]).replace(b"\\", b"\\\\").replace(b'"', b'\\"') + b'}"'


def columns_of(rows: list[SetRow]) -> list[list[bytes]]:
    """Return the items of ``ns``, ``set_id`` and the five arrays."""
    columns: list[list[bytes]] = [[row.ns for row in rows], [row.tag_set.id for row in rows], [], [], [], [], []]
    for row in rows:
        arrays = arrays_of(row)
        for at in range(5):
            columns[at + 2].append(arrays[at])
    return columns


def masks_by_step(rows: list[SetRow], step_ns: int) -> dict[tuple[TagSet, int], int]:
    """Return the places that have a cell, by set and step of time."""
    masks: dict[tuple[TagSet, int], int] = {}
    for row in rows:
        key = (row.tag_set, int(row.ns) // step_ns)
        masks[key] = masks.get(key, 0) | int(row.mask)
    return masks
