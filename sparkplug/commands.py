"""Encode commands (NCMD and DCMD) so that real edge nodes can read them."""

from collections.abc import Iterable
from typing import Final

from sparkplug.datatypes import DataType
from sparkplug.model import Metric, Payload
from sparkplug.payload import encode

_LONG_VALUE: Final = 11  # the field's number; the schema would load protobuf into every broker


def encode_command(metrics: list[Metric], now: int, born: Iterable[Metric] = ()) -> bytes:
    """Return the payload of a command. ``born`` has its metrics as the node has sent them. Raises PayloadError.

    The metrics keep their datatypes, against [tck-id-payloads-metric-datatype-not-req]: without one, sparkplug-client
    reads the value as null, and pysparkplug's network thread ends.

    Libraries read a UInt32 only from the field in which they write it, which is int_value or long_value.
    """
    as_long = any(metric.datatype == DataType.UInt32 and metric.wire == _LONG_VALUE for metric in born)
    return encode(Payload(now, metrics), uint32_as_long=as_long)
