"""Apply a message's hints to the values that were read from it. A user's option wins over the matching hint.

At this point, a value without a time of its own has the time 0.
"""

from typing import Final

from gateway.common.base.clock_steps import NO_STEPS, Steps, corrected
from gateway.common.base.hints import SENDER, Hints, unpack_hints
from gateway.common.base.stamp import iso8601
from gateway.common.base.value_options import NONE, Options
from gateway.values.json_fields import is_envelope
from gateway.values.model import BAD, GOOD, UNCERTAIN, Result, Value, joined

DEVICE_TIME: Final = "device_time"  # the series that keeps a time which is in doubt
END_REMARK: Final = "the device no longer sends this series"
TIME_REMARK: Final = "the gateway cannot tell what the device's time means"
_PREFIX_CHARS_MAX: Final = 128


def follows_clock(options: Options) -> bool:
    """Tell whether the options leave a time without a zone to the hints."""
    return not (options.arrival_time or options.time_field or options.time_zone)


def clock_steps_of(options: Options) -> Steps:
    """Return the correction of a message's times, unless an option replaces it."""
    hints = unpack_hints(options.hints)
    return hints.clock_steps if _corrects(hints, options) else NO_STEPS


def _corrects(hints: Hints, options: Options) -> bool:
    return follows_clock(options) if hints.is_clock_relative else not options.own_times


def apply_hints(result: Result, hints: Hints, arrived: int, options: Options) -> None:
    if hints.late is None and _corrects(hints, options):
        _correct(result, hints)
    elif follows_clock(options) and arrived:
        _redate(result, hints, arrived)
    if not options.device_field:
        _set_apart(result, hints)
        for field in hints.unsure_fields:
            _doubt(result.values, field, object_of(field))
    if hints.unsure_label == SENDER or (hints.unsure_label and not options.device_field):
        _doubt(result.values, hints.unsure_label, "")
    if hints.hex_codes and not options.quoted_numbers:
        _keep_codes(result.values, set(hints.hex_codes))
    if hints.words and options.no_value != NONE:
        _mark_words(result.values, set(hints.words))
    is_renamed = options.device_field != "" and (hints.apart_by != "" or hints.login != "")  # so nothing has ended
    if hints.ended and not is_renamed:
        _end_series(result, hints.ended, arrived)
    if hints.waited and arrived:
        _backdate(result.values, arrived, hints.waited)


def _backdate(values: list[Value], arrived: int, waited: int) -> None:
    """Only the sender's word tells when a value without a time of its own was taken."""
    for value in values:
        if not value.time:
            value.time = max(arrived - waited, 1)
            value.lower(UNCERTAIN, "it has waited at a gateway that is not admitted")


def redated(time: int, newest: int, arrived: int, late: int) -> int:
    """Move a device's time, so that its ``newest`` one lies ``late`` ms before the arrival. 0 is the arrival itself."""
    age = late + newest - time
    return max(arrived - age, 1) if age else 0


def _redate(result: Result, hints: Hints, arrived: int) -> None:
    """If no value has a time, the date was in a field such as "created_at", and applies to all of them."""
    late = hints.late
    if late is None or not result.values:
        return
    newest = result.newest_time
    _keep_unsure_time(result, hints)
    for value in result.values:
        if value.time or not newest:
            value.time = redated(value.time, newest, arrived, late)
            value.from_device = value.time != 0
            if hints.is_time_unsure:
                value.lower(UNCERTAIN, TIME_REMARK)
    result.has_relative_times = True


def _correct(result: Result, hints: Hints) -> None:
    if len(hints.clock_steps) > 0:
        _keep_unsure_time(result, hints)
    for value in result.values:
        if value.time:
            value.time = max(corrected(value.time, hints.clock_steps), 1)
            if hints.is_time_unsure:
                value.lower(UNCERTAIN, TIME_REMARK)


