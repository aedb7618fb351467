"""Complete the typed records that a test gives only in part."""

import functools
import types
import typing
from collections.abc import Mapping, Sequence

from gateway.common.util.type_aliases import unaliased

_hints = functools.cache(typing.get_type_hints)


def whole(kind, given):
    """Return ``given`` with an empty value for each required key that it lacks, also in the records within it."""
    choices = [choice for choice in _choices(kind) if choice is not types.NoneType]
    if len(choices) != 1:
        return given
    [kind] = choices
    if typing.is_typeddict(kind) and isinstance(given, dict):
        hints = _hints(kind)
        missing = {key: _empty(hints[key]) for key in hints if key in kind.__required_keys__ and key not in given}
        return {key: whole(hints.get(key), value) for key, value in given.items()} | missing
    if typing.get_origin(kind) in (list, Sequence) and isinstance(given, list | tuple):
        return type(given)(whole(typing.get_args(kind)[0], row) for row in given)
    return given


def _choices(kind):
    kind = unaliased(kind)
    return tuple(map(unaliased, typing.get_args(kind))) if typing.get_origin(kind) is typing.Union else (kind,)


def _empty(kind):
    if types.NoneType in _choices(kind):
        return None
    kind = _choices(kind)[0]
    if typing.is_typeddict(kind):
        return whole(kind, {})
    plain = {Sequence: list, Mapping: dict}.get(typing.get_origin(kind), typing.get_origin(kind) or kind)
    return plain() if plain in (str, int, float, bool, list, dict) else None
