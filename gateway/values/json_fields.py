"""The fields of a JSON object and its place in the document, with the tests that need no reading options.

A place's ``origin`` hashes the path that has led to it, and its ``variant`` the identifiers that are not part of the
name. By these, ``reader`` finds different tags that have got one name.
"""

import re
from typing import Any, Final, final

from gateway.values import roles
from gateway.values.model import DEPTH_MAX, UnreadableError, joined
from gateway.values.roles import DATA, DEVICE, ID, NAME, QUALITY, TIME, TYPE, UNIT, VALUE, VALUES, Role
from gateway.values.scalars import is_error, is_number
from gateway.values.series import series_name

NO_LIST: Final = -1  # the position of an object outside a list
UNNUMBERED: Final = -2  # that of an item whose name needs no index
TOO_DEEP: Final = "the JSON is nested too deeply"
_NAME_ENDINGS: Final = ("Name", "_name", "Tag", "_tag", "Key", "_key", "Id", "ID", "_id")
_ELECTRICAL: Final = ("i", "a", "p", "w", "f", "pf", "hz", "kw", "kwh")  # beside these, "v" and "q" are quantities
QUALITIES: Final = ("quality", "qualitycode", "qual", "qc", "q", "statuscode")
_SENSORS: Final = ("sensorname", "sensorid")  # beside several readings, they name a device
_RADIOS: Final = ("rx_metadata", "uplink_message/settings", "metadata/gateways")  # of LoRaWAN network servers
_UA_FIELDS: Final = ("Type", "Value", "StatusCode", "Status", "SourceTimestamp", "ServerTimestamp")
_UA_TYPES_MAX: Final = 31
_DURATION_FIELDS_MAX: Final = 8
_ENVELOPE_WORDS: Final = frozenset(
    "header headers head meta metadata data tags labels attributes properties context info ids identity end device dev "
    "sensor machine asset source sender origin message msg system".split()
)
_ALARMS: Final = re.compile(r"(?i)(?:alarm|fault|error|warning|alert)s?(?:_?(?:list|codes|ids|active))?$")
_REPORTS: Final = re.compile(  # a message may list only those that have news
    r"(?i)(?:meter|sensor|device|node|machine|probe|channel|register|inverter|slave|gateway|hotspot)s$"
    r"|(?:data|values|readings|measurements|tags|rows|results|updates|changes)$|rx_?(?:info|meta)"
)
UUID: Final = re.compile(r"[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}", re.IGNORECASE)
_SETPOINT: Final = re.compile(r".*setpoint.*|sp|sv|setvalue|target|targetvalue")
_DATATYPE: Final = re.compile(
    r"(?:system\.|xs:|s7|vt|generic|(?:un)?signed)?(?:(?:u?[sdl]?|[wq])(?:integer|int|float|real|double|single|number"
    r"|numeric|decimal|word|long|short|byte|boolean|bool|bit|string|str|text|char|analog|digital|datetime|time|array)"
    r"\d*+|(?:ui|[uifr])\d++){1,2}(?:\[\d*\])?"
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
        self.element_at: int = 0  # as in ``Value``
        self.device: str = ""  # likewise
        self.is_member: bool = False  # its own key has made it
        self.is_dated: bool = False  # its own object has a time
        self.boxed: bool = False  # each of its members is a list, even a single value

    def within(self, name: str, key: object) -> Place:
        """Return the place one level down; a ``name`` of "" adds nothing to the values' names."""
        if self.depth >= DEPTH_MAX:
            raise UnreadableError(TOO_DEEP)
        full = joined(self.name, name) if name else self.name
        place = Place(full, hash((self.origin, key)), self.time, self.quality, self.depth + 1)
        place.variant = self.variant
        place.element_at, place.device = self.element_at, self.device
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


def is_radio_counter(path: str, key: str, content: object) -> bool:
    """Tell whether a field is a LoRaWAN radio's count of microseconds, which passes through all dates in seconds."""
    return key == "timestamp" and type(content) is int and content < 1 << 32 and any(part in path for part in _RADIOS)


def may_date(field: Field, around: Place) -> bool:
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


def is_better_time(field: Field, instant: int, other: Field, other_instant: int) -> bool:
    if (instant > 0) != (other_instant > 0):
        return instant > 0
    return field.role.rank < other.role.rank


def may_name(field: Field) -> bool:
    if field.role.kind not in (DEVICE, NAME, ID) or not is_label(field.content):
        return False
    return field.role.certain or isinstance(field.content, str)


def is_passing_uuid(field: Field, has_value: bool) -> bool:
    """Tell whether a UUID may be new in each message. Under a key such as "sensorId", it is that of a tag."""
    if field.role.rank == 0 or field.role.kind == DEVICE or not UUID.fullmatch(str(field.content)):
        return False
    return not (has_value and field.role.kind == ID and field.role.key != "id")


def lists_alarms(name: str) -> bool:
    return _ALARMS.search(name[-32:]) is not None


def lists_reports(name: str) -> bool:
    return _REPORTS.search(name[-32:]) is not None


def is_from_telegraf(fields: list[Field]) -> bool:
    return isinstance(content_of(fields, "tags"), tuple) and isinstance(content_of(fields, "fields"), tuple)


def is_event(fields: list[Field]) -> bool:
    """Tell whether an object is the envelope of an event, as in CloudEvents, whose "id" is new each time."""
    has_data = isinstance(content_of(fields, "data"), tuple)
    return has_data and any(field.key in ("eventType", "specversion") for field in fields)


def telegraf_names(fields: list[Field], measurement: Field) -> list[str]:
    """Name a metric in Telegraf's JSON as its line protocol would."""
    for field in fields:
        field.used = field is measurement or field.key == "tags"
    tags = [(key, str(tag)) for key, tag in content_of(fields, "tags")]
    return series_name(str(measurement.content), tags).split("/")


def mark_observation(item: Field, fields: list[Field]) -> None:
    """Give the fields of an MTConnect observation their roles."""
    for field in fields:
        if field.key == "result" and best_field(fields, VALUE) is None:
            field.role = roles.MEASURED
            item.role = roles.OBSERVED


def mark_ua_type(fields: list[Field], value: Field) -> None:
    """Mark the number of an OPC UA variant's type as used."""
    for field in fields:
        if field.key in ("UaType", "Type") and type(field.content) is int and 0 <= field.content <= _UA_TYPES_MAX:
            is_variant = (
                field.key == "UaType" or value.key == "Body" or all(other.key in _UA_FIELDS for other in fields)
            )
            field.used = field.used or is_variant


def quotes_numbers(fields: list[Field]) -> bool:
    """Tell whether a tag shows that its quotes do not mean text: its error code has them too, or it is a sample."""
    for field in fields:
        if isinstance(field.content, str):
            if field.role.kind == DATA and field.role is not roles.NO_ROLE and field.content.isdigit():
                return True
            if field.key == "category" and field.content == "SAMPLE":
                return True
    return False


def best_field(fields: list[Field], kind: int) -> Field | None:
    best: Field | None = None
    for field in fields:
        if field.role.kind == kind and (best is None or field.role.rank < best.role.rank):
            best = field
    return best


def other_name(fields: list[Field], has_value: bool) -> Field | None:
    """Return the field that names a list's item without having a usual spelling, if only one can."""
    texts = [field for field in fields if field.role.kind == DATA and isinstance(field.content, str) and field.content]
    texts = [field for field in texts if roles.plain(field.key) not in roles.MESSAGE_IDS]
    for field in fields:
        if not texts and isinstance(field.content, tuple) and field.key.endswith(("_ids", "Ids")):
            ids = [Field(key + "_id", content, roles.NO_ROLE) for key, content in field.content if is_label(content)]
            texts = ids[:1]
    if len(texts) > 1 or not has_value:
        texts = [field for field in texts if field.key.endswith(_NAME_ENDINGS)]
    return texts[0] if len(texts) == 1 and len(fields) > 1 else None


def content_of(fields: list[Field], key: str) -> Any:
    return next((field.content for field in fields if field.key == key), None)


def is_nested(content: object) -> bool:
    return isinstance(content, (tuple, list))


def is_keyed_list(items: list[Any]) -> bool:
    """Tell whether each item is an object with one field, whose key no other item has."""
    keys: set[str] = set()
    for item in items:
        if not isinstance(item, tuple) or len(item) != 1 or item[0][0] in keys:
            return False
        keys.add(item[0][0])
    return True


def is_row(item: Any) -> bool:
    return isinstance(item, list) and 2 <= len(item) <= 4 and not any(isinstance(cell, list) for cell in item)


def is_envelope(key: str) -> bool:
    """Tell whether an object such as "meta" or "deviceInfo" describes the sender, rather than a job or a target."""
    words = roles.words_of(key)
    return len(words) > 0 and words != ["data"] and _ENVELOPE_WORDS.issuperset(words)


def is_sensor(field: Field) -> bool:
    return field.role.key in _SENSORS or (field.role.key == "sensor" and not is_number(field.content))


def may_be_uptime(field: Field, fields: list[Field]) -> bool:
    """Tell whether a field such as "t" may be a tag's time, rather than a device's temperature."""
    return type(field.content) is not float and any(other.used and other.role.kind != DEVICE for other in fields)


def is_label(content: Any) -> bool:
    return type(content) is int or (isinstance(content, str) and content != "")


def is_quantity(content: Any) -> bool:
    """Tell whether the content of a field "type" says what is measured, rather than how it is encoded."""
    if not isinstance(content, str) or not content or len(content) > 64:
        return False
    return _DATATYPE.fullmatch(roles.plain(content)) is None


def all_text(items: list[Any]) -> bool:
    return all(isinstance(item, str) for item in items)


def holds_objects(content: Any) -> bool:
    return isinstance(content, tuple) or (
        isinstance(content, list) and all(isinstance(item, tuple) for item in content)
    )


def identifies(field: Field) -> bool:
    """Tell whether a field can tell two tags of one name apart."""
    if field.role.kind == DATA:
        return field.key.endswith(("Name", "_name")) and is_label(field.content)
    return field.role.kind in (NAME, ID, DEVICE)


def numbered_types(fields: list[Field]) -> list[Field]:
    """Return a field such as "type": 2 of an item without a tag's value, where it says what is measured."""
    return [field for field in fields if field.role.kind == TYPE and type(field.content) is int]


def is_voltage(value: Field, fields: list[Field]) -> bool:
    """Tell whether "v" is a voltage among other electrical readings, rather than a tag's value."""
    if len(value.key) != 1 or value.role.rank == 0:
        return False
    return any(field.key.lower() in _ELECTRICAL and type(field.content) in (int, float) for field in fields)


def is_reactive_power(field: Field, fields: list[Field]) -> bool:
    """Tell whether "q" is a number beside the active power "p", rather than a quality."""
    if type(field.content) not in (int, float):
        return False
    return any(other.key in ("p", "P") and type(other.content) in (int, float) for other in fields)


def is_wrapper(field: Field, fields: list[Field]) -> bool:
    """Tell whether a field only wraps its readings, and so adds no level to their names."""
    if field.role.kind == VALUES:
        return holds_objects(field.content) and not _is_lettered_tag(field, fields)
    return _is_history(field)


def _is_history(field: Field) -> bool:
    """Tell whether a field holds dated readings that the device sends again, which belong to their live series."""
    items = field.content
    if field.key != "history" or not isinstance(items, list) or not items or not isinstance(items[0], tuple):
        return False
    return any(roles.usual_role(key).kind == TIME for key, _ in items[0])


def _is_lettered_tag(field: Field, fields: list[Field]) -> bool:
    """Tell whether "d" is one tag among others, such as "c" and "e", rather than the wrapper of the data."""
    if field.key != "d" or not _is_nameless_tag(field.content):
        return False
    others = [other for other in fields if other is not field]
    return any(other.key in ("a", "b", "c", "e") or _is_nameless_tag(other.content) for other in others)


def _is_nameless_tag(content: Any) -> bool:
    if not isinstance(content, tuple) or len(content) > _DURATION_FIELDS_MAX:
        return False
    kinds = [roles.usual_role(key).kind for key, _ in content]
    return VALUE in kinds and NAME not in kinds and ID not in kinds


def stands_alone(fields: list[Field], value: Field, is_named: bool) -> bool:
    """Tell whether a field is the value of an object without a name field, rather than one of several."""
    if not any(field is not value and not field.used and field.role is roles.NO_ROLE for field in fields):
        return True
    if value.role.kind == VALUES:
        return False
    return (is_named and len(value.key) > 1) or any(
        (field.role.kind == QUALITY and field.used) or (field.role.kind == UNIT and isinstance(field.content, str))
        for field in fields
    )


def reports_error(field: Field) -> bool:
    return field.role.kind == DATA and field.role is not roles.NO_ROLE and is_error(field.content)


def is_deviation(field: Field, fields: list[Field]) -> bool:
    """Tell whether "error" is the distance of a control loop from its setpoint, rather than a failure."""
    if field.role.key not in ("error", "err") or not is_number(field.content):
        return False
    return any(_SETPOINT.fullmatch(roles.plain(other.key)) for other in fields)


def is_status_code(field: Field) -> bool:
    """Tell whether a field has the form of an OPC UA status code that is not good."""
    content = field.content
    if field.role.key not in ("status", "statuscode"):
        return False
    if isinstance(content, tuple):
        return any(key in ("Code", "Symbol") for key, _ in content)
    return type(content) is int and content >> 28 in (4, 8) and content & 0xF000 == 0


def is_rate(field: Field) -> bool:
    return field.role.key == "quality" and type(field.content) in (int, float) and bool(0 < field.content <= 100)


def judges_others(field: Field, wraps: bool) -> bool:
    """Tell whether a field is the quality of the fields beside it. A number may be a flow or a rate of good parts."""
    key, content = field.role.key, field.content
    if key in ("valid", "isvalid"):
        return isinstance(content, int) and content in (0, 1)
    if key not in QUALITIES:
        return wraps and is_status_code(field)
    if isinstance(content, str):
        return content[:1].isalpha() or content.startswith("0x")
    if key == "q" and not wraps:  # also the output of a PLC block
        return False
    return isinstance(content, bool) or is_status_code(field) or (wraps and type(content) is int and not is_rate(field))


def only_unit(fields: list[Field]) -> str:
    """Return the unit of an object that has a unit and one number."""
    unit = best_field(fields, UNIT)
    numbers = [field for field in fields if type(field.content) in (int, float) and field.role.kind != TIME]
    if any(field.role.kind == VALUE for field in fields):
        return ""
    return unit.content if unit is not None and isinstance(unit.content, str) and len(numbers) == 1 else ""


def content_at(content: Any, path: str) -> Any:
    for step in path.split("/"):
        if isinstance(content, list):
            content = tuple([(str(at), item) for at, item in enumerate(content)])
        content = dict(content).get(step) if isinstance(content, tuple) else None
    return content
