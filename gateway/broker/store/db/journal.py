"""The journal: a preallocated file in front of SQLite, in which a small commit costs one page and one sync.

The first page names the database that the file belongs to. Each record begins a page, so that a torn write cannot harm
an earlier one. Records are numbered, and the database stores the number of the last one that it has taken. Writing
starts again at the front once SQLite has checkpointed them all.

A record has the two parts of ``journal_record``: the "outline" is all but the messages, which are its "content". It
also repeats the outline of the record before it.
"""

import errno
import os
import secrets
import sqlite3
import struct
from collections.abc import Iterator
from pathlib import Path
from typing import Final, NamedTuple, final
from zlib import crc32

from gateway.broker.store.db import journal_record, write_batch
from gateway.broker.store.db.connection import JOURNAL, PAGE_BYTES, beside, file_bytes, transaction
from gateway.broker.store.db.damage.read_errors import ReadError
from gateway.broker.store.db.migrations import has_table
from gateway.broker.store.db.pending import PendingCommits
from gateway.broker.store.db.segment_row import deliveries
from gateway.common.util.files import sync_folder

FILE_BYTES: Final = 1024 * PAGE_BYTES
KEY_POSITION: Final = "store.journal"

_MAGIC: Final = b"Forebay journal\n"
_ID_BYTES: Final = 8
# database id, CRC-32 of the rest; number, messages so far and in this record, lengths of the three parts
_CHECK: Final = struct.Struct(f">{_ID_BYTES}sI")
_HEAD: Final = struct.Struct(">QQIIII")
_ZEROS: Final = bytes(PAGE_BYTES)


class Position(NamedTuple):
    """The journal position up to which records have been applied to the database."""

    id: bytes = b""  # random, so that no payload can pose as a record; empty until the database has had a journal
    number: int = 0
    messages: int = 0  # total of all commits, including unjournaled ones; used to count a lost record's messages
    in_use: bool = False  # if true, a missing journal file means lost data


def read_position(connection: sqlite3.Connection) -> Position:
    """Read the database's journal position. Raises sqlite3.Error."""
    for table in ("meta", "meta_copy"):
        select = f"SELECT CAST(value AS BLOB) FROM {table} WHERE key = ?"
        for (value,) in connection.execute(select, (KEY_POSITION,)) if has_table(connection, table) else ():
            text, _, crc = (value or b"").rpartition(b" ")
            if text and crc == b"%d" % crc32(text):
                id, number, messages, in_use = text.decode().split(" ")
                return Position(bytes.fromhex(id), int(number), int(messages), in_use == "1")
    return Position()


def write_position(connection: sqlite3.Connection, position: Position) -> None:
    """Store the journal position as a transaction's last change. ``meta`` is copied to another page, since the journal
    is useless without it.
    """
    text = f"{position.id.hex()} {position.number} {position.messages} {position.in_use:d}"
    connection.execute("INSERT OR REPLACE INTO meta VALUES (?, ?)", (KEY_POSITION, f"{text} {crc32(text.encode())}"))
    connection.execute("DELETE FROM meta_copy")
    connection.execute("INSERT INTO meta_copy SELECT key, value FROM meta")


