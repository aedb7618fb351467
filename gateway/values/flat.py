"""Shortcuts for the commonest JSON: one object of readings with perhaps their time, and the tags of inputs.

With the default options, they must give exactly the values that ``structure`` would.
"""

from typing import Any, Final

from gateway.values.model import GOOD, NAME_CHARS_MAX, Result
from gateway.values.roles import NO_ROLE, TIME, usual_role
from gateway.values.scalars import value_of
from gateway.values.times import Clock

_FIELDS_MIN: Final = 5  # a smaller object may be a single tag
_FIELDS_MAX: Final = 250  # a larger one is read in steps
_TAG_KEYS: Final = ["name", "value", "timestamp", "quality", "unit"]  # the last is optional


def read_flat(document: Any, clock: Clock, result: Result) -> bool:
    """Add the values to the result, or return False if the document needs more thought."""
    if not isinstance(document, tuple) or not _FIELDS_MIN <= len(document) <= _FIELDS_MAX:
        return False
    time_key = ""
    given_time: object = None
    key: str
    for key, content in document:
        if isinstance(content, (tuple, list)):
            return False
        role = usual_role(key)
        if role.kind == TIME and not time_key:
            time_key = key
            given_time = content
        elif role is not NO_ROLE or not _is_plain_name(key):
            return False
    time = clock.instant(given_time)
    if time_key and time <= 0:
        return False
    result.shape = "JSON"
    result.work += len(document)
    for key, content in document:
        if key != time_key:
            result.add(value_of(key, content, time, GOOD, ""))
    return True


def is_input_tag(pairs: tuple[tuple[str, Any], ...]) -> bool:
    """Tell whether an object has ``_TAG_KEYS`` in their order, with a good number or boolean as its value."""
    if not len(_TAG_KEYS) - 1 <= len(pairs) <= len(_TAG_KEYS):
        return False
    for at, (key, content) in enumerate(pairs):
        if key != _TAG_KEYS[at]:
            return False
        if key == "name" or key == "unit":
            is_usual = isinstance(content, str) and content != ""
        elif key == "quality":
            is_usual = type(content) is int and content == GOOD
        else:  # the value or the timestamp
            is_usual = isinstance(content, (int, float))
        if not is_usual:
            return False
    return True


def _is_plain_name(key: str) -> bool:
    is_of_mtconnect = key == "dataItemId"
    return 0 < len(key) < NAME_CHARS_MAX and key[0].isalpha() and not key.endswith("/") and not is_of_mtconnect
