"""Choose the filters for a machine's own topics. A wildcard follows only a level that names the device.

Topics alone cannot tell where a machine ends: ``line4/saw`` with ``line4/saw-status`` looks like ``SN1/power`` with
``SN1/energy``. So any other topic is taken as it is.
"""

import re
from collections.abc import Iterable, Sequence
from typing import Final

from gateway.broker.machines.records import MachineRecord, Records, Sent
from gateway.broker.machines.sources import ANY, node_of
from gateway.common.base.acl import covers
from gateway.common.base.source_tags import SPARKPLUG, breadth_of
from gateway.common.base.topics import overlap
from gateway.common.base.wording import first_few
from gateway.common.errors import UsageError
from gateway.common.messages import message
from gateway.common.settings.groups.source_parts import FILTERS_MAX, Part, with_later_parts
from gateway.common.status.sources import SourceSummary
from gateway.manage.machines.former_names import is_several

_NAMED_MAX: Final = 5
_SERIAL: Final = re.compile(r"[0-9a-f]{6,}|[a-z]*[0-9]{4,}[a-z0-9]*")


def record_of(records: Records, source: SourceSummary) -> MachineRecord | None:
    """Topics whose client is not known have none."""
    if source["declaration"]:
        return records.of_declaration(source["declaration"])
    return records.of_login(source["login"]) if source["login"] else records.named(source["name"])


def own_topics(records: Records, source: SourceSummary) -> list[str]:
    """Return what a machine has published, without what it has left to another or shares with one. Data comes first."""
    record = record_of(records, source)
    declared = {part.filter for part in record.rule.parts} if record and record.rule else set()
    found: dict[str, bool] = {}
    for topic in (topic for topic in source["topics"] if not topic.startswith(("$", "STATE/"))):
        sent = list(records.sent_within(topic))
        own = [one for one in sent if one.sender is record or (one.login and one.login == source["login"])]
        if topic in declared:
            found |= {one.topic: one.times.was_collected for one in own}
        elif not any(one.login and one not in own for one in sent) or not source["login"]:
            found[topic] = any(one.times.was_collected for one in own)
    return sorted(found, key=lambda topic: (not found[topic], topic.startswith("stat/")))


def unshared_topics(records: Records, source: SourceSummary) -> list[str]:
    """Return a machine's own topics, without those of the other machines that use its login or its connection."""
    record = record_of(records, source)
    if record is None:
        return own_topics(records, source)
    declared = record.rule.filters if record.rule else ()

    def is_of_another(sent: Sent) -> bool:
        owner = records.owner_of(sent)
        if owner is record:
            return False
        if owner.rule is None or not owner.rule.has_topics:
            return True
        is_around_this_machine = any(covers(theirs, own) for theirs in owner.rule.filters for own in declared)
        return not is_around_this_machine

    return [topic for topic in own_topics(records, source) if not any(map(is_of_another, records.sent_within(topic)))]


def filters_for(records: Records, source: SourceSummary, topics: Sequence[str]) -> list[str]:
    """Return the filters of these topics: none if they are those of several Sparkplug nodes, or are not known."""
    nodes = [topic for topic in topics if topic.startswith(SPARKPLUG)]
    if nodes or ANY in topics:
        return nodes if len(nodes) == 1 and node_of(nodes[0]) else []
    record, own = record_of(records, source), set(topics)
    names = _names_of(source, record)

    def is_free(filter: str) -> bool:
        """No other sender is known there, and no table would apply to only a part of it."""
        tables = [part for part, owner in records.owned_around(filter) if owner is not record and not part.is_former]
        return all(sent.topic in own for sent in records.sent_within(filter)) and all(
            covers(part.filter, filter) and breadth_of(part.filter) > breadth_of(filter) for part in tables
        )

    wider = [filter for filter in dict.fromkeys(_below_device(topic, names) for topic in topics) if filter]
    wider = [filter for filter in wider if is_free(filter)]
    filters = (min((own for own in wider if overlap(own, topic)), key=len, default=topic) for topic in topics)
    return list(dict.fromkeys(filters))


