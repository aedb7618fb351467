"""Find out whose readings a message has, if several devices may take turns on its topic.

A field that tells the devices apart is preferred to their logins. Once either is proven, it precedes the names of all
of them for good. ``labels`` has the rules of the proof.
"""

import re
from typing import Final

from gateway.common.base.hints import Hints
from gateway.values.hinted import is_named_by, labels_in, prefix_of
from gateway.values.model import Value
from gateway.values.roles import words_of
from gateway.values.watch.contents import NAMES_MAX
from gateway.values.watch.labels import EQUIPMENT, NO_LABEL, VAGUE, Label
from gateway.values.watch.memory import NAME_CHARS_MAX, NO_ROOM, SERIES_MAX, Memory, traits_of
from gateway.values.watch.view import View

_LABELS_MAX: Final = 16  # of one topic
_SEEN_MAX: Final = 64  # labels of one message
_READINGS_MAX: Final = 24  # that are compared between the contents of a label
_CONTENT_CHARS_MAX: Final = 128
_SERIALS: Final = frozenset(["serial", "sn"])
_VERDICTS: Final = frozenset(["result", "verdict", "judgement", "judgment", "pass", "passed"])
_UUID: Final = re.compile(r"[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}", re.IGNORECASE)


def name_as_proven(memory: Memory, login: str, hints: Hints) -> None:
    hints.apart_by = memory.apart_by
    hints.login = login if memory.is_apart_by_login else ""


def follow_senders(memory: Memory, view: View, login: str, hints: Hints, arrived: int) -> None:
    """``view`` has the names without a prefix. ``login`` is "" if it is not known."""
    _follow_fields(memory, view, hints, arrived)
    if login and not memory.is_split():
        _follow_login(memory, view, login, hints, arrived)
    if memory.is_split():
        name_as_proven(memory, login, hints)
        memory.labels, memory.logins, memory.is_unsaved = {}, None, True
    if hints.apart_by or hints.login:
        hints.unsure_label = ""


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


def _follow_fields(memory: Memory, view: View, hints: Hints, arrived: int) -> None:
    seen = 0
    proven: Value | None = None
    for field in view.notable + view.devices if view.devices else view.notable:
        label = _label_of(memory, field, field in view.devices)
        if label is None or label.is_spent():
            continue
        content = str(field.value)
        if label.is_routine(content):
            label.repeat(arrived)
        elif seen < _SEEN_MAX:
            seen += 1
            _see_field(memory, view, field, label, hints, arrived)
            if label.is_proven and (proven is None or _is_finer(label, memory.labels[proven.name])):
                proven = field
        memory.is_unsaved = memory.is_unsaved or label.is_unsaved
    if proven is not None:
        memory.apart_by = _address_of(proven, view.values() + view.devices)


def _label_of(memory: Memory, field: Value, is_device: bool) -> Label | None:
    """Return None if the value is no label, or if there is no room for another."""
    content = field.value
    is_text = isinstance(content, str) and 0 < len(content) <= _CONTENT_CHARS_MAX
    is_fraction = "." in field.number  # a reading in quotes
    if is_fraction or (not is_text and type(content) is not int):
        return None
    label = memory.labels.get(field.name)
    if label is not None or len(memory.labels) >= _LABELS_MAX or memory.room == NO_ROOM:
        return label
    series = memory.series.get(field.name)
    if field.is_tag or len(field.name) > NAME_CHARS_MAX or (series is None and len(memory.series) >= SERIES_MAX):
        return None
    kind = (traits_of(field.name) if series is None else series.traits).label_kind
    if is_device:
        kind = EQUIPMENT
    if kind == NO_LABEL or (kind == VAGUE and _UUID.fullmatch(str(content))):
        return None
    label = memory.labels[field.name] = Label(kind, str(content))
    return label


