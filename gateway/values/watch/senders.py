"""Find out whose readings a message has, if several devices may take turns on its topic.

Only a fact changes a name: a field that names equipment, or else the login. Once either has shown several devices, it
precedes the names of all of them for good. ``guesses`` follows all other labels.
"""

from typing import Final

from gateway.common.base.hints import Hints
from gateway.values.hinted import is_named_by, is_within, labels_in, object_of, prefix_of
from gateway.values.model import Value
from gateway.values.watch.arrival import Arrival
from gateway.values.watch.contents import NAMES_MAX
from gateway.values.watch.guesses import follow_guesses
from gateway.values.watch.label_names import EQUIPMENT, HUB, kind_of
from gateway.values.watch.labels import Change, Labels, readings_in
from gateway.values.watch.memory import NO_ROOM, Memory
from gateway.values.watch.turns import Identifier
from gateway.values.watch.vague_labels import VagueLabel
from gateway.values.watch.view import View

_IDENTIFIERS_MAX: Final = 16  # of one topic


def name_as_proven(memory: Memory, login: str, hints: Hints) -> None:
    hints.apart_by = memory.apart_by
    hints.login = login if memory.is_apart_by_login else ""


def follow_senders(memory: Memory, view: View, arrival: Arrival, login: str, hints: Hints) -> None:
    """``view`` has the names without a prefix. ``login`` is "" if it cannot tell devices apart."""
    labels = Labels(memory, view, arrival.arrived)
    finest = 0  # of two proven identifiers, the one with more contents tells more devices apart
    for change in labels.changes:
        identifier = _identifier_of(memory, view, change, labels.unchanged_kind == EQUIPMENT)
        if identifier is not None:
            _follow_identifier(memory, view, identifier, change, hints, arrival.arrived)
            if identifier.is_proven() and len(identifier.known) > finest:
                finest, memory.apart_by = len(identifier.known), _address_of(change.field, view)
    if login and labels.unchanged_kind < HUB and not finest:
        _follow_login(memory, view, login, hints, arrival.arrived)
    if len(labels.changes) == 0 and not hints.login and not memory.is_apart_by_login:
        return
    if memory.is_split():
        name_as_proven(memory, login, hints)
        hints.unsure_label = ""
        memory.identifiers, memory.logins, memory.labels, memory.is_unsaved = {}, None, {}, True
    elif not hints.apart_by and not hints.login:
        follow_guesses(memory, view, labels, arrival, hints)
    memory.count_labels()


def _identifier_of(memory: Memory, view: View, change: Change, is_same_equipment: bool) -> Identifier | None:
    """A field that names parts of one device, or things that pass, becomes a vague label.

    So does a field that only an earlier release has taken for an identifier.
    """
    identifier = memory.identifiers.get(change.name)
    if identifier is None:
        has_room = len(memory.identifiers) < _IDENTIFIERS_MAX and memory.room != NO_ROOM
        if change.kind >= HUB and change.name not in memory.labels and has_room and _names_sender(view, change):
            identifier = memory.identifiers[change.name] = Identifier(change.content)
            memory.is_unsaved = True
    elif change.kind < HUB or identifier.is_spent() or (is_same_equipment and change.content != identifier.owner):
        del memory.identifiers[change.name]
        label = memory.labels[change.name] = VagueLabel(identifier.owner, not identifier.is_spent())
        label.see(identifier.owner, memory.heard)
        memory.is_unsaved = True
        return None
    return identifier


def _names_sender(view: View, change: Change) -> bool:
    """An object such as "motor" that has readings of its own, beside those of the message, is a part of the sender."""
    folder = object_of(change.field.name)
    inside = {is_within(name, folder) for name in readings_in(change.beside(view))}
    return change.field.item != 0 or len(inside) < 2


def _follow_identifier(memory: Memory, view: View, label: Identifier, change: Change, hints: Hints, now: int) -> None:
    field = change.field
    is_device = field in view.outline.devices
    beside = [value for value in change.beside(view) if not (is_device and is_named_by(value, field))]
    readings = readings_in(beside)
    has_new_series = len(readings) > 0 and memory.knows_all_series and memory.series.keys().isdisjoint(readings)
    if beside and not label.takes_as_guest(change.content, has_new_series):
        label.follow(change.content, now, memory.room != NO_ROOM)
        if label.has_prefix:
            hints.apart_by = hints.apart_by or _address_of(field, view)
        elif change.content != label.owner:
            hints.unsure_label = field.name
        _end_passing_names(label, beside if is_device else [field, *beside], hints)
    memory.note_change_of(label)


def _follow_login(memory: Memory, view: View, login: str, hints: Hints, now: int) -> None:
    """Logins that send different series on one topic share nothing, and so keep their names."""
    label = memory.logins
    if label is None:
        label = memory.logins = Identifier(login)
        memory.is_unsaved = True
    if label.is_routine(login):
        label.see(login, now)
    elif not label.is_spent() and (login == label.owner or _sends_series_of_another(memory, view, login)):
        former = label.owner
        label.follow(login, now, memory.room != NO_ROOM)
        memory.is_apart_by_login = label.is_proven()
        if label.has_prefix and not hints.apart_by:
            hints.login = login
        _end_passing_names(label, view.values(), hints)
        if label.owner != former:
            for series in memory.series.values():
                series.login = login if series.login == former else series.login
    memory.note_change_of(label)


def forget_logins(memory: Memory, view: View, hints: Hints) -> None:
    """Logins tell no devices apart any more, once the topic belongs to a machine."""
    label = memory.logins
    if label is not None:
        if label.has_prefix:
            hints.ended = [f"{prefix_of(label.content)}/{name}" for name in view.names()[:NAMES_MAX]]
        memory.logins, memory.is_unsaved = None, True


def _end_passing_names(label: Identifier, values: list[Value], hints: Hints) -> None:
    """End the names that a replacement had while it was a newcomer."""
    if label.has_new_owner and not hints.ended:
        hints.ended = [f"{prefix_of(label.owner)}/{value.name}" for value in values[:NAMES_MAX]]


def question_about_split(memory: Memory, view: View) -> str | None:
    """An earlier release has also split topics by fields that name no equipment. ``view`` has the prefixes."""
    labels = labels_in(view.values(), memory.apart_by)
    field = next(iter(labels.values()), None)
    if field is None or labels_in(view.outline.devices, memory.apart_by) or kind_of(field.address(), True) >= HUB:
        return None
    return labels[0].address() if 0 in labels else memory.apart_by.rpartition("/")[2]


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


def _address_of(field: Value, view: View) -> str:
    """Return the label's key, which then applies in every folder. If that would find another field, return its name."""
    key = field.name.rpartition("/")[2]
    labels = labels_in(view.values() + view.outline.devices, key)
    found = labels.get(0) or labels.get(field.item)
    return key if found is not None and found.name == field.name else field.name


def _sends_series_of_another(memory: Memory, view: View, login: str) -> bool:
    for name in view.names():
        series = memory.series.get(name)
        if series is not None and series.login and series.login != login:
            return True
    return False