@final
class Journal:
    """The journal's writer. Methods raise OSError."""

    def __init__(self, database: Path, position: Position, syncs: bool) -> None:
        self.written = 0  # bytes written to the file
        self._path = beside(database, JOURNAL)
        self._syncs = syncs
        self._id = position.id or secrets.token_bytes(_ID_BYTES)
        self._number, self._messages = position.number, position.messages
        self._in_use = position.in_use
        self._name = str(self._path)  # a Path is converted again in each system call
        self._descriptor = -1
        self._inode = 0
        self._offset = FILE_BYTES  # nothing is appended before ``rewind``
        self._outline = b""  # the previous record's outline

    @property
    def is_open(self) -> bool:
        return self._descriptor >= 0

    @property
    def is_full(self) -> bool:
        return self._offset >= FILE_BYTES

    def position(self) -> Position:
        return Position(self._id, self._number, self._messages, self._in_use)

    def open(self) -> None:
        """Open or create the journal file. All records in it must already be in the database."""
        descriptor = os.open(self._path, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600)
        try:
            first = (_MAGIC + self._id).ljust(PAGE_BYTES, b"\0")
            if os.fstat(descriptor).st_size != FILE_BYTES or os.pread(descriptor, PAGE_BYTES, 0) != first:
                # Written, not merely allocated, so that a sync has no metadata to write. Page by page, or the kernel
                # may cache it in larger units, and write back a whole one for each record.
                for offset in range(0, FILE_BYTES, PAGE_BYTES):
                    self._write(descriptor, _ZEROS if offset else first, offset)
                os.ftruncate(descriptor, FILE_BYTES)
                os.fsync(descriptor)
            sync_folder(self._path.parent)
        except OSError:
            os.close(descriptor)
            if not self._in_use:
                self._path.unlink(missing_ok=True)
            raise
        self._use(descriptor)

    def resume(self, offset: int) -> None:
        """Continue appending after the previous run's records, which a full disk kept from being moved
        to the database.
        """
        self._use(os.open(self._path, os.O_RDWR | os.O_CLOEXEC))
        self._offset = offset

    def _use(self, descriptor: int) -> None:
        self._descriptor, self._inode, self._in_use = descriptor, os.fstat(descriptor).st_ino, True

    def append(self, outline: bytes, content: bytes, messages: int) -> bool:
        """Append and sync a record. Return False if it does not fit or the file is gone; later appends then fail until
        ``rewind``.
        """
        parts = self._outline, outline, content
        size = _CHECK.size + _HEAD.size + len(self._outline) + len(outline) + len(content)
        offset, self._offset = self._offset, FILE_BYTES
        if offset + size > FILE_BYTES:
            return False
        self._number += 1  # also if the write fails, since it may have reached the disk
        self._messages += messages
        checked = b"".join([_HEAD.pack(self._number, self._messages, messages, *map(len, parts)), *parts])
        record = b"".join([_CHECK.pack(self._id, crc32(checked)), checked, _ZEROS[: -size % PAGE_BYTES]])
        self._write(self._descriptor, record, offset)
        if self._syncs:
            os.fdatasync(self._descriptor)
        if self.is_gone():
            return False
        self._offset, self._outline = offset + len(record), outline
        return True

    def bypassed(self, messages: int) -> None:
        """Count the messages of a commit that bypassed the journal, so that the next journal record reveals whether
        that commit was lost.
        """
        self._messages += messages

    def _write(self, descriptor: int, data: bytes, offset: int) -> None:
        self.written += len(data)
        if os.pwrite(descriptor, data, offset) != len(data):
            raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))

    def block(self) -> None:
        """Append nothing until ``rewind``."""
        self._offset = FILE_BYTES

    def rewind(self) -> None:
        """Restart writing at the start of the file. Call once ``position`` is stored in the database file."""
        if self.is_open:
            self._offset, self._outline = PAGE_BYTES, b""

    def missing_bytes(self) -> int:
        """Return the disk space that ``open`` needs."""
        return max(0, FILE_BYTES - file_bytes(self._path))

    def is_gone(self) -> bool:
        """Return whether the open file was deleted, renamed, replaced or truncated, so that the next start-up would not
        read it.
        """
        if not self.is_open:
            return False
        try:
            found = os.stat(self._name)
        except FileNotFoundError:
            return True
        return found.st_ino != self._inode or found.st_size != FILE_BYTES

    def close(self) -> None:
        """Stop appending. The file is no longer needed once the database has the next ``position``."""
        if self.is_open:
            os.close(self._descriptor)
        self._descriptor, self._offset, self._in_use = -1, FILE_BYTES, False

    def delete(self) -> None:
        self._path.unlink(missing_ok=True)


class _Record(NamedTuple):
    number: int
    total: int
    messages: int
    previous: bytes  # the previous record's outline
    outline: bytes
    content: bytes
    end: int  # offset of the first page after this record


class Replay(NamedTuple):
    """The journal's commits that are not in the database yet."""

    pending: PendingCommits
    position: Position  # the database's position after it has stored ``pending``
    damage: list[str]
    end: int = 0  # offset for the next record while these commits are pending; 0 = appending is not possible


def apply_replay(connection: sqlite3.Connection, replay: Replay) -> None:
    """Write the replayed journal commits to the database. Raises sqlite3.Error."""
    write_batch.prepare(connection)
    with transaction(connection):
        replay.pending.write(connection)
        write_position(connection, replay.position)


