"""An import of mosquitto.db that fails or is interrupted neither loses nor repeats messages."""

import contextlib
import io
from pathlib import Path

import pytest

from gateway.broker.core.router import Router
from gateway.broker.features.builtin import FEATURES
from gateway.broker.server import state_import
from gateway.broker.store.db.connection import DATABASE, StoreError
from gateway.broker.store.sqlite import Store
from gateway.broker.upgrade.steps import bring_forward
from gateway.common.settings.table import Settings
from gateway.common.system import container
from gateway.common.util.log import Log
from tests.support.mqtt.mosquitto_db import Writer
from tests.unit.gateway.broker.store.small_log import small_log

LOG = Log(io.StringIO(), "info", "console")


def run(folder: Path, **more: int) -> None:
    writer = Writer()
    for number in (1, 2, 3):
        writer.message(number, "line/1", bytes(600_000))
    writer.client("historian")
    writer.delivery("historian", 1)
    writer.delivery("historian", 2)
    writer.delivery("historian", 3, qos=2, state=7, direction=0)
    writer.subscription("historian", "#")
    (folder / "mosquitto.db").write_bytes(writer.data)
    settings = Settings(data_dir=folder, **more)
    state_import.run(folder / "mosquitto.db", settings, settings.limits(), LOG)


def state(folder: Path) -> tuple[bool, dict[str, int]]:
    """Return whether the import is due, and the length of each queue."""
    with contextlib.closing(Store(folder / DATABASE, upgrade=bring_forward, on_done=print, on_read=print)) as store:
        snapshot = store.open()
        router = Router(Settings().limits(), snapshot, 1, 1, FEATURES)
        router.finish_load(store.read_now(router.needed_segments()), 1)
    queues = {name: session.backlog_length() for name, session in router.core.sessions.items()}
    return state_import.is_due(folder / "mosquitto.db", snapshot.meta, LOG), queues


@pytest.mark.parametrize("commits", range(5))
def test_an_interrupted_import_is_repeated(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, commits: int) -> None:
    submit, submitted = Store.submit, []

    def interrupted(store: Store, batch: object) -> None:
        if len(submitted) == commits:
            raise InterruptedError
        submitted.append(batch)
        submit(store, batch)

    monkeypatch.setattr(Store, "submit", interrupted)
    with pytest.raises(StoreError):
        run(tmp_path)
    monkeypatch.undo()
    assert state(tmp_path)[0]
    run(tmp_path)
    assert state(tmp_path) == (False, {"historian": 3})


def test_import_that_exceeds_the_disk_quota_changes_nothing(tmp_path: Path) -> None:
    with pytest.raises(StoreError, match=r"raise store\.max_bytes"):
        run(tmp_path, store_max_bytes=2_000_000)
    assert state(tmp_path) == (True, {})


@pytest.mark.parametrize("spare", [1_000_000, 1_801_000], ids=["file", "records"])
def test_import_that_exceeds_the_memory_limit_changes_nothing(tmp_path, monkeypatch, spare) -> None:
    monkeypatch.setattr(container, "PROGRAM_BYTES", (1 << 30) - spare)
    monkeypatch.setattr(container, "_SPARE_BYTES_MIN", 0)
    monkeypatch.setattr(container, "memory_limit", lambda: 1 << 30)
    with pytest.raises(StoreError, match="needs at least 2 MiB of memory"):
        run(tmp_path)
    assert state(tmp_path) == (True, {})


def test_file_that_changes_after_its_import_is_only_warned_of(tmp_path):
    path, text = tmp_path / "mosquitto.db", io.StringIO()
    path.touch()
    assert not state_import.is_due(path, {state_import.DONE_KEY: "1 1"}, Log(text))
    assert "has changed since it was imported" in text.getvalue()


def test_import_does_not_replace_a_queue_that_has_messages(tmp_path):
    with small_log(tmp_path / DATABASE) as database:
        database.execute("UPDATE session SET client_id = 'historian', crc = NULL")
    with pytest.raises(StoreError, match="already exists here, with 3 queued messages"):
        run(tmp_path)
