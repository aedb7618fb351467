"""Start-up takes no passing fault for damage."""

import errno
import sqlite3
from types import SimpleNamespace
from unittest.mock import Mock, create_autospec

import pytest

from gateway.broker.store import startup
from gateway.broker.store.admin.report_reader import read_rows
from gateway.broker.store.db.connection import DATABASE, SUSPECT, StoreError, beside
from gateway.broker.store.db.damage.read_errors import RETRY_S, ReadError
from gateway.broker.store.db.journal import Position, write_position
from gateway.broker.store.salvage import rebuild
from gateway.broker.store.startup import BAD_SECTOR_S, GIVE_UP_S, Startup
from gateway.broker.upgrade.steps import bring_forward
from tests.unit.gateway.broker.store.small_log import small_log


@pytest.fixture
def clock(monkeypatch):
    def sleep(seconds):
        clock.now += seconds

    clock = SimpleNamespace(now=1000, monotonic=lambda: clock.now, sleep=sleep)
    monkeypatch.setattr(startup, "time", clock)
    monkeypatch.setattr(rebuild, "salvage", create_autospec(rebuild.salvage, side_effect=StoreError("salvage")))
    return clock


@pytest.mark.parametrize(
    ("sectors", "outcome", "seconds"),
    [
        ("same", "salvage", RETRY_S + BAD_SECTOR_S),
        ("moving", "read error", GIVE_UP_S),
        ("none", "read error", GIVE_UP_S),
    ],
)
def test_read_errors_cause_a_salvage_only_if_the_same_sectors_keep_failing(
    tmp_path, monkeypatch, clock, sectors, outcome, seconds
):
    monkeypatch.setattr(
        startup, "find_bad", lambda path, _: {"same": {path: {0}}, "moving": {path: {clock.now}}, "none": {}}[sectors]
    )
    monkeypatch.setattr(startup, "still_bad", lambda _: True)
    with pytest.raises((ReadError, StoreError), match=outcome):
        Startup(tmp_path / DATABASE, Mock(side_effect=ReadError), bring_forward).open(False)
    assert seconds <= clock.now - 1000 < seconds + 2


def test_corruption_that_a_second_read_does_not_show_is_no_damage(tmp_path, clock):
    path = tmp_path / DATABASE
    with small_log(path) as database:
        beside(path, SUSPECT).touch()
        found = Startup(path, Mock(side_effect=[sqlite3.DatabaseError(), database]), bring_forward).open(False).snapshot
    assert (found.damage, len(found.segments), beside(path, SUSPECT).exists()) == ([], 3, False)


def test_lost_journal_is_noted_for_the_report_at_once(tmp_path):
    with small_log(tmp_path / DATABASE) as database:
        write_position(database, Position(b"12345678", in_use=True))
        Startup(tmp_path / DATABASE, lambda: database, bring_forward).open(False)
        assert "the last start found damage" in read_rows(tmp_path / DATABASE, "").damage[0]


@pytest.mark.parametrize(("code", "seconds"), [(errno.EIO, GIVE_UP_S), (errno.EACCES, 0)])
def test_only_an_io_error_of_the_system_is_waited_out(tmp_path, clock, code, seconds):
    with pytest.raises(OSError, match="cause"):
        Startup(tmp_path / DATABASE, Mock(side_effect=OSError(code, "cause")), bring_forward).open(False)
    assert seconds <= clock.now - 1000 <= seconds + 1
