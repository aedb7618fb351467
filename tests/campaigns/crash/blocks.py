"""A populated store, and which of its messages each 4 KiB block of its files holds.

The pages are parsed here, not through SQLite, so that the answer does not depend on the salvage that it checks.
"""

import random
import shutil
import sqlite3
import struct
from collections import defaultdict
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from typing import NamedTuple

from gateway.broker.store.db import journal_record
from gateway.broker.store.db.connection import DATABASE
from gateway.broker.store.db.connection import JOURNAL as JOURNAL_ENDING
from gateway.broker.store.db.journal import read_position
from gateway.broker.store.read_only import ReadOnlyStore
from tests.support.core.memory import entries
from tests.support.mqtt import wire_format as mqtt
from tests.support.mqtt.wire import Wire
from tests.support.process.harness import Broker
from tests.support.sparkplug import spb_bytes
from tests.system.disks import leave_behind
from tests.unit.gateway.broker.store.plant import reading

BLOCK = 4096
QUEUES = {"historian": "plant/#", "alarms": "plant/alarm", "host": "spBv1.0/g/NDATA/#"}
JOURNAL = DATABASE + JOURNAL_ENDING


class Sent(NamedTuple):
    queues: dict[str, list[bytes]]
    retained: set[bytes]
    delayed: int


class Risk(NamedTuple):
    """The messages that may be lost with a block."""

    table: str = ""
    payloads: frozenset[bytes] = frozenset()  # of queued and, in the journal, retained messages
    is_last: bool = False  # it holds the latest commit


def populate(broker: Broker) -> Sent:
    """Store small commits, large commits of small messages, large messages, and every other kind of row."""
    sent = Sent({name: [] for name in QUEUES}, set(), 40)
    for name, topic_filter in QUEUES.items():
        leave_behind(broker, topic_filter, name)
    chance = random.Random(1)

    def queue(topic: str, *bodies: bytes) -> None:
        payloads = [b"%06d" % (len(sent.queues["historian"]) + at) + body for at, body in enumerate(bodies)]
        packets = [mqtt.publish(topic, one, 1, False, False, pid, 4) for pid, one in enumerate(payloads, 1)]
        plc.send(b"".join(packets))
        for _ in payloads:
            plc.expect(mqtt.PUBACK)
        for name in ("historian", "alarms") if topic == "plant/alarm" else ("historian",):
            sent.queues[name] += payloads

    with Wire.connect(broker.port, "plc") as plc:
        plc.publish("spBv1.0/g/NBIRTH/e", spb_bytes.nbirth(0, 0, 1_700_000_000_000, spb_bytes.metric("m", alias=1)))
        for turn in range(sent.delayed):
            if turn == sent.delayed // 2:  # all later commits are small, so some of each kind stay in the journal
                for _ in range(4):
                    queue("plant/a", *(reading(n) * 8 for n in range(100)))
                    queue("plant/a", bytes(300_000))
                queue("plant/a", chance.randbytes(30_000))
            queue("plant/a", reading(turn))
            queue("plant/alarm", *map(reading, range(turn % 3 + 1)))
            size = 40_000 if turn % 13 == 5 else 200
            sent.retained.add(value := b"retained %d " % turn + chance.randbytes(size))
            plc.expect(mqtt.PUBACK, pid=plc.publish(f"state/{turn}", value, 1, retain=True))
            plc.publish_done("$delayed/86400/later", chance.randbytes(200))
            sent.queues["host"].append(spb_bytes.data(turn + 1, turn))
            plc.publish("spBv1.0/g/NDATA/e", sent.queues["host"][-1])
        queue("plant/a", b"last")
    return sent


def risks(folder: Path, scratch: Path) -> dict[tuple[str, int], Risk]:
    """Return the risk of each block that has one, by file name and block number."""
    copy = shutil.copytree(folder, scratch) / DATABASE
    with closing(ReadOnlyStore(copy, "test", print, print)) as store:
        store.open()
        rows = store.read_now(list(range(1, 1000)))
    payloads = {id: {entry.message.payload for entry in entries(records)} for id, records in rows if records}
    with closing(sqlite3.connect(copy)) as db:
        roots = db.execute("SELECT tbl_name, rootpage FROM sqlite_master WHERE rootpage").fetchall()
        taken = read_position(db).number
    found = {}
    for table, root in roots:
        for page, ids in _pages(copy.read_bytes(), root):
            held = [payloads.get(id, set()) for id in ids if table == "segment"]
            found[DATABASE, page - 1] = Risk(table, frozenset().union(*held))
    if (folder / JOURNAL).exists():
        found |= _journal_risks((folder / JOURNAL).read_bytes(), taken, payloads)
    return found


def _journal_risks(data: bytes, taken: int, payloads: dict[int, set[bytes]]) -> dict[tuple[str, int], Risk]:
    blocks, held = defaultdict(list), {}
    for start in range(BLOCK, len(data), BLOCK):
        id, _, number, _, _, previous, outline, content = struct.unpack_from(">8sIQQIIII", data, start)
        if id == data[16:24] and number > taken:
            at = start + 44 + previous
            batch, rows = journal_record.decode(data[at : at + outline], data[at + outline : at + outline + content])
            values = {row[row.index(b"retained ") :] for row in batch.retained.values() if row}
            held[number] = frozenset(values.union(*(payloads[row.id] for row in rows))), bool(batch.delayed)
            blocks[number] += range(start // BLOCK, -(-(at + outline + content) // BLOCK))
    return {
        (JOURNAL, block): Risk("delayed" if held[number][1] else "", held[number][0], number == max(blocks))
        for number in blocks
        for block in blocks[number]
    }


def _pages(data: bytes, number: int) -> Iterator[tuple[int, list[int]]]:
    """Yield each page of a b-tree, with the ids of the rows that have bytes in it if the table has row ids."""
    page = data[(number - 1) * BLOCK : number * BLOCK]
    inner = page[0] in (2, 5)
    cells = struct.unpack_from(f">{int.from_bytes(page[3:5])}H", page, 12 if inner else 8)
    ids = []
    for at in (*cells, 8) if inner else ():
        yield from _pages(data, int.from_bytes(page[at : at + 4]))
    for at in cells if page[0] == 13 else ():
        size, at = _varint(page, at)
        id, at = _varint(page, at)
        ids.append(id)
        local = 489 + (size - 489) % (BLOCK - 4)
        at += local if local <= BLOCK - 35 else 489
        overflow = int.from_bytes(page[at : at + 4]) if size > BLOCK - 35 else 0
        while overflow:
            yield overflow, [id]
            overflow = int.from_bytes(data[(overflow - 1) * BLOCK :][:4])
    yield number, ids


def _varint(page: bytes, at: int) -> tuple[int, int]:
    value = 0
    while True:
        value, at = value << 7 | page[at] & 127, at + 1
        if page[at - 1] < 128:
            return value, at
