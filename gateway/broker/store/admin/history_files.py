"""What a backup and a restore must know of the history's folder. The package ``gateway.broker.history`` owns it."""

import os
import time
from collections.abc import Mapping
from contextlib import AbstractContextManager
from pathlib import Path
from typing import Final

from gateway.broker.store.db.connection import DATABASE
from gateway.broker.store.db.totals import DAMAGE_FOUND
from gateway.common.system.clock import KEY_WALL_MS
from gateway.common.util.files import folder_lock, lock_now, rename_durably

FOLDER: Final = "history"
RESTORED: Final = "history.restored"  # a restore writes here, so that two histories are never mixed
MANIFEST: Final = "manifest"
ENDING: Final = ".fbh"
KEY_STORE_ID: Final = "history.store_id"  # in ``meta``; a history and its database have the same

# Rows of ``meta`` that describe a history of the old format, which is in the queue's log.
KEY_LEGACY_STAMP: Final = "history.wall_ms"  # equal to the clock stamp while they are valid
KEY_LEGACY_COVERAGE: Final = "history.coverage"


def has_logged_history(meta: Mapping[str, int | str]) -> bool:
    return bool(meta.get(KEY_LEGACY_STAMP)) and meta[KEY_LEGACY_STAMP] == meta.get(KEY_WALL_MS)


def logged_coverage(meta: Mapping[str, int | str]) -> str:
    """Return what a history in the log covers, or "" if that is unknown."""
    is_known = has_logged_history(meta) and not meta.get(DAMAGE_FOUND)
    return str(meta.get(KEY_LEGACY_COVERAGE, "")) if is_known else ""


def without_moves(folder: Path) -> AbstractContextManager[None]:
    """Keep the broker from moving messages from its log to the files, where a reader of both could miss them."""
    return folder_lock(folder, alone=False)


def is_being_read(folder: Path) -> bool:
    """Tell whether anybody is within ``without_moves``."""
    try:
        descriptor = os.open(folder, os.O_RDONLY)
    except OSError:
        return False
    try:
        lock_now(descriptor)
    except OSError as error:
        return isinstance(error, BlockingIOError)
    finally:
        os.close(descriptor)
    return False


def set_aside(data_dir: Path) -> None:
    """Give the history the name of a replaced database's copy, which is deleted when its space is needed."""
    if (data_dir / FOLDER).exists():
        rename_durably(data_dir / FOLDER, data_dir / f"{DATABASE}.before-restore-history-{time.time_ns()}")


def adopt_restored(data_dir: Path) -> None:
    """Put a restored history in place, if it is complete: its manifest is restored last."""
    if (data_dir / RESTORED / MANIFEST).exists():
        set_aside(data_dir)
        rename_durably(data_dir / RESTORED, data_dir / FOLDER)


def why_not_other_folder(folder: Path, data_dir: Path) -> str:
    """Return why a folder cannot be read as the data folder of another gateway, or ""."""
    if not folder.is_absolute():
        return f"{folder}: expected an absolute path on the gateway"
    try:
        names = {DATABASE, FOLDER}.intersection(os.listdir(folder))
        if any((data_dir / name).exists() and (folder / name).samefile(data_dir / name) for name in names):
            return f"{folder} is this gateway's own data folder"
    except (OSError, ValueError) as error:
        return f"{folder} cannot be read: {getattr(error, 'strerror', error)}"
    return "" if names else f"{folder} is no data folder: it has neither {DATABASE} nor {FOLDER}"
