"""The disk limit follows a real disk, which the gateway shares with another program."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.mqtt import wire_format as mqtt
from tests.support.mqtt.wire import Wire
from tests.support.process.harness import Broker
from tests.support.process.waiting import wait_for
from tests.system.disks import (
    MIB,
    collector,
    drain,
    fill,
    free_bytes,
    leave_behind,
    number_of,
    numbered,
    session_drops,
    small_disk,
    status,
)

PAYLOAD_BYTES = 100_000
BACKLOG = 200  # messages, which is less than the default limit of this disk


@pytest.fixture
def disk(tmp_path: Path) -> Iterator[Path]:
    with small_disk(tmp_path / "disk", 160 * MIB) as folder:
        yield folder


def serving(disk: Path, settings: dict[str, object]) -> Broker:
    broker = Broker(disk / "data", settings)
    broker.log_file = disk.parent / "log"
    return broker


def limit_of(broker: Broker) -> int:
    limit: int = status(broker)["store"]["max_bytes"]
    return limit


def publish(broker: Broker, topic: str, numbers: range) -> None:
    with Wire.connect(broker.port, "publisher", 5) as wire:
        for number in numbers:
            pid = wire.publish(topic, numbered(number, PAYLOAD_BYTES), 1)
            assert wire.wait_for(mqtt.PUBACK, pid=pid).fields.get("code", 0) == 0


def collect(broker: Broker, name: str) -> list[int]:
    with collector(broker, 1, name) as wire:
        return [number_of(payload) for payload in drain(broker, wire, name)]


@pytest.mark.parametrize("max_bytes", ["auto", "10GiB"])
def test_an_offline_destination_costs_only_its_own_messages(disk: Path, max_bytes: str) -> None:
    with serving(disk, {"store.max_bytes": max_bytes, "store.push_back_s": 0}) as broker:
        leave_behind(broker, "camera", "archive")
        leave_behind(broker, "press", "historian")
        publish(broker, "press", range(5))
        publish(broker, "camera", range(1000))
        publish(broker, "press", range(5, 10))
        assert free_bytes(disk) >= 64 * MIB
        assert collect(broker, "historian") == list(range(10))
        archived = collect(broker, "archive")
        assert len(archived) > BACKLOG
        assert archived == list(range(session_drops(broker, "archive")["evicted"], 1000))


def test_a_neighbour_that_leaves_within_the_pause_costs_nothing(disk: Path) -> None:
    with serving(disk, {"store.push_back_s": "1h"}) as broker:
        leave_behind(broker, "camera", "archive")
        publish(broker, "camera", range(BACKLOG))
        before = limit_of(broker)
        fill(disk / "neighbour")
        wait_for(lambda: status(broker)["store"]["full"], "the full disk acts like the limit")
        (disk / "neighbour").unlink()
        wait_for(lambda: limit_of(broker) >= before * 0.8, "the limit recovers")
        publish(broker, "camera", range(BACKLOG, BACKLOG + 10))
        assert collect(broker, "archive") == list(range(BACKLOG + 10))


@pytest.mark.parametrize("left_free", [0, 30 * MIB])
def test_a_neighbour_that_stays_costs_a_small_part_of_the_longest_queue(disk: Path, left_free: int) -> None:
    with serving(disk, {"store.push_back_s": 1}) as broker:
        leave_behind(broker, "camera", "archive")
        leave_behind(broker, "press", "historian")
        publish(broker, "camera", range(BACKLOG))
        fill(disk / "neighbour", left_free)
        wait_for(lambda: status(broker)["drops"].get("evicted"), "eviction begins")
        for first in range(0, 100, 5):
            publish(broker, "press", range(first, first + 5))
            assert collect(broker, "historian") == list(range(first, first + 5))
        archived = collect(broker, "archive")
        assert len(archived) >= BACKLOG * 3 // 4
        assert archived == list(range(session_drops(broker, "archive")["evicted"], BACKLOG))
