"""Compare the model of ``forebay size`` with a real broker: bytes on disk, bytes written and RAM. Timing
is not tested.
"""

import os
import threading
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from gateway.broker.store.db.segment_row import BLOCK_LOSS_BYTES
from gateway.broker_access.control_client import ask
from gateway.manage.commission.sizing import (
    DICTIONARY,
    FRAME,
    PAGE,
    Load,
    disk_bytes,
    drained_bytes,
    pages_of,
    ram_bytes,
    row_bytes,
    typical_compression,
    written_bytes,
)
from tests.bench.plant.sensors import Sensors
from tests.support.mqtt import wire_format as mqtt
from tests.support.mqtt.wire import Wire
from tests.support.process.harness import REPO, Broker
from tests.support.process.waiting import wait_for
from tests.system.disks import leave_behind, status
from tests.unit.gateway.broker.store.plant import reading

pytestmark = pytest.mark.no_fork

TOPIC = "t/line1/data"
NEAR = 0.2
CLIENTS = 300


def store(broker: Broker) -> dict[str, Any]:
    found: dict[str, Any] = ask(broker.data_dir / "control.sock", {"cmd": "status"})["store"]
    return found


def settled(broker: Broker) -> dict[str, Any]:
    """Return the store's statistics after forcing all data into SQLite with a commit that is too large
    for the journal.
    """
    with Wire.connect(broker.port, "flush") as wire:
        wire.publish_done("flush", bytes(BLOCK_LOSS_BYTES + 1))
    time.sleep(1.3)  # the checkpoint that follows is metered after an idle second
    return store(broker)


@pytest.fixture
def broker(tmp_path: Path) -> Iterator[Broker]:
    with Broker(tmp_path / "data", {"sys_interval": 0}) as started:
        with Wire.connect(started.port, "s", clean=False) as wire:
            wire.subscribe("t/#", qos=1)
        leave_behind(started, "flush", "flushed")
        yield started


@pytest.mark.parametrize(
    ("together", "payload", "groups", "compression"), [(1, 64, 2500, 1), (1, 1000, 900, 1), (20, 1200, 500, 6)]
)
def test_disk_usage_and_writes_match_the_model_while_the_collector_is_offline(
    broker: Broker, together: int, payload: int, groups: int, compression: int
) -> None:
    before = settled(broker)
    with Wire.connect(broker.port, "p") as publisher:
        pid = 0
        for _ in range(groups):
            data = b""
            for _ in range(together):
                pid = pid % 60_000 + 1
                data += mqtt.publish(TOPIC, os.urandom(payload // compression).ljust(payload), 1, False, False, pid, 4)
            publisher.send(data)
            for _ in range(together):
                publisher.expect(mqtt.PUBACK)
    after = settled(broker)
    commits = after["commits"] - before["commits"]
    load = Load(rate=1, payload=payload, topic=len(TOPIC), compression=compression)
    row = row_bytes(load, together * groups / commits)
    leaf, pages = pages_of(row)
    assert after["used_bytes"] - before["used_bytes"] == pytest.approx(
        commits * (leaf + pages * PAGE + DICTIONARY / compression), rel=NEAR
    )
    wanted = commits * written_bytes(row)
    assert after["bytes_written"] - before["bytes_written"] == pytest.approx(wanted, rel=NEAR)
    drained = drain(broker, together * groups) - before["bytes_written"]
    assert drained == pytest.approx(wanted + commits * drained_bytes(row), rel=NEAR)


@pytest.mark.parametrize("kind", ["sparkplug", "json"])
def test_default_compression_estimate_holds_for_sensor_data(broker: Broker, kind: str) -> None:
    devices = [Sensors(number) for number in range(35)]
    payloads = [
        device.sparkplug(1_800_000_000_000 + 70 * step, step) if kind == "sparkplug" else reading(35 * step + number)
        for step in range(60)
        for number, device in enumerate(devices)
    ]
    before = settled(broker)
    with Wire.connect(broker.port, "p") as publisher:
        for start in range(0, len(payloads), 35):
            group = enumerate(payloads[start : start + 35], 1)
            publisher.send(b"".join(mqtt.publish(TOPIC, one, 1, False, False, pid, 4) for pid, one in group))
            for _ in devices:
                publisher.expect(mqtt.PUBACK)
    after = settled(broker)
    commits, payload = after["commits"] - before["commits"], sum(map(len, payloads)) / len(payloads)
    load = Load(rate=1, payload=payload, topic=len(TOPIC), compression=typical_compression(payload))
    used = after["used_bytes"] - before["used_bytes"]
    assert (1 - NEAR) * used < commits * disk_bytes(load, len(payloads) / commits) < 2.5 * used


def drain(broker: Broker, count: int) -> int:
    """Let the collector receive everything, and return the total bytes written by then."""
    with Wire.connect(broker.port, "s", clean=False) as collector:
        for _ in range(count):
            packet = collector.wait_for(mqtt.PUBLISH)
            collector.send(mqtt.ack(mqtt.PUBACK, packet["pid"], 4))
    wait_for(lambda: status(broker)["queue"]["messages"] < 5, "only the messages of settled() are left")
    time.sleep(2)
    return int(settled(broker)["bytes_written"])


def test_nothing_is_written_for_a_collector_that_acknowledges_at_once(broker: Broker) -> None:
    broker.settings["store.commit_window_ms"] = 1000  # at once, as far as a busy machine goes
    broker.restart()
    stop = threading.Event()
    with Wire.connect(broker.port, "s", clean=False) as collector, Wire.connect(broker.port, "p") as publisher:

        def answer() -> None:
            while not stop.is_set():
                try:
                    packet = collector.read_packet(0.1)
                except TimeoutError:
                    continue
                if packet is not None and packet.type == mqtt.PUBLISH:
                    collector.send(mqtt.ack(mqtt.PUBACK, packet["pid"], 4))

        thread = threading.Thread(target=answer)
        thread.start()
        before = settled(broker)
        for pid in range(1, 401):
            publisher.send(mqtt.publish(TOPIC, b"x" * 64, 1, False, False, pid, 4))
            publisher.expect(mqtt.PUBACK)
        time.sleep(1.3)
        after = store(broker)
        stop.set()
        thread.join()
    slow = 0.1 * 400 * written_bytes(row_bytes(Load(rate=1, payload=64, topic=len(TOPIC)), 1))
    assert after["bytes_written"] - before["bytes_written"] < slow + FRAME


def test_ram_usage_matches_the_model(broker: Broker) -> None:
    if (REPO / ".venv/.installed").read_text().strip() == "draft":
        pytest.skip("the unoptimised code of a draft takes more RAM; make test-all runs this test")
    load = Load(rate=1000, payload=200, topic=len(TOPIC), connections=CLIENTS, outage_s=20)
    clients = [Wire.connect(broker.port, f"c{number}") for number in range(CLIENTS)]
    for number, client in enumerate(clients):
        client.subscribe(f"cmd/{number}")
    publisher = clients[0]
    for _ in range(200):
        publisher.send(b"".join(mqtt.publish(TOPIC, b"x" * 200, 1, False, False, pid, 4) for pid in range(1, 101)))
        for _ in range(100):
            publisher.expect(mqtt.PUBACK)
    assert broker.rss_bytes() == pytest.approx(ram_bytes(load, 100), rel=NEAR)
    for client in clients:
        client.close()
