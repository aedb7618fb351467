"""The gateway that a command manages: the one on this machine, or the one named by ``--gateway`` or ``--url``."""

import getpass
import os
from collections.abc import Callable, Sequence
from contextvars import ContextVar
from pathlib import Path
from typing import Protocol, final

from gateway.cli.common import other_systems
from gateway.cli.common.account import as_broker
from gateway.cli.common.options import sources_from
from gateway.cli.common.remote import Remote, addressed
from gateway.cli.common.terminal import print_error
from gateway.common.auth.tokens import ADMIN
from gateway.common.errors import UsageError
from gateway.common.settings.table import Settings
from gateway.manage.draft import Change
from gateway.manage.gateway import Caller, Gateway
from gateway.manage.operation import Operation

_chosen: ContextVar[Remote | None] = ContextVar("remote", default=None)


class Target(Protocol):
    def call[**P, R](self, operation: Operation[P, R], /, *args: P.args, **kwargs: P.kwargs) -> R:
        """Run an operation on the gateway. Its warnings go to stderr."""


@final
class Local:
    """The gateway on this machine. Any user who can open its files has admin rights."""

    def __init__(self, gateway: Gateway) -> None:
        self.gateway = gateway
        self._on_change: Callable[[Change], None] = lambda change: None

    def observed(self, warn: Callable[[str], None], on_change: Callable[[Change], None]) -> Local:
        """Make its calls pass on their warnings and what they change in the settings."""
        self.gateway.warn, self._on_change = warn, on_change
        return self

    def call[**P, R](self, operation: Operation[P, R], /, *args: P.args, **kwargs: P.kwargs) -> R:
        if not other_systems.is_linux():
            other_systems.require_files(self.gateway, operation.name)
        with as_broker(self.gateway.sources):
            result = operation.run(self.gateway, operation.arguments(*args, **kwargs))
        if operation.edits and self.gateway.draft.change is not None:
            self._on_change(self.gateway.draft.change)
        return result


def choose(remote: Remote | None) -> None:
    """Set the target of the current command."""
    _chosen.set(remote)


def chosen_remote() -> Remote | None:
    return _chosen.get()


def is_remote() -> bool:
    return _chosen.get() is not None


def for_target(text: str) -> str:
    """Make the forebay commands in the text address the chosen remote gateway, if any."""
    remote = _chosen.get()
    return text if remote is None else addressed(text, remote.options)


def gateway_at(
    config: Path | None, data_dir: str | None, sets: Sequence[str] | None = None, listen: list[str] | None = None
) -> Local | Remote:
    """Return the remote gateway if one was chosen, otherwise the local one with these settings."""
    remote = _chosen.get()
    if remote is None:
        caller = Caller(f"the local user {_local_user()}", ADMIN)
        sources = sources_from(config, data_dir, listen, sets)
        # A broker that was found stays reachable, even if its file has become invalid.
        running = None if sources.folder is None else Settings(data_dir=Path(str(dict(sources.options)["data_dir"])))
        return Local(Gateway(sources, caller, print_error, running))
    if sets or listen:
        raise UsageError("--set and --listen change the settings of this machine: not allowed for a remote gateway")
    return remote


def _local_user() -> str:
    try:
        return os.environ.get("SUDO_USER") or getpass.getuser()
    except OSError:
        return "unknown"
