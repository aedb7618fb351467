"""Divide the learnt topics among machines, and give them the names that alarms and reports have as their subjects.

``records`` joins these machines with the logins, inputs and declarations.

A topic belongs to its declared source, its input or its Sparkplug node, and otherwise to the client that publishes it.
A device has the name of its login, unless several clients share that login: each is then a machine of its own.
Such a client, or one that was not added, is the declared source that it carries, if it carries only one.

In ``services/machine_watch``, ``topic_owners`` learns which login has a topic, and ``clients`` which client.
``known_sources`` stores that.
"""

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from typing import Final, NamedTuple, final

from gateway.broker.core.model.traffic import UNKNOWN_TOPIC
from gateway.broker.machines.known_sources import (
    CLIENT_PREFIX,
    NO_LOGIN,
    OVERLAP_MS,
    UNKNOWN_CLIENT,
    KnownClient,
    KnownSource,
    KnownTopic,
    machine_in,
)
from gateway.broker.machines.sources import ANY, node_of
from gateway.common.base.acl import covers
from gateway.common.base.source_tags import breadth_of
from gateway.common.settings.groups.input import USER_PREFIX
from gateway.common.settings.groups.source import SourceRule
from gateway.common.util.filter_index import FilterIndex

SIBLINGS_MAX: Final = 100  # answers that are cached
LASTING_MS: Final = 300_000  # a client that has sent for less may be a person's test


@final
@dataclass(slots=True)
class Machine:
    """The topics of one client, within the stored source that has the ``key``."""

    name: str
    key: str
    topics: dict[str, KnownTopic]
    client: KnownClient | None  # None if its topics were learnt without their client
    is_login: bool  # it is the device or input that was added, and no further client with its login

    def side_topics(self) -> list[str]:
        """Return the topics that nobody needs: they are ignored, or carry no numbers beside its collected ones."""
        has_collected = any(topic.was_collected for topic in self.topics.values())
        return [
            name
            for name, topic in self.topics.items()
            if has_collected and not topic.was_collected and not topic.is_lost
            if topic.is_ignored or not (topic.has_numbers or node_of(name))
        ]

    def name_of(self, topic: str) -> str:
        """A Sparkplug node is a machine of its own, unless it is the only node of a device."""
        node = node_of(topic)
        if not node or (self.is_login and not any(other != topic and node_of(other) for other in self.topics)):
            return self.name
        return node


def machines_in(key: str, source: KnownSource) -> list[Machine]:
    """Divide the topics of a stored source among its clients."""
    if filter := machine_in(key):
        return [Machine(node_of(filter) or filter, key, source.topics, None, False)]
    if key.startswith(CLIENT_PREFIX):
        return [Machine(client.name, key, source.topics, client, False) for client in source.clients.values()]
    by_client: dict[int, dict[str, KnownTopic]] = {}
    for name, topic in source.topics.items():
        by_client.setdefault(topic.client, {})[name] = topic
    further = _further_clients(by_client) if len(by_client) > 1 else set()
    machines = []
    for number, topics in by_client.items():
        client = source.clients.get(number)
        if client is not None and number in further:
            machines.append(Machine(client.name, key, topics, client, False))
        else:
            machines.append(Machine(source.name or key.removeprefix(USER_PREFIX), key, topics, client, True))
    return machines


class _Life(NamedTuple):
    first: int
    last: int
    client: int


def _further_clients(by_client: Mapping[int, Mapping[str, KnownTopic]]) -> set[int]:
    """Return the clients that have used a login at the same time as another.

    Clients that follow each other are one device that was replaced. A device also keeps its name beside brief visitors.
    """
    lives = sorted(
        _Life(min(topic.first for topic in topics.values()), max(topic.last for topic in topics.values()), number)
        for number, topics in by_client.items()
        if number != UNKNOWN_CLIENT
    )
    beside_any: set[int] = set()
    beside_lasting: set[int] = set()
    lasting = [life for life in lives if life.last - life.first >= LASTING_MS]
    for found, compared in ((beside_any, lives), (beside_lasting, lasting)):
        for earlier, later in _overlapping(compared):
            found.update((earlier.client, later.client))
    return beside_lasting | (beside_any - {life.client for life in lasting})


def _overlapping(lives: list[_Life]) -> Iterator[tuple[_Life, _Life]]:
    """Yield each life that begins within an earlier one, with the longest of those."""
    longest: _Life | None = None
    for life in lives:
        if longest is not None and longest.last > life.first + OVERLAP_MS:
            yield longest, life
        if longest is None or life.last > longest.last:
            longest = life


@final
class _Names:
    """The names of machines, by their topics and filters."""

    def __init__(self) -> None:
        self._index = FilterIndex[tuple[str, str]]()

    def add(self, filter: str, name: str) -> None:
        self._index.add(filter, (filter, name))

    def around(self, source: str) -> set[str]:
        """Return the machines with the narrowest filter that covers a source."""
        covering = [(filter, name) for filter, name in self._index.overlapping(source) if covers(filter, source)]
        narrowest = min((breadth_of(filter) for filter, _name in covering), default=None)
        return {name for filter, name in covering if breadth_of(filter) == narrowest}

    def of(self, source: str) -> set[str]:
        """Return the machines with a topic within a source, or else those around it."""
        within = {name for filter, name in self._index.overlapping(source) if covers(source, filter)}
        return within or self.around(source)


