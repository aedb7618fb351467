"""Routing-loop prevention for MQTT 5 uplinks.

Two user properties carry the first forwarding gateway and the hop count. A gateway drops messages with its own origin.
"""

from typing import Final, final

from gateway.mqtt.user_properties import encode_pair, find_value, value_of

ORIGIN: Final = "uplink-origin"
HOPS: Final = "uplink-hops"
_HOPS_KEY: Final = HOPS.encode()
_ORIGIN_KEY: Final = ORIGIN.encode()


def origin_pair(name: str) -> bytes:
    return encode_pair(_ORIGIN_KEY, name.encode())


def first_mark(name: str) -> bytes:
    """Encode the loop-prevention properties that the first forwarding gateway adds."""
    return origin_pair(name) + encode_pair(_HOPS_KEY, b"1")


def is_from(props: bytes, mark: bytes) -> bool:
    """Tell whether the message originates from the gateway whose origin_pair() is ``mark``."""
    if mark not in props:
        return False
    start, end = find_value(props, _ORIGIN_KEY)
    return end > 0 and encode_pair(_ORIGIN_KEY, props[start:end]) == mark


def hops(props: bytes) -> int:
    """Return the hop count; 0 if it is absent or not a number."""
    value = value_of(props, _HOPS_KEY)
    return int(value) if 0 < len(value) <= 3 and value.isdigit() else 0


def add_hop(props: bytes, mark: bytes) -> bytes:
    """Increment the hop count, or append ``mark`` (from first_mark()) if there is none."""
    start, end = find_value(props, _HOPS_KEY)
    if end == 0:
        return props + mark
    n = str(min(hops(props) + 1, 999)).encode()
    return props[: start - 2] + len(n).to_bytes(2, "big") + n + props[end:]


@final
class Origin:
    """This gateway's identity towards other brokers, by which it recognizes its own messages."""

    def __init__(self, id: str = "", hops_max: int = 0, forwards: bool = False) -> None:
        self.id = id
        self.hops_max = hops_max  # gateways through which a message may pass
        self.forwards = forwards  # only then can its messages come back
        self.encoded_property: bytes = origin_pair(id)
