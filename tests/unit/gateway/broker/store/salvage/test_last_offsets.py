"""A salvage corrects a segment's last offset, which no checksum covers."""

import sqlite3
from contextlib import closing
from pathlib import Path

import pytest

from gateway.broker.core.model.message import Message
from gateway.broker.core.model.record_format import (
    TargetSet,
    number,
    pack_message,
    pack_segment_records,
    pack_segment_targets,
    pack_target,
)
from gateway.broker.store.db.migrations import migrate
from gateway.broker.store.db.totals import KEY_LOG_END
from gateway.broker.store.salvage.row_scan import TABLES, RowCopier
from tests.unit.gateway.broker.store.segments import plain_row

# The third row has been compacted, and the fourth is history, which is written later than its neighbours.
OFFSETS = {1: [1, 2, 3], 2: [4, 5, 6], 3: [10, 14, 19], 4: [7, 9], 5: [20, 21], 6: [22, 25]}
LASTS = {id: offsets[-1] for id, offsets in OFFSETS.items()}
NO_TARGETS = ", targets = zeroblob(30)"
NO_RECORDS = ", records = zeroblob(30)"


def row_of(id: int, offsets: list[int]) -> tuple:
    target_set = TargetSet(0, b"" if id == 4 else pack_target(1, 1, False, None), [])
    pieces, previous = [], offsets[0]
    for offset in offsets:
        pieces += [number(offset - previous), target_set.index, pack_message(Message(b"t", b"1", 1, False))]
        target_set.messages += 1
        previous = offset
    targets = pack_segment_targets([target_set], offsets[0], 0, 0)
    return plain_row(id, previous, targets, pack_segment_records([target_set], offsets[0], pieces))[:6]


def lasts_after_salvage(damage: str) -> dict[int, int]:
    with closing(sqlite3.connect(":memory:", isolation_level=None)) as source:
        migrate(source, Path("x"))
        source.executemany(
            "INSERT INTO segment (id, last, targets_crc, records_crc, targets, records) VALUES (?, ?, ?, ?, ?, ?)",
            [row_of(id, offsets) for id, offsets in OFFSETS.items()],
        )
        source.execute("INSERT OR REPLACE INTO meta VALUES (?, 25)", (KEY_LOG_END,))
        source.execute(f"UPDATE segment SET {damage}")
        source.text_factory = bytes
        with closing(sqlite3.connect(":memory:", isolation_level=None)) as target:
            migrate(target, Path("x"))
            copier = RowCopier(target)
            for table in TABLES:
                copier.walk(source, table)
            copier.record_losses()
            return dict(target.execute("SELECT id, last FROM segment"))


@pytest.mark.parametrize("also", ["", NO_TARGETS], ids=["targets", "no targets"])
@pytest.mark.parametrize("last", [-7, 0, 2**62])
@pytest.mark.parametrize("id", [2, 3, 4, 6])
def test_last_offset_is_taken_from_the_records(id: int, last: int, also: str) -> None:
    assert lasts_after_salvage(f"last = {last}{also} WHERE id = {id}") == LASTS


def test_last_offset_covers_the_messages_of_an_intact_target_list() -> None:
    assert lasts_after_salvage(f"last = 0{NO_RECORDS} WHERE id = 2") == LASTS


@pytest.mark.parametrize("last", [0, 2**62])
@pytest.mark.parametrize("id", [3, 6])
def test_destroyed_row_ends_where_the_log_goes_on_or_ends(id: int, last: int) -> None:
    assert lasts_after_salvage(f"last = {last}{NO_TARGETS}{NO_RECORDS} WHERE id = {id}") == LASTS


@pytest.mark.parametrize("damage", [NO_RECORDS, NO_TARGETS + NO_RECORDS])
@pytest.mark.parametrize("id", OFFSETS)
def test_right_last_offset_of_a_damaged_row_stays(id: int, damage: str) -> None:
    assert lasts_after_salvage(f"last = last{damage} WHERE id = {id}") == LASTS
