"""Open SQLite connections and classify their errors."""

import sqlite3
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final, final

from gateway.broker.store.db.damage.read_errors import reading

type Connect = Callable[[], sqlite3.Connection]

PAGE_BYTES: Final = 4096
DATABASE: Final = "forebay.db"
JOURNAL: Final = ".journal"  # the ending of the journal's file, beside the database
DAMAGED: Final = "database damaged"
SUSPECT: Final = ".suspect"  # a file beside the database: the next start checks the whole database
# a fallback: the writer checkpoints earlier, between commits
_AUTOCHECKPOINT_PAGES: Final = 4096
_WAL_KEPT_BYTES: Final = 8 * 1024 * 1024  # the write-ahead log is truncated to this after a large commit
_BUSY_S: Final = 2.0  # another program may be inspecting the file

_DAMAGE_CODES: Final = frozenset((sqlite3.SQLITE_CORRUPT, sqlite3.SQLITE_NOTADB, sqlite3.SQLITE_ERROR))


def connect(path: Path, durability: str, cache_bytes: int) -> sqlite3.Connection:
    """Open a WAL database in autocommit mode, creating it if needed.

    ``durability``: "fsync" = every commit is synced before it returns, "os" = only checkpoints are.
    Raises sqlite3.Error.
    """
    with _opening(str(path), uri=False) as connection:
        # In an existing file, these settings would cause a write.
        if connection.execute("PRAGMA page_count").fetchone()[0] == 0:
            connection.execute(f"PRAGMA page_size = {PAGE_BYTES}")
            connection.execute("PRAGMA auto_vacuum = INCREMENTAL")
        connection.execute("PRAGMA journal_mode = WAL")
        connection.execute(f"PRAGMA synchronous = {'FULL' if durability == 'fsync' else 'NORMAL'}")
        connection.execute(f"PRAGMA cache_size = -{max(cache_bytes // 1024, 64)}")
        connection.execute(f"PRAGMA wal_autocheckpoint = {_AUTOCHECKPOINT_PAGES}")
        connection.execute(f"PRAGMA journal_size_limit = {_WAL_KEPT_BYTES}")
        connection.execute("PRAGMA temp_store = MEMORY")
        # some builds enable this, which rewrites every deleted page with zeros
        connection.execute("PRAGMA secure_delete = OFF")
        connection.execute("PRAGMA trusted_schema = OFF")
    return connection


def connect_read_only(path: Path, uri_options: str = "") -> sqlite3.Connection:
    """Open an existing database for reading, in autocommit mode. Raises sqlite3.Error."""
    with _opening(f"{path.absolute().as_uri()}?mode=ro{uri_options}", uri=True) as connection:
        connection.execute("SELECT count(*) FROM sqlite_master").fetchall()
    return connection


@contextmanager
def _opening(name: str, uri: bool) -> Iterator[sqlite3.Connection]:
    with reading():
        connection = sqlite3.connect(name, timeout=_BUSY_S, isolation_level=None, check_same_thread=False, uri=uri)
    try:
        with reading():
            yield connection
    except BaseException:
        connection.close()
        raise


def checkpoint(connection: sqlite3.Connection, wait_ms: int, truncate: bool = False) -> tuple[int, int]:
    """Checkpoint, and return the number of frames in the write-ahead log and how many are now in the database. Raises
    sqlite3.Error.

    With ``wait_ms``, wait that long for readers, so that the next transaction restarts the log from its beginning.
    ``truncate`` then also empties the log.
    """
    with reading():
        if not wait_ms:
            [(_, frames, copied)] = connection.execute("PRAGMA wal_checkpoint(PASSIVE)").fetchall()
            return frames, copied
        connection.execute(f"PRAGMA busy_timeout = {wait_ms}")
        try:
            mode = "TRUNCATE" if truncate else "RESTART"
            [(_, frames, copied)] = connection.execute(f"PRAGMA wal_checkpoint({mode})").fetchall()
        finally:
            connection.execute(f"PRAGMA busy_timeout = {_BUSY_S * 1000:.0f}")
        return frames, copied


@contextmanager
def transaction(connection: sqlite3.Connection) -> Iterator[None]:
    """Run the ``with`` block in a write transaction, or as part of the transaction that is already open."""
    if connection.in_transaction:
        yield
        return
    with connection:
        connection.execute("BEGIN IMMEDIATE")
        yield


def beside(path: Path, ending: str) -> Path:
    return path.with_name(path.name + ending)


def file_bytes(path: Path) -> int:
    """Return the size of a file, 0 if it is missing."""
    try:
        return path.stat().st_size
    except OSError:
        return 0


def is_damage(error: sqlite3.Error) -> bool:
    """Whether the error means a damaged file, rather than one that is unreadable, locked, full or cannot be opened."""
    code = getattr(error, "sqlite_errorcode", None)
    # no code: Python rejected the data, for example invalid UTF-8
    return code is None or code & 0xFF in _DAMAGE_CODES or code == sqlite3.SQLITE_IOERR_SHORT_READ


def is_corrupt(error: BaseException) -> bool:
    """Whether SQLite itself found the file to be damaged."""
    code = getattr(error, "sqlite_errorcode", None)
    return code is not None and code & 0xFF in (sqlite3.SQLITE_CORRUPT, sqlite3.SQLITE_NOTADB)


def one_line(error: BaseException) -> str:
    """Describe an error in one line, naming a full disk as such."""
    text = " ".join(str(error).split()) or type(error).__name__
    code = getattr(error, "sqlite_errorcode", None)
    if code == sqlite3.SQLITE_FULL:
        return f"disk full: {text}"
    if is_corrupt(error):
        return f"{DAMAGED}: {text}"
    name = getattr(error, "sqlite_errorname", "")
    return f"{text} ({name})" if name else text


@final
class StoreError(Exception):
    """The database cannot be opened as it is; the text is one line for the operator."""