def _keep_unsure_time(result: Result, hints: Hints) -> None:
    newest = result.newest_time
    if hints.is_time_unsure and newest and all(value.name != DEVICE_TIME for value in result.values):
        _add_own(result, Value(DEVICE_TIME, result.unplaced_times.get(newest) or iso8601(newest), newest, GOOD, ""))


def _add_own(result: Result, value: Value) -> None:
    """Add a value that the message lacks. It is no sign of a further device."""
    value.device = result.values[0].device if result.values else ""
    result.add(value)


def labels_in(values: list[Value], apart_by: str) -> dict[int, Value]:
    """Return the field ``apart_by`` of each list item, and under 0 the one outside the lists. The outermost wins."""
    ending = "/" + apart_by
    labels: dict[int, Value] = {}
    for value in values:
        is_label = type(value.value) is int or (isinstance(value.value, str) and value.value != "")
        if is_label and (value.name == apart_by or value.name.endswith(ending)):
            known = labels.get(value.item)
            if known is None or value.name.count("/") < known.name.count("/"):
                labels[value.item] = value
    return labels


def prefix_of(content: object) -> str:
    return str(content).strip("/")[:_PREFIX_CHARS_MAX] or "_"


def is_named_by(value: Value, device: Value) -> bool:
    """Tell whether a value is within the object of one of ``Outline.devices``, and so has that device in its name."""
    folder = device.name[: device.name.rfind("/") + 1]
    return value.name.startswith(f"{folder}{prefix_of(device.value)}/")


def object_of(field: str) -> str:
    """Return the name of the object that a field describes. An envelope such as "meta" describes what is around it."""
    folder = field.rpartition("/")[0]
    around, _, key = folder.rpartition("/")
    return around if is_envelope(key) else folder


def is_within(name: str, folder: str) -> bool:
    """A tag's value has the name of its object."""
    return not folder or (name.startswith(folder) and name[len(folder) : len(folder) + 1] in ("", "/"))


def _doubt(values: list[Value], field: str, folder: str) -> None:
    for value in values:
        if is_within(value.name, folder):
            value.lower(UNCERTAIN, f"{field} has changed, so this may be another device's reading")


def _set_apart(result: Result, hints: Hints) -> None:
    values, outline = result.values, result.outline
    if hints.login:
        for value in values:
            _add_prefix(value, hints.login, "several logins send on this topic, so the name begins with the login")
        outline.lists = [f"{prefix_of(hints.login)}/{name}" for name in outline.lists]
    elif hints.apart_by:
        labels = labels_in(values + outline.devices, hints.apart_by)
        remark = f"several devices send on this topic, so the name begins with their {hints.apart_by}"
        for value in values:
            label = labels.get(0) or labels.get(value.item)
            if label is not None and not (label in outline.devices and is_named_by(value, label)):
                _add_prefix(value, label.value, remark)
        outline.lists = [f"{prefix_of(labels[0].value)}/{name}" for name in outline.lists] if 0 in labels else []


def _add_prefix(value: Value, content: object, remark: str) -> None:
    value.prefix = prefix_of(content)
    value.name = f"{value.prefix}/{value.name}"
    value.device = f"{value.prefix}/{value.device}" if value.device else value.prefix
    value.remark = value.remark or remark
    if value.element_at:
        value.element_at += len(value.prefix) + 1


def _keep_codes(values: list[Value], names: set[str]) -> None:
    for value in values:
        if value.name in names:
            value.number = ""
            if value.bare_text:
                value.value, value.datatype = value.bare_text, "String"


def _mark_words(values: list[Value], names: set[str]) -> None:
    for value in values:
        if value.name in names and isinstance(value.value, str) and not value.number:
            value.lower(UNCERTAIN, "the device sent a text in place of a number")


def _end_series(result: Result, names: list[str], arrived: int) -> None:
    """The end must be the last row, also if the device's clock is a little ahead."""
    present = {value.name for value in result.values}
    latest = max([value.time for value in result.values], default=0)
    for name in names:
        if name not in present:
            end = Value(joined("", name), None, latest if latest > arrived else 0, BAD, "")
            end.remark = END_REMARK
            _add_own(result, end)
