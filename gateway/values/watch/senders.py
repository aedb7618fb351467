"""Find out whose readings a message has, if several devices may take turns on its topic.

Only a fact changes a name: a field that names equipment, or else the login. Once either has shown several devices, it
precedes the names of all of them for good. Any other label can only lower a quality, and raise a question.
"""

import re
from typing import Final, final

from gateway.common.base.hints import Hints
from gateway.common.base.stamp import DAY_MS
from gateway.values.hinted import is_named_by, is_within, labels_in, object_of, prefix_of
from gateway.values.json_fields import UUID
from gateway.values.model import GOOD, Value
from gateway.values.roles import words_of
from gateway.values.watch.arrival import Arrival
from gateway.values.watch.contents import NAMES_MAX
from gateway.values.watch.label_names import EQUIPMENT, HUB, PART, POSSIBLE, SERIALS, VAGUE, is_about_reception, kind_of
from gateway.values.watch.memory import NO_ROOM, DeviceQuestion, Memory, traits_of
from gateway.values.watch.turns import Identifier, Turns
from gateway.values.watch.vague_labels import Readings, VagueLabel
from gateway.values.watch.view import View, kind_of_value

_IDENTIFIERS_MAX: Final = 16  # of one topic
_VAGUE_LABELS_MAX: Final = 256
_CHANGES_MAX: Final = 64  # that are followed in one message
_READINGS_MAX: Final = 24  # that are compared between the contents of a label
_VERDICTS: Final = frozenset("result verdict judgement judgment pass passed".split())
_STATE: Final = re.compile(r"(?i)on|off|true|false|open|closed|up|down|run(?:ning)?|stop(?:ped)?|idle|n?ok|yes|no")


def name_as_proven(memory: Memory, login: str, hints: Hints) -> None:
    hints.apart_by = memory.apart_by
    hints.login = login if memory.is_apart_by_login else ""


