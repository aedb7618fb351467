"""Store copies on the local disk: delayed ones for brokers without ``$delayed``, and those that nobody subscribes to.

Times are milliseconds since the boot that ``boot`` identifies. After a reboot, a copy waits its whole delay again, so
it is never early. Two consumers may share a file, for example during a handover.
"""

import contextlib
import sqlite3
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Final, Literal, NamedTuple, final

from gateway.common.util.files import synced
from gateway.consumer.message import Outgoing
from gateway.mqtt import packets
from gateway.mqtt.decode import Decoder, check_topic_name
from gateway.mqtt.encode import encode_publish
from gateway.mqtt.errors import PacketError
from gateway.mqtt.packets import V5, Properties, Publish
from gateway.mqtt.properties import decode_properties, encode_properties

_BUSY_S: Final = 2.0  # to wait for another consumer's lock on the file
_SCHEMA: Final = """
CREATE TABLE IF NOT EXISTS copies (
    id INTEGER PRIMARY KEY, due_ms INTEGER NOT NULL, delay_ms INTEGER NOT NULL, boot TEXT NOT NULL, frame BLOB NOT NULL
);
CREATE INDEX IF NOT EXISTS due ON copies (due_ms);
CREATE TABLE IF NOT EXISTS damaged (id INTEGER PRIMARY KEY, frame BLOB);
CREATE TABLE IF NOT EXISTS unheard (id INTEGER PRIMARY KEY, topic TEXT NOT NULL, frame BLOB NOT NULL);
CREATE INDEX IF NOT EXISTS unheard_topics ON unheard (topic);
"""


@final
class JournalError(Exception):
    """The journal cannot be opened, read or written. ``is_busy``: another process has locked it, so retry."""

    def __init__(self, text: str, is_busy: bool = False) -> None:
        super().__init__(text)
        self.is_busy: bool = is_busy


@final
class Waiting(NamedTuple):
    """A retry copy and its due time."""

    id: int
    message: Outgoing


@final
class Journal:
    """One journal file.

    All methods must be called from the thread that first calls ``open``, and raise JournalError.
    """

    def __init__(self, path: Path, boot: str) -> None:
        self.damaged: int = 0  # invalid rows, moved to a separate table
        self._path, self._boot = path, boot
        self._database: sqlite3.Connection | None = None

    def open(self, now_ms: int) -> str:
        """Open or create the journal. Return a log line if a damaged file was set aside."""
        try:
            return self._open(now_ms, "")
        except sqlite3.DatabaseError as error:
            if isinstance(error, sqlite3.OperationalError):  # not the file's fault
                raise _named(f"{self._path}: cannot be used as a journal", error) from None
            aside = self._set_aside()
            return self._open(now_ms, f"{self._path}: damaged ({error}), moved to {aside.name}")

    def _open(self, now_ms: int, note: str) -> str:
        database = sqlite3.connect(self._path, timeout=_BUSY_S, isolation_level=None)
        database.text_factory = bytes  # a row that somebody else wrote must not fail before it is looked at
        try:
            _set_journal_mode(database)
            database.execute("PRAGMA synchronous=FULL")
            database.executescript(_SCHEMA)
            database.execute(
                "UPDATE copies SET due_ms = ? + delay_ms, boot = ? WHERE boot <> ?", (now_ms, self._boot, self._boot)
            )
        except BaseException:
            database.close()
            raise
        self._database = database
        return note

    def _set_aside(self) -> Path:
        number = 1
        while (aside := self._path.with_name(f"{self._path.name}.damaged-{number}")).exists():
            number += 1
        for suffix in ("-wal", "-shm", "-journal"):
            self._path.with_name(self._path.name + suffix).unlink(missing_ok=True)
        return self._path.rename(aside)

    def add(self, copies: Sequence[tuple[Outgoing, int | None]], now_ms: int) -> None:
        """Store (message, delay in ms) pairs atomically and durably. With None, a copy waits for a subscriber."""
        delayed = [(now_ms + ms, ms, self._boot, _frame(message)) for message, ms in copies if ms is not None]
        unheard = [(message.topic, _frame(message)) for message, ms in copies if ms is None]
        with self._transaction() as database:
            database.executemany("INSERT INTO copies (due_ms, delay_ms, boot, frame) VALUES (?, ?, ?, ?)", delayed)
            database.executemany("INSERT INTO unheard (topic, frame) VALUES (?, ?)", unheard)

    def oldest_unheard(self) -> list[Waiting]:
        """Return the oldest copy of each topic that waits for a subscriber."""
        with self._using() as database:
            rows = database.execute(
                "SELECT id, frame FROM unheard WHERE id IN (SELECT min(id) FROM unheard GROUP BY topic) ORDER BY id"
            ).fetchall()
        return [Waiting(id, message) for id, frame in rows if (message := self._read("unheard", id, frame)) is not None]

    def release(self, heard: Waiting, now_ms: int) -> None:
        """Remove a copy that has found a subscriber, and make the other copies of its topic due."""
        topic = heard.message.topic
        with self._transaction() as database:
            database.execute(
                "INSERT INTO copies (due_ms, delay_ms, boot, frame) SELECT ?, 0, ?, frame FROM unheard "
                "WHERE topic = ? AND NOT (id = ? AND frame = ?) ORDER BY id",
                (now_ms, self._boot, topic, heard.id, _frame(heard.message)),
            )
            database.execute("DELETE FROM unheard WHERE topic = ?", (topic,))

    @contextlib.contextmanager
    def _transaction(self) -> Iterator[sqlite3.Connection]:
        with self._using() as database, synced(self._path.parent):
            database.execute("BEGIN IMMEDIATE")
            try:
                yield database
                database.execute("COMMIT")
            except BaseException:
                if database.in_transaction:
                    database.execute("ROLLBACK")
                raise

    def due(self, now_ms: int, limit: int) -> list[Waiting]:
        """Return the first ``limit`` retry copies that are due, in order, with the expiry left at ``now_ms``."""
        with self._using() as database:
            rows = database.execute(
                "SELECT id, due_ms, frame FROM copies WHERE due_ms <= ? ORDER BY due_ms, id LIMIT ?", (now_ms, limit)
            ).fetchall()
        return [
            Waiting(id, _aged(message, now_ms - due_ms))
            for id, due_ms, frame in rows
            if (message := self._read("copies", id, frame)) is not None
        ]

    def _read(self, table: Literal["copies", "unheard"], id: int, frame: bytes) -> Outgoing | None:
        message = _message(frame)
        if message is None:
            self.damaged += 1
            with self._using() as database:
                database.execute("INSERT INTO damaged (frame) VALUES (?)", (frame,))
                database.execute(f"DELETE FROM {table} WHERE id = ?", (id,))
        return message

    def next_due_ms(self) -> int | None:
        """Return the earliest due time, or None if the journal is empty."""
        with self._using() as database:
            found: tuple[int | None] = database.execute("SELECT min(due_ms) FROM copies").fetchone()
        return found[0]

    def remove(self, ids: Sequence[int]) -> None:
        """Remove the retry copies that were published."""
        with self._using() as database:
            database.executemany("DELETE FROM copies WHERE id = ?", [(id,) for id in ids])

    def postpone(self, id: int, due_ms: int) -> None:
        """Postpone a retry copy that could not be published. The stored expiry is what is left at the due time."""
        with self._using() as database:
            for was_ms, frame in database.execute("SELECT due_ms, frame FROM copies WHERE id = ?", (id,)).fetchall():
                if (message := _message(frame)) is not None:
                    database.execute(  # another consumer may have reused the id meanwhile
                        "UPDATE copies SET due_ms = ?, frame = ? WHERE id = ? AND frame = ?",
                        (due_ms, _frame(_aged(message, due_ms - was_ms)), id, frame),
                    )

    def count(self) -> int:
        """Return the number of pending copies."""
        with self._using() as database:
            found: tuple[int] = database.execute(
                "SELECT (SELECT count(*) FROM copies) + (SELECT count(*) FROM unheard)"
            ).fetchone()
        return found[0]

    def close(self) -> None:
        """Close the file. No data is lost if this is not called."""
        if self._database is not None:
            self._database.close()
            self._database = None

    @contextlib.contextmanager
    def _using(self) -> Iterator[sqlite3.Connection]:
        assert self._database is not None, "not open"
        try:
            yield self._database
        except (sqlite3.Error, OSError) as error:
            raise _named(str(self._path), error) from None


