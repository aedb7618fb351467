"""Derive the arguments of an operation from the keys of a row, such as ``[[collector]]``."""

import inspect
from collections.abc import Mapping
from typing import Annotated, Any

from gateway.common.errors import UsageError, reraised
from gateway.common.settings.entry import RowError
from gateway.common.settings.kinds import Integer, ValueKind
from gateway.common.settings.row_kinds import Key, Unset
from gateway.manage.operation import Range


def key_arguments(keys: Mapping[str, Key], *, changes: bool = False) -> list[inspect.Parameter]:
    """Return an argument for each key, for ``operation``. With ``changes``, null leaves a key as it is."""
    return [_argument(name, key, changes) for name, key in keys.items()]


def range_of(kind: ValueKind) -> Range:
    """Return the bounds of an integer that has both."""
    if not isinstance(kind, Integer) or kind.low is None or kind.high is None:
        raise TypeError(f"{kind.allowed} has no range")
    return Range(kind.low, kind.high)


def changed_keys(keys: Mapping[str, Key], arguments: Mapping[str, object]) -> dict[str, object]:
    """Return the keys that are given. An empty one or a default is None, except for a switch, whose default can vary.

    Raises UsageError for a value that its key does not allow.
    """
    changes: dict[str, object] = {}
    for name, value in arguments.items():
        if value in ("", keys[name].default) and value is not None and not isinstance(value, bool):
            changes[name] = None
        elif value is not None:
            with reraised(RowError, as_=UsageError):
                keys[name].parse(name, value)
            changes[name] = value
    return changes


def _argument(name: str, key: Key, changes: bool) -> inspect.Parameter:
    annotation: Any = key.json_type
    if annotation is int and isinstance(key.kind, Integer) and None not in (key.kind.low, key.kind.high):
        annotation = Annotated[int, range_of(key.kind)]
    default = key.default_text if annotation is str else key.default
    if changes or annotation is bool or isinstance(key.default, Unset):  # the operation may decide a new row's switch
        annotation, default = annotation | None, None
    return inspect.Parameter(name, inspect.Parameter.KEYWORD_ONLY, default=default, annotation=annotation)
