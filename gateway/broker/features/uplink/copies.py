"""Keep one copy of a message that matches several of an uplink's "in" filters.

MQTT lets the remote broker send a message once, or once for each matching subscription. With MQTT 5, such filters are
subscribed with identifiers, which show exactly what is a copy. Without identifiers, copies are known only by following
each other at once, so the uplink also learns whether its broker sends any. Times are monotonic ms.
"""

from typing import Final, final
from zlib import crc32

from gateway.common.base.topics import matches, overlap
from gateway.mqtt.packets import Publish

TOPICS_MAX: Final = 50_000
COPY_MS: Final = 200  # within which a copy follows its original
SINGLES_FOR_PROOF: Final = 3  # messages in a row without a copy, which show that the broker sends none
_IDENTIFIER_MAX: Final = 268_435_455


def overlapping(filters: list[str]) -> list[str]:
    """Return the filters that share some topic with another."""
    distinct = list(dict.fromkeys(filters))
    return [one for one in distinct if any(one != other and overlap(one, other) for other in distinct)]


def identifier_of(filter: str) -> int:
    """It depends only on the filter, since the remote broker may have queued messages under earlier rules."""
    return 1 + crc32(filter.encode()) % _IDENTIFIER_MAX


@final
class _Last:
    """The last message of a topic, and which of its copies have come."""

    def __init__(self, checksum: int, identifiers: list[int], missing: int, arrived: int) -> None:
        self.checksum = checksum
        self.identifiers = identifiers
        self.missing = missing
        self.has_copy: bool = False
        self.arrived = arrived


@final
class Copies:
    def __init__(self) -> None:
        self.filters: list[str] = []  # the remote filters that overlap
        self._last: dict[bytes, _Last] = {}
        self._singles: int = 0
        self._passed: Publish | None = None  # the last message that was no copy; it comes again if it was paused

    def is_copy(self, topic: bytes, packet: Publish, now: int) -> bool:
        if packet is self._passed:
            return False
        name = topic.decode(errors="replace")
        matching = len([filter for filter in self.filters if matches(filter, name)])
        if matching < 2:
            return False
        checksum = crc32(packet.payload)
        identifiers = packet.subscription_identifiers or []
        last = self._last.pop(topic, None)
        is_copy = last is not None and last.checksum == checksum and self._is_due(last, identifiers, now)
        if last is not None and is_copy:
            last.identifiers = last.identifiers + identifiers
            last.missing -= 1
            last.has_copy = True
            self._singles = 0
        else:
            if last is not None and not last.has_copy:
                self._singles += 1
            last = _Last(checksum, identifiers, matching - 1, now)
            self._passed = packet
        self._last[topic] = last
        if len(self._last) > TOPICS_MAX:
            del self._last[next(iter(self._last))]
        return is_copy

    def _is_due(self, last: _Last, identifiers: list[int], now: int) -> bool:
        if identifiers and last.identifiers:
            return not any(identifier in last.identifiers for identifier in identifiers)
        sends_copies = self._singles < SINGLES_FOR_PROOF
        return sends_copies and last.missing > 0 and now - last.arrived <= COPY_MS
