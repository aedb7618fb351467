"""Declare groups of options once, such as ``--config``, ``--data-dir`` and ``--json`` for managing a gateway."""

import dataclasses
import functools
import inspect
from collections.abc import Callable
from typing import Concatenate

import typer

from gateway.cli.common.options import ConfigOption, DataDirOption
from gateway.cli.common.remote import Remote
from gateway.cli.common.target import Local, gateway_at
from gateway.cli.common.terminal import JsonOption, json_text, say
from gateway.manage.operation import Operation

type Command = Callable[..., None]


@dataclasses.dataclass
class Invocation:
    """The common options of one run of a command, and the local or remote gateway that they select."""

    config: ConfigOption = None
    data_dir: DataDirOption = None
    as_json: JsonOption = False

    @functools.cached_property
    def gateway(self) -> Local | Remote:
        return gateway_at(self.config, self.data_dir)

    def call[**P, R](self, operation: Operation[P, R], /, *args: P.args, **kwargs: P.kwargs) -> R:
        return self.gateway.call(operation, *args, **kwargs)

    def say(self, line: str, /, **facts: object) -> None:
        """Print the result as a line of text, or with --json as an object."""
        say(self.as_json, line, **facts)

    def printed_json(self, result: object) -> bool:
        """Print the result if --json was given, and tell whether it was."""
        if self.as_json:
            typer.echo(json_text(result, indent=2))
        return self.as_json


def with_options[**P, R](group: Callable[..., R]) -> Callable[[Callable[Concatenate[R, P], None]], Command]:
    """Give a command the parameters of ``group`` as options; its first parameter gets the result of ``group``.

    The help lists them after the function's own, but before its keyword-only ones.
    """

    def decorate(function: Command) -> Command:
        common = inspect.signature(group).parameters

        @functools.wraps(function)
        def run(*others: object, **given: object) -> None:
            function(group(**{name: given.pop(name) for name in common}), *others, **given)

        _, *own = inspect.signature(function).parameters.values()
        set_parameters(run, [*own, *common.values()])
        return run

    return decorate


def set_parameters(function: Command, parameters: list[inspect.Parameter]) -> None:
    """Set the parameters from which Typer makes a command's arguments and options."""
    ordered = sorted(parameters, key=lambda parameter: parameter.kind)
    vars(function)["__signature__"] = inspect.Signature(ordered)
    function.__annotations__ = {parameter.name: parameter.annotation for parameter in ordered}


def command[**P](
    app: typer.Typer | None = None, name: str | None = None
) -> Callable[[Callable[Concatenate[Invocation, P], None]], Command]:
    """Make a command of a function whose first parameter is the Invocation, and add it to ``app`` if that is given."""
    declare = with_options(Invocation)
    return declare if app is None else lambda function: app.command(name)(declare(function))
