"""The tags of an MQTT device or a Sparkplug node: all values that it has sent. Only those that differ are stored.

A value that arrives on several topics has a row for all of them, and one for each topic. A row for an array, a
data set or a template has an address such as ``Zones/*``.
"""

from collections.abc import Iterator, Sequence
from typing import Final, final

from gateway.broker.machines.records import Records
from gateway.broker.machines.sources import node_of, topics_text
from gateway.common.base.acl import covers
from gateway.common.base.source_tags import ALL_PARTS, SPARKPLUG, breadth_of
from gateway.common.base.topics import matches, overlap
from gateway.common.base.wording import first_few, natural_order
from gateway.common.errors import RefusedError, UsageError, reraised
from gateway.common.problems.problem import argument
from gateway.common.settings.groups.source import name_for
from gateway.common.settings.groups.source_parts import Part, distance, rebased, with_later_parts
from gateway.common.settings.groups.source_tags import (
    CellError,
    SourceTag,
    checked_source_tag,
    checked_source_tags,
    rule_of,
    source_column_of,
)
from gateway.common.settings.plc.tag_table import TAGS_MAX, TagError
from gateway.common.status.sources import SourceSummary
from gateway.common.status.values import LiveValue
from gateway.manage.editing.row_editor import Edit
from gateway.manage.gateway import Gateway
from gateway.manage.machines import machine_rows
from gateway.manage.machines.claims import Claim, filters_text, key_of_tags, keys_of_parts
from gateway.manage.machines.counter_names import is_named_like_counter
from gateway.manage.machines.device_moves import in_force, is_device_row, series_topic_of
from gateway.manage.machines.own_filters import naming_levels, own_parts, record_of, unshared_topics
from gateway.manage.machines.table_faults import shadowed_tables
from gateway.manage.tag_editing.cells import read_cells, table_in, with_own_headings
from gateway.manage.tag_editing.offsets import rescaled_offset
from gateway.manage.tag_editing.sent_values import SentValues, sent_values
from gateway.manage.tag_editing.table import CellFault, Cells, EditedRow, LastValue, OtherMachine, repeated

_OTHERS_MAX: Final = 256
_NAMES_MAX: Final = 5
type _Rows = dict[tuple[str, str], SourceTag]  # by address and topic
type _Sent = dict[str, dict[str, LiveValue]]  # by address, and then by topic or Sparkplug device


