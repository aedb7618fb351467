"""On a full disk no acknowledged message is lost, publishers wait, and the gateway recovers by itself."""

import subprocess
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
    publish_until_stuck,
    small_disk,
    status,
)

QUOTA_EXCEEDED = 0x97
PAYLOAD_BYTES = 32_768
DISK_BYTES = 12 * MIB


@pytest.fixture
def disk(tmp_path: Path) -> Iterator[Path]:
    with small_disk(tmp_path / "disk", DISK_BYTES) as folder:
        yield folder


def serving(disk: Path, log: Path, **settings: object) -> Broker:
    told = {"store.min_free_bytes": 0, "store.error_hold_s": "60s", "store.when_full": "block"}
    told |= {name.replace("_", ".", 1): value for name, value in settings.items()}
    broker = Broker(disk / "data", told)
    broker.log_file = log  # the disk is no place for it
    return broker


def stuck_at(broker: Broker, wire: Wire, first: int = 0) -> int:
    return publish_until_stuck(broker, wire, PAYLOAD_BYTES, first)


@pytest.mark.parametrize("version", [4, 5])
@pytest.mark.parametrize("by", ["another file", "the queue itself"])
def test_publishers_wait_for_disk_space_while_other_traffic_continues(
    disk: Path, tmp_path: Path, version: int, by: str
) -> None:
    with serving(disk, tmp_path / "log") as broker:
        leave_behind(broker)
        with Wire.connect(broker.port, "live") as live, Wire.connect(broker.port, "p", version) as publisher:
            live.subscribe("live", qos=1)
            publisher.publish_done("t/q", numbered(0, PAYLOAD_BYTES))
            filler = disk / "filler"
            fill(filler, 0 if by == "another file" else 4 * MIB)
            stuck = stuck_at(broker, publisher, 1)
            publisher.publish("t/q", numbered(stuck + 1, PAYLOAD_BYTES), 1)
            publisher.ping()
            publisher.expect_nothing(1.5)
            store = status(broker)["store"]
            assert store["full"] or "full" in store["error"]
            with Wire.connect(broker.port, "other", version) as other:
                other.publish("live", b"0")
                live.expect(mqtt.PUBLISH, payload=b"0")
                other.publish_done("live", b"1")
                live.settle(live.expect(mqtt.PUBLISH, payload=b"1", qos=1))
            filler.unlink()
            for _ in range(2):
                assert publisher.wait_for(mqtt.PUBACK).fields.get("code", 0) == 0
            wait_for(lambda: status(broker)["store"]["error"] is None, "the error is over")
            assert status(broker)["drops"] == {}
            publisher.publish_done("t/q", numbered(stuck + 2, PAYLOAD_BYTES))
            broker.restart()
        with collector(broker, 1) as wire:
            assert [number_of(one) for one in drain(broker, wire)] == list(range(stuck + 3))
        assert "Traceback" not in broker.log()


def test_writes_to_a_forced_read_only_disk_are_not_acknowledged(disk: Path, tmp_path: Path) -> None:
    """After SysRq+u, fsync on open files succeeds without writing. A read-only bind mount simulates that."""
    with serving(disk, tmp_path / "log") as broker:
        leave_behind(broker)
        data = str(broker.data_dir)
        with Wire.connect(broker.port, "p", 5) as publisher, Wire.connect(broker.port, "live") as live:
            live.subscribe("live", qos=1)
            publisher.publish_done("t/q", numbered(0, 100))
            publisher.expect_nothing(2.5)  # a remount in the middle of a commit, even a lazy one, stops the gateway
            subprocess.run(["mount", "--bind", data, data], check=True)
            try:
                subprocess.run(["mount", "-o", "remount,bind,ro", data], check=True)
                publisher.publish("t/q", numbered(1, 100), 1)
                publisher.expect_nothing(2)
                assert "read-only" in status(broker)["store"]["error"]
                with Wire.connect(broker.port, "other") as other:
                    other.publish_done("live", b"0")
                live.settle(live.expect(mqtt.PUBLISH, payload=b"0", qos=1))
            finally:
                subprocess.run(["umount", data], check=True)
            assert publisher.wait_for(mqtt.PUBACK).fields.get("code", 0) == 0
            broker.kill9()
            broker.start()
        with collector(broker, 1) as wire:
            assert [number_of(one) for one in drain(broker, wire)] == [0, 1]
        assert "Traceback" not in broker.log()


