"""The SQLite outbox, which stores outgoing messages on disk."""

from contextlib import closing
from pathlib import Path

import pytest

from gateway.client.outbox import Change
from gateway.client.sqlite_outbox import OutboxError, SqliteOutbox
from tests.support.appliance.read_only_mount import needs_root, read_only_by_force

A, B = b"\x32\x07\x00\x01t\x00\x01\x00a", b"\x34\x07\x00\x01t\x00\x02\x00b"


def stored(path):
    with closing(SqliteOutbox(path, "me")) as outbox:
        return outbox.load()


def test_stored_messages_reload_in_order(tmp_path: Path) -> None:
    path = tmp_path / "out.db"
    outbox = SqliteOutbox(path, "me")
    assert outbox.load() == []
    outbox.apply([Change(2, B), Change(1, A)])
    outbox.apply([Change(2, None, True)])
    outbox.close()
    outbox = SqliteOutbox(path, "me")
    assert outbox.load() == [(2, B, True), (1, A, False)]
    outbox.apply([Change(2, None), Change(2, A)])
    outbox.close()
    outbox.close()
    assert stored(path) == [(1, A, False), (2, A, False)]


def test_failed_batch_stores_nothing(tmp_path: Path) -> None:
    outbox = SqliteOutbox(tmp_path / "out.db", "me")
    outbox.load()
    with pytest.raises(Exception, match="not supported"):
        outbox.apply([Change(1, A), Change(2, object())])  # type: ignore[arg-type]
    outbox.close()
    assert stored(tmp_path / "out.db") == []


@pytest.mark.parametrize(("client_id", "version"), [("you", 5), ("me", 4)])
def test_outbox_of_another_session_is_refused(tmp_path: Path, client_id: str, version: int) -> None:
    stored(tmp_path / "out.db")
    with pytest.raises(OutboxError, match=r"out\.db: belongs to client id 'me' and MQTT version 5, expected"):
        SqliteOutbox(tmp_path / "out.db", client_id, version).load()


def test_file_that_is_not_a_database_is_refused(tmp_path: Path) -> None:
    (tmp_path / "out.db").write_text("no" * 1000)
    with pytest.raises(OutboxError, match=r"out\.db: cannot be used"):
        SqliteOutbox(tmp_path / "out.db", "me").load()


@needs_root
def test_write_fails_if_the_disk_is_forced_read_only(tmp_path: Path) -> None:
    outbox = SqliteOutbox(tmp_path / "out.db", "me")
    outbox.load()
    with read_only_by_force(tmp_path), pytest.raises(OSError, match="Read-only file system"):
        outbox.apply([Change(1, A)])
    outbox.apply([Change(1, A)])
    outbox.close()
    assert stored(tmp_path / "out.db") == [(1, A, False)]
