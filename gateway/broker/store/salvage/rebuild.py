"""Copy the readable rows of a damaged database into a new one, and move the damaged files aside.

The new database is swapped in by renames, so a crash during the salvage loses nothing.

``harvest`` copies the rows and counts the losses; its ``gapped`` tables are then searched leaf by leaf. ``bad`` has
the sectors that are confirmed to be unreadable.
"""

import errno
import os
import sqlite3
import struct
import time
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path
from typing import Final
lazy import shutil  # 0.4 MB, which few starts need

from gateway.broker.store import space
from gateway.broker.store.db.connection import JOURNAL, PAGE_BYTES, SUSPECT, beside, connect, file_bytes
from gateway.broker.store.db.damage.page_scan import each_leaf
from gateway.broker.store.db.damage.read_errors import ReadError, raise_if_unreadable, reading
from gateway.broker.store.db.damage.sectors import BadSectors, copy_readable
from gateway.broker.store.db.migrations import migrate
from gateway.broker.store.salvage import write_ahead_log
from gateway.broker.store.salvage.row_scan import TABLES, RowCopier, Table
from gateway.common.util.files import remove_durably, rename_durably, replace_durably, sync_folder

_ENDINGS: Final = ("", "-wal", "-shm")
_UNDO: Final = ".undo"  # suffix of the saved first pages of a database that a salvage patches in place
_UNDO_PAGES: Final = 32  # the first page and the roots of all tables


def finish_interrupted(path: Path) -> list[str]:
    """Complete a salvage that crashed between its renames, or discard an incomplete one."""
    undo_patches(path)
    fresh = beside(path, ".new")
    if not fresh.exists():
        return []
    if path.exists():
        _delete(fresh)
        return []
    rename_durably(fresh, path)
    return ["an interrupted salvage was completed"]


def set_aside_damaged_log(path: Path) -> tuple[list[str], int]:
    """Move aside a write-ahead log that SQLite would silently ignore or cut short, after applying its intact frames.

    Returns the lines to report, and the number of frames if the database now needs a salvage.
    """
    wal = beside(path, "-wal")
    if not file_bytes(wal):
        return [], 0
    frames = 0
    try:
        if not file_bytes(path):
            what = "a write-ahead log without its database, the commits in it are lost"
        elif (recovery := write_ahead_log.recovery_of(wal)) is not None:
            what = "the write-ahead log is damaged, and its intact pages are recovered"
            os.close(os.open(beside(path, SUSPECT), os.O_CREAT | os.O_NOFOLLOW, 0o600))  # a restore runs as root
            if write_ahead_log.apply(wal, recovery, path):
                frames = recovery.frames
            elif not recovery.frames:
                wal.unlink()
                return [], 0
        elif write_ahead_log.has_good_header(wal):
            return [], 0
        else:
            what = "not a write-ahead log, the commits in it may be lost"
    except OSError as error:
        _raise_if_io_error(error)
        raise
    aside = _aside_name(path)
    rename_durably(wal, beside(aside, "-wal"))
    return [f"{wal.name}: {what}; set aside as {aside.name}-wal"], frames


def set_aside_journal(path: Path) -> str:
    """Move a damaged journal aside, and return the end of the log line that reports this."""
    if not beside(path, JOURNAL).exists():
        return ""
    aside = beside(_aside_name(path), JOURNAL)
    rename_durably(beside(path, JOURNAL), aside)
    return f"; set aside as {aside.name}"


def _raise_if_io_error(error: OSError) -> None:
    if error.errno == errno.EIO:
        raise ReadError from error


def salvage(path: Path, reason: str, bad: BadSectors, log_frames: int = 0) -> list[str]:
    """Replace the damaged database with a new one that has the readable rows; return the lines to report.

    ``log_frames`` is the number of frames applied from a damaged write-ahead log. Raises OSError or sqlite3.Error if
    there is no room for the new database, or if a read fails outside the ``bad`` sectors. The damaged database then
    stays in place.
    """
    fresh = beside(path, ".new")
    _delete(fresh)
    space.make_room(path.parent, space.salvage_bytes(path, bool(bad)), "a salvage")
    try:
        with closing(connect(fresh, "fsync", 4 * 1024 * 1024)) as target, reading():
            migrate(target, fresh)
            # A write-ahead log would hold a second copy of everything. An unfinished file is discarded anyway.
            target.execute("PRAGMA journal_mode = MEMORY").fetchall()
            target.execute("BEGIN")
            harvest = RowCopier(target, log_frames)
            with _readable(path, bad, harvest) as source, reading():
                _copy(source, harvest)
            summary = harvest.summary()
            harvest.record_losses()
            losses = harvest.losses()
            target.execute("COMMIT")
            target.execute("PRAGMA journal_mode = WAL").fetchall()
    except BaseException:
        _delete(fresh)
        raise
    aside = _aside_name(path)
    # The old log must be gone for good first, also if SQLite deleted it, or it could be applied to the new database.
    sync_folder(path.parent)
    for ending in reversed(_ENDINGS):
        if beside(path, ending).exists():
            rename_durably(beside(path, ending), beside(aside, ending))
    rename_durably(fresh, path)
    line = f"{path.name}: {reason}; set aside as {aside.name}; kept {summary}"
    return [line] if summary == "nothing" else [line, *losses]


