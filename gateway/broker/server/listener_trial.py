"""Revert a remote change to the management listener unless someone reaches the gateway afterwards.

The previous values wait in a file. The web process that starts with the new settings deletes it at the first
authenticated request. Otherwise the broker restores them, also after a restart.
"""

import json
import secrets
import tomllib
from pathlib import Path
from typing import Any, Final, TypedDict, cast

from gateway.common.settings.lock import settings_lock
from gateway.common.settings.table import TABLE, Settings
from gateway.common.util.files import remove_durably, replace_durably
lazy from gateway.common.settings.file import planned, stamp, write

FILE: Final = "pending-listener.json"  # in the data folder
SETTINGS: Final = ("http.listen", "http.listen_tls", "tls.cert", "tls.key", "tls.min_version", "password_file")


class _Trial(TypedDict, total=False):
    id: str
    previous: dict[str, object]  # by setting


def begin(folder: Path, text: str, old: Settings, new: Settings) -> bool:
    """If ``new`` changes the management listener, save the listener's previous values from ``text``. Return whether the
    listener changes.
    """
    if all(getattr(old, TABLE[name].field) == getattr(new, TABLE[name].field) for name in SETTINGS):
        return False
    table = tomllib.loads(text)
    previous = _read(folder).get("previous") or {name: _value(table, name) for name in SETTINGS}
    replace_durably(folder / FILE, json.dumps({"id": secrets.token_hex(8), "previous": previous}).encode(), 0o600)
    return True


def pending(folder: Path) -> str:
    """Return the ID of the unconfirmed change; "" for none."""
    return str(_read(folder).get("id", ""))


def end(folder: Path) -> None:
    remove_durably(folder / FILE, missing_ok=True)


def revert(folder: Path, settings_file: Path, trial: str) -> bool:
    """Write the previous values back, if that change is still unconfirmed. Raises SettingsError and OSError."""
    with settings_lock(settings_file):
        if pending(folder) != trial:
            return False
        write(settings_file, planned(settings_file, _read(folder).get("previous", {})), stamp())
        end(folder)
    return True


def _read(folder: Path) -> _Trial:
    try:
        return cast(_Trial, dict(json.loads((folder / FILE).read_bytes())))
    except OSError, ValueError, TypeError:
        return {}


def _value(table: Any, name: str) -> Any:
    for key in name.split("."):
        table = table.get(key) if isinstance(table, dict) else None
    return table
