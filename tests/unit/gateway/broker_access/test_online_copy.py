"""The row-by-row copy of a busy database."""

import sqlite3
from contextlib import closing

from gateway.broker.store.db.connection import DATABASE
from gateway.broker_access import online_copy
from tests.unit.gateway.broker.store.segments import segment, write_plain
from tests.unit.gateway.broker.store.small_log import packed_state, small_log


def test_rows_that_change_during_the_copy_are_brought_up_to_date(tmp_path):
    change, compacted = segment(4, [b"4"]), segment(2, [b"x"])
    change.dead_segments, change.compacted = [1], [(2, 2, compacted.targets, compacted.records)]
    change.cursors = {1: packed_state(cursor=1)}
    with small_log(tmp_path / DATABASE) as database:
        online_copy._copy_rows(tmp_path / DATABASE, tmp_path / "copy", lambda *_: write_plain(database, change))
        with closing(sqlite3.connect(tmp_path / "copy")) as copy:
            assert list(copy.iterdump()) == list(database.iterdump())
