"""Remember the last Sparkplug births that a reader has seen, where the gateway's stored births are out of its reach.

They stay encoded. Beyond the limit, the source with the oldest last birth loses all of its births, so an earlier one
never stands in for a later one.
"""

from typing import Final, final

from gateway.broker.core.model.sparkplug_nodes import DBIRTH, EARLIER_BIRTHS, NBIRTH, Birth, KnownBirth, parse
from gateway.broker.core.model.unnamed import Unnamed
from gateway.common.base.ingest_properties import FOREIGN

FORWARDED_BYTES_MAX: Final = 16_777_216  # for the births that a broker gets from other gateways
_ENTRY_BYTES: Final = 300  # assumed RAM of a birth, beside its topic and payload


@final
class RecentBirths:
    """Keeps each source's current birth and ``earlier_max`` others. ``sender`` tells several streams apart."""

    def __init__(self, bytes_max: int, earlier_max: int = EARLIER_BIRTHS) -> None:
        self._bytes_max = bytes_max
        self._earlier_max = earlier_max
        self._births: dict[str, list[KnownBirth]] = {}  # by sender and source, in order of arrival
        self._bytes: int = 0
        self._offset: int = 0

    def follow(self, message: Unnamed, sender: str = "") -> Unnamed:
        """Number the next message, give it its births, and remember it if it is a birth. Return the message."""
        found = parse(message.topic)
        if found is None:
            return message
        kind, group, edge, device = found
        self._offset += 1
        message.offset = self._offset
        node_key = f"{sender}\0{group}/{edge}/"
        message.births = list(self._births.get(node_key + device, []))
        if device:
            message.births += [known for known in self._births.get(node_key, []) if not known.late][-1:]
        if kind in (NBIRTH, DBIRTH) and message.payload and message.origin != FOREIGN:
            birth = Birth(self._offset, message.received, message.payload)
            self._add(node_key + device, KnownBirth(message.topic, birth, message.late))
        return message

    def forget_node(self, key: str, sender: str = "") -> None:
        """Forget the births of the node "GROUP/NODE" and its devices."""
        for source in [source for source in self._births if source.startswith(f"{sender}\0{key}/")]:
            self._remove(source)

    def _add(self, source: str, known: KnownBirth) -> None:
        births = [*self._remove(source), known]
        if len(births) > self._earlier_max + 1:
            oldest_is_current = not births[0].late and all(later.late for later in births[1:])
            del births[1 if oldest_is_current else 0]
        self._births[source] = births
        self._bytes += _size_of(births)
        while self._bytes > self._bytes_max:
            self._remove(next(iter(self._births)))

    def _remove(self, source: str) -> list[KnownBirth]:
        births = self._births.pop(source, [])
        self._bytes -= _size_of(births)
        return births


def _size_of(births: list[KnownBirth]) -> int:
    return sum([len(known.topic) + len(known.birth.payload) + _ENTRY_BYTES for known in births])
