"""Checks acknowledgements against what the synced files hold. The log is compressed, so it has to be decoded."""

import tempfile
from collections.abc import Callable
from contextlib import closing
from pathlib import Path

from gateway.broker.store.db.connection import DATABASE, JOURNAL
from gateway.broker.store.read_only import ReadOnlyStore
from tests.campaigns.crash.powercut import Disk
from tests.campaigns.crash.shimlog import ANSWERS, Record
from tests.support.mqtt import wire_format as mqtt


def synced_records(disk: Disk) -> bytes:
    with tempfile.TemporaryDirectory() as folder:
        for name in (DATABASE, f"{DATABASE}-wal", DATABASE + JOURNAL):
            Path(folder, name).write_bytes(disk.synced(name))
        with closing(ReadOnlyStore(Path(folder, DATABASE), "test", print, print)) as store:
            ids = [id for id, _, _ in store.open().segments]
            return b"".join(records or b"" for _, records in store.read_now(list(range(1, max(ids, default=0) + 1))))


def unsynced_messages(records: list[Record], marker: Callable[[int, int], bytes]) -> list[str]:
    """List each PUBACK and PUBREC whose ``marker(port, pid)`` is not in the synced message log. No message may have
    been deleted from that log.
    """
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
