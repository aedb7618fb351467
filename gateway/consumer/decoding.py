"""Decode payloads as bytes, text, JSON, Sparkplug B, dataclasses or pydantic models, or with any function."""

import dataclasses
import functools
import json
import types
from collections.abc import Callable, Mapping
from typing import Annotated, Any, Final, Literal, Union, cast, get_args, get_origin, get_type_hints

from gateway.common.util.type_aliases import substituted, type_arguments, unaliased
from gateway.consumer.source import DeclarationError
lazy from sparkplug import payload as sparkplug_payload  # protobuf is large
lazy from sparkplug.model import PayloadError

type Decode = type[Any] | types.ModuleType | Callable[[bytes], Any] | Literal["bytes", "json", "sparkplug"]
"""``bytes``, ``str``, ``int``, ``float``, a dataclass, a pydantic model, a function of the payload, ``"json"`` or
``"sparkplug"``, for which the modules ``json`` and ``sparkplug`` stand too."""

_PLAIN: Final = (str, int, float, bool, bytes, dict, list)


class DecodeError(Exception):
    """The payload does not have the format that the handler declared."""


def decoder(decode: Decode) -> Callable[[bytes], Any] | None:
    """Return the function that decodes a payload, or None for raw bytes. Raises DeclarationError.

    A built-in decoder raises DecodeError; a custom function raises its own exceptions.
    """
    decode = _bare(decode)
    name = decode.__name__ if isinstance(decode, types.ModuleType) else decode
    if name == "bytes" or name is bytes:
        return None
    if name is str:
        return _text
    if decode is int or decode is float:
        return _number(decode)
    if name == "json":
        return _json
    if name == "sparkplug":
        return _sparkplug()
    if isinstance(decode, type) or _is_dataclass(decode):
        return _model(decode)
    if callable(decode) and get_origin(decode) is None:
        return cast(Callable[[bytes], Any], decode)
    raise DeclarationError(
        f'decode={decode!r}: expected bytes, str, int, float, "json", "sparkplug", a model class or a function'
    )


def _text(payload: bytes) -> str:
    try:
        return payload.decode()
    except UnicodeDecodeError as error:
        raise DecodeError(f"not UTF-8: {error}") from None


def _number(kind: Callable[[bytes], float]) -> Callable[[bytes], Any]:
    def decode(payload: bytes) -> Any:
        try:
            return kind(payload)
        except ValueError:
            raise DecodeError(f"not a number: {_shown(payload)}") from None

    return decode


def _json(payload: bytes) -> Any:
    try:
        return json.loads(payload)
    except (ValueError, RecursionError) as error:
        raise DecodeError(f"not JSON: {error}") from None


def _sparkplug() -> Callable[[bytes], Any]:
    def decode(payload: bytes) -> Any:
        try:
            return sparkplug_payload.decode(payload)
        except PayloadError as error:
            raise DecodeError(f"not a Sparkplug payload: {error}") from None

    return decode


def _model(model: Any) -> Callable[[bytes], Any]:
    validate = getattr(model, "model_validate_json", None)
    if validate is not None:
        return _validated(validate)
    if not _is_dataclass(model):
        raise DeclarationError(
            f"decode={model.__name__}: expected a dataclass, a pydantic model or a function of the payload"
        )

    def decode(payload: bytes) -> Any:
        try:
            return _object(model, _json(payload), model.__name__)
        except RecursionError:  # a recursive type allows any depth
            raise DecodeError(f"{model.__name__}: nested too deeply") from None

    return decode


def _validated(validate: Callable[[bytes], Any]) -> Callable[[bytes], Any]:
    def decode(payload: bytes) -> Any:
        try:
            return validate(payload)
        except ValueError as error:  # pydantic's errors are ValueErrors
            raise DecodeError(str(error)) from None

    return decode


def _bare(kind: Any) -> Any:
    """Remove what only names or marks a type: aliases, ``NewType``, ``Annotated`` and ``Final``."""
    kind = unaliased(kind)
    return _bare(get_args(kind)[0]) if get_origin(kind) in (Annotated, Final) else kind


def _is_dataclass(kind: Any) -> bool:
    """A generic one may have arguments, as in ``Sample[float]``."""
    model = get_origin(kind) or kind
    return isinstance(model, type) and dataclasses.is_dataclass(model)


@functools.lru_cache
def _field_types(kind: Any) -> dict[str, Any]:
    """Return the type of each field of a dataclass, with the type arguments that it and its bases were given."""
    model, arguments = get_origin(kind) or kind, type_arguments(kind)
    hints = get_type_hints(model)
    for base in filter(_is_dataclass, reversed(types.get_original_bases(model))):
        hints |= {name: hint for name, hint in _field_types(base).items() if name not in model.__annotations__}
    return {name: substituted(hint, arguments) for name, hint in hints.items()}


def _object(kind: Any, given: object, where: str) -> Any:
    if not isinstance(given, Mapping):
        raise DecodeError(f"{where}: expected an object, not {_shown(given)}")
    model, hints = get_origin(kind) or kind, _field_types(kind)
    values: dict[str, Any] = {}
    for field in dataclasses.fields(model):
        if field.name in given and field.init:
            values[field.name] = _value(hints[field.name], given[field.name], f"{where}.{field.name}")
    try:
        return model(**values)
    except (TypeError, ValueError) as error:  # a field is missing, or its own check says no
        raise DecodeError(f"{where}: {error}") from None


def _value(kind: Any, given: object, where: str) -> Any:
    """Convert the JSON value ``given`` to ``kind``. Types that JSON lacks are left unchanged."""
    kind = _bare(kind)
    origin, inner = get_origin(kind), get_args(kind)
    if origin is Union:
        return _one_of(inner, given, where)
    if _is_dataclass(kind):
        return _object(kind, given, where)
    if origin is list and inner and isinstance(given, list):
        return [_value(inner[0], item, f"{where}[{i}]") for i, item in enumerate(given)]
    if origin is dict and inner and isinstance(given, dict):
        return {key: _value(inner[1], item, f"{where}[{key!r}]") for key, item in given.items()}
    if origin is Literal and given not in inner:
        raise DecodeError(f"{where}: expected one of {', '.join(map(repr, inner))}, not {_shown(given)}")
    plain = origin or kind
    if plain is float and isinstance(given, int) and not isinstance(given, bool):
        return float(given)
    fits = isinstance(given, plain) and not (plain is int and isinstance(given, bool)) if plain in _PLAIN else True
    if plain is type(None):
        fits = given is None
    if not fits:
        raise DecodeError(f"{where}: expected {getattr(kind, '__name__', kind)}, not {_shown(given)}")
    return given


def _one_of(kinds: tuple[Any, ...], given: object, where: str) -> Any:
    error = DecodeError(f"{where}: {_shown(given)} matches none of the allowed types")
    for kind in kinds:
        try:
            return _value(kind, given, where)
        except DecodeError as reason:
            error = reason if _bare(kind) is not type(None) else error
    raise error


def _shown(given: object) -> str:
    text = repr(given)
    return text if len(text) <= 40 else f"{text[:37]}..."