@final
class Senders:
    """Follows the labels of one message. ``view`` has the names without a prefix."""

    def __init__(self, memory: Memory, view: View, hints: Hints, arrival: Arrival) -> None:
        self._memory = memory
        self._view = view
        self._hints = hints
        self._arrival = arrival
        self._arrived = arrival.arrived
        self._may_grow = memory.room != NO_ROOM
        self._before: list[Value] | None = None
        self._unchanged_kind: int = HUB if view.outline.names_device else POSSIBLE  # of the most telling identifier
        self._proven: Identifier | None = None

    def follow(self, login: str) -> None:
        """``login`` is "" if it cannot tell devices apart."""
        memory, hints = self._memory, self._hints
        changed = self._changed_labels()
        for name, field in changed:
            if self._kind_of(field) >= HUB and name not in memory.labels:
                self._follow_identifier(name, field)
        if login and self._unchanged_kind < HUB and not memory.is_split():
            self._follow_login(login)
        if memory.is_split():
            name_as_proven(memory, login, hints)
            hints.unsure_label = ""
            memory.identifiers, memory.logins, memory.labels, memory.is_unsaved = {}, None, {}, True
        elif not hints.apart_by and not hints.login:
            self._follow_other_labels(changed)
        if changed or hints.login:
            memory.count_labels()

    def _changed_labels(self) -> list[tuple[str, Value]]:
        """Count the message for each label whose owner merely goes on, and return the others by their names."""
        view, devices = self._view, self._view.outline.devices
        changed = [(field.name, field) for field in devices if not self._goes_on(field.name, field.value, HUB)]
        for position, kind in view.labels():
            name = view.name_at(position)
            for device in devices:  # all devices have the same label
                name = name.replace(f"/{prefix_of(device.value)}/", "/", 1)
            if not self._goes_on(name, view.text_at(position), kind) and len(changed) < _CHANGES_MAX:
                changed.append((name, view.values()[position]))
        return changed

    def _goes_on(self, name: str, content: object, kind: int) -> bool:
        memory, vague = self._memory, self._memory.labels.get(name)
        label = memory.identifiers.get(name) if vague is None else vague
        if label is None or not label.is_routine(str(content)) or (vague is not None and vague.evidence > 0):
            return False
        label.see(label.owner, self._arrived)
        if vague is None:
            self._unchanged_kind = max(self._unchanged_kind, kind)
            memory.note_change_of(label)
        return True

    def _kind_of(self, field: Value) -> int:
        return HUB if field in self._view.outline.devices else kind_of_value(field)

    def _beside(self, field: Value) -> list[Value]:
        return [value for value in self._view.values() if value.name != field.name and field.item in (0, value.item)]

    # Identifiers of equipment, and logins

    def _follow_identifier(self, name: str, field: Value) -> None:
        memory, hints, content = self._memory, self._hints, str(field.value)
        label = memory.identifiers.get(name)
        if label is None:
            if len(memory.identifiers) >= _IDENTIFIERS_MAX or not self._may_grow:
                return
            label = memory.identifiers[name] = Identifier(content)
            label.is_unsaved = True
        if label.is_spent() or (content != label.owner and self._unchanged_kind == EQUIPMENT):
            del memory.identifiers[name]  # it names parts of one device, or things that pass
            memory.labels[name] = VagueLabel(label.owner, not label.is_spent())
            memory.labels[name].see(label.owner, memory.heard)
            memory.is_unsaved = True
            return
        is_device = field in self._view.outline.devices
        beside = [value for value in self._beside(field) if not (is_device and is_named_by(value, field))]
        readings = _readings_in(beside)
        has_new_series = len(readings) > 0 and memory.series.keys().isdisjoint(readings)
        if beside and not label.takes_as_guest(content, has_new_series):
            label.follow(content, self._arrived, self._may_grow)
            address = _address_of(field, self._view.values() + self._view.outline.devices)
            if label.is_proven() and (self._proven is None or len(label.known) > len(self._proven.known)):
                self._proven, memory.apart_by = label, address  # more contents tell more devices apart
            if label.has_prefix:
                hints.apart_by = hints.apart_by or address
            elif content != label.owner:
                hints.unsure_label = field.name
            self._end_passing_names(label, beside if is_device else [field, *beside])
        memory.note_change_of(label)

    def _follow_login(self, login: str) -> None:
        """Logins that send different series on one topic share nothing, and so keep their names."""
        memory, view = self._memory, self._view
        label = memory.logins
        if label is None:
            label = memory.logins = Identifier(login)
            label.is_unsaved = True
        if label.is_routine(login):
            label.see(login, self._arrived)
        elif not label.is_spent() and (login == label.owner or _sends_series_of_another(memory, view, login)):
            former = label.owner
            label.follow(login, self._arrived, self._may_grow)
            memory.is_apart_by_login = label.is_proven()
            if label.has_prefix and not self._hints.apart_by:
                self._hints.login = login
            self._end_passing_names(label, view.values())
            if label.owner != former:
                for series in memory.series.values():
                    series.login = login if series.login == former else series.login
        memory.note_change_of(label)

    def _end_passing_names(self, label: Identifier, values: list[Value]) -> None:
        """End the names that a replacement had while it was a newcomer."""
        if label.has_new_owner and not self._hints.ended:
            self._hints.ended = [f"{prefix_of(label.owner)}/{value.name}" for value in values[:NAMES_MAX]]

    # Vague labels, and the codes of parts

    def _follow_other_labels(self, changed: list[tuple[str, Value]]) -> None:
        memory, hints = self._memory, self._hints
        for name, field in changed:
            label = None if name in memory.identifiers else self._vague_label(name, field)
            if label is None:
                continue
            content, kind = str(field.value), self._kind_of(field)
            has_changed = content != label.content
            is_nested = object_of(field.name) != ""
            is_same_device = is_nested and kind < HUB and self._unchanged_kind == EQUIPMENT
            label.is_telling = label.is_telling and (kind >= HUB or self._unchanged_kind != EQUIPMENT)
            if kind != PART and not is_same_device and not _STATE.fullmatch(content):
                self._weigh(label, field)
                is_simultaneous = has_changed and field.shift > 0
                if is_simultaneous and _readings_in(self._described_by(field)) and not self._is_part(field):
                    label.take_as_likely()  # one device has one reading at a time
            label.see(content, self._arrived)
            label.settle(self._arrived)
            memory.note_change_of(label)
            if label.doubts(content):
                hints.doubt(field.name, is_nested)
            elif label.evidence == 0 and _names_new_part(label, field, kind, has_changed or memory.hints.part != ""):
                is_rejected = any(value.quality != GOOD for value in self._view.values())
                hints.part = field.name if is_rejected else hints.part

    def _vague_label(self, name: str, field: Value) -> VagueLabel | None:
        memory = self._memory
        if name not in memory.labels and len(memory.labels) < _VAGUE_LABELS_MAX and self._may_grow:
            is_passing = self._is_part(field) or UUID.fullmatch(str(field.value)) is not None
            is_telling = self._kind_of(field) >= VAGUE and not is_passing
            memory.labels[name] = VagueLabel(str(field.value), is_telling)
        return memory.labels.get(name)

    def _weigh(self, label: VagueLabel, field: Value) -> None:
        content = str(field.value)
        is_first = label.messages == 0 and label.is_telling
        if not (is_first or content != label.content) or not label.makes_room_for(
            content, self._arrived, self._may_grow
        ):
            return
        folder = object_of(field.name)
        beside = self._described_by(field)
        if beside:
            lacks_last_readings = label.messages > 1 or (label.messages == 1 and label.changes == 0)
            if lacks_last_readings and self._before is None:
                self._before = self._arrival.values_before(self._memory)
            before = self._before or []
            last = [value for value in before if value.name != field.name and is_within(value.name, folder)]
            label.weigh(content, _readings_in(beside), _readings_in(last), self._arrived)

    def _described_by(self, field: Value) -> list[Value]:
        folder = object_of(field.name)
        within = [value for value in self._beside(field) if is_within(value.name, folder)]
        return [value for value in within if not is_about_reception(value.name)]

    def _is_part(self, field: Value) -> bool:
        """A serial number beside the verdict of a test is that of the part."""
        if SERIALS.isdisjoint(words_of(field.name)):
            return False
        return any(not _VERDICTS.isdisjoint(words_of(name)[-1:]) for name in self._view.names())


