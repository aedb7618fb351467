"""Derive the options of a command from the keys of a row, such as ``[[input]]``."""

import inspect
import json
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Annotated, Any, Final

import typer

from gateway.common.settings.kinds import Choice, Duration, FilePath, Size
from gateway.common.settings.presentation import Option
from gateway.common.settings.row_kinds import Key

type Keys = dict[str, Any]
"""The keys whose options were given, with TOML values. None restores a default, and a file is a Path."""

_METAVARS: Final[dict[type, str]] = {Duration: "DURATION", Size: "SIZE", FilePath: "FILE"}


def key_options(keys: Mapping[str, Key], *, changes: bool = False, typed: bool = False) -> Callable[..., Keys]:
    """Return a group for ``with_options``, with an option for each key that has one.

    The options take text, of which '' stands for the default. If they are ``typed``, they have the types and defaults
    of their keys instead: one that has its default counts as not given, and one without a default is required.
    ``changes`` is for an existing row.
    """
    parameters = {name: _parameter(name, key, key.option, changes, typed) for name, key in keys.items() if key.option}

    def given_keys(**values: object) -> Keys:
        given = {name: value for name, value in values.items() if value != parameters[name].default}
        return {
            name: None if value == "" and not typed else _toml_value(keys[name], value) for name, value in given.items()
        }

    vars(given_keys)["__signature__"] = inspect.Signature(list(parameters.values()))
    return given_keys


def without_empty(keys: Keys) -> Keys:
    """Return the keys of a new row, which has no default to restore."""
    return {name: value for name, value in keys.items() if value is not None}


def key_rows(keys: Keys) -> list[tuple[str, str]]:
    """Return the rows that show keys in a table, without the name."""
    return [
        (name, value if isinstance(value, str) else json.dumps(value, ensure_ascii=False))
        for name, value in keys.items()
        if name != "name"
    ]


def files_in(keys: Keys) -> dict[str, Path | None]:
    """Return the files that must be copied to the gateway."""
    return {name: value for name, value in keys.items() if isinstance(value, Path)}


def _toml_value(key: Key, value: object) -> object:
    return key.kind.from_text(value) if isinstance(value, str) else value


def _parameter(name: str, key: Key, option: Option, changes: bool, typed: bool) -> inspect.Parameter:
    flag = name.replace("_", "-")
    help = option.help or key.plain_help
    if changes and option.help_to_change:
        help = option.help_to_change
    value_type: Any = str
    default: object = None
    flags = (f"--{flag}",)
    if key.json_type is bool:
        value_type, flags = bool, (f"--{flag}/--no-{flag}",)
    elif isinstance(key.kind, FilePath):
        value_type = Path
    elif typed:
        value_type = int if key.json_type is int else str
        if key.default is None:
            default = ...  # typer's mark of a required option
        elif key.default_text:
            default = value_type(key.default_text)
    elif key.default_text:
        help += f" Default: {key.default_text}."
    declared = typer.Option(
        *(option.flags or flags),
        metavar=option.metavar or _metavar(key),
        help=help,
        rich_help_panel=key.only_for or None,
        show_default=default is not None,
    )
    annotation = Annotated[value_type | None, declared]
    return inspect.Parameter(name, inspect.Parameter.POSITIONAL_OR_KEYWORD, default=default, annotation=annotation)


def _metavar(key: Key) -> str | None:
    if isinstance(key.kind, Choice):
        return "|".join(key.kind.words)
    return _METAVARS.get(type(key.kind))
