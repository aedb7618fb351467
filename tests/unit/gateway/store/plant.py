"""Compressible traffic for a store in the compressed format."""

import json
import random
import sqlite3
from contextlib import closing
from pathlib import Path
from typing import Any

from gateway.core.base.store_batch import Batch
from gateway.core.model.message import Message
from gateway.core.model.record_format import pack_message
from gateway.store.db.migrations import COMPRESSED, KEY_MIN_READER
from tests.unit.gateway.store.opened import Opened
from tests.unit.gateway.store.segments import segment


def compressing(store: Opened) -> Opened:
    batch = Batch(0)
    batch.meta[KEY_MIN_READER] = COMPRESSED
    batch.sessions = [(1, "collector", 0, 60, 0)]
    assert store.commit(batch) is None and store.store.compresses()
    return store


def reading(number: int) -> bytes:
    chance = random.Random(number)
    return json.dumps({f"Oven/Zone {zone}/Temperature": chance.randrange(2000) for zone in range(30)}).encode()


def readings(id: int, count: int = 1) -> Batch:
    return segment(id, [reading(id * count + n) for n in range(count)])


def retained(number: int, topics: range) -> Batch:
    batch = Batch(number)
    for topic in map("plant/{}".format, topics):
        batch.retained[topic] = pack_message(Message(topic.encode(), b"value %d" % number, 1, True))
    return batch


def query(path: Path, sql: str, *values: object) -> list[Any]:
    with closing(sqlite3.connect(path, isolation_level=None)) as db:
        return db.execute(sql, values).fetchall()


def downgrade_to_schema_3(path: Path) -> None:
    """Undo the migration of a store that was never compressed."""
    for statement in ("TRIGGER end_span", "TABLE span", "TABLE retained_log", "TABLE dictionary"):
        query(path, f"DROP {statement}")
    query(path, "UPDATE meta SET value = 3 WHERE key = 'store.schema'")
