"""Start-up reads a span in place of its rows only if each queue needs all of them or none."""

import pytest

from gateway.broker.store.db import spans
from gateway.broker.store.db.connection import DATABASE
from gateway.broker.store.db.damage.repairs import Repairs
from gateway.broker.store.db.snapshot import load
from gateway.common.base.store_batch import Snapshot
from tests.unit.gateway.broker.store.segments import segment, write_plain
from tests.unit.gateway.broker.store.small_log import packed_state, small_log


@pytest.fixture
def database(tmp_path):
    with small_log(tmp_path / "db") as database:
        spans.write(database, [(1, 3)])
        yield database


def usable(database, gaps="", sid=1, **state):
    snapshot = Snapshot()
    snapshot.cursors, snapshot.meta = {sid: packed_state(**state)}, {"log.gaps": gaps}
    return [(span.id, span.upto) for span in spans.usable(database, snapshot)]


def test_an_acknowledgement_or_a_skipped_row_inside_a_span_rules_it_out(database):
    assert usable(database, cursor=0) == usable(database, cursor=4) == usable(database, sid=2, cursor=2) == [(1, 3)]
    assert usable(database, cursor=1) == usable(database, settled_ahead=[3]) == []
    assert usable(database, "1 2 3 1 0;3;", cursor=4) == []


@pytest.mark.parametrize(
    ("change", "rewritten"),
    [
        ("UPDATE span SET crc = crc + 1", [(1, 3)]),
        ("DELETE FROM segment WHERE id = 1", [(2, 3)]),
        ("DELETE FROM segment WHERE id = 2", []),
    ],
)
def test_a_damaged_or_outdated_span_is_ignored_and_a_new_one_bridges_no_missing_row(database, change, rewritten):
    database.execute(change)
    assert usable(database) == []
    spans.write(database, [(1, 3)])
    assert usable(database) == rewritten


def test_span_has_the_first_time_the_highest_offset_and_the_whole_size(tmp_path):
    with small_log(tmp_path / DATABASE) as database:
        for id, last in ((4, 90), (5, 80)):
            batch = segment(id, [b"x"])
            batch.segment_last, batch.targets = last, batch.targets[:8] + (100 * id).to_bytes(8) + batch.targets[16:]
            write_plain(database, batch)
        spans.write(database, [(4, 5)])
        snapshot = load(database, Repairs())
        assert [span[:5] for span in spans.usable(database, snapshot)] == [(4, 5, 90, 400, sum(snapshot.stored[3:]))]


@pytest.mark.parametrize("damage", ["targets_crc = 1", "targets_crc = x'01'", "last = -1", "last = x'03'"])
def test_span_leaves_out_a_damaged_row(database, damage):
    database.execute(f"UPDATE segment SET {damage} WHERE id = 3")
    spans.write(database, [(1, 3)])
    assert usable(database) == [(1, 2)]