def _names_new_part(label: Turns, field: Value, kind: int, has_changed: bool) -> bool:
    """A serial number that stays is the device's, and a whole number in that field may count the messages."""
    if kind == PART:
        return has_changed or label.changes + label.messages == 1
    return has_changed and isinstance(field.value, str) and not SERIALS.isdisjoint(words_of(field.name))


def question_about_split(memory: Memory, view: View) -> DeviceQuestion | None:
    """An earlier release has also split topics by fields that name no equipment. ``view`` has the prefixes."""
    labels = labels_in(view.values(), memory.apart_by)
    field = next(iter(labels.values()), None)
    if field is None or labels_in(view.outline.devices, memory.apart_by) or kind_of(field.address(), True) >= HUB:
        return None
    return DeviceQuestion(labels[0].address() if 0 in labels else memory.apart_by.rpartition("/")[2], is_split=True)


def end_plain_series(memory: Memory, view: View, hints: Hints) -> None:
    """After a split, the series without a prefix must not keep a good last value. ``view`` has the new names.

    The next messages end the series that do not fit into one hint.
    """
    addresses = [value.address() for value in view.values() if value.prefix]
    if not addresses:
        return
    names = [name for name, series in memory.series.items() if series.is_shared() and not series.is_ended]
    hints.ended = names[:NAMES_MAX]
    for name in hints.ended:
        memory.series[name].is_ended = True
    if len(names) <= NAMES_MAX:
        unknown = [address for address in dict.fromkeys(addresses) if address not in memory.series]  # for lack of room
        hints.ended = [*names, *unknown][:NAMES_MAX]
        memory.has_plain_series, memory.is_unsaved = False, True


def take_series_as_plain(memory: Memory) -> None:
    """Take note that the messages so far were stored without any prefix."""
    for name, series in list(memory.series.items()):
        series.is_ended = False
        address = name[series.address_at :]
        if memory.is_split() and address not in memory.series:
            memory.add_series(address)
    memory.has_plain_series = memory.is_unsaved = True


def _address_of(field: Value, values: list[Value]) -> str:
    """Return the label's key, which then applies in every folder. If that would find another field, return its name."""
    key = field.name.rpartition("/")[2]
    labels = labels_in(values, key)
    found = labels.get(0) or labels.get(field.item)
    return key if found is not None and found.name == field.name else field.name


def _readings_in(values: list[Value]) -> Readings:
    readings: Readings = {}
    for value in values:
        number = value.charted()
        if isinstance(number, (int, float)) and traits_of(value.name).is_measurement:
            is_clock = min(abs(number - value.time), abs(1000 * number - value.time)) < DAY_MS  # it always runs on
            if not is_clock:
                readings[value.name] = float(number)
        if len(readings) == _READINGS_MAX:
            break
    return readings


def note_login(memory: Memory, view: View, login: str) -> None:
    """Remember who has first sent each series."""
    if login and view.is_whole and not memory.is_split():
        for value in view.notable:
            series = memory.series.get(value.name)
            if series is not None and not series.login:
                series.login = login


def _sends_series_of_another(memory: Memory, view: View, login: str) -> bool:
    for name in view.names():
        series = memory.series.get(name)
        if series is not None and series.login and series.login != login:
            return True
    return False