def _see_field(memory: Memory, view: View, field: Value, label: Label, hints: Hints, arrived: int) -> None:
    values = view.values()
    beside = [value for value in values if value.name != field.name and field.item in (0, value.item)]
    is_device = field in view.devices
    if is_device:
        beside = [value for value in beside if not is_named_by(value, field)]
    if not beside:
        return
    content, readings = str(field.value), _readings_in(beside)
    if label.takes_as_guest(content, readings, any(name in memory.series for name in readings)):
        return
    label.see(content, readings, arrived)
    if memory.room == NO_ROOM:
        label.forget_oldest()
    if label.is_in_doubt and label.kind == EQUIPMENT:
        hints.apart_by = hints.apart_by or _address_of(field, values + view.devices)
    elif label.is_in_doubt:
        if not _is_tested_part(field, beside):
            hints.unsure_label = field.name
    elif label.has_new_owner and label.kind == EQUIPMENT and not hints.ended:
        hints.ended = _prefixed(label.owner, beside if is_device else [field, *beside])


def _is_tested_part(field: Value, beside: list[Value]) -> bool:
    """A serial number beside the verdict of a test is that of the part, so a new one casts no doubt."""
    if _SERIALS.isdisjoint(words_of(field.name)):
        return False
    return any(not _VERDICTS.isdisjoint(words_of(value.name)[-1:]) for value in beside)


def _is_finer(label: Label, other: Label) -> bool:
    """Of two proven labels, the one with more contents tells more devices apart."""
    if label.contents() != other.contents():
        return label.contents() > other.contents()
    return label.kind > other.kind


def _address_of(field: Value, values: list[Value]) -> str:
    """Return the label's key, which then applies in every folder. If that would find another field, return its name."""
    key = field.name.rpartition("/")[2]
    labels = labels_in(values, key)
    found = labels.get(0) or labels.get(field.item)
    return key if found is not None and found.name == field.name else field.name


def _readings_in(values: list[Value]) -> dict[str, float]:
    readings: dict[str, float] = {}
    for value in values:
        number = value.charted()
        if isinstance(number, (int, float)) and len(value.name) <= NAME_CHARS_MAX:
            if traits_of(value.name).is_measurement:
                readings[value.name] = float(number)
        if len(readings) == _READINGS_MAX:
            break
    return readings


def _prefixed(content: str, values: list[Value]) -> list[str]:
    """Return the names that a replacement had while it was a newcomer."""
    return [f"{prefix_of(content)}/{value.name}" for value in values[:NAMES_MAX]]


def _follow_login(memory: Memory, view: View, login: str, hints: Hints, arrived: int) -> None:
    """Logins that send different series on one topic share nothing, and so keep their names."""
    label = memory.logins
    if label is None:
        label = memory.logins = Label(EQUIPMENT, login)
    if label.is_spent():
        return
    if label.is_routine(login):
        label.repeat(arrived)
    elif login == label.owner or _sends_series_of_another(memory, view, login):
        former = label.owner
        label.see(login, {}, arrived)
        memory.is_apart_by_login = label.is_proven
        if label.is_in_doubt and not hints.apart_by:
            hints.login = login
        if label.has_new_owner and not hints.ended:
            hints.ended = _prefixed(login, view.values())
        if label.owner != former:
            _hand_over(memory, former, login)
    memory.is_unsaved = memory.is_unsaved or label.is_unsaved


def note_login(memory: Memory, view: View, login: str) -> None:
    """Remember who has first sent each series."""
    if login and view.is_whole and not memory.is_split():
        for value in view.notable:
            series = memory.series.get(value.name)
            if series is not None and not series.login:
                series.login = login


def _sends_series_of_another(memory: Memory, view: View, login: str) -> bool:
    for value in view.values():
        series = memory.series.get(value.name)
        if series is not None and series.login and series.login != login:
            return True
    return False


def take_over(memory: Memory, former: str, login: str) -> None:
    """The login to which the settings give a topic is no newcomer there, and continues its series at once."""
    memory.logins, memory.is_unsaved = Label(EQUIPMENT, login), True
    _hand_over(memory, former, login)


def _hand_over(memory: Memory, former: str, login: str) -> None:
    for series in memory.series.values():
        if series.login == former:
            series.login = login
