"""Merge a new device that was added as a machine of its own into the machine whose device it replaces."""

import contextlib
from collections.abc import Iterable, Mapping, Sequence
from typing import Any

from gateway.broker.machines.known_sources import OVERLAP_MS
from gateway.broker.machines.records import MachineRecord, Records
from gateway.broker.machines.sources import ANY
from gateway.broker.report.traffic_summary import Seen
from gateway.common.base.topics import overlap
from gateway.common.control import commands
from gateway.common.errors import NoBrokerError
from gateway.common.settings.groups.source import FORMER_LOGINS_MAX
from gateway.common.settings.groups.source_parts import Part
from gateway.common.status.sources import SourceSummary
from gateway.manage.gateway import Gateway
from gateway.manage.machines.source_lookup import read_visits
from gateway.manage.machines.swaps import last_of


def newcomer_among(
    records: Records, seen: Mapping[str, Seen], others: Iterable[MachineRecord], old: Sequence[Part]
) -> MachineRecord | None:
    """Return the only other machine, if it has begun to send when the old device had stopped. A neighbour has not."""
    if len(candidates := set(others)) != 1:
        return None
    other = candidates.pop()
    if other.input or (other.rule is not None and len(other.rule.parts) > len(other.rule.present_parts)):
        return None
    firsts = [sent.times.first for sent in records.sent_within(ANY) if sent.sender is other]
    of_old = [sent for part in old for sent in records.sent_within(part.filter) if sent.sender is not other]
    stopped = max((last_of(sent, seen) for sent in of_old), default=0)
    began = min((sent.times.first for sent in of_old), default=0)
    return other if firsts and began < min(firsts) and stopped <= min(firsts) + OVERLAP_MS else None


def newcomer_on(records: Records, own: MachineRecord, parts: Sequence[Part]) -> MachineRecord | None:
    """Return the only other login that now sends on a machine's topics, unless it is a hub with other topics."""
    senders = {sent.sender for part in parts for sent in records.sent_within(part.filter)}
    if len(senders) != 1 or (other := senders.pop()) is own or not other.login or other.input:
        return None
    topics = (topic for client in other.clients for topic in client.topics)
    return other if all(_is_within(parts, topic) for topic in topics) else None


def waiting_newcomer(
    gateway: Gateway, records: Records, source: SourceSummary, parts: Sequence[Part]
) -> MachineRecord | None:
    """Return the only login that has sent nothing but messages on the topics of this machine, which is off."""
    if any(client["connected"] for client in source["clients"]):
        return None
    sent: dict[str, list[str]] = {}  # the other machines' filters, by sender
    with contextlib.suppress(NoBrokerError):
        sent = {row["login"]: list(row["claims"]) for row in gateway.ask(commands.foreign_senders) if row["messages"]}
    for visit in read_visits(gateway):
        sent.setdefault(visit["login"], []).append(visit["topic"])
    senders = [records.of_login(login) for login, own in sent.items() if all(_is_within(parts, one) for one in own)]
    found = [record for record in senders if record is not None and not record.clients and record.rule is None]
    return found[0] if len(found) == 1 else None


def _is_within(parts: Sequence[Part], filter: str) -> bool:
    return any(overlap(part.filter, filter) for part in parts)


def keys_of_new_login(
    records: Records, record: MachineRecord | None, parts: Sequence[Part], login: str
) -> dict[str, Any]:
    """Return the keys that give a machine another login. The old device may go on with its login until the swap."""
    formers = [sent.login for part in parts for sent in records.sent_within(part.filter)]
    if record is not None:
        formers = [record.login, *formers, *(record.rule.former_logins if record.rule else ())]
    existing = [own for own in dict.fromkeys(formers) if own != login and records.of_login(own) is not None]
    return {"login": login, "seen_as": None, "former_logins": existing[:FORMER_LOGINS_MAX] or None}
