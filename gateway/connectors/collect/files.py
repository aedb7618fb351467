"""The output formats of a collector: SQLite, JSON Lines and CSV. Data is on disk when ``write`` returns."""

import base64
import json
from collections.abc import Sequence
from pathlib import Path
from typing import Any, Final, Protocol, final
lazy import sqlite3

lazy import sqlite_utils

from gateway.common.errors import reraised
from gateway.common.util.files import synced
from gateway.connectors.collect.csv_file import CsvFile
from gateway.connectors.collect.output import REMEMBERED, TAIL_BYTES, AppendFile, FileError, Row
from gateway.connectors.collect.value_table import BatchValues, Values, ValueTable

_HEAD: Final = b'{"topic": "'  # of a line
_COLUMNS: Final = [name for name in Row._fields if name != "hints"]
_INSERT_MESSAGE: Final = f"INSERT OR IGNORE INTO messages ({', '.join(_COLUMNS)}) VALUES (:{', :'.join(_COLUMNS)})"
# The column ``value`` has no type, so that numbers stay numbers and text stays text.
_VALUES_SCHEMA: Final = """
CREATE TABLE IF NOT EXISTS message_values (
    message INTEGER REFERENCES messages, time INTEGER, topic TEXT, metric TEXT, value, datatype TEXT, unit TEXT,
    quality INTEGER, historical INTEGER, note TEXT
);
CREATE INDEX IF NOT EXISTS idx_message_values ON message_values (topic, metric, time);
"""
_INSERT_VALUE: Final = "INSERT INTO message_values VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?)"
_FIELDS: Final = ("name", "value", "datatype", "unit", "quality", "historical", "note")


class File(Protocol):
    """The output of a collector. Only one thread may call it at a time."""

    def open(self) -> None:
        """Open the file. Raises FileError."""

    def write(self, rows: Sequence[Row]) -> int:
        """Store the rows, skipping duplicates, and return the number stored. Raises FileError."""

    def close(self) -> None: ...


@final
class Database:
    """SQLite output with a table ``messages``. A message whose ingest id is already stored is skipped.

    With a ``table``, ``message_values`` gets a row for each value.
    """

    def __init__(self, path: Path, table: ValueTable | None = None) -> None:
        self._values = None if table is None else BatchValues(table)
        self._path = path
        self._database: Any = None

    def open(self) -> None:
        try:
            connection = sqlite3.connect(self._path, check_same_thread=False)  # one thread at a time
            self._database = database = sqlite_utils.Database(connection)
            database.execute("PRAGMA journal_mode=WAL")
            database.execute("PRAGMA synchronous=FULL")
            columns = {
                "number": int,
                "topic": str,
                "payload": bytes,
                "qos": int,
                "retain": int,
                "received": int,
                "properties": str,
                "ingest": str,
            }
            messages = database.table("messages")
            messages.create(columns, pk="number", if_not_exists=True)
            missing = columns.keys() - messages.columns_dict.keys()
            if missing:
                raise FileError(f"{self._path}: its table messages has no column {', '.join(sorted(missing))}")
            for name, kind in {"arrived": int, "clock": str}.items():  # an existing file may lack them
                if name not in messages.columns_dict:
                    messages.add_column(name, kind)
            messages.create_index(["ingest"], unique=True, if_not_exists=True)
            messages.create_index(["topic", "received"], if_not_exists=True)
            if self._values is not None:
                database.executescript(_VALUES_SCHEMA)
        except FileError:
            self.close()
            raise
        except Exception as error:  # the driver's own kinds
            self.close()
            raise FileError(f"{self._path}: cannot be used as a database: {error}") from None

    def write(self, rows: Sequence[Row]) -> int:
        with reraised(Exception, as_=FileError, about=f"{self._path}: cannot be written"):
            with synced(self._path.parent), self._database.atomic():
                found = [[]] * len(rows) if self._values is None else self._values.of(rows)
                return sum(map(self._insert, rows, found, strict=True))

    def _insert(self, row: Row, values: list[Values]) -> bool:
        """Insert a message with its values, unless it is already stored."""
        connection = self._database.conn
        cells = row._asdict() | {"properties": _text(row.properties), "ingest": row.ingest or None}
        inserted = connection.execute(_INSERT_MESSAGE, cells)
        if inserted.rowcount and values:
            time = row.received if row.arrived is None else row.arrived
            connection.executemany(
                _INSERT_VALUE,
                [
                    (
                        inserted.lastrowid,
                        _cell(value.get("timestamp") or time),
                        row.topic,
                        *map(_cell, map(value.get, _FIELDS)),
                    )
                    for value in values
                ],
            )
        return bool(inserted.rowcount)

    def close(self) -> None:
        if self._database is not None:
            self._database.close()


