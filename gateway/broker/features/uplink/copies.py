"""Keep one copy of a message that matches several of an uplink's "in" filters.

MQTT lets the remote broker send a message once, or once for each matching subscription. With MQTT 5, such filters are
subscribed with identifiers, which show exactly what is a copy. Without identifiers, a copy looks like an equal event,
so the uplink drops none until its broker has shown that it sends copies. Retained messages always come for each
filter. Times are monotonic ms.
"""

from typing import Final, final
from zlib import crc32

from gateway.common.base.topics import matches, overlap
from gateway.mqtt.packets import Publish

TOPICS_MAX: Final = 50_000
DROPPED_MAX: Final = 4096  # copies whose retransmission is recognised
COPY_MS: Final = 2000  # within which a copy follows its original
PROOF_MS: Final = 50  # the same while the uplink learns, so that equal events are no proof
COPIED_FOR_PROOF: Final = 3  # messages in a row that came exactly once for each filter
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

    def __init__(self, checksum: int, identifiers: list[int], matching: int, arrived: int) -> None:
        self.checksum = checksum
        self.identifiers = identifiers
        self.matching = matching  # filters
        self.missing = matching - 1
        self.arrived = arrived


@final
class Copies:
    def __init__(self) -> None:
        self.filters: list[str] = []  # the remote filters that overlap
        self._last: dict[bytes, _Last] = {}
        self._copied: int = 0  # towards the proof
        self._passed: Publish | None = None  # the last message that was no copy; it comes again if it was paused
        self._dropped: dict[int, int] = {}  # the checksums of the last copies, by packet id

    def is_copy(self, topic: bytes, packet: Publish, now: int) -> bool:
        if packet is self._passed:
            return False
        name = topic.decode(errors="replace")
        matching = len([filter for filter in self.filters if matches(filter, name)])
        if matching < 2:
            return False
        checksum = crc32(packet.payload, crc32(topic))
        was_dropped = self._dropped.pop(packet.packet_id, None) == checksum and packet.dup
        is_copy = was_dropped or self._follows_original(topic, packet, checksum, matching, now)
        if not is_copy:
            self._passed = packet
        elif packet.qos:
            self._dropped[packet.packet_id] = checksum
            if len(self._dropped) > DROPPED_MAX:
                del self._dropped[next(iter(self._dropped))]
        return is_copy

    def awaits_copy(self, topic: bytes) -> bool:
        """Tell whether the topic's last message has identifiers, and has not come for each filter yet."""
        last = self._last.get(topic)
        return last is not None and 0 < len(last.identifiers) < last.matching

    def _follows_original(self, topic: bytes, packet: Publish, checksum: int, matching: int, now: int) -> bool:
        identifiers = packet.subscription_identifiers or []
        drops_equals = packet.retain or self._copied >= COPIED_FOR_PROOF
        last = self._last.pop(topic, None)
        if last is not None and last.checksum == checksum:
            if identifiers and last.identifiers:
                is_same_event = not any(identifier in last.identifiers for identifier in identifiers)
            elif drops_equals:
                is_same_event = last.missing > 0 and now - last.arrived <= COPY_MS
            else:
                is_same_event = now - last.arrived <= PROOF_MS
            if is_same_event:
                last.identifiers = last.identifiers + identifiers
                last.missing -= 1
                self._last[topic] = last
                return drops_equals or len(identifiers) > 0
        if last is not None and not packet.retain:
            is_other_event = last.checksum != checksum or now - last.arrived > 2 * PROOF_MS
            self._copied = self._copied + 1 if last.missing == 0 and (is_other_event or drops_equals) else 0
        self._last[topic] = _Last(checksum, identifiers, matching, now)
        if len(self._last) > TOPICS_MAX:
            del self._last[next(iter(self._last))]
        return False
