"""The on-disk journal of delayed retry copies."""

import sqlite3
from pathlib import Path

import pytest

from gateway.consumer.journal import Journal, JournalError, has_wal_reset_bug
from gateway.consumer.message import Outgoing
from gateway.mqtt.packets import Properties
from tests.support.appliance.read_only_mount import needs_root, read_only_by_force


@pytest.fixture
def opened():
    journals = []

    def open_journal(path: Path, boot: str = "b1", now_ms: int = 0) -> Journal:
        journals.append(Journal(path, boot))
        assert journals[-1].open(now_ms) == ""
        return journals[-1]

    yield open_journal
    for journal in journals:
        journal.close()


def full() -> Outgoing:
    properties = Properties()
    properties.payload_format_indicator = 1
    properties.message_expiry_interval = 77
    properties.content_type, properties.response_topic, properties.correlation_data = "a/b", "answers", b"\0\xff"
    properties.user_properties = [("k", "1"), ("k", "2"), ("ü", "x" * 300)]
    return Outgoing("press/ü", b"\0payload", 2, properties)


def shown(message: Outgoing) -> tuple[object, ...]:
    said = message.properties
    return (message.topic, message.payload, message.qos, None if said is None else sorted(vars_of(said).items()))


def vars_of(properties: Properties) -> dict[str, str]:
    names = (
        "payload_format_indicator",
        "message_expiry_interval",
        "content_type",
        "response_topic",
        "correlation_data",
        "user_properties",
    )
    return {name: repr(getattr(properties, name)) for name in names}


def test_message_round_trips_through_the_journal(opened, tmp_path: Path) -> None:
    journal = opened(tmp_path / "j")
    journal.add([(full(), 10), (Outgoing("t", b"", 1), 5)], 100)
    assert [shown(one.message) for one in journal.due(110, 9)] == [shown(Outgoing("t", b"", 1)), shown(full())]


def test_due_retry_copies_are_returned_in_order(opened, tmp_path: Path) -> None:
    journal = opened(tmp_path / "j")
    assert journal.next_due_ms() is None
    journal.add([(Outgoing("c", b"", 1), 30), (Outgoing("a", b"", 1), 10), (Outgoing("b", b"", 1), 10)], 100)
    assert journal.next_due_ms() == 110
    assert journal.due(109, 9) == []
    assert [one.message.topic for one in journal.due(130, 2)] == ["a", "b"]
    journal.remove([one.id for one in journal.due(110, 9)])
    assert [one.message.topic for one in journal.due(500, 9)] == ["c"]
    journal.postpone(journal.due(500, 9)[0].id, 900)
    assert (journal.due(899, 9), journal.next_due_ms(), journal.count()) == ([], 900, 1)


def test_journal_survives_a_restart(opened, tmp_path: Path) -> None:
    first = opened(tmp_path / "j")
    first.add([(Outgoing("a", b"x", 1), 1000)], 100)
    second = opened(tmp_path / "j", now_ms=200)  # the first is not closed: as after kill -9, or while it still runs
    assert second.next_due_ms() == 1100
    first.add([(Outgoing("b", b"", 1), 0)], 300)
    assert [one.message.topic for one in second.due(300, 9)] == ["b"]


def test_delay_restarts_after_a_reboot(opened, tmp_path: Path) -> None:
    opened(tmp_path / "j", "b1").add([(Outgoing("a", b"", 1), 5000)], 1_000_000)
    journal = opened(tmp_path / "j", "b2", now_ms=30)
    assert journal.next_due_ms() == 5030
    assert opened(tmp_path / "j", "b2", now_ms=4000).next_due_ms() == 5030


def test_damaged_journal_file_is_moved_aside(tmp_path: Path) -> None:
    (tmp_path / "j").write_bytes(b"no database at all" * 100)
    journal = Journal(tmp_path / "j", "b1")
    assert "moved to j.damaged-1" in journal.open(0)
    assert (tmp_path / "j.damaged-1").read_bytes().startswith(b"no database")
    journal.add([(Outgoing("a", b"", 1), 0)], 0)
    assert journal.count() == 1
    journal.close()


def test_journal_file_that_cannot_be_created_gives_a_one_line_error(tmp_path: Path) -> None:
    with pytest.raises(JournalError, match="cannot be used as a journal") as raised:
        Journal(tmp_path / "none" / "j", "b1").open(0)
    assert not raised.value.is_busy
    assert str(tmp_path / "none" / "j") in str(raised.value)


