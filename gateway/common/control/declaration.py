"""What makes a control command known to the type checker. Nothing here is checked at run time."""

from collections.abc import Callable
from typing import Any


class Call[Result](dict[str, Any]):
    """A request as it is sent, such as ``{"cmd": "session", "client_id": "press"}``."""


class Command[**Arguments, Result](str):
    """A command's name as it is sent."""

    def call(self, /, *_: Arguments.args, **arguments: Arguments.kwargs) -> Call[Result]:
        return Call(cmd=str(self), **arguments)


def command[**Arguments, Result](signature: Callable[Arguments, Result]) -> Command[Arguments, Result]:
    """Declare a command by a function without a body, which has only keyword arguments."""
    return Command(signature.__name__)


def form_of[**Arguments, Result](name: str) -> Callable[[Callable[Arguments, Result]], Command[Arguments, Result]]:
    """Declare one form of a command whose result depends on which arguments it gets."""
    return lambda signature: Command(name)
