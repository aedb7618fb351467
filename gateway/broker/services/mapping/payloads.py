"""Read a plain message as the named values of a Sparkplug node or device."""

import math
from collections.abc import Collection
from operator import attrgetter
from typing import Final, NamedTuple, final

from gateway.broker.services.mapping.fields import NAME_BYTES_MAX, UnfitError, flatten, parsed, time_of
from gateway.broker.services.mapping.steps import STEP_VALUES, Steps
from gateway.common.base.topics import matches
from gateway.common.base.value_options import Options
from gateway.common.settings.groups.mapping import LEVEL, MappingRow
from gateway.values import reader
from gateway.values.model import BAD, GOOD, Scalar, Value
from gateway.values.roles import ID, NAME, usual_role
from sparkplug.datatypes import DataType
from sparkplug.topic import NodeId

READ_METRICS_MAX: Final = 20_000  # METRICS_MAX for a mapping with ``values``, which has the reader's other limits
TEXT_BYTES_MAX: Final = 4096
_TARGETS_MAX: Final = 20_000  # cached topics
_VALUE_KEYS: Final = ("value", "val", "v", "vs", "vb", "reading")
_DATATYPES: Final = dict(DataType.__members__)  # faster than indexing the enum


class MappingTarget(NamedTuple):
    """Where a topic's values go. ``bare`` names a bare value, and ``folder`` precedes the names of JSON fields."""

    row: MappingRow
    node: NodeId
    device: str | None
    bare: str
    folder: str


class Sample(NamedTuple):
    """A metric's value. ``datatype`` is the type for a new metric, or None if the value does not tell."""

    value: Scalar
    at: int
    datatype: DataType | None
    quality: int = GOOD
    unit: str = ""
    by_arrival: bool = False  # the reader found no time for it
    spelling: str = ""  # the text in which a number was quoted


class Reading(NamedTuple):
    """A message's values by metric name. The first round has each metric's earliest sample, and so on."""

    rounds: list[dict[str, Sample]]
    rejected_times: int = 0


@final
class Targets:
    """Resolves topics by the first mapping that matches."""

    def __init__(self, rows: list[MappingRow]) -> None:
        self.rows = rows
        self._cache: dict[str, MappingTarget] = {}

    def row_of(self, topic: str) -> MappingRow | None:
        if (target := self._cache.get(topic)) is not None:
            return target.row
        return next((row for row in self.rows if matches(row.topic, topic)), None)

    def of(self, topic: str) -> MappingTarget:
        """Raises UnfitError."""
        target = self._cache.get(topic)
        if target is None:
            row = self.row_of(topic)
            if row is None or topic.startswith("spBv1.0/"):
                raise UnfitError("no mapping matches its topic")
            target = _target(row, topic.split("/"))
            if len(self._cache) >= _TARGETS_MAX:
                self._cache.clear()
            if len(topic) <= NAME_BYTES_MAX:
                self._cache[topic] = target
        return target


def _target(row: MappingRow, levels: list[str]) -> MappingTarget:
    used: set[int] = set()

    def filled(what: str, template: str) -> str:
        for number in map(int, LEVEL.findall(template)):
            if number > len(levels) or not levels[number - 1]:
                raise UnfitError(f"the {what} needs level {number} of the topic, which is missing or empty")
            used.add(number - 1)
        text = LEVEL.sub(lambda found: levels[int(found[1]) - 1], template)
        if len(text.encode()) > NAME_BYTES_MAX:
            raise UnfitError(f"the {what} is longer than {NAME_BYTES_MAX} bytes")
        return text

    node = NodeId(filled("group id", row.group), filled("node id", row.node))
    device = filled("device id", row.device) or None
    pattern = row.topic.split("/")
    # Two topics that differ only in a level that no id uses must not share their metrics.
    spare = [
        level for at, level in enumerate(levels) if at not in used and pattern[min(at, len(pattern) - 1)] in ("+", "#")
    ]
    path = filled("metric name", row.metric) if row.metric else "/".join(spare)
    last = [levels[-1]] if pattern[-1] not in ("+", "#") and len(levels) - 1 not in used else []
    bare = path if row.metric else "/".join([*spare, *last])
    return MappingTarget(row, node, device, bare or "value", path + "/" if path else "")


def own_options(row: MappingRow) -> Options | None:
    """Return a mapping's options for the reader, or None if it does not use the reader."""
    if row.values is not None and row.time_field:
        return row.values._replace(time_field=row.time_field)
    return row.values