@final
class DeviceTable:
    """It has no rows until ``read_values`` was called for it."""

    def __init__(
        self, gateway: Gateway, source: SourceSummary, everybody: Sequence[SourceSummary], records: Records
    ) -> None:
        self.name = source["name"]
        self.is_plc = False
        self.columns: tuple[str, ...] = ("address", "topic", "name", "scale", "offset", "unit", "store")
        self.usual_columns = tuple(column for column in self.columns if column != "topic")
        self.fixed_columns: tuple[str, ...] = ("address", "topic")
        self.notes: list[str] = []
        self.warnings: list[str] = []
        self._gateway, self._source = gateway, source
        self._everybody = everybody
        self._records, self._record = records, record_of(records, source)
        rule = self._rule = self._record.rule if self._record else None
        # the filters that an earlier source with a table has too, each with the name of that source
        self._shadowed = {
            part.filter: earlier.name
            for own, earlier, part in shadowed_tables(gateway.settings.source)
            if rule is not None and own.name == rule.name
        }
        self._claim: Claim | None = None  # of its first table
        if rule is not None and rule.has_table:
            self._parts, stored = list(rule.parts), list(rule.tags)
            self._own_levels = list(rule.own_levels)
        else:
            parts = list(rule.parts) if rule is not None and rule.has_topics else _first_parts(records, source)
            self._claim = Claim(records, self._record, rule.name if rule else name_for(self.name, ()), parts)
            stored, self._parts = self._claim.inherit(), self._claim.parts
            self._own_levels = naming_levels(records, source, self._parts)
        self._with_later = with_later_parts(self._parts, self._own_levels)
        self._stored = {(tag.address, tag.topic): tag for tag in stored}
        self._stored_by_address: dict[str, list[SourceTag]] = _by_address(stored)
        self._wholes: set[str] = set()  # the addresses of the values that have parts
        self._sent: _Sent = {}
        self._tags: list[SourceTag] = []

    @property
    def parts_in_use(self) -> list[Part]:
        """The narrowest first."""
        parts = (part for part in self._with_later if not part.is_set_apart)
        return sorted(parts, key=lambda part: breadth_of(part.filter))

    def take_values(self, known: SentValues) -> None:
        if known.has_more:
            self._warn(f"It has sent more than {TAGS_MAX:,} values. The others are not listed.")
        self._sent = self._by_series(known.values)
        self._tags = self._listed()
        self.notes += self._notes_on_topics()

    @property
    def tags(self) -> Sequence[SourceTag]:
        return self._tags

    def key_of(self, cells: Cells) -> str:
        address, topic = cells.get("address", ""), cells.get("topic")
        return f"{address} on {topic}" if topic else address

    def _warn(self, note: str) -> None:
        self.notes.append(note)
        self.warnings.append(note)

    def _notes_on_topics(self) -> Iterator[str]:
        """Say which values the table has, if that is not simply those of the machine."""
        records, record, filters = self._records, self._record, filters_text(self._parts)
        if self._parts[0].is_node:
            return
        within = [sent for part in self._parts if not part.is_former for sent in records.sent_within(part.filter)]
        with_tables = {sent.topic: self._narrower_table(sent.topic) for sent in within}
        senders = (records.owner_of(sent) for sent in within if not with_tables[sent.topic])
        if sharing := sorted({other.title for other in senders if other is not record and other.name != self.name}):
            yield f"This table applies to {filters}, and so also to {first_few(sharing, _NAMES_MAX)}."
        if own_tables := sorted(set(filter(None, with_tables.values()))):
            yield f"It does not apply to the sources with a table of their own: {first_few(own_tables, _NAMES_MAX)}."
        outside = [
            topic
            for topic in unshared_topics(records, self._source)
            if not any(overlap(part.filter, topic) for part in self._with_later) and not records.table_around(topic)
        ]
        if outside:
            text = "This table applies to {filters}. The values on {outside} are stored as they are sent."
            yield text.format(filters=filters, outside=topics_text(outside, _NAMES_MAX)) + self._how_to_add_topics()
        yield from self._notes_on_shared_login()

    def _how_to_add_topics(self) -> str:
        """The page has a link instead."""
        return "" if self._gateway.caller.address else f" To add them: forebay source topics {argument(self.name)}"

    def _notes_on_shared_login(self) -> Iterator[str]:
        """A further client of a login is a machine of its own, to which the table of that login does not apply."""
        records = self._records
        without_table = (sent for sent in records.sent_within("#") if sent.login and not self._has_table(sent.topic))
        lacking: dict[str, set[str]] = {}  # the machines, by the one whose login they share
        for sent in without_table:
            first = records.of_login(sent.login)
            has_tags = first is not None and first.rule is not None and bool(first.rule.tags)
            if first and has_tags and sent.sender is not first and self._record in (first, sent.sender):
                lacking.setdefault(first.title, set()).add(sent.sender.title)
        for title, machines in lacking.items():
            yield (
                f"The tags of {title} do not apply to {first_few(sorted(machines), _NAMES_MAX)}: each client of a "
                f"login is a machine of its own. To give a machine the same tags, copy {title} to its topics."
            )

    def _has_table(self, topic: str) -> bool:
        return self._gateway.settings.source_options.tags_for(topic) is not None

    def _narrower_table(self, topic: str) -> str:
        """Name the other source whose table applies to one of these topics, or return ""."""
        for filter, earlier in self._shadowed.items():
            if covers(filter, topic):
                return self._records.of_declaration(earlier).title
        own = min(breadth_of(part.filter) for part in self._with_later if covers(part.filter, topic))
        for part, owner in self._records.owned_around(topic):
            has_table = owner is not self._record and owner.rule is not None and owner.rule.has_table
            if has_table and not part.is_former and covers(part.filter, topic) and breadth_of(part.filter) < own:
                return owner.title
        return ""

    def _by_series(self, values: list[LiveValue]) -> _Sent:
        """Put the values under the topics of their series, which outlive a device."""
        parts = self.parts_in_use
        sent: _Sent = {}
        for value in sorted(values, key=lambda value: value["time"] or 0):
            topic = self._topic_of(value, parts)
            if topic is None:
                continue
            if value.get("has_parts"):
                self._wholes.add(value["name"])
            sent.setdefault(value["name"] + ALL_PARTS * value.get("has_parts", False), {})[topic] = value
        return sent

    def _topic_of(self, value: LiveValue, parts: list[Part]) -> str | None:
        """Return the topic of a value's row: that of its series, unless its device has a row of its own."""
        source = value["source"]
        if (value["name"], source) in self._stored:
            return source
        if parts[0].is_node:
            return "/".join(source.split("/")[2:])
        part = next((part for part in parts if matches(part.filter, source)), None)
        if part is None or self._narrower_table(source):
            return None
        return (rebased(source, part.head, part.series) if part.series else None) or source

    def own_key(self, key: str, first: DeviceTable) -> str:
        """Return this machine's version of a row's key on an identical machine, whose topics differ."""
        like = next((tag for tag in first.tags if tag.topic and key == first.key_of(tag._asdict())), None)
        return (
            key if like is None else self.key_of({"address": like.address, "topic": self.own_topic(like.topic, first)})
        )

    def own_topic(self, topic: str, first: DeviceTable) -> str:
        """Likewise for a topic."""
        if self._parts[0].is_node:
            return topic
        heads = [part.stored_head for part in self._parts if not part.is_former]
        for theirs in (head for part in first._parts if not part.is_former for head in (part.stored_head, part.head)):
            if moved := rebased(topic, theirs, min(heads, key=lambda head: distance(head, theirs))):
                return moved
        return topic

    def address_for(self, typed: str) -> str:
        """An address that only has parts stands for all of them."""
        has_parts = typed in self._wholes or any(address.startswith(f"{typed}/") for address in self._sent)
        return typed + ALL_PARTS if has_parts and typed not in self._sent else typed

    def tag_for(self, address: str, topic: str) -> SourceTag:
        """Return what applies to a value that the table does not list."""
        return _inherited(address, topic, self._stored_by_address)

    def is_inherited(self, tag: SourceTag) -> bool:
        """Tell whether a row only shows what applies to one topic."""
        return bool(tag.topic) and (tag.address, tag.topic) not in self._stored

    def _listed(self) -> list[SourceTag]:
        rows = dict(self._stored)
        for address, by_topic in self._sent.items():
            narrowed = rows.get((address, next(iter(by_topic)))) if len(by_topic) == 1 else None
            # A row with the offset of one device does not stand for the machine's value, which outlives that device.
            is_only_narrowed = narrowed is not None and not is_device_row(narrowed, self._parts)
            topics = ["", *by_topic] if len(by_topic) > 1 else [] if is_only_narrowed else [""]
            for topic in topics:
                if (address, topic) not in rows:
                    rows[address, topic] = _inherited(address, topic, self._stored_by_address)
        return sorted(rows.values(), key=lambda tag: (natural_order(tag.address), natural_order(tag.topic)))

    def _sent_for(self, tag: SourceTag) -> list[LiveValue]:
        by_topic = self._sent.get(tag.address, {})
        if tag.topic in by_topic and tag.topic:
            return [by_topic[tag.topic]]
        return [value for topic, value in by_topic.items() if not tag.topic or matches(tag.topic, topic)]

    def last_values(self, positions: Sequence[int]) -> list[LastValue | None]:
        found: list[LastValue | None] = []
        for position in positions:
            tag = self._tags[position]
            last = max(self._sent_for(tag), key=lambda value: value["time"] or 0, default=None)
            found.append(None if last is None else _as_stored(self._with_count(tag, last), last))
        return found

    def _with_count(self, tag: SourceTag, last: LiveValue) -> SourceTag:
        """Give a row the offset with which its last value is stored, which has the counts of former meters."""
        topic = _data_topic_of(last["source"]) if self._parts[0].is_node else last["source"]
        tags = self._gateway.settings.source_options.tags_for(topic)
        rule = None if tags is None else tags.rule_of(tag.address)
        if rule is None:
            return tag
        _, _, scale, offset, *_ = rule.cells()
        _, _, own_scale, *_ = rule_of(tag).cells()
        return tag._replace(offset=offset) if scale == own_scale else tag

    def others(self) -> list[OtherMachine]:
        is_node = self._parts[0].is_node
        names = [
            other["name"]
            for other in self._everybody
            if other["name"] != self.name and other["topics"]
            if not other["input"] and all(bool(node_of(topic)) == is_node for topic in other["topics"])
        ]
        return [{"name": name, "is_identical": False} for name in sorted(names, key=natural_order)[:_OTHERS_MAX]]

    def read_file(self, file: bytes | str) -> list[Cells]:
        text = with_own_headings(table_in(file, source_column_of), source_column_of)
        lines = read_cells(text, source_column_of)
        return [cells for cells in lines if not self._only_inherits(cells)]

    def _only_inherits(self, cells: Cells) -> bool:
        """A line for one topic that sets nothing leaves that topic to the row for all topics."""
        address, topic = cells.get("address", ""), cells.get("topic", "")
        sets_nothing = not any(cells.get(column) for column in ("scale", "offset", "unit", "store"))
        return (
            bool(topic)
            and (address, topic) not in self._stored
            and sets_nothing
            and cells.get("name", "") in ("", address)
        )

    def faults(self, rows: list[EditedRow]) -> Iterator[CellFault]:
        faults = [CellFault(row, "address", "another row has this address") for row in repeated(rows, self)]
        edited: dict[SourceTag, EditedRow] = {}
        for row in rows:
            try:
                if row.is_changed or row.is_loaded:
                    edited[checked_source_tag(SourceTag(**row.cells))] = row
            except CellError as error:
                faults.append(CellFault(row, error.column, error.cause))
        spaced = (row for tag, row in edited.items() if tag.address != tag.address.strip())
        faults += [CellFault(row, "address", "a table cannot have an address with a space at an end") for row in spaced]
        if faults:
            yield from faults
            return
        to_store = self._to_store(rows)
        yield from self._shared_names(edited, _by_address(to_store))
        try:
            checked_source_tags(to_store)
        except CellError as error:
            culprit = edited.get(error.tag) or next(
                (row for tag, row in edited.items() if tag.address == error.tag.name), None
            )
            if culprit is not None:
                yield CellFault(culprit, error.column, error.cause)
        except TagError:
            pass  # no cell is to blame, so ``keys_for`` reports it

    def _shared_names(
        self, edited: dict[SourceTag, EditedRow], stored: dict[str, list[SourceTag]]
    ) -> Iterator[CellFault]:
        """Two values of one message need two names. A field that a firmware has renamed may take its former name."""
        addresses: dict[tuple[str, int | None, str], list[str]] = {}  # by topic, time and name
        for address, by_topic in self._sent.items():
            for topic, value in by_topic.items():
                tag = in_force(stored.get(address, ()), address, topic)
                if tag.is_stored:
                    addresses.setdefault((topic, value["time"], tag.name), []).append(address)
        for tag, row in edited.items():
            if not tag.is_stored or (tag.name == row.before["name"] and not row.before["store"]):
                continue
            for topic, value in self._sent.get(tag.address, {}).items():
                sharing = addresses.get((topic, value["time"], tag.name), [])
                if tag.address in sharing and len(sharing) > 1:
                    other = next(address for address in sharing if address != tag.address)
                    yield CellFault(row, "name", f"{other} arrives in the same message, and has this name too")
                    break

    def _to_store(self, rows: list[EditedRow]) -> list[SourceTag]:
        """Keep the order of the stored rows, and leave out each edited row that the table does not need."""
        tags = {(row.cells["address"], row.cells["topic"]): row for row in rows}
        kept = {key: tag for key, tag in self._stored.items() if key in tags}
        edited = {
            key: checked_source_tag(SourceTag(**row.cells))
            for key, row in tags.items()
            if row.is_changed or (row.is_loaded and key not in kept)
        }
        edited = {key: self._with_count_rescaled(kept.get(key), tag) for key, tag in edited.items()}
        edited = self._following(kept, edited) | edited
        by_address = _by_address(list((kept | edited).values()))
        needless = {key for key, tag in edited.items() if tag == _inherited(*key, by_address)}
        found = [tag for key, tag in (kept | edited).items() if key not in needless]
        if not found and self._stored and self._has_wider_table():  # which would otherwise apply again
            address = next(iter(self._stored))[0]
            return [checked_source_tag(SourceTag(address, address))]
        return found

    def _has_wider_table(self) -> bool:
        claim = Claim(self._records, self._record, self.name, self._parts)
        return not any(part.series for part in self._parts) and bool(claim.inherit())

    def _with_count_rescaled(self, before: SourceTag | None, tag: SourceTag) -> SourceTag:
        """The offset of a counter is a count, so it follows the scale unless it was edited too."""
        is_count = is_device_row(tag, self._parts) or is_named_like_counter(tag.name, tag.address, tag.unit)
        if before is None or not is_count or tag.offset != before.offset:
            return tag
        return tag._replace(offset=rescaled_offset(before.offset, before.scale, tag.scale))

    def _following(self, kept: _Rows, edited: _Rows) -> _Rows:
        """A row with the offset of one device follows the machine's row in each cell that they have shared."""
        found: _Rows = {}
        of_machine = {key: tag for key, tag in (kept | edited).items() if not is_device_row(tag, self._parts)}
        stored = [tag for tag in self._stored.values() if not is_device_row(tag, self._parts)]
        for key, own in kept.items():
            if is_device_row(own, self._parts):
                topic = series_topic_of(own, self._parts)
                before, tag = (in_force(rows, own.address, topic) for rows in (stored, list(of_machine.values())))
                cells = (new if old == cell else cell for cell, old, new in zip(own, before, tag, strict=True))
                following = SourceTag(*cells)._replace(topic=own.topic)
                if following.scale != own.scale:
                    following = following._replace(offset=rescaled_offset(own.offset, own.scale, following.scale))
                if following != own:
                    found[key] = following
        return found

    def keys_for(self, edit: Edit, rows: list[EditedRow]) -> machine_rows.MachineKeys | None:
        """Return the keys that store rows without faults, or None if nothing changes. ``edit`` gets what other machines
        give up. Raises UsageError if the rows cannot be used together.
        """
        with reraised(TagError, as_=UsageError, about=self.name):
            tags = checked_source_tags(self._to_store(rows))
        if tags == list(self._stored.values()):
            return None
        new = [tag.address for tag in tags if (tag.address, tag.topic) not in self._stored]
        sent = {address.rpartition("/")[0] + ALL_PARTS for address in self._sent} | self._sent.keys()
        wholes = tuple(f"{whole}/" for whole in self._wholes)
        if unsent := [address for address in new if address not in sent and not address.startswith(wholes)]:
            self._warn(f"{self.name} has not sent {first_few(unsent, _NAMES_MAX)} lately. Check the spelling.")
        keys, notes = key_of_tags(tags), self._gateway.draft.notes
        if self._claim is not None:
            self._claim.release(edit)
            notes += self._claim.notes
            keys |= keys_of_parts(self._parts) | {"own_levels": self._own_levels or None}
        if self._claim is not None and (self._rule is None or not self._rule.has_topics):
            self._claim.require_free([Part(topic) for topic in self._source["topics"]])
            keys |= machine_rows.keys_of_first_topics(self._source)
            if exact := [part for part in self._parts if part.head == part.filter and not self._own_levels]:
                notes.append(f"The tags of {self.name} apply to exactly {filters_text(exact)}, and to no topic beside.")
        return machine_rows.MachineKeys(self._source, keys)


