"""The file in which 0.6.0 kept its ties."""

import sqlite3
import struct
import zlib

import pytest

from gateway.broker.features.conversion.exact_times import MARK_KEY
from gateway.broker.services import tie_file
from gateway.broker.store.db.connection import DATABASE
from gateway.broker.upgrade.saved_readings import FILE
from gateway.broker.upgrade.steps import bring_forward
from gateway.values.ties.memory import Source, TieMemory, digest_of
from gateway.values.ties.snapshot import restore_memory
from tests.unit.gateway.broker.store.small_log import small_log

SAVED_AT = 9000


def old_file(has_stopped=True):
    """Return a file with a table to skip, and one series that has a forgotten period and two readings."""
    readings = [struct.pack("<qqII", 100, 1, 11, 0), struct.pack("<qqII", 200, 2, 22, 3)]
    columns = bytes(byte for column in zip(*readings, strict=True) for byte in column)
    series = struct.pack("<8q", digest_of("speed"), 0, 0, 0, 0, 0, 1, 2) + bytes(32) + columns
    return struct.pack("<8sq?BI", b"FBRD0003", SAVED_AT, has_stopped, 1, 5) + zlib.compress(b"table" + series)


@pytest.fixture
def database(tmp_path):
    with small_log(tmp_path / DATABASE) as connection:
        yield connection


def stored_mark(database):
    return dict(database.execute("SELECT key, value FROM meta")).get(MARK_KEY)


def assert_converted(database, folder):
    memory = TieMemory()
    restore_memory(memory, tie_file.read(folder / tie_file.NAME, stored_mark(database)))
    assert not (folder / FILE).exists()
    series = memory.series_of(Source("press", 0), "speed")
    assert (series.live.time, series.live.tie, series.live_checksum) == (200, 3, 22)
    assert (memory.unknown_until, memory.lost_until) == (SAVED_AT, 0)


def test_the_newest_reading_of_each_series_is_kept_once(database, tmp_path):
    (tmp_path / FILE).write_bytes(old_file())
    for _ in range(2):
        bring_forward(database, tmp_path)
        assert_converted(database, tmp_path)


def test_the_old_file_stays_until_the_new_file_counts(database, tmp_path):
    (tmp_path / FILE).write_bytes(old_file())
    database.execute("CREATE TRIGGER fail BEFORE INSERT ON meta BEGIN SELECT RAISE(ABORT, 'interrupted'); END")
    with pytest.raises(sqlite3.Error, match="interrupted"):
        bring_forward(database, tmp_path)
    assert (tmp_path / FILE).read_bytes() == old_file()
    database.execute("DROP TRIGGER fail")
    bring_forward(database, tmp_path)
    assert_converted(database, tmp_path)


@pytest.mark.parametrize("content", [old_file(has_stopped=False), old_file()[:-9], b""], ids=["crash", "cut", "empty"])
def test_a_file_that_may_lack_readings_is_deleted_and_does_not_replace_newer_ties(database, tmp_path, content):
    (tmp_path / FILE).write_bytes(content)
    (tmp_path / tie_file.NAME).write_bytes(b"newer")
    bring_forward(database, tmp_path)
    assert (stored_mark(database), (tmp_path / tie_file.NAME).read_bytes()) == (None, b"newer")
    assert not (tmp_path / FILE).exists()
