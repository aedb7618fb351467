"""Builds batches with well-formed segments."""

import sqlite3
from zlib import crc32

from gateway.broker.core.log.checksums import record_checksums
from gateway.broker.core.model.message import Message
from gateway.broker.core.model.record_format import (
    TargetSet,
    number,
    pack_message,
    pack_segment_records,
    pack_segment_targets,
    pack_target,
)
from gateway.broker.store.db import write_batch
from gateway.broker.store.db.segment_row import SegmentRow
from gateway.common.base.store_batch import Batch


def segment(id: int, payloads: list[bytes], step: int = 1, topic: bytes = b"t") -> Batch:
    """Queue the payloads for session 1, ``step`` log offsets apart."""
    batch, targets, records = Batch(id), TargetSet(0, pack_target(1, 1, False, None), []), []
    first = (id - 1) * len(payloads) * step + 1
    for at, payload in enumerate(payloads):
        message = Message(topic, payload, 1, False, b"", at % 2 * 2**50)
        message.ingested_utc = at % 3
        records += [number(step if at else 0), targets.index, pack_message(message)]
        targets.messages += 1
        targets.bytes += message.size
    batch.segment_id, batch.segment_last = id, first + (len(payloads) - 1) * step
    batch.targets = pack_segment_targets([targets], first, 0, 0)
    batch.records = pack_segment_records([targets], first, records)
    return batch


def plain_row(id: int, last: int, targets: bytes, records: bytes, padding: int | None = None) -> SegmentRow:
    """Return a row that is not compressed. Without padding, it is a row of format 3."""
    return SegmentRow(id, last, crc32(targets), crc32(records), targets, records, record_checksums(records), padding)


def write_plain(connection: sqlite3.Connection, batch: Batch) -> None:
    """Write a batch with plain rows, on a prepared connection."""
    first = [(batch.segment_id, batch.segment_last, batch.targets, batch.records)] if batch.segment_id else []
    rows, compacted = ([plain_row(*row) for row in sorted(some)] for some in (first + batch.more_rows, batch.compacted))
    write_batch.write(connection, batch, rows, compacted, deletes=True)
