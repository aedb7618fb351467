"""Hand the history that 0.5.0 kept in the queue's log over to the history's manifest.

The step moves no message. It notes how far the log has that history, and which times it covers. The history's keeper
then moves the messages to its files, while the gateway runs.
"""

import logging
import sqlite3
from pathlib import Path
from typing import Final

from gateway.broker.core.model.history_coverage import UNWRITTEN_MS, Coverage
from gateway.broker.history.folder import Folder
from gateway.broker.history.manifest import Manifest
from gateway.broker.history.opening import KEY_STAMP, new_store_id, read_own_manifest
from gateway.broker.store.admin.history_files import FOLDER, KEY_STORE_ID, has_logged_history, logged_coverage
from gateway.common.status.history import RESET
from gateway.common.system.clock import KEY_WALL_MS

_log: Final = logging.getLogger("forebay.store")

_TRIAL: Final = "a later release was running"  # the cause of a hole in the log's history, whose time the files cover


def list_in_manifest(connection: sqlite3.Connection, data_dir: Path) -> None:
    meta = dict(connection.execute("SELECT key, value FROM meta"))
    if not has_logged_history(meta):
        return
    try:
        manifest = read_own_manifest(data_dir, meta)
        if manifest is not None and meta.get(KEY_STAMP) == meta[KEY_WALL_MS]:
            return  # it is listed already, and 0.5.0 has not run since
        manifest = manifest or Manifest(str(meta.get(KEY_STORE_ID) or new_store_id()))
        _take_coverage(manifest, logged_coverage(meta), meta[KEY_WALL_MS])
        [(last_offset,)] = connection.execute("SELECT ifnull(max(last), 0) FROM segment")
        manifest.legacy_end = max(manifest.legacy_end, last_offset + 1)
        Folder(data_dir / FOLDER).save(manifest)
    except OSError as error:  # the gateway runs without its history, too
        _log.warning("the history of 0.5.0 cannot be taken over: %s", error)
        return
    # Until these rows are stored, the next start repeats the step, with the same result.
    rows = {KEY_STORE_ID: manifest.store_id, KEY_STAMP: meta[KEY_WALL_MS]}
    connection.executemany("INSERT OR REPLACE INTO meta (key, value) VALUES (?, ?)", rows.items())


def _take_coverage(manifest: Manifest, packed: str, last_stamp_ms: int) -> None:
    """Extend the manifest's coverage up to the last clock stamp of 0.5.0."""
    logged, coverage = Coverage(), Coverage()
    if not logged.unpack(packed):
        logged.begin_at(last_stamp_ms, RESET)
    if manifest.is_on and coverage.unpack(manifest.coverage):
        _extend_after_rollback(coverage, logged, manifest)
    else:
        coverage = logged
    manifest.coverage, manifest.saved_at = coverage.pack(), last_stamp_ms
    manifest.is_on, manifest.is_running = True, False


def _extend_after_rollback(coverage: Coverage, logged: Coverage, manifest: Manifest) -> None:
    """Join the two histories of a gateway that wrote files, and then returned to 0.5.0."""
    written_until = manifest.saved_at - UNWRITTEN_MS if manifest.is_running else manifest.saved_at
    if manifest.unmoved:  # 0.5.0 may have deleted messages that the files still lacked
        coverage.begin_at(logged.begins, logged.limited_by)
    elif logged.begins > written_until:
        coverage.add_hole(written_until, logged.begins, RESET)
    for hole in logged.holes:
        if hole.cause != _TRIAL and hole.last > written_until:
            coverage.add_hole(hole.first, hole.last, hole.cause)
