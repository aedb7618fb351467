"""Warn of a change of the settings that gives a database fewer or more rows than the user may expect."""

from collections.abc import Iterator

from gateway.common.base.acl import covers
from gateway.common.base.topics import overlap
from gateway.common.settings.groups.mapping import LEVEL, MappingRow
from gateway.common.settings.groups.source_parts import node_filter
from gateway.common.settings.table import Settings


def of_change(old: Settings, new: Settings) -> Iterator[str]:
    yield from _given_up_topics(old, new)
    known = set(_values_stored_twice(old))
    yield from (warning for warning in _values_stored_twice(new) if warning not in known)


def _given_up_topics(old: Settings, new: Settings) -> Iterator[str]:
    """No alarm follows while another destination has the topics, and a user may only have meant to add one."""
    former = {row.name: row.topics for row in old.output}
    for row in new.output:
        given_up = [topic for topic in former.get(row.name, ()) if not any(covers(own, topic) for own in row.topics)]
        if given_up:
            yield f"the database {row.name} no longer stores {', '.join(given_up)}, but only {', '.join(row.topics)}"


def _values_stored_twice(settings: Settings) -> Iterator[str]:
    for output in settings.output:
        for mapping in settings.mapping:
            takes_plain = any(overlap(topic, mapping.topic) for topic in output.topics)
            takes_mapped = any(overlap(topic, _mapped_topics(mapping)) for topic in output.topics)
            if takes_plain and takes_mapped:
                yield (
                    f"the database {output.name} stores each value of {mapping.topic} twice: under its own topic, and "
                    f"as a Sparkplug metric of the mapping {mapping.name}. To store it once, give the database topic "
                    f"filters that leave out the mapped nodes in {_mapped_topics(mapping)}"
                )


def _mapped_topics(mapping: MappingRow) -> str:
    """Return a filter for the Sparkplug topics of a mapping. An id that comes from the topic can be anything."""
    group, node = ("+" if LEVEL.search(template) else template for template in (mapping.group, mapping.node))
    return node_filter(f"{group}/{node}")
