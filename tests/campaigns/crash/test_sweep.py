"""Destroy each 4 KiB block of each store file in turn, and count the messages that subscribers still receive.

FOREBAY_BLOCKS is the number of blocks per store (default 3; "all" for every block). FOREBAY_SEED chooses the blocks and
the bytes that overwrite them.
"""

import os
import random
import shutil
from contextlib import closing
from pathlib import Path

import pytest

from gateway.broker.store.admin.queue_reader import waiting
from gateway.broker.store.db.connection import DATABASE
from gateway.broker.store.db.segment_row import BLOCK_LOSS_BYTES
from tests.campaigns.crash.blocks import BLOCK, JOURNAL, QUEUES, Risk, Sent, populate, risks
from tests.support.mqtt import wire_format as mqtt
from tests.support.mqtt.wire import Wire
from tests.support.process.full_history import declaring, fill_history
from tests.support.process.harness import Broker
from tests.support.process.waiting import wait_for
from tests.system.disks import collector, drain, status
from tests.unit.gateway.broker.store.opened import Opened

BLOCKS = os.environ.get("FOREBAY_BLOCKS", "3")
SEED = int(os.environ.get("FOREBAY_SEED", "1"))
WAL = DATABASE + "-wal"


def blocks_of(folder: Path, chance: random.Random) -> list[tuple[str, int]]:
    """List the blocks that contain data, plus two all-zero blocks of each file, since those are all alike."""
    found = []
    for path in sorted(filter(Path.is_file, folder.iterdir())):
        data = path.read_bytes()
        every = range(-(-len(data) // BLOCK))
        empty = [block for block in every if not any(data[block * BLOCK : (block + 1) * BLOCK])]
        skipped = set() if path.name == DATABASE else set(empty[1:-1])
        found += [(path.name, block) for block in every if block not in skipped]
    if BLOCKS == "all":
        return found
    return chance.sample([one for one in found if one[0] in (DATABASE, JOURNAL, WAL)], int(BLOCKS))


def retained_values(broker: Broker) -> set[bytes]:
    with Wire.connect(broker.port, "reader") as wire:
        wire.subscribe("state/#")
        wire.subscribe("end")
        wire.publish("end", b"end")
        values = set()
        while (payload := wire.wait_for(mqtt.PUBLISH)["payload"]) != b"end":
            values.add(payload)
    return values


def check(broker: Broker, sent: Sent, risk: Risk, bounded: bool) -> None:
    lost = []
    for name, expected in sent.queues.items():
        with collector(broker, name=name) as wire:
            got = drain(broker, wire, name)
            wire.subscribe(QUEUES[name], qos=1)  # it may have been on the block
        assert got == [one for one in expected if one in set(got)], f"{name}: wrong or repeated messages"
        lost += set(expected) - set(got)
    retained = sent.retained - retained_values(broker)
    delayed = sent.delayed - status(broker)["delayed"]["messages"]
    missing, counted = len(lost) + len(retained) + delayed, status(broker)["drops"].get("damaged", 0)
    if bounded:
        assert set(lost) <= risk.payloads, "messages with intact rows are lost"
        assert len(set(lost)) <= 1 or sum(map(len, set(lost))) <= BLOCK_LOSS_BYTES
        assert (
            not retained or risk.table in ("retained", "large") or len(retained) == 1 == len(risk.payloads & retained)
        )
        assert not delayed or risk.table == "delayed"
        assert counted == missing or risk.is_last
    else:  # the older formats estimate, in messages instead of deliveries
        assert counted >= (missing + 1) // 2 or risk.is_last
    assert set(status(broker)["drops"]) <= {"damaged"}
    with Wire.connect(broker.port, "plc") as plc:
        for number in range(20):
            plc.publish_done("plant/a", b"new %d" % number + bytes(200))
    broker.kill9()
    with closing(Opened(broker.data_dir / DATABASE, durability="os")) as store:
        assert not store.snapshot.damage
        got = [one.message.payload for one in waiting(broker.data_dir / DATABASE, "historian")]
    assert [one for one in got if one.startswith(b"new")] == [b"new %d" % number + bytes(200) for number in range(20)]
    assert "Traceback" not in broker.log()


@pytest.mark.timeout(7200 if BLOCKS == "all" else 600)
@pytest.mark.parametrize("stop", ["sigterm", "kill9"])
def test_destroyed_block_loses_only_the_messages_stored_in_it(tmp_path: Path, stop: str) -> None:
    base, chance = tmp_path / "base", random.Random(SEED)
    # The store must hold only the test's messages, so the gateway publishes none of its own.
    settings = declaring(*QUEUES) | {"sys_interval": 0, "alarms.topic": "", "application_log.history": "256KiB"}
    with Broker(base, settings) as broker:
        fill_history(broker, 8000)
        sent = populate(broker)
        wait_for(lambda: status(broker)["queue"]["messages"] == sum(map(len, sent.queues.values())), "all are queued")
        getattr(broker, stop)()
    for socket in base.glob("*.sock"):
        socket.unlink()
    at_risk, failures = risks(base, tmp_path / "scratch"), []
    blocks = blocks_of(base, chance)
    for name, block in blocks if format == "auto" or BLOCKS == "all" else blocks[:1]:
        data = shutil.copytree(base, tmp_path / f"{name}-{block}")
        with (data / name).open("r+b") as file:
            size = min(BLOCK, file.seek(0, os.SEEK_END) - block * BLOCK)
            file.seek(block * BLOCK)
            file.write(chance.choice([bytes(size), b"\xff" * size, chance.randbytes(size)]))
        risk = at_risk.get((name, block), Risk())
        if name == WAL and format == "compatible":  # two frames share a block, and the last commits have few
            risk = Risk(is_last=block >= (base / WAL).stat().st_size // BLOCK - 4)
        try:
            with Broker(data, settings) as broker:
                check(broker, sent, risk, format == "auto")
            shutil.rmtree(data)
        except (AssertionError, RuntimeError, OSError) as error:
            failures.append(f"seed {SEED}, {name} block {block} ({risk.table}): {str(error)[:400]}")
        print(name, block, "of", len(blocks), "blocks:", len(failures), "failed", *failures[-1:], flush=True)
    assert not failures, "\n".join(failures)
