"""Convert the file ``readings``, in which 0.6.0 kept its ties across a normal restart, to the file ``ties``."""

import logging
import sqlite3
import struct
import zlib
from contextlib import suppress
from pathlib import Path
from typing import Final

from gateway.broker.features.conversion.exact_times import MARK_KEY
from gateway.broker.services import tie_file
from gateway.common.util.files import replace
from gateway.values.ties.memory import Series, TieMemory, Visit
from gateway.values.ties.snapshot import pack_memory

_log: Final = logging.getLogger("forebay.store")

FILE: Final = "readings"
_MAGIC: Final = b"FBRD0003"
# The magic, the UTC ms of the snapshot, whether the broker stopped then, and the number and size of tables to skip.
_FILE_HEADER: Final = struct.Struct("<8sq?BI")
# A series is this header, its forgotten periods, and its readings, byte column by byte column.
_SERIES_HEADER: Final = struct.Struct("<8q")  # begins with the digest, and ends with the numbers of both
_PERIOD_BYTES: Final = 32
_READING: Final = struct.Struct("<qqII")  # time, position, checksum, tie


def convert_to_ties(connection: sqlite3.Connection, data_dir: Path) -> None:
    path = data_dir / FILE
    if not path.exists():
        return
    try:
        memory = _memory_in(path.read_bytes())
        if memory is not None:
            mark = tie_file.new_mark()
            replace(data_dir / tie_file.NAME, tie_file.content(mark, pack_memory(memory, None)))
            connection.execute("INSERT OR REPLACE INTO meta (key, value) VALUES (?, ?)", (MARK_KEY, mark))
            connection.commit()  # the old file may go only once the new file counts
    except (OSError, ValueError, struct.error, zlib.error) as error:
        _log.warning("the ties in %s are not used, so a few rows may be doubled: %s", path, error)
    with suppress(OSError):
        path.unlink()  # even after a failure, since the next decision outdates the file


def _memory_in(content: bytes) -> TieMemory | None:
    """Return None unless 0.6.0 ran last and stopped normally. Every later run has cleared that flag."""
    magic, saved_at, has_stopped, tables, table_bytes = _FILE_HEADER.unpack_from(content)
    if magic != _MAGIC or not has_stopped:
        return None
    memory = TieMemory()
    memory.unknown_until = saved_at
    memory.inherited = _series_in(tie_file.decompress(content[_FILE_HEADER.size :])[tables * table_bytes :])
    return memory


def _series_in(data: bytes) -> dict[int, Series]:
    """Return each series with its newest reading, by its digest."""
    found: dict[int, Series] = {}
    at = 0
    while at < len(data):
        digest, *_unused, periods, count = _SERIES_HEADER.unpack_from(data, at)
        start = at + _SERIES_HEADER.size + periods * _PERIOD_BYTES
        at = start + count * _READING.size
        if count > 0:
            time, _position, checksum, tie = _READING.unpack(data[start + count - 1 : at : count])
            found[digest] = Series(digest)
            found[digest].note(Visit(time, tie, tie, 0), checksum, is_repeat=False)
    return found