@pytest.mark.parametrize("frame", [b"", b"\x30", b"x" * 50, b"\x32\x05\x00\x01#\x00\x01", b"\xc0\x00", "text", None])
def test_invalid_journal_row_is_moved_to_the_damaged_table(opened, tmp_path: Path, frame: object) -> None:
    journal = opened(tmp_path / "j")
    journal.add([(Outgoing("a", b"", 1), 1)], 0)
    database = sqlite3.connect(tmp_path / "j", isolation_level=None)
    if frame is None:
        database.execute("UPDATE copies SET frame = frame || x'00'")
    else:
        database.execute("UPDATE copies SET frame = ?", (frame,))
    journal.add([(Outgoing("b", b"", 1), 1)], 0)
    assert [one.message.topic for one in journal.due(9, 9)] == ["b"]
    assert (journal.damaged, journal.count()) == (1, 1)
    assert database.execute("SELECT count(*) FROM damaged").fetchone() == (1,)
    database.close()


def test_locked_file_raises_a_busy_error(opened, tmp_path: Path) -> None:
    journal = opened(tmp_path / "j")
    other = sqlite3.connect(tmp_path / "j", isolation_level=None)
    other.execute("BEGIN IMMEDIATE")
    with pytest.raises(JournalError, match="database is locked") as raised:
        journal.add([(Outgoing("a", b"", 1), 1)], 0)
    assert raised.value.is_busy
    other.execute("COMMIT")
    other.close()
    journal.add([(Outgoing("a", b"", 1), 1)], 0)
    assert journal.count() == 1


def test_journal_writes_are_atomic(opened, tmp_path: Path) -> None:
    journal = opened(tmp_path / "j")
    database = sqlite3.connect(tmp_path / "j")
    database.execute(
        "CREATE TRIGGER full BEFORE INSERT ON copies WHEN NEW.delay_ms = 13 BEGIN SELECT RAISE(ABORT, 'disk'); END"
    )
    database.commit()
    database.close()
    with pytest.raises(JournalError, match=r"j: disk"):
        journal.add([(Outgoing("a", b"", 1), 1), (Outgoing("b", b"", 1), 13)], 0)
    assert journal.count() == 0
    journal.add([(Outgoing("a", b"", 1), 1)], 0)
    assert journal.count() == 1
    journal.close()
    journal.close()


@needs_root
def test_forced_read_only_disk_fails_the_write(opened, tmp_path: Path) -> None:
    journal = opened(tmp_path / "j")
    with read_only_by_force(tmp_path), pytest.raises(JournalError, match="Read-only file system"):
        journal.add([(full(), 10)], 0)
    assert journal.count() == 0
    journal.add([(full(), 10)], 0)
    assert journal.count() == 1
    journal.close()


def test_sqlite_versions_with_the_wal_reset_bug_are_recognized() -> None:
    assert all(map(has_wal_reset_bug, [(3, 40, 1), (3, 44, 5), (3, 46, 1), (3, 50, 6), (3, 51, 2)]))
    assert not any(map(has_wal_reset_bug, [(3, 44, 6), (3, 50, 7), (3, 51, 3), (3, 53, 0)]))


def test_sqlite_with_the_wal_reset_bug_leaves_wal_mode_when_file_is_not_shared(
    opened, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    path, wal = tmp_path / "journal", tmp_path / "journal-wal"
    monkeypatch.setattr(sqlite3, "sqlite_version_info", (3, 51, 3))
    first = opened(path)
    first.add([(full(), 5)], 0)
    monkeypatch.setattr(sqlite3, "sqlite_version_info", (3, 40, 1))
    second = opened(path)
    second.add([(full(), 5)], 0)
    assert wal.exists()
    first.close()
    second.close()
    third = opened(path)
    assert (third.count(), wal.exists()) == (2, False)
    third.close()


def test_expiry_alone_is_kept_and_postponing_moves_one_copy(opened, tmp_path):
    journal, properties = opened(tmp_path / "j"), Properties()
    properties.message_expiry_interval = 0
    journal.add([(Outgoing("t", b"", 1, properties), 0)] * 2, 0)
    journal.postpone(1, 900)
    assert [(one.id, one.message.properties.message_expiry_interval) for one in journal.due(0, 9)] == [(2, 0)]
    journal.close()


def test_second_damaged_journal_does_not_replace_the_first(tmp_path):
    for name in ("j", "j.damaged-1"):
        (tmp_path / name).write_text(name * 1000)
    journal = Journal(tmp_path / "j", "b1")
    assert journal.open(0).endswith("j.damaged-2")
    journal.close()


@pytest.mark.parametrize(("due_ms", "left_s"), [(31_000, 30), (91_000, 0)])
def test_postponed_copy_keeps_expiring(tmp_path: Path, due_ms: int, left_s: int) -> None:
    journal, properties = Journal(tmp_path / "j", "boot"), Properties()
    journal.open(0)
    properties.message_expiry_interval = 60
    journal.add([(Outgoing("t", b"x", 1, properties), 1000)], 0)
    journal.postpone(1, due_ms)
    found = journal.due(due_ms, 1)[0].message.properties
    journal.close()
    assert found is not None
    assert found.message_expiry_interval == left_s
