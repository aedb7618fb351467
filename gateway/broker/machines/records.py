"""One record for each machine: the answer to "which machine is this?" for the list, alarms, report, forms and commands.

A declaration belongs to the input or login that it names, to the login of the same name, or to the only login that
sends nothing else. Otherwise it is the client that carries it, a part of a hub, or a group of machines.
"""

from collections.abc import Container, Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from typing import NamedTuple, final

from gateway.broker.machines.identity import Machine, Machines, machines_in
from gateway.broker.machines.known_sources import NO_LOGIN, RETIRED_PREFIX, KnownSource, KnownTopic, is_not_added
from gateway.broker.machines.sources import node_of
from gateway.common.base.acl import covers
from gateway.common.base.source_tags import breadth_of
from gateway.common.settings.groups.input import USER_PREFIX
from gateway.common.settings.groups.source import SourceRule
from gateway.common.settings.groups.source_parts import Part
from gateway.common.settings.machines import DeclaredMachine, DeclaredMachines
from gateway.common.status.sources import OwnedTopic
from gateway.common.util.filter_index import FilterIndex


@final
@dataclass(slots=True, eq=False)
class MachineRecord:
    name: str  # the common one, under which it is listed
    login: str = ""  # of an added device or an input
    input: str = ""
    rule: SourceRule | None = None
    clients: list[Machine] = field(default_factory=list)  # that are this machine, with their topics

    @property
    def title(self) -> str:
        """What people call it."""
        return (self.rule and self.rule.label) or self.name

    @property
    def group(self) -> str:
        """Its line or hall, or ""."""
        return group_of(self.rule, (topic for client in self.clients for topic in client.topics))

    @property
    def is_added(self) -> bool:
        return bool(self.login or (self.rule and self.rule.has_topics))

    @property
    def is_only_a_login(self) -> bool:
        """It has no topics of its own, neither sent nor declared. Other machines may connect with its login."""
        return bool(self.login) and not self.clients and not (self.rule and self.rule.has_topics)

    def names(self) -> set[str]:
        """Return all names that it may have as the subject of an alarm or in a report."""
        names = {self.name, self.login, self.input, *(client.name for client in self.clients)}
        if self.rule is not None:
            names |= {self.rule.name, self.rule.node, self.rule.seen_as}
        return names - {""}


def group_of(rule: SourceRule | None, topics: Iterable[str]) -> str:
    """Return the group that a person has set, or else the one Sparkplug group of a machine's nodes."""
    if rule is not None and (rule.group or rule.node):
        return rule.group or rule.node.partition("/")[0]
    groups = {node.partition("/")[0] for node in map(node_of, topics) if node}
    return groups.pop() if len(groups) == 1 else ""


class Sent(NamedTuple):
    """A topic that a machine has published."""

    topic: str  # or a node's filter
    times: KnownTopic
    sender: MachineRecord
    login: str  # with which it was sent, if that is an added device's or an input's


class Owned(NamedTuple):
    part: Part
    owner: MachineRecord


