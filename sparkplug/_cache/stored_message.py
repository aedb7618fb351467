"""A stored message of an edge node."""

from enum import Enum
from typing import Final, NamedTuple


class Origin(Enum):
    """Which births may define a late message's metrics, as far as the gateway could tell when it arrived."""

    UNKNOWN = 0  # only its timestamp can tell
    CURRENT = 1
    EARLIER = 2  # the birth in force at the offset ``since``, or the last late one after that
    UNSURE = 3  # that birth or any later one
    UNSEEN = 4  # possibly a birth that never arrived; ``Record.next_birth`` can show that nothing changed
    REQUEUED = 5  # a former dead letter, of which only the timestamp can tell
    FOREIGN = 6  # none: the source's birth is from another client with the same node id


UNCERTAIN: Final = (Origin.UNSURE, Origin.UNSEEN)
FIRST_BIRTH_MS: Final = 5000  # a source's first birth also names the data that arrived this long before it


class FirstBirth(NamedTuple):
    device: str | None
    offset: int
    payload: bytes


class Record(NamedTuple):
    """A stored message. ``offset`` increases in order of arrival. ``received`` is UTC in ms, or 0. ``late`` means not
    in the live stream. ``arrived`` is the corrected arrival time of any message, if ``clock`` is not empty.
    """

    offset: int
    topic: str
    payload: bytes
    received: int = 0
    late: bool = False
    origin: Origin = Origin.UNKNOWN
    since: int = 0  # an offset; see ``Origin``
    arrived: int = 0
    clock: str = ""  # the quality of ``arrived``, such as "synchronised"
    queued: int = 0  # monotonic ms at which it reached this gateway; ``arrived`` may be from an earlier one
    qos: int = 1
    next_birth: bytes = b""  # the source's first birth after an ``UNSEEN`` message, if the reader has found it
    unborn_until: int = 0  # for a device without a birth at ``since``: its next birth's offset, at most ``offset``
    first_births: tuple[FirstBirth, ...] = ()  # of its node and device, as far as they had no birth before it
    definitions: bytes | None = None  # the part of a birth that names it, if it carries that itself
    hints: bytes = b""  # what the gateway has decided about the values of a plain message