def has_wal_reset_bug(version: tuple[int, ...]) -> bool:
    """Return whether this SQLite can lose a commit when two connections write and checkpoint a WAL at once."""
    return not (version >= (3, 51, 3) or (3, 50, 7) <= version < (3, 51) or (3, 44, 6) <= version < (3, 45))


def _set_journal_mode(database: sqlite3.Connection) -> None:
    """Use a write-ahead log only where two processes can safely share it."""
    mode = "TRUNCATE" if has_wal_reset_bug(sqlite3.sqlite_version_info) else "WAL"
    try:
        database.execute(f"PRAGMA journal_mode={mode}")
    except sqlite3.OperationalError as error:  # the mode cannot change while another process has the file open
        if error.sqlite_errorcode & 0xFF != sqlite3.SQLITE_BUSY:
            raise


def _named(where: str, error: sqlite3.Error | OSError) -> JournalError:
    code = getattr(error, "sqlite_errorcode", 0) & 0xFF  # the low byte is the primary result code
    return JournalError(f"{where}: {error}", code in (sqlite3.SQLITE_BUSY, sqlite3.SQLITE_LOCKED))


def _aged(message: Outgoing, waited_ms: int) -> Outgoing:
    """Count down the expiry of a freshly decoded message, in place. It stops at 0, which means expired."""
    properties = message.properties
    if properties is not None and properties.message_expiry_interval > 0:
        properties.message_expiry_interval = max(0, properties.message_expiry_interval - waited_ms // 1000)
    return message


def _frame(message: Outgoing) -> bytes:
    """Encode a message as an MQTT 5.0 PUBLISH, which holds all its fields."""
    encoded = encode_properties(message.properties, packets.PUBLISH)
    skip = 1  # the length field
    while encoded[skip - 1] & 0x80:
        skip += 1
    return encode_publish(V5, message.topic.encode(), message.payload, message.qos, False, False, 1, encoded[skip:])


def _message(frame: bytes) -> Outgoing | None:
    """Decode a stored message, or return None if it is invalid."""
    try:
        decoder = Decoder(0, V5)
        decoder.feed(frame)
        publish = decoder.next()
        if not isinstance(publish, Publish) or decoder.buffered:
            return None
        properties: Properties | None = None
        if publish.props or publish.expiry >= 0:
            properties = decode_properties(publish.props, 0, len(publish.props), packets.PUBLISH)
            properties.message_expiry_interval = publish.expiry
        return Outgoing(check_topic_name(publish.topic), publish.payload, publish.qos, properties)
    except PacketError, TypeError:
        return None
