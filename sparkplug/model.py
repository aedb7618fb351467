"""The Sparkplug B payload model, returned by ``payload.decode`` and accepted by ``payload.encode``.

Times are milliseconds since 1970 (UTC). ``unknown`` preserves fields outside the schema for re-encoding. ``wire`` is
the number of the protobuf field that held the value (0 = none); it shows the sender's encoding and keeps an untyped
value in its field. Comparisons ignore both; leave them unset when building a payload.
"""

from dataclasses import dataclass, field
from typing import Final

__all__ = [
    "DataSet",
    "MetaData",
    "Metric",
    "Parameter",
    "Payload",
    "PayloadError",
    "PropertySet",
    "PropertyValue",
    "Template",
]

NESTING_MAX: Final = 16
"""The maximum nesting depth of templates and property sets."""


class PayloadError(ValueError):
    """An invalid payload.

    ``reason`` describes the fault. ``where`` is its path, such as ``metric 'Motor', property 'p'``, or empty if the
    whole payload is invalid.
    """

    def __init__(self, reason: str, where: str = "") -> None:
        super().__init__(f"{where}: {reason}" if where else reason)
        self.reason = reason
        self.where = where

    def within(self, place: str) -> PayloadError:
        """Return this error with an enclosing element prepended to its path."""
        return PayloadError(self.reason, f"{place}, {self.where}" if self.where else place)


@dataclass(slots=True)
class PropertySet:
    """Named properties, in their order."""

    values: dict[str, PropertyValue] = field(default_factory=dict)
    unknown: bytes = field(default=b"", compare=False)


@dataclass(slots=True)
class PropertyValue:
    """A property: a basic datatype, a set of properties or a list of sets; the value is None when it is null."""

    type: int = 0
    value: int | float | bool | str | PropertySet | list[PropertySet] | None = None
    is_null: bool = False
    wire: int = field(default=0, compare=False)
    unknown: bytes = field(default=b"", compare=False)


@dataclass(slots=True)
class MetaData:
    """Metadata of a metric's value, mainly for files. ``size`` is in bytes; ``seq`` numbers a file's parts."""

    is_multi_part: bool | None = None
    content_type: str | None = None
    size: int | None = None
    seq: int | None = None
    file_name: str | None = None
    file_type: str | None = None
    md5: str | None = None
    description: str | None = None
    unknown: bytes = field(default=b"", compare=False)


type Cell = int | float | bool | str | None


@dataclass(slots=True)
class DataSet:
    """A table: each row holds one value for each column, None where a cell has none."""

    columns: list[str] = field(default_factory=list)
    types: list[int] = field(default_factory=list)
    rows: list[list[Cell]] = field(default_factory=list)
    unknown: bytes = field(default=b"", compare=False)


@dataclass(slots=True)
class Parameter:
    """A template parameter, which has a basic datatype."""

    name: str
    type: int = 0
    value: Cell = None
    wire: int = field(default=0, compare=False)
    unknown: bytes = field(default=b"", compare=False)


@dataclass(slots=True)
class Template:
    """A template definition, or an instance of the definition that ``template_ref`` names."""

    version: str | None = None
    metrics: list[Metric] = field(default_factory=list)
    parameters: list[Parameter] = field(default_factory=list)
    template_ref: str | None = None
    is_definition: bool = False
    unknown: bytes = field(default=b"", compare=False)


type Value = (
    int | float | bool | str | bytes | DataSet | Template | list[int] | list[float] | list[bool] | list[str] | None
)


@dataclass(slots=True)
class Metric:
    """A metric: its value has the Python type of its datatype, a list for arrays, None when it is null.

    ``datatype`` is a ``DataType``, an unrecognized number, or 0 if unknown. Without a known datatype the value is
    the raw field content, with integers unsigned.
    """

    name: str | None = None
    alias: int | None = None
    timestamp: int | None = None
    datatype: int = 0
    value: Value = None
    is_historical: bool = False
    is_transient: bool = False
    is_null: bool = False
    metadata: MetaData | None = None
    properties: PropertySet | None = None
    wire: int = field(default=0, compare=False)
    unknown: bytes = field(default=b"", compare=False)


@dataclass(slots=True)
class Payload:
    """A Sparkplug B payload. ``seq`` is None in NDEATH and commands, which have no sequence number."""

    timestamp: int | None = None
    metrics: list[Metric] = field(default_factory=list)
    seq: int | None = None
    uuid: str | None = None
    body: bytes | None = None
    unknown: bytes = field(default=b"", compare=False)
