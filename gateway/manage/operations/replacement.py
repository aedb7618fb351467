"""Replace a machine's device, or a field that its firmware has renamed, and keep the series."""

import contextlib
from collections.abc import Iterator, Sequence
from typing import Any, Final, TypedDict, final

from gateway.broker.machines.records import MachineRecord
from gateway.broker.machines.sources import node_of, topics_text
from gateway.broker.report.state import NEVER
from gateway.broker.report.traffic import Run
from gateway.broker.report.traffic_summary import Seen, seen_in
from gateway.common.auth.policy import Access
from gateway.common.auth.tokens import ADMIN
from gateway.common.base.acl import covers
from gateway.common.base.destinations import output_name
from gateway.common.base.topics import overlap
from gateway.common.base.wording import first_few
from gateway.common.errors import NoBrokerError, RefusedError, UsageError, reraised
from gateway.common.messages import message
from gateway.common.settings.groups.counts import Count
from gateway.common.settings.groups.source import SourceRule
from gateway.common.settings.groups.source_parts import FORMER, Part, distance, node_filter
from gateway.common.settings.groups.source_tags import SourceTag, checked_source_tags
from gateway.common.settings.plc.tag_table import TagError
from gateway.common.status.sources import DEVICE, SourceSummary
from gateway.common.util.filter_index import index_of
from gateway.common.util.safe_csv import utc_text
from gateway.manage.delivery.destination_names import label_of
from gateway.manage.editing.row_editor import INPUTS, SOURCES, Edit
from gateway.manage.gateway import Gateway
from gateway.manage.machines import merging, swaps
from gateway.manage.machines.claims import NAMED_MAX, Claim, filters_text, key_of_counts, key_of_tags, keys_of_parts
from gateway.manage.machines.device_moves import (
    example_for,
    fitted,
    is_device_row,
    levels_of_new_device,
    move_to,
    moved_parts,
    passed_on,
)
from gateway.manage.machines.machine_rows import keys_of_first_topics, new_row, with_keys
from gateway.manage.machines.own_filters import free_levels, naming_levels, own_parts, record_of
from gateway.manage.machines.source_lookup import (
    machines_on_login,
    read_overview,
    read_records,
    require_source,
    traffic_rows,
)
from gateway.manage.operation import operation
from gateway.manage.operations import source_changes, sources
from gateway.manage.wording.history_text import resend_command, resend_offer

# It loads the Sparkplug decoder.
lazy from gateway.manage.machines.counters import (
    Number,
    before_restart,
    first_counts,
    last_numbers,
    offset_rows,
    restarts_of,
)
lazy from gateway.manage.machines.plc_swap import PlcSwap, added_at, keys_of_device  # it loads the Sparkplug decoder
lazy from gateway.manage.machines.restarts import Restart
lazy from gateway.manage.machines.stopped_fields import renamed_since  # it loads the Sparkplug decoder

COUNTERS_MAX: Final = 20  # that are offered
_COUNT_IS_OPEN: Final = (
    "the former device still feeds the series, so its last count is not known. Continue the count after the swap"
)
_WITHOUT_OFFSET: Final = "The counts that the new device has sent since {} are stored without the offset."
_UNDO_INSTEAD: Final = "If the last replacement was a mistake, undo that change first, and then replace the device."


class Counter(TypedDict):
    name: str
    topic: str  # under which it is stored
    last: str  # the former device's last value, from which the count would go on
    unit: str


class Replaced(TypedDict):
    name: str
    series: str  # the topic or GROUP/NODE under which its values are stored
    notes: list[str]  # on the values that are not in these series
    resends: list[str]  # the commands that add the earlier values of the new device or fields to the series
    counters: list[Counter]  # that the new device may begin at zero, and that were not asked for


class Outlook(TypedDict):
    topics: list[str]  # the filters or the node of its present device
    successor: str  # a topic or node that may be the new device's, or ""
    added: str  # the name of the added device that may be the new one, or ""
    counters: list[Counter]
    restarted: list[str]  # the names of the counters that have begun again on the same topic or address


