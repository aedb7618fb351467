"""A read-only store loads its data and never confirms a commit."""

import errno
from contextlib import closing
from pathlib import Path
from unittest.mock import Mock, call

import pytest

from gateway.broker.store.db.connection import DATABASE
from gateway.broker.store.db.migrations import KEY_MIN_READER, SCHEMA
from gateway.broker.store.read_only import UNREADABLE, ReadOnlyStore, read_only_reason
from gateway.broker.store.sqlite import Store
from gateway.broker.upgrade.steps import bring_forward
from gateway.common.base.store_batch import Batch
from tests.unit.gateway.broker.store.segments import segment
from tests.unit.gateway.broker.store.small_log import small_log


class Told:
    def __init__(self) -> None:
        self.done: list[tuple[int, str | None]] = []
        self.read: list[tuple[int, list[tuple[int, bytes]]]] = []

    def on_done(self, number: int, error: str | None) -> None:
        self.done.append((number, error))

    def on_read(self, token: int, rows: list[tuple[int, bytes]]) -> None:
        self.read.append((token, rows))

    def frozen(self, path: Path) -> ReadOnlyStore:
        return ReadOnlyStore(path, "/data: Read-only file system", self.on_done, self.on_read)


def filled(path: Path) -> None:
    told = Told()
    store = Store(path, upgrade=bring_forward, on_done=told.on_done, on_read=told.on_read)
    store.open()
    store.start()
    batch = Batch(1)
    batch.sessions = [(4, "historian", 0, 3600, 0)]
    batch.bridge = {"g/n": b"birth"}
    store.submit(batch)
    store.close()
    assert told.done == [(1, None)]


def test_readable_data_is_loaded(tmp_path: Path) -> None:
    filled(tmp_path / "forebay.db")
    before = {path.name for path in tmp_path.iterdir()}
    store = Told().frozen(tmp_path / "forebay.db")
    snapshot = store.open()
    assert [row[1] for row in snapshot.sessions] == ["historian"]
    assert list(snapshot.bridge) == [("g/n", b"birth")]
    assert "nothing can be stored" in snapshot.damage[0]
    store.close()
    assert {path.name for path in tmp_path.iterdir()} >= before


@pytest.mark.parametrize("data", [None, b"", b"\0" * 8192, b"garbage" * 2000])
def test_unreadable_sessions_are_replaced_by_a_catch_all_session(tmp_path: Path, data: bytes | None) -> None:
    path = tmp_path / "forebay.db"
    if data is not None:
        path.write_bytes(data)
    store = Told().frozen(path)
    snapshot = store.open()
    assert [row[1] for row in snapshot.sessions] == [UNREADABLE]
    assert [row[1] for row in snapshot.subscriptions] == ["#"]
    assert "QoS 1 and 2 messages are refused" in snapshot.damage[1]
    assert store.read_now([7]) == [(7, None)]
    store.close()


def test_every_commit_fails(tmp_path: Path) -> None:
    told = Told()
    store = told.frozen(tmp_path / "forebay.db")
    store.open()
    store.start()
    store.submit(Batch(3))
    store.read(5, [1, 2])
    assert told.done == [(3, "read-only: /data: Read-only file system")]
    assert told.read == [(5, [(1, None), (2, None)])]
    stats = store.stats()
    assert (stats.failed_commits, stats.commits) == (1, 0)
    assert stats.last_error.startswith("read-only")
    assert stats.free_bytes > 0
    store.close()


def test_read_only_store_returns_empty_records_for_a_missing_segment(tmp_path: Path) -> None:
    filled(tmp_path / "forebay.db")
    store = Told().frozen(tmp_path / "forebay.db")
    store.open()
    assert store.read_now([99]) == [(99, b"")]
    store.start()
    store.close()


def test_writable_folder_does_not_select_read_only_mode(tmp_path: Path) -> None:
    assert read_only_reason(tmp_path / "data") == ""
    assert (tmp_path / "data").is_dir()


def test_unusable_folder_raises_instead_of_selecting_read_only_mode(tmp_path: Path) -> None:
    (tmp_path / "file").write_bytes(b"")
    with pytest.raises(OSError) as caught:  # noqa: PT011
        read_only_reason(tmp_path / "file")
    assert caught.value.errno in (errno.EEXIST, errno.ENOTDIR)


def test_rows_of_an_unreadable_store_are_not_taken_for_deleted(tmp_path):
    on_read = Mock()
    store = ReadOnlyStore(tmp_path / DATABASE, "test", Mock(), on_read)
    store.read(7, [1])
    assert (store.read_now([1]), on_read.mock_calls) == ([(1, None)], [call(7, [(1, None)])])


@pytest.mark.parametrize("code", [errno.EROFS, errno.EIO])
def test_failing_disk_selects_read_only_mode(tmp_path, monkeypatch, code):
    monkeypatch.setattr(Path, "touch", Mock(side_effect=OSError(code, "why")))
    assert read_only_reason(tmp_path) == f"{tmp_path}: why"


def test_queues_are_delivered_around_a_damaged_row(tmp_path):
    told = Told()
    with small_log(tmp_path / DATABASE) as database, closing(told.frozen(tmp_path / DATABASE)) as store:
        database.execute("UPDATE segment SET records = zeroblob(30) WHERE id = 1")
        store.open()
        store.start()
        store.read(7, [1, 2])
    assert told.read == [(7, [(1, b""), (2, segment(2, [b"2"]).records)])]


def test_store_of_a_newer_format_is_not_loaded(tmp_path):
    with small_log(tmp_path / DATABASE, {KEY_MIN_READER: SCHEMA + 1}):
        assert "another version" in Told().frozen(tmp_path / DATABASE).open().damage[1]
