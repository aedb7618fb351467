"""Where a message was first handed on, and by how many gateways since: two user properties that keep it from circling.

5.0 only. What comes back to the gateway whose name it bears goes no further there.
"""

from typing import Final

from gateway.mqtt.user_properties import encode_pair, find_value

ORIGIN: Final = "uplink-origin"
HOPS: Final = "uplink-hops"
_HOPS_KEY: Final = HOPS.encode()
_ORIGIN_KEY: Final = ORIGIN.encode()


def origin_pair(name: str) -> bytes:
    return encode_pair(_ORIGIN_KEY, name.encode())


def first_mark(name: str) -> bytes:
    """What the first gateway adds."""
    return origin_pair(name) + encode_pair(_HOPS_KEY, b"1")


def is_from(props: bytes, mark: bytes) -> bool:
    """Whether the message was first handed on by the gateway whose origin_pair() is ``mark``."""
    if mark not in props:
        return False
    start, end = find_value(props, _ORIGIN_KEY)
    return end > 0 and encode_pair(_ORIGIN_KEY, props[start:end]) == mark


def hops(props: bytes) -> int:
    """Gateways that it has come through; 0 = none, or the property is no number."""
    start, end = find_value(props, _HOPS_KEY)
    value = props[start:end]
    return int(value) if 0 < len(value) <= 3 and value.isdigit() else 0


def handed_on(props: bytes, mark: bytes) -> bytes:
    """The properties as they go to the next gateway; ``mark`` of first_mark() where they have none yet."""
    start, end = find_value(props, _HOPS_KEY)
    if end == 0:
        return props + mark
    n = str(min(hops(props) + 1, 999)).encode()
    return props[: start - 2] + len(n).to_bytes(2, "big") + n + props[end:]
