"""Follow the labels that name no equipment. They can only lower a quality, or show that a verdict is on a part."""

import re
from typing import Final

from gateway.common.base.hints import Hints
from gateway.values.hinted import is_within, object_of
from gateway.values.json_fields import UUID
from gateway.values.model import GOOD
from gateway.values.roles import words_of
from gateway.values.watch.arrival import Arrival
from gateway.values.watch.label_names import EQUIPMENT, HUB, PART, SERIAL, is_about_reception
from gateway.values.watch.labels import Change, Labels, readings_in
from gateway.values.watch.memory import LABELS_MAX, NO_ROOM, Memory
from gateway.values.watch.vague_labels import VagueLabel
from gateway.values.watch.view import View

_SUSPECTED_SERIALS: Final = 3  # most serial numbers that change are those of parts
_VERDICTS: Final = frozenset("result verdict judgement judgment pass passed quality valid".split())
_STATE: Final = re.compile(r"(?i)on|off|true|false|open|closed|up|down|run(?:ning)?|stop(?:ped)?|idle|n?ok|yes|no")


def follow_guesses(memory: Memory, view: View, labels: Labels, arrival: Arrival, hints: Hints) -> None:
    for change in labels.changes:
        label = None if change.name in memory.identifiers else _label_of(memory, view, change)
        if label is None:
            continue
        is_nested = object_of(change.field.name) != ""
        has_changed = change.content != label.content
        is_same_equipment = labels.unchanged_kind == EQUIPMENT and change.kind < HUB
        label.is_telling = label.is_telling and not is_same_equipment
        label.may_name_device = change.kind != PART and not (is_same_equipment and is_nested)
        if (
            label.may_name_device
            and (has_changed or label.lacks_first_readings())
            and not _STATE.fullmatch(change.content)
        ):
            _weigh(memory, view, arrival, label, change)
        label.see(change.content, arrival.arrived)
        label.settle(arrival.arrived)
        memory.note_change_of(label)
        if label.doubts(change.content):
            hints.doubt(change.field.name, is_nested)
        elif _names_new_part(label, change, has_changed or memory.hints.part != ""):
            if any(value.quality != GOOD for value in view.values()):
                hints.part = change.field.name


def _label_of(memory: Memory, view: View, change: Change) -> VagueLabel | None:
    if change.name not in memory.labels and len(memory.labels) < LABELS_MAX and memory.room != NO_ROOM:
        is_passing = _is_tested_part(view, change) or UUID.fullmatch(change.content) is not None
        label = memory.labels[change.name] = VagueLabel(change.content, change.kind >= SERIAL and not is_passing)
        if change.kind == SERIAL:
            label.suspicions_left = _SUSPECTED_SERIALS
    return memory.labels.get(change.name)


def _weigh(memory: Memory, view: View, arrival: Arrival, label: VagueLabel, change: Change) -> None:
    if not label.makes_room_for(change.content, arrival.arrived, memory.room != NO_ROOM):
        return
    folder = object_of(change.field.name)
    beside = [value for value in change.beside(view) if is_within(value.name, folder)]
    if all(is_about_reception(value.name) for value in beside):
        return
    before = arrival.values_before(memory) if label.lacks_last_readings() else []
    last = [value for value in before if value.name != change.field.name and is_within(value.name, folder)]
    readings = readings_in(beside)
    is_simultaneous = change.field.shift > 0 and change.content != label.content
    label.weigh(change.content, readings, readings_in(last), arrival.arrived)
    if is_simultaneous and readings and not _is_tested_part(view, change):
        label.take_as_likely()  # one device has one reading at a time


def _is_tested_part(view: View, change: Change) -> bool:
    """A serial number beside the verdict of a test is that of the part."""
    return change.kind == SERIAL and any(not _VERDICTS.isdisjoint(words_of(name)[-1:]) for name in view.names())


def _names_new_part(label: VagueLabel, change: Change, has_changed: bool) -> bool:
    """A serial number that stays or returns is that of a device."""
    if change.kind == PART:
        return has_changed or label.changes + label.messages == 1
    return change.kind == SERIAL and has_changed and label.evidence == 0