@final
class Machines:
    """Names the machines behind a topic, a node or a filter. ``rules`` are the declared sources and the inputs."""

    def __init__(self, rules: Iterable[SourceRule], known: Mapping[str, KnownSource]) -> None:
        self._in_use, self._retired, self._declared = _Names(), _Names(), _Names()
        self.declared_names: dict[str, str] = {}  # of the clients that are a declared source, by their own names
        self._topics: dict[str, list[str]] = {}  # by the name of a machine in use
        self._siblings: dict[str, set[str]] = {}  # the answers of ``siblings_of``
        self.side_topics: set[str] = set()
        self._nodes = {topic for source in known.values() for topic in source.topics if node_of(topic)}
        self._carriers: dict[str, Machine] = {}  # the clients that are one machine, by its name
        clients: list[Machine] = []
        for key, source in known.items():
            if key == NO_LOGIN:
                continue
            for machine in machines_in(key, source):
                self.side_topics.update(machine.side_topics())
                if machine.client is not None and not machine.is_login and not source.retired:
                    clients.append(machine)
                for topic in machine.topics:
                    name = machine.name_of(topic)
                    if source.retired:
                        self._retired.add(topic, name)
                    else:
                        self._in_use.add(topic, name)
                        self._topics.setdefault(name, []).append(topic)
        filters: dict[str, list[str]] = {}
        for rule in rules:
            for part in rule.parts:
                if part.is_node:
                    self._nodes.add(part.filter)
                if not self.is_shared(part.filter):
                    self._declared.add(part.filter, _name_of_rule(rule, known))
                    filters.setdefault(_name_of_rule(rule, known), []).append(part.filter)
        clients.sort(key=lambda machine: machine.client.heard if machine.client else 0)  # a successor comes last
        for machine in clients:
            self._add_carrier(machine, filters)

    def _add_carrier(self, machine: Machine, filters: Mapping[str, list[str]]) -> None:
        """Give all topics of a client to its only declared source. ``filters`` are those of the declared sources."""
        declared = {topic: self._declared.around(topic) for topic in machine.topics}
        names = {name for found in declared.values() for name in found}
        further = [topic for topic, found in declared.items() if not found]
        if not names:
            self._carriers.setdefault(machine.name, machine)
        elif len(names) == 1:
            (name,) = names
            if not any(_is_of_another(topic, machine.topics[topic], own) for topic in further for own in filters[name]):
                self._carriers[name] = machine
                self.declared_names[machine.name] = name

    def is_shared(self, filter: str) -> bool:
        """Tell whether several machines publish within a filter, as within that of the options of a whole line."""
        return len(self._in_use.of(filter)) > 1

    def carrier_of(self, name: str) -> Machine | None:
        """Return the client that is this machine and nothing else, unless the machine has a login of its own."""
        return self._carriers.get(name)

    def names_of(self, source: str) -> list[str]:
        """Return the machines that a source may stand for. There are none for ANY, or if none is known."""
        if source == ANY:
            return []
        if source.startswith(UNKNOWN_TOPIC):
            return [source.removeprefix(UNKNOWN_TOPIC)]
        names = self._declared.around(source) or self._declared.of(source) | self._clients_of(source)
        names = names or self._retired.of(source)
        if not names and node_of(source):
            return [node_of(source)]
        return sorted(names)

    def _clients_of(self, source: str) -> set[str]:
        """Name the clients of a source. A client that is a declared source has that name."""
        return {self.declared_names.get(name, name) for name in self._in_use.of(source)}

    def has_node(self, node: str) -> bool:
        """Tell whether a client has published as the node with this filter, or a source declares it."""
        return node in self._nodes

    def siblings_of(self, topic: str) -> set[str]:
        """Return a topic together with the others that its client publishes for the same machine."""
        if topic not in self._siblings:
            if len(self._siblings) >= SIBLINGS_MAX:
                self._siblings.clear()
            own = self.names_of(topic)
            of_client = (other for name in self._in_use.of(topic) for other in self._topics[name])
            self._siblings[topic] = {topic, *(other for other in of_client if self.names_of(other) == own)}
        return self._siblings[topic]


def _is_of_another(name: str, topic: KnownTopic, filter: str) -> bool:
    """Tell whether a client's topic shows it to be a hub, like zigbee2mqtt/yard beside a declared zigbee2mqtt/hall."""
    parent = filter.removesuffix("/#").rpartition("/")[0]
    return bool(node_of(name)) or (topic.was_collected and bool(parent) and name.startswith(parent + "/"))


def _name_of_rule(rule: SourceRule, known: Mapping[str, KnownSource]) -> str:
    if not rule.name.startswith(USER_PREFIX):
        return rule.name
    return known.get(rule.name, KnownSource()).name or rule.name.removeprefix(USER_PREFIX)
