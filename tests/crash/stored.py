"""Checks acknowledgements against what the synced files hold. The log is compressed, so it has to be decoded."""

import sqlite3
import tempfile
from collections.abc import Callable
from contextlib import closing
from pathlib import Path

from gateway.store.db.records import read_records
from tests import wire_format as mqtt
from tests.crash.powercut import Disk
from tests.crash.shimlog import ANSWERS, Record


def synced_records(disk: Disk) -> bytes:
    with tempfile.TemporaryDirectory() as folder:
        for name in ("forebay.db", "forebay.db-wal"):
            Path(folder, name).write_bytes(disk.safe.get(name, b""))
        with closing(sqlite3.connect(Path(folder, "forebay.db"))) as db:
            db.execute("PRAGMA synchronous = OFF")
            if not db.execute("SELECT 1 FROM sqlite_master WHERE name = 'segment'").fetchall():
                return b""
            return b"".join(read_records(db, id).records for (id,) in db.execute("SELECT id FROM segment").fetchall())


def unsynced_messages(records: list[Record], marker: Callable[[int, int], bytes]) -> list[str]:
    """List each PUBACK and PUBREC whose ``marker(port, pid)`` is not in the synced log. The log must keep them all."""
    disk, faults = Disk(), []
    log: bytes | None = b""
    for index, record in enumerate(records):
        disk.play(record)
        if record.kind == "F":
            log = None
        elif record.kind == "A" and ANSWERS.get(record.number) == mqtt.PUBLISH:
            log = synced_records(disk) if log is None else log
            if marker(record.port, record.pid) not in log:
                faults.append(f"record {index}: {mqtt.NAMES[record.number]} {record.pid} to port {record.port}")
    return faults