@operation("GET", "/sources/replace", ADMIN)
def outlook(gateway: Gateway, name: str) -> Outlook:
    """Return what a replacement would move, who may be the successor, and which counts could go on."""
    source, records = require_source(read_overview(gateway)["sources"], name), read_records(gateway)
    rule, successor = (
        SOURCES.find(gateway.settings, source["declaration"] or ""),
        swaps.likely_successor(records, _seen(gateway), source),
    )
    if source["input"]:
        parts, successor = [Part(INPUTS.named(gateway.settings, source["input"]).topic)], ""
    elif rule is not None and rule.has_topics:
        parts = rule.present_parts
    else:
        is_node = any(map(node_of, source["topics"]))
        typed = Part(node_filter(successor) if is_node else successor) if successor else None
        parts = swaps.parts_of_old_device(records, source, typed)
    if successor and parts and not parts[0].is_node:  # offer the filter for the whole device
        successor = moved_parts(parts, Part(successor), move_to(Part(successor), parts))[parts[0]].filter
    numbers = _last_numbers(gateway, parts)
    restarts = _restarts_among(gateway, parts, [number for number in numbers if number.is_named_like_counter])
    counters = _offered(gateway, numbers if restarts else _with_former_counts(gateway, rule, numbers), restarts)
    added = None if source["input"] else merging.waiting_newcomer(gateway, records, source, parts)
    return {
        "topics": [part.subject for part in parts],
        "successor": successor,
        "added": added.name if added else "",
        "counters": counters,
        "restarted": [counter["name"] for counter in counters] if restarts else [],
    }


def _with_former_counts(gateway: Gateway, rule: SourceRule | None, numbers: list[Number]) -> list[Number]:
    """While a new device's count is below that of the former device, the former count is the one to go on from."""
    formers = _last_numbers(gateway, [part for part in rule.also if part.is_former] if rule else [])
    counts = {number.key: number for number in numbers}
    for former in (former for former in formers if former.is_counter):
        if former.key not in counts or counts[former.key].values[-1] < former.values[-1]:
            counts[former.key] = former
    return list(counts.values())


def lacking_offsets(gateway: Gateway, name: str, parts: Sequence[Part], addresses: Sequence[str]) -> list[str]:
    """Return notes for a person who gives these values an offset by hand, if their meter was swapped."""
    numbers = [number for number in _last_numbers(gateway, list(parts), addresses) if number.is_one_of(addresses)]
    if not (restarts := _restarts_among(gateway, list(parts), numbers)):
        return []
    since = _in_seconds(min(restart.first.arrived for restart in restarts))
    offer = Replaced(name=name, series="", notes=[], resends=[], counters=[])
    with contextlib.suppress(NoBrokerError):
        _offer_resends(gateway, name, [part.filter for part in parts], since, "", offer)
    note = f"{_WITHOUT_OFFSET.format(since)} To correct them, resend that period with today's tags"
    return [f"{note}: {command}" for command in offer["resends"]]


@operation("POST", "/sources/replace", ADMIN, edits=True)
def replace(
    gateway: Gateway,
    name: str,
    topic: str = "",
    node: str = "",
    address: str = "",
    fields: dict[str, str] | None = None,
    counters: list[str] | None = None,
    added: str = "",
) -> Replaced:
    """Continue a source's series with a new device, which may have another `topic` filter, `node` or PLC `address`.

    One topic or filter of the new device is enough: the machine's other filters move likewise.
    `added` names the new device if it was added as a source or has a login of its own. It is merged into this source.
    `fields` gives the new name of each field that the device now calls otherwise, by its former name.
    `counters` names the values that the new device counts from zero, and that are to continue from the former count.
    That count is known only after the swap, so until then a replacement leaves them out.
    """
    if sum(map(bool, (topic, node, address))) > 1:
        text = "{name}: expected only one of {option[topic]}, {option[node]} and {option[address]}"
        raise UsageError(message("exclusive_options", text, name=name))
    everyone = read_overview(gateway)["sources"]
    source = require_source(everyone, name)
    successor = require_source(everyone, added) if added else None
    if successor is not None and (successor is source or bool(successor["input"]) != bool(source["input"])):
        text = "{added}: expected another source of the same kind as {name}"
        raise UsageError(message("invalid_value", text, about="added", added=added, name=name))
    if source["input"]:
        if topic or node or fields:
            raise UsageError(
                f"{name}: a PLC keeps its topic and its tags; give its new address, or edit a tag's address"
            )
        return _replace_plc(gateway, source, address, successor, counters or [])
    if address:
        raise UsageError(f"{name}: only a PLC has an address; give the new device's topic filter or node")

    typed = SOURCES.parsed({"name": "new", "topic": topic, "node": node}).parts[0] if topic or node else None
    machine = _Machine(gateway, everyone, source, typed, successor)
    replaced = Replaced(name=source["name"], series="", notes=[], resends=[], counters=[])
    if machine.move_to(typed):
        _warn_of_obstacles(gateway, machine.source, machine.moved)
        _note_other_values(gateway, machine, replaced)
    elif fields:
        _note_earlier_fields(gateway, machine, fields, replaced)
    else:
        machine.find_new_login()
    if fields:
        machine.counts = _counts_with_fields(machine.counts, machine.tags, fields)
        machine.tags = _with_fields(machine.name, machine.tags, fields)
    names = counters or []
    if not machine.moved and (names or not fields):
        names = _continue_on_same_topics(gateway, machine, names, replaced)
    if names or machine.moved:
        _continue_on_new_topics(gateway, machine, names, replaced)
    if machine.moved or machine.merged or fields or counters:
        machine.save()
    return replaced | {"series": machine.parts[0].stored_head}


