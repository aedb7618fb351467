"""Propose the filter by which to expect each machine: that of the topics with its values."""

from collections.abc import Container, Iterable, Mapping, Sequence
from typing import Final, NamedTuple

from gateway.broker.machines.identity import Machine, Machines, machines_in
from gateway.broker.machines.known_sources import NO_LOGIN, OVERLAP_MS, KnownSource
from gateway.broker.machines.sources import ANY, common, node_of
from gateway.broker.report.traffic_summary import Seen, topic_group
from gateway.common.base.acl import covers
from gateway.common.settings.groups.source import SourceRule
from gateway.common.util.filter_index import FilterIndex

MESSAGES_MIN: Final = 2  # a single message is a person's test, unless an added device has sent it


class Proposal(NamedTuple):
    filter: str
    traffic: list[Seen]  # of its topics
    device: str = ""  # the name of its added device


def propose(
    undeclared: Mapping[str, Seen],
    declared: Container[str],
    known: Mapping[str, KnownSource],
    rules: Sequence[SourceRule],
) -> list[Proposal]:
    """``undeclared`` and ``declared`` have the recorded topics. Those without a known client are grouped by parent."""
    names, found, rest = Machines(rules, known), [], _without_retired(undeclared, known)
    replaced = _of_replaced_devices(rest, rules)
    rest = {topic: traffic for topic, traffic in rest.items() if topic not in replaced}
    for key, source in known.items():
        if key == NO_LOGIN or source.retired:
            continue
        for machine in machines_in(key, source):
            own = {topic: rest.pop(topic) for topic in machine.topics if topic in rest and not node_of(topic)}
            if machine.name in names.declared_names:
                continue
            if any(topic in declared or node_of(topic) for topic in machine.topics):
                rest |= {topic: own[topic] for topic in own if _is_further_machine(topic, machine, declared)}
            elif replaced.isdisjoint(machine.topics) and (filter := value_filter(machine, own, names)):
                traffic = [seen for topic, seen in own.items() if covers(filter, topic)]
                if machine.is_login:
                    found.append(Proposal(filter, traffic, machine.name))
                elif _messages(traffic) >= MESSAGES_MIN:
                    found.append(Proposal(filter, traffic))
    for filter, traffic in _by_group(rest).items():
        if node_of(filter) or _messages(traffic) >= MESSAGES_MIN:
            found.append(Proposal(filter, traffic))
    return found


def value_filter(machine: Machine, seen: Mapping[str, Seen], names: Machines) -> str:
    """Return a filter for a machine's collected topics, or else for its busiest, which has no other machine's topics.

    It is "" if the machine has no recorded topic.
    """
    own = {topic: seen[topic] for topic in machine.topics if topic in seen and topic_group(topic)}
    values = {topic: traffic for topic, traffic in own.items() if machine.topics[topic].was_collected} or own
    if not values:
        return ""
    busiest = max(sorted(values), key=lambda topic: values[topic].messages)
    wider = (common(map(topic_group, values)), topic_group(busiest))
    return next((filter for filter in wider if filter != ANY and len(names.names_of(filter)) == 1), busiest)


def _without_retired(seen: Mapping[str, Seen], known: Mapping[str, KnownSource]) -> dict[str, Seen]:
    """Leave out the topics of retired machines, unless they have had messages since."""
    retired = FilterIndex[int]()
    for source in known.values():
        for topic in source.topics if source.retired else ():
            retired.add(topic, source.retired)
    return {topic: own for topic, own in seen.items() if own.last >= max(retired.overlapping(topic), default=0)}


def _of_replaced_devices(topics: Iterable[str], rules: Iterable[SourceRule]) -> set[str]:
    """Return the topics whose series another device continues."""
    filters = [
        part.filter if part.is_former else part.stored_filter
        for rule in rules
        for part in rule.parts
        if part.series or part.is_former
    ]
    return {topic for topic in topics if any(covers(filter, topic) for filter in filters)}


def _is_further_machine(name: str, machine: Machine, declared: Container[str]) -> bool:
    """Beside its declared topics, a hub has the collected ones of other sensors, and a replaced device has new ones."""
    ends = [topic.last for other, topic in machine.topics.items() if other in declared]
    topic = machine.topics[name]
    return topic.was_collected or (bool(ends) and topic.first >= max(ends) - OVERLAP_MS)


def _by_group(seen: Mapping[str, Seen]) -> dict[str, list[Seen]]:
    groups: dict[str, list[Seen]] = {}
    for topic, traffic in seen.items():
        if group := topic_group(topic):
            groups.setdefault(group, []).append(traffic)
    return groups


def _messages(traffic: Iterable[Seen]) -> int:
    return sum(seen.messages for seen in traffic)
