"""Declare a command that manages a gateway, with the options ``--config``, ``--data-dir`` and ``--json``."""

import dataclasses
import functools
import inspect
from collections.abc import Callable
from pathlib import Path
from typing import Concatenate, Final, ParamSpec, TypeVar, final

import typer

from gateway.cli.common.options import ConfigOption, DataDirOption
from gateway.cli.common.remote import Remote
from gateway.cli.common.target import Local, gateway_at
from gateway.cli.common.terminal import JsonOption, json_text, say
from gateway.manage.operation import Operation

P = ParamSpec("P")
R = TypeVar("R")

_OPTIONS: Final = (("config", ConfigOption, None), ("data_dir", DataDirOption, None), ("as_json", JsonOption, False))


@final
@dataclasses.dataclass
class Invocation:
    """The common options of one run of a command, and the local or remote gateway that they select."""

    config: Path | None
    data_dir: str | None
    as_json: bool

    @functools.cached_property
    def gateway(self) -> Local | Remote:
        return gateway_at(self.config, self.data_dir)

    def call(self, operation: Operation[P, R], /, *args: P.args, **kwargs: P.kwargs) -> R:
        return self.gateway.call(operation, *args, **kwargs)

    def say(self, line: str, /, **facts: object) -> None:
        """Print the result as a line of text, or with --json as an object."""
        say(self.as_json, line, **facts)

    def printed_json(self, result: object) -> bool:
        """Print the result if --json was given, and tell whether it was."""
        if self.as_json:
            typer.echo(json_text(result, indent=2))
        return self.as_json


def command(
    app: typer.Typer | None = None, name: str | None = None
) -> Callable[[Callable[Concatenate[Invocation, P], None]], Callable[..., None]]:
    """Make a command of a function whose first parameter is the Invocation, and add it to ``app`` if that is given.

    The help lists the common options after the function's own, but before its keyword-only ones.
    """

    def declare(function: Callable[..., None]) -> Callable[..., None]:
        @functools.wraps(function)
        def run(config: Path | None, data_dir: str | None, as_json: bool, **own: object) -> None:
            function(Invocation(config, data_dir, as_json), **own)

        kind = inspect.Parameter.POSITIONAL_OR_KEYWORD
        common = [inspect.Parameter(key, kind, default=default, annotation=type) for key, type, default in _OPTIONS]
        _, *own = inspect.signature(function).parameters.values()
        parameters = sorted([*own, *common], key=lambda one: one.kind)
        vars(run)["__signature__"] = inspect.Signature(parameters)
        run.__annotations__ = {one.name: one.annotation for one in parameters}
        return run if app is None else app.command(name)(run)

    return declare
