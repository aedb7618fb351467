"""Give a machine its topic filters, without changing the rows of another machine or losing its own.

``editing/changed_sources.py`` checks the settings alone, for any change. This module also knows who has sent what.
"""

from collections.abc import Iterable, Sequence
from typing import Any, Final, final

import tomlkit

from gateway.broker.machines.records import MachineRecord, Owned, Records
from gateway.broker.machines.sources import topics_text
from gateway.common.base.acl import covers
from gateway.common.base.source_tags import breadth_of
from gateway.common.base.topics import overlap
from gateway.common.errors import UsageError
from gateway.common.messages import message
from gateway.common.settings.groups.counts import Count, table_of_count
from gateway.common.settings.groups.source import SourceRule, table_of_part
from gateway.common.settings.groups.source_parts import Part, rebased
from gateway.common.settings.groups.source_tags import SourceTag, write_source_tags
from gateway.common.status.sources import SourceSummary
from gateway.manage.editing.row_editor import SOURCES, Edit
from gateway.manage.machines.own_filters import own_parts, own_topics

NAMED_MAX: Final = 5


def keys_of_parts(parts: Sequence[Part]) -> dict[str, Any]:
    """Return the keys of a ``[[source]]`` for these parts. None removes a key."""
    first, *others = parts
    also = tomlkit.array().multiline(len(others) > 1)
    for part in others:
        table = tomlkit.inline_table()
        table.update(table_of_part(part))
        also.append(table)
    return {"topic": None, "node": None, "series": None, **table_of_part(first), "also": also if others else None}


def key_of_tags(tags: Sequence[SourceTag]) -> dict[str, Any]:
    return {"tags": tomlkit.string(write_source_tags(tags), multiline=True) if tags else None}


def key_of_counts(counts: Sequence[Count]) -> dict[str, Any]:
    tables = tomlkit.array().multiline(True)
    for count in counts:
        table = tomlkit.inline_table()
        table.update(table_of_count(count))
        tables.append(table)
    return {"counts": tables if counts else None}


def keys_of_own_topics(records: Records, source: SourceSummary) -> dict[str, Any]:
    """Return the keys by which to expect a machine. Topics that nobody collects would only hide its silence."""
    topics = own_topics(records, source) or source["topics"]
    collected = [topic for topic in topics if any(sent.times.was_collected for sent in records.sent_within(topic))]
    parts = [
        part
        for part in own_parts(records, source)
        if not collected or any(overlap(part.filter, own) for own in collected)
    ]
    return {key: value for key, value in keys_of_parts(parts).items() if value is not None} if parts else {}


