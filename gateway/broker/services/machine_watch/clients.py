"""Recognise the machine behind a client, also if it takes another client id at each connection. Times are UTC ms.

A topic belongs to the client that has first published it. A new client id is a known machine if it has the same login,
and most of its first topics are that machine's. The clients of a device or an input are stored in the source of its
login. Any other client is a source of its own.
"""

from collections import Counter
from collections.abc import Collection
from typing import Final, NamedTuple, final

from gateway.broker.core.model.publishers import TopicCounts
from gateway.broker.core.model.traffic import NAME_CHARS_MAX
from gateway.broker.features.source_port import SourcePort
from gateway.broker.machines.known_sources import (
    CLIENT_PREFIX,
    UNKNOWN_CLIENT,
    KnownClient,
    KnownSource,
    is_not_added,
)

CLIENTS_MAX: Final = 500  # of one login; the topics of further ones have no client
IDS_MAX: Final = 5000  # that are remembered; the least recently heard is recognised by its topics again
SHARED_MAX: Final = 8  # topics of one client that belong to other machines
RANDOM_AFTER: Final = 2  # changes of its id, after which a machine is named by its first topic
SETTLED_MS: Final = 600_000  # an id that is used for so long is the machine's name
ABSENT_MS: Final = 90_000_000  # a day and an hour, after which another client can take over a machine's topic


class ClientPlace(NamedTuple):
    """Where a client is stored: the key of the source, and its number there."""

    key: str
    number: int


@final
class Clients:
    def __init__(self, known: dict[str, KnownSource], port: SourcePort) -> None:
        self._known, self._port = known, port
        self._places: dict[tuple[str, str], ClientPlace] = {}  # by login and client id
        self.owners: dict[str, str] = {}  # by topic: the key of the source that has it, among those not added
        for key, source in known.items():
            for number, client in source.clients.items():
                self._places[client.login, client.name] = ClientPlace(key, number)
                self._places[client.login, client.client_id] = ClientPlace(key, number)
            if is_not_added(key):
                self.owners |= dict.fromkeys(source.topics, key)

    def client_at(self, place: ClientPlace | None) -> KnownClient | None:
        source = None if place is None else self._known.get(place.key)
        return None if place is None or source is None else source.clients.get(place.number)

    def find(self, counts: TopicCounts, topics: Collection[str], since: int, now: int) -> ClientPlace | None:
        """Return the place of a known machine that has published these topics from ``since`` to ``now``."""
        identity = (counts.login, counts.client_id[:NAME_CHARS_MAX])
        place = self._places.pop(identity, None)
        if place is None or self.client_at(place) is None or is_not_added(place.key) == counts.is_added:
            place = self._place_by_topics(counts, topics)
            if place is not None:
                self._change_id(place, identity[1], since)
        elif self._is_another_machine(place, counts, topics):
            other = self._known[place.key].clients[place.number]
            other.client_id = other.name
            return None
        if (client := self.client_at(place)) is None or place is None:
            return None
        self._remember(identity, place)
        if client.client_id == identity[1]:
            self.keep(place, now)
        client.heard = now
        return place

    def add(self, counts: TopicCounts, first_topic: str, since: int, now: int) -> ClientPlace:
        """Store a client that ``find`` does not know."""
        client_id = counts.client_id[:NAME_CHARS_MAX]
        key = counts.login if counts.is_added else CLIENT_PREFIX + client_id
        source = self._known.setdefault(key, KnownSource())
        if not counts.is_added and source.clients:  # it has changed its login
            number = next(iter(source.clients))
            source.clients[number].login = counts.login
        elif len(source.clients) >= CLIENTS_MAX:
            return ClientPlace(key, UNKNOWN_CLIENT)
        else:
            number = max(source.clients, default=UNKNOWN_CLIENT) + 1
            client = source.clients[number] = KnownClient(client_id, counts.login, client_id, since, now)
            if self._port.has_assigned_id(counts.client_id):
                client.name, client.changes = first_topic[:NAME_CHARS_MAX], RANDOM_AFTER
        self._remember((counts.login, client_id), ClientPlace(key, number))
        return ClientPlace(key, number)

    def _remember(self, identity: tuple[str, str], place: ClientPlace) -> None:
        self._places[identity] = place
        if len(self._places) > IDS_MAX:
            del self._places[next(iter(self._places))]

    def owner_of(self, topic: str, login: str | None) -> ClientPlace | None:
        """Return the client that has a topic, within the source of an added ``login``, or else among all others."""
        key = self.owners.get(topic) if login is None else login
        source = None if key is None else self._known.get(key)
        if key is None or source is None or topic not in source.topics:
            return None
        return ClientPlace(key, source.topics[topic].client)

    def _place_by_topics(self, counts: TopicCounts, topics: Collection[str]) -> ClientPlace | None:
        owners = Counter(self.owner_of(topic, counts.login if counts.is_added else None) for topic in topics)
        for place, count in owners.most_common(1):
            client = self.client_at(place)
            if client is not None and client.login == counts.login and 2 * count > len(topics):
                return place
        return None

    def _is_another_machine(self, place: ClientPlace, counts: TopicCounts, topics: Collection[str]) -> bool:
        """A client may have begun with a topic that many share. It shows that by a topic of its own."""
        name = self._known[place.key].clients[place.number].name
        if name == counts.client_id[:NAME_CHARS_MAX] or not self._port.is_connected(name):
            return False
        return any(self.owner_of(topic, counts.login if counts.is_added else None) is None for topic in topics)

    def _change_id(self, place: ClientPlace, client_id: str, since: int) -> None:
        """A client that joins a connected machine, as for a test, does not rename it."""
        client = self._known[place.key].clients[place.number]
        if not self.is_connected(client):
            client.changes += 1
            self._rename(place, client_id if client.changes < RANDOM_AFTER else self._first_topic(place) or client_id)
        client.client_id, client.since = client_id, since

    def keep(self, place: ClientPlace, now: int) -> None:
        """Note that a machine still has its latest client id."""
        client = self._known[place.key].clients[place.number]
        client.heard = now
        if client.changes and now - client.since >= SETTLED_MS and not self._port.has_assigned_id(client.client_id):
            client.changes = 0
            self._rename(place, client.client_id)

    def _rename(self, place: ClientPlace, name: str) -> None:
        """A machine keeps its name while an alarm has it."""
        source = self._known[place.key]
        if not any(topic.is_lost for topic in source.topics.values() if topic.client == place.number):
            source.clients[place.number].name = name

    def _first_topic(self, place: ClientPlace) -> str:
        topics = self._known[place.key].topics
        return next((name for name, topic in topics.items() if topic.client == place.number), "")

    def is_connected(self, client: KnownClient) -> bool:
        return self._port.is_connected(client.client_id) or self._port.is_connected(client.name)

    def is_vacant(self, place: ClientPlace, now: int) -> bool:
        """Tell whether another client may take over the topics that are stored at this place."""
        client = self.client_at(place)
        return client is None or (now - client.heard >= ABSENT_MS and not self.is_connected(client))

    def note_shared(self, place: ClientPlace, topic: str) -> None:
        """Note that a client also publishes on a topic of another machine, or as a Sparkplug node."""
        client = self.client_at(place)
        if client is not None and topic not in client.shared and len(client.shared) < SHARED_MAX:
            client.shared.append(topic)
