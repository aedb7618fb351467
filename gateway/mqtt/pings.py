"""Find the PINGREQs in input that is not decoded yet, and say how soon a PINGRESP must come to prove something."""

from typing import Final, final

from mypy_extensions import i64

from gateway.mqtt.packets import PINGREQ

HOLD_MS_MIN: Final = 1000
HOLD_PARTS: Final = 5  # of the keep alive; MQTT.js, the least patient client, waits for half of it
USUAL_KEEP_ALIVE_S: Final = 60
_LENGTH_BITS_MAX: Final = 28


def ping_hold_ms(keep_alive_s: int) -> int:
    """Return how long Forebay holds a PINGRESP while the client's earlier messages are not safe.

    An answer that comes sooner confirms those messages. A later answer may only keep the connection alive.
    """
    return max(1000 * (keep_alive_s or USUAL_KEEP_ALIVE_S) // HOLD_PARTS, HOLD_MS_MIN)


@final
class PingFinder:
    """Follows the packet boundaries of a stream, which must begin at one. It checks nothing: the decoder does that."""

    def __init__(self) -> None:
        self._first: i64 = -1  # the first byte of the packet whose length is being read; -1 = there is none
        self._length: i64 = 0
        self._shift: i64 = 0
        self._skip: i64 = 0  # bytes of a packet's body that have yet to arrive

    def count(self, data: bytes) -> int:
        """Take the stream's next bytes, and return the number of PINGREQs that end in them."""
        size: i64 = len(data)
        at: i64 = self._skip
        found: i64 = 0
        while at < size:
            byte: i64 = data[at]
            at += 1
            if self._first < 0:
                self._first = byte
                self._length = 0
                self._shift = 0
                continue
            self._length |= (byte & 0x7F) << self._shift
            self._shift += 7
            if byte < 0x80 or self._shift == _LENGTH_BITS_MAX:
                if self._first == PINGREQ << 4 and self._length == 0:
                    found += 1
                self._first = -1
                at += self._length
        self._skip = at - size
        return found