def _continue_on_same_topics(gateway: Gateway, machine: _Machine, names: list[str], replaced: Replaced) -> list[str]:
    """Continue the counts that have begun again on the present topics, and return the other names."""
    present = [part for part in machine.parts if not part.is_former]
    numbers = _last_numbers(gateway, present, names)
    asked = [number for number in numbers if number.is_one_of(names)]
    candidates = [number for number in numbers if number in asked or number.is_named_like_counter]
    restarts = _restarts_among(gateway, present, candidates)
    chosen = [restart for restart in restarts if any(number.field == restart.field for number in asked)]
    machine.counts += [restart.as_count() for restart in chosen]
    others = [number for number in numbers if number not in asked]
    if restarts or not names:
        replaced["counters"] = _offered(gateway, others, restarts)
    _note_restarts(gateway, machine.name, [part.filter for part in present], asked, chosen, replaced)
    continued = [number for number in asked if any(number.field == restart.field for restart in chosen)]
    left = [name for name in names if not any(number.is_one_of([name]) for number in continued)]
    has_former_device = any(part.series or part.is_former for part in machine.parts)
    if left and machine.merged:  # the new login's messages are delivered only after this change
        gateway.warn(f"The count of {', '.join(left)} is not continued yet: {_COUNT_IS_OPEN}.")
        replaced["counters"] = _offered(gateway, numbers, [])
        return []
    if left and not has_former_device:
        raise _no_restart(machine.name, left[0], asked)
    return left


def _continue_on_new_topics(gateway: Gateway, machine: _Machine, names: list[str], replaced: Replaced) -> None:
    if names and machine.has_new_device():
        parts = [*machine.parts, *swaps.implied_formers(machine.parts, read_records(gateway))]
        machine.parts = [part.set_apart() if part.is_former else part for part in parts]
    if names and machine.is_before_swap:
        if not machine.moved:
            raise UsageError(f"{machine.name}: {_COUNT_IS_OPEN}")
        gateway.warn(f"The count of {', '.join(names)} is not continued yet: {_COUNT_IS_OPEN}.")
        names = []
    if names and machine.corrects_a_mistake:
        raise UsageError(f"{machine.name}: that may be the count of another machine. {_UNDO_INSTEAD}")
    if not machine.corrects_a_mistake:
        replaced["counters"] = _continue_counts(gateway, machine, names)
    if names and not machine.moved:
        _note_earlier_counts(gateway, machine, replaced)


def _no_restart(name: str, counter: str, asked: list[Number]) -> UsageError:
    text = "{name}: it has sent no number with the name {counter}"
    if any(number.is_one_of([counter]) for number in asked):
        text = (
            "{name}: the count of {counter} has not fallen, or was continued already. Continue the count after the swap"
        )
    return UsageError(message("not_found", text, about="counters", name=name, counter=counter))


def _restarts_among(gateway: Gateway, parts: list[Part], numbers: list[Number]) -> list[Restart]:
    return restarts_of(gateway, parts, numbers)


