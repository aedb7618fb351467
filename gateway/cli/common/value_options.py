"""The options with which commands read payloads as values."""

import functools
import inspect
from collections.abc import Callable
from typing import Annotated, Any, Final

import typer

from gateway.cli.common.command import Command
from gateway.common.base.value_options import Options
from gateway.common.errors import UsageError
from gateway.common.settings.groups.values import KEYS, VALUES, Given
from gateway.values.doubts import PLACEHOLDERS

_PANEL: Final = "Reading values"


def with_value_options(help: str = "") -> Callable[[Command], Command]:
    """Replace a command's parameter ``values`` by the reader's options, and by ``--values`` if that has a ``help``.

    The command gets the value of the settings key, or None if no option was given. It may declare an option itself.
    """

    def decorate(function: Command) -> Command:
        signature = inspect.signature(function)
        names = [name for name in KEYS if name not in signature.parameters]

        @functools.wraps(function)
        def run(*arguments: Any, values: bool | None = None, **others: Any) -> None:
            given = {name: value for name in names if (value := others.pop(name, None))}
            function(*arguments, values=_checked(values, given), **others)

        parameters = [parameter for parameter in signature.parameters.values() if parameter.name != "values"]
        if help:
            switch = typer.Option("--values/--no-values", help=help, show_default=False, rich_help_panel=_PANEL)
            parameters.append(_parameter("values", bool | None, switch, None))
        for name in names:
            key = KEYS[name]
            placeholder = None if key.default is False else PLACEHOLDERS.get(name, "FIELD")
            option = typer.Option(_flag(name), help=key.help, metavar=placeholder, rich_help_panel=_PANEL)
            parameters.append(_parameter(name, type(key.default), option, key.default))
        vars(run)["__signature__"] = signature.replace(parameters=parameters)
        run.__annotations__ = {parameter.name: parameter.annotation for parameter in parameters}
        return run

    return decorate


def options_of(values: Given | None) -> Options | None:
    """Return the reader's options, or None if payloads are not to be read."""
    return VALUES.parse(False if values is None else values)


def merged_values(stored: object, given: Given) -> Given | None:
    """Return the new key ``values`` of a row. Options that are not given stay, and --no-values removes the key."""
    if given and isinstance(stored, dict):
        return stored | given if isinstance(given, dict) else stored
    return given or None


def _parameter(name: str, kind: object, option: object, default: object) -> inspect.Parameter:
    return inspect.Parameter(name, inspect.Parameter.KEYWORD_ONLY, default=default, annotation=Annotated[kind, option])


def _flag(name: str) -> str:
    return "--" + name.replace("_", "-")


def _checked(switch: bool | None, given: dict[str, Any]) -> Given | None:
    for name, value in given.items():
        if switch is False:
            raise UsageError(f"{_flag(name)} does not apply with --no-values")
        try:
            KEYS[name].kind.parse(value)
        except ValueError:
            raise UsageError(f"{_flag(name)} {value}: expected {KEYS[name].kind.allowed}") from None
    return given or switch
