"""Find the values in a JSON document, by its structure and the usual names of fields.

An object is a tuple of pairs here, so that a repeated key is not lost. Each object can give a name, a time and a
quality to everything within it.

``Walker`` keeps a stack of open lists and objects. ``_open_object`` gives an object's fields their meaning: it finds
the value, and marks those that name, date or rate it as ``used``. ``_next_field`` then reads the others as values. A
place's ``origin`` hashes the path that has led to it, its ``variant`` the identifiers that are not part of the name,
and a ``spot`` the position in the document. By these, ``reader`` finds different tags that have got one name.
"""

import re
from typing import Any, Final, final

from gateway.common.base.value_options import DEFAULTS, Options
from gateway.values import delimited, layouts, roles
from gateway.values.flat import is_input_tag
from gateway.values.json_text import embedded
from gateway.values.layouts import Pairs
from gateway.values.model import (
    BAD,
    CHARS_PER_WORK,
    CONTAINERS_MAX,
    DEPTH_MAX,
    FIELDS_MAX,
    GOOD,
    TOO_MANY,
    UNCERTAIN,
    Result,
    TooLargeError,
    UnreadableError,
    Value,
    joined,
)
from gateway.values.roles import DATA, DEVICE, ID, NAME, QUALITY, TIME, TYPE, UNIT, VALUE, VALUES, Role
from gateway.values.scalars import (
    NO_QUALITY,
    is_error,
    is_number,
    is_placeholder,
    number_in,
    quality_of,
    quality_of_status_flags,
    quantity_in,
    unbracketed,
    value_of,
)
from gateway.values.series import series_name
from gateway.values.times import NO_DATE, Clock

_NO_LIST: Final = -1  # the position of an object outside a list
_UNNUMBERED: Final = -2  # that of an item whose name needs no index
TOO_DEEP: Final = "the JSON is nested too deeply"
HEADERS: Final = ("header", "head", "meta", "metadata")  # objects whose time applies to the object around them
_COLUMNS: Final = frozenset(
    "columns cols names tagnames tags keys dsnames fields headers measurements variables signals".split()
)
_NAME_ENDINGS: Final = ("Name", "_name", "Tag", "_tag", "Key", "_key", "Id", "ID", "_id")
_ROWS: Final = ("values", "vals", "rows", "data")
_CAPTIONS: Final = ("displayname", "browsename", "label")  # names that several tags may have
_ELECTRICAL: Final = ("i", "a", "p", "w", "f", "pf", "hz", "kw", "kwh")  # beside these, "v" and "q" are quantities
_QUALITIES: Final = ("quality", "qualitycode", "qual", "qc", "q", "statuscode")
_SENSORS: Final = ("sensorname", "sensorid")  # beside several readings, they name a device
_RADIOS: Final = ("rx_metadata", "uplink_message/settings", "metadata/gateways")  # of LoRaWAN network servers
_UA_FIELDS: Final = ("Type", "Value", "StatusCode", "Status", "SourceTimestamp", "ServerTimestamp")
_UA_TYPES_MAX: Final = 31
_DURATION_FIELDS_MAX: Final = 8
_WIDE: Final = 1000  # fields of an object that are given their roles in one step
_ROWS_SAMPLED: Final = 1000  # to find the column with the time
_UUID: Final = re.compile(r"[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}", re.I)
_DATATYPE: Final = re.compile(
    r"(?:system\.|xs:|s7|vt|generic|(?:un)?signed)?(?:(?:u?[sdl]?|[wq])(?:integer|int|float|real|double|single|number"
    r"|numeric|decimal|word|long|short|byte|boolean|bool|bit|string|str|text|char|analog|digital|datetime|time|array)"
    r"\d*+|(?:ui|[uifr])\d++){1,2}(?:\[\d*\])?"
)
_NUMERIC: Final = re.compile(
    r"int|float|real|double|single|num|decimal|word|long|short|byte|analog|^(?:vt_)?u?[uifr]\d", re.I
)


@final
class Place:
    """What an object passes on to its contents."""

    def __init__(self, name: str, origin: int, time: int, quality: int, depth: int) -> None:
        self.name = name
        self.origin = origin
        self.time = time
        self.quality = quality
        self.depth = depth
        self.unit: str = ""
        # How a text is read. A tag declares "number", "bool" or "text". Otherwise it is "reading" if the tag shows that
        # it quotes its numbers, "tag" for any other tag, and "" outside a tag.
        self.type: str = ""
        self.variant: int = 0
        self.rated: bool = False  # in its rows, a number after the value is a quality
        self.boxed: bool = False  # each of its members is a list, even a single value

    def within(self, name: str, key: object) -> "Place":
        """Return the place one level down; a ``name`` of "" adds nothing to the values' names."""
        if self.depth >= DEPTH_MAX:
            raise UnreadableError(TOO_DEEP)
        full = joined(self.name, name) if name else self.name
        place = Place(full, hash((self.origin, key)), self.time, self.quality, self.depth + 1)
        place.variant = self.variant
        if not name:
            place.unit = self.unit
            place.type = self.type
            place.boxed = self.boxed
        return place


@final
class Field:
    def __init__(self, key: str, content: Any, role: Role) -> None:
        self.key = key
        self.content = content
        self.role = role
        self.used: bool = False  # it describes the values, and is none itself


