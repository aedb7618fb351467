"""An in-memory store with injected faults."""

import random
from collections.abc import Callable

from gateway.broker.core.model.record_format import RecordReader, number, pack_message, read_message
from gateway.common.base.store_batch import PARTIAL, Batch, ReadRow, Snapshot
from tests.support.core.memory import DictStore, entries

ROW_BYTES = 16  # less than SQLite needs for a row, so the core's estimates must cover it


class Disk:
    def __init__(self) -> None:
        self.store = DictStore()
        self.used_bytes = 0
        self.corrupt: dict[int, bytes] = {}  # segment id -> the result of reading it
        self.on_read_error: Callable[[bytes], None] = lambda records: None
        self.repair()

    def repair(self) -> None:
        """End all faults except corruption, which is permanent."""
        self.commit_ms = 0
        self.read_ms = 0
        self.rejects = ""  # the commits that fail: "all", or those with "messages"
        self.reads_fail = False
        self.unreadable: set[int] = set()

    def records_bytes(self, id: int, records: bytes) -> int:
        return len(records)

    def snapshot(self) -> Snapshot:
        return self.store.snapshot()

    def commit(self, batch: Batch) -> bool:
        if self.rejects == "all" or (self.rejects and (batch.segment_id or any(batch.retained.values()))):
            return False
        store = self.store
        store.apply(batch)
        for id in [*batch.dead_segments, *[row[0] for row in batch.compacted]]:
            self.corrupt.pop(id, None)
            self.unreadable.discard(id)
        rows = len(store.segments) + len(store.sessions) + len(store.subscriptions)
        size = sum([len(row[1]) + self.records_bytes(id, row[2]) for id, row in store.segments.items()])
        for table in (store.retained, store.delayed, store.wills, store.bridge, store.cursors):
            rows += len(table)
            size += sum(map(len, table.values()))
        self.used_bytes = size + rows * ROW_BYTES
        return True

    def read(self, ids: list[int]) -> list[ReadRow]:
        rows = dict(self.store.read_now(ids)) | self.corrupt
        failed = [id for id in ids if self.reads_fail or id in self.unreadable]
        for id in ids:
            if id in failed or (failed and id in self.corrupt):  # a corrupt row joins the unreadable range beside it
                self.on_read_error(rows.get(id, b""))
        return [(id, None if id in failed else rows.get(id, b"")) for id in ids]

    def damage(self, rng: random.Random) -> list[bytes]:
        """Corrupt one segment, or one record of it. Return the payloads that are lost."""
        intact = [id for id in self.store.segments if id not in self.corrupt]
        if not intact:
            return []
        id = rng.choice(intact)
        records = self.store.segments[id][2]
        payloads = [entry.message.payload for entry in entries(records)]
        if len(payloads) < 2 or rng.random() < 0.4:
            self.corrupt[id] = b""
            return payloads
        lost = rng.randrange(len(payloads))
        self.corrupt[id] = PARTIAL + without_record(records, lost)
        return [payloads[lost]]


def without_record(records: bytes, lost: int) -> bytes:
    reader = RecordReader(records)
    reader.u64()
    for _ in range(reader.number()):
        reader.field()
    out = records[: reader.at]
    index = offset_delta = 0
    while reader.more():
        offset_delta += reader.number()
        record = number(reader.number()) + pack_message(read_message(reader))
        if index != lost:
            out += number(offset_delta) + record
            offset_delta = 0
        index += 1
    return out
