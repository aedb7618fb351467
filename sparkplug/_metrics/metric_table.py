"""The metrics of one source: an edge node itself or one of its devices, by name and by alias."""

from collections.abc import Iterable
from dataclasses import replace
from typing import Final, final

from sparkplug.datatypes import DataType
from sparkplug.model import Metric, Payload, PropertySet, PropertyValue, Template
from sparkplug.payload import decode
lazy from sparkplug._codec.decoder import parse
lazy from sparkplug._metrics.members import Members, member_of_model
lazy from sparkplug.sparkplug_b_pb2 import Payload as Pb  # protobuf is loaded only when it is needed

REBIRTH: Final = "Node Control/Rebirth"
BD_SEQ: Final = "bdSeq"
QUALITY: Final = "Quality"
VENDOR_QUALITY: Final = "VendorQuality"  # the original of a Quality that the specification does not define
GOOD: Final = 192  # Sparkplug's quality code for a good value


@final
class Source:
    """The metrics of a birth, with their latest live values. ``device`` is None for the node itself."""

    __slots__ = ("_members", "at", "by_alias", "device", "has_templates", "metrics", "online", "types")

    def __init__(self, device: str | None) -> None:
        self.device = device
        self.metrics: dict[str, Metric] = {}
        self.by_alias: dict[int, Metric] = {}
        self.types: dict[int | str, int] = {}  # what payload.decode needs for metrics without a datatype
        self._members: Members | None = None  # made when they are first needed
        self.has_templates = False
        self.online = False  # False: every metric is stale
        self.at = 0  # UTC ms: since when it is on- or offline

    def add(self, metric: Metric) -> None:
        assert metric.name is not None
        self.metrics[metric.name] = metric
        if isinstance(metric.value, Template):
            self.has_templates, self._members = True, None
        self.types[metric.name] = metric.datatype
        if metric.alias is not None:
            self.by_alias[metric.alias] = metric
            self.types[metric.alias] = metric.datatype

    def replace(self, metrics: Iterable[Metric]) -> None:
        """Replace the metrics with those of a new birth."""
        self.metrics, self.by_alias, self.types = {}, {}, {}
        self.has_templates, self._members = False, None
        for metric in metrics:
            self.add(metric)

    def decode(self, data: bytes) -> Payload:
        """Decode data or a command, with each member inside its instance and named. Raises PayloadError."""
        if not self.has_templates:
            return decode(data, types=self.types)
        message = parse(data)
        self.nest_members(message)
        return decode(message.SerializeToString(), types=self.types)

    def nest_members(self, message: Pb) -> None:
        """Put the members of data into their instances and name them, in place."""
        for raw in message.metrics:
            known = (self.by_alias.get(raw.alias) if raw.HasField("alias") else None) or self.metrics.get(raw.name)
            self.members().nest(raw, None if known is None else known.name)

    def members(self) -> Members:
        if self._members is None:
            instances = [
                metric
                for metric in self.metrics.values()
                if isinstance(metric.value, Template) and not metric.value.is_definition
            ]
            self._members = Members(map(member_of_model, instances))
        return self._members

    def find(self, metric: Metric) -> Metric | None:
        """Look up a metric of the birth by alias, or else by name."""
        if metric.alias is not None:
            found = self.by_alias.get(metric.alias)
            if found is not None or metric.name is None:
                return found
        return self.metrics.get(metric.name) if metric.name is not None else None


def bd_seq_of(metrics: Iterable[Metric]) -> int | None:
    """Return the bdSeq of a birth or death: an Int64, or a UInt64 before Sparkplug 3.0."""
    for metric in metrics:
        if metric.name == BD_SEQ and isinstance(metric.value, int) and not isinstance(metric.value, bool):
            return metric.value
    return None


def is_definition(metric: Metric) -> bool:
    return isinstance(metric.value, Template) and metric.value.is_definition


def asks_rebirth(metrics: Iterable[Metric]) -> bool:
    """Tell whether a command requests a rebirth [tck-id-operational-behavior-data-commands-ncmd-rebirth-value]."""
    return any(metric.name == REBIRTH and metric.value is True for metric in metrics)


def name_fault(metrics: Iterable[Metric]) -> str | None:
    """Return why the metrics of a birth lack unique names, or None if their names are unique."""
    names: set[str] = set()
    for metric in metrics:
        if not metric.name:
            return "a metric has no name"
        if metric.name in names:
            return f"two metrics are named {metric.name!r}"
        names.add(metric.name)
    return None


def update(current: Metric, metric: Metric, at: int | None) -> None:
    """Set a live value from a data message. ``at`` is the payload's timestamp, for a metric without one."""
    value = metric.value
    if isinstance(value, Template) and isinstance(current.value, Template):
        value = _merged(current.value, value)
    current.value = value
    current.is_null = metric.is_null
    current.timestamp = at if metric.timestamp is None else metric.timestamp
    current.is_historical = False
    current.properties = _merged_properties(current.properties, metric.properties)


def _merged_properties(whole: PropertySet | None, part: PropertySet | None) -> PropertySet | None:
    """Merge properties by key. A value that arrives without a quality property has good quality, whatever the previous
    quality was.
    """
    if whole is None or (part is None and QUALITY not in whole.values):
        return whole or part
    values = {key: value for key, value in whole.values.items() if key != VENDOR_QUALITY}
    if QUALITY in values:
        values[QUALITY] = PropertyValue(DataType.Int32, GOOD)
    return PropertySet(values | ({} if part is None else part.values), whole.unknown)


def _merged(whole: Template, part: Template) -> Template:
    """Merge a template instance that has only some members [tck-id-payloads-template-instance-members-data]."""
    members = {member.name: member for member in whole.metrics}
    for member in part.metrics:
        merged = members[member.name] = replace(members.get(member.name, member))
        update(merged, member, merged.timestamp)
    parameters = {parameter.name: parameter for parameter in whole.parameters} | {
        parameter.name: parameter for parameter in part.parameters
    }
    return Template(
        part.version or whole.version,
        list(members.values()),
        list(parameters.values()),
        part.template_ref or whole.template_ref,
        part.is_definition,
    )