def _offered(gateway: Gateway, numbers: list[Number], restarts: list[Restart]) -> list[Counter]:
    """Return the counters that have begun again, with their former counts. Before a swap, return all counters."""
    if not restarts:
        return [_counter(number) for number in _counters_among(numbers)][:COUNTERS_MAX]
    pairs = ((number, restart) for number in numbers for restart in restarts if number.field == restart.field)
    return [_counter(before_restart(gateway.settings, *pair)) for pair in pairs][:COUNTERS_MAX]


def _note_restarts(
    gateway: Gateway,
    name: str,
    filters: list[str],
    numbers: list[Number],
    restarts: list[Restart],
    replaced: Replaced,
) -> None:
    """Tell from where the counts go on, and offer to correct the rows since the swap."""
    if not restarts:
        return
    gateway.draft.notes += [_going_on(counter) for counter in _offered(gateway, numbers, restarts)]
    since = _in_seconds(min(restart.first.arrived for restart in restarts))
    _offer_resends(gateway, name, filters, since, _WITHOUT_OFFSET.format(since), replaced, "To correct them")


def _going_on(counter: Counter) -> str:
    return f"The count of {counter['name']} goes on from {counter['last']}."


@final
class _Machine:
    """The parts and tags of a machine while its device is being replaced."""

    def __init__(
        self,
        gateway: Gateway,
        everyone: list[SourceSummary],
        source: SourceSummary,
        typed: Part | None,
        successor: SourceSummary | None,
    ) -> None:
        self._gateway, self._everyone, self._source = gateway, everyone, source
        self._records, self._edit = read_records(gateway), Edit(gateway)
        self._record = record_of(self._records, source)
        rule = self._rule = SOURCES.find(gateway.settings, source["declaration"] or "")
        self.name = rule.name if rule else new_row(gateway, source)["name"]
        self.parts = list(rule.parts) if rule else []
        self.tags = list(rule.tags) if rule else []
        self.counts = list(rule.counts) if rule else []
        self._own_levels = list(rule.own_levels) if rule else []
        self.merged = record_of(self._records, successor) if successor else None  # the new device, if it was added
        self._of_successor = own_parts(self._records, successor) if successor and successor["topics"] else []
        self.moved: dict[Part, Part] = {}  # the new device's version of each part that differs
        self.corrects_a_mistake = False  # the device that is being replaced seems to be on another machine
        self.parts = self.parts or swaps.parts_of_old_device(self._records, source, typed)
        if not self.parts:
            text, advice = "{name}: its former topics are not known", "; declare them first with forebay source add"
            raise UsageError(message("not_found", text, advice=advice, name=source["name"]))
        self._first: Claim | None = None  # of a machine that has no table so far
        if rule is None or not rule.has_table:
            self._first = Claim(self._records, self._record, self.name, self.parts)
            self.tags, self.parts = self._first.inherit(), self._first.parts
            self._own_levels = naming_levels(self._records, source, self.parts)

    @property
    def source(self) -> SourceSummary:
        """The machine, with the login of its new device."""
        if self.merged is None or not self.merged.login:
            return self._source
        return self._source | {"login": self.merged.login, "kind": DEVICE}

    def move_to(self, given: Part | None) -> bool:
        """Give the machine the topics of its new device. Tell whether any differs. Raises UsageError."""
        present = [part for part in self.parts if not part.is_former]
        if given is None and self._of_successor:
            given = min(self._of_successor, key=lambda own: distance(own.head, present[0].head))
        if given is None:
            return False
        typed = fitted(given, present)
        if typed.is_node != self.parts[0].is_node:
            expected = "a Sparkplug node" if self.parts[0].is_node else "a device with a topic filter"
            raise UsageError(f"{self.name}: only {expected} can continue its series")
        seen = _seen(self._gateway)
        move = swaps.move_from_stopped_device(self._records, seen, typed, present)
        if self._rule is not None and self._rule.has_topics and not typed.is_node:
            further = swaps.undeclared_parts(self._records, self._source, self._rule, move)
            present, self.parts = [*present, *further], [*self.parts, *further]
        moved = moved_parts(present, typed, move)
        new = list(dict.fromkeys(moved.values()))
        self._require_same_form(typed, present[0], new)
        self.moved = {old: own for old, own in moved.items() if old.filter != own.filter}
        if not self.moved:
            return False
        claim = Claim(self._records, self._record, self.name, new)
        owners = claim.other_owners(present)
        self.merged = self.merged or merging.newcomer_among(self._records, seen, owners, present)
        for owner, part in owners.items():
            if owner is not self.merged:
                raise claim.refusal(part, owner, "; if that is the new device, name it with {option[added]}")
        claim.release(self._edit)
        self._gateway.draft.notes += claim.notes
        self._warn_of_neighbours(present, seen, claim.is_reused)
        feeding = [part for part in self.parts if not part.is_set_apart and part not in new]
        is_taken_over = swaps.has_taken_over(list(self.moved.values()), feeding, seen, self._records, self._everyone)
        has_sent = [part for part in feeding if swaps.last_sent([part], seen)]
        for old, own in self.moved.items():
            of_series = [part for part in has_sent if covers(old.stored_filter, part.stored_filter)]
            likes = [old] if old in of_series else of_series or [old]
            self._gateway.draft.examples += [example_for(like, own) for like in likes]
        self.tags = [*passed_on(self.tags, self.parts), *(tag for tag in self.tags if is_device_row(tag, self.parts))]
        self.parts = [*new, *swaps.former_parts(self.parts, new, seen, self._records, is_taken_over)]
        levels = free_levels(self._records, new, levels_of_new_device(given, move, self._own_levels))
        in_use = {level for part in self.parts for level in part.head.split("/")}
        self._own_levels = [level for level in dict.fromkeys([*levels, *self._own_levels]) if level in in_use]
        return True

    def find_new_login(self) -> None:
        """A new device with the same topics may have another login."""
        records, present = self._records, [part for part in self.parts if not part.is_former]
        if self.merged is None and self._record is not None and self._record.login:
            sending = merging.newcomer_on(records, self._record, present)
            self.merged = sending or merging.waiting_newcomer(self._gateway, records, self._source, present)

    def has_new_device(self) -> bool:
        """Tell whether the present device has taken over from those that still feed the series."""
        present = [part for part in self.parts if not part.is_former]
        feeding = [part for part in self.parts if part.is_former and not part.is_set_apart]
        return swaps.has_taken_over(present, feeding, _seen(self._gateway), self._records, self._everyone)

    @property
    def is_before_swap(self) -> bool:
        return any(part.is_former and not part.is_set_apart for part in self.parts)

    def _warn_of_neighbours(self, present: list[Part], seen: dict[str, Seen], is_reused: bool) -> None:
        """A device that has sent beside the one that it replaces is probably on another machine."""
        records, warn = self._records, self._gateway.warn
        former = [part for part in self.parts if part.is_former]
        was_reused = Claim(records, self._record, self.name, present).is_reused
        if not was_reused and swaps.sent_beside(records, seen, list(self.moved), former):
            self.corrects_a_mistake = True
            warn(
                f"{filters_text(present)} was sending at the same time as the device that it replaced, "
                f"so it is probably another machine, whose values would now be stored under {FORMER}. {_UNDO_INSTEAD}"
            )
            return
        beside = [] if is_reused else swaps.sent_beside(records, seen, list(self.moved.values()), list(self.moved))
        for sender in dict.fromkeys(one.sender for one in beside if not one.sender.is_added):
            since = _in_seconds(min(one.times.first for one in beside if one.sender is sender))
            text = (
                f"{sender.title} is probably another machine, and not the new device: "
                f"it has sent since {since}, at the same time as the device of {self.name}. "
                "Its own series would stop. Check your entry."
            )
            successor = swaps.likely_successor(records, seen, self._source)
            if successor and not any(
                own.subject == successor or covers(own.filter, successor) for own in self.moved.values()
            ):
                text += f" The device that began when the former one stopped sends on {successor}."
            warn(f"{text} {_UNDO_INSTEAD}" if former else text)

    def _require_same_form(self, typed: Part, old: Part, new: list[Part]) -> None:
        is_meant = any(overlap(part.filter, typed.filter) or part.head.startswith(f"{typed.head}/") for part in new)
        has_same_wildcards = all(part.stored_head.count("+") == part.head.count("+") for part in new)
        is_same_tail = "+" not in typed.filter or typed.filter in {part.filter for part in new}
        if not (typed.head and old.head and is_meant and has_same_wildcards and is_same_tail):
            raise UsageError(f"{self.name}: topic {typed.subject}: expected a filter of the same form as {old.subject}")

    def save(self) -> None:
        keys = keys_of_parts(self.parts)
        if self._rule is None or tuple(self.tags) != self._rule.tags:
            keys |= key_of_tags(self.tags)
        if self.counts:
            keys |= key_of_counts(self.counts)
        keys["own_levels"] = self._own_levels or None
        if self._rule is None or not self._rule.has_topics:
            keys |= keys_of_first_topics(self._source)
        if self._first is not None:
            self._first.release(self._edit)
            self._gateway.draft.notes += self._first.notes
        if self.merged is None:
            with_keys(self._edit, self._gateway, self._source, keys).save()
        else:
            self._save_merged(self.merged, keys)

    def _save_merged(self, merged: MachineRecord, keys: dict[str, Any]) -> None:
        """The machine keeps its name, its tags and its settings, and gets the login of the new device."""
        gateway, name = self._gateway, self._source["name"] if self._source["login"] else self.name
        if sharing := machines_on_login(gateway, merged.login) if merged.login else []:
            text = "{login} is the login of several machines, so name one of them: {machines}"
            machines = first_few(sharing, NAMED_MAX)
            raise UsageError(message("invalid_value", text, about="added", login=merged.login, machines=machines))
        gateway.draft.notes.append(f"{merged.title} becomes the device of {name}, and is no longer listed by itself.")
        if merged.rule is not None:
            self._edit.remove(SOURCES, merged.rule.name)
        if merged.login:
            keys |= merging.keys_of_new_login(self._records, self._record, self.parts, merged.login)
            source_changes.plan_name_of_login(gateway, merged.login, merged.name, name)
        with_keys(self._edit, gateway, self.source, keys).save()
        if merged.login:
            source_changes.rename_login(gateway, merged.login, name)


