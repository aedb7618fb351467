"""The runner of the steps."""

import sqlite3
from contextlib import closing

import pytest

from gateway.broker.store.db.connection import DATABASE, StoreError
from gateway.broker.upgrade import steps
from tests.unit.gateway.broker.store.opened import Opened
from tests.unit.gateway.broker.store.plant import query
from tests.unit.gateway.broker.store.small_log import small_log


def noting(name, error=None):
    def step(connection, data_dir):
        connection.execute("INSERT OR IGNORE INTO meta VALUES (?, ?)", (f"step {name}", str(data_dir)))
        if error:
            raise error

    return step


def test_a_failed_step_is_undone_and_stops_the_start_until_it_succeeds(tmp_path, monkeypatch):
    path, noted = tmp_path / DATABASE, "SELECT * FROM meta WHERE key LIKE 'step %' ORDER BY rowid"
    monkeypatch.setattr(steps, "STEPS", (noting("b"), noting("a", sqlite3.OperationalError("why")), noting("c")))
    with pytest.raises(StoreError, match="why"):
        Opened(path)
    assert query(path, noted) == [("step b", str(tmp_path))]
    monkeypatch.setattr(steps, "STEPS", (noting("b"), noting("a"), noting("c")))
    with closing(Opened(path)) as store:
        assert "step c" in store.snapshot.meta
    assert [key for key, _ in query(path, noted)] == ["step b", "step a", "step c"]


def test_steps_write_nothing_without_old_data(tmp_path):
    with small_log(tmp_path / DATABASE) as database:
        steps.bring_forward(database, tmp_path)
        changes, files = database.total_changes, set(tmp_path.iterdir())
        steps.bring_forward(database, tmp_path)
        assert (database.total_changes, set(tmp_path.iterdir())) == (changes, files)
