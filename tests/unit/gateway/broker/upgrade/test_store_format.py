"""Stores of formats 3 and 4, and the retained log of a crashed 0.2.0."""

import sqlite3
from contextlib import closing
from unittest.mock import Mock

import pytest

from gateway.broker.store.db import retained_log, write_batch
from gateway.broker.store.db.connection import DATABASE, StoreError
from gateway.broker.store.db.damage.read_errors import ReadError
from gateway.broker.store.db.migrations import COMPRESSED, JOURNALED, KEY_MIN_READER, min_reader_of
from gateway.broker.store.db.totals import ROWS_SID, SET_COUNTER
from gateway.broker.upgrade.steps import bring_forward
from gateway.broker_access.backup import take
from gateway.broker_access.restore import restore
from gateway.common.system.clock import KEY_WALL_MS
from tests.unit.gateway.broker.store.opened import Opened
from tests.unit.gateway.broker.store.pages import PAGE, overwrite, pages_of
from tests.unit.gateway.broker.store.plant import append_retained_log, downgrade, flip, on_disk, query, retained
from tests.unit.gateway.broker.store.segments import segment, write_plain
from tests.unit.gateway.broker.store.small_log import small_log

ROWS = [(id, segment(id, [b"%d" % id]).records) for id in (1, 2, 3)]


@pytest.fixture
def path(tmp_path):
    """A store of format 3, with three queued messages."""
    (tmp_path / "data").mkdir()
    with small_log(tmp_path / "data" / DATABASE):
        pass
    return tmp_path / "data" / DATABASE


@pytest.fixture
def latest(path):
    """Give the store a retained log that changes, deletes and adds values. Return those that result."""
    batches = [retained(0, range(10)), retained(1, range(5, 20)), retained(2, range(8, 12))]
    batches[2].retained |= {"plant/0": None, "plant/19": None}
    with closing(sqlite3.connect(path, isolation_level=None)) as database:
        write_batch.prepare(database)
        write_plain(database, batches[0])
    downgrade(path, COMPRESSED)
    append_retained_log(path, *batches[1:])
    merged = batches[0].retained | batches[1].retained | batches[2].retained
    return sorted(row for row in merged.items() if row[1])


def damaged(snapshot):
    return sum(value for _, name, value in snapshot.counters if name == "dropped.damaged")


@pytest.mark.parametrize("schema", [3, 4])
def test_old_rows_stand_beside_new_rows(path, schema):
    downgrade(path, schema)
    query(path, "INSERT INTO meta VALUES (?, 1)", KEY_WALL_MS)  # by a release that does not update the row counts
    for table in ("bridge", "retained"):
        query(path, SET_COUNTER, ROWS_SID, table, 7)
    with closing(Opened(path)) as store:
        assert (store.snapshot.meta[KEY_MIN_READER], store.snapshot.damage) == (JOURNALED, [])
        assert store.commit(segment(4, [bytes(999)])) is None
    with closing(Opened(path)) as store:
        assert store.read(1, 2, 3, 4) == [*ROWS, (4, segment(4, [bytes(999)]).records)]
        assert not store.snapshot.damage


@pytest.mark.parametrize("min_reader", [COMPRESSED, JOURNALED])
def test_retained_log_is_merged_once_whatever_the_format_says(path, latest, min_reader):
    query(path, "UPDATE meta SET value = ? WHERE key = ?", min_reader, KEY_MIN_READER)
    newer = retained(9, range(9, 10))
    with closing(Opened(path)) as store:
        assert (store.snapshot.retained, store.snapshot.damage) == (latest, [])
        assert query(path, "SELECT * FROM retained_log") == []
        assert store.commit(newer) is None
    with closing(Opened(path)) as store:
        assert (dict(store.snapshot.retained), store.snapshot.damage) == (dict(latest) | newer.retained, [])


def test_a_failure_in_the_middle_leaves_the_old_store(path, latest, monkeypatch):
    failing = Mock(spec=write_batch.write_state, side_effect=sqlite3.OperationalError("interrupted"))
    with monkeypatch.context() as patch:
        patch.setattr(write_batch, "write_state", failing)
        with pytest.raises(StoreError):
            Opened(path)
    assert (min_reader_of(path), query(path, "SELECT count(*) FROM retained_log")) == (COMPRESSED, [(2,)])
    with closing(Opened(path)) as store:
        assert store.snapshot.retained == latest


def test_read_only_opening_and_a_backup_see_the_retained_log(path, latest, tmp_path):
    assert on_disk(path.parent).retained == latest
    take(path.parent, {}, tmp_path / "backup", "", "", lambda *_: None)
    assert min_reader_of(path) == COMPRESSED
    restore(tmp_path / "backup", tmp_path / "restored", "old", True, False)
    with closing(Opened(tmp_path / "restored" / DATABASE)) as store:
        assert (store.snapshot.retained, store.read(1, 2, 3)) == (latest, ROWS)


@pytest.mark.parametrize("table", ["meta", "span"])
def test_a_salvage_keeps_the_retained_log(path, latest, table):
    overwrite(path, pages_of(path, table, "leaf")[0], bytes(PAGE))
    with closing(Opened(path)) as store:
        assert "set aside" in store.snapshot.damage[0]
        assert (store.snapshot.retained, store.read(1, 2, 3)) == (latest, ROWS)


def test_a_corrupt_row_of_the_retained_log_is_counted_once_and_quarantined(path):
    append_retained_log(path, retained(1, range(10)), retained(2, range(5)), retained(3, range(5, 9)))
    flip(path, "retained_log", "data", 1)
    query(path, "UPDATE retained_log SET data = zeroblob(50) WHERE id = 2")
    for reports in (1, 0):
        with closing(Opened(path)) as after:
            assert [data[-1:] for _, data in after.snapshot.retained] == [b"1"] * 5 + [b"3"] * 4 + [b"1"]
            assert (len(after.snapshot.damage), damaged(after.snapshot)) == (reports, 5)
    assert len(list(path.parent.glob("quarantine/retained_log-*"))) == 1


def test_a_row_that_is_misread_once_is_not_skipped(path, monkeypatch):
    append_retained_log(path, retained(1, range(2)))
    with closing(sqlite3.connect(path, isolation_level=None)) as database:
        [row] = retained_log.rows(database)
        reads = [[row._replace(changes=None)], [row]]
        monkeypatch.setattr(retained_log, "rows", Mock(spec=retained_log.rows, side_effect=reads))
        with pytest.raises(ReadError):
            bring_forward(database, path.parent)
    assert min_reader_of(path) == COMPRESSED


@pytest.mark.parametrize("leaf", [0, 2, -1])
def test_a_destroyed_page_of_the_retained_log_is_counted(path, leaf):
    append_retained_log(path, *(retained(number, range(20 * number, 20 * number + 20)) for number in range(150)))
    overwrite(path, pages_of(path, "retained_log", "leaf")[leaf], bytes(PAGE))
    with closing(Opened(path)) as after:
        lost = 3000 - len(after.snapshot.retained)
    assert 0 < lost <= damaged(after.snapshot) <= (lost if leaf >= 0 else 600)  # the last page counts as a full one
