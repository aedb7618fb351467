"""The local gateway and the caller, as passed to a management operation."""

import contextlib
from collections.abc import Callable
from dataclasses import dataclass, field
from pathlib import Path
from typing import NamedTuple, final

from gateway.broker_access import control_client as control
from gateway.common.auth.tokens import ADMIN, ROLES
from gateway.common.control import commands
from gateway.common.control.declaration import Command
from gateway.common.errors import NoAnswerError, NoBrokerError, RefusedError, UsageError
from gateway.common.messages import message
from gateway.common.settings.table import Settings, SettingsError, SettingsOrigins, load
from gateway.manage.draft import Draft
lazy from gateway.common.settings import file


class Caller(NamedTuple):
    """The caller of an operation. ``name`` describes it in logs. ``user`` is empty for a plain token, ``address`` for a
    local command.
    """

    name: str
    role: str
    user: str = ""
    address: str = ""
    token: str = ""  # the name of its token
    host: str = ""  # the name or address by which it reached the gateway
    interface: str = ""  # the gateway's own address on that connection
    maker: str = ""  # the user who has made its plain token

    def has(self, role: str) -> bool:
        return ROLES.index(self.role) >= ROLES.index(role)

    @property
    def is_admin(self) -> bool:
        return self.role == ADMIN

    def __str__(self) -> str:
        return f"{self.name} from {self.address}" if self.address else self.name


@final
@dataclass(eq=False, repr=False)  # the settings hold passwords
class Gateway:
    """The local gateway. Settings are read on first use, so that an operation can repair an invalid settings file.

    ``_running`` are the settings that the broker started with, and ``_settings`` those in the file, where known.
    ``warn`` and ``progress`` reach the caller.
    """

    sources: SettingsOrigins
    caller: Caller
    warn: Callable[[str], None]
    _running: Settings | None = None
    _settings: Settings | None = None
    progress: Callable[[float, str], None] = lambda percent, step: None
    ca_folder: Path | None = None  # replaces the CA in the data folder
    draft: Draft = field(default_factory=Draft)  # of the operation that runs

    @property
    def settings(self) -> Settings:
        """The settings in the file, with overrides. Raises SettingsError."""
        if self._settings is None:
            self._settings = load(self.sources)
            for note in () if self.caller.address else self._settings.notes:
                self.warn(note)
        return self._settings

    def reread_settings(self) -> None:
        self._settings = load(self.sources)

    def settings_error(self) -> str:
        """Return why the settings file is invalid, or "". The last valid settings then become ``active``, so that a
        repair finds the data folder and the broker.
        """
        try:
            _ = self.settings
        except SettingsError as error:
            self._running = self._running or self._last_valid_settings()
            return str(error)
        return ""

    def _last_valid_settings(self) -> Settings | None:
        path = self.sources.config
        if path is not None and (text := file.last_valid(path)) is not None:
            with contextlib.suppress(SettingsError):
                return file.check(path, text, self.sources)
        return None

    @property
    def active(self) -> Settings:
        """The settings that the web process runs with, if known, even while the settings file is invalid. Otherwise,
        the settings in the file.
        """
        return self._running or self.settings

    @property
    def data_dir(self) -> Path:
        return self.active.data_dir

    @property
    def control_socket(self) -> Path:
        return self.active.control_socket

    @property
    def settings_file(self) -> Path:
        """Return the path of the settings file. Raises UsageError or RefusedError if there is none."""
        if self.sources.config is not None:
            return self.sources.config
        if self.caller.address:
            raise RefusedError(
                message(
                    "no_settings_file",
                    "the broker was started without a settings file",
                    advice=": forebay run --config FILE",
                )
            )
        raise UsageError("no settings file to write to: expected --config FILE or FOREBAY_CONFIG, or forebay init")

    def ask[**Arguments, Result](
        self, command: Command[Arguments, Result], /, *none: Arguments.args, **arguments: Arguments.kwargs
    ) -> Result:
        """Send a control command to the broker. Raises NoBrokerError and RefusedError."""
        return control.ask(self.control_socket, command.call(*none, **arguments))

    def running_sources(self) -> SettingsOrigins:
        """Return the settings' sources with the running broker's overrides, such as --listen. Raises as ``ask``."""
        answer = self.ask(commands.sources)
        if self.caller.address or self.sources.folder is not None:  # the web process has them already
            return self.sources
        options = tuple((name, value) for name, value in answer["options"][:-1])  # the last is the data folder in use
        return SettingsOrigins(self.sources.config, tuple(answer["sets"]), options, Path(answer["folder"]))

    def reload_users(self) -> None:
        """Apply changed users, roles, rules and bans. A stopped broker reads them at its next start."""
        try:
            self.ask(commands.reload_users)
        except NoAnswerError as error:
            self.warn_of_unconfirmed_reload(error)
        except NoBrokerError:
            pass

    def warn_of_unconfirmed_reload(self, error: NoAnswerError) -> None:
        self.warn(f"{error}: the change is saved, but may not apply until the broker is reloaded or restarted")


def current_settings(gateway: Gateway) -> Settings:
    try:
        return gateway.settings  # the web process may have started before a collector was declared
    except SettingsError:
        return gateway.active
