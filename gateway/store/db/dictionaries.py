"""Compression dictionaries: a small commit compresses poorly alone, but well against a sample of recent ones.

A segment that needs a dictionary uses the one with the highest id up to its own.
"""

import sqlite3
from collections import deque
from typing import Final, final

from gateway.store.db.compression import Compressor, Dictionary, decompress, dictionary_of, needs_dictionary, unseal

SMALL_BYTES: Final = 16 * 1024  # larger rows gain little
_SAMPLE_BYTES: Final = 32 * 1024
_FIRST_ROWS: Final = 16
_ROWS: Final = 2048  # that share a dictionary at most, and are lost with it
_ID_MAX: Final = 2**63 - 1

_COVERING: Final = "SELECT max(id) FROM dictionary WHERE id <= ?"
_NEXT: Final = "SELECT min(later.id) FROM dictionary AS later WHERE later.id > dictionary.id"
# The newest one has no successor, and so stays.
_DELETE_UNUSED: Final = (
    f"DELETE FROM dictionary WHERE id BETWEEN coalesce(({_COVERING}), 0) AND ? AND ({_NEXT})"
    f" <= coalesce((SELECT min(segment.id) FROM segment WHERE segment.id >= dictionary.id), {_ID_MAX})"
)


@final
class DictionaryReader:
    """Finds the dictionaries of segments. Use one per read, since it caches. Methods raise sqlite3.Error."""

    def __init__(self, connection: sqlite3.Connection) -> None:
        self._connection = connection
        self._covers = range(0)
        self._dictionary: Dictionary | None = None

    def of(self, segment_id: int) -> Dictionary | None:
        if segment_id not in self._covers:
            self._covers, self._dictionary = range(0), None
            for id, end, *sealed in self._connection.execute(
                f"SELECT id, ({_NEXT}), crc, CAST(data AS BLOB), CAST(parity AS BLOB) FROM dictionary"
                f" WHERE id = ({_COVERING})",
                (segment_id,),
            ).fetchall():
                self._covers = range(id, end or _ID_MAX)
                if content := unseal(*sealed):
                    self._dictionary = dictionary_of(content)
        return self._dictionary

    def decompress(self, segment_id: int, data: bytes) -> bytes | None:
        """Return a segment's records; None if they are corrupt."""
        return decompress(data, self.of(segment_id) if needs_dictionary(data) else None)


@final
class DictionaryWriter:
    """Samples small segments, stores a new dictionary now and then, and deletes those that no segment needs."""

    def __init__(self, plain: Compressor) -> None:
        self._plain = plain
        self._current = plain
        self._id = 0  # of the current dictionary
        self._samples: deque[bytes] = deque()
        self._sample_bytes = 0
        self._newest = 0  # segment id
        self._rows = 0
        self._due = _FIRST_ROWS
        self._thinned: set[int] = set()  # id // _ROWS of deleted segments
        self._deleted = 0

    def compressor(self, segment_id: int, size: int) -> Compressor:
        return self._current if size < SMALL_BYTES and segment_id >= self._id else self._plain

    def committed(self, segment_id: int, records: bytes, dead: list[int]) -> None:
        self._newest = max(self._newest, segment_id)
        if 0 < len(records) < SMALL_BYTES:
            self._rows += 1
            self._samples.append(records)
            self._sample_bytes += len(records)
            while self._sample_bytes > _SAMPLE_BYTES:
                self._sample_bytes -= len(self._samples.popleft())
        if dead:
            self._deleted += len(dead)
            self._thinned.update([id // _ROWS for id in dead])

    def due(self, idle: bool) -> bool:
        return self._rows >= self._due or self._deleted >= (1 if idle else _ROWS)

    def maintain(self, connection: sqlite3.Connection) -> None:
        """Call between commits. Raises sqlite3.Error."""
        ranges = [(part * _ROWS, part * _ROWS + _ROWS) for part in self._thinned]
        self._thinned, self._deleted = set(), 0
        if self._rows >= self._due:
            ranges.append((self._id, self._id))
            self._renew(connection)
        [(oldest,)] = connection.execute("SELECT min(id) FROM segment").fetchall()
        with connection:
            connection.execute("BEGIN")
            connection.executemany(_DELETE_UNUSED, [(0, oldest or _ID_MAX), *ranges])

    def _renew(self, connection: sqlite3.Connection) -> None:
        self._rows, self._due = 0, min(4 * self._due, _ROWS)
        self._current = self._plain  # also if the write fails, since it may have reached the disk
        content = b"".join(self._samples)
        crc, data, parity = self._plain.seal(content)
        if len(data) == len(content):
            return
        self._id = self._newest + 1
        with connection:
            connection.execute("BEGIN IMMEDIATE")
            # A restart reuses the ids of segments that were deleted at the end of the log.
            connection.execute("DELETE FROM dictionary WHERE id >= ?", (self._id,))
            connection.execute("INSERT INTO dictionary VALUES (?, ?, ?, ?)", (self._id, crc, data, parity))
        self._current = Compressor(dictionary_of(content))
