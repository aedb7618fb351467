"""Encode user properties, and find or remove them in the validated, forwardable bytes of ``Publish.props``."""

from typing import Final

from mypy_extensions import i64

_USER_PROPERTY: Final = 0x26
_PAYLOAD_FORMAT: Final = 0x01  # the only forwarded property without a length


def encode_pair(key: bytes, value: bytes) -> bytes:
    return b"\x26" + len(key).to_bytes(2, "big") + key + len(value).to_bytes(2, "big") + value


def find_value(props: bytes, key: bytes) -> tuple[i64, i64]:
    """Return the start and end of the first value with this key, or (0, 0)."""
    if key not in props:
        return 0, 0
    at: i64 = 0
    while at < len(props):
        end = _property_end(props, at)
        if _key(props, at) == key:
            return _field_end(props, at + 1) + 2, end
        at = end
    return 0, 0


def value_of(props: bytes, key: bytes) -> bytes:
    """Return the first value with this key, or b""."""
    if len(props) == 0:
        return b""
    start, end = find_value(props, key)
    return props[start:end]


def without_prefix(props: bytes, prefix: bytes) -> bytes:
    """Remove the user properties whose key starts with ``prefix``."""
    if not props or prefix not in props:
        return props
    rest: list[bytes] = []
    at: i64 = 0
    while at < len(props):
        end = _property_end(props, at)
        if not _key(props, at).startswith(prefix):
            rest.append(props[at:end])
        at = end
    return b"".join(rest)


def _key(props: bytes, at: i64) -> bytes:
    return props[at + 3 : _field_end(props, at + 1)] if props[at] == _USER_PROPERTY else b""


def _property_end(props: bytes, at: i64) -> i64:
    if props[at] == _PAYLOAD_FORMAT:
        return at + 2
    end = _field_end(props, at + 1)
    return _field_end(props, end) if props[at] == _USER_PROPERTY else end


def _field_end(props: bytes, at: i64) -> i64:
    size: i64 = props[at] << 8 | props[at + 1]
    return at + 2 + size
