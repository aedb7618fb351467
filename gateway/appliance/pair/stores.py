"""What the pair does with the gateway's store: doubt a stale one, and rescue the loser's after a split.

Call these functions as the gateway's user. They import late, since the resident service imports this module.
"""

import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Final

from gateway.common.control import commands
from gateway.common.control.declaration import Call
from gateway.common.errors import NoBrokerError, RefusedError, reraised
lazy from gateway.broker.history import tail
lazy from gateway.broker.report import witness
lazy from gateway.broker.store.admin import stale
lazy from gateway.broker.store.admin.history_files import FOLDER, MANIFEST
lazy from gateway.broker.store.db.connection import DATABASE, JOURNAL
lazy from gateway.broker.store.space import NoRoomError, room_of
lazy from gateway.broker_access.control_client import ask
lazy from gateway.common.installation import audit_log
lazy from gateway.common.settings.gateway_name import RANDOM_NAME_FILE, TAKEN_NAMES_FILE
lazy from gateway.common.settings.table import Settings, SettingsError, SettingsOrigins, load
lazy from gateway.common.status.resend import Resend
lazy from gateway.common.system.clock import read_clocks

BROKER_WAIT_S: Final = 180
_POLL_S: Final = 0.25


class RescueError(Exception):
    """The message is one line for the owner."""


def note_doubt(data_dir: Path) -> None:
    """Have the stopped broker record a gap from its last records to its next start. Raises RescueError."""
    with _as_rescue_error():
        if (data_dir / DATABASE).exists():
            stale.note(data_dir)


def note_split(config: Path, since_ms: int) -> None:
    """Have the running broker show a gap until ``deliver`` succeeds. Raises RescueError."""
    with _as_rescue_error():
        _ask(_settings_in(config).control_socket, commands.rescue_expect.call(since=since_ms))


def files_to_rescue(data_dir: Path, since_ms: int) -> list[str]:
    """List the files of a stopped broker that ``deliver`` needs, relative to its folder. Raises RescueError."""
    with _as_rescue_error():
        if not (data_dir / DATABASE).exists():
            return []
        paths = [data_dir / (DATABASE + ending) for ending in ("", "-wal", "-shm", JOURNAL)]
        paths += [data_dir / witness.FILE, data_dir / FOLDER / MANIFEST]
        paths += [data_dir / RANDOM_NAME_FILE, data_dir / TAKEN_NAMES_FILE]
        paths += tail.files(data_dir / FOLDER, since_ms)
        return [str(path.relative_to(data_dir)) for path in paths if path.is_file() and not path.is_symlink()]


def require_room(config: Path, size_bytes: int) -> None:
    """Raise RescueError unless the data folder has room for the other box's files."""
    settings = _settings_in(config)
    with _as_rescue_error():
        try:
            room_of(settings).require(settings.data_dir, size_bytes)
        except NoRoomError as error:
            raise RescueError(f"the copy of the other box's store {error.strerror}") from error


def deliver(config: Path, folder: Path, since_ms: int) -> int:
    """Queue the messages that only the other box has, and return their number once they are on disk.

    Raises RescueError. Another call continues where this one has stopped, also with a new copy of the folder.
    """
    settings = _settings_in(config)
    with _as_rescue_error():
        state = _ask(settings.control_socket, commands.rescue.call(folder=str(folder.absolute()), since=since_ms))
        while not state["done"]:  # the broker bounds each of its waits
            time.sleep(_POLL_S)
            state = _ask(settings.control_socket, commands.resend_progress.call(id=state["id"]))
    _audit(settings.data_dir, state)
    if state["error"]:
        raise RescueError(state["error"])
    return state["messages"]


def _ask[Result](control_socket: Path, request: Call[Result]) -> Result:
    """Wait for a broker that is starting or busy."""
    deadline = time.monotonic() + BROKER_WAIT_S
    while time.monotonic() < deadline:
        with suppress(NoBrokerError):
            return ask(control_socket, request)
        time.sleep(_POLL_S)
    return ask(control_socket, request)


def _audit(data_dir: Path, state: Resend) -> None:
    entry = audit_log.AuditEntry(
        time_ms=read_clocks().wall_ms,
        author="the pair",
        role="",
        address="",
        operation="pair.rescue",
        details=f"since={state['from']} messages={state['messages']}",
        result=audit_log.FAILED if state["error"] else audit_log.OK,
    )
    with suppress(OSError):  # the messages are queued all the same
        audit_log.append(data_dir, entry)


def _settings_in(config: Path) -> Settings:
    try:
        return load(SettingsOrigins(config))
    except SettingsError as error:
        raise RescueError(" ".join(str(error).split())) from error


@contextmanager
def _as_rescue_error() -> Iterator[None]:
    with reraised((OSError, NoBrokerError, RefusedError), as_=RescueError):
        yield