def _delete(database: Path) -> None:
    for ending in _ENDINGS:
        beside(database, ending).unlink(missing_ok=True)


@contextmanager
def _readable(path: Path, bad: BadSectors, harvest: RowCopier) -> Iterator[Path]:
    """Yield the database, or a temporary copy without its bad sectors."""
    copy = beside(path, ".readable")
    try:
        _delete(copy)
        for ending in ("", "-wal") if bad else ():
            if beside(path, ending).exists():
                copy_readable(beside(path, ending), beside(copy, ending), bad)
        if beside(path, "-wal") in bad:
            harvest.note("the write-ahead log is damaged: the pages on its unreadable sectors are lost")
            wal = beside(copy, "-wal")
            if (recovery := write_ahead_log.recovery_of(wal)) is not None:
                write_ahead_log.apply(wal, recovery, copy)
                wal.unlink()
                harvest.log_frames = recovery.frames
        yield copy if bad else path
    finally:
        _delete(copy)


def _copy(path: Path, harvest: RowCopier) -> None:
    """Scan the tables, and recover unreachable leaf pages.

    A destroyed first page is replaced for the scan, since all tables depend on it.
    """
    try:
        found = _walk(path, harvest)
        if harvest.log_frames:  # an outdated inner page hides the newest rows without an error
            harvest.gapped.add("segment")
        if (found and not harvest.gapped) or file_bytes(path) < 2 * PAGE_BYTES:
            return
        with _patchable(path) as patched:
            if not found:
                _replace_first_page(patched)
                found = _walk(patched, harvest)
            gapped = {root: table for root, table in found.items() if table.name in harvest.gapped}
            roots = {root: table.name for root, table in gapped.items() if root <= _UNDO_PAGES}
            tables = {table.name: table for table in TABLES}
            newest = [root for root, name in roots.items() if name == "segment" and harvest.log_frames]
            with closing(each_leaf(patched, roots, *newest)) as leaves:  # the pointer map may be outdated too
                for name, source in leaves:
                    harvest.add_leaf(source, tables[name])
    except OSError as error:
        _raise_if_io_error(error)
        raise


@contextmanager
def _patchable(path: Path) -> Iterator[Path]:
    """Yield a database whose first pages can be changed: a copy if there is room, or else the original, which is
    restored afterwards.
    """
    if space.free_bytes(path.parent) >= 2 * space.salvage_bytes(path):
        copy = beside(path, ".patched")
        try:
            shutil.copyfile(path, copy)
            yield copy
        finally:
            _delete(copy)
        return
    with path.open("rb") as file:
        replace_durably(beside(path, _UNDO), file.read(_UNDO_PAGES * PAGE_BYTES), 0o600)
    try:
        yield path
    finally:
        undo_patches(path)


def undo_patches(path: Path) -> None:
    """Put back the pages that a salvage changed in place."""
    saved = beside(path, _UNDO)
    if not saved.exists():
        return
    if path.exists():
        with path.open("r+b", buffering=0) as file:
            os.pwrite(file.fileno(), saved.read_bytes(), 0)
            os.fsync(file.fileno())
    remove_durably(saved)


def _walk(path: Path, harvest: RowCopier) -> dict[int, Table]:
    """Scan the tables and return them by root page; none if the first page is invalid."""
    source = sqlite3.connect(path, isolation_level=None)
    source.text_factory = bytes
    try:
        found = _tables(source)
        for table in found.values():
            harvest.walk(source, table)
        return found
    finally:
        source.close()


def _tables(source: sqlite3.Connection) -> dict[int, Table]:
    """Return Forebay's tables that the file's schema still has, by root page."""
    try:
        # tolerate a truncated file and a malformed schema
        source.execute("PRAGMA writable_schema = ON")
        source.execute("PRAGMA query_only = ON")
        roots = dict(source.execute("SELECT name, rootpage FROM sqlite_master WHERE type = 'table'"))
    except sqlite3.Error as error:
        raise_if_unreadable(error)
        return {}
    return {roots[table.name.encode()]: table for table in TABLES if table.name.encode() in roots}


def _replace_first_page(path: Path) -> None:
    """Give the file the first page of a new database of the same schema.

    The migrations make the same tables in the same order, so their root pages are where the new file has them.
    """
    with closing(sqlite3.connect(":memory:")) as probe:
        probe.execute(f"PRAGMA page_size = {PAGE_BYTES}")
        probe.execute("PRAGMA auto_vacuum = INCREMENTAL")
        migrate(probe, path)
        first_page = bytearray(probe.serialize()[:PAGE_BYTES])
    struct.pack_into(">I", first_page, 28, file_bytes(path) // PAGE_BYTES)  # the database's size in pages
    struct.pack_into(">II", first_page, 32, 0, 0)  # no free pages
    first_page[92:96] = first_page[24:28]  # marks the size above as valid
    with path.open("r+b") as file:
        file.write(first_page)


def _aside_name(path: Path) -> Path:
    """Return forebay.db.damaged-YYYYMMDD-HHMMSS, with a counter if that exists."""
    base = beside(path, time.strftime(".damaged-%Y%m%d-%H%M%S"))
    name, number = base, 1
    while any(beside(name, ending).exists() for ending in (*_ENDINGS, JOURNAL)):
        number += 1
        name = beside(base, f"-{number}")
    return name
