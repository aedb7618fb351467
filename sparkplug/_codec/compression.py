"""Compressed payloads, a convention of Eclipse Tahu and Cirrus Link that the specification does not have.

The outer payload has the uuid ``SPBV1.0_COMPRESSED``, and its body is the real payload in zlib or gzip format.
"""

import zlib
from typing import Final

from sparkplug._codec.decoder import parse
from sparkplug.model import PayloadError
from sparkplug.sparkplug_b_pb2 import Payload as Pb

COMPRESSED: Final = "SPBV1.0_COMPRESSED"
INFLATED_BYTES_MAX: Final = 4_194_304
METRICS_MAX: Final = 100_000

_MARK: Final = COMPRESSED.encode()
_TOO_MANY: Final = f"the payload has more than {METRICS_MAX} metrics"
_TAGS_MAX: Final = 524_288  # as many as an uncompressed MiB can have; each metric takes 100 bytes when it is parsed
_ZLIB_OR_GZIP: Final = zlib.MAX_WBITS | 32


def read(data: bytes) -> Pb:
    """Parse a payload, or the one that it wraps. Raises PayloadError."""
    message = parse(data)
    if message.uuid == COMPRESSED:
        message = _unwrap(message)
    if len(message.metrics) > METRICS_MAX:
        raise PayloadError(_TOO_MANY)
    return message


def _unwrap(outer: Pb) -> Pb:
    inner = parse(_inflate(outer.body))
    if inner.uuid == COMPRESSED:
        raise PayloadError("the payload is compressed twice")
    if outer.HasField("timestamp") and not inner.HasField("timestamp"):
        inner.timestamp = outer.timestamp
    if outer.HasField("seq") and not inner.HasField("seq"):
        inner.seq = outer.seq
    return inner


def uncompressed(data: bytes) -> bytes:
    """Return the bytes of the wrapped payload, or ``data`` itself if the payload is not compressed. Raises
    PayloadError.
    """
    if _MARK not in data or parse(data).uuid != COMPRESSED:
        return data
    return read(data).SerializeToString()


def _inflate(body: bytes) -> bytes:
    inflater = zlib.decompressobj(_ZLIB_OR_GZIP)
    try:
        data = inflater.decompress(body, INFLATED_BYTES_MAX + 1)
    except zlib.error:
        raise PayloadError("the compressed body is neither valid DEFLATE nor GZIP") from None
    if len(data) > INFLATED_BYTES_MAX:
        raise PayloadError(f"the compressed body inflates to more than {INFLATED_BYTES_MAX} bytes")
    if not inflater.eof:
        raise PayloadError("the compressed body is truncated")
    if data.count(0x12) + data.count(0x92) > _TAGS_MAX:  # the first byte of a metric's tag, short or padded
        raise PayloadError(_TOO_MANY)
    return data
