"""A damaged write-ahead log is detected, kept and recovered. A torn write is not mistaken for damage."""

import shutil
from collections.abc import Callable
from contextlib import closing
from pathlib import Path

import pytest

from gateway.broker.core.model.record_format import SessionState, pack_state
from gateway.broker.store.admin.queue_reader import waiting
from gateway.broker.store.admin.report_reader import read_rows
from gateway.broker.store.db.connection import DATABASE, beside
from gateway.broker.store.db.totals import KEY_STAMP
from gateway.broker.store.salvage.write_ahead_log import has_good_header, recovery_of
from gateway.broker_access.backup import take
from gateway.common.base.store_batch import Batch
from gateway.common.system.clock import KEY_WALL_MS
from tests.unit.gateway.broker.store.opened import Opened
from tests.unit.gateway.broker.store.pages import PAGE, overwrite
from tests.unit.gateway.broker.store.plant import on_disk, query, readings, retained, segment
from tests.unit.gateway.broker.store.small_log import small_log

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("direct_commits")]

IDS = range(1, 41)


def crashed(opened: Callable[..., Opened], path: Path, later_commits: int = 0) -> Path:
    one, first = opened(durability="os"), Batch(0)
    first.sessions = [(1, "collector", 0, 60, 0)]
    first.cursors = {1: pack_state(SessionState())}
    assert one.commit(first) is None
    one.close()
    one = opened(durability="os")
    for id in IDS:
        assert one.commit(readings(id)) is None
    for number in range(later_commits):
        assert one.commit(retained(len(IDS) + 1 + number, range(1))) is None
    return shutil.copytree(path.parent, path.parent.with_name("crashed")) / path.name


def test_destroyed_block_loses_at_most_two_pages_and_the_loss_is_counted(
    opened: Callable[..., Opened], path: Path, tmp_path: Path
) -> None:
    saved = crashed(opened, path)
    for block in range(1, beside(saved, "-wal").stat().st_size // PAGE - 7, 3):
        copy = shutil.copytree(saved.parent, tmp_path / str(block)) / path.name
        overwrite(beside(copy, "-wal"), block, bytes(PAGE))
        with closing(Opened(copy, durability="os")) as one:
            found = dict(one.read(*IDS))
            lost = sum(found[id] != readings(id).records for id in IDS)
            counted = sum(value for _, name, value in one.snapshot.counters if name == "dropped.damaged")
            assert "the write-ahead log is damaged" in one.snapshot.damage[0]
            assert lost == counted <= 6, block
        assert list(copy.parent.glob("*.damaged-*-wal"))


@pytest.mark.parametrize("pages", [["segment"], ["map", "segment"]])
def test_newest_rows_are_found_when_the_page_that_points_to_them_is_outdated(
    opened: Callable[..., Opened], path: Path, pages: list[str]
) -> None:
    copy = crashed(opened, path, later_commits=3)
    roots = {"map": 2, **dict(query(path, "SELECT name, rootpage FROM sqlite_master"))}
    log = bytearray(beside(copy, "-wal").read_bytes())
    newest = {int.from_bytes(log[at : at + 4], "big"): at + 24 for at in range(32, len(log), 24 + PAGE)}
    for name in pages:
        log[newest[roots[name]]] ^= 0xFF
    beside(copy, "-wal").write_bytes(log)
    with closing(Opened(copy, durability="os")) as one:
        assert "the write-ahead log is damaged" in one.snapshot.damage[0]
        assert one.read(*IDS) == [(id, readings(id).records) for id in IDS]


def test_newest_rows_are_counted_when_their_page_is_outdated(opened: Callable[..., Opened], path: Path) -> None:
    one = opened(durability="os")
    for id in (1, 2, 3):
        assert one.commit(segment(id, [b"value"])) is None
    for stamp in (4, 5):
        batch = Batch(stamp)
        batch.meta = {KEY_STAMP: stamp, KEY_WALL_MS: stamp}
        assert one.commit(batch) is None
    copy = shutil.copytree(path.parent, path.parent.with_name("crashed")) / path.name
    log = bytearray(beside(copy, "-wal").read_bytes())
    log[log.rindex(segment(3, [b"value"]).records)] ^= 0xFF
    beside(copy, "-wal").write_bytes(log)
    with closing(Opened(copy, durability="os")) as one:
        assert one.read(3) == [(3, b"")]
        assert [value for _, name, value in one.snapshot.counters if name == "dropped.damaged"] == [1]


def test_lost_sectors_of_the_last_commit_are_treated_as_a_torn_write(opened: Callable[..., Opened], path: Path) -> None:
    one = opened()
    assert one.commit(readings(1)) is None
    start = beside(path, "-wal").stat().st_size
    assert one.commit(readings(2, 40)) is None
    log = beside(path, "-wal").read_bytes()
    torn = path.with_name("torn")
    for at in range(start, len(log), 1536):
        torn.write_bytes(log[:at] + bytes(512) + log[at + 512 :])
        assert recovery_of(torn) is None


@pytest.mark.parametrize("checkpointed", [False, True])
def test_damaged_header_alone_loses_no_data(opened: Callable[..., Opened], path: Path, checkpointed: bool) -> None:
    copy = crashed(opened, path)
    log = beside(copy, "-wal").read_bytes()
    if checkpointed:  # and then a power cut tears the header of the next use
        query(copy, "PRAGMA wal_checkpoint")
    beside(copy, "-wal").write_bytes(bytes(32) + log[32:])
    with closing(Opened(copy, durability="os")) as one:
        assert one.read(*IDS) == [(id, readings(id).records) for id in IDS]
        assert len(one.snapshot.damage) == (not checkpointed)


@pytest.mark.parametrize("block", [None, 0, 30])
def test_readers_of_a_crashed_store_report_a_damaged_log_and_leave_it_for_the_next_start(
    opened: Callable[..., Opened], path: Path, block: int | None
) -> None:
    copy, backup, export = crashed(opened, path), [], []
    if block is not None:
        overwrite(beside(copy, "-wal"), block + 1, bytes(PAGE))
    log = beside(copy, "-wal").read_bytes()
    take(copy.parent, {}, copy.with_name("backup"), "", "", lambda *_: None, warn=backup.append)
    found = list(waiting(copy, "collector", warn=export.append))
    assert (len(found) == len(IDS)) == (block is None)
    for lines in (backup, export, on_disk(copy.parent).damage[1:], read_rows(copy, "report ").damage):
        assert ["-wal: it is damaged" in line for line in lines] == [True] * (block is not None)
    assert beside(copy, "-wal").read_bytes() == log


def test_header_with_a_wrong_checksum_is_damage(tmp_path):
    with small_log(tmp_path / DATABASE):
        header = bytearray((tmp_path / f"{DATABASE}-wal").read_bytes()[:32])
    for is_good in (True, False):
        (tmp_path / "log").write_bytes(header)
        assert has_good_header(tmp_path / "log") == is_good
        header[16] ^= 1