def read_values(gateway: Gateway, tables: Sequence[DeviceTable]) -> None:
    for table, known in zip(tables, sent_values(gateway, [table.parts_in_use for table in tables]), strict=True):
        table.take_values(known)


def _first_parts(records: Records, source: SourceSummary) -> list[Part]:
    if not source["topics"]:
        raise RefusedError(f"{source['name']} has sent no message yet, so it has no tags")
    if not (parts := own_parts(records, source)):
        raise RefusedError(f"{source['name']} publishes for several machines: edit the tags of each one by itself")
    return parts


def _by_address(tags: Sequence[SourceTag]) -> dict[str, list[SourceTag]]:
    found: dict[str, list[SourceTag]] = {}
    for tag in tags:
        found.setdefault(tag.address, []).append(tag)
    return found


def _inherited(address: str, topic: str, stored: dict[str, list[SourceTag]]) -> SourceTag:
    """Return what applies to a value without a row for this very topic: a wider row, or else nothing."""
    others = [tag for tag in stored.get(address, ()) if tag.topic != topic]
    return in_force(others, address, topic)._replace(topic=topic)


def _data_topic_of(source: str) -> str:
    """``source`` is GROUP/NODE[/DEVICE]."""
    group, _, rest = source.partition("/")
    return f"{SPARKPLUG}{group}/{'DDATA' if '/' in rest else 'NDATA'}/{rest}"


def _as_stored(tag: SourceTag, last: LiveValue) -> LastValue:
    shown = LastValue(
        value=last["value"], sent="", unit=tag.unit or last["unit"], quality=last["quality"], time=last["time"]
    )
    rule = rule_of(tag)
    if rule.is_scaled and last["points"] and last["value"] not in ("true", "false"):
        scaled = rule.scaled(last["points"][-1])
        if scaled is not None:
            shown["value"], shown["sent"] = repr(scaled).removesuffix(".0"), last["value"]
    return shown