@final
class OpenList:
    """A list whose items are being read."""

    def __init__(self, items: list[Any], place: Place, spot: int, column: int, is_keyed: bool) -> None:
        self.items = items
        self.place = place
        self.spot = spot
        self.column = column  # of its rows' times, or -1
        self.is_keyed = is_keyed  # such as [{"a": 1}, {"b": 2}]
        self.at: int = 0


@final
class OpenObject:
    """An object whose fields are being read."""

    def __init__(self, fields: list[Field], place: Place, spot: int) -> None:
        self.fields = fields
        self.place = place
        self.spot = spot
        self.value: Field | None = None
        self.tag: Place | None = None  # the place of the value, if the object is a tag
        self.verdict: int = GOOD  # of the fields that speak only for the value
        self.may_list_failures: bool = False
        self.at: int = 0


@final
class WideObject:
    """An object with so many fields that they get their roles in steps, before it is opened.

    Only the ``describing`` ones are searched for its name, time and quality: the first ones, and any with a role.
    """

    def __init__(self, pairs: Pairs, place: Place, position: int, spot: int) -> None:
        self.pairs = pairs
        self.place = place
        self.position = position
        self.spot = spot
        self.fields: list[Field] = []
        self.describing: list[Field] = []


@final
class Walker:
    """Reads a document in steps: ``start``, and then ``advance`` until it is done.

    With ``in_full``, names keep every level and every identifier, which tells all tags apart.
    """

    def __init__(self, bare: str, clock: Clock, options: Options, result: Result, in_full: bool) -> None:
        self._bare = bare  # names a value that has no name of its own
        self._clock = clock
        self._options = options
        self._result = result
        self._in_full = in_full
        self._chosen = roles.chosen_roles(options)
        self._columns = layouts.column_names(options)
        self._has_companions: bool = len(layouts.companion_patterns(options)) > 0
        self._opens_texts: bool = options.quoted_json or options.split_text
        self.takes_shortcut: bool = options == DEFAULTS and not in_full
        self._spot: int = 0  # identifies the position that is being read
        self._open: list[OpenList | OpenObject | WideObject] = []  # the innermost is last
        self._containers: int = 0

    def start(self, document: Any) -> None:
        top = Place("", 0, 0, GOOD, 0)
        if "/" in self._options.device_field and _is_label(device := _at_path(document, self._options.device_field)):
            top = top.within(self._part(str(device)) or "_", "")
        if "/" in self._options.time_field and layouts.WILDCARD not in self._options.time_field:
            top.time = self._clock.time_for(self._clock.instant(_at_path(document, self._options.time_field)))
        self._result.shape = "JSON"
        self._any(document, top)

    def advance(self, until: int) -> bool:
        """Read on until the result's work reaches a number. Return True when the document is read."""
        while self._open:
            if self._result.work >= until:
                return False
            innermost = self._open[-1]
            if isinstance(innermost, OpenList):
                self._next_item(innermost)
            elif isinstance(innermost, OpenObject):
                self._next_field(innermost)
            else:
                self._next_roles(innermost)
        return True

    def _enter(self, members: int) -> None:
        """Count an object or a list."""
        self._containers += 1
        self._result.work += 1 + members // 2
        if self._containers > CONTAINERS_MAX or members > CONTAINERS_MAX:
            raise TooLargeError(f"it has more than {CONTAINERS_MAX} objects, lists or items")

    def _any(self, content: Any, place: Place) -> None:
        if self._opens_texts and isinstance(content, str):
            content = self._opened(content)
        if self._columns and isinstance(content, list):
            content = self._as_named_row(content)
        if isinstance(content, tuple):
            self._object(content, place, _NO_LIST)
        elif isinstance(content, list):
            self._list(content, place)
        else:
            self._scalar(content, place)

    def _opened(self, text: str) -> Any:
        """Return the object or list that a text holds, as far as the options allow that, or else the text."""
        self._result.work += len(text) // CHARS_PER_WORK
        if self._options.quoted_json and not isinstance(document := embedded(text), str):
            return document
        if self._options.split_text:
            self._result.work += len(text) // 8
            return delimited.split(text, self._options, is_payload=False) or text
        return text

    def _as_named_row(self, items: list[Any]) -> Any:
        """Return a list as an object, if it has a cell for each column that the user has named."""
        if len(items) != len(self._columns) or any(_is_nested(item) for item in items):
            return items
        return layouts.named_cells(self._columns, items)

    def _scalar(self, content: Any, place: Place) -> None:
        quality = place.quality
        name = place.name or self._bare
        spelling = ""
        if isinstance(content, str) and place.type == "reading":
            quantity = quantity_in(content, name, self._options)
            if quantity is not None and not quantity[1]:
                spelling, content = content, quantity[0]
            elif content == "UNAVAILABLE":
                quality = BAD
        elif isinstance(content, str) and place.type == "tag":
            if number := unbracketed(content):
                spelling, content = content, number_in(number, self._options)
        elif isinstance(content, str) and place.type == "number":
            if is_placeholder(content):
                quality = BAD
            content = number_in(content, self._options)
        elif place.type == "bool" and str(content).lower() in ("0", "1", "true", "false"):
            content = str(content).lower() in ("1", "true")
        value = value_of(name, content, place.time, quality, place.unit, place.origin)
        value.declared_text = place.type == "text"
        value.spelling = spelling
        self._add(value, place)

    def _add(self, value: Value, place: Place) -> None:
        value.variant = place.variant
        value.spot = self._spot
        self._result.add(value)

    def _part(self, text: str) -> str:
        """Return a text as part of a name. In full names it is escaped, so that different texts stay different."""
        if self._in_full:
            return text.replace("%", "%25").replace("/", "%2F") or "%"
        return text.strip("/")

    def _list(self, items: list[Any], place: Place) -> None:
        self._enter(len(items))
        rows = [item for item in items if isinstance(item, list)]
        column = -1
        if rows:
            sample = rows[:: len(rows) // _ROWS_SAMPLED + 1]
            self._result.work += len(sample)
            column = self._clock.column_of([row for row in sample if _is_row(row)])
        if column < 0 and place.rated:  # samples from a device whose clock is not set
            column = 0
        self._open.append(OpenList(items, place, self._spot, column, _is_keyed(items)))

    def _next_item(self, outer: OpenList) -> None:
        at = outer.at
        if at == len(outer.items):
            self._open.pop()
            return
        outer.at += 1
        item, place = outer.items[at], outer.place
        self._spot = hash((outer.spot, at))
        if self._columns and isinstance(item, list):
            item = self._as_named_row(item)
        position = _UNNUMBERED if outer.is_keyed else at
        if isinstance(item, tuple):
            if not (self.takes_shortcut and self._input_tag(item, place)):
                self._object(item, place, position)
        elif not (_is_row(item) and self._row(item, outer.column, place)):
            named = place if place.name or position < 0 else place.within(self._bare, "")
            named.unit = place.unit  # but not its type, which would move stored series to another column
            self._any(item, self._positioned(named, position))

    def _input_tag(self, pairs: Pairs, outer: Place) -> bool:
        """A shortcut for the tags that inputs publish by thousands. It must give exactly what ``_object`` would."""
        if not is_input_tag(pairs):
            return False
        name, reading, timestamp = pairs[0][1], pairs[1][1], pairs[2][1]
        if is_radio_counter(outer.name, "timestamp", timestamp):
            return False
        instant = self._clock.instant(timestamp)
        if instant <= 0:
            return False
        self._enter(2 * len(pairs))
        named = outer.within(self._part(name) or "_", name)
        named.variant = hash((named.variant,))  # as for a tag without further identifiers
        named.time = instant
        place = named.within("", "")
        if pairs[-1][0] == "unit":
            place.unit = pairs[-1][1]
        self._spot = hash((self._spot, 1))  # the value is the second field
        self._scalar(reading, place)
        return True

    def _positioned(self, place: Place, position: int) -> Place:
        """Return the place of a list's item, which is named by its position unless that is negative."""
        if position < 0:
            return place.within("", "")
        made = place.within(f"%{position}" if self._in_full else str(position), position)
        made.unit = place.unit
        made.type = place.type
        return made

    def _row(self, row: list[Any], column: int, place: Place) -> bool:
        """Read a list that holds a name or a time, then a value, and perhaps a time or a quality."""
        instant = self._clock.instant(row[column]) if 0 <= column < len(row) else NO_DATE
        is_dated = instant != NO_DATE or (0 <= column < len(row) and (row[column] is None or is_number(row[column])))
        rest = [cell for at, cell in enumerate(row) if at != column or not is_dated]
        named = len(rest) > 1 and isinstance(rest[0], str) and rest[0] != "" and not isinstance(rest[1], str)
        if not named and not is_dated:
            return False
        made = place.within(self._part(rest[0]), rest[0]) if named else place.within("", "")
        if is_dated:
            made.time = self._clock.time_for(instant, place.time)
        cells = rest[int(named) :]
        if len(cells) == 2 and (isinstance(cells[1], str) or (place.rated and cells[1] in (0, 1, 2, 3, GOOD))):
            quality = quality_of("qc", cells[1], self._options)
            if quality != NO_QUALITY and (place.rated or str(cells[1])[:1].isalpha()):
                made.quality = min(made.quality, quality)
                cells.pop()
        self._any(cells[0] if len(cells) == 1 else cells, made)
        return True

    def _role(self, key: str) -> Role:
        """Return a key's role. Once the user has named the field of a role, its usual spellings have none."""
        if self._chosen:
            role = self._chosen.get(key)
            if role is not None:
                return role
            if any(chosen.kind == roles.usual_role(key).kind for chosen in self._chosen.values()):
                return roles.NO_ROLE
        return roles.usual_role(key)

    def _fields(self, pairs: Pairs) -> list[Field]:
        fields = [Field(key, content, self._role(key)) for key, content in pairs]
        if self._chosen:
            for field in fields:
                if field.role.rank == 0 and field.role.kind == NAME and isinstance(field.content, tuple):
                    field.content = layouts.label_path(field.content)
        for field in fields:
            if field.role.key == "measurement" and field.role.rank != 0 and is_number(field.content):
                if not any(other.role.kind in (VALUE, VALUES) for other in fields):
                    field.role = roles.MEASURED
                break
            if field.key == "dataItemId" and not self._chosen:
                _mark_observation(field, fields)
        return fields

    def _object(self, pairs: Pairs, outer: Place, position: int) -> None:
        if len(pairs) > FIELDS_MAX:
            raise TooLargeError(TOO_MANY)
        if self._has_companions:
            pairs = layouts.with_companions(layouts.with_parallel_objects(pairs, self._options), self._options)
        self._enter(2 * min(len(pairs), _WIDE))
        if len(pairs) > _WIDE:
            self._open.append(WideObject(pairs, outer, position, self._spot))
        elif len(pairs) > 0:
            fields = self._fields(pairs)
            self._open_object(fields, fields, outer, position)

    def _next_roles(self, wide: WideObject) -> None:
        start = len(wide.fields)
        fields = self._fields(wide.pairs[start : start + _WIDE])
        self._result.work += len(fields)
        wide.fields += fields
        wide.describing += [field for field in fields if start == 0 or self._may_describe(field)]
        if len(wide.fields) == len(wide.pairs):
            self._open.pop()
            self._spot = wide.spot
            self._open_object(wide.describing, wide.fields, wide.place, wide.position)

    def _may_describe(self, field: Field) -> bool:
        if field.role is not roles.NO_ROLE or isinstance(field.content, list):
            return True
        return isinstance(field.content, tuple) and self._is_header(field.key.lower())

    def _open_object(self, fields: list[Field], members: list[Field], outer: Place, position: int) -> None:
        """``members`` are all of an object's fields, and ``fields`` those that may describe it."""
        value: Field | None = None
        place = outer
        verdict: int = GOOD
        is_tag = False
        data = [field for field in fields if field.role.kind == DATA]
        if position != _NO_LIST or len(data) < len(fields) or any(_is_nested(field.content) for field in fields):
            if self._table(members, outer):
                return
            value = _best(fields, VALUE) or self._samples(fields)
            if value is not None and data and _is_voltage(value, data):
                value = None
            if value is not None:
                properties = self._properties(fields)
                if members is not fields:
                    members += properties
                fields += properties
                _mark_ua_type(fields, value)
            place = self._described(fields, value, outer, position)
            if value is not None:
                verdict = self._verdict(fields, data, value)
                is_tag = place.name != outer.name or _stands_alone(fields, value, place.name != "")
            elif self._has_failed(fields, place.name != outer.name):
                own = self._typed(fields, place)
                own.quality = BAD
                self._scalar(None, own)
                for field in fields:
                    field.used = field.used or field.role.key in _QUALITIES
        opened = OpenObject(members, place, self._spot)
        opened.value = value
        opened.verdict = verdict
        opened.tag = self._typed(fields, place) if is_tag else None
        opened.may_list_failures = 0 < len(data) < len(fields)
        self._open.append(opened)

    def _next_field(self, outer: OpenObject) -> None:
        at, fields = outer.at, outer.fields
        if at == len(fields):
            self._open.pop()
            if outer.may_list_failures:
                self._spot = hash((outer.spot, at))
                self._failures(fields, outer.place)
            return
        outer.at += 1
        field = fields[at]
        self._spot = hash((outer.spot, at))
        if field is outer.value:
            tag = outer.tag
            own = outer.place.within("", "") if tag is None else tag
            own.quality = min(own.quality, outer.verdict)
            if tag is None:
                self._member(field, fields, own)
            else:
                own.rated = field.role.key == "datapoints"
                self._any(field.content, own)
        elif not field.used:
            self._member(field, fields, outer.place)

    def _failures(self, fields: list[Field], place: Place) -> None:
        """Add a bad null for each tag that is in an object "errors" instead of the object with the values."""
        errors: Any = None
        values: Any = None
        for field in fields:
            if isinstance(field.content, tuple):
                errors = field.content if field.key == "errors" else errors
                values = field.content if field.role.key == "values" else values
        if errors is None or values is None:
            return
        present = {key for key, _ in values}
        spot = self._spot
        for key, error in errors:
            if key not in present and is_error(error):
                self._spot = hash((spot, key))
                made = place.within(self._part(key) or "_", "/" + key)
                made.quality = BAD
                self._scalar(None, made)

    def _verdict(self, fields: list[Field], data: list[Field], value: Field) -> int:
        """Return what a status or an error says about a value. Those fields may also be values themselves."""
        quality: int = GOOD
        if self._options.quality_field:
            return quality
        for field in data:
            if _reports_error(field):
                quality = BAD
            elif isinstance(field.content, (list, tuple)) and roles.plain(field.key) == "statusflags":
                quality = min(quality, quality_of_status_flags(field.content))
            elif field.key == "code" and len(fields) == 2 and value.key == "data" and type(field.content) is int:
                quality = quality_of("statuscode", field.content, DEFAULTS)  # a reply, as in HTTP
        for field in fields:
            if field.role.kind == QUALITY and field.role.key == "status" and not field.used:
                found = quality_of("status", field.content, self._options)
                if found != NO_QUALITY:
                    quality = min(quality, found)
                    field.used = not data
        return quality

    def _has_failed(self, fields: list[Field], is_named: bool) -> bool:
        """Tell whether an object is a tag that has a bad quality or an error in place of its value."""
        failed = False
        for field in fields:
            role = field.role
            if _reports_error(field):
                failed = failed or is_named
            elif role.kind in (DATA, VALUES) or (role.kind in (NAME, ID) and not is_named):
                return False
            elif role.kind == QUALITY and (role.key in _QUALITIES or _is_status_code(field)):
                failed = failed or (not _is_rate(field) and quality_of(role.key, field.content, self._options) == BAD)
        return failed

    def _is_failed_tag(self, fields: list[Field], name: Field) -> bool:
        """Likewise for an object outside a list, where "name" beside an error may also be a machine and its state."""
        may_be_machine = name.role.key == "name" and any(field.role.kind == DATA for field in fields)
        return not may_be_machine and self._has_failed(fields, True)

    def _properties(self, fields: list[Field]) -> list[Field]:
        """Take a tag's quality and unit out of its object "properties", where each may be wrapped with its type."""
        found: list[Field] = []
        for field in fields:
            if field.key == "properties" and isinstance(field.content, tuple):
                inner = [Field(key, content, self._role(key)) for key, content in field.content]
                found += [other for other in inner if other.role.kind in (QUALITY, UNIT)]
                field.content = tuple(
                    [(other.key, other.content) for other in inner if other.role.kind not in (QUALITY, UNIT)]
                )
        for field in found:
            if isinstance(field.content, tuple):
                field.content = dict(field.content).get("value", field.content)
        return found

    def _member(self, field: Field, fields: list[Field], place: Place) -> None:
        """Read a field under its key. A key that is a date gives the time instead, and a wrapper adds no level."""
        key = field.key
        is_plain = not _is_nested(field.content) and not self._opens_texts
        if field.role.kind == DATA and len(fields) > 4 and is_plain and key[:1].isalpha():
            # The commonest case needs no place of its own.
            name = joined(place.name, self._part(key))
            self._add(value_of(name, field.content, place.time, place.quality, "", hash((place.origin, key))), place)
            return
        if len(key) >= 10 and key[0].isdigit() and (instant := self._clock.instant(key)) != NO_DATE:
            made = place.within("", "")
            made.time = self._clock.time_for(instant)
        elif field.role.kind == VALUES and not self._in_full and _holds_objects(field.content):
            made = place.within("", key)
        else:
            made = place.within(self._part(key) or "_", key)
            if field.role.kind == QUALITY:
                made.quality = GOOD
            elif type(field.content) in (int, float) and len(fields) <= 4 and field.role.kind == DATA:
                made.unit = _only_unit(fields)
        content = field.content
        if field.role.kind == VALUES and isinstance(content, tuple):
            made.boxed = all(isinstance(inner, list) for _, inner in content)
        elif place.boxed and isinstance(content, list) and len(content) == 1 and not _is_nested(content[0]):
            content = content[0]
        self._any(content, made)

    def _samples(self, fields: list[Field]) -> Field | None:
        """Return the field that holds one tag's value or samples, if it is not a wrapper of several tags."""
        for field in fields:
            content = field.content
            if field.role.kind == VALUES and not isinstance(content, tuple):
                first = content[0] if isinstance(content, list) and content else None
                if not isinstance(first, tuple) or not any(
                    other.role.kind in (NAME, ID) for other in self._fields(first)
                ):
                    return field
        return None

    def _described(self, fields: list[Field], value: Field | None, outer: Place, position: int) -> Place:
        """Return the place that the object's name, time and quality make, and mark those fields as used."""
        names = self._names(fields, value, position)
        time = self._time(fields, bool(names) and value is not None, outer, position != _NO_LIST)
        place = outer
        if len(names) > 1 and names[0] == outer.name and not self._in_full:  # each tag repeats its device
            names = names[1:]
        for name in names:
            place = place.within(self._part(name) or "_", name)
        if not names:
            place = self._positioned(outer, position if time is None else _NO_LIST)
        if value is not None or position != _NO_LIST:
            others = [field for field in fields if not field.used and names and _identifies(field)]
            place.variant = hash((place.variant, *[field.content for field in others if _is_label(field.content)]))
        if time is not None:
            place.time = time
        self._quality(fields, value is not None, place)
        return place

    def _names(self, fields: list[Field], value: Field | None, position: int) -> list[str]:
        """Return the levels that an object adds to the names within it, and mark their fields as used."""
        labels = [field for field in fields if _may_name(field)]
        if labels and _is_from_telegraf(fields):
            return _telegraf_names(fields, labels[0])
        device = _best(labels, DEVICE)
        found = [] if device is None else [device]
        name = _best(labels, NAME)
        if value is not None or position != _NO_LIST or (name is not None and self._is_failed_tag(fields, name)):
            self._add_tag_names(found, fields, labels, value is not None, position)
        else:
            sensors = [field for field in labels if _is_sensor(field)]
            found += self._chosen_names(labels) or sensors[:1]
        for field in found:
            field.used = True
        return [str(field.content) for field in found]

    def _chosen_names(self, labels: list[Field]) -> list[Field]:
        """Return the name fields that the user has listed, in the order of that list."""
        chosen = [field for field in labels if field.role.rank == 0 and field.role.kind == NAME]
        return [field for key in self._chosen for field in chosen if field.key == key]

    def _add_tag_names(
        self, found: list[Field], fields: list[Field], labels: list[Field], has_value: bool, position: int
    ) -> None:
        """Add the fields that name a tag or a list's item."""
        name = _best(labels, NAME)
        chosen = self._chosen_names(labels)
        if chosen:
            found.extend(chosen)
        elif name is not None:
            found.append(name)

        needs_id = not self._options.name_field and (name is None or name.role.key in _CAPTIONS)
        if needs_id and (tag_id := self._tag_id(labels, position)) is not None:
            found.append(tag_id)

        if has_value or not found:  # such as {"type": "humidity", "value": 40}
            quantities = [field for field in fields if field.role.kind == TYPE and _is_quantity(field.content)]
            found.extend(quantities[:1])

        if self._in_full:
            taken = set(found)
            further = [field for field in fields if field.role.kind == DATA and _identifies(field)]
            found.extend([field for field in labels + further if field not in taken])

        if position != _NO_LIST and not found and (other := _other_name(fields, has_value)) is not None:
            found.append(other)

    def _tag_id(self, labels: list[Field], position: int) -> Field | None:
        field = _best(labels, ID)
        if field is None or position != _NO_LIST or field.role.key != "id" or not _UUID.fullmatch(str(field.content)):
            return field
        self._result.doubt("uuid_as_value").concerns(field.key).suggest("name_field", field.key)
        return None

    def _time(self, fields: list[Field], is_tag: bool, around: Place, is_item: bool) -> int | None:
        """Return the object's time, 0 for the arrival time, or None if it has no time field."""
        day_and_time = self._day_and_time(fields)
        if day_and_time:
            return self._clock.time_for(self._clock.instant(day_and_time), around.time)
        best = self._best_time(fields, is_tag, around)
        if best is None:
            return self._header_time(fields)
        field, instant = best
        if is_tag:
            field.used = True
        is_duration = around.time != 0 and not field.used and not is_item
        if is_duration:
            return None
        return self._clock.time_for(instant, around.time)

    def _day_and_time(self, fields: list[Field]) -> str:
        """Join the fields of an option such as "date,time", and mark them as used. Return "" if one is missing."""
        if "," not in self._options.time_field:
            return ""
        keys = self._options.time_field.split(",")
        parts = [field for key in keys for field in fields if field.key == key]
        if len(parts) != len(keys):
            return ""
        for part in parts:
            part.used = True
        return " ".join([str(part.content) for part in parts])

    def _best_time(self, fields: list[Field], is_tag: bool, around: Place) -> tuple[Field, int] | None:
        """Return the best time field and its instant, and mark those that are no readings as used.

        A credible date comes first, and then the more usual spelling.
        """
        best: Field | None = None
        best_instant = NO_DATE
        for field in fields:
            if not _may_date(field, around):
                continue
            instant = self._clock.instant(field.content)
            if instant != NO_DATE:
                field.used = True
            elif field.role.certain or (is_tag and _may_be_uptime(field, fields)):
                field.used = is_tag and not is_number(field.content)  # a number may be a duration
            else:
                continue
            if best is None or _is_better_time(field, instant, best, best_instant):
                best = field
                best_instant = instant
        if best is None:
            return None
        return best, best_instant

    def _header_time(self, fields: list[Field]) -> int | None:
        for field in fields:
            if isinstance(field.content, tuple) and self._is_header(field.key.lower()):
                for key, content in field.content:
                    if self._role(key).kind == TIME and (instant := self._clock.instant(content)) > 0:
                        return self._clock.time_for(instant)
        return None

    def _is_header(self, key: str) -> bool:
        """An object such as "sensorMetadata" counts only once the user has named the time field."""
        return key.endswith(HEADERS) if self._options.time_field else key in HEADERS

    def _quality(self, fields: list[Field], has_value: bool, place: Place) -> None:
        """Lower the place's quality to that of the object's quality fields."""
        wraps = not has_value and any(field.role.kind == VALUES and _is_nested(field.content) for field in fields)
        for field in fields:
            role = field.role
            if role.kind != QUALITY:
                continue
            quality = quality_of(role.key, field.content, self._options)
            if role.rank != 0 and role.key == "status" and isinstance(field.content, str):
                continue  # it may be the state of a machine
            if has_value or role.rank == 0:
                field.used = quality != NO_QUALITY
                if quality == NO_QUALITY and role.key != "status" and field.content is not None:
                    quality = UNCERTAIN
                    doubt = self._result.doubt("unknown_quality").concerns(field.key)
                    doubt.suggest("good_quality", "" if _is_nested(field.content) else str(field.content)[:64])
            elif not _judges_others(field, wraps):
                continue
            if quality != NO_QUALITY:
                place.quality = min(place.quality, quality)

    def _typed(self, fields: list[Field], outer: Place) -> Place:
        """Return the place of a tag's value, with its unit and type, and mark those fields as used."""
        place = outer.within("", "")
        for field in fields:
            if isinstance(field.content, str) and field.role.kind == UNIT and field.content:
                place.unit = field.content
                place.type = place.type or "number"
                field.used = True
            elif isinstance(field.content, str) and field.role.kind == TYPE and not field.used:
                text = field.content.lower()
                place.type = (
                    "bool" if text.startswith(("bool", "bit")) else "number" if _NUMERIC.search(text) else "text"
                )
                field.used = True
        if _quotes_numbers(fields) and (not place.type or _content_of(fields, "category") == "SAMPLE"):
            place.type = "reading"
        place.type = place.type or "tag"
        return place

    def _table(self, fields: list[Field], place: Place) -> bool:
        """Read parallel lists, or rows under a list of column names, as the objects that they stand for."""
        lists = [field for field in fields if isinstance(field.content, list) and field.content]
        if len(lists) < 2:
            return False
        head = next((field for field in lists if roles.plain(field.key) in _COLUMNS and _all_text(field.content)), None)
        body = next((field for field in lists if field.key.lower() in _ROWS), None)
        times = next((field for field in lists if field.role.kind == TIME), None)
        is_single = False
        if head is not None and body is not None:
            self._enter(len(body.content))
            rows = body.content if isinstance(body.content[0], list) else [body.content]
            if not all(isinstance(row, list) and len(row) == len(head.content) for row in rows):
                return False
            objects = [tuple(zip(head.content, row, strict=True)) for row in rows]
            is_single = rows is not body.content
            lists = [head, body]
        elif times is not None:
            self._enter(len(times.content))
            lists = [field for field in lists if len(field.content) == len(times.content)]
            keys = ["value" if field.role.kind == VALUES else field.key for field in lists]
            objects = [
                tuple(zip(keys, row, strict=True)) for row in zip(*[field.content for field in lists], strict=True)
            ]
        else:
            return False
        taken = set(lists)
        rest = [(field.key, field.content) for field in fields if field not in taken]
        self._object((*rest, ("values", objects[0] if is_single else objects)), place.within("", ""), _NO_LIST)
        return True


def is_radio_counter(path: str, key: str, content: object) -> bool:
    """Tell whether a field is a LoRaWAN radio's count of microseconds, which passes through all dates in seconds."""
    return key == "timestamp" and type(content) is int and content < 1 << 32 and any(part in path for part in _RADIOS)


def _may_date(field: Field, around: Place) -> bool:
    if field.role.kind != TIME or isinstance(field.content, list):
        return False
    if field.role.rank == 0:
        return True
    return not is_radio_counter(around.name, field.key, field.content) and not _is_duration(field.content)


def _is_duration(content: Any) -> bool:
    """Tell whether the content of a time field is a reading with a unit, such as {"value": 15, "unit": "s"}."""
    if not isinstance(content, tuple) or len(content) > _DURATION_FIELDS_MAX:
        return False
    has_number = any(roles.usual_role(key).kind == VALUE and is_number(inner) for key, inner in content)
    return has_number and any(roles.usual_role(key).kind == UNIT for key, _ in content)


def _is_better_time(field: Field, instant: int, other: Field, other_instant: int) -> bool:
    if (instant > 0) != (other_instant > 0):
        return instant > 0
    return field.role.rank < other.role.rank


def _may_name(field: Field) -> bool:
    if field.role.kind not in (DEVICE, NAME, ID) or not _is_label(field.content):
        return False
    return field.role.certain or isinstance(field.content, str)


def _is_from_telegraf(fields: list[Field]) -> bool:
    return isinstance(_content_of(fields, "tags"), tuple) and isinstance(_content_of(fields, "fields"), tuple)


def _telegraf_names(fields: list[Field], measurement: Field) -> list[str]:
    """Name a metric in Telegraf's JSON as its line protocol would."""
    for field in fields:
        field.used = field is measurement or field.key == "tags"
    tags = [(key, str(tag)) for key, tag in _content_of(fields, "tags")]
    return series_name(str(measurement.content), tags).split("/")


def _mark_observation(item: Field, fields: list[Field]) -> None:
    """Give the fields of an MTConnect observation their roles."""
    for field in fields:
        if field.key == "result" and _best(fields, VALUE) is None:
            field.role = roles.MEASURED
            item.role = roles.OBSERVED


def _mark_ua_type(fields: list[Field], value: Field) -> None:
    """Mark the number of an OPC UA variant's type as used."""
    for field in fields:
        if field.key in ("UaType", "Type") and type(field.content) is int and 0 <= field.content <= _UA_TYPES_MAX:
            is_variant = (
                field.key == "UaType" or value.key == "Body" or all(other.key in _UA_FIELDS for other in fields)
            )
            field.used = field.used or is_variant


def _quotes_numbers(fields: list[Field]) -> bool:
    """Tell whether a tag shows that its quotes do not mean text: its error code has them too, or it is a sample."""
    for field in fields:
        if isinstance(field.content, str):
            if field.role.kind == DATA and field.role is not roles.NO_ROLE and field.content.isdigit():
                return True
            if field.key == "category" and field.content == "SAMPLE":
                return True
    return False


def _best(fields: list[Field], kind: int) -> Field | None:
    best: Field | None = None
    for field in fields:
        if field.role.kind == kind and (best is None or field.role.rank < best.role.rank):
            best = field
    return best


def _other_name(fields: list[Field], has_value: bool) -> Field | None:
    """Return the field that names a list's item without having a usual spelling, if only one can."""
    texts = [field for field in fields if field.role.kind == DATA and isinstance(field.content, str) and field.content]
    texts = [field for field in texts if roles.plain(field.key) not in roles.MESSAGE_IDS]
    for field in fields:
        if not texts and isinstance(field.content, tuple) and field.key.endswith(("_ids", "Ids")):
            texts = [
                Field(key + "_id", content, roles.NO_ROLE) for key, content in field.content if _is_label(content)
            ][:1]
    if len(texts) > 1 or not has_value:
        texts = [field for field in texts if field.key.endswith(_NAME_ENDINGS)]
    return texts[0] if len(texts) == 1 and len(fields) > 1 else None


def _content_of(fields: list[Field], key: str) -> Any:
    return next((field.content for field in fields if field.key == key), None)


def _is_nested(content: object) -> bool:
    return isinstance(content, (tuple, list))


def _is_keyed(items: list[Any]) -> bool:
    """Tell whether each item is an object with one field, whose key no other item has."""
    keys: set[str] = set()
    for item in items:
        if not isinstance(item, tuple) or len(item) != 1 or item[0][0] in keys:
            return False
        keys.add(item[0][0])
    return True


def _is_row(item: Any) -> bool:
    return isinstance(item, list) and 2 <= len(item) <= 4 and not any(isinstance(cell, list) for cell in item)


def _is_sensor(field: Field) -> bool:
    return field.role.key in _SENSORS or (field.role.key == "sensor" and not is_number(field.content))


def _may_be_uptime(field: Field, fields: list[Field]) -> bool:
    """Tell whether a field such as "t" may be a tag's time, rather than a device's temperature."""
    return type(field.content) is not float and any(other.used and other.role.kind != DEVICE for other in fields)


def _is_label(content: Any) -> bool:
    return type(content) is int or (isinstance(content, str) and content != "")


def _is_quantity(content: Any) -> bool:
    """Tell whether the content of a field "type" says what is measured, rather than how it is encoded."""
    if not isinstance(content, str) or not content or len(content) > 64:
        return False
    return _DATATYPE.fullmatch(roles.plain(content)) is None


def _all_text(items: list[Any]) -> bool:
    return all(isinstance(item, str) for item in items)


def _holds_objects(content: Any) -> bool:
    return isinstance(content, tuple) or (
        isinstance(content, list) and all(isinstance(item, tuple) for item in content)
    )


def _identifies(field: Field) -> bool:
    """Tell whether a field can tell two tags of one name apart."""
    if field.role.kind == DATA:
        return field.key.endswith(("Name", "_name")) and _is_label(field.content)
    return field.role.kind in (NAME, ID, DEVICE)


def _is_voltage(value: Field, fields: list[Field]) -> bool:
    """Tell whether "v" is a voltage among other electrical readings, rather than a tag's value."""
    if len(value.key) != 1 or value.role.rank == 0:
        return False
    return any(field.key.lower() in _ELECTRICAL and type(field.content) in (int, float) for field in fields)


def _stands_alone(fields: list[Field], value: Field, is_named: bool) -> bool:
    """Tell whether a field is the value of an object without a name field, rather than one of several."""
    if not any(field is not value and not field.used and field.role is roles.NO_ROLE for field in fields):
        return True
    if value.role.kind == VALUES:
        return False
    return (is_named and len(value.key) > 1) or any(
        (field.role.kind == QUALITY and field.used) or (field.role.kind == UNIT and isinstance(field.content, str))
        for field in fields
    )


def _reports_error(field: Field) -> bool:
    return field.role.kind == DATA and field.role is not roles.NO_ROLE and is_error(field.content)


def _is_status_code(field: Field) -> bool:
    """Tell whether a field has the form of an OPC UA status code that is not good."""
    content = field.content
    if field.role.key not in ("status", "statuscode"):
        return False
    if isinstance(content, tuple):
        return any(key in ("Code", "Symbol") for key, _ in content)
    return type(content) is int and content >> 28 in (4, 8) and content & 0xF000 == 0


def _is_rate(field: Field) -> bool:
    return field.role.key == "quality" and type(field.content) in (int, float) and bool(0 < field.content <= 100)


def _judges_others(field: Field, wraps: bool) -> bool:
    """Tell whether a field is the quality of the fields beside it. A number may be a flow or a rate of good parts."""
    key, content = field.role.key, field.content
    if key in ("valid", "isvalid"):
        return isinstance(content, int) and content in (0, 1)
    if key not in _QUALITIES:
        return wraps and _is_status_code(field)
    if isinstance(content, str):
        return content[:1].isalpha() or content.startswith("0x")
    if key == "q" and not wraps:  # also the output of a PLC block
        return False
    return (
        isinstance(content, bool) or _is_status_code(field) or (wraps and type(content) is int and not _is_rate(field))
    )


def _only_unit(fields: list[Field]) -> str:
    """Return the unit of an object that has a unit and one number."""
    unit = _best(fields, UNIT)
    numbers = [field for field in fields if type(field.content) in (int, float) and field.role.kind != TIME]
    if any(field.role.kind == VALUE for field in fields):
        return ""
    return unit.content if unit is not None and isinstance(unit.content, str) and len(numbers) == 1 else ""


def _at_path(content: Any, path: str) -> Any:
    for step in path.split("/"):
        if isinstance(content, list):
            content = tuple([(str(at), item) for at, item in enumerate(content)])
        content = dict(content).get(step) if isinstance(content, tuple) else None
    return content