def _names_of(source: SourceSummary, record: MachineRecord | None) -> list[list[str]]:
    """Return the words of its name, its login and its client ids."""
    names = [source["name"], source["login"] or "", *(client["client_id"] for client in source["clients"])]
    names += [own.client.client_id for own in record.clients if own.client] if record else []
    return [words for name in dict.fromkeys(names) if (words := words_of(name))]


def _below_device(topic: str, names: Iterable[list[str]]) -> str:
    """Return a filter for all below the last level that names the device, or "" if the topic has nothing below one."""
    levels = topic.split("/")
    naming = [at for at, level in enumerate(levels) if any(_is_named(words_of(level), name) for name in names)]
    return "/".join([*levels[: naming[-1] + 1], "#"]) if naming and naming[-1] < len(levels) - 1 else ""


def naming_levels(records: Records, source: SourceSummary, parts: Sequence[Part]) -> list[str]:
    """Return the levels that name a machine's device, so that its table can apply to its later topics."""
    record = record_of(records, source)
    if is_several(source) or (record is not None and records.is_group(record)):
        return []
    names = _names_of(source, record)
    levels = dict.fromkeys(level for part in parts if not part.is_node for level in part.head.split("/"))
    return free_levels(records, parts, [own for own in levels if any(_is_named(words_of(own), name) for name in names)])


def free_levels(records: Records, parts: Sequence[Part], levels: Iterable[str]) -> list[str]:
    """Keep the levels that widen the parts, but to no topic that another machine sends or has declared."""
    senders = {sent.sender for part in parts for sent in records.sent_within(part.filter)}

    def is_free(later: Part) -> bool:
        declared = (own for own, _ in records.owned_around(later.filter) if covers(later.filter, own.filter))
        foreign = (sent.topic for sent in records.sent_within(later.filter) if sent.sender not in senders)
        known = [*(own.filter for own in declared if not own.is_former), *foreign]
        return all(any(covers(part.filter, topic) for part in parts) for topic in known)

    widened = {level: with_later_parts(parts, [level])[len(parts) :] for level in levels}
    return [level for level, later in widened.items() if later and all(map(is_free, later))]


def _is_named(level: list[str], name: list[str]) -> bool:
    """A last word such as the line4 of plc-line4 may be a place, so only a serial number counts by itself."""
    return level[-len(name) :] == name or (is_serial(name[-1]) and bool(level) and level[-1].endswith(name[-1]))


def is_serial(word: str) -> bool:
    return bool(_SERIAL.fullmatch(word.lower())) and not word.isalpha()


def words_of(text: str) -> list[str]:
    return re.findall(r"[^\W_]+", text.lower())


def own_parts(records: Records, source: SourceSummary, topics: Sequence[str] | None = None) -> list[Part]:
    """Return the parts for a machine's own topics: none if those are not known.

    Raises UsageError for too many, and for a login whose topics are those of other machines.
    """
    if machines := source.get("machines"):
        text = "{name} is the login of several machines, so name one of them: {machines}"
        raise UsageError(message("ambiguous", text, name=source["name"], machines=first_few(machines, _NAMED_MAX)))
    if is_several(source):  # they are named by their common filter
        return [Part(source["name"])]
    topics = (own_topics(records, source) or source["topics"]) if topics is None else topics
    filters = filters_for(records, source, topics)
    if len(filters) > FILTERS_MAX:
        collected = [topic for topic in topics if any(sent.times.was_collected for sent in records.sent_within(topic))]
        filters = filters_for(records, source, collected) or filters
    if len(filters) > FILTERS_MAX:
        text = "{name} has more than {most} topics, and no level of them names the device. Give it a topic filter first"
        advice = ": forebay source topics {name} --topic FILTER"
        raise UsageError(message("invalid_value", text, advice=advice, name=source["name"], most=FILTERS_MAX))
    return [Part(filter) for filter in filters]
