"""The options with which commands read payloads as values."""

import functools
import inspect
from collections.abc import Callable
from typing import Annotated, Any, Final, NamedTuple

import typer

from gateway.cli.common.command import Command, set_parameters
from gateway.common.base.value_options import Options
from gateway.common.errors import UsageError
from gateway.common.settings.groups.values import KEYS, VALUES, Given
from gateway.values.doubts import PLACEHOLDERS

_PANEL: Final = "Reading values"


class ValueChanges(NamedTuple):
    """What a ``set`` command was given for the key ``values``."""

    added: Given | None  # as an ``add`` command gets it
    cleared: list[str]  # the options that return to their defaults

    def applied_to(self, stored: object) -> Given:
        """Return the new value of the key. Options that are not given stay."""
        if self.added is False or not (self.added or stored):
            return False
        options = options_table(stored) | options_table(self.added)
        return {name: value for name, value in options.items() if name not in self.cleared} or True


def options_table(values: object) -> dict[str, object]:
    """Return the options in a value of the key, which may also be true or false."""
    return values if isinstance(values, dict) else {}


def with_value_options(help: str = "", changes: bool = False) -> Callable[[Command], Command]:
    """Replace a command's parameter ``values`` by the reader's options, and by ``--values`` if that has a ``help``.

    The command gets the value of the settings key, or None if no option was given. It may declare an option itself.
    With ``changes``, it gets ``ValueChanges``, and ``''`` or ``--no-OPTION`` clears an option.
    """

    def decorate(function: Command) -> Command:
        signature = inspect.signature(function)
        names = [name for name in KEYS if name not in signature.parameters]

        @functools.wraps(function)
        def run(*arguments: Any, values: bool | None = None, **others: Any) -> None:
            given = {name: value for name in names if (value := others.pop(name, None)) is not None}
            added = _checked(values, {name: value for name, value in given.items() if value})
            if changes and (given or values is not None):
                cleared = [name for name, value in given.items() if not value]
                function(*arguments, values=ValueChanges(added, cleared), **others)
            else:
                function(*arguments, values=added, **others)

        parameters = [parameter for parameter in signature.parameters.values() if parameter.name != "values"]
        if help:
            switch = typer.Option("--values/--no-values", help=help, rich_help_panel=_PANEL)
            parameters.append(_parameter("values", bool | None, switch, None))
        parameters += [_option(name, changes) for name in names]
        set_parameters(run, parameters)
        return run

    return decorate


def options_of(values: Given | None) -> Options | None:
    """Return the reader's options, or None if payloads are not to be read."""
    return VALUES.parse(False if values is None else values)


def _option(name: str, changes: bool) -> inspect.Parameter:
    key, flag = KEYS[name], _flag(name)
    is_switch = key.default is False
    if is_switch and changes:
        flag += "/" + _flag(f"no_{name}")
    placeholder = None if is_switch else PLACEHOLDERS.get(name, "FIELD")
    option = typer.Option(flag, help=key.help, metavar=placeholder, rich_help_panel=_PANEL)
    return _parameter(name, type(key.default), option, None if changes else key.default)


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
