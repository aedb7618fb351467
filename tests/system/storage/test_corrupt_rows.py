"""After corruption, each acknowledged message is delivered or counted once, and clients learn of lost sessions."""

import os
import shutil
import sqlite3
from contextlib import closing
from pathlib import Path

import pytest

from gateway.broker_access.control_client import ask
from tests.support.mqtt import wire_format as mqtt
from tests.support.mqtt.wire import Wire
from tests.support.process.harness import Broker
from tests.system.disks import collector, drain, leave_behind, number_of, numbered, status
from tests.unit.gateway.broker.store.plant import decompress_rows, downgrade

COUNT = 40


@pytest.fixture(scope="module")
def saved(tmp_path_factory: pytest.TempPathFactory) -> Path:
    settings = {"store.commit_interval_ms": 100}
    with Broker(tmp_path_factory.mktemp("saved") / "data", settings) as broker:
        leave_behind(broker, "plant/#")
        with Wire.connect(broker.port, "p") as publisher:
            for number in range(COUNT):
                publisher.publish("plant/q", numbered(number, 20), 1)
            for topic in ("state/a", "state/b"):
                publisher.publish(topic, b"on", 1, retain=True)
            publisher.publish("$delayed/3600/x", b"later", 1)
            for _ in range(COUNT + 3):
                publisher.expect(mqtt.PUBACK)
        assert broker.sigterm() == 0
    decompress_rows(broker.data_dir / "forebay.db")  # the cases search for plain text
    return broker.data_dir / "forebay.db"


@pytest.fixture
def database(saved: Path, tmp_path: Path) -> Path:
    (tmp_path / "data").mkdir()
    return Path(shutil.copy(saved, tmp_path / "data"))


def replace(old: bytes, new: bytes, count: int = -1):
    return lambda path: path.write_bytes(path.read_bytes().replace(old, new, count))


def sql(script: str):
    def run(path: Path) -> None:
        with closing(sqlite3.connect(path)) as db:
            db.executescript(script)

    return run


def change_root(table: str, changed):
    def run(path: Path) -> None:
        with closing(sqlite3.connect(path)) as db:
            [(page,)] = db.execute("SELECT rootpage FROM sqlite_master WHERE name = ?", (table,))
        with path.open("r+b") as file:
            os.pwrite(file.fileno(), changed(os.pread(file.fileno(), 4096, (page - 1) * 4096)), (page - 1) * 4096)

    return run


def zero_root(table: str):
    return change_root(table, lambda page: bytes(len(page)))


CASES = {  # damage, Session Present, delivered, counted
    "payload": (replace(b"00000020.", b"00000020!"), 1, COUNT - 1, 1),
    "target list": (sql("UPDATE segment SET targets = zeroblob(30)"), 1, COUNT, 0),
    "log page": (zero_root("segment"), 1, 0, COUNT),
    "filter": (replace(b"plant/#", b"plent/#"), 0, COUNT, 0),
    "filter not UTF-8": (replace(b"plant/#", b"pl\xe1nt/#"), 0, COUNT, 0),
    "subscription missing": (sql("DELETE FROM subscription"), 0, COUNT, 0),
    "session page": (zero_root("session"), 0, COUNT, 0),
    "client id": (change_root("session", lambda page: page.replace(b"collector", b"collectos")), 0, COUNT, 0),
    "client id and index": (replace(b"collector", b"collectos"), 0, 0, COUNT),
    "retained topic": (replace(b"state/a", b"ztate/a", 1), 1, COUNT, 1),
    "retained page": (zero_root("retained"), 1, COUNT, 2),
    "delayed": (replace(b"later", b"lazer"), 1, COUNT, 1),
}


@pytest.mark.parametrize("name", CASES)
def test_damage_is_logged_and_counted_once(database: Path, name: str) -> None:
    damage, present, delivered, counted = CASES[name]
    damage(database)
    with Broker(database.parent) as broker:
        Wire.connect(broker.port).close()
        broker.restart()
        with collector(broker, present) as wire:
            seen = [number_of(payload) for payload in drain(broker, wire)]
        assert seen == sorted(set(seen)) and len(seen) == delivered
        assert broker.sigterm() == 0
        assert " damaged" in broker.log() or ".damaged-" in broker.log()
        broker.log_file.unlink()
        with collector(broker.start(), 1):
            assert status(broker)["drops"] == ({"damaged": counted} if counted else {})
        assert "damaged" not in broker.log()
    assert "missing" in name or [*database.parent.glob("quarantine/*"), *database.parent.glob("*.damaged-*")]


def test_changes_by_an_older_version_are_not_damage(database: Path) -> None:
    downgrade(database, 3)
    stamp = "UPDATE meta SET value = value + 1 WHERE key = 'clock.wall_ms'"
    sql(f"DELETE FROM subscription; DELETE FROM retained; {stamp}")(database)
    for _ in range(2):
        with Broker(database.parent) as broker, collector(broker, 1):
            assert "damaged" not in broker.log()


def test_clean_restarts_keep_packet_ids_and_the_protocol_version(database: Path) -> None:
    with Broker(database.parent) as broker:
        with collector(broker) as wire:
            first = [wire.expect(mqtt.PUBLISH) for _ in range(3)]
            assert broker.sigterm() == 0
        Wire.connect(broker.start().port).close()
        assert ask(broker.data_dir / "control.sock", {"cmd": "session", "client_id": "collector"})["version"] == "5.0"
        assert broker.sigterm() == 0
        with collector(broker.start(), 1) as wire:
            for packet in first:
                again = wire.expect(mqtt.PUBLISH)
                assert again.fields == {**packet.fields, "dup": 1}
                wire.settle(again)
            assert len(drain(broker, wire)) == COUNT - 3
