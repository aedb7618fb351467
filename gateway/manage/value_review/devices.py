"""Find fields that look like the name of a device, but are in neither the topic nor the names."""

import re
from typing import Final

from gateway.manage.value_review.fields import (
    ASSET_WORDS,
    DEVICE_WORDS,
    THING_WORDS,
    Leaf,
    is_in_topic,
    readings_beside,
)
from gateway.values import roles
from gateway.values.model import Result
from gateway.values.roles import DEVICE, words_of
from gateway.values.scalars import (
    is_number,
)

_DEVICE_ID_CHARS_MIN: Final = 4  # a shorter id is more likely that of a channel
_ENVELOPE_KEYS: Final = ("data", "message", "msg", "payload", "body", "params")
_SENDER_KEYS: Final = ("src", "hwid", "did")
_VAGUE_SENDER_KEYS: Final = ("source", "target", "sender", "from")
_DESIGNATION: Final = re.compile(r"(?=.*\d)[A-Za-z][\w.:-]{0,30}")
_HARDWARE_ADDRESS: Final = re.compile(r"[0-9A-Fa-f]{2}(?::[0-9A-Fa-f]{2}){3,7}")


def review_devices(devices: list[Leaf], topic: str, has_id_in_topic: bool, result: Result) -> None:
    """A gateway's name in the topic does not tell apart the devices in a list that it relays."""
    unnamed = [leaf for leaf in devices if not _tells_devices_apart(leaf, topic, result)]
    relayed = [leaf for leaf in unnamed if _is_relayed(leaf, devices)]
    is_one_named = len(unnamed) < len(devices) or (has_id_in_topic and all(leaf.path == leaf.key for leaf in devices))
    for leaf in sorted(relayed if is_one_named else unnamed, key=_unlikeliness):
        result.doubt("device_name").concerns(leaf.path).suggest("device_field", leaf.address())


def _is_relayed(leaf: Leaf, devices: list[Leaf]) -> bool:
    """Tell whether a list's items name different devices beside their own readings."""
    if not leaf.in_list or not leaf.is_value or not (leaf.is_beside_value() or readings_beside(leaf)):
        return False
    return any(other.path == leaf.path and other.content != leaf.content for other in devices)


def _unlikeliness(leaf: Leaf) -> tuple[bool, bool, bool, bool]:
    is_unusual = leaf.role.kind != DEVICE and not is_hardware_address(leaf)
    return leaf.is_transient or leaf.never_returns, leaf.in_list, is_unusual, leaf.path.lower() == "id"


def _tells_devices_apart(leaf: Leaf, topic: str, result: Result) -> bool:
    """Tell whether a device's name is in the topic, or in the names of the readings."""
    if is_in_topic(leaf, topic):
        return True
    if leaf.is_value:
        return False
    label = str(leaf.content).strip("/")
    return "/" not in leaf.address() or all(label in value.name for value in result.values if is_number(value.value))


def is_hardware_address(leaf: Leaf) -> bool:
    return leaf.role.key in ("addr", "address") and _HARDWARE_ADDRESS.fullmatch(str(leaf.content)) is not None


def names_a_device(leaf: Leaf) -> bool:
    if is_hardware_address(leaf):
        return True
    if leaf.role.kind == DEVICE or not DEVICE_WORDS.isdisjoint([*leaf.words, roles.plain(leaf.key)]):
        return True
    is_envelope_id = leaf.path.lower() == "id" and any(
        isinstance(sibling, (list, tuple)) for sibling in leaf.siblings.values()
    )
    if leaf.is_value and leaf.path.lower() in _VAGUE_SENDER_KEYS and isinstance(leaf.content, str):
        return _DESIGNATION.fullmatch(leaf.content) is not None  # unlike "mains" or "80 °C"
    if leaf.is_value and (is_envelope_id or leaf.path.lower() in _SENDER_KEYS) and isinstance(leaf.content, str):
        return not is_number(leaf.content)
    if leaf.in_list or not leaf.words or leaf.words[-1] not in ("id", "name", "no", "uid", "uuid"):
        return False
    if leaf.key.lower() == "id" and ("model" in leaf.siblings or _is_id_within_envelope(leaf)):
        return True
    return not THING_WORDS.isdisjoint(words_of(leaf.path)) or leaf.path.lower() == "source/id"


def names_an_asset(leaf: Leaf) -> bool:
    """Tell whether a field such as "pump_id" is beside readings. It may stand in for the name of a device."""
    if leaf.in_list or not leaf.is_value or len(leaf.words) < 2:
        return False
    return leaf.words[-1] == "id" and leaf.words[-2] in ASSET_WORDS and len(readings_beside(leaf)) > 0


def _is_id_within_envelope(leaf: Leaf) -> bool:
    """Tell whether an id is beside the readings in an object such as "data", and is too long to number a channel."""
    is_in_envelope = leaf.path.lower().rpartition("/")[0] in _ENVELOPE_KEYS
    has_usual_length = len(str(leaf.content)) >= _DEVICE_ID_CHARS_MIN
    return leaf.is_value and is_in_envelope and has_usual_length and len(readings_beside(leaf)) > 0
