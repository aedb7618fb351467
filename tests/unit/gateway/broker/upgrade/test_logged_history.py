"""The history that 0.5.0 kept in the queue's log."""

import json
import sqlite3
from contextlib import closing
from unittest.mock import Mock

import pytest

from gateway.broker.history.folder import Folder
from gateway.broker.history.manifest import read_manifest
from gateway.broker.history.opening import KEY_STAMP
from gateway.broker.store.admin.history_files import FOLDER, KEY_LEGACY_COVERAGE, KEY_LEGACY_STAMP, KEY_STORE_ID
from gateway.broker.store.db.connection import DATABASE
from gateway.broker.store.db.totals import DAMAGE_FOUND, KEY_RUNNING
from gateway.broker.upgrade.steps import bring_forward
from gateway.broker_access.backup import take
from gateway.broker_access.restore import restore
from gateway.common.status.history import CRASH, DISK, QUOTA, RESET, WRITE
from gateway.common.system.clock import KEY_WALL_MS
from tests.support.history_files import T0
from tests.unit.gateway.broker.history.starts import NOW, last_run, start
from tests.unit.gateway.broker.store.opened import Opened
from tests.unit.gateway.broker.store.small_log import small_log

STOPPED_AT = T0 + 5


def logged(begins, *holes):
    """Return the meta rows of a stopped 0.5.0."""
    coverage = json.dumps({"begins": begins, "limited_by": QUOTA, "holes": holes})
    return {KEY_RUNNING: 0, KEY_WALL_MS: STOPPED_AT, KEY_LEGACY_STAMP: STOPPED_AT, KEY_LEGACY_COVERAGE: coverage}


def start_after_steps(database, folder, **options):
    bring_forward(database, folder)
    meta = dict(database.execute("SELECT key, value FROM meta"))
    return start(folder, {KEY_STAMP: 0, KEY_STORE_ID: ""} | meta, **options)


@pytest.mark.parametrize(
    ("meta", "damage", "holes"),
    [
        ({}, [], [(0, 9, QUOTA), (20, 30, WRITE)]),
        ({KEY_RUNNING: 1}, [], [(0, 9, QUOTA), (20, 30, WRITE), (STOPPED_AT, NOW, CRASH)]),
        ({}, ["a page"], [(0, 9, QUOTA), (20, 30, WRITE), (9, NOW, RESET)]),
        ({DAMAGE_FOUND: 1}, [], [(0, STOPPED_AT, RESET)]),
    ],
)
def test_the_whole_log_is_to_be_moved_and_its_coverage_is_kept(tmp_path, meta, damage, holes):
    with small_log(tmp_path / DATABASE, logged(9, (20, 30, WRITE)) | meta) as database:
        started = start_after_steps(database, tmp_path, damage=damage)
    assert (started.holes, started.manifest.legacy_end) == (holes, 4)
    started.port.resume.assert_called_once_with([(0, 50)], 50)


def test_rows_that_another_release_has_outdated_are_ignored(tmp_path):
    with small_log(tmp_path / DATABASE, logged(9) | {KEY_WALL_MS: STOPPED_AT + 1}) as database:
        assert start_after_steps(database, tmp_path).holes == [(0, NOW, RESET)]
    assert not (tmp_path / FOLDER).exists()


@pytest.mark.parametrize(
    ("manifest", "meta", "holes"),
    [
        ({}, logged(T0 + 2), [(T0, T0 + 2, RESET)]),
        ({"unmoved": [(0, 1)]}, logged(9), [(0, 9, QUOTA)]),
        ({}, logged(0) | {KEY_RUNNING: 1}, [(STOPPED_AT, NOW, CRASH)]),
        ({}, logged(0, (1, 2, WRITE), (3, NOW, "a later release was running"), (4, NOW, DISK)), [(4, NOW, DISK)]),
    ],
)
def test_after_a_rollback_the_files_and_the_log_are_one_history(tmp_path, manifest, meta, holes):
    last_run(tmp_path, **manifest)
    with small_log(tmp_path / DATABASE, meta | {KEY_STAMP: 1, KEY_STORE_ID: "own"}) as database:
        assert start_after_steps(database, tmp_path).holes == holes


def test_a_failure_after_the_manifest_and_a_repeat_change_nothing(tmp_path):
    with small_log(tmp_path / DATABASE, logged(9, (20, 30, WRITE))) as database:
        database.execute(
            f"CREATE TRIGGER fail BEFORE INSERT ON meta WHEN NEW.key = '{KEY_STAMP}'"
            " BEGIN SELECT RAISE(ABORT, 'interrupted'); END"
        )
        with pytest.raises(sqlite3.Error, match="interrupted"):
            bring_forward(database, tmp_path)
        first = read_manifest(tmp_path / FOLDER)
        database.execute("DROP TRIGGER fail")
        bring_forward(database, tmp_path)
        assert read_manifest(tmp_path / FOLDER) == first
        changes = database.total_changes
        assert start_after_steps(database, tmp_path).holes == [(0, 9, QUOTA), (20, 30, WRITE)]
        assert database.total_changes == changes


def test_an_unusable_folder_does_not_stop_the_gateway_and_claims_no_history(tmp_path, monkeypatch, caplog):
    monkeypatch.setattr(Folder, "save", Mock(spec=Folder.save, side_effect=OSError("no room")))
    with small_log(tmp_path / DATABASE, logged(9)) as database:
        assert start_after_steps(database, tmp_path).holes == [(0, NOW, RESET)]
    assert "no room" in caplog.text


@pytest.mark.parametrize("history", [False, True])
def test_a_backup_of_the_old_store_is_brought_forward_after_its_restore(tmp_path, history):
    with small_log(tmp_path / DATABASE, logged(9), cursor=2):
        pass
    take(tmp_path, {}, tmp_path / "backup", "", "", lambda *_: None, history=history)
    restore(tmp_path / "backup", tmp_path / "restored", "old", True, False)
    with closing(Opened(tmp_path / "restored" / DATABASE)) as store:
        assert [id for id, _, _ in store.snapshot.segments] == [1, 2, 3]
    started = start(tmp_path / "restored", store.snapshot.meta)
    assert (started.holes, started.manifest.legacy_end) == ([(0, 9, QUOTA), (STOPPED_AT, NOW, RESET)], 4)