def _seen(gateway: Gateway) -> dict[str, Seen]:
    try:
        return seen_in(traffic_rows(gateway), 0, NEVER)
    except RefusedError:  # it has no readable records
        return {}


def _last_numbers(gateway: Gateway, parts: list[Part], counters: Sequence[str] = ()) -> list[Number]:
    return last_numbers(gateway, parts, counters) if parts else []


def _counters_among(numbers: list[Number]) -> list[Number]:
    """Beside a value that is named like a counter, a value that merely rises is probably a measurement."""
    counters = [number for number in numbers if number.is_counter]
    return [number for number in counters if number.is_named_like_counter] or counters


def counter_offer(counter: Counter) -> str:
    last = f"{counter['last']} {counter['unit']}".strip()
    return (
        f"{counter['name']} has counted to {last}. An offset can continue the count from there. "
        "If the new device does not begin near zero, its first count on this machine is subtracted."
    )


def _counter(number: Number) -> Counter:
    return {"name": number.name, "topic": number.topic, "last": number.last_text, "unit": number.unit}


def _continue_counts(gateway: Gateway, machine: _Machine, names: list[str]) -> list[Counter]:
    """Give the new device an offset for each of these names. Return the other counters that may need one."""
    numbers = _last_numbers(gateway, [part for part in machine.parts if part.is_former], names)
    asked = [number for number in numbers if number.is_one_of(names)]
    firsts = first_counts(gateway, [part for part in machine.parts if not part.is_former], asked)
    rows = {one.key: offset_rows(one, machine.parts, machine.tags, firsts.get(one.key, 0)) for one in numbers}
    for name in names:
        chosen = [row for number in numbers if name in (number.name, number.address) for row in rows[number.key]]
        if not chosen:
            text = "{name}: no count of {counter} from a former device is known; set an offset in its tags instead"
            raise UsageError(message("not_found", text, about="counters", name=machine.name, counter=name))
        machine.tags = list({(tag.address, tag.topic): tag for tag in (*machine.tags, *chosen)}.values())
    draft = gateway.draft
    draft.examples = [one._replace(without=tuple(number.address for number in asked)) for one in draft.examples]
    draft.notes += [_going_on(_counter(number)) for number in asked]
    others = [number for number in _counters_among(numbers) if number not in asked]
    return [_counter(number) for number in others if rows[number.key]][:COUNTERS_MAX]


