"""Shell completion from local data. Errors yield no suggestions."""

import shlex
from collections.abc import Callable, Iterable
from typing import Final

import typer

from gateway.broker_access.control_client import ask
from gateway.common.auth.policy import Access
from gateway.common.control import commands
from gateway.common.settings.table import TABLE, Settings, SettingsOrigins, load
lazy from gateway.common.auth.passwords import Passwords

_TIMEOUT_S: Final = 1.0


def _names(find: Callable[[Settings], Iterable[str]]) -> Callable[[typer.Context], list[str]]:
    """Build a completer that calls ``find`` with the settings selected on the command line."""

    def complete(ctx: typer.Context) -> list[str]:
        if ctx.find_root().params.get("url") or ctx.find_root().params.get("gateway"):
            return []
        data_dir = ctx.params.get("data_dir")
        options = () if data_dir is None else (("data_dir", data_dir),)
        try:
            found = sorted(find(load(SettingsOrigins(ctx.params.get("config"), (), options))))
        except Exception:  # the command itself will say what is wrong
            return []
        # clients choose their ids, and the shell would act on what is in them
        return [name for name in found if name == shlex.quote(name)]

    return complete


def _users(settings: Settings) -> set[str]:
    return {*Passwords(settings.passwords).names(), *Access(settings.access_file).roles}


def _sessions(settings: Settings) -> list[str]:
    return [row["client_id"] for row in ask(settings.control_socket, commands.sessions.call(), _TIMEOUT_S)]


sessions: Final = _names(_sessions)
uplinks: Final = _names(lambda settings: [row.name for row in settings.uplink])
users: Final = _names(_users)


def keys() -> list[str]:
    return list(TABLE)


def assignments() -> list[str]:
    return [f"{key}=" for key in TABLE]