@final
class Claim:
    """The parts that a machine is to get. ``record`` is None for a machine that is not known yet.

    A replaced device that turns up on another machine is released from its former machine, and gets series of its own.
    Raises UsageError if it has not been swapped yet.
    """

    def __init__(self, records: Records, record: MachineRecord | None, name: str, parts: Sequence[Part]) -> None:
        self._records, self._record, self._name = records, record, name
        self.notes: list[str] = []
        self._released: dict[str, tuple[SourceRule, set[str]]] = {}  # by the source's name: it, and its former filters
        self._left: set[MachineRecord] = set()  # the machines that the device has been on
        self.parts = [part if part.is_former else self._free(part) for part in parts]

    def _free(self, part: Part) -> Part:
        is_taken = False
        for record in self._records.all:
            rule = record.rule
            if rule is None or record is self._record or not (rule.series or rule.also):
                continue
            formers = [own for own in rule.also if own.is_former and _is_same_device(part, own, rule)]
            series = [Part(own.stored_filter) for own in rule.present_parts if own.series]
            is_its_series = any(_is_same_device(part, own, rule) for own in series)
            if formers and not all(own.is_set_apart for own in formers) and not self._has_successor(rule):
                raise self.refusal(part, record, "; its new device has not sent anything yet")
            if formers:
                released = {own.filter for own in formers if covers(part.filter, own.filter)}
                self._released.setdefault(rule.name, (rule, set()))[1].update(released)
                is_taken |= len(released) < len(formers)  # the wider filter's table must not apply
            if formers or is_its_series:
                self._left.add(record)
                self.notes.append(f"This device was on {record.title} before, whose series it no longer feeds.")
            is_taken |= is_its_series
        if not is_taken or part.series:
            return part
        series_head = f"{self._name}/{part.head.replace('/', '-') if part.is_node else part.head}"
        self.notes.append(f"The values of {part.subject} are stored under {series_head}.")
        return part._replace(series=series_head)

    @property
    def is_reused(self) -> bool:
        """The device was replaced on another machine."""
        return bool(self._left)

    def _has_successor(self, rule: SourceRule) -> bool:
        return any(True for part in rule.present_parts for _ in self._records.sent_within(part.filter))

    def require_free(self, like: Sequence[Part] = ()) -> None:
        """Raise UsageError if a new filter, or a new series, has topics of another added machine."""
        for owner, claimed in self.other_owners(like).items():
            raise self.refusal(claimed, owner)

    def other_owners(self, like: Sequence[Part] = ()) -> dict[MachineRecord, Part]:
        """Return the other added machines that have topics of a new filter or a new series.

        ``like`` are the parts that are replaced or copied. Their hub and their group may have the new topics too.
        """
        records, rule = self._records, self._record.rule if self._record else None
        known = {own for part in (rule.parts if rule else ()) for own in (part.filter, part.stored_filter)}
        known |= {own.stored_filter for own in like}
        senders = {sent.sender for own in like for sent in records.sent_within(own.filter)}
        devices = (*like, *(rule.parts if rule else ()))
        logins = {sent.login for own in devices for sent in records.sent_within(own.filter)}
        hubs = {sender for sender in senders if sender.rule is None or sender.rule.parts[:1] != tuple(like[:1])}
        shared_logins = {device for login in logins if (device := records.of_login(login))}

        def is_new_client(owner: MachineRecord, claimed: Part) -> bool:
            """A new client of the login that the machine's devices share counts as that login at first."""
            declared = owner.rule.filters if owner.rule else ()
            return owner in shared_logins and not any(overlap(own, claimed.filter) for own in declared)

        found: dict[MachineRecord, Part] = {}
        for part in (part for part in self.parts if not part.is_former):
            for claimed in (Part(own) for own in dict.fromkeys((part.filter, part.stored_filter)) if own not in known):
                for owner in self._owners_within(claimed, like):
                    is_other = owner is not self._record and owner not in self._left and owner not in hubs
                    if is_other and not is_new_client(owner, claimed):
                        found.setdefault(owner, claimed)
        return found

    def _owners_within(self, part: Part, like: Sequence[Part]) -> Iterable[MachineRecord]:
        records = self._records

        def is_around(owned: Owned) -> bool:
            """It is a group, although perhaps only one machine has sent there so far."""
            theirs = owned.part.filter
            is_wider = breadth_of(theirs) > breadth_of(part.filter)
            has_wildcard = part.head != part.filter and not part.is_node
            return is_wider and (has_wildcard or not like or any(covers(theirs, own.filter) for own in like))

        declared = [owned for owned in records.owned_around(part.filter) if not owned.part.is_former]
        yield from (owned.owner for owned in declared if not is_around(owned) and not records.is_group(owned.owner))
        # A further client of a login is a machine of its own, which was not added.
        yield from (sent.sender for sent in records.sent_within(part.filter) if sent.login and sent.sender.is_added)

    def refusal(self, part: Part, owner: MachineRecord, why: str = "") -> UsageError:
        text, about = "{subject} belongs to the source {other}" + why, "node" if part.is_node else "topic"
        return UsageError(message("name_taken", text, about=about, subject=part.subject, other=owner.name))

    def inherit(self) -> list[SourceTag]:
        """Return the rows that wider tables apply to the parts, and give the parts the series of these tables."""
        tables = [self._wider_table(part) for part in self.parts]
        is_one_table = len({id(table.owner) if table else None for table in tables}) == 1
        rows: dict[tuple[str, str], SourceTag] = {}
        for at, (part, table) in enumerate(zip(self.parts, tables, strict=True)):
            if table is None or table.owner.rule is None:
                continue
            if table.part.series and not part.series:
                part = self.parts[at] = part.stored_as(
                    rebased(part.head, table.part.head, table.part.series) or part.head
                )
            tags = table.owner.rule.table_of(table.part)[1]
            for tag in sorted(tags, key=lambda tag: breadth_of(tag.topic) if tag.topic else (1, 0, 0), reverse=True):
                topics = (part.filter, part.stored_filter)
                if not tag.topic and is_one_table:
                    rows[tag.address, ""] = tag
                elif not tag.topic or any(covers(tag.topic, own) for own in topics):
                    topic = "" if len(self.parts) == 1 else part.stored_filter
                    rows[tag.address, topic] = tag._replace(topic=topic)
                elif any(overlap(tag.topic, own) for own in topics):
                    rows[tag.address, tag.topic] = tag
        if names := list(dict.fromkeys(table.owner.title for table in tables if table and rows)):
            self.notes.append(f"Its own table begins with the rows of {', '.join(names)}, whose changes it then lacks.")
        return list(rows.values())

    def _wider_table(self, part: Part) -> Owned | None:
        for owned in () if part.is_node else self._records.owned_around(part.filter):
            rule = owned.owner.rule
            is_other = owned.owner is not self._record and not (owned.part.is_former and owned.owner in self._left)
            if is_other and rule is not None and rule.has_table and covers(owned.part.filter, part.filter):
                return owned
        return None

    def release(self, edit: Edit) -> None:
        """Take the claimed filters from the machines whose former devices they were. Call it once."""
        for name, (rule, filters) in self._released.items():
            kept = [part.set_apart() if part.is_former else part for part in rule.parts if part.filter not in filters]
            edit.change(SOURCES, name, {"also": keys_of_parts(kept)["also"]})


def _is_same_device(claimed: Part, former: Part, rule: SourceRule) -> bool:
    """Tell a replaced device's topics from those of a group around it, whose filter lacks the level that names it."""
    if covers(former.filter, claimed.filter):
        return True
    present = {level for part in rule.present_parts for level in part.head.split("/")}
    naming = set(former.head.split("/")) - present
    return covers(claimed.filter, former.filter) and not naming.isdisjoint(claimed.head.split("/"))


def filters_text(parts: Sequence[Part]) -> str:
    return topics_text([part.filter for part in parts if not part.is_former], NAMED_MAX)
