"""Segments are returned in the requested order, and a damaged segment does not affect the others."""

import os
import sqlite3
from collections.abc import Callable
from pathlib import Path
from unittest.mock import Mock

import pytest

from gateway.broker.store import damage, startup
from gateway.broker.store.db.compression import needs_dictionary
from gateway.broker.store.db.connection import DATABASE
from gateway.broker.store.db.dictionaries import LiveDictionaries
from gateway.broker.store.db.pending import PendingCommits
from gateway.broker.store.reader import SegmentReader, WriterLink
from gateway.broker.store.sqlite import Store
from gateway.broker.upgrade.steps import bring_forward
from gateway.common.base.store_batch import Batch
from tests.support.process.waiting import wait_for
from tests.unit.gateway.broker.store.opened import Opened
from tests.unit.gateway.broker.store.pages import overwrite, pages_of
from tests.unit.gateway.broker.store.plant import journaled, query, readings
from tests.unit.gateway.broker.store.small_log import small_log

Open = Callable[..., Opened]


def test_records_are_returned_in_the_requested_order(opened: Open, path: Path) -> None:
    one, records = opened(), {}
    for number in range(1, 4):
        batch = Batch(number)
        batch.segment_id = batch.segment_last = number * 100
        batch.records = records[number * 100] = os.urandom(9000)
        assert one.commit(batch) is None
    assert one.read(300, 100, 999) == [(300, records[300]), (100, records[100]), (999, b"")]
    assert one.store.stats().damaged == 0
    one.close()
    again = Store(path, upgrade=bring_forward, on_done=lambda *_: None, on_read=lambda *_: None)
    again.open()
    assert again.read_now([200]) == [(200, records[200])]
    again.close()


def test_damaged_segment_is_read_as_empty_and_counted_and_others_are_intact(opened: Open, path: Path) -> None:
    one = opened()
    for number in (1, 2):
        batch = Batch(number)
        batch.segment_id = batch.segment_last = number
        batch.records = bytes([number]) * 50_000
        assert one.commit(batch) is None
    one.close()
    with sqlite3.connect(path) as connection:
        connection.execute("UPDATE segment SET records = zeroblob(50000) WHERE id = 1")
    connection.close()
    one = opened()
    assert one.read(1, 2) == [(1, b""), (2, b"\x02" * 50_000)]
    assert one.store.stats().damaged == 1


@pytest.mark.usefixtures("direct_commits")
def test_broken_page_chain_loses_one_segment_and_its_deletion_needs_a_salvage(
    opened: Open, path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    one, records = opened(), {number: os.urandom(50_000) for number in (1, 2, 3)}
    for number in records:
        batch = Batch(number)
        batch.segment_id = batch.segment_last = number
        batch.records = records[number]
        assert one.commit(batch) is None
    one.close()
    page = path.read_bytes().index(records[2][20_000:20_016]) // 4096
    with path.open("r+b") as file:
        file.seek(page * 4096)
        file.write(b"\xff" * 4096)
        file.seek(4096)
        file.write(bytes(4096))  # the pointer map, through which a delete would find its way all the same
    monkeypatch.setattr(startup, "_CHECK_BYTES", 0)
    one = opened()
    assert one.snapshot.damage == []  # with a large file, a start does not walk the records
    assert one.read(1, 2, 3) == [(1, records[1]), (2, b""), (3, records[3])]
    assert one.store.stats().damaged == 1
    batch = Batch(4)
    batch.dead_segments, batch.meta = [2], {"kept": 1}
    reason = one.commit(batch)
    assert reason is not None
    assert reason.startswith("database damaged: ")
    one.close()
    one = opened()
    assert any("damaged-" in line for line in one.snapshot.damage)
    assert [segment for segment, _, _ in one.snapshot.segments] == [1, 2, 3]
    assert one.read(1, 2, 3) == [(1, records[1]), (2, b""), (3, records[3])]
    assert one.commit(batch) is None
    one.close()
    assert opened().snapshot.damage == []


IDS = range(1, 401)
ROWS = [(id, readings(id, 2).records) for id in IDS]


def filled(opened: Open) -> Opened:
    one = journaled(opened(durability="os"))
    for id in IDS:
        assert one.commit(readings(id, 2)) is None
    return one


@pytest.mark.parametrize("room", [True, False])
def test_rows_behind_a_destroyed_index_page_are_kept_for_a_salvage(
    opened: Open, path: Path, monkeypatch: pytest.MonkeyPatch, room: bool
) -> None:
    filled(opened).close()
    one = opened()
    overwrite(path, *pages_of(path, "segment", "interior"), bytes(4096))
    monkeypatch.setattr(damage, "can_salvage", lambda *_: room)
    assert one.read(1, 200) == [(1, None), (200, None)]
    assert one.store.damage().startswith("database damaged") == room and one.store.stats().damaged == 0
    one.close()
    assert opened().read(*IDS) == ROWS


@pytest.mark.parametrize("tables", [["dictionary"], ["dictionary", "dictionary_copy"]])
def test_destroyed_dictionary_index_loses_no_message(
    opened: Open, path: Path, monkeypatch: pytest.MonkeyPatch, tables: list[str]
) -> None:
    filled(opened).close()
    for table in tables:
        query(path, f"INSERT INTO {table} VALUES (5000, 0, zeroblob(3000), x''), (5001, 0, zeroblob(3000), x'')")
    for [page] in [pages_of(path, table, "interior") for table in tables]:
        overwrite(path, page, bytes(4096))
    monkeypatch.setattr(startup, "_CHECK_BYTES", 0)
    one = opened()
    if "dictionary_copy" in tables:
        assert one.read(200) == [(200, None)] and one.store.damage()
        one.close()
        one = opened()
    assert one.read(*IDS) == ROWS


def test_damaged_compression_dictionary_is_rewritten_from_ram(opened: Open, path: Path) -> None:
    one = filled(opened)
    [stored] = query(path, "SELECT id, data FROM dictionary ORDER BY id DESC LIMIT 1")
    query(path, "UPDATE dictionary SET data = zeroblob(length(data)) WHERE id = ?", stored[0])
    assert one.read(*IDS) == ROWS
    wait_for(lambda: stored in query(path, "SELECT id, data FROM dictionary"), "the dictionary is not stored again")
    assert one.commit(readings(401)) is None
    one.close()
    assert needs_dictionary(query(path, "SELECT records FROM segment WHERE id = 401")[0][0])
    assert opened().read(*IDS, 401) == [*ROWS, (401, readings(401).records)]


def test_damaged_row_is_counted_and_quarantined_once(tmp_path):
    with small_log(tmp_path / DATABASE) as database:
        database.execute("UPDATE segment SET records = zeroblob(30) WHERE id = 2")
        reading = SegmentReader(
            lambda: database, Mock(), PendingCommits, WriterLink(tmp_path, Mock(), LiveDictionaries(), Mock())
        )
        assert reading.fetch([2]) == reading.fetch([2]) == [(2, b"")]
    assert (reading.damaged, [file.read_bytes() for file in (tmp_path / "quarantine").iterdir()]) == (1, [bytes(30)])