@final
class Records:
    """``devices`` are the logins of the added devices. By default, they are those that have published.

    ``names`` saves their making, if the caller has them.
    """

    def __init__(
        self,
        declared: DeclaredMachines,
        known: Mapping[str, KnownSource],
        devices: Iterable[str] | None = None,
        names: Machines | None = None,
    ) -> None:
        self.names = names or Machines(declared.expected(), known)
        self.all: list[MachineRecord] = []
        self._known = {key: source for key, source in known.items() if not source.retired}
        self._by_login: dict[str, MachineRecord] = {}
        self._by_declaration: dict[str, MachineRecord] = {}
        self._of_logins = FilterIndex[MachineRecord]()  # by their learnt topics
        self._owned = FilterIndex[Owned]()
        self._sent = FilterIndex[Sent]()
        logins = dict.fromkeys(_devices_in(self._known) if devices is None else devices)
        successors = self._successors_among(logins, declared)
        for login in (login for login in logins if login not in successors):
            self._add_login(login, login)
        self._by_login |= {former: self._by_login[login] for former, login in successors.items()}
        for row in declared.inputs():
            record = self._add_login(row.user_name, row.name)
            record.input = row.name
            self._of_logins.add(row.topic, record)
        self._add_declarations(declared)
        self._add_clients()
        self._by_name = {name: record for record in reversed(self.all) for name in record.names()}
        # The removed login of a replaced device still has the name of its machine.
        declared_first = sorted(self.all, key=lambda record: record.rule is None)
        self._by_name |= {record.name: record for record in reversed(declared_first)}

    def _successors_among(self, logins: Container[str], declared: DeclaredMachines) -> dict[str, str]:
        """Return a machine's login by each former login that still has the machine's name. A shared login has not."""

        def name_of(login: str) -> str:
            return (self._known.get(login) or KnownSource()).name or login

        pairs = {former: machine.login for machine in declared for former in machine.source.former_logins}
        return {
            former: login
            for former, login in pairs.items()
            if former in logins and login in logins and login not in pairs and name_of(former) == name_of(login)
        }

    def _new(self, name: str) -> MachineRecord:
        self.all.append(MachineRecord(name))
        return self.all[-1]

    def _add_login(self, login: str, name: str) -> MachineRecord:
        known = self._known.get(login) or KnownSource()
        record = self._by_login[login] = self._new(known.name or name)
        record.login = login
        for topic in known.topics:
            self._of_logins.add(topic, record)
        return record

    def _add_declarations(self, declared: DeclaredMachines) -> None:
        by_name = self._by_login | {record.name: record for record in self.all}

        def named_by(machine: DeclaredMachine) -> MachineRecord | None:
            if machine.input is not None or machine.source.has_link:
                return self._by_login.get(machine.login)
            return by_name.get(machine.source.name)

        linked = [(machine.source, named_by(machine)) for machine in declared]
        for rule, named in sorted(linked, key=lambda pair: (not pair[0].has_link, pair[1] is None)):
            record = named or (None if rule.has_link else self._only_sender(rule))
            if rule.seen_as and not rule.has_topics:
                record = self._new(rule.seen_as)
            elif record is None or record.rule is not None:
                record = self._new(rule.name)
            record.rule, self._by_declaration[rule.name] = rule, record
            for part in rule.parts:
                self._owned.add(part.filter, Owned(part, record))

    def _only_sender(self, rule: SourceRule) -> MachineRecord | None:
        senders = {record for filter in rule.filters for record in self._of_logins.overlapping(filter)}
        senders = senders or {record for part in rule.also for record in self._of_logins.overlapping(part.filter)}
        if len(senders) != 1:
            return None

        def is_declared(topic: str) -> bool:
            return any(covers(part.filter, topic) for part in rule.parts)

        (sender,) = senders
        if any(map(is_declared, self._known.get(NO_LOGIN, KnownSource()).topics)):
            return None
        return sender if all(map(is_declared, self._known.get(sender.login, KnownSource()).topics)) else None

    def _add_clients(self) -> None:
        labelled = {record.name: record for record in self.all if not record.is_added}
        for key, known in self._known.items():
            of_login = self._by_login.get(key)
            for machine in machines_in(key, known) if of_login or is_not_added(key) else ():
                record = of_login if machine.is_login else self.declared_as(machine)
                record = record or labelled.get(machine.name) or self._new(machine.name)
                record.clients.append(machine)
                for topic, times in machine.topics.items():
                    self._sent.add(topic, Sent(topic, times, record, key if of_login else ""))

    # Machines

    def of_login(self, login: str) -> MachineRecord | None:
        return self._by_login.get(login)

    def title_of_login(self, login: str) -> str:
        return self._by_login[login].title if login in self._by_login else login

    def of_declaration(self, name: str) -> MachineRecord:
        return self._by_declaration[name]

    def named(self, name: str) -> MachineRecord | None:
        """Find a machine by any of its names."""
        return self._by_name.get(name)

    def declared_as(self, client: Machine) -> MachineRecord | None:
        """Return the declared source that a client without a login of its own is."""
        names = {name for topic in client.topics for name in self.names.names_of(topic)}
        record = self._by_declaration.get(names.pop()) if len(names) == 1 else None
        if record is None or record.rule is None:
            return None
        # A client chooses its own id, which alone proves nothing.
        has_its_topic = any(covers(part.filter, topic) for part in record.rule.parts for topic in client.topics)
        return record if has_its_topic else None

    def is_group(self, record: MachineRecord) -> bool:
        """Tell whether a declared source stands for several machines, so that its table is meant for all of them."""
        rule = record.rule
        if rule is None or record.login or rule.has_link:
            return False
        return any(self.names.is_shared(part.filter) for part in rule.present_parts)

    def common_names(self) -> dict[str, str]:
        """Return the common name for each other name of an added machine."""
        return {name: record.name for name, record in self._by_name.items() if record.is_added and name != record.name}

    # Topics

    def owned_around(self, filter: str) -> list[Owned]:
        """Return the declared filters that overlap this one, the narrowest first."""
        return sorted(self._owned.overlapping(filter), key=lambda owned: breadth_of(owned.part.filter))

    def sent_within(self, filter: str) -> Iterator[Sent]:
        """Yield the known topics of a filter with their senders, the earliest first, since it names the topic.

        A sender that has given way to another is left out.
        """
        by_topic: dict[str, list[Sent]] = {}
        for sent in self._sent.overlapping(filter):
            if covers(filter, sent.topic):
                by_topic.setdefault(sent.topic, []).append(sent)
        for own in by_topic.values():
            present = (sent for sent in own if not any(sent.times.has_given_way_to(other.times) for other in own))
            yield from sorted(present, key=lambda sent: sent.times.first)

    def owner_of(self, sent: Sent) -> MachineRecord:
        """Return the machine with the narrowest filter. An added device owns its topics within a wider filter."""
        for part, owner in self.owned_around(sent.topic):
            if covers(part.filter, sent.topic) and not self.is_group(owner):
                return sent.sender if self.is_foreign(sent, owner, part) else owner
        return sent.sender

    def is_foreign(self, sent: Sent, owner: MachineRecord, part: Part) -> bool:
        """Tell whether a topic within a machine's filter is that of another login, or of another client."""
        if sent.login:
            former_logins = owner.rule.former_logins if owner.rule else ()
            return bool(owner.login) and sent.login not in (owner.login, *former_logins)
        client = owner.rule.seen_as if owner.rule else ""
        return bool(client) and client not in sent.sender.names() and self.names.is_shared(part.filter)

    def table_around(self, topic: str) -> Owned | None:
        """Return the filter whose table applies to a topic, unless that is a group's."""
        for owned in self.owned_around(topic):
            rule = owned.owner.rule
            if rule is not None and rule.has_table and covers(owned.part.filter, topic):
                return None if self.is_group(owned.owner) else owned
        return None


def owned_topics(records: Records, filters: Iterable[str]) -> list[OwnedTopic]:
    """List the known topics of these filters, each with its machine."""
    found: dict[str, OwnedTopic] = {}
    for sent in (sent for filter in filters for sent in records.sent_within(filter)):
        owner = records.owner_of(sent)
        is_distinct = owner.is_added or bool(records.table_around(sent.topic))
        names = sorted(owner.names())
        found.setdefault(
            sent.topic, OwnedTopic(topic=sent.topic, machine=owner.title, names=names, is_distinct=is_distinct)
        )
    return list(found.values())


def _devices_in(known: Mapping[str, KnownSource]) -> list[str]:
    others = (RETIRED_PREFIX, USER_PREFIX)
    return [key for key in known if key != NO_LOGIN and not is_not_added(key) and not key.startswith(others)]
