"""A stored message of an edge node."""

from typing import NamedTuple


class Record(NamedTuple):
    """``offset`` increases in order of arrival. ``received``: UTC in ms, or 0. ``late``: not in the live stream."""

    offset: int
    topic: str
    payload: bytes
    received: int = 0
    late: bool = False
