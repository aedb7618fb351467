"""Decode and encode Sparkplug B payloads.

    payload = decode(data, types={7: DataType.Double})
    data = encode(payload)

Invalid input raises only ``PayloadError``. protobuf is imported on first use, because it takes several megabytes.
"""

from collections.abc import Mapping
from typing import Final

from sparkplug.datatypes import text
from sparkplug.model import Payload, PayloadError
lazy from sparkplug._codec.decoder import TOO_MANY, Reader, parse
lazy from sparkplug._codec.encoder import Writer, number, put_back, string
lazy from sparkplug.sparkplug_b_pb2 import Payload as Pb

__all__ = ["decode", "encode"]

ITEMS_MAX: Final = 30_000
"""The default limit on metrics, properties, parameters and cells per payload; more than 1 MiB of named metrics."""

SEQ_MAX: Final = 255
_LARGE_BYTES: Final = 131_072

_NO_TYPES: Final[Mapping[int | str, int]] = {}

type Types = Mapping[int | str, int] | Mapping[int, int] | Mapping[str, int]


def decode(data: bytes, *, types: Types | None = None, items_max: int = ITEMS_MAX) -> Payload:
    """Decode a Sparkplug 2.2 or 3.0 payload.

    Args:
        data: the encoded payload, which may be empty.
        types: the datatype of metrics that carry none, by alias or by name, as their birth gave it.
        items_max: a payload with more metrics, properties, parameters and cells is refused.

    Raises:
        PayloadError: the payload is invalid; the error names the metric.
    """
    message = parse(data)
    if len(message.metrics) > items_max:
        raise PayloadError(TOO_MANY)
    types, metrics = types or _NO_TYPES, None
    if len(data) > _LARGE_BYTES:  # reject oversized payloads before any other work
        metrics = Reader(None, items_max, False).metrics(message.metrics, types)
    # To look for unknown fields in each message would be slow: does it serialise to fewer bytes without them?
    message.DiscardUnknownFields()
    known = message.SerializeToString()
    canonical, keep = known == data, False
    if not canonical:
        message.ParseFromString(data)
        keep = len(message.SerializeToString()) != len(known)
    reader = Reader(data if canonical else None, items_max, keep)
    if metrics is None or keep:
        metrics = reader.metrics(message.metrics, types)
    timestamp, seq = message.timestamp, message.seq
    return Payload(
        timestamp if timestamp or message.HasField("timestamp") else None,
        metrics,
        seq if seq or message.HasField("seq") else None,
        text(message.uuid) if message.HasField("uuid") else None,
        message.body if message.HasField("body") else None,
        reader.unknown(message) if keep else b"",
    )


def encode(payload: Payload, *, uint32_as_long: bool = False, with_datatypes: bool = True) -> bytes:
    """Encode a Sparkplug 3.0 payload. A metric without a value is encoded as null.

    Args:
        payload: the payload to encode.
        uint32_as_long: for peers that expect a UInt32 in long_value, where the specification has it in int_value.
        with_datatypes: False leaves them off the metrics, as DATA should
            [tck-id-payloads-metric-datatype-not-req]; the members of templates keep theirs.

    Raises:
        PayloadError: the payload is invalid; the error names the metric.
    """
    message = Pb()
    if payload.timestamp is not None:
        message.timestamp = number(payload.timestamp, "the timestamp")
    if payload.seq is not None:
        seq = number(payload.seq, "seq")
        if seq > SEQ_MAX:
            raise PayloadError(f"seq must be 0 to {SEQ_MAX}, not {seq}")
        message.seq = seq
    if payload.uuid is not None:
        message.uuid = string(payload.uuid, "the uuid")
    if payload.body is not None:
        if not isinstance(payload.body, bytes):
            raise PayloadError(f"the body must be bytes, not {payload.body!r}")
        message.body = payload.body
    writer = Writer(uint32_as_long)
    for metric in payload.metrics:
        writer.metric(message.metrics.add(), metric, with_datatypes)
    put_back(message, payload.unknown)
    data: bytes = message.SerializeToString()
    return data
