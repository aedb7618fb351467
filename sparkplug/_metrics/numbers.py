"""Convert a value between the numeric datatypes that a mapped metric can move through."""

from typing import Final

from sparkplug._metrics.merge import PbMetric
from sparkplug.datatypes import DataType

_RANGES: Final[dict[int, range]] = {DataType.Int64: range(-(2**63), 2**63), DataType.UInt64: range(2**64)}
_NUMBERS: Final = frozenset({*_RANGES, DataType.Double})


def convert(metric: PbMetric, old: int, new: int) -> bool:
    """Give a metric of datatype ``old`` the datatype ``new``, in place. Return False if that would change its value."""
    if old == new:
        return True
    if old not in _NUMBERS or new not in _NUMBERS:
        return False
    if (field := metric.WhichOneof("value")) is not None:
        if field != ("double_value" if old == DataType.Double else "long_value"):
            return False
        value = getattr(metric, field)
        if old == DataType.Int64 and value >= 2**63:
            value -= 2**64
        if new == DataType.Double and float(value) == value:
            metric.double_value = value
        elif new != DataType.Double and value % 1 == 0 and int(value) in _RANGES[new]:
            metric.long_value = int(value) % 2**64
        else:
            return False
    if metric.datatype:
        metric.datatype = new
    return True