def test_lasting_disk_errors_refuse_mqtt_5_publishes_and_disconnect_mqtt_311(disk: Path, tmp_path: Path) -> None:
    with serving(disk, tmp_path / "log", store_error_hold_s="8s") as broker:
        leave_behind(broker)
        with (
            Wire.connect(broker.port, "five", 5) as five,
            Wire.connect(broker.port, "four", 4) as four,
            Wire.connect(broker.port, "twice", 5) as twice,
        ):
            fill(disk / "filler")
            stuck = stuck_at(broker, five)
            waiting = twice.publish("t/q", numbered(900_001, PAYLOAD_BYTES), 2)
            four.publish("t/q", numbered(900_002, PAYLOAD_BYTES), 1)
            five.wait_for(mqtt.PUBACK, code=QUOTA_EXCEEDED)
            twice.wait_for(mqtt.PUBREC, pid=waiting, code=QUOTA_EXCEEDED)
            four.expect_closed()
            wait_for(lambda: status(broker)["drops"].get("disk", 0) >= 2, "the drops are counted")
            (disk / "filler").unlink()
            wait_for(lambda: status(broker)["store"]["error"] is None, "the error is over")
            with Wire.connect(broker.port, "four", 4) as again:
                again.publish("t/q", numbered(stuck + 1, PAYLOAD_BYTES), 1, dup=True, pid=1)
                again.expect(mqtt.PUBACK, pid=1)
            five.publish_done("t/q", numbered(stuck + 2, PAYLOAD_BYTES))
            counted = status(broker)["drops"]
            broker.restart()
        assert status(broker)["drops"] == counted
        with collector(broker, 1) as wire:
            expected = [*range(stuck), stuck + 1, stuck + 2]
            assert [number_of(one) for one in drain(broker, wire)] == expected


def test_draining_frees_disk_space(disk: Path, tmp_path: Path) -> None:
    """The queue has filled the disk, so draining it must still work."""
    with serving(disk, tmp_path / "log") as broker:
        leave_behind(broker)
        with Wire.connect(broker.port, "p", 5) as publisher:
            stuck = stuck_at(broker, publisher)
            with collector(broker, 1) as wire:
                taken = [number_of(one) for one in drain(broker, wire)]
                publisher.wait_for(mqtt.PUBACK, code=0)
                taken += [number_of(one) for one in drain(broker, wire)]
        assert taken == list(range(stuck + 1))
        wait_for(lambda: status(broker)["store"]["error"] is None, "the error is over")


def test_starts_on_a_full_disk_and_keeps_stored_data(disk: Path, tmp_path: Path) -> None:
    with serving(disk, tmp_path / "log") as broker:
        leave_behind(broker)
        with Wire.connect(broker.port, "p", 5) as publisher:
            stuck = stuck_at(broker, publisher)
            for stop in (broker.kill9, broker.sigterm):
                stop()
                fill(disk / "filler")
                broker.start()
                with Wire.connect(broker.port, "other") as other, Wire.connect(broker.port, "live") as live:
                    live.subscribe("live", qos=1)
                    other.publish_done("live", b"1")
                    live.take(1)
        (disk / "filler").unlink()
        with collector(broker, 1) as wire:
            seen = [number_of(one) for one in drain(broker, wire)]
        assert seen[:stuck] == list(range(stuck))
        assert seen[stuck:] in ([], [stuck])


def test_min_free_bytes_is_left_for_other_programs(disk: Path, tmp_path: Path) -> None:
    kept = 3 * MIB
    with serving(disk, tmp_path / "log", store_min_free_bytes=kept) as broker:
        leave_behind(broker)
        with Wire.connect(broker.port, "p", 5) as publisher:
            stuck = stuck_at(broker, publisher)
            assert kept <= free_bytes(disk)
            assert status(broker)["store"]["full"]
            with collector(broker, 1) as wire:
                taken = [number_of(one) for one in drain(broker, wire)]
                publisher.wait_for(mqtt.PUBACK, code=0)
                taken += [number_of(one) for one in drain(broker, wire)]
        assert taken == list(range(stuck + 1))
        wait_for(lambda: status(broker)["store"]["error"] is None, "the error is over")
        assert free_bytes(disk) >= kept
