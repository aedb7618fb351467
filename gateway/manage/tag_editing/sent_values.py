"""Read the last values of some machines as they were sent, without their tags. One search serves all the machines."""

from collections.abc import Sequence
from typing import Final, NamedTuple

from gateway.common.base.source_tags import SPARKPLUG
from gateway.common.base.value_options import SourceOptions
from gateway.common.settings.groups.source_parts import Part
from gateway.common.settings.plc.tag_table import TAGS_MAX
from gateway.common.status.values import LiveValue
from gateway.common.util.filter_index import FilterIndex
from gateway.manage.gateway import Gateway
from gateway.manage.live_values.value_watch import last_known

_SEARCHES_MAX: Final = 4  # further filters share a wider subscription
_SHARED_VALUES_MAX: Final = 5 * TAGS_MAX


class SentValues(NamedTuple):
    values: list[LiveValue]
    has_more: bool  # than a table can have


def sent_values(gateway: Gateway, machines: Sequence[Sequence[Part]]) -> list[SentValues]:
    """Return the values of each machine, which is given by its parts."""
    filters = list(dict.fromkeys(part.filter for parts in machines for part in parts))
    options = SourceOptions(gateway.settings.source_options.declared)
    most = TAGS_MAX if len(machines) == 1 else _SHARED_VALUES_MAX
    answers = [last_known(gateway, some, options, most, len(machines)) for some in _for_each_search(filters)]
    has_more = any(known["more"] for known in answers)
    values = [value for known in answers for value in known["values"] if value["name"]]  # or else unreadable
    if len(machines) == 1:
        return [SentValues(values, has_more)]
    if has_more:
        return [own for parts in machines for own in sent_values(gateway, [parts])]
    return [SentValues(own[:TAGS_MAX], len(own) > TAGS_MAX) for own in _by_machine(values, machines)]


def _for_each_search(filters: list[str]) -> list[list[str]]:
    if len(filters) <= _SEARCHES_MAX:
        return [[filter] for filter in filters]
    by_first_level: dict[str, list[str]] = {}
    for filter in filters:
        by_first_level.setdefault(filter.partition("/")[0], []).append(filter)
    if len(by_first_level) <= _SEARCHES_MAX:
        return list(by_first_level.values())
    nodes = by_first_level.pop(SPARKPLUG.removesuffix("/"), [])
    others = [filter for own in by_first_level.values() for filter in own]
    return [nodes, others] if nodes else [others]


def _by_machine(values: list[LiveValue], machines: Sequence[Sequence[Part]]) -> list[list[LiveValue]]:
    """A value's source is its topic, or GROUP/NODE[/DEVICE]."""
    positions = FilterIndex[int]()
    for position, parts in enumerate(machines):
        for part in parts:
            positions.add(f"{part.head}/#" if part.is_node else part.filter, position)
    found: list[list[LiveValue]] = [[] for _ in machines]
    for value in values:
        for position in set(positions.overlapping(value["source"])):
            found[position].append(value)
    return found