def _note_other_values(gateway: Gateway, machine: _Machine, replaced: Replaced) -> None:
    """Tell of the new device's earlier values, and of the former device's later values."""
    new = list(dict.fromkeys(machine.moved.values()))
    if feeding := [part.filter for part in machine.parts if part.is_former and not part.is_set_apart]:
        replaced["notes"].append(
            f"Until you swap them, the former device still feeds the series from {topics_text(feeding, NAMED_MAX)}."
        )
        return  # what a spare has sent so far was not measured on this machine
    apart = next((part.stored_head for part in machine.parts if part.is_set_apart), FORMER)
    replaced["notes"].append(f"If the former device sends again, its values are stored apart, as under {apart}.")
    if since := _took_over_at(gateway, list(machine.moved), new):
        kind = "node" if new[0].is_node else "topic"
        note = f"The new device has sent since {since}. "
        note += f"Its values until now are under its own {kind}, {filters_text(new)}."
        _offer_resends(gateway, machine.name, [part.filter for part in (*machine.moved, *new)], since, note, replaced)


def _note_earlier_counts(gateway: Gateway, machine: _Machine, replaced: Replaced) -> None:
    """Tell of the counts that the new device has sent without the offset."""
    new = [part for part in machine.parts if not part.is_former]
    if since := _took_over_at(gateway, [part for part in machine.parts if part.is_former], new):
        note = _WITHOUT_OFFSET.format(since)
        filters = [part.filter for part in new]
        _offer_resends(gateway, machine.name, filters, since, note, replaced, "To correct them")


