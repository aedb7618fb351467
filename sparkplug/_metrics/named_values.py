"""Turn interpreted messages into named, typed values for JSON consumers that have no Sparkplug decoder."""

import math
import struct
from base64 import b64encode
from collections.abc import Iterator
from typing import Any, Final, NamedTuple, final

from sparkplug._codec.decoder import TOO_MANY, Reader
from sparkplug._metrics.birth import SESSION, Birth, keep_metrics
from sparkplug._metrics.members import PATH_CHARS_MAX
from sparkplug._metrics.merge import PbMetric
from sparkplug._metrics.metric_table import GOOD, QUALITY
from sparkplug.datatypes import DataType, type_name
from sparkplug.model import DataSet, Metric, PayloadError, Template
from sparkplug.payload import ITEMS_MAX
from sparkplug.sparkplug_b_pb2 import Payload as Pb

UNIT: Final = "engUnit"
TEXT_CHARS_MAX: Final = 4_194_304  # of the names, units and qualities of one message, which every row repeats


class _Definition(NamedTuple):
    """The definition of a metric or template member in a birth."""

    name: str
    datatype: int
    unit: str | None
    members: dict[str, _Definition]
    alias: int | None


@final
class Dictionary:
    """The names, datatypes and units of one birth. A DBIRTH takes missing units from the templates of its ``node``."""

    def __init__(self, birth: Birth, node: Birth | None = None) -> None:
        self.birth = birth
        metrics = birth.message().metrics
        of_node = metrics if node is None or not birth.templates else node.message().metrics
        templates = {metric.name: metric for metric in of_node if metric.template_value.is_definition}
        self._definitions = [_define(metric, None, templates) for metric in metrics]
        self._session_metrics: dict[int | str, _Definition] = {}  # by alias and by name
        for metric, definition in zip(metrics, self._definitions, strict=True):
            if birth.index(metric) == SESSION:
                self._session_metrics[metric.name] = definition
                if metric.HasField("alias"):
                    self._session_metrics[metric.alias] = definition

    def write_names(self, message: Pb) -> None:
        """Replace a message's aliases by names, datatypes and units, in place. Remove metrics that are no values."""
        keeps = []
        for metric in message.metrics:
            index = self.birth.index(metric)
            keeps.append(index >= 0 and not metric.template_value.is_definition)
            if keeps[-1]:
                metric.ClearField("alias")
                _describe(metric, self._definitions[index])
        keep_metrics(message, keeps)

    def excerpt(self, message: Pb) -> Pb:
        """Return a birth without values that defines only the metrics of this message, and the aliases that it uses."""
        excerpt = Pb(seq=0)  # so that it is never empty
        seen: set[int | str] = set()
        for metric in message.metrics:
            index = self.birth.owner(metric)
            alias = metric.alias if metric.HasField("alias") and metric.alias in self.birth.by_alias else None
            key = metric.name if alias is None else alias
            definition = self._definitions[index] if index >= 0 else self._session_metrics.get(key)
            if definition is not None and definition.members and alias is None:
                key = definition.name  # several members may be sent outside one instance
            if definition is not None and key not in seen:
                seen.add(key)
                _declare(excerpt.metrics.add(alias=alias), definition)
        return excerpt

    def names_in(self, message: Pb) -> set[str]:
        """Return the names under which this birth defines a message's metrics, and those that the metrics carry."""
        defined = [metric for metric in message.metrics if self.birth.index(metric) >= 0]
        names = {self._definitions[self.birth.index(metric)].name for metric in defined}
        for metric in defined:
            names.update(_paths(self._definitions[self.birth.index(metric)].name, metric))
        return names | {metric.name for metric in defined if metric.name}

    def values(self, message: Pb, historical: bool) -> tuple[list[dict[str, Any]], str]:
        """Return one row for each metric or template member, and the reason if any were left out ("" otherwise)."""
        if len(message.metrics) > ITEMS_MAX:
            return [], TOO_MANY
        rows: list[dict[str, Any]] = []
        reader, fault, chars = Reader(None, ITEMS_MAX, False), "", 0
        for raw in message.metrics:
            index = self.birth.index(raw)
            if index < 0 or raw.template_value.is_definition:
                continue
            definition = self._definitions[index]
            raw.datatype = raw.datatype or definition.datatype
            try:
                if not definition.name:
                    raise PayloadError("a metric has no valid name in its birth")
                (metric,) = reader.metrics([raw], {})
                inherited = _Inherited(message.timestamp, GOOD, historical)
                own = []
                for row in _rows(definition.name, metric, definition, inherited):
                    chars += len(row["name"]) + len(row["unit"] or "") + len(str(row["quality"]))
                    if chars > TEXT_CHARS_MAX:
                        return rows, f"its metrics' names and units exceed {TEXT_CHARS_MAX} characters"
                    own.append(row)
                rows += own
            except PayloadError as error:
                fault = fault or str(error)
        return rows, fault


