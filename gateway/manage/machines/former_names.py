"""Find machines that were not added by the filters of their topics, which serve as names too.

Such a filter can stand for several machines, which are then one source of the kind ``topics``.
"""

from collections.abc import Sequence
from typing import Final

from gateway.broker.machines.sources import topics_text
from gateway.broker.report.traffic_summary import topic_group
from gateway.common.base.acl import covers
from gateway.common.base.wording import first_few
from gateway.common.status.health import VERDICTS
from gateway.common.status.sources import CLIENT, TOPICS, SourceSummary

_NAMED_MAX: Final = 5


def by_former_name(sources: Sequence[SourceSummary], name: str) -> SourceSummary | None:
    """Return the machines that publish only below this filter, or else the only machine that publishes there at all."""
    if not name:
        return None
    within = _machines_within(sources, name)
    if len(within) > 1:
        return _as_one(within, name)
    senders = within or [source for source in sources if name in _former_names(source)]
    return senders[0] if len(senders) == 1 else None


def is_several(source: SourceSummary) -> bool:
    """Tell whether a found source stands for several machines. A listed source of this kind has only a filter."""
    return source["kind"] == TOPICS and source["topics"] != [source["name"]]


def members_of(source: SourceSummary, everyone: Sequence[SourceSummary]) -> list[SourceSummary]:
    """Return the listed sources that a found source stands for. Usually that is only the source itself."""
    return _machines_within(everyone, source["name"]) if is_several(source) else [source]


def machines_text(names: Sequence[str]) -> str:
    return f"{len(names)} machines: {first_few(list(names), _NAMED_MAX)}"


def beyond_name(source: SourceSummary, name: str) -> str:
    """Say that a machine which was found by a topic has further topics, or return ""."""
    is_its_topic = name != source["name"] and (name in source["topics"] or name in _former_names(source))
    further = [topic for topic in source["topics"] if not covers(name, topic)] if is_its_topic else []
    if not further:
        return ""
    return f"{name} means the whole machine {source['name']}, which also has {topics_text(further, _NAMED_MAX)}"


def _former_names(source: SourceSummary) -> set[str]:
    return set(map(topic_group, source["topics"])) if source["kind"] == CLIENT else set()


def _machines_within(sources: Sequence[SourceSummary], name: str) -> list[SourceSummary]:
    return [source for source in sources if _former_names(source) == {name}]


def _as_one(machines: list[SourceSummary], name: str) -> SourceSummary:
    """The machine in the worst state gives the state of all."""
    worst = min(machines, key=lambda machine: VERDICTS.index(machine["level"]))
    rates = [machine["rate"] for machine in machines if machine["rate"] is not None]
    merged: SourceSummary = worst | {
        "name": name,
        "common_name": name,
        "kind": TOPICS,
        "label": "",
        "group": worst["group"] if all(machine["group"] == worst["group"] for machine in machines) else "",
        "pause": None,
        "declaration": None,
        "reasons": [reason for machine in machines for reason in machine["reasons"]],
        "topics": sorted({topic for machine in machines for topic in machine["topics"]}),
        "uncollected": sorted({topic for machine in machines for topic in machine["uncollected"]}),
        "clients": [client for machine in machines for client in machine["clients"]],
        "rate": round(sum(rates), 2) if rates else None,
        "messages": sum(machine["messages"] for machine in machines),
        "last_seen": max(machine["last_seen"] or 0 for machine in machines) or None,
        "refusals": [refusal for machine in machines for refusal in machine["refusals"]],
    }
    return merged
