"""The mappings of plain topics to Sparkplug edge nodes (docs/how-to/map-to-sparkplug.md)."""

import dataclasses
import re
import tomllib
from typing import Any, Final, NamedTuple, final

from gateway.core.base.topics import check_filter, overlap
from gateway.settings.entry import RowError, group, setting
from gateway.settings.kinds import Choice, Duration, Integer, Kind, quoted
from gateway.settings.uplink_kinds import Text, checked

TYPES: Final = ("Boolean", "Int64", "UInt64", "Double", "String")
LEVEL: Final = re.compile(r"\{([1-9][0-9]?)\}")  # in a template
_SPARKPLUG_DATA: Final = ("spBv1.0/+/NDATA/+", "spBv1.0/+/DDATA/+/+")


@final
@dataclasses.dataclass(frozen=True, slots=True, kw_only=True)
class MappingRow:
    """One ``[[mapping]]``. ``group``, ``node``, ``device`` and ``metric`` are templates; ``silence`` is in ms."""

    name: str
    topic: str
    group: str
    node: str
    device: str
    metric: str
    time_field: str
    types: dict[str, str]
    silence: int
    max_nodes: int
    max_metrics: int

    def as_table(self) -> dict[str, Any]:
        """Return the keys that differ from their defaults, as TOML values."""
        return tomllib.loads(f"row = {_shown(self)}")["row"]  # type: ignore[no-any-return]


@final
class _Types:
    allowed = f"a table of metric names, each with one of {', '.join(TYPES)}"

    def parse(self, value: object) -> dict[str, str]:
        if not isinstance(value, dict) or not all(name and name.isprintable() for name in value):
            raise ValueError
        return {name: Choice(*TYPES).parse(word) for name, word in value.items()}

    def from_text(self, text: str) -> object:
        return text

    def show(self, value: object) -> str:
        assert isinstance(value, dict)
        pairs = ", ".join(f"{quoted(name)} = {quoted(word)}" for name, word in value.items())
        return f"{{ {pairs} }}" if pairs else "{}"


def _is_plain_filter(text: str) -> bool:
    if not check_filter(text, 0) or text.startswith(("$", "spBv1.0/")):
        return False
    return not any(overlap(text, data) for data in _SPARKPLUG_DATA)


class Field(NamedTuple):
    kind: Kind
    default: object  # None = required
    help: str


_ID: Final = rf"(?:[^+#/{{}}]|{LEVEL.pattern})"
_TEMPLATE: Final = "in which {N} stands for level N of the topic"
_REQUIRED_ID: Final = Text(f"text without + # /, {_TEMPLATE}", re.compile(_ID + "{1,128}"))
FIELDS: Final = {
    "name": Field(Text("a name of letters, digits and . _ -", re.compile(r"[A-Za-z0-9._-]{1,64}")), None, "Its name."),
    "topic": Field(
        Text("a topic filter that matches neither Sparkplug nor $ topics", _is_plain_filter), None,
        "The messages to map. The first mapping that matches a message applies.",
    ),
    "group": Field(_REQUIRED_ID, None, "The Sparkplug group id."),
    "node": Field(_REQUIRED_ID, None, "The edge node id."),
    "device": Field(
        Text(f"text without + # /, {_TEMPLATE}", re.compile(_ID + "{0,128}")), "",
        "The device id; empty = the metrics belong to the node.",
    ),
    "metric": Field(
        Text(f"text {_TEMPLATE}", re.compile(rf"(?:[^{{}}]|{LEVEL.pattern}){{0,128}}")), "",
        "The name of a bare value, and the folder of JSON fields; empty = the wildcard levels that no id uses.",
    ),
    "time_field": Field(Text("the name of a JSON field"), "", "The field with the values' time; empty = arrival time."),
    "types": Field(_Types(), {}, "Fixed datatypes. Any other metric gets the type of its first value."),
    "silence": Field(
        Duration(low=0.1, words={"never": 0}, ms=True), "5m", "A node or device dies after so long without a message."
    ),
    "max_nodes": Field(Integer(1, 5000), 100, "The most edge nodes that the mapping creates."),
    "max_metrics": Field(Integer(1, 100_000), 10_000, "The most metrics in all its nodes and devices."),
}  # fmt: skip


def mapping_of(given: object, at: str = "") -> MappingRow:
    """Parse one table. Raises ValueError, which is a RowError if one key is at fault."""
    if not isinstance(given, dict):
        raise ValueError
    for key in given.keys() - FIELDS.keys():
        raise RowError(f"{at}.{key}", given[key], f"one of the keys {', '.join(FIELDS)}")
    values = {key: checked(f"{at}.{key}", one.kind, given.get(key, one.default)) for key, one in FIELDS.items()}
    row = MappingRow(**values)  # type: ignore[arg-type] # as the kinds make them
    levels = row.topic.count("/") + 1
    for key in ("group", "node", "device", "metric"):
        if not row.topic.endswith("#") and any(int(number) > levels for number in LEVEL.findall(getattr(row, key))):
            raise RowError(f"{at}.{key}", given[key], f"levels from {{1}} to {{{levels}}}, as in {quoted(row.topic)}")
    return row


def _shown(row: MappingRow) -> str:
    pairs = (
        f"{key} = {one.kind.show(getattr(row, key))}"
        for key, one in FIELDS.items()
        if one.default is None or getattr(row, key) != one.kind.parse(one.default)
    )
    return "{ " + ", ".join(pairs) + " }"


@final
class Mappings:
    allowed = "tables with name, topic, group and node, and the optional keys of a mapping"

    def parse(self, value: object) -> list[MappingRow]:
        if not isinstance(value, list):
            raise ValueError
        rows: list[MappingRow] = []
        for number, given in enumerate(value):
            row = mapping_of(given, f"[{number}]")
            if any(row.name == other.name for other in rows):
                raise RowError(f"[{number}].name", row.name, "a name that no other mapping has")
            rows.append(row)
        return rows

    def from_text(self, text: str) -> object:
        try:
            return tomllib.loads(f"rows = {text}")["rows"] if text.strip() else []
        except (ValueError, RecursionError):
            return text

    def show(self, value: object) -> str:
        assert isinstance(value, list)
        return "[" + ", ".join(map(_shown, value)) + "]"


@group("Mappings")
class MappingSettings:
    mapping: list[MappingRow] = setting(
        "mapping", Mappings(), [], "Plain topics to present as Sparkplug edge nodes, written by forebay mapping add."
    )