@final
class Lines:
    """JSON Lines output with one object per message.

    A payload that is not UTF-8 text is stored as ``payload_base64``. With a ``table``, ``metrics`` has the values.
    """

    def __init__(self, path: Path, table: ValueTable | None = None) -> None:
        self._values = None if table is None else BatchValues(table)
        self._path = path
        self._file = AppendFile(path)
        self._ingested: dict[str, None] = {}

    def open(self) -> None:
        """Open the file and remove an incomplete last line. That message was never acknowledged, so the broker
        redelivers it.
        """
        size = self._file.open()
        start = max(0, size - TAIL_BYTES)
        tail = self._file.read(start, size - start)
        end = tail.rfind(b"\n") + 1
        if end == 0 and start:
            raise FileError(f"{self._path}: expected lines, found no line break near the end")
        if not _is_torn(tail[end:]):
            raise FileError(
                f"{self._path}: expected lines written by a collector, but the file ends with {tail[end:][:40]!r}"
            )
        self._file.truncate(start + end)
        for line in tail[:end].splitlines()[1 if start else 0 :]:
            try:
                self._remember(json.loads(line).get("ingest", ""))
            except ValueError, AttributeError:
                raise FileError(f"{self._path}: expected JSON objects, found {line[:40]!r}") from None

    def write(self, rows: Sequence[Row]) -> int:
        seen: set[str] = set()
        found = [None] * len(rows) if self._values is None else self._values.of(rows)
        fresh = [
            pair for pair in zip(rows, found, strict=True) if not pair[0].ingest or self._is_new(pair[0].ingest, seen)
        ]
        self._file.append(b"".join([_line(row, values) for row, values in fresh]))
        for row, _ in fresh:
            self._remember(row.ingest)
        return len(fresh)

    def _is_new(self, ingest: str, seen: set[str]) -> bool:
        """Tell whether a row is neither in the file nor in ``seen``, the current batch."""
        if ingest in self._ingested or ingest in seen:
            return False
        seen.add(ingest)
        return True

    def _remember(self, ingest: str) -> None:
        if ingest:
            self._ingested[ingest] = None
            if len(self._ingested) > REMEMBERED:
                del self._ingested[next(iter(self._ingested))]

    def close(self) -> None:
        self._file.close()


def _is_torn(rest: bytes) -> bool:
    """Return whether the text after the last complete line could be a torn write. Any other text must be preserved."""
    return _HEAD.startswith(rest[: len(_HEAD)]) or not rest.strip(b"\0")


def _line(row: Row, values: list[Values] | None) -> bytes:
    document: dict[str, Any] = {"topic": row.topic}
    try:
        document["payload"] = row.payload.decode()
    except UnicodeDecodeError:
        document["payload_base64"] = base64.b64encode(row.payload).decode()
    document |= {"qos": row.qos, "retain": row.retain, "received": row.received, "properties": row.properties}
    if row.arrived is not None:
        document |= {"arrived": row.arrived, "clock": row.clock}
    if row.ingest:
        document["ingest"] = row.ingest
    if values is not None:
        document["metrics"] = values
    return json.dumps(document, ensure_ascii=False).encode() + b"\n"


def _cell(value: object) -> object:
    """Return a value in a type that SQLite has."""
    if isinstance(value, list | dict) or (isinstance(value, int) and value >= 1 << 63):
        return json.dumps(value, ensure_ascii=False)
    return value


def _text(properties: dict[str, Any]) -> str:
    return json.dumps(properties, ensure_ascii=False) if properties else "{}"


def file_at(path: Path, table: ValueTable | None = None) -> File:
    """Choose the output format by the path's extension. Raises FileError."""
    if path.suffix in (".jsonl", ".ndjson"):
        return Lines(path, table)
    if path.suffix in (".db", ".sqlite", ".sqlite3"):
        return Database(path, table)
    if path.suffix.lower() == ".csv":
        return CsvFile(path, table)
    raise FileError(f"{path}: expected a name that ends in .db, .sqlite, .sqlite3, .jsonl, .ndjson or .csv")