@final
class JournalContent:
    """A snapshot of a database's journal. Read it before the database, to which records may be moved meanwhile."""

    def __init__(self, database: Path, skip_unreadable: bool = False) -> None:
        """Read the journal. Raises ReadError and OSError."""
        self._path = beside(database, JOURNAL)
        self._unreadable = 0
        self._absent = False
        try:
            with self._path.open("rb", buffering=0) as file:
                self._data = self._read(file.fileno(), skip_unreadable)
        except FileNotFoundError:
            self._data, self._absent = b"", True

    def _read(self, descriptor: int, skip_unreadable: bool) -> bytes:
        """Read the journal backwards. A running gateway writes forwards, so all records before any record that was read
        are also read.
        """
        os.posix_fadvise(descriptor, 0, 0, os.POSIX_FADV_RANDOM)  # see Journal.open
        pages = []
        for offset in reversed(range(0, min(os.fstat(descriptor).st_size, FILE_BYTES), PAGE_BYTES)):
            try:
                pages.append(os.pread(descriptor, PAGE_BYTES, offset))
            except OSError as error:
                self._unreadable += 1
                if not skip_unreadable or 2 * self._unreadable * PAGE_BYTES > FILE_BYTES:
                    raise ReadError(error.errno) from error
                pages.append(_ZEROS)
        return b"".join(reversed(pages))

    def replay(self, position: Position) -> Replay:
        """Merge the records after ``position``, and count the messages of any records missing from that sequence."""
        pending, missing, bypassed = PendingCommits(), 0, 0
        number, total = position.number, position.messages
        records = sorted(self._records(position.id))
        for record in records:
            if record.number <= number:
                continue
            lost = max(0, record.total - record.messages - total)
            if record.number == number + 1:
                bypassed += lost
            else:
                missing += record.number - number - 1
                if record.previous:
                    batch, rows = journal_record.decode(record.previous, None)
                    pending.add(batch, rows)
                    lost -= sum(deliveries(row.targets) for row in rows)  # counted when they are read
            pending.lost += max(0, lost)
            pending.add(*journal_record.decode(record.outline, record.content))
            number, total = record.number, record.total
        if (last := self._last_damaged(position.id, number)) > number + 1:  # only one write can have been torn
            missing, number = missing + last - number, last
        faults = [f"{missing} commit(s) in it are damaged, and their messages are lost"] if missing else []
        if bypassed:
            faults.append(f"it shows that {bypassed} message(s) were lost with a damaged write-ahead log")
        if fault := self._fault(position, bool(records)):
            faults.append(fault)
        damage = [f"{self._path.name}: {fault}" for fault in faults]
        intact = pending.commits and not damage and self._data.startswith(_MAGIC + position.id)
        return Replay(pending, Position(position.id, number, total), damage, records[-1].end if intact else 0)

    def _fault(self, position: Position, has_records: bool) -> str:
        """Describe damage that may have destroyed the latest records, whose messages cannot be counted."""
        owner = self._data[len(_MAGIC) : len(_MAGIC) + _ID_BYTES] if self._data.startswith(_MAGIC) else b""
        if owner != position.id and any(self._records(owner)):
            return "it belongs to another database, and the commits in it are not applied"
        if not position.in_use or (self._absent and self._path.exists()):  # a gateway has created it meanwhile
            return ""
        if len(self._data) < FILE_BYTES or self._unreadable or (owner != position.id and not has_records):
            return "it is damaged or missing, and the latest commits may be lost"
        return ""

    def _last_damaged(self, id: bytes, number: int) -> int:
        """Return the highest number that a record after the last intact one claims, or that one's ``number``."""
        data, last = self._data, number
        for offset in range(PAGE_BYTES, len(data) - _CHECK.size - _HEAD.size, PAGE_BYTES):
            claimed = _HEAD.unpack_from(data, offset + _CHECK.size)[0]
            if id and data.startswith(id, offset) and claimed <= number + FILE_BYTES // PAGE_BYTES:
                last = max(last, claimed)
        return last

    def _records(self, id: bytes) -> Iterator[_Record]:
        data = self._data
        for offset in range(PAGE_BYTES, len(data) - _CHECK.size - _HEAD.size, PAGE_BYTES):
            found, crc = _CHECK.unpack_from(data, offset)
            if found != id:
                continue
            head_at = offset + _CHECK.size
            number, total, messages, previous_bytes, outline_bytes, content_bytes = _HEAD.unpack_from(data, head_at)
            previous_at = head_at + _HEAD.size
            outline_at = previous_at + previous_bytes
            content_at = outline_at + outline_bytes
            end = content_at + content_bytes
            if crc32(memoryview(data)[head_at:end]) == crc:
                previous, outline = data[previous_at:outline_at], data[outline_at:content_at]
                next_page = -(-end // PAGE_BYTES) * PAGE_BYTES
                yield _Record(number, total, messages, previous, outline, data[content_at:end], next_page)
