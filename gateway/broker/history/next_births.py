"""Give a Sparkplug message the births that arrived only after the history had written it.

A file has the births of each message beside it. But a node may send its buffer long before its births, and the history
does not wait for them. So a reader looks ahead, once for each such buffer.
"""

from collections.abc import Callable, Generator
from contextlib import closing
from typing import Final, final

from gateway.broker.core.model.sparkplug_nodes import DBIRTH, DDATA, NDATA, Birth, KnownBirth, birth_topic, parse
from gateway.broker.features.conversion.continuity import needs_birth
from gateway.broker.history.stored_message import StoredMessage
from gateway.common.base.ingest_properties import UNSEEN, is_late

DEVICES_MS: Final = 60_000  # after an NBIRTH, the births of its devices are looked for during this time
CACHE_BYTES_MAX: Final = 8 << 20
_NODE_BYTES: Final = 500  # RAM of a node in the cache, without its births

type ReadAhead = Callable[[int, Callable[[str], bool]], Generator[StoredMessage]]


@final
class NextBirths:
    """Takes messages in the order of their offsets. ``read_ahead`` yields the wanted topics from an offset on."""

    def __init__(self, read_ahead: ReadAhead) -> None:
        self._read_ahead = read_ahead
        self._found: dict[str, dict[str, KnownBirth]] = {}  # by NBIRTH topic: the node's next births, by their topics
        self._bytes = 0

    def complete(self, stored: StoredMessage) -> StoredMessage:
        message = stored.message
        if message.provenance is None or message.provenance.origin != UNSEEN:
            return stored
        topic, offset = message.topic.decode(errors="replace"), stored.unnamed().offset
        has_next = {known.topic for known in stored.births if known.birth.offset > offset}
        if _kind_of(topic) not in (NDATA, DDATA) or birth_topic(topic) in has_next:
            return stored
        was_born = any(known.topic == birth_topic(topic) for known in stored.births)
        if not needs_birth(message.payload, knows_datatypes=was_born):
            return stored
        node_topic = _node_birth_topic(topic)
        births = self._births_after(node_topic, offset)
        wanted = sorted({node_topic, birth_topic(topic)} - has_next)
        return stored._replace(births=stored.births + [births[name] for name in wanted if name in births])

    def _births_after(self, node_topic: str, offset: int) -> dict[str, KnownBirth]:
        births = self._found.get(node_topic)
        if births is None or any(known.birth.offset <= offset for known in births.values()):
            if self._bytes > CACHE_BYTES_MAX:
                self._found, self._bytes = {}, 0
            births = self._found[node_topic] = self._search(node_topic, offset)
            self._bytes += _NODE_BYTES + sum(len(known.birth.payload) for known in births.values())
        return births

    def _search(self, node_topic: str, offset: int) -> dict[str, KnownBirth]:
        births: dict[str, KnownBirth] = {}
        born_at: int | None = None
        with closing(self._read_ahead(offset + 1, lambda topic: _node_birth_topic(topic) == node_topic)) as later:
            for stored in later:
                for known in _births_in(stored):
                    if known.birth.offset > offset and not known.late:
                        births.setdefault(known.topic, known)
                if born_at is None and node_topic in births:
                    born_at = stored.arrived
                if born_at is not None and stored.arrived - born_at > DEVICES_MS:
                    break
        return births


def _births_in(stored: StoredMessage) -> list[KnownBirth]:
    """The births beside later data count too, since the history may lack the birth's own message."""
    message = stored.message
    topic = message.topic.decode(errors="replace")
    kind = _kind_of(topic)
    if kind is None or kind > DBIRTH or message.is_copy:
        return stored.births
    birth = Birth(message.offset, message.ingested_utc, message.payload)
    return [*stored.births, KnownBirth(topic, birth, is_late(message.ingest_flags))]


def _kind_of(topic: str) -> int | None:
    found = parse(topic)
    return None if found is None else found[0]


def _node_birth_topic(topic: str) -> str:
    """Return "" for a topic that is not of a node or its devices."""
    found = parse(topic)
    if found is None:
        return ""
    _kind, group, edge, _device = found
    return f"spBv1.0/{group}/NBIRTH/{edge}"
