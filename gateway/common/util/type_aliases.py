"""See through the names that an annotation gives to a type."""

import functools
import sys
from collections.abc import Mapping
from types import SimpleNamespace
from typing import Any, NewType, TypeAliasType, TypeVar, get_args, get_origin, get_type_hints


def unaliased(kind: Any) -> Any:
    """Return the type that a ``type`` alias or a ``NewType`` stands for, and any other type as it is.

    Aliases inside the result remain, since they may be recursive.
    """
    if isinstance(kind, NewType):
        return unaliased(kind.__supertype__)
    alias = get_origin(kind) or kind
    if isinstance(alias, TypeAliasType):
        return unaliased(substituted(_value_of(alias), type_arguments(kind)))
    return kind


def type_arguments(kind: Any) -> dict[Any, Any]:
    """Map the type parameters of a generic alias or class to its arguments, or to their defaults."""
    parameters = getattr(get_origin(kind) or kind, "__parameters__", ())
    defaults = {parameter: parameter.__default__ for parameter in parameters if parameter.has_default()}
    return defaults | dict(zip(parameters, get_args(kind), strict=False))


def substituted(kind: Any, arguments: Mapping[Any, Any]) -> Any:
    """Replace the type parameters in ``kind`` by their arguments."""
    if isinstance(kind, TypeVar):
        return arguments.get(kind, kind)
    if arguments and get_origin(kind) and getattr(kind, "__parameters__", ()):
        return kind[tuple(arguments.get(parameter, parameter) for parameter in kind.__parameters__)]
    return kind


@functools.lru_cache
def _value_of(alias: TypeAliasType) -> Any:
    """Evaluate the value like an annotation, so that quoted names and ``None`` become types."""
    annotated = SimpleNamespace(__annotations__={"value": alias.__value__}, __type_params__=alias.__type_params__)
    module = sys.modules.get(alias.__module__ or "")
    return get_type_hints(annotated, vars(module) if module else {}, include_extras=True)["value"]
