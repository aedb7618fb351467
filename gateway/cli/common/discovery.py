"""Find the settings and the data folder of the gateway that a command means. The order is in docs/reference/cli.md."""

import os
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from gateway.broker.server import announcement
from gateway.broker_access import control_client as control
from gateway.cli.common.terminal import print_error, print_note
from gateway.common.control import commands
from gateway.common.errors import NoAnswerError, NoBrokerError, RefusedError, UsageError
from gateway.common.settings.sources import SettingsOrigins, read
from gateway.common.settings.table import SettingsError

FILE: Final = Path("forebay.toml")
_DATA: Final = Path("var")
LOCAL_FILE: Final = _DATA / FILE  # written by forebay run --local
_SOCKET: Final = "control.sock"
_DATABASE: Final = "forebay.db"
_QUICK_S: Final = 2.0  # for a first answer, so that a busy gateway hardly delays a command for another
_TIMEOUT_S: Final = 10.0


def default_file(data_dir: str | None) -> Path:
    """Return ./forebay.toml, or ./var/forebay.toml if only that exists and no other data folder is meant."""
    is_var = os.path.abspath(data_dir or os.environ.get("FOREBAY_DATA_DIR") or _DATA) == os.path.abspath(_DATA)
    return LOCAL_FILE if is_var and not os.path.isfile(FILE) and os.path.isfile(LOCAL_FILE) else FILE


def belongs_to_another_user(file: Path) -> bool:
    return hasattr(os, "getuid") and file.stat().st_uid not in (0, os.getuid(), int(os.environ.get("SUDO_UID") or 0))


def local_file(data_dir: str | None = None) -> Path | None:
    """Return the default file if it exists, unless another user created it."""
    file = default_file(data_dir)
    if not os.path.isfile(file):
        return None
    if belongs_to_another_user(file):
        print_error(f"ignoring {file.absolute()}, which belongs to another user; use --config to read it")
        return None
    return file


def discover(data_dir: str | None, running: bool = True) -> SettingsOrigins:
    """Find the settings of the intended gateway, and name their file on stderr.

    Without ``running``, only the working directory is searched. Raises UsageError if several gateways match, and
    NoAnswerError if the choice depends on one that hangs.
    """
    file = local_file(data_dir)
    data_dir = data_dir or os.environ.get("FOREBAY_DATA_DIR")
    try:
        found = _running(data_dir, file) if running else None
    except NoAnswerError as error:
        _go_on_or_raise(error, _is_folder_known(data_dir, file))
        found = None
    if found is not None and (found.config is not None or file is None):
        if found.config is not None:
            print_note(f"using {found.config}, the settings of the running gateway")
        return found
    if file is not None:
        print_note(f"using {file.absolute()}")
    return SettingsOrigins(file)


def elsewhere(config: Path) -> SettingsOrigins | None:
    """Find the gateway of a settings file whose relative ``data_dir`` leads to no store from the working directory."""
    try:
        data_dir = _data_dir_in(config)
    except SettingsError:
        return None  # the command reports it
    if data_dir.is_absolute() or os.path.exists(data_dir / _DATABASE):
        return None
    beside, remembered = config.absolute().parent, announcement.remembered_folder(config)
    folders = [remembered, beside]
    if config.absolute().match(str(LOCAL_FILE)):
        folders.append(beside.parent)
    found = [folder for folder in folders if folder is not None and os.path.exists(folder / data_dir / _DATABASE)]
    if not found and remembered is not None and os.path.isdir(remembered / data_dir) and not os.path.isdir(data_dir):
        found = [remembered]  # it has never run, but an earlier command has put its users there
    try:
        for running in running_gateways():
            if running.config is not None and os.path.realpath(running.config) == os.path.realpath(config):
                return running
    except NoAnswerError as error:
        _go_on_or_raise(error, is_folder_known=bool(found) or _is_folder_known(None, config))
    if not found:
        announcement.remember_folder(config)
        return None
    return SettingsOrigins(config.absolute(), options=(("data_dir", str(found[0] / data_dir)),), folder=found[0])


def running_gateways() -> Iterator[SettingsOrigins]:
    """Yield the settings of the gateways that run on this machine, busy ones last.

    Raises NoAnswerError at one that hangs.
    """
    busy = []
    for socket in dict.fromkeys([(_DATA / _SOCKET).absolute(), *announcement.control_sockets()]):
        try:
            if running := _ask(socket, _QUICK_S):
                yield running
        except NoAnswerError:
            busy.append(socket)
    for socket in busy:
        if running := _ask(socket, _TIMEOUT_S):
            yield running


def _running(data_dir: str | None, file: Path | None) -> SettingsOrigins | None:
    if data_dir is not None:
        return _ask(Path(data_dir, _SOCKET), _TIMEOUT_S)
    if file != FILE and _DATA.is_dir():
        return _ask(_DATA / _SOCKET, _TIMEOUT_S)
    if file is not None:
        return next((running for running in running_gateways() if running.config == file.absolute()), None)
    found = {str(running.options[-1][1]): running for running in running_gateways()}  # by data folder
    if len(found) > 1:
        raise UsageError(f"several gateways are running: expected --config FILE or --data-dir {' or '.join(found)}")
    for folder, instance in found.items():
        if instance.config is None:
            print_note(f"using the running gateway in {folder}, which has no settings file")
        return instance
    return None


def _data_dir_in(config: Path) -> Path:
    return Path(str(read(config).get("data_dir", _DATA)))


def _is_folder_known(data_dir: str | None, file: Path | None) -> bool:
    """Tell whether ``--data-dir`` and the settings file leave no doubt about the data folder."""
    if file is None:
        return os.path.isdir(data_dir or _DATA)
    try:
        of_file = _data_dir_in(file)
    except SettingsError:
        return True  # the command reports it
    if data_dir is None:
        has_never_run = announcement.remembered_folder(file) is None
        return has_never_run or os.path.isdir(of_file)
    is_same = os.path.realpath(of_file) == os.path.realpath(data_dir)
    return is_same or not os.path.exists(of_file / _DATABASE)  # or else the file is another gateway's


def _go_on_or_raise(error: NoAnswerError, is_folder_known: bool) -> None:
    """A backup or a support bundle needs no answer. But a guess could change another gateway, or a new ./var."""
    if not is_folder_known:
        raise NoAnswerError(
            f"{error}: try again, or name the gateway that you mean with --config and --data-dir"
        ) from None
    print_error(f"{error}, so its settings are not known")


def _ask(socket: Path, timeout_s: float) -> SettingsOrigins | None:
    try:
        sources = control.ask(socket, commands.sources.call(), timeout_s)
    except NoAnswerError:
        raise
    except NoBrokerError, RefusedError:  # it is not running, or only its management is
        return None
    config = Path(sources["config"]) if sources["config"] and os.access(sources["config"], os.R_OK) else None
    options = tuple((name, value) for name, value in sources["options"])
    return SettingsOrigins(config, tuple(sources["sets"]), options, Path(sources["folder"]))
