"""The machines as facts, under the names that the report and the list of sources have."""

import asyncio
from functools import cache
from typing import Final

from gateway.broker.machines.records import Records
from gateway.broker.machines.sources import ANY, node_of
from gateway.broker.services.facts.stored_sources import with_decoded
from gateway.common.status.facts import Machine

TOPICS_AT_ONCE: Final = 100  # before other work gets a turn


async def machines_by_filter(records: Records, decoded_prefix: str) -> dict[str, Machine]:
    """Return the machine of each known topic and each declared filter, by the filter of its stored sources."""
    common_names = records.common_names()

    @cache
    def described(name: str) -> Machine:
        record = records.named(name)
        if record is None or record.name != name:  # such as one of a client's several nodes
            return Machine("", name, name, "")
        return Machine("", name, record.title, record.group)

    names: dict[str, str] = {}
    for count, sent in enumerate(list(records.sent_within(ANY)), 1):
        reported = records.names.names_of(sent.topic)
        name = reported[0] if len(reported) == 1 else records.owner_of(sent).name
        names.setdefault(sent.topic, common_names.get(name, name))
        if count % TOPICS_AT_ONCE == 0:
            await asyncio.sleep(0)
    for part, owner in records.owned_around(ANY):
        if not records.is_group(owner):
            names.setdefault(part.stored_filter, owner.name)
    found = {}
    for topic, name in names.items():
        machine = described(name)
        group = machine.group or node_of(topic).partition("/")[0]
        for filter in with_decoded(topic, decoded_prefix):
            found[filter] = machine._replace(filter=filter, group=group)
    return found