def _took_over_at(gateway: Gateway, old: list[Part], new: list[Part]) -> str:
    """Return "" if it has not. What it has sent before the former device stopped may be of another machine."""
    with contextlib.suppress(NoBrokerError, RefusedError):  # it has never run, or has no readable records
        stopped = max((run.last for part in old for run in _runs(gateway, part.filter)), default=0)
        runs = [run for part in new for run in _runs(gateway, part.filter) if run.last > stopped]
        if runs:
            return _in_seconds(min(max(run.first, stopped) for run in runs))
    return ""


def _note_earlier_fields(gateway: Gateway, machine: _Machine, fields: dict[str, str], replaced: Replaced) -> None:
    """Tell of the values that the device has sent under the new names already."""
    former = {*fields, *(tag.address for tag in machine.tags if tag.name in fields)}
    filters = [part.filter for part in machine.parts if not part.is_set_apart]
    with contextlib.suppress(NoBrokerError, RefusedError):  # it has never run, or has no readable records
        start = renamed_since(gateway, index_of(filters).overlaps, former, set(fields.values()))
        if start is None:
            return
        if not start:  # the change is older than the samples
            start = min((run.first for own in filters for run in _runs(gateway, own)), default=0)
        note = f"The device has sent {', '.join(fields.values())} already. Those values are not in the series."
        _offer_resends(gateway, machine.name, filters, _in_seconds(start), note, replaced)


def _runs(gateway: Gateway, filter: str) -> Iterator[Run]:
    """Yield the recorded periods in which the topics of a filter were sent."""
    for row in traffic_rows(gateway):
        yield from (run for topic, runs in row.runs().items() if covers(filter, topic) for run in runs)


def _in_seconds(time_ms: int) -> str:
    return utc_text(time_ms)[:19] + "Z"


def _offer_resends(
    gateway: Gateway,
    name: str,
    filters: list[str],
    since: str,
    note: str,
    replaced: Replaced,
    purpose: str = "To add them to the series",
) -> None:
    """Add the note, and a command for each database that takes one of the filters."""
    queues = sources.queues_taking(gateway, gateway.settings, filters)
    databases = list(dict.fromkeys(filter(None, map(output_name, queues))))
    replaced["resends"] = [resend_command(database, since, [name]) for database in databases]
    replaced["notes"].append(resend_offer(f"{note} {purpose}") if databases else note)