class _Inherited(NamedTuple):
    """The fields that a metric inherits from its payload, or a member from its template instance."""

    timestamp: int
    quality: object
    historical: bool


def _define(metric: PbMetric, declared: PbMetric | None, templates: dict[str, PbMetric]) -> _Definition:
    """Build the definition of a metric or member. ``declared`` is the same member in the template's definition."""
    members = {}
    if metric.HasField("template_value"):
        template = templates.get(metric.template_value.template_ref)
        known = {} if template is None else {member.name: member for member in template.template_value.metrics}
        members = {
            member.name: _define(member, known.get(member.name), templates) for member in metric.template_value.metrics
        }
    unit = _unit(metric) or (None if declared is None else _unit(declared))
    alias = metric.alias if metric.HasField("alias") else None
    return _Definition(metric.name if isinstance(metric.name, str) else "", metric.datatype, unit, members, alias)


def _describe(metric: PbMetric, definition: _Definition) -> None:
    """Give a metric and its members their names, and the datatypes and units that they lack."""
    metric.name = definition.name
    metric.datatype = metric.datatype or definition.datatype
    if definition.unit and UNIT not in metric.properties.keys:
        metric.properties.keys.append(UNIT)
        metric.properties.values.add(type=DataType.String, string_value=definition.unit)
    for member in metric.template_value.metrics:
        if member.name in definition.members:
            _describe(member, definition.members[member.name])


def _declare(metric: PbMetric, definition: _Definition) -> None:
    """Write a definition into an empty metric."""
    _describe(metric, definition)
    for member in definition.members.values():
        _declare(metric.template_value.metrics.add(alias=member.alias), member)


def _paths(name: str, metric: PbMetric) -> Iterator[str]:
    """Yield the names by which the members of an instance may have been sent outside it."""
    for member in metric.template_value.metrics if len(name) < PATH_CHARS_MAX else ():
        yield f"{name}/{member.name}"
        yield from _paths(f"{name}/{member.name}", member)


def _unit(metric: PbMetric) -> str | None:
    for key, value in zip(metric.properties.keys, metric.properties.values, strict=False):
        if key == UNIT and isinstance(value.string_value, str):
            return value.string_value or None
    return None


def _rows(name: str, metric: Metric, definition: _Definition | None, outer: _Inherited) -> Iterator[dict[str, Any]]:
    properties = {} if metric.properties is None else metric.properties.values
    quality = properties[QUALITY].value if QUALITY in properties else None
    own = _Inherited(
        metric.timestamp or outer.timestamp,
        quality if isinstance(quality, int | str) else outer.quality,
        metric.is_historical or outer.historical,
    )
    if isinstance(metric.value, Template):
        members = metric.value.metrics
        if not members and definition is not None and not _is_good(own.quality):
            members = _without_values(definition)
        for member in members:
            if not member.name:
                raise PayloadError(f"a member of {name!r} has no name")
            yield from _rows(f"{name}/{member.name}", member, definition and definition.members.get(member.name), own)
        return
    if not 0 < metric.datatype <= DataType.DateTimeArray:
        raise PayloadError(f"metric {name!r} has no known datatype")
    unit = properties[UNIT].value if UNIT in properties else None
    yield {
        "name": name,
        "datatype": type_name(metric.datatype),
        "value": _value(metric.value, metric.datatype),
        "timestamp": own.timestamp,
        "quality": own.quality,
        "unit": unit if isinstance(unit, str) else definition and definition.unit,
        "historical": own.historical,
    }


def _is_good(quality: object) -> bool:
    return quality == GOOD or str(quality).lower() == "good"


def _without_values(instance: _Definition) -> list[Metric]:
    """Return the members of an instance that has reported only its quality, which concerns them all."""
    return [
        Metric(name, datatype=member.datatype, value=Template() if member.datatype == DataType.Template else None)
        for name, member in instance.members.items()
        if name
    ]


def _value(value: object, datatype: int) -> Any:
    if isinstance(value, float):
        if not math.isfinite(value):  # JSON has no such numbers
            if math.isnan(value):
                return "NaN"
            return "Infinity" if value > 0 else "-Infinity"
        return _shortest(value) if datatype in (DataType.Float, DataType.FloatArray) else value
    if isinstance(value, bytes):
        return b64encode(value).decode()
    if isinstance(value, list):
        return [_value(element, datatype) for element in value]
    if isinstance(value, DataSet):
        rows = [[_value(cell, type) for cell, type in zip(row, value.types, strict=True)] for row in value.rows]
        return {"columns": value.columns, "types": [type_name(type) for type in value.types], "rows": rows}
    return value


def _shortest(single: float) -> float:
    """Return the shortest decimal that is the same single-precision number: 0.1, not 0.10000000149."""
    for digits in range(6, 10):
        short = float(f"{single:.{digits}g}")
        try:
            if struct.unpack("<f", struct.pack("<f", short))[0] == single:
                return short
        except OverflowError:
            break
    return single
