"""End the interruption of a replaced machine with the first message of its new device. Times are UTC ms."""

from collections.abc import Callable, Iterable, Mapping

from gateway.broker.machines.records import Records
from gateway.broker.machines.sources import node_of
from gateway.broker.report.recorder import Recorder
from gateway.common.settings.groups.source import SourceRule
from gateway.common.util.filter_index import FilterIndex


def replaced_filters(rules: Iterable[SourceRule]) -> FilterIndex[SourceRule]:
    """Return the sources by the filters of their former devices."""
    index = FilterIndex[SourceRule]()
    for rule in rules:
        for part in rule.also:
            if part.is_former:
                index.add(part.filter, rule)
    return index


def added_filters(before: Iterable[SourceRule], after: Iterable[SourceRule]) -> set[str]:
    """Return the filters that a change gives to machines with a former device."""
    had = {(rule.name, part.filter) for rule in before for part in rule.present_parts}
    replaced = (rule for rule in after if any(part.is_former for part in rule.also))
    return {part.filter for rule in replaced for part in rule.present_parts if (rule.name, part.filter) not in had}


def end_interruptions(
    recorder: Recorder, replaced: FilterIndex[SourceRule], records: Callable[[], Records], joined: Mapping[str, int]
) -> None:
    """``joined`` says when filters were given to their machines. A device that is older than the interruption has sent
    for another machine until then.
    """

    def rules_of(topics: list[str]) -> list[SourceRule]:
        return list({rule.name: rule for topic in topics for rule in replaced.overlapping(topic)}.values())

    def taken_over_at(rule: SourceRule, since: int) -> int:
        """Return when a successor has made up for the machine's device that was cut off at that time, or 0."""
        ends: list[int] = []
        for filter in (part.filter for part in rule.present_parts):
            firsts = [one.times.first for one in records().sent_within(filter) if one.times.last >= since]
            ends += [first if first > since else max(since, joined.get(filter, 0)) for first in firsts]
        return min(ends, default=0)

    def is_of(rule: SourceRule, topic: str) -> bool:
        """A hub also has the topics of other machines, and those stay cut off."""
        return rule in rules_of([topic]) or rule.name in records().names.names_of(topic)

    for client_id, (topics, since) in recorder.topics_cut_off().items():
        for rule in rules_of(topics):
            if at := taken_over_at(rule, since):
                recorder.topics_replaced(client_id, [topic for topic in topics if is_of(rule, topic)], at)
                break  # the next check finds those of other machines
    for node, since in recorder.nodes_offline().items():
        if ends := [at for rule in rules_of([node]) if (at := taken_over_at(rule, since))]:
            recorder.node_back(node_of(node), min(ends))