def read(
    target: MappingTarget, topic: str, payload: bytes, arrived: int, synchronised: bool, options: Options | None
) -> Steps[Reading]:
    """Return a payload's values. Raises UnfitError."""
    if options is None:
        return Reading([_fields(target, payload, arrived)])
    reading = reader.Reading(topic, payload, arrived, synchronised, options)
    reading.mark_nameless()
    while not reading.advance():
        yield
    result = reading.result
    if result.error:
        # A heartbeat, or the deletion of a retained message, has no value to lose.
        empty = {reader.read(topic, empty, arrived).error for empty in (b"", b"{}")}
        if result.error not in empty:
            raise UnfitError(result.error)
    rounds: list[dict[str, Sample]] = []
    counts: dict[str, int] = {}
    for number, sample in enumerate(sorted(result.values, key=attrgetter("time")), 1):
        if number % STEP_VALUES == 0:
            yield
        name = _metric_name(target, sample)
        earlier = counts.get(sample.name, 0)
        if earlier == len(rounds):
            rounds.append({})
        samples = rounds[earlier]
        if name in samples:
            raise UnfitError(f"two of its fields have the name {name!r:.80}")
        counts[sample.name] = earlier + 1
        is_blank = sample.datatype == "Unknown" or (sample.quality == BAD and sample.value == "")
        is_untyped = is_blank or (sample.quality == BAD and sample.datatype == "String")  # such as "???" for a number
        datatype = None if is_untyped else _DATATYPES[sample.datatype]
        value = None if is_blank else sample.value
        samples[name] = Sample(
            value, sample.time, datatype, sample.quality, sample.unit, not sample.from_device, sample.spelling
        )
    return Reading(rounds, result.rejected_times)


def _metric_name(target: MappingTarget, value: Value) -> str:
    if not value.is_nameless:
        return target.folder + value.name
    _, slash, position = value.address().partition("/")  # of an item in a bare list
    name = target.bare + slash + position
    return f"{value.prefix}/{name}" if value.prefix else name


def _fields(target: MappingTarget, payload: bytes, arrived: int) -> dict[str, Sample]:
    """Name each JSON field by its path. Mappings without ``values`` do so, and their hosts rely on these names."""
    document = parsed(payload)
    values: dict[str, Scalar] = {}
    if type(document) is tuple:
        flatten(document, target.folder, values, 1)
    else:
        flatten(((target.bare, document),), "", values, 0)
    at = arrived
    if field := target.row.time_field:
        name = next(
            (candidate for candidate in (target.folder + field, f"{target.bare}/{field}") if candidate in values), None
        )
        if name is None:
            raise UnfitError(f"it has no time field {field!r}")
        at = time_of(field, values.pop(name))
    return {name: Sample(value, at, None if value is None else type_of(value)) for name, value in values.items()}


def is_tag_name(name: str, names: Collection[str]) -> bool:
    """Tell whether a field seems to name the tag whose value is in another field of its object."""
    folder, _, key = name.rpartition("/")
    kind = usual_role(key).kind
    if kind != NAME and not (kind == ID and folder.rpartition("/")[2].isdigit()):
        return False
    prefix = folder and folder + "/"
    return any(prefix + spelling in names for key in _VALUE_KEYS for spelling in (key, key.capitalize()))


def type_of(value: Scalar) -> DataType:
    """Return the datatype for a metric whose first value this is."""
    if isinstance(value, bool):
        return DataType.Boolean
    if isinstance(value, int):
        return DataType.Int64 if value < 1 << 63 else DataType.UInt64
    return DataType.Double if isinstance(value, float) else DataType.String


def converted(value: Scalar, datatype: DataType) -> Scalar:
    """Return a value in a datatype. Raises UnfitError if that would change it."""
    kind = type(value)
    if value is None or (kind is bool and datatype is DataType.Boolean):
        return value
    if isinstance(value, str):
        if datatype is DataType.String:
            return _text(value)
    elif kind is not bool:
        if datatype is DataType.Double and abs(value) < math.inf and (kind is float or abs(value) <= 1 << 53):
            return float(value)
        if datatype is DataType.Int64 or datatype is DataType.UInt64:
            low = -(1 << 63) if datatype is DataType.Int64 else 0
            if low <= value < low + (1 << 64) and value == int(value):
                return int(value)
        if value != value:  # NaN: PLCs use it for a missing reading
            return None
    raise UnfitError(f"its {type_of(value).name} value does not fit the type {datatype.name}")


def _text(value: str) -> str:
    try:
        size = len(value.encode())
    except UnicodeEncodeError:
        raise UnfitError("its text is not valid Unicode") from None
    if size > TEXT_BYTES_MAX:
        raise UnfitError(f"its text is longer than {TEXT_BYTES_MAX} bytes")
    return value
