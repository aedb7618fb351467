"""Which messages of the log one step moves."""

import sqlite3
from unittest.mock import Mock

import pytest

from gateway.broker.core.model.history_coverage import Coverage
from gateway.broker.features.history_port import MoveStep
from gateway.broker.history import mover
from gateway.broker.history.manifest import Manifest
from gateway.broker.history.mover import Mover
from gateway.broker.store.db.connection import DATABASE
from tests.unit.gateway.broker.store.small_log import small_log


@pytest.mark.parametrize(
    ("first", "end", "kept", "legacy_end", "moved"), [(2, 3, "#", 0, [2]), (1, 4, "other", 3, [1, 2])]
)
def test_step_takes_its_offsets_of_kept_topics_and_all_legacy_history(tmp_path, first, end, kept, legacy_end, moved):
    with small_log(tmp_path / DATABASE):
        records = Mover(tmp_path).read(
            MoveStep(first, end, [(1, 3)], (5, 9), [kept]), Manifest(legacy_end=legacy_end), Coverage()
        )
    assert [one.offset for one in records] == moved


def test_each_unreadable_step_gets_all_attempts_before_it_is_a_hole(tmp_path, monkeypatch):
    monkeypatch.setattr(mover, "ATTEMPTS", 1)
    monkeypatch.setattr("gateway.broker.store.admin.log_reader.read_records", Mock(side_effect=sqlite3.Error("failed")))
    moving = Mover(tmp_path)
    with small_log(tmp_path / DATABASE):
        for row in (1, 2):
            step = MoveStep(row, row + 1, [(row, row)], (row, 9), ["#"])
            with pytest.raises(OSError, match="failed"):
                moving.read(step, Manifest(), Coverage())
            assert (moving.read(step, Manifest(), Coverage()), moving.damaged) == ([], [(row, 9)])