def _replace_plc(
    gateway: Gateway, source: SourceSummary, address: str, successor: SourceSummary | None, names: list[str]
) -> Replaced:
    """Its series are named by its topic and its tags, which stay."""
    edit, plc = Edit(gateway), INPUTS.named(gateway.settings, source["input"] or "")
    merged = INPUTS.named(gateway.settings, successor["input"] or "") if successor else None
    keys: dict[str, Any] = {"address": plc.address.completed(address)} if address else {}
    merged = merged or added_at(gateway.settings.input, INPUTS.parsed(edit.merged(INPUTS, plc.name, keys)))
    if merged is not None:
        keys = keys_of_device(edit.stored(INPUTS, plc.name), edit.stored(INPUTS, merged.name)) | keys
    swap = PlcSwap(gateway, source["name"], plc, INPUTS.parsed(edit.merged(INPUTS, plc.name, keys)), names)
    asked = [number for number in swap.numbers if number.is_one_of(names)]
    chosen = swap.restarts(asked)
    for name in names:
        if not any(number.field == restart.field for restart in chosen for number in asked if number.is_one_of([name])):
            raise _no_restart(source["name"], name, asked)
    for restart in chosen:
        swap.continue_count(restart)

    others = [number for number in swap.numbers if number not in asked]
    fallen = [] if swap.is_moved else swap.restarts([number for number in others if number.is_named_like_counter])
    counters = _offered(gateway, others, fallen) if fallen or swap.is_moved or not names else []
    replaced = Replaced(name=source["name"], series=plc.topic, notes=[], resends=[], counters=counters)
    if swap.is_moved:
        gateway.draft.notes += [_going_on(_counter(number)) for number in asked]
        gateway.draft.notes += [f"{counter_offer(counter)} Name it as a counter to do so." for counter in counters]
    else:
        _note_restarts(gateway, plc.name, [plc.topic], asked, chosen, replaced)
    if merged is not None:
        replaced["notes"].append(f"{merged.name} is removed. Its values until now stay under {merged.topic}.")
        if machine := gateway.settings.machines.of_input(merged.name):
            edit.remove(SOURCES, machine.source.name)
        edit.remove(INPUTS, merged.name)
    if changes := (keys if swap.is_moved or merged else {}) | swap.key_of_counts():
        gateway.draft.plc_rows = swap.preview()
        edit.change(INPUTS, plc.name, changes).save()
    return replaced


def _rows_of_field(tags: list[SourceTag], field: str) -> list[SourceTag]:
    """A field is given by its address, or by the name that the table has given it."""
    by_address, by_name = [tag for tag in tags if tag.address == field], [tag for tag in tags if tag.name == field]
    return by_address or by_name[-1:] or [SourceTag(field, field)]


def _counts_with_fields(counts: list[Count], tags: list[SourceTag], fields: dict[str, str]) -> list[Count]:
    """Each new field gets the counts of the former one, in place of its own."""
    successors = {_rows_of_field(tags, former)[0].address: new for former, new in fields.items()}
    kept = [count for count in counts if count.field not in successors.values()]
    return kept + [count._replace(field=successors[count.field]) for count in counts if count.field in successors]


def _with_fields(name: str, present: list[SourceTag], fields: dict[str, str]) -> list[SourceTag]:
    """Each new field gets the name, scale and unit of the former one, whose row stays."""
    tags = list(present)
    for former, new in fields.items():
        if not former or not new or former == new:
            raise UsageError(f"{name}: field {former}={new}: expected a field's former name and its new name")
        successors = [tag._replace(address=new) for tag in _rows_of_field(present, former)]
        taken = {(tag.address, tag.topic) for tag in successors}
        tags = [*(tag for tag in tags if (tag.address, tag.topic) not in taken), *successors]
    with reraised(TagError, as_=UsageError, about=name):
        return checked_source_tags(tags)


def _warn_of_obstacles(gateway: Gateway, source: SourceSummary, moved: dict[Part, Part]) -> None:
    """Warn of whatever keeps the new device's values from their series."""
    with contextlib.suppress(NoBrokerError, RefusedError):  # it has never run, or has no readable records
        for old, new in moved.items():
            takers = set(sources.queues_taking(gateway, gateway.settings, [new.filter]))
            for queue in sources.queues_taking(gateway, gateway.settings, [old.filter]):
                if queue not in takers:
                    label = label_of(queue, gateway.settings)
                    gateway.warn(f"{label} does not take {new.filter}: add that topic to it, or its series stop")
    acl = Access(gateway.settings.access_file).acl(gateway.settings.acl)
    if acl is not None and source["login"]:
        client_id = next((client["client_id"] for client in source["clients"]), source["login"])
        rights = acl.of(source["login"], client_id)
        for new in dict.fromkeys(moved.values()):
            if rights is not None and not rights.may_write(_example_of(new)):
                gateway.warn(f"the ACL does not let the login {source['login']} publish on {new.filter}")


def _example_of(part: Part) -> str:
    if part.is_node:
        return part.filter.replace("/+/", "/NDATA/").removesuffix("/#")
    return part.filter.replace("+", "any").replace("#", "any")
