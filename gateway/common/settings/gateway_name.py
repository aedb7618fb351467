"""The gateway's name: the setting ``name``, or else a random name that the data folder keeps.

The name is part of the key of an output's rows, and of an uplink's client id. So an output or uplink *takes* the name
that the gateway has when the broker first runs it, and keeps that name until it is removed. The taken names are in the
data folder and not in the settings file, which may be read-only or shared by many gateways.
"""

import contextlib
import dataclasses
import json
import os
import secrets
from pathlib import Path
from typing import Final

from gateway.common.base.destinations import uplink_id
from gateway.common.settings.groups.output import OutputRow
from gateway.common.settings.table import Settings
from gateway.common.util.files import replace_durably, stage, sync_folder

# In the data folder
RANDOM_NAME_FILE: Final = "gateway-name"
TAKEN_NAMES_FILE: Final = "taken_names.json"

_FILE_CHARS_MAX: Final = 1 << 20  # the folder of another gateway may hold anything

type TakenNames = dict[str, str]
"""By the client id of the destination's queue. The name is "" if the setting was empty."""


def name_in_rows(row: OutputRow, data_dir: Path) -> str:
    """Return the ``gateway`` of an output's rows, or "" if they have none. Raises OSError."""
    if row.fixed_gateway or not row.names_gateway:
        return row.fixed_gateway
    return row.taken_name or random_name(data_dir)


def own_names(settings: Settings) -> set[str]:
    """Return the gateway's name, and each name that its outputs write as ``gateway``."""
    known = taken_names(settings.data_dir) or {}
    taken = [row.fixed_gateway or known.get(row.client_id, "") for row in settings.output]
    return {settings.name, drawn_name(settings.data_dir), *taken} - {""}


def random_name(data_dir: Path) -> str:
    """Return the random name, which the first call draws. Raises OSError.

    A host name would not do, because it can change, and several gateways can have the same.
    """
    path = data_dir / RANDOM_NAME_FILE
    if not path.exists():
        name = f"forebay-{secrets.token_hex(4)}"
        draft = stage(data_dir / f".{RANDOM_NAME_FILE}.{name}", f"{name}\n".encode(), 0o600)
        with contextlib.suppress(FileExistsError):  # another process was faster
            os.link(draft, path)
        draft.unlink()
        sync_folder(data_dir)
    return path.read_text(errors="replace").strip()


def drawn_name(data_dir: Path) -> str:
    """Return the random name, or "" if none has been drawn."""
    return _text_of(data_dir / RANDOM_NAME_FILE).partition("\n")[0].strip()


def taken_names(data_dir: Path) -> TakenNames | None:
    """Return None if the record is missing or unreadable."""
    try:
        return {queue: str(name) for queue, name in json.loads(_text_of(data_dir / TAKEN_NAMES_FILE)).items()}
    except ValueError, AttributeError, RecursionError:
        return None


def take_names(settings: Settings, known: TakenNames, new_name: str) -> TakenNames:
    """Give each output and uplink its ``known`` name, or else ``new_name``. Return the names that they have now."""
    queues = [*(row.client_id for row in settings.output), *(uplink_id(row.name) for row in settings.uplink)]
    names = {queue: known.get(queue, new_name) for queue in queues}
    settings.output = [dataclasses.replace(row, taken_name=names[row.client_id]) for row in settings.output]
    settings.uplink = [dataclasses.replace(row, taken_name=names[uplink_id(row.name)]) for row in settings.uplink]
    return names


def save_taken_names(data_dir: Path, names: TakenNames) -> None:
    """Raises OSError."""
    if names != taken_names(data_dir):
        replace_durably(data_dir / TAKEN_NAMES_FILE, json.dumps(names, indent=1).encode(), 0o600)


def _text_of(path: Path) -> str:
    try:
        if path.is_symlink() or not path.is_file():
            return ""
        with path.open(errors="replace") as file:
            return file.read(_FILE_CHARS_MAX)
    except OSError:
        return ""
