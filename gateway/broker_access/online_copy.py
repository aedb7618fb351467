"""Makes a consistent copy of a database that is in use, without letting its write-ahead log grow for long."""

import sqlite3
from collections.abc import Callable
from contextlib import closing
from functools import partial
from pathlib import Path
from typing import Any, Final

from gateway.broker.store.db.connection import PAGE_BYTES, beside, connect_read_only, file_bytes
from gateway.broker.store.db.damage.read_errors import reading, retrying

type Progress = Callable[[int, int], None]
"""(done, total)"""

_STEP_PAGES: Final = 256  # that one step of SQLite's backup copies
_STEP_SEGMENTS: Final = 16
_WAL_GROWTH_MAX: Final = 4 * 1024 * 1024


class _TooBusy(Exception):
    """The gateway writes too much for one long read transaction."""


def copy_database(source: Path, copy: Path, progress: Progress) -> None:
    """Write a private copy, page by page if that is quick enough and otherwise row by row. Raises sqlite3.Error."""
    try:
        retrying(lambda: _copy_pages(source, copy, progress))
    except _TooBusy:
        _copy_rows(source, copy, progress)


def _create(copy: Path) -> sqlite3.Connection:
    copy.unlink(missing_ok=True)
    copy.touch(0o600, exist_ok=False)
    target = sqlite3.connect(copy.absolute().as_uri(), uri=True, isolation_level=None)
    target.execute("PRAGMA synchronous = OFF")
    return target


def _copy_pages(source: Path, copy: Path, progress: Progress) -> None:
    wal = beside(source, "-wal")
    limit = file_bytes(wal) + _WAL_GROWTH_MAX

    def step(_status: int, left: int, total: int) -> None:
        progress(total - left, total)
        if left and file_bytes(wal) > limit:
            raise _TooBusy

    with closing(connect_read_only(source)) as origin, closing(_create(copy)) as target, reading():
        origin.execute("BEGIN")  # otherwise every commit of the gateway would restart the copy
        origin.execute("SELECT count(*) FROM meta").fetchall()
        origin.backup(target, pages=_STEP_PAGES, progress=step)
        target.execute("PRAGMA journal_mode = DELETE")  # a log of its own would be left out of the backup


def _copy_rows(source: Path, copy: Path, progress: Progress) -> None:
    """Copy the message log in short transactions, then copy its recent changes and all other tables in one final
    transaction.
    """
    with closing(_create(copy)) as target:

        def run(sql: str, *values: object) -> list[Any]:
            return retrying(lambda: target.execute(sql, values).fetchall())

        run(f"PRAGMA page_size = {PAGE_BYTES}")
        run("PRAGMA auto_vacuum = INCREMENTAL")
        run("ATTACH ? AS origin", f"{source.absolute().as_uri()}?mode=ro")
        schema = run("SELECT type, name, sql FROM origin.sqlite_master WHERE name NOT LIKE 'sqlite%' ORDER BY rowid")
        for _, _, sql in schema:
            run(sql)
        first, last = (run(f"SELECT {end}(id) FROM origin.segment")[0][0] or 0 for end in ("min", "max"))
        done = 0
        while done < last:
            run(
                "INSERT INTO main.segment SELECT * FROM origin.segment WHERE id > ? ORDER BY id LIMIT ?",
                done,
                _STEP_SEGMENTS,
            )
            newest = run("SELECT max(id) FROM main.segment")[0][0] or 0
            done = last if newest == done else min(newest, last)
            progress(done - first + 1, last - first + 1)
        retrying(partial(_finish, target, [name for kind, name, _ in schema if kind == "table" and name != "segment"]))


def _finish(target: sqlite3.Connection, tables: list[str]) -> None:
    with target, reading():
        target.execute("BEGIN")
        target.execute(
            "DELETE FROM main.segment AS ours WHERE NOT EXISTS (SELECT 1 FROM origin.segment AS theirs WHERE"
            " (theirs.id, theirs.targets_crc, theirs.records_crc) = (ours.id, ours.targets_crc, ours.records_crc))"
        )
        target.execute("CREATE TEMP TABLE new AS SELECT id FROM origin.segment EXCEPT SELECT id FROM main.segment")
        target.execute("INSERT INTO main.segment SELECT * FROM origin.segment WHERE id IN temp.new")
        for table in tables:
            target.execute(f'INSERT INTO main."{table}" SELECT * FROM origin."{table}"')
