"""The command on Windows and macOS, where no gateway runs."""

import sys
import types
from typing import Final

from gateway.cli.common.terminal import print_error
from gateway.common.errors import NoBrokerError
from gateway.manage.errors import INVALID, Failure
lazy from gateway.manage.gateway import Gateway

_ADVICE: Final = "use --gateway NAME after forebay login"
_WITHOUT_GATEWAY: Final = ("machine.board", "mappings.try", "profiles.list", "profiles.show")
_UNIX_MODULES: Final = ("fcntl", "grp", "pwd", "resource", "termios")
_SYSTEM_MODULES: Final = (*_UNIX_MODULES, "os", "select", "signal", "socket", "time")


def is_linux() -> bool:
    return sys.platform == "linux"


def require_linux() -> None:
    """Raise NoBrokerError unless a gateway can run on this system."""
    if not is_linux():
        raise NoBrokerError(f"no gateway runs on this system: {_ADVICE}")


def require_files(gateway: Gateway, operation: str) -> None:
    """Raise NoBrokerError if a local operation has no settings file or folder to work on.

    The user has then left out --gateway, and would be told that a user was added, although only to a new ./var.
    """
    sources = gateway.sources
    if operation in _WITHOUT_GATEWAY or sources.config or sources.options or sources.sets or gateway.ca_folder:
        return
    if not gateway.data_dir.is_dir():
        require_linux()


def missing_feature(error: Exception) -> Failure | None:
    """Describe the failure of local work that uses a part of Python which only Linux has; None for other errors."""
    if isinstance(error, ModuleNotFoundError):
        is_missing = error.name in _UNIX_MODULES
    elif isinstance(error, AttributeError):
        is_missing = isinstance(error.obj, types.ModuleType) and error.obj.__name__ in _SYSTEM_MODULES
    else:
        return None
    if not is_missing:
        return None
    return Failure(INVALID, f"without a remote gateway, this command needs Linux: {_ADVICE}")


def warn_of_single_quotes(words: list[str]) -> None:
    """The manual's commands have single quotes, which cmd.exe passes on as part of a topic or a name."""
    if sys.platform == "win32" and any(word.startswith("'") for word in words):
        print_error('warning: an argument begins with a single quote; in the Command Prompt, use "double quotes"')
